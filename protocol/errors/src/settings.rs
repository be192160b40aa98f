//! SET: variables that a session cannot have as it asks.

area! {
    "SET": SettingError

    /// Variables that belong to a server or to its replication.
    FixedVariable { variable: String, why: &'static str } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "{variable} cannot be set: {why}; leave it out";

    /// A shard does not know which row the session inserted last.
    AutoIsNull = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "sql_auto_is_null cannot be set: a shard does not know the session's last inserted row; use \
         LAST_INSERT_ID()";

    /// What a server keeps of statements for `profiling` and `optimizer_trace` stays on its connection.
    KeepsTexts = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "profiling and optimizer_trace are not supported: the texts of statements would stay on a connection \
         that other sessions use later; ask the shard itself (SHOW SHARDS shows its address)";

    /// COMMIT and ROLLBACK are the proxy's, on every shard of a transaction: none begins the next one, or
    /// ends the connection, by itself.
    CompletionType = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "completion_type is NO_CHAIN here; say COMMIT AND CHAIN, or begin each transaction yourself";

    /// SET LAST_INSERT_ID and SET IDENTITY take a whole number.
    WrongType { variable: String } = ER_WRONG_TYPE_FOR_VAR, Mistake, No:
        "Incorrect argument type to variable '{variable}'";

    /// What it was set to cannot be read back, and an expression can have another value on each connection.
    NumberOnly { variable: String } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "{variable} takes a whole number here, not an expression";

    /// SET TRANSACTION is for the next transaction.
    InTransaction = ER_CANT_CHANGE_TX_CHARACTERISTICS, Mistake, No:
        "Transaction characteristics can't be changed while a transaction is in progress";

    /// All of them are set again on every connection that the session uses.
    SettingsTooLarge { max_bytes: usize } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "the settings and user variables of a session may take {max_bytes} bytes; keep large values in \
         a table";

    /// They were assigned inside of a statement or of stored code, and cannot travel.
    VariablesApart = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "this statement needs user variables on another shard than the one that knows them: together they \
         are too large to travel, or the server does not list them; keep large values in a table";

    /// ucs2, utf16, utf16le, utf32, swe7, sjis and filename: a string would have other bytes than those
    /// that it is placed by.
    WideStrings { name: String } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "character_set_connection = {name} is not supported, because it changes the bytes of strings, \
         sharding keys among them; use utf8mb4";

    /// gbk, big5, sjis, cp932 and gb18030: where a statement's quotes are could not be seen.
    CharacterSet { name: String } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "The character set {name} is not supported for statements, because a byte of one of its \
         characters can look like a quote; use utf8mb4";

    /// ucs2, utf16 and utf32, in which no server takes statements.
    NotForClients { name: String } = ER_WRONG_VALUE_FOR_VAR, Mistake, No:
        "Variable 'character_set_client' can't be set to the value of '{name}'";

    /// Rows are placed by what a statement says, and '' would be stored as NULL.
    EmptyIsNull = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "the sql_mode EMPTY_STRING_IS_NULL is not supported: say NULL where it is meant";

    /// Names in brackets are read by no part of the proxy, so rights on them could not be checked.
    BracketQuotes = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "sql_mode MSSQL is not supported, because it makes [name] a quoted name; use ANSI_QUOTES and quote \
         with \"name\"";

    /// Variables that begin with shardwright_ are the proxy's, the others a server's.
    OwnVariableApart { variable: String } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "{variable} cannot be set along with others; use a SET statement of its own";

    /// There is no variable of the proxy with this name.
    UnknownOwnVariable { variable: String } = ER_UNKNOWN_SYSTEM_VARIABLE, Mistake, No:
        "Unknown system variable '{variable}'";

    /// What an escape or a byte beyond ASCII means in a name depends on the server and its settings; the
    /// proxy would read another variable back.
    VariableName { name: String } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "the name {name} is not supported for a user variable; write it without backslashes and doubled \
         quotes, in UTF-8";

    /// Such a value is computed on a connection that other sessions have afterwards.
    AssignsInValue = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "a user variable cannot be assigned (:=) inside of this statement; SET it before";

    /// A variable of the proxy takes other values.
    OwnValue { variable: String, value: String, allowed: &'static str } = ER_WRONG_VALUE_FOR_VAR, Mistake, No:
        "Variable '{variable}' can't be set to the value of '{value}'; it takes {allowed}";

    /// The query would have to be merged from several shards.
    SetFromSeveral = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "SET from a query on a table with rows on several shards is not supported yet; read the value \
         first";
}
