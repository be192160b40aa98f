//! A consistent snapshot of a server, and its dump as SQL statements.
//!
//! Only rows are multi-versioned. Definitions are therefore read while DDL is blocked, and the GTID position
//! while commits are, which lasts a few round trips. The rows are read without these locks, and the dump
//! fails if DDL has interfered.

mod accounts;
mod definitions;
mod locks;
mod rows;

pub use accounts::{ACCOUNT_OBJECT, account_names, is_definer};

use crate::server::{InstanceConn, InstanceError};
use definitions::{Definitions, StoredObject};
use errors::number::ER_SPECIFIC_ACCESS_DENIED_ERROR;
use locks::SnapshotLocks;
use shard::{GtidSet, Login};
use std::time::Duration;
use supervisor::Backoff;

/// How often the locks are taken to find a moment without prepared XA branches or long statements.
const LOCK_ATTEMPTS_MAX: u32 = 50;
/// How often, and at which interval, `XA RECOVER` is polled before the locks are taken.
const XA_POLLS_MAX: u32 = 500;
const XA_POLL_INTERVAL: Duration = Duration::from_millis(2);
/// The pause after an attempt that could not block commits.
const BUSY_PAUSE: Duration = Duration::from_millis(500);

const READER_SETTINGS: &str = "SET NAMES utf8mb4, character_set_results = binary, time_zone = '+00:00', \
    sql_quote_show_create = 1, sql_select_limit = 18446744073709551615, sql_big_selects = 1, \
    net_write_timeout = 600, wait_timeout = 600, lock_wait_timeout = 10 \
    /*M! , max_statement_time = 0, idle_transaction_timeout = 0, idle_readonly_transaction_timeout = 0 */ \
    /*!80017 , max_execution_time = 0, print_identified_with_as_hex = 1, \
    information_schema_stats_expiry = 0 */";
/// Accepts every value that a table can hold.
const WRITER_SETTINGS: &str = "SET NAMES utf8mb4, time_zone = '+00:00', foreign_key_checks = 0, \
    sql_mode = 'NO_AUTO_VALUE_ON_ZERO,ALLOW_INVALID_DATES,NO_ENGINE_SUBSTITUTION', sql_safe_updates = 0, \
    explicit_defaults_for_timestamp = 1, innodb_strict_mode = 0 \
    /*M! , check_constraint_checks = 0, max_statement_time = 0 */ \
    /*!80013 , sql_require_primary_key = 0 */ /*!80030 , sql_generate_invisible_primary_key = 0 */";

/// What a dump is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SnapshotPurpose {
    /// A MariaDB replica: no XA branch is prepared at the position, and the dump replaces all accounts.
    Replica,
    /// A backup, whose binlog starts before the snapshot and supplies prepared XA branches and changes of
    /// accounts. The dump adds accounts, except those of proxies, and includes small non-transactional
    /// tables.
    Backup,
}

