//! A consistent snapshot of a server, and its dump as SQL statements.
//!
//! Only rows are multi-versioned. Definitions are therefore read while DDL is blocked, and the GTID position
//! while commits are, which lasts a few round trips. Every reader opens its transaction in that moment, so
//! all see the same rows. They read them without these locks, and the dump fails if DDL has interfered.
//!
//! A dump has three parts: the *head* creates the tables, the *rows* can be loaded in any order and on many
//! connections, and the *tail* adds what must not see them arrive, such as triggers.

mod accounts;
mod chunks;
mod definitions;
mod innodb_ids;
mod locks;
mod rows;
mod sink;

pub use accounts::{ACCOUNT_OBJECT, account_names, is_definer};
pub use definitions::SnapshotPurpose;
pub use sink::{SnapshotError, StatementSink};

use catalog::TableName;
use catalog::definition::Column;
use chunks::ChunkQueue;
use definitions::{Definitions, RowCoverage, StoredObject};
use errors::number::ER_SPECIFIC_ACCESS_DENIED_ERROR;
use futures_util::future::try_join_all;
use instance::{InstanceConn, InstanceError};
use locks::SnapshotLocks;
use rows::{DumpedColumn, RowSource, RowWrite};
use shard::{GtidSet, Login};
use std::time::Duration;
use supervisor::Backoff;
use tokio::sync::Mutex;

/// How often the locks are taken to find a moment without prepared XA branches or long statements.
const LOCK_ATTEMPTS_MAX: u32 = 50;
/// How often, and at which interval, `XA RECOVER` is polled before the locks are taken.
const XA_POLLS_MAX: u32 = 500;
const XA_POLL_INTERVAL: Duration = Duration::from_millis(2);
/// The pause after an attempt that could not block commits.
const BUSY_PAUSE: Duration = Duration::from_millis(500);

/// A connection may wait for hours, while a reader dumps a table without a key.
const WHILE_IDLE: &str = "SET SESSION wait_timeout = 604800";
const READER_SETTINGS: &str = "SET NAMES utf8mb4, character_set_results = binary, time_zone = '+00:00', \
    sql_quote_show_create = 1, sql_select_limit = 18446744073709551615, sql_big_selects = 1, \
    net_write_timeout = 600, wait_timeout = 600, lock_wait_timeout = 10 \
    /*M! , max_statement_time = 0, idle_transaction_timeout = 0, idle_readonly_transaction_timeout = 0 */ \
    /*!80017 , max_execution_time = 0, print_identified_with_as_hex = 1, \
    information_schema_stats_expiry = 0 */";
/// The settings of a session that runs a dump. They accept every value that a table can hold.
pub const WRITER_SETTINGS: &str = "SET NAMES utf8mb4, time_zone = '+00:00', foreign_key_checks = 0, \
    sql_mode = 'NO_AUTO_VALUE_ON_ZERO,ALLOW_INVALID_DATES,NO_ENGINE_SUBSTITUTION', sql_safe_updates = 0, \
    explicit_defaults_for_timestamp = 1, innodb_strict_mode = 0 \
    /*M! , check_constraint_checks = 0, max_statement_time = 0 */ \
    /*!80013 , sql_require_primary_key = 0 */ /*!80030 , sql_generate_invisible_primary_key = 0 */";

/// The connections that take a snapshot. All are new, and lead to the same server.
pub struct SnapshotConns<'l> {
    /// Those that read rows in parallel; at least one.
    pub readers: Vec<InstanceConn>,
    /// The one that holds the locks.
    pub locker: InstanceConn,
    /// The privileged login for the server.
    pub login: &'l Login,
}

/// The databases and accounts of a server at one GTID position.
pub struct ServerSnapshot {
    /// The transactions that the snapshot contains.
    pub position: GtidSet,
    /// The connections that have the snapshot open.
    readers: Vec<InstanceConn>,
    /// A connection that sees the present.
    observer: Mutex<InstanceConn>,
    definitions: Definitions,
    /// The statements that restore the rows of tables without snapshots.
    unversioned_rows: Vec<Vec<u8>>,
    /// The statements that replace all accounts, routines and events; `None` if no replica can start here.
    system_rows: Option<Vec<Vec<u8>>>,
    /// The statements that add accounts, each with its object; `None` if the head has `system_rows`.
    accounts: Option<Vec<(String, Vec<u8>)>>,
    packet_max: usize,
}

