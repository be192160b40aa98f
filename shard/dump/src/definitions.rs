//! Reads the definitions of a server's databases, tables, sequences and stored objects.

use crate::innodb_ids::InnoDbIds;
use crate::rows::{DumpedColumn, RowSource, RowWrite};
use crate::sink::SnapshotError;
use bulk::primary_key::PrimaryKey;
use catalog::TableName;
use catalog::definition::Column;
use catalog::stream::CHUNK_TABLE;
use instance::{InstanceConn, InstanceError};
use mysql_async::Row;
use mysql_async::prelude::Queryable;
use schema::exact_definition;
use schema::show_create::without_auto_increment_counter;
use shard::{ConnClass, Login, ServerConn, ShardError};
use sql::Flavor;
use sql::ident::{quote_name, quote_qualified};
use sql::shown_table::ShownTable;
use std::collections::HashMap;
use std::rc::Rc;

const GRANT_TABLES: [&str; 7] = [
    "global_priv",
    "db",
    "tables_priv",
    "columns_priv",
    "procs_priv",
    "proxies_priv",
    "roles_mapping",
];

/// Engines that store rows but have no snapshots. A dump reads their tables while commits are blocked.
const UNVERSIONED_ENGINES: [&str; 5] = ["MyISAM", "Aria", "MEMORY", "CSV", "ARCHIVE"];
/// Maximum total size of those tables, in bytes.
const UNVERSIONED_BYTES_MAX: u64 = 16 << 20;

/// The columns of each table, by its qualified and quoted name.
type Columns = HashMap<String, Vec<DumpedColumn>>;

/// What a dump is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SnapshotPurpose {
    /// A MariaDB replica: no XA branch is prepared at the position, and the dump replaces all accounts.
    Replica,
    /// A backup, whose binlog starts before the snapshot and supplies prepared XA branches and changes of
    /// accounts. The dump adds accounts, except those of proxies.
    Backup,
}

/// When a table's rows are read.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum RowCoverage {
    /// At any time, from the snapshot.
    Snapshot,
    /// While commits are blocked, because its engine has no snapshots.
    Locked,
    /// Last: a sequence only advances, so a later value is as good.
    Sequence,
}

/// A table of the `mysql` database that stores accounts, routines or events.
pub(crate) struct SystemTable {
    pub rows: RowSource,
    /// The condition that selects the rows.
    pub filter: String,
}

/// A table or sequence.
pub(crate) struct DumpedTable {
    pub name: TableName,
    /// The `USE` statement that precedes `create`.
    pub select_database: String,
    /// The exact `CREATE TABLE`.
    pub create: Vec<u8>,
    /// The name and the columns.
    pub rows: RowSource,
    /// The approximate size of the rows.
    pub bytes: u64,
    /// The approximate size of one row; 0 if it is not known.
    pub row_bytes: u64,
    /// The leading columns of the primary key, by which the rows are divided into chunks.
    pub chunk_key: Option<PrimaryKey>,
    coverage: RowCoverage,
    /// The output of `SHOW CREATE TABLE`.
    shown: String,
}

/// A view, routine, trigger or event.
pub(crate) struct StoredObject {
    /// The kind in lower case, such as `view`.
    pub kind: String,
    /// The qualified and quoted name.
    pub name: String,
    /// The `USE` statement that precedes `create`.
    pub select_database: String,
    /// The `SET` statement for the SQL mode and character set in which `create` is written.
    pub settings: String,
    /// The `CREATE` statement.
    pub create: Vec<u8>,
}

/// All definitions of a server, each list in an order in which it can be created.
pub(crate) struct Definitions {
    /// The `CREATE DATABASE` statements.
    pub databases: Vec<Vec<u8>>,
    /// Sequences and tables.
    pub tables: Vec<DumpedTable>,
    /// Views.
    pub views: Vec<StoredObject>,
    /// Triggers.
    pub triggers: Vec<StoredObject>,
    /// For a backup, the routines.
    pub routines: Vec<StoredObject>,
    /// For a backup, the events.
    pub events: Vec<StoredObject>,
    /// What a MariaDB replica copies instead of accounts, routines and events.
    pub system_tables: Vec<SystemTable>,
    /// True if a backup leaves out the table of the change stream.
    omits_table: bool,
    /// InnoDB's id of each table and partition, and of each of their files.
    pub table_ids: InnoDbIds,
    pub file_ids: InnoDbIds,
}

/// A row of `information_schema.TABLES`.
struct ListedTable {
    name: TableName,
    kind: String,
    engine: String,
    bytes: u64,
    row_bytes: u64,
}

