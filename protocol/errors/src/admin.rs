//! What is the administration of one server, and statements of kinds that the proxy does not take.

area! {
    "Administration of servers": AdminError

    /// FLUSH, RESET, CHANGE MASTER, INSTALL PLUGIN, SHUTDOWN and the like.
    OneServer { what: String } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "{what} is administration of one server; connect to the shard itself (SHOW SHARDS shows its \
         address)";

    /// SHOW MASTER STATUS, SHOW ENGINE ... STATUS and the like. The most used of them take a shard:
    /// `SHOW ENGINE INNODB STATUS FROM SHARD s1`.
    StateOfOne { what: String } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "SHOW {what} shows the state of one server; say which (SHOW ENGINE INNODB STATUS FROM SHARD s1), or \
         connect to the shard itself (SHOW SHARDS shows its address)";

    /// CREATE USER, GRANT and the like, with what the catalog's users do not have. See docs/reference/shardctl.md.
    Accounts { what: &'static str } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "users here do not have {what}; they have a password, and the rights read, write, ddl and admin on \
         databases (docs/reference/shardctl.md)";

    /// SET GLOBAL runs on the servers of all shards, outside of the session.
    SetGlobal = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "SET GLOBAL takes constants, @@global variables and DEFAULT here, and nothing else in the same \
         statement; SET PERSIST is not needed: the cluster keeps what SET GLOBAL says";

    /// A session begins with the global value, and its statements may run on connections that are older.
    GlobalOfSessions { variable: String } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "SET GLOBAL {variable} would change what sessions begin with; SET it in each session, or in the \
         configuration file of every shard's server";

    /// The proxies rely on it.
    GlobalOfCluster { variable: String } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "SET GLOBAL {variable} would change how shards work together; set it in the configuration file of \
         every shard's server, and look at shardctl inspect";

    /// KILL USER, KILL QUERY ID, and KILL of other expressions. On a shard they would hit connections that
    /// other clients use.
    KillForm = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "this form of KILL is not supported; give a connection id from SHOW PROCESSLIST as an integer, a \
         user variable, a parameter or CONNECTION_ID()";

    /// XA START and the other XA statements.
    Xa = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "XA statements are not supported: Shardwright coordinates transactions over shards itself; use \
         BEGIN and COMMIT";

    /// A kind of statement that is recognised, and that nothing in the proxy runs.
    UnknownStatement = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "this kind of statement is not supported; connect to the shard itself (SHOW SHARDS shows its \
         address)";

    /// COM_SHUTDOWN, COM_BINLOG_DUMP and other commands to one server.
    OneServerCommand { command: &'static str } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "{command} is not supported through the proxy; connect to the shard itself (SHOW SHARDS shows \
         its address)";
}