impl ServerSnapshot {
    /// Takes a snapshot. `packet_max` is the `max_allowed_packet` of the server that will run the dump.
    pub async fn take(
        conns: SnapshotConns<'_>,
        purpose: SnapshotPurpose,
        packet_max: usize,
    ) -> Result<Self, SnapshotError> {
        let mut readers = conns.readers;
        try_join_all(readers.iter_mut().map(configure_reader)).await?;
        let reader = first(&mut readers)?;
        let is_replica = purpose == SnapshotPurpose::Replica;
        let accounts = if is_replica {
            None
        } else {
            Some(accounts::dump(reader).await?)
        };
        let mut locks = SnapshotLocks(conns.locker);
        let definitions = lock(&mut locks, reader, conns.login, purpose).await?;

        let mut unversioned_rows = Vec::new();
        for table in definitions.tables_with(RowCoverage::Locked) {
            let all = "TRUE";
            rows::dump(reader, &table.rows, all, packet_max, &mut unversioned_rows).await?;
        }
        let can_start_replica =
            is_replica || definitions.can_start_replica() && !has_prepared_branch(reader).await?;
        let system_rows = if can_start_replica {
            Some(dump_system_tables(reader, &definitions, packet_max).await?)
        } else {
            None
        };
        let begin = "START TRANSACTION WITH CONSISTENT SNAPSHOT, READ ONLY";
        try_join_all(readers.iter_mut().map(|reader| reader.run(begin))).await?;
        let reader = first(&mut readers)?;
        let position = reader.executed().await?;
        // Its success proves that the locks were held until now.
        locks.release().await?;

        if reader.has_closed_binlog().await? {
            let why =
                "the server has closed its binlog, so its data has no GTID position; restart it";
            return Err(SnapshotError::Interrupted(why.to_string()));
        }
        let SnapshotLocks(mut observer) = locks;
        observer.run(WHILE_IDLE).await?;
        Ok(Self {
            position,
            readers,
            observer: Mutex::new(observer),
            definitions,
            unversioned_rows,
            system_rows,
            accounts,
            packet_max,
        })
    }

    /// Returns each table with the approximate size of its rows, in bytes.
    pub fn table_sizes(&self) -> impl Iterator<Item = (&TableName, u64)> {
        let tables = self.definitions.tables.iter();
        tables.map(|table| (&table.name, table.bytes))
    }

    /// Returns the approximate size of all rows, in bytes.
    pub fn estimated_bytes(&self) -> u64 {
        self.table_sizes().map(|(_, bytes)| bytes).sum()
    }

    /// Returns the statements that a MariaDB replica needs in place of a backup's accounts, routines and
    /// events; `None` if it cannot start from this snapshot.
    pub fn replica_supplement(&self) -> Option<&[Vec<u8>]> {
        self.system_rows.as_deref()
    }

    /// Writes the statements that precede the rows, for a server without databases.
    pub async fn dump_head(&self, sink: &mut impl StatementSink) -> Result<(), SnapshotError> {
        let definitions = &self.definitions;
        sink.write("the session", WRITER_SETTINGS.as_bytes())
            .await?;
        for database in &definitions.databases {
            sink.write("a database", database).await?;
        }
        for table in &definitions.tables {
            sink.write(&table.rows.name, table.select_database.as_bytes())
                .await?;
            sink.write(&table.rows.name, &table.create).await?;
        }
        // Views need their definers and functions.
        if self.accounts.is_none() {
            for statement in self.system_rows.iter().flatten() {
                sink.write("system tables", statement).await?;
            }
        }
        write_objects(&definitions.routines, sink).await?;
        let accounts = self.accounts.as_deref().unwrap_or_default();
        write_accounts(accounts, sink).await?;
        // Before the rows, so that an invalid view fails the dump early.
        write_objects(&definitions.views, sink).await?;
        // Again, for the privileges on views.
        write_accounts(accounts, sink).await
    }