/// A failure to take or dump a snapshot.
#[derive(Debug, thiserror::Error)]
pub enum SnapshotError {
    /// A request to a server failed.
    #[error(transparent)]
    Instance(#[from] InstanceError),
    /// Another snapshot may succeed.
    #[error("{0}")]
    Interrupted(String),
    /// The server has an object that cannot be dumped.
    #[error("{0}")]
    Unsupported(String),
}

impl From<mysql_async::Error> for SnapshotError {
    fn from(error: mysql_async::Error) -> Self {
        Self::Instance(error.into())
    }
}

/// Receives the statements of a dump. They must run in order, in one session of a server without databases.
pub trait StatementSink {
    /// Takes one statement, which need not be valid UTF-8. `object` names what it restores, for messages.
    fn write(
        &mut self,
        object: &str,
        statement: &[u8],
    ) -> impl Future<Output = Result<(), SnapshotError>>;
}

impl StatementSink for Vec<Vec<u8>> {
    async fn write(&mut self, _: &str, statement: &[u8]) -> Result<(), SnapshotError> {
        self.push(statement.to_vec());
        Ok(())
    }
}

/// The databases and accounts of a server at one GTID position.
pub struct ServerSnapshot {
    /// The transactions that the snapshot contains.
    pub position: GtidSet,
    /// The connection that has the snapshot's transaction open.
    reader: InstanceConn,
    definitions: Definitions,
    /// The statements that restore the rows of tables without snapshots.
    locked_rows: Vec<Vec<u8>>,
    /// The statements that add accounts, each with its object; `None` if `locked_rows` replaces them all.
    accounts: Option<Vec<(String, Vec<u8>)>>,
    packet_max: usize,
}

impl ServerSnapshot {
    /// Takes a snapshot with two new connections to the server, for which `login` is the privileged login.
    /// `packet_max` is the `max_allowed_packet` of the server that will run the dump.
    pub async fn take(
        mut reader: InstanceConn,
        locker: InstanceConn,
        login: &Login,
        purpose: SnapshotPurpose,
        packet_max: usize,
    ) -> Result<Self, SnapshotError> {
        // MariaDB logs even a read-only transaction's SAVEPOINT, which is an errant transaction on a replica.
        // An account that manages replicas has the privilege for this.
        match reader.run("SET SESSION sql_log_bin = 0").await {
            Err(error) if error.code() == Some(ER_SPECIFIC_ACCESS_DENIED_ERROR) => {}
            set => set?,
        }
        reader.run(READER_SETTINGS).await?;
        reader
            .run("SET SESSION TRANSACTION ISOLATION LEVEL REPEATABLE READ")
            .await?;
        let is_replica = purpose == SnapshotPurpose::Replica;
        let accounts = if is_replica {
            None
        } else {
            Some(accounts::dump(&mut reader).await?)
        };
        let mut locks = SnapshotLocks(locker);
        // Every attempt takes a pause in advance, even the last.
        let mut retries = Backoff::fixed(BUSY_PAUSE).attempts(LOCK_ATTEMPTS_MAX + 1);
        while let Some(busy_pause) = retries.next_pause() {
            if is_replica {
                await_no_prepared_branch(&mut reader).await?;
            }
            locks.block_ddl().await?;
            let definitions = Definitions::read(&mut reader, login, purpose).await?;
            if is_replica {
                await_no_prepared_branch(&mut reader).await?;
            }
            let is_blocked = locks.block_commits().await?;
            if !is_blocked || is_replica && has_prepared_branch(&mut reader).await? {
                locks.release().await?;
                tokio::time::sleep(if is_blocked {
                    10 * XA_POLL_INTERVAL
                } else {
                    busy_pause
                })
                .await;
                continue;
            }
            let mut locked_rows = Vec::new();
            for table in definitions.locked_tables() {
                rows::dump(&mut reader, table, packet_max, &mut locked_rows).await?;
            }
            reader
                .run("START TRANSACTION WITH CONSISTENT SNAPSHOT, READ ONLY")
                .await?;
            let position = reader.executed().await?;
            // Its success proves that the locks were held until now.
            locks.release().await?;
            if reader.has_closed_binlog().await? {
                let why = "the server has closed its binlog, so its data has no GTID position; restart it";
                return Err(SnapshotError::Interrupted(why.to_string()));
            }
            return Ok(Self {
                position,
                reader,
                definitions,
                locked_rows,
                accounts,
                packet_max,
            });
        }
        let why =
            "found no moment without a long statement for the snapshot; try again under less load";
        Err(if is_replica {
            always_prepared()
        } else {
            SnapshotError::Interrupted(why.to_string())
        })
    }

    /// Returns the approximate size of the rows, in bytes.
    pub fn estimated_bytes(&self) -> u64 {
        self.definitions
            .tables
            .iter()
            .map(|table| table.bytes)
            .sum()
    }

    /// Writes the statements that restore the snapshot.
    pub async fn dump(mut self, sink: &mut impl StatementSink) -> Result<(), SnapshotError> {
        let definitions = &self.definitions;
        let reader = &mut self.reader;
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
            let clear = definitions::clear_accounts().map(String::into_bytes);
            drop(self.locked_rows.splice(..0, clear));
            self.locked_rows.push(b"FLUSH PRIVILEGES".to_vec());
        }
        for statement in &self.locked_rows {
            sink.write("non-transactional tables", statement).await?;
        }
        write_objects(&definitions.routines, sink).await?;
        let accounts = self.accounts.unwrap_or_default();
        write_accounts(&accounts, sink).await?;
        // Before the rows, so that an invalid view fails the dump early.
        write_objects(&definitions.views, sink).await?;
        // Again, for the privileges on views.
        write_accounts(&accounts, sink).await?;
        reader.run("SAVEPOINT unlocked").await?;
        for table in definitions
            .tables
            .iter()
            .filter(|table| table.is_transactional)
        {
            rows::dump(reader, &table.rows, self.packet_max, sink).await?;
            table.check_unchanged(reader).await?;
            // Releases the table's metadata lock.
            reader.run("ROLLBACK TO SAVEPOINT unlocked").await?;
        }
        definitions.check_not_replaced(reader).await?;
        reader.run("COMMIT").await?;
        write_objects(&definitions.triggers, sink).await?;
        write_objects(&definitions.events, sink).await
    }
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
