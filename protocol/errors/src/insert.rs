//! Errors for INSERT and REPLACE: sharding key values, AUTO_INCREMENT IDs and ON DUPLICATE KEY UPDATE.

use crate::NameList;

area! {
    "INSERT and REPLACE": InsertError

    /// A row has more or fewer values than the statement has columns.
    ColumnCount { row: usize } = ER_WRONG_VALUE_COUNT_ON_ROW, Mistake, No:
        "Column count doesn't match value count at row {row}";

    /// The proxy needs the value of every sharding key column to choose the row's shard.
    KeyMissing { column: String, table: String } = ER_NO_DEFAULT_FOR_FIELD, Mistake, No:
        "Field '{column}' doesn't have a default value; it is part of the sharding key of {table}, so the \
         INSERT must specify it";

    /// The server evaluates defaults, but the proxy must choose the shard before the server sees the row.
    KeyDefault { column: String, table: String } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "Sharding key column {column} of {table} requires an explicit value, not its default";

    /// The proxy generates IDs before the row reaches a shard, whereas a single server generates them after
    /// evaluating the row's values. The expression would give a different result.
    AutoIncrementRead { column: String } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "A value in this INSERT refers to AUTO_INCREMENT column {column}; use a literal number instead";

    /// The proxy must know the value of the sharding key before it can choose a shard.
    KeyExpression { column: String, table: String } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "In an INSERT, sharding key column {column} of {table} must be a literal or a parameter, not an \
         expression";

    /// The server would store a different value than the statement specifies (a number converted to a date, a
    /// truncated string, NULL in a NOT NULL column with IGNORE), so later queries would search the wrong
    /// shard. Supply the value in the column's own type.
    InvalidKeyValue { value: String, column: String, table: String, why: &'static str }
        = ER_NOT_SUPPORTED_YET, Mistake, No:
        "Cannot route value {value} of sharding key column {column} of {table}: {why}";

    /// No partition of the table's RANGE or LIST sharding rule covers the value.
    NoPartition { table: String, values: NameList } = ER_NO_PARTITION_FOR_GIVEN_VALUE, Mistake, No:
        "Table {table} has no partition for value {values}; add a partition to its sharding rule, or a \
         DEFAULT partition to a LIST rule";

    /// The row may have to move to another shard, so the statement runs as a staged write on temporary
    /// tables. These do not generate IDs or set LAST_INSERT_ID(x), and have no triggers or foreign keys.
    DuplicateKeyUpdated { column: String, table: String } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "ON DUPLICATE KEY UPDATE cannot change sharding key column {column} of {table} with IGNORE, \
         RETURNING, AUTO_INCREMENT or triggers, or without a primary key; use UPDATE instead";

    /// The proxy generates the IDs of sharded and reference tables, so it must know in advance which rows
    /// need one.
    UnsupportedIdValue { column: String, table: String } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "The value for AUTO_INCREMENT column {column} of {table} cannot be determined before execution; \
         specify an integer, NULL or DEFAULT, or omit the column";

    /// An INSERT with subqueries or computed sharding keys is first staged in a temporary table, where
    /// DEFAULT becomes NULL.
    DefaultId { column: String, table: String } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "DEFAULT for column {column} of {table} cannot be combined with computed values under \
         NO_AUTO_VALUE_ON_ZERO; specify NULL to generate an ID, or 0";

    /// The column is unique without the sharding key, so the proxy writes a row with an explicit ID first,
    /// and rolls it back if another shard has that ID.
    ExplicitId { column: String, table: String, why: &'static str } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "Cannot check an explicit value of column {column} of {table} on the other shards, because {why}; \
         omit the column, or declare it with TRUST UNIQUE";

    /// The proxy could not find the row again to check its new ID on the other shards.
    DuplicateIdUpdated { column: String, table: String } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "ON DUPLICATE KEY UPDATE cannot compute a new value for column {column} of {table}, which is unique \
         across shards; assign VALUES({column}) or LAST_INSERT_ID({column}), or use UPDATE";

    /// The next AUTO_INCREMENT value does not fit the column's data type.
    IdsExhausted { max: u64 } = ER_AUTOINC_READ_FAILED, Mistake, No:
        "Failed to read auto-increment value from storage engine: the column has reached its maximum value \
         {max}; change it to a larger type";

    /// Before an explicit ID is accepted, every proxy that has used the table's sequence must confirm that it
    /// will not generate the ID, and that no running statement was given it. A proxy that has crashed is
    /// waited for until it is restarted or fenced (`fence_after_ms`, `shardctl proxy fence`).
    IdUnconfirmed { table: String, why: String } = ER_LOCK_WAIT_TIMEOUT, Unavailable, Later:
        "Cannot confirm that the explicit AUTO_INCREMENT value is unique in {table}: {why}; retry the \
         statement";

    /// The proxy got no IDs from the holder of the table's sequence or from the metadata service, and its
    /// reserved block is used up.
    IdsUnavailable { why: String } = ER_AUTOINC_READ_FAILED, Unavailable, Later:
        "Cannot generate an AUTO_INCREMENT value: {why}";

    /// ON DUPLICATE KEY UPDATE runs on the shard of the target row, where the columns of the SELECT are not
    /// available. The exception is a column whose values are inserted unchanged.
    DuplicateFromSource { column: String, table: String } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "ON DUPLICATE KEY UPDATE refers to {column}, which is not a column of {table}; insert the value and \
         refer to it with VALUES(column)";

    /// In INSERT ... VALUES on a sharded table, the subquery can read reference tables. Any other subquery
    /// makes the statement a staged write on temporary tables, which do not generate IDs and have no triggers
    /// or foreign keys. That rules out AUTO_INCREMENT, triggers, IGNORE, RETURNING, LAST_INSERT_ID(x), views,
    /// tables without a primary key, and cases where a foreign key would behave differently. On MySQL the
    /// subquery cannot read the target table.
    DuplicateSubquery { table: String } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "This subquery in ON DUPLICATE KEY UPDATE is not supported for {table}; select its value first, or \
         insert the value and refer to it with VALUES(column)";

    /// Cross-shard DELETE supports RETURNING if subqueries and functions such as RAND() appear only in its
    /// WHERE clause. Cross-shard INSERT supports it with VALUES, or without IGNORE and ON DUPLICATE KEY
    /// UPDATE.
    Returning { table: String } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "This RETURNING clause is not supported for {table}, which is stored on multiple shards; SELECT the \
         rows in the same transaction";

    /// Each shard would store a different value. Compute the value first and insert it as a constant.
    NondeterministicReferenceInsert = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "An INSERT into a reference table runs on every shard and must be deterministic; remove RAND(), \
         UUID() and similar functions";

    /// The proxy cannot substitute the function's value in this statement.
    InsertSessionFunction = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "This session function is not supported in an INSERT into a sharded or reference table; select its \
         value first";
}
