//! Errors for cross-shard UPDATE, DELETE and LOAD DATA, staged writes, and writes to reference tables.

area! {
    "Cross-shard writes": WriteError

    /// `proxy.allow_writes_without_where` is disabled to protect tables from a forgotten WHERE clause. The
    /// statement was not executed.
    MissingWhere = ER_UPDATE_WITHOUT_KEY_IN_SAFE_MODE, Mistake, No:
        "This proxy rejects UPDATE and DELETE without a WHERE clause (proxy.allow_writes_without_where); to \
         modify every row, add WHERE TRUE";

    /// The statement runs as a staged write: first on temporary tables, which have no triggers, and then its
    /// changes are applied to the shards. Triggers would see different changes than on a single server if the
    /// statement changes a key or multiple tables, uses IGNORE or RETURNING, or relies on a BEFORE
    /// trigger to correct a row that the temporary table rejects. Read the keys and new values with SELECT
    /// ... FOR UPDATE, and write the rows in the same transaction.
    StagedTrigger { table: String, why: String } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "This cross-shard write is not supported because {table} has triggers and {why}; modify the rows by \
         their keys, and change a sharding key with DELETE and INSERT";

    /// The statement runs as a staged write on temporary tables, which have no foreign keys. Its changes must
    /// then be applied to the shards in full.
    StagedIgnore { cause: String } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "IGNORE cannot skip a row that a shard rejects in this cross-shard write ({cause}); exclude the row \
         with a WHERE condition";

    /// A server rejects explicit values for a generated column. This statement runs as a staged write on
    /// temporary tables, which would accept them, so the proxy rejects it instead.
    StagedGenerated { column: String, table: String } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "This statement assigns a value to generated column {column} of {table}; omit the column";

    /// The statement runs as a staged write on temporary tables, and its changes are then applied to the
    /// shards by primary key.
    StagedWithoutKey { table: String } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "This cross-shard write is not supported because {table} has no primary key; add one, or modify the \
         rows of one sharding key value at a time";

    /// On MySQL, a cross-shard UPDATE can change a table through two references only if they match different
    /// rows.
    StagedOverlap { table: String } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "This cross-shard UPDATE may change one row of {table} through two references; use one statement \
         for each";

    /// A staged write locks the rows that it reads, so they should still exist when its changes are applied.
    /// The statement was rolled back.
    StagedRowsMissing { table: String } = ER_UNKNOWN_ERROR, Internal, Later:
        "The rows of {table} that this statement modifies were not found on their shards; nothing was \
         changed";

    /// The rows of this staged DELETE reference each other, so their order determines which rows are deleted
    /// and counted. The statement was rolled back.
    StagedOrder { table: String } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "Foreign keys make this cross-shard DELETE depend on the order of the rows of {table}; order by \
         plain columns only, without RETURNING or LIMIT, or delete the rows of one sharding key value at a \
         time";

    /// A staged write applies a key change by deleting and reinserting the row, which would trigger the
    /// foreign key's checks and actions.
    StagedReferenced { table: String, by: String } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "This cross-shard write changes keys of {table} that a foreign key of {by} references; modify the \
         rows of one sharding key value at a time";

    /// Another row has this value of a unique key, possibly on another shard.
    DuplicateEntry { value: String, key: String } = ER_DUP_ENTRY, Mistake, No:
        "Duplicate entry '{value}' for key '{key}'";

    /// The key lacks the sharding key, and has an expression or a type that a global index does not support.
    UnenforceableKey { key: String, table: String } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "Unique key {key} of {table} cannot be enforced across shards; drop it, or add the sharding key";

    /// The entries of a global index are sharded by their values, with the restrictions of a sharding key.
    UnindexableValue { value: String, key: String, table: String, why: &'static str }
        = ER_NOT_SUPPORTED_YET, Mistake, No:
        "Cannot store value '{value}' in the global index of key {key} of {table}: {why}";

    /// The proxy copies the values of unique keys as UTF-8, which would change this value.
    UnreadableKeyValue { column: String, table: String } = ER_NOT_SUPPORTED_YET, Mistake, No:
        "Column {column} of {table} is part of a unique key and has bytes that are not characters of its \
         character set; use a binary column for such values";

    /// A row and its entries in global indexes must commit atomically, which the mode `single` does not
    /// provide.
    GlobalIndexMode { table: String, mode: String } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "This write changes a global unique index of {table}, which transaction mode {mode} cannot commit \
         atomically; use mode auto, or declare the key with TRUST UNIQUE";

    /// The shards update their rows in parallel, so a consumer of the change stream could get the row that
    /// takes the value before the row that releases it.
    UniqueValuePassed { table: String } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "This statement passes a unique value of {table} to a row on another shard, which the change stream \
         cannot order; update the rows in separate statements";

    /// The duplicate row may be on another shard than the new row would be. The statement then runs on that
    /// shard, which works only if the proxy knows which row a single server would change, and how.
    CrossShardDuplicate { table: String, why: &'static str } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "Cannot handle duplicates of a unique key of {table} across shards, because {why}; use INSERT or \
         UPDATE instead";

    /// Another transaction inserted the same key value on another shard while this statement ran. This
    /// transaction was rolled back.
    DuplicateRace { table: String } = ER_LOCK_DEADLOCK, Aborted, Transaction:
        "Another transaction inserted the same unique key value into {table}; try restarting transaction";

    /// A column of a unique key that lacks the sharding key can only be changed by a statement whose effect
    /// the proxy can determine.
    GlobalKeyUpdated { table: String } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "This statement may change a key of {table} that is unique across shards, and cannot be checked; \
         update the rows with a single-table UPDATE by their primary key";

    /// The proxy copies TIMESTAMP values between shards as local times in the session's time zone, in which
    /// this time is ambiguous.
    AmbiguousTimestamp { table: String } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "A TIMESTAMP value for {table} falls in the hour that repeats when daylight saving time ends, and \
         could be stored an hour off; run SET time_zone = '+00:00' first";

    /// `_rowid` is an alias for an integer primary key. The proxy does not resolve it in the columns that a
    /// statement writes.
    RowIdAssigned { table: String } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "_rowid cannot be used to write to sharded table {table}; use the column's name";

    /// `SET (a, b) = (1, 2)` is not valid MySQL syntax.
    TupleAssignment = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "Tuple assignments are not supported; assign each column separately";

    /// Each shard would end up with a different value of the variable.
    UserVariables = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "A cross-shard write cannot assign user variables; assign them with a separate SET first";

    /// Each shard applies the write to its own copy of the view. That is correct only for a single-table
    /// view, and only if no row has to move or be copied to another shard.
    ThroughView { view: String, why: &'static str } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "This write through cross-shard view {view} is not supported: {why}; modify the base tables directly";

    /// Under LOCK TABLES, a session can use only the tables that it has locked. The proxy enforces this for
    /// shards on which the session holds no locks.
    NotLocked = ER_TABLE_NOT_LOCKED, Mistake, No:
        "A table in this statement was not locked with LOCK TABLES; lock it too, or run UNLOCK TABLES first";

    /// Every shard executes the write independently and must produce identical rows, so all shards must see
    /// the same input.
    ReferenceSources = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "A write to a reference table can read only reference tables; select the other values first";

    /// A stored function could return a different value on each shard.
    ReferenceFunction { function: String } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "A write to a reference table runs on every shard and must be deterministic, but {function} is not \
         known to be; select its value first";

    /// The rows that LIMIT selects and the values that a server generates can differ between shards.
    NondeterministicReferenceWrite = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "A write to a reference table runs on every shard and must be deterministic; remove RAND(), UUID(), \
         LIMIT, RETURNING, joins and subqueries";

    /// Rows that other transactions commit concurrently could be modified on some shards only. The statement
    /// cannot run as a staged write instead, because the table has no primary key or is accessed through a
    /// view.
    ReferenceReadCommitted { table: String } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "Under READ COMMITTED, the shards could match different rows of reference table {table}; specify \
         one row by a unique key, or use REPEATABLE READ";

    /// IGNORE or a foreign key allowed the change on some shards only, or the copies already differ. The
    /// statement was rolled back.
    ReferenceMismatch = ER_UNKNOWN_ERROR, Internal, Later:
        "The shards would have modified different rows of a reference table, so nothing was changed; remove \
         IGNORE, or compare the table's copies on the shards";

    /// LOAD DATA LOCAL is disabled: the client did not set CLIENT_LOCAL_FILES, or `proxy.local_infile` is
    /// off. The proxy does not request the file. This is the error for MariaDB shards.
    LocalInfile = ER_LOAD_INFILE_CAPABILITY_DISABLED, Mistake, No:
        "The used command is not allowed because the MariaDB server or client has disabled the local infile \
         capability";

    /// LOAD DATA LOCAL is disabled: the client did not set CLIENT_LOCAL_FILES, or `proxy.local_infile` is
    /// off. The proxy does not request the file. This is the error for MySQL shards.
    LocalData = ER_CLIENT_LOCAL_FILES_DISABLED, Mistake, No:
        "Loading local data is disabled; this must be enabled on both the client and server sides";

    /// The proxy can distribute only the rows of a file that the client sends, and cannot combine them with
    /// rows of other tables.
    LoadData { table: String } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "LOAD DATA into {table}, which is stored on multiple shards, requires a client-side file; use LOAD \
         DATA LOCAL, without subqueries in SET";

    /// The rows of the file are staged on one shard before they are distributed. The limit keeps them from
    /// filling that shard.
    LoadLimit { max: u64 } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "The file exceeds the limit of {max} bytes for LOAD DATA into a sharded or reference table \
         (pool.load_bytes_max); split the file, or raise the limit";
}