/// Returns the condition that `column` names a database of users or of the cluster.
fn is_user_database(column: &str) -> String {
    format!(
        "BINARY {column} NOT IN ('mysql', 'sys', 'information_schema', 'performance_schema') \
         AND {column} NOT LIKE '#mysql50#%'"
    )
}

/// Returns the quoted names of the databases of users and of the cluster.
pub(crate) async fn user_databases(
    server: &mut InstanceConn,
) -> Result<Vec<String>, InstanceError> {
    let filter = is_user_database("SCHEMA_NAME");
    let sql = format!("SELECT SCHEMA_NAME FROM information_schema.SCHEMATA WHERE {filter}");
    Ok(server
        .conn
        .query_map(sql, |name: String| quote_name(&name))
        .await?)
}

/// Returns the statements that delete all accounts but the session's, which an interrupted restore needs.
pub(crate) fn clear_accounts() -> impl Iterator<Item = String> {
    GRANT_TABLES.into_iter().map(|table| {
        format!("DELETE FROM mysql.{table} WHERE BINARY CONCAT(User, '@', Host) <> BINARY CURRENT_USER()")
    })
}

impl Definitions {
    /// Reads the definitions. The caller blocks DDL.
    pub(crate) async fn read(
        reader: &mut InstanceConn,
        login: &Login,
        purpose: SnapshotPurpose,
    ) -> Result<Self, SnapshotError> {
        let mut databases = Vec::new();
        for name in user_databases(reader).await? {
            databases.push(bytes(&show(reader, "DATABASE", &name).await?, 1));
        }
        let mut columns = read_columns(reader).await?;
        let mut tables = Vec::new();
        let mut views = Vec::new();
        let mut unversioned_bytes = 0;
        let mut omits_table = false;
        let is_backup = purpose == SnapshotPurpose::Backup;
        for listed in list_tables(reader).await? {
            let name = &listed.name;
            if is_backup && *name == TableName::new("shardwright_sys", CHUNK_TABLE) {
                omits_table = true;
                continue;
            }
            let coverage = match (listed.kind.as_str(), listed.engine.as_str()) {
                ("VIEW", _) => {
                    views.push(read_object(reader, "VIEW", name).await?);
                    continue;
                }
                ("SEQUENCE", _) => RowCoverage::Sequence,
                ("BASE TABLE", "InnoDB") => RowCoverage::Snapshot,
                ("SYSTEM VERSIONED", _) => {
                    let why = "is system-versioned; drop its versioning";
                    return Err(unsupported(name, why));
                }
                (_, engine) => {
                    unversioned_bytes += listed.bytes;
                    let fits = UNVERSIONED_ENGINES.contains(&engine)
                        && unversioned_bytes <= UNVERSIONED_BYTES_MAX;
                    if !fits {
                        let why = "is not a readable InnoDB table; convert it to InnoDB";
                        return Err(unsupported(name, why));
                    }
                    RowCoverage::Locked
                }
            };
            let columns = columns.remove(&name.quoted()).unwrap_or_default();
            tables.push(DumpedTable::read(reader, login, listed, columns, coverage).await?);
        }
        let mut all = Self {
            databases,
            tables,
            views: in_dependency_order(views),
            triggers: read_objects(reader, "TRIGGER", "'TRIGGER'", "ACTION_ORDER").await?,
            routines: Vec::new(),
            events: Vec::new(),
            system_tables: system_tables(columns),
            omits_table,
            table_ids: InnoDbIds::of_tables(reader).await?,
            file_ids: InnoDbIds::of_files(reader).await?,
        };
        if is_backup {
            all.routines = read_objects(reader, "ROUTINE", "ROUTINE_TYPE", "ROUTINE_TYPE").await?;
            all.events = read_objects(reader, "EVENT", "'EVENT'", "EVENT_NAME").await?;
        }
        Ok(all)
    }

    pub(crate) fn tables_with(&self, coverage: RowCoverage) -> impl Iterator<Item = &DumpedTable> {
        let tables = self.tables.iter();
        tables.filter(move |table| table.coverage == coverage)
    }

    /// Returns true if the dump is complete, and the account may read all system tables of MariaDB.
    pub(crate) fn can_start_replica(&self) -> bool {
        let is_readable = |table: &SystemTable| !table.rows.columns.is_empty();
        !self.omits_table && self.system_tables.iter().all(is_readable)
    }
}