    /// Writes the rows of the InnoDB tables, with one reader for each sink. Their statements need
    /// [`WRITER_SETTINGS`].
    pub async fn dump_rows(
        &mut self,
        sinks: &mut [impl StatementSink],
    ) -> Result<(), SnapshotError> {
        let definitions = &self.definitions;
        let queue = ChunkQueue::new(definitions.tables_with(RowCoverage::Snapshot));
        let readers = self
            .readers
            .iter_mut()
            .zip(sinks)
            .map(async |(reader, sink)| {
                reader.run("SAVEPOINT unlocked").await?;
                while let Some(chunk) = queue.next(reader).await? {
                    let table = chunk.table;
                    rows::dump(reader, &table.rows, &chunk.condition, self.packet_max, sink)
                        .await?;
                    table.check_unchanged(reader).await?;
                    // Two tables can be swapped and swapped back while the dump runs.
                    definitions
                        .file_ids
                        .check(&mut *self.observer.lock().await)
                        .await?;
                    // Releases the table's metadata lock.
                    reader.run("ROLLBACK TO SAVEPOINT unlocked").await?;
                }
                reader.run("COMMIT").await?;
                reader.run(WHILE_IDLE).await?;
                Ok::<_, SnapshotError>(())
            });
        try_join_all(readers).await.map(drop)
    }

    /// Writes the statements that follow the rows, and fails if DDL has spoiled the dump.
    pub async fn dump_tail(mut self, sink: &mut impl StatementSink) -> Result<(), SnapshotError> {
        let definitions = &self.definitions;
        let reader = first(&mut self.readers)?;
        for statement in &self.unversioned_rows {
            sink.write("non-transactional tables", statement).await?;
        }
        for table in definitions.tables_with(RowCoverage::Sequence) {
            rows::dump(reader, &table.rows, "TRUE", self.packet_max, sink).await?;
            table.check_unchanged(reader).await?;
        }
        definitions.table_ids.check(self.observer.get_mut()).await?;
        write_objects(&definitions.triggers, sink).await?;
        write_objects(&definitions.events, sink).await
    }
}

/// A table whose rows are copied into another table with the same columns.
pub struct TableCopy<'t> {
    /// The table that is read.
    pub source: &'t TableName,
    /// The table that the statements insert into.
    pub destination: &'t TableName,
    /// All columns.
    pub columns: &'t [Column],
}

impl TableCopy<'_> {
    /// Writes the rows as statements that need [`WRITER_SETTINGS`], and are shorter than `packet_max`.
    pub async fn dump(
        &self,
        reader: &mut InstanceConn,
        packet_max: usize,
        sink: &mut impl StatementSink,
    ) -> Result<(), SnapshotError> {
        configure_reader(reader).await?;
        let stored = self
            .columns
            .iter()
            .filter(|column| column.generated.is_none());
        let rows = RowSource {
            name: self.source.quoted(),
            destination: Some(self.destination.quoted()),
            columns: stored.cloned().map(DumpedColumn::new).collect(),
            write: RowWrite::Insert,
        };
        rows::dump(reader, &rows, "TRUE", packet_max, sink).await
    }
}

fn first(readers: &mut [InstanceConn]) -> Result<&mut InstanceConn, InstanceError> {
    let missing = || InstanceError::Unexpected("a snapshot needs a reader".to_string());
    readers.first_mut().ok_or_else(missing)
}

async fn configure_reader(reader: &mut InstanceConn) -> Result<(), InstanceError> {
    // MariaDB logs even a read-only transaction's SAVEPOINT, which is an errant transaction on a replica.
    // An account that manages replicas has the privilege for this.
    match reader.run("SET SESSION sql_log_bin = 0").await {
        Err(error) if error.code() == Some(ER_SPECIFIC_ACCESS_DENIED_ERROR) => {}
        set => set?,
    }
    reader.run(READER_SETTINGS).await?;
    reader
        .run("SET SESSION TRANSACTION ISOLATION LEVEL REPEATABLE READ")
        .await
}

