//! Errors for unknown, duplicate or invalid names. Messages match the server's where it has the same error.

use crate::NameList;

area! {
    "Database, table and shard names": NameError

    /// The table is not in the catalog. A table that was created directly on a shard is not visible through
    /// the proxy until you run `shardctl table import`. A table is also invisible while it is being created
    /// or dropped.
    NoSuchTable { database: String, table: String } = ER_NO_SUCH_TABLE, Mistake, No:
        "Table '{database}.{table}' doesn't exist";

    /// The database is not in the catalog. Create databases through the proxy; a database that exists only on
    /// a shard is not visible.
    UnknownDatabase { database: String } = ER_BAD_DB_ERROR, Mistake, No: "Unknown database '{database}'";

    /// The database name in COM_INIT_DB is not valid UTF-8. Names must be UTF-8 regardless of the session's
    /// character set.
    DatabaseNotUtf8 = ER_BAD_DB_ERROR, Mistake, No: "Unknown database: the name is not UTF-8";

    /// The catalog stores names in UTF-8. A connection with another character set cannot use non-ASCII
    /// identifiers in DDL, in statements on sharded or reference tables, when the catalog contains non-ASCII
    /// names, or when the servers have `lower_case_table_names=1`. String literals can be in any character
    /// set.
    IdentifierNotUtf8 = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "Non-ASCII identifiers require a UTF-8 connection character set; run SET NAMES utf8mb4";

    /// Server versions convert a few uppercase characters to lowercase differently, or to an ASCII character
    /// (`İ`, the Kelvin sign). With `lower_case_table_names=1` the proxy cannot determine which table such a
    /// name refers to.
    AmbiguousNameCase { name: String } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "The name {name} contains an uppercase character that servers with lower_case_table_names=1 convert \
         inconsistently; write the name in lowercase";

    /// A table name is not qualified and the session has no current database. Run USE, or write
    /// `database.table`.
    NoDatabase = ER_NO_DB_ERROR, Mistake, No: "No database selected";

    /// The session's current database was dropped while the session held a transaction, temporary tables,
    /// locks or other state on a shard. Its connection to that shard still has an earlier database selected.
    CurrentDatabaseDropped = ER_NO_DB_ERROR, Mistake, No:
        "No database selected; this statement requires one while the session holds temporary tables, locks \
         or other state on a shard. Select a database with USE";

    /// The `shardwright` database exists only in the proxy. A session that is pinned to a shard connection
    /// cannot use it as the current database, because that connection cannot deselect its own database.
    VirtualDatabasePinned { database: &'static str } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "{database} cannot be the current database while the session holds a transaction, temporary tables, \
         locks or other state on a shard; release them first, or USE another database and qualify the table \
         name, as in {database}.sessions";

    /// CREATE DATABASE names a database that is already in the catalog.
    DatabaseExists { database: String } = ER_DB_CREATE_EXISTS, Mistake, No:
        "Can't create database '{database}'; database exists";

    /// DROP DATABASE names a database that is not in the catalog.
    DatabaseMissing { database: String } = ER_DB_DROP_EXISTS, Mistake, No:
        "Can't drop database '{database}'; database doesn't exist";

    /// CREATE TABLE, CREATE VIEW or RENAME uses a name that is already in the catalog.
    TableExists { table: String } = ER_TABLE_EXISTS_ERROR, Mistake, No: "Table '{table}' already exists";

    /// DROP TABLE (on MySQL, also DROP VIEW) lists names that are not in the catalog. The listed objects that
    /// do exist are dropped.
    UnknownTables { tables: String } = ER_BAD_TABLE_ERROR, Mistake, No: "Unknown table '{tables}'";

    /// DROP VIEW lists names that are not in the catalog. This error is for MariaDB shards; with MySQL shards
    /// the error is `UnknownTables`.
    UnknownViews { views: String } = ER_UNKNOWN_VIEW, Mistake, No: "Unknown VIEW: '{views}'";

    /// DROP TABLE or DROP VIEW lists the same name twice.
    DuplicateTableName { table: String } = ER_NONUNIQ_TABLE, Mistake, No: "Not unique table/alias: '{table}'";

    /// DROP TABLE names a view.
    IsView { view: String } = ER_IT_IS_A_VIEW, Mistake, No: "'{view}' is a view; use DROP VIEW";

    /// A sharding rule or CREATE DATABASE ... ON names a shard that is not in the catalog. `SHOW SHARDS`
    /// lists the shards.
    UnknownShard { shard: String, shards: NameList } = ER_NOT_SUPPORTED_YET, Mistake, No:
        "There is no shard {shard}; the shards are {shards}";
}