impl DumpedTable {
    async fn read(
        reader: &mut InstanceConn,
        login: &Login,
        listed: ListedTable,
        columns: Vec<DumpedColumn>,
        coverage: RowCoverage,
    ) -> Result<Self, SnapshotError> {
        let name = &listed.name;
        if columns.is_empty() {
            return Err(unsupported(
                name,
                "has only generated columns; add another column",
            ));
        }
        let mut create = bytes(&show(reader, "TABLE", &name.quoted()).await?, 1);
        let shown = String::from_utf8_lossy(&create).into_owned();
        if exact_definition::may_be_inexact(&shown) {
            let failed = |e| {
                SnapshotError::Interrupted(format!("cannot read the definition of {name}: {e}"))
            };
            create = read_exact(login, name).await.map_err(failed)?.into_bytes();
        }
        Ok(Self {
            select_database: format!("USE {}", quote_name(&name.database)),
            create,
            chunk_key: chunk_key(&shown, &columns),
            rows: RowSource {
                name: name.quoted(),
                columns,
                destination: None,
                write: RowWrite::Insert,
            },
            bytes: listed.bytes,
            row_bytes: listed.row_bytes,
            coverage,
            shown,
            name: listed.name,
        })
    }

    /// Fails if the table has been altered. A snapshot does not notice an instant `ALTER TABLE`.
    pub(crate) async fn check_unchanged(
        &self,
        reader: &mut InstanceConn,
    ) -> Result<(), SnapshotError> {
        let now = text(&show(reader, "TABLE", &self.rows.name).await?, 1);
        if without_auto_increment_counter(&now) == without_auto_increment_counter(&self.shown) {
            return Ok(());
        }
        Err(changed(&self.rows.name))
    }
}

/// Returns as many leading columns of the primary key as a server can read in ascending order.
fn chunk_key(shown: &str, columns: &[DumpedColumn]) -> Option<PrimaryKey> {
    let shown = ShownTable::parse(shown, Flavor::default())?;
    let primary = shown.items.iter().find(|item| item.is_primary_key())?;
    let leading = primary.parts.iter().map_while(|part| {
        let is_ordered = part.prefix.is_none() && !part.is_descending;
        let name = part.column.as_ref().filter(|_| is_ordered)?;
        let column = &columns
            .iter()
            .find(|c| c.definition.name == *name)?
            .definition;
        PrimaryKey::of_columns(&[column]).is_ok().then_some(column)
    });
    let leading = Vec::from_iter(leading);
    let key = PrimaryKey::of_columns(&leading).ok();
    key.filter(|_| !leading.is_empty())
}

async fn list_tables(reader: &mut InstanceConn) -> Result<Vec<ListedTable>, SnapshotError> {
    let filter = is_user_database("TABLE_SCHEMA");
    // Defaults refer to sequences.
    let sql = format!(
        "SELECT TABLE_SCHEMA, TABLE_NAME, TABLE_TYPE, IFNULL(ENGINE, ''), IFNULL(DATA_LENGTH, 0), \
         IFNULL(AVG_ROW_LENGTH, 0) FROM information_schema.TABLES WHERE {filter} \
         ORDER BY TABLE_TYPE <> 'SEQUENCE'"
    );
    let listed = |row: Row| ListedTable {
        name: TableName::new(text(&row, 0), text(&row, 1)),
        kind: text(&row, 2),
        engine: text(&row, 3),
        bytes: text(&row, 4).parse().unwrap_or_default(),
        row_bytes: text(&row, 5).parse().unwrap_or_default(),
    };
    Ok(reader.conn.query_map(sql, listed).await?)
}

fn unsupported(table: &TableName, why: &str) -> SnapshotError {
    SnapshotError::Unsupported(format!("table {table} cannot be copied: it {why}"))
}

fn changed(table: &str) -> SnapshotError {
    SnapshotError::Interrupted(format!("DDL changed table {table} during the copy"))
}

fn bytes(row: &Row, index: usize) -> Vec<u8> {
    row.get_opt(index).and_then(Result::ok).unwrap_or_default()
}

fn text(row: &Row, index: usize) -> String {
    String::from_utf8_lossy(&bytes(row, index)).into_owned()
}

async fn show(reader: &mut InstanceConn, kind: &str, name: &str) -> Result<Row, SnapshotError> {
    let row: Option<Row> = reader
        .conn
        .query_first(format!("SHOW CREATE {kind} {name}"))
        .await?;
    row.ok_or_else(|| changed(name))
}

async fn read_exact(login: &Login, name: &TableName) -> Result<String, ShardError> {
    let mut conn = ServerConn::connect(login, ConnClass::default(), Rc::default(), 1).await?;
    exact_definition::configure_connection(&mut conn, 10).await?;
    conn.run("SET time_zone = '+00:00'").await?;
    exact_definition::definition(&mut conn, name).await
}

