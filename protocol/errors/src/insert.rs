//! INSERT and REPLACE: rows, their keys and their ids.

use crate::NameList;

area! {
    "INSERT and REPLACE": InsertError

    /// As on one server.
    ColumnCount { row: usize } = ER_WRONG_VALUE_COUNT_ON_ROW, Mistake, No:
        "Column count doesn't match value count at row {row}";

    /// Without a value for it nobody knows where the row belongs.
    KeyMissing { column: String, table: String } = ER_NO_DEFAULT_FOR_FIELD, Mistake, No:
        "Field '{column}' doesn't have a default value; it says where a row of {table} belongs, so that the \
         INSERT has to name it";

    /// The default is the server's affair, the place of the row is decided before.
    KeyDefault { column: String, table: String } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "the sharding key column {column} of {table} must be given a value, not its default";

    /// Ids are made before a shard sees the row, and on one server after its values.
    IdRead { column: String } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "a value of this INSERT reads the AUTO_INCREMENT column {column}; write the number instead";

    /// The value must be known before a shard is asked.
    KeyExpression { column: String, table: String } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "the sharding key column {column} of {table} must be a literal or a parameter in an INSERT, not \
         an expression";

    /// The server would store another value than the statement says (a date from a number, a text that is
    /// cut, NULL in a NOT NULL column under IGNORE), so that the row would be looked for elsewhere. Give
    /// the value in the column's own type.
    KeyNotPlaced { value: String, column: String, table: String, why: &'static str }
        = ER_NOT_SUPPORTED_YET, Mistake, No:
        "the value {value} of the sharding key column {column} of {table} cannot be placed: {why}";

    /// A sharding function by range or list has no partition for the value.
    NoPartition { table: String, values: NameList } = ER_NO_PARTITION_FOR_GIVEN_VALUE, Mistake, No:
        "Table {table} has no partition for value {values}; add one to its sharding rule or give the \
         list a DEFAULT partition";

    /// The row would have to move to another shard, which is done on copies of it. These give no ids (nor
    /// LAST_INSERT_ID(x)), and have neither triggers nor foreign keys.
    DuplicateKeyUpdated { column: String, table: String } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "ON DUPLICATE KEY UPDATE of the sharding key column {column} of {table} is not supported with \
         IGNORE, RETURNING, AUTO_INCREMENT or triggers, or without a primary key; use UPDATE for it";

    /// Ids of tables on several shards are drawn by the proxy, which must know which rows need one.
    OddId { column: String, table: String } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "the AUTO_INCREMENT column {column} of {table} has a value that is not read before it runs; \
         give a whole number, NULL, DEFAULT or nothing";

    /// A statement with subqueries or computed keys runs on a copy of its table first, where DEFAULT is NULL.
    DefaultId { column: String, table: String } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "DEFAULT for {column} of {table} among computed values is not supported under \
         NO_AUTO_VALUE_ON_ZERO; give NULL for a new id, or 0";

    /// No shard knows which ids the others have: they are unique because all come from one sequence. Rows
    /// that are restored had ids from it before. ON DUPLICATE KEY UPDATE, IGNORE and REPLACE with plain
    /// values may give the id of a row that is there with the same sharding key.
    GivenId { column: String, table: String } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "{column} of {table} is unique over the shards because the proxies give its values, so a \
         statement cannot give a new one: leave the column out, or give NULL. To restore rows with their \
         ids, use a proxy with explicit_ids = true in [proxy]";

    /// The same, where a row is there already.
    GivenIdUpdated { column: String, table: String } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "ON DUPLICATE KEY UPDATE of {column} of {table} is not supported other than {column} = \
         LAST_INSERT_ID({column}): its values are unique over the shards because the proxies give them";

    /// The column's type has no larger number.
    IdsExhausted { max: u64 } = ER_AUTOINC_READ_FAILED, Mistake, No:
        "Failed to read auto-increment value from storage engine: the column is full at {max}; give it \
         a larger type";

    /// Ids come in blocks from the metadata service, and none came.
    NoIds { why: String } = ER_AUTOINC_READ_FAILED, Unavailable, Later:
        "no AUTO_INCREMENT value was given: {why}";

    /// ON DUPLICATE KEY UPDATE runs where the row is, and the query's own columns are not there, but for
    /// those that it inserts as they are into a column of the same type.
    DuplicateFromSource { column: String, table: String } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "ON DUPLICATE KEY UPDATE uses {column}, which is no column of {table}; insert the value and use \
         VALUES(column)";

    /// A subquery there may read reference tables where the rows are values for a sharded table. Any other
    /// runs on copies, which give no ids and have no triggers or foreign keys: so not with AUTO_INCREMENT,
    /// triggers, IGNORE, RETURNING, LAST_INSERT_ID(x) or views, nor without a primary key, nor where a
    /// foreign key could see the difference. On MySQL it may not read the table that is filled.
    DuplicateSubquery { table: String } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "this subquery in ON DUPLICATE KEY UPDATE is not supported for {table}; read its value first, or \
         insert the value and use VALUES(column)";

    /// Rows would come back from several shards. A DELETE can return them if it has subqueries, RAND and the
    /// like in its WHERE alone, an INSERT if its rows are values or it has neither IGNORE nor ON DUPLICATE
    /// KEY UPDATE.
    Returning { table: String } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "this RETURNING is not supported for {table}, which has rows on several shards; SELECT the rows \
         in the same transaction";

    /// Every shard would store another value.
    ReferenceInsertDiffers = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "an INSERT into a reference table runs on every shard and must do the same everywhere: no RAND \
         or UUID";

    /// Its value is not one that the proxy knows.
    InsertSessionFunction = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "this session function is not supported in an INSERT into a table with rows on several shards; \
         read its value first";
}
