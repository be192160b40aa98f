//! Errors of statements on PostgreSQL shards.

area! {
    "PostgreSQL shards": PostgresError

    /// The statement needs a feature that tables on PostgreSQL shards lack. Nothing was changed.
    NotOnPostgres { what: String } = ER_CHECK_NOT_IMPLEMENTED, Unsupported, No:
        "A PostgreSQL shard does not support {what}; change it, or keep the table on a MariaDB or MySQL \
         shard";

    /// PostgreSQL has no gap locks, and its REPEATABLE READ fails concurrent writers instead of queueing
    /// them. Writes and locking reads therefore need READ COMMITTED. Plain reads also work under REPEATABLE
    /// READ.
    PostgresIsolation { shard: String } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "Writes and locking reads on the PostgreSQL shard {shard} need the isolation level READ COMMITTED; \
         run SET GLOBAL TRANSACTION ISOLATION LEVEL READ COMMITTED, or set it for the session";

    /// The statement is not translated, so its rows are copied to the dialect shard, and there are too many.
    /// `EXPLAIN SHARD` shows what prevents the translation.
    PostgresGatherLimit { shard: String, mib: u64, why: String } = ER_CAPACITY_EXCEEDED, Unsupported, No:
        "The statement needs more than {mib} MiB of rows from the PostgreSQL shard {shard}, because of \
         {why}; narrow its conditions, or rewrite it";

    /// The key lacks the sharding key and has no complete global index, as with explicit AUTO_INCREMENT
    /// values. Checking it needs locking reads that wait for uncommitted rows, which PostgreSQL does not
    /// have.
    PostgresUncheckedKey { key: String, table: String } = ER_CHECK_NOT_IMPLEMENTED, Unsupported, No:
        "Cannot check explicit values of key {key} of {table} on PostgreSQL shards; let AUTO_INCREMENT \
         generate them, wait until the key's global index is built, or add TRUST UNIQUE to the sharding rule";

    /// A foreign key protects a row that the statement deletes or changes.
    PostgresRowReferenced { key: String } = ER_ROW_IS_REFERENCED_2, Mistake, No:
        "Cannot delete or update a parent row: a foreign key constraint fails ({key})";

    /// The statement writes a row whose parent row does not exist.
    PostgresParentMissing { key: String } = ER_NO_REFERENCED_ROW_2, Mistake, No:
        "Cannot add or update a child row: a foreign key constraint fails ({key})";

    /// Existing rows are equal in a new unique key, or concurrent writers kept taking the statement's values.
    PostgresDuplicate { table: String } = ER_DUP_ENTRY, Mistake, No:
        "Duplicate entry for a unique key of table {table}";

    /// ALTER TABLE makes a column NOT NULL that has NULL values.
    PostgresNullValue = ER_INVALID_USE_OF_NULL, Mistake, No: "Invalid use of NULL value";

    /// A row or table lock was not granted in time. The statement was rolled back, and the transaction goes
    /// on.
    PostgresLockTimeout { shard: String } = ER_LOCK_WAIT_TIMEOUT, Aborted, Statement:
        "Lock wait timeout exceeded on shard {shard}; try restarting transaction";

    /// PostgreSQL has rolled the transaction back, usually as a deadlock victim.
    PostgresDeadlock { shard: String } = ER_LOCK_DEADLOCK, Aborted, Transaction:
        "Deadlock found when trying to get lock on shard {shard}; try restarting transaction";

    /// KILL QUERY has cancelled the statement.
    PostgresCancelled { shard: String } = ER_QUERY_INTERRUPTED, Aborted, Statement:
        "Query execution was interrupted on shard {shard}";

    /// The statement ran longer than `max_statement_time` or `max_execution_time`.
    PostgresTimeout { shard: String } = ER_STATEMENT_TIMEOUT, Aborted, Statement:
        "Query execution was interrupted on shard {shard} (max_statement_time exceeded)";

    /// The table was altered after the transaction took its snapshot.
    PostgresTableChanged { shard: String } = ER_TABLE_DEF_CHANGED, Aborted, Transaction:
        "Table definition has changed on shard {shard}, please retry transaction";

    /// The transaction or session is READ ONLY.
    PostgresReadOnlyTransaction = ER_CANT_EXECUTE_IN_READ_ONLY_TRANSACTION, Mistake, No:
        "Cannot execute statement in a READ ONLY transaction";

    /// The server has become a standby, or has `default_transaction_read_only` on.
    PostgresReadOnly { shard: String } = ER_OPTION_PREVENTS_STATEMENT, Unavailable, Later:
        "The PostgreSQL server of shard {shard} is read-only; see shardctl shard list";

    /// The prepared transaction has already been resolved.
    PostgresUnknownBranch = ER_XAER_NOTA, Internal, No: "XAER_NOTA: Unknown XID";

    /// The savepoint was never set, or has been released.
    PostgresUnknownSavepoint { name: String } = ER_SP_DOES_NOT_EXIST, Mistake, No:
        "The savepoint {name} does not exist";

    /// PostgreSQL has reported an error without an equivalent in MySQL, such as a full disk.
    PostgresFailed { shard: String, why: String } = ER_UNKNOWN_ERROR, Unavailable, Later:
        "PostgreSQL failed on shard {shard}: {why}";
}