async fn read_columns(reader: &mut InstanceConn) -> Result<Columns, SnapshotError> {
    let filter = is_user_database("TABLE_SCHEMA");
    let sql = format!(
        "SELECT TABLE_SCHEMA, TABLE_NAME, COLUMN_NAME, COLUMN_TYPE, IFNULL(COLLATION_NAME, '') \
         FROM information_schema.COLUMNS \
         WHERE ({filter} OR TABLE_SCHEMA = 'mysql') AND IFNULL(GENERATION_EXPRESSION, '') = '' \
         ORDER BY ORDINAL_POSITION"
    );
    let mut columns = Columns::new();
    for row in reader.conn.query::<Row, _>(sql).await? {
        let table = quote_qualified(&text(&row, 0), &text(&row, 1));
        let column = DumpedColumn::new(Column {
            name: text(&row, 2),
            data_type: text(&row, 3),
            collation: text(&row, 4),
            ..Column::default()
        });
        columns.entry(table).or_default().push(column);
    }
    Ok(columns)
}

fn system_tables(mut columns: Columns) -> Vec<SystemTable> {
    // Replication accounts are local to a primary.
    let accounts =
        GRANT_TABLES.map(|table| (table, r"User NOT LIKE 'shardwright\_repl\_%'".to_string()));
    let programs = ["proc", "event"].map(|table| (table, is_user_database("db")));
    let source = |(table, filter): (&str, String)| {
        let name = quote_qualified("mysql", table);
        let mut columns = columns.remove(&name).unwrap_or_default();
        for status in columns
            .iter_mut()
            .filter(|c| table == "event" && c.definition.name == "status")
        {
            // ENABLED becomes SLAVESIDE_DISABLED, as in replication.
            status.expression = "IF(status = 'ENABLED', 3, CAST(status AS UNSIGNED))".to_string();
        }
        let rows = RowSource {
            name,
            columns,
            destination: None,
            write: RowWrite::Replace,
        };
        SystemTable { rows, filter }
    };
    accounts.into_iter().chain(programs).map(source).collect()
}

/// Reads an object whose `kind` is the word after SHOW CREATE.
async fn read_object(
    reader: &mut InstanceConn,
    kind: &str,
    name: &TableName,
) -> Result<StoredObject, SnapshotError> {
    let row = show(reader, kind, &name.quoted()).await?;
    // The character set and collation follow the statement.
    let (sql_mode, time_zone, index) = match kind {
        "VIEW" => (String::new(), "+00:00".to_string(), 1),
        "EVENT" => (text(&row, 1), text(&row, 2), 3),
        _ => (text(&row, 1), "+00:00".to_string(), 2),
    };
    let kind = kind.to_lowercase();
    let create = bytes(&row, index);
    if create.is_empty() {
        let why = format!("the management account may not read the definition of {kind} {name}");
        return Err(SnapshotError::Unsupported(why));
    }
    let charset = text(&row, index + 1);
    let collation = text(&row, index + 2);
    Ok(StoredObject {
        kind,
        name: name.quoted(),
        select_database: format!("USE {}", quote_name(&name.database)),
        settings: format!(
            "SET sql_mode = '{sql_mode}', character_set_client = '{charset}', \
             collation_connection = '{collation}', time_zone = '{time_zone}'"
        ),
        create,
    })
}

/// Reads the objects that `information_schema` lists under `prefix`. `kind` and `order` are expressions.
async fn read_objects(
    reader: &mut InstanceConn,
    prefix: &str,
    kind: &str,
    order: &str,
) -> Result<Vec<StoredObject>, SnapshotError> {
    let filter = is_user_database(&format!("{prefix}_SCHEMA"));
    let sql = format!(
        "SELECT {kind}, {prefix}_SCHEMA, {prefix}_NAME FROM information_schema.{prefix}S WHERE {filter} \
         ORDER BY {order}"
    );
    let listed: Vec<(String, String, String)> = reader.conn.query(sql).await?;
    let mut objects = Vec::new();
    for (kind, database, name) in listed {
        objects.push(read_object(reader, &kind, &TableName::new(database, name)).await?);
    }
    Ok(objects)
}

/// Puts each view after the views that its definition names.
fn in_dependency_order(views: Vec<StoredObject>) -> Vec<StoredObject> {
    let with_text = |view: StoredObject| (String::from_utf8_lossy(&view.create).into_owned(), view);
    let mut left: Vec<_> = views.into_iter().map(with_text).collect();
    let mut ordered = Vec::new();
    while !left.is_empty() {
        let is_ready = |(text, view): &(String, StoredObject)| {
            left.iter()
                .all(|(_, other)| other.name == view.name || !text.contains(&other.name))
        };
        let next = left.iter().position(is_ready).unwrap_or(0);
        ordered.push(left.swap_remove(next).1);
    }
    ordered
}
