//! Errors for SET: unsupported variables and values.

area! {
    "Variables and SET": SettingError

    /// Variables that control a server's identity or replication cannot be set through the proxy.
    FixedVariable { variable: String, why: &'static str } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "Variable {variable} cannot be set: {why}; remove the assignment";

    /// With `sql_auto_is_null`, `WHERE id IS NULL` finds the row last inserted on the same connection, but
    /// sessions share their shard connections.
    AutoIsNull = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "sql_auto_is_null cannot be set, because a shard does not know the session's last inserted row; use \
         LAST_INSERT_ID()";

    /// A server stores `profiling` and `optimizer_trace` data per connection, where other sessions could read
    /// it.
    Profiling = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "profiling and optimizer_trace are not supported, because statement texts would remain on a \
         connection that other sessions reuse; connect to the shard directly (SHOW SHARDS lists the \
         addresses)";

    /// The proxy executes COMMIT and ROLLBACK on every shard of a transaction. A shard must not start the
    /// next transaction or close the connection by itself.
    CompletionType = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "completion_type must be NO_CHAIN; use COMMIT AND CHAIN, or start each transaction explicitly";

    /// The proxy cannot read this variable back from the server, and an expression could evaluate differently
    /// on each connection.
    IntegerOnly { variable: String } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "Variable {variable} requires an integer literal, not an expression";

    /// SET TRANSACTION applies to the next transaction. Commit or roll back the current one first.
    InTransaction = ER_CANT_CHANGE_TX_CHARACTERISTICS, Mistake, No:
        "Transaction characteristics can't be changed while a transaction is in progress";

    /// The proxy replays all settings and user variables on every shard connection that the session uses, so
    /// their total size is limited.
    SettingsTooLarge { max_bytes: usize } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "The session's settings and user variables exceed the limit of {max_bytes} bytes; store large \
         values in a table";

    /// The variables were assigned inside a statement or a stored program, and exist only on that shard's
    /// connection.
    VariablesPinned = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "This statement needs user variables that cannot be copied from another shard, because they are too \
         large or the server does not list them; store large values in a table";

    /// With ucs2, utf16, utf16le, utf32, swe7, sjis or filename, the server would store different bytes than
    /// those that the proxy used to route the row.
    ConnectionCharacterSet { name: String } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "character_set_connection = {name} is not supported, because it changes the bytes of strings, \
         including sharding keys; use utf8mb4";

    /// With gbk, big5, sjis, cp932 or gb18030, the proxy could not reliably find where quoted strings begin
    /// and end.
    ClientCharacterSet { name: String } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "The character set {name} is not supported for statements, because its multibyte characters can \
         contain bytes that look like quotes; use utf8mb4";

    /// MySQL and MariaDB do not accept ucs2, utf16 or utf32 as the client character set.
    InvalidClientCharacterSet { name: String } = ER_WRONG_VALUE_FOR_VAR, Mistake, No:
        "Variable 'character_set_client' can't be set to the value of '{name}'";

    /// The proxy routes rows by the values in the statement, but the server would store `''` as NULL.
    EmptyIsNull = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "sql_mode EMPTY_STRING_IS_NULL is not supported; write NULL explicitly";

    /// The proxy does not parse identifiers in square brackets, so it could not check privileges on them.
    BracketQuotes = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "sql_mode MSSQL is not supported, because it makes [name] a quoted identifier; use ANSI_QUOTES and \
         write \"name\"";

    /// The proxy handles variables that begin with `shardwright_` itself, and forwards all others to a
    /// server.
    MixedProxyVariable { variable: String } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "Variable {variable} cannot be set together with other variables; use a separate SET statement";

    /// The name begins with `shardwright_`, but the proxy has no such variable.
    UnknownProxyVariable { variable: String } = ER_UNKNOWN_SYSTEM_VARIABLE, Mistake, No:
        "Unknown system variable '{variable}'";

    /// The meaning of an escape sequence or a non-ASCII byte in a name depends on the server and its
    /// settings, so the proxy could read back the wrong variable.
    VariableName { name: String } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "User variable name {name} is not supported; use a UTF-8 name without backslashes or doubled quotes";

    /// The expression is evaluated on a pooled connection, where the assignment would be visible to other
    /// sessions.
    NestedAssignment = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "A user variable cannot be assigned with := inside this statement; assign it with a separate SET \
         first";

    /// The value is not valid for this proxy variable.
    InvalidProxyValue { variable: String, value: String, allowed: &'static str }
        = ER_WRONG_VALUE_FOR_VAR, Mistake, No:
        "Variable '{variable}' can't be set to the value of '{value}'; expected {allowed}";

    /// The result of the subquery would have to be merged from multiple shards.
    CrossShardSet = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "SET with this cross-shard subquery is not supported; select the value first";
}