/// Blocks DDL and commits, and returns the definitions at that moment.
async fn lock(
    locks: &mut SnapshotLocks,
    reader: &mut InstanceConn,
    login: &Login,
    purpose: SnapshotPurpose,
) -> Result<Definitions, SnapshotError> {
    let is_replica = purpose == SnapshotPurpose::Replica;
    // Every attempt takes a pause in advance, even the last.
    let mut retries = Backoff::fixed(BUSY_PAUSE).attempts(LOCK_ATTEMPTS_MAX + 1);
    while let Some(busy_pause) = retries.next_pause() {
        if is_replica {
            await_no_prepared_branch(reader).await?;
        }
        locks.block_ddl().await?;
        let definitions = Definitions::read(reader, login, purpose).await?;
        if is_replica {
            await_no_prepared_branch(reader).await?;
        }
        let pause = if !locks.block_commits().await? {
            busy_pause
        } else if is_replica && has_prepared_branch(reader).await? {
            10 * XA_POLL_INTERVAL
        } else {
            return Ok(definitions);
        };
        locks.release().await?;
        tokio::time::sleep(pause).await;
    }
    let why =
        "found no moment without a long statement for the snapshot; try again under less load";
    Err(if is_replica {
        always_prepared()
    } else {
        SnapshotError::Interrupted(why.to_string())
    })
}

async fn dump_system_tables(
    reader: &mut InstanceConn,
    definitions: &Definitions,
    packet_max: usize,
) -> Result<Vec<Vec<u8>>, SnapshotError> {
    let mut statements = Vec::from_iter(definitions::clear_accounts().map(String::into_bytes));
    for table in &definitions.system_tables {
        rows::dump(
            reader,
            &table.rows,
            &table.filter,
            packet_max,
            &mut statements,
        )
        .await?;
    }
    statements.push(b"FLUSH PRIVILEGES".to_vec());
    Ok(statements)
}

async fn write_accounts(
    statements: &[(String, Vec<u8>)],
    sink: &mut impl StatementSink,
) -> Result<(), SnapshotError> {
    for (object, statement) in statements {
        sink.write(object, statement).await?;
    }
    Ok(())
}

async fn write_objects(
    objects: &[StoredObject],
    sink: &mut impl StatementSink,
) -> Result<(), SnapshotError> {
    for object in objects {
        let database = object.select_database.as_bytes();
        let settings = object.settings.as_bytes();
        for statement in [
            database,
            settings,
            &object.create,
            WRITER_SETTINGS.as_bytes(),
        ] {
            sink.write(&format!("{} {}", object.kind, object.name), statement)
                .await?;
        }
    }
    Ok(())
}

/// Returns true if the replica supplement restores this object of a backup: an account, routine or event.
pub fn is_in_system_tables(object: &str) -> bool {
    let kinds = [
        ACCOUNT_OBJECT,
        "procedure ",
        "function ",
        "package ",
        "event ",
    ];
    kinds.iter().any(|kind| object.starts_with(kind))
}

/// Returns the quoted names of the databases that a dump of the server contains.
pub async fn user_databases(server: &mut InstanceConn) -> Result<Vec<String>, InstanceError> {
    definitions::user_databases(server).await
}

async fn has_prepared_branch(server: &mut InstanceConn) -> Result<bool, InstanceError> {
    Ok(!server.rows("XA RECOVER").await?.is_empty())
}

/// The changes of a prepared branch are neither in a snapshot nor in the binlog that follows it.
async fn await_no_prepared_branch(server: &mut InstanceConn) -> Result<(), SnapshotError> {
    let mut retries = Backoff::fixed(XA_POLL_INTERVAL).attempts(XA_POLLS_MAX);
    while retries.next_attempt().await {
        if !has_prepared_branch(server).await? {
            return Ok(());
        }
    }
    Err(always_prepared())
}

fn always_prepared() -> SnapshotError {
    let why = "found no moment without a prepared XA branch for the snapshot; resolve in-doubt \
        transactions (shardctl txn list), or try again under less load";
    SnapshotError::Interrupted(why.to_string())
}
