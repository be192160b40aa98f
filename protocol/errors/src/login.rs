//! Errors for rejected client connections and failed authentication.

area! {
    "Connection and authentication": LoginError

    /// The user does not exist or the password is wrong.
    AccessDenied { user: String, using_password: &'static str } = ER_ACCESS_DENIED_ERROR, Denied, No:
        "Access denied for user '{user}'@'%' (using password: {using_password})";

    /// The account has REQUIRE SSL, and the client did not use TLS.
    AccountRequiresTls { account: String } = ER_ACCESS_DENIED_ERROR, Denied, No:
        "Access denied for user {account}: this account must connect with TLS";

    /// With MySQL shards: the account is locked. ALTER USER ... ACCOUNT UNLOCK unlocks it.
    AccountLockedOnMysql { account: String } = ER_ACCOUNT_HAS_BEEN_LOCKED_IN_MYSQL, Denied, No:
        "Access denied for user {account}. Account is locked";

    /// With MariaDB shards: the account is locked. ALTER USER ... ACCOUNT UNLOCK unlocks it.
    AccountLockedOnMariadb { account: String } = ER_ACCOUNT_HAS_BEEN_LOCKED, Denied, No:
        "Access denied for user {account}, this account is locked";

    /// FAILED_LOGIN_ATTEMPTS was reached. The block ends after PASSWORD_LOCK_TIME, or with ACCOUNT UNLOCK.
    AccountBlocked { account: String, attempts: u32 }
        = ER_USER_ACCESS_DENIED_FOR_USER_ACCOUNT_BLOCKED_BY_PASSWORD_LOCK, Denied, No:
        "Access denied for user {account}. Account is blocked due to {attempts} consecutive failed logins";

    /// A user from the configuration file has had too many failed logins from the client's address at this
    /// proxy. Other addresses are not affected.
    AddressBlocked { user: String, attempts: u32 }
        = ER_USER_ACCESS_DENIED_FOR_USER_ACCOUNT_BLOCKED_BY_PASSWORD_LOCK, Denied, No:
        "Access denied for user '{user}' after {attempts} failed logins from this address; try again in a \
         minute";

    /// The password has expired, and the client cannot open a session that may only change it.
    PasswordExpired = ER_MUST_CHANGE_PASSWORD_LOGIN, Denied, No:
        "Your password has expired. To log in you must change it using a client that supports expired \
         passwords";

    /// An administrator dropped the user while this session was connected.
    UserDropped { user: String } = ER_ACCESS_DENIED_ERROR, Denied, No:
        "Access denied for user '{user}'@'%': the user has been dropped";

    /// The client sent an RSA-encrypted password that the proxy cannot decrypt. Check that the client uses
    /// this proxy's public key.
    UnreadablePassword = ER_ACCESS_DENIED_ERROR, Denied, No: "Access denied: cannot decrypt the password";

    /// `proxy.require_tls` is enabled, and the client connected without TLS.
    InsecureTransport = ER_SECURE_TRANSPORT_REQUIRED, Denied, No:
        "Connections using insecure transport are prohibited (proxy.require_tls)";

    /// With caching_sha2_password, the client must send the password either over TLS or encrypted with the
    /// server's RSA public key.
    NeedsTlsOrKey = CR_AUTH_PLUGIN_ERR, Denied, No:
        "caching_sha2_password requires TLS or the server's public key; connect with TLS, or allow public \
         key retrieval in the client";

    /// The client's first packets are not a valid MySQL handshake.
    BadHandshake { detail: String } = ER_HANDSHAKE_ERROR, Mistake, No: "Bad handshake: {detail}";

    /// This proxy has reached its limit of client connections.
    TooManyConnections { max: usize } = ER_CON_COUNT_ERROR, Unavailable, Later:
        "Too many connections: proxy.max_connections = {max}";

    /// An administrator ran `shardctl proxy drain`, or the proxy is shutting down.
    Drained = ER_SERVER_SHUTDOWN, Unavailable, Later:
        "Server shutdown in progress: this proxy is draining; connect to another proxy";

    /// The handshake needs random bytes, and the operating system's random number generator failed.
    NoRandomNumbers = ER_UNKNOWN_ERROR, Internal, Later:
        "The proxy cannot get random bytes from the operating system";

    /// Close other connections of the same user, or raise the limit.
    TooManyUserConnections { user: String, max: usize } = ER_TOO_MANY_USER_CONNECTIONS, Unavailable, Later:
        "User {user} has reached the limit of {max} connections on this proxy \
         (proxy.connections_per_user_max)";

    /// Hashing a very long password takes seconds of CPU time.
    PasswordTooLong { max: usize } = ER_NOT_VALID_PASSWORD, Mistake, No:
        "The password is longer than {max} bytes; choose a shorter one";
}
