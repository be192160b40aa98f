//! UPDATE, DELETE and other changes of rows on several shards.

area! {
    "Writes": WriteError

    /// `proxy.every_row_writes` is off, so that a forgotten condition costs an error and not a table. The
    /// statement did nothing.
    EveryRow = ER_UPDATE_WITHOUT_KEY_IN_SAFE_MODE, Mistake, No:
        "this proxy refuses an UPDATE or DELETE without WHERE (every_row_writes in [proxy]); if every row is \
         meant, say so with WHERE TRUE";

    /// Such a statement runs on copies of the rows, where no trigger runs, and what it changed is then
    /// changed on the shards, where triggers would see other changes than on one server: those of an UPDATE
    /// of the sharding key or of several tables, of IGNORE and RETURNING, and where a BEFORE trigger could
    /// repair a row that the copies do not take as it is.
    StagedTrigger { table: String } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "this statement needs rows of several shards together and changes {table}, which has triggers; \
         change the rows by their keys";

    /// Such a statement runs on copies of the rows, which have no foreign keys. The shards cannot leave out
    /// a part of what it did there.
    StagedIgnore { cause: String } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "this statement needs rows of several shards together, and IGNORE cannot leave out the row that a \
         shard refuses ({cause}); leave it out by WHERE";

    /// A server computes such a column, and refuses other values; on the copies on which this statement
    /// runs it would not.
    StagedGenerated { column: String, table: String } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "this statement gives {column} of {table} a value, which a server computes; leave the column out";

    /// What changed on the copies is changed on the shards by primary key.
    StagedWithoutKey { table: String } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "this statement needs rows of several shards together and changes {table}, which has no primary \
         key to find the rows by; add one, or change the rows of one sharding key at a time";

    /// Each row that changed was locked, so it must be there. Nothing of the statement stays.
    StagedLost { table: String } = ER_UNKNOWN_ERROR, Internal, Later:
        "the rows of {table} that this statement changes were not found again on their shards; nothing \
         was changed";

    /// Rows of a DELETE on copies refer to each other, so their order decides which of them go and count.
    /// Nothing of the statement stays.
    StagedOrder { table: String } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "foreign keys make this DELETE depend on the order of the rows of {table}, and it needs rows of \
         several shards together; sort by columns alone, without RETURNING, and without a subquery beside \
         LIMIT, or delete the rows of one sharding key at a time";

    /// The row would be deleted and inserted again, and foreign keys would see that.
    StagedReferenced { table: String, by: String } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "this statement changes keys of {table} to which a foreign key of {by} refers, and needs rows of \
         several shards together; change the rows of one sharding key at a time";

    /// No shard knows which ids the others have.
    IdUpdated { column: String, table: String } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "UPDATE of {column} of {table} is not supported: its values are unique over the shards because the \
         proxies give them; delete the row and insert it again, without the column or through a proxy with \
         explicit_ids = true in [proxy]";

    /// Such rows travel as times in the session's zone, and that hour is there twice.
    RepeatedHour { table: String } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "a TIMESTAMP for {table} is in the hour that is repeated when clocks are put back, and would be \
         stored an hour off; run the statement with SET time_zone = '+00:00'";

    /// Servers know an integer primary key by a second name.
    RowIdAssigned { table: String } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "_rowid is not supported in what is written to {table}, whose rows are on several shards; write \
         the name of the column";

    /// `SET (a, b) = (1, 2)` is no MySQL.
    TupleAssignment = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "tuple assignments are not supported; assign each column by itself";

    /// Each shard would have its own value at the end.
    UserVariables = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "a statement that assigns user variables cannot change rows on several shards; assign them with \
         SET before";

    /// Each shard changes what its own view shows. That is exact for a view of one table, as long as no row
    /// has to leave its shard or be copied.
    ThroughView { view: String, why: &'static str } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "this change through the view {view}, whose tables are on several shards, is not supported: {why}; \
         change its tables themselves";

    /// Under LOCK TABLES a server refuses tables that were not named. So does the proxy for shards on which
    /// nothing is locked.
    NotLocked = ER_TABLE_NOT_LOCKED, Mistake, No:
        "A table of this statement was not locked with LOCK TABLES; lock it too, or UNLOCK TABLES first";

    /// Every shard applies the write by itself and must come to the same rows.
    ReferenceSources = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "a write to a reference table may only use reference tables, because every shard must see the \
         same rows; read the other values first";

    /// A stored function may give each shard another value.
    ReferenceFunction { function: String } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "a write to a reference table runs on every shard and must do the same everywhere; {function} \
         is no function that is known to do so: read its value first";

    /// Which rows a LIMIT takes, or a value that a shard makes, may differ between shards.
    ReferenceDiffers = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "a write to a reference table runs on every shard and must do the same everywhere: no RAND, \
         UUID, LIMIT, RETURNING, join or subquery";

    /// Rows that others commit meanwhile could be changed on some shards only, and the statement cannot
    /// run on a copy: the table has no primary key, or it goes through a view.
    ReferenceSearched { table: String } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "under READ COMMITTED the shards could find different rows of {table}, which must be the same on \
         all; name one row by a unique key, or change them under REPEATABLE READ";

    /// IGNORE or a foreign key let only some shards change their copy, or the copies differ already. Nothing
    /// of the statement stays.
    ReferenceApart = ER_UNKNOWN_ERROR, Internal, Later:
        "the shards would not all have changed the same rows of a reference table, so nothing was changed; \
         leave out IGNORE, or compare the table's copies on the shards";

    /// The login did not offer CLIENT_LOCAL_FILES, or `proxy.local_infile` is off. Nothing is asked of the
    /// client. MariaDB's words.
    LocalInfile = ER_LOAD_INFILE_CAPABILITY_DISABLED, Mistake, No:
        "The used command is not allowed because the MariaDB server or client has disabled the local infile \
         capability";

    /// The same in MySQL's words.
    LocalData = ER_CLIENT_LOCAL_FILES_DISABLED, Mistake, No:
        "Loading local data is disabled; this must be enabled on both the client and server sides";

    /// Only a file that the client sends can be read where the rows are made, and only what stands in it:
    /// no rows of other tables.
    LoadData { table: String } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "LOAD DATA into {table}, which has rows on several shards, is for files of the client; use LOCAL, \
         and no subquery in SET";

    /// The rows of a file wait on one shard until they go to theirs, which must not fill it.
    LoadLimit { max: u64 } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "the file is longer than the {max} bytes that one LOAD DATA may bring into a table with rows on \
         several shards (load_bytes_max in [pool]); divide it, or raise the limit";
}
