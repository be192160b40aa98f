//! Errors for missing privileges and account management statements.

area! {
    "Users and privileges": PrivilegeError

    /// The user has no privileges on the database.
    DatabaseAccessDenied { user: String, database: String } = ER_DBACCESS_DENIED_ERROR, Denied, No:
        "Access denied for user '{user}'@'%' to database '{database}'";

    /// The user lacks the privilege that the statement requires. Privileges are granted per database.
    CommandDenied { privilege: &'static str, user: String, database: String }
        = ER_TABLEACCESS_DENIED_ERROR, Denied, No:
        "{privilege} command denied to user '{user}'@'%' for database '{database}'; an administrator can \
         grant the privilege with: shardctl user grant {user} {database} {privilege}";

    /// Cluster-wide operations require the `admin` privilege on all databases.
    NotAdmin { what: String } = ER_SPECIFIC_ACCESS_DENIED_ERROR, Denied, No:
        "Access denied; you need (at least one of) the admin privilege(s) on all databases for this \
         operation: {what}";

    /// This table of the `shardwright` database shows the activity of other users or the state of the
    /// cluster.
    VirtualTableDenied { table: &'static str, user: String } = ER_TABLEACCESS_DENIED_ERROR, Denied, No:
        "read command denied to user '{user}'@'%' for table 'shardwright.{table}': without this privilege, \
         users can read only their own rows in sessions and slow_log; an administrator can grant it with: \
         GRANT SELECT ON shardwright.* TO '{user}'";

    /// The user is not allowed to run SHOW GRANTS for another user.
    ShowGrantsDenied { user: String, other: String } = ER_DBACCESS_DENIED_ERROR, Denied, No:
        "Access denied for user '{user}'@'%' to the grants of '{other}'";

    /// SHOW GRANTS names a user that does not exist, or REVOKE names a grant that the user does not have.
    NoSuchGrant { user: String } = ER_NONEXISTING_GRANT, Mistake, No:
        "There is no such grant defined for user '{user}' on host '%'";

    /// CREATE USER, ALTER USER or DROP USER failed for the users in the message. It succeeded for any other
    /// users in the statement.
    UserOperationFailed { operation: &'static str, users: String } = ER_CANNOT_USER, Mistake, No:
        "Operation {operation} failed for {users}";

    /// A user defined in the configuration file is a superuser on that proxy and cannot be changed with SQL.
    ConfigFileUser { user: String } = ER_CANNOT_USER, Mistake, No:
        "User '{user}' is defined in this proxy's configuration file; change it there";

    /// The host part of an account name must be `%` or `localhost`.
    UserHost { user: String, host: String } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "Host-specific accounts are not supported; use '{user}'@'%' instead of '{user}'@'{host}', and \
         restrict client addresses with a firewall";

    /// This note reports that `user@localhost` was treated as `user@%`.
    AnyHost { user: String } = ER_UNKNOWN_ERROR, Mistake, No:
        "Host-specific accounts are not supported: '{user}' can log in from any host";

    /// CREATE USER IF NOT EXISTS reports this note for a user that already exists.
    UserExists { user: String } = ER_USER_CREATE_EXISTS, Mistake, No:
        "Can't create user '{user}'@'%'; it already exists";

    /// DROP USER IF EXISTS reports this note for a user that does not exist.
    UserMissing { user: String } = ER_USER_DROP_EXISTS, Mistake, No:
        "Can't drop user '{user}'@'%'; it doesn't exist";

    /// GRANT or REVOKE names a user that does not exist.
    NoSuchUser { user: String } = ER_PASSWORD_NO_MATCH, Mistake, No:
        "Can't find any matching row in the user table: '{user}'@'%'";

    /// KILL names a session of another user.
    NotOwner { id: u64 } = ER_KILL_DENIED_ERROR, Denied, No: "You are not owner of thread {id}";

    /// Clients cannot create, drop or show the triggers that write the undo log of distributed transactions.
    UndoTrigger { trigger: String } = ER_SPECIFIC_ACCESS_DENIED_ERROR, Denied, No:
        "Access denied to trigger '{trigger}': names beginning with shardwright_undo_ are reserved for the \
         undo log, whose triggers the proxy creates and drops itself; use another name";

    /// The proxy hides its undo log triggers from clients, and cannot filter them out of this statement.
    TriggerListing { place: &'static str } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "Listing triggers {place} is not supported; run SELECT ... FROM information_schema.TRIGGERS from \
         the client";

    /// System databases such as `mysql` cannot be dropped through the proxy.
    SystemDatabase { database: String } = ER_DBACCESS_DENIED_ERROR, Denied, No:
        "Access denied: '{database}' is a system database";
}
