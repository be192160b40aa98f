//! DDL statements. Each schema change runs as a resumable job on the affected shards.

pub(crate) mod admin;
mod alter;
mod database;
pub(crate) mod dispatch;
mod enabled_events;
mod global_index;
pub(crate) mod job;
pub(crate) mod lock;
mod partitions;
mod planned_keys;
pub(crate) mod stored_object;
pub(crate) mod table;

use crate::exec::Run;
use crate::exec::transaction::cross_shard_write;
use crate::session::branches::Branches;
use crate::session::cancellation::{Cancellable, cancellable};
use crate::session::client_io::ClientIo;
use crate::session::client_state::ClientState;
use crate::session::diagnostics::Diagnostics;
use crate::session::{ExecError, Outcome, Session};
use crate::worker::Worker;
use catalog::{Catalog, Command, ShardId, Table, TableName};
use errors::{ClientError, NameError};
use router::plan::ddl::steps;
use shard::{Login, ServerConn};
use sql::ObjectName;
use sql::ddl::Ddl;
use std::rc::Rc;
use std::sync::Arc;
use wire::reply::OkPacket;

/// Executes one DDL statement for a session and collects the response for the client.
struct DdlExecutor<'s> {
    worker: Rc<Worker>,
    io: &'s ClientIo,
    client: &'s mut ClientState,
    branches: &'s mut Branches,
    /// A common timestamp for all shards, because DDL may write the current time into existing rows.
    clock: Option<String>,
    /// Whether the statement creates an object with a definer, which determines the account that runs it.
    definer_mode: DefinerMode,
    /// The statement is CREATE TABLE ... SELECT, whose stored functions may assign user variables.
    has_query: bool,
    /// Connections that hold locks on the tables being changed.
    table_locks: Vec<LockedTables>,
    /// The progress of the current job that the next proposal records.
    queued_progress: Vec<Command>,
    /// If set, the statement waits only briefly for a metadata lock, and is repeated until this time.
    lock_retries_until: Option<tokio::time::Instant>,
    /// The catalog at the start of the statement.
    initial_catalog: Arc<Catalog>,
    /// The plan for the foreign keys of CREATE TABLE or ALTER TABLE.
    planned_keys: Option<planned_keys::PlannedKeys>,
    /// The OK packets of all shards, summed.
    ok: OkPacket,
    /// Notes and warnings for the client.
    notes: Diagnostics,
}

impl<'s> DdlExecutor<'s> {
    fn of(session: &'s mut Session) -> Self {
        Self {
            clock: cross_shard_write::common_time(&session.client),
            worker: session.worker.clone(),
            io: &session.io,
            client: &mut session.client,
            branches: &mut session.branches,
            definer_mode: DefinerMode::NoDefiner,
            has_query: false,
            table_locks: Vec::new(),
            queued_progress: Vec::new(),
            lock_retries_until: None,
            initial_catalog: session.worker.catalog(),
            planned_keys: None,
            ok: OkPacket::default(),
            notes: Diagnostics::default(),
        }
    }

    /// See [`Session::cancellable`].
    fn cancellable<F: Future>(&self, work: F) -> Cancellable<'_, F> {
        cancellable(&self.worker, self.io, &self.client.info, work)
    }
}

/// Responds with the OK packet, and stores the notes and warnings for SHOW WARNINGS.
fn send_ok(session: &mut Session, ok: OkPacket, mut notes: Diagnostics, run: Run<'_>) -> Outcome {
    if session.client.settings.all.get("sql_notes") == Some("0") {
        notes.forget_notes();
    }
    session.ok_with_notes(ok, notes, run.more)
}

impl DdlExecutor<'_> {
    async fn run(&mut self, ddl: &Ddl, run: Run<'_>) -> Result<(), ExecError> {
        match ddl {
            Ddl::CreateTable(t) => self.create_table(t, run).await,
            Ddl::DropTable {
                tables, if_exists, ..
            } => self.drop_tables(tables, *if_exists).await,
            Ddl::AlterTable {
                table, if_exists, ..
            } if *if_exists && self.is_missing(table)? => Ok(()),
            Ddl::AlterTable { table, actions, .. } => {
                if Box::pin(self.alter_partitions(table, run)).await? {
                    return Ok(());
                }
                self.alter_with_foreign_keys(table, actions, run).await
            }
            Ddl::RenameTable { pairs, if_exists } => {
                self.rename_tables(pairs, *if_exists, run).await
            }
            Ddl::Truncate(table) => self.truncate(table).await,
            Ddl::CreateIndex {
                table,
                unique,
                columns,
            } => self.create_index(table, *unique, columns, run).await,
            Ddl::DropIndex(table) => self.alter_indexes(table, run).await,
            Ddl::CreateDatabase {
                name,
                if_not_exists,
                shard,
            } => {
                let shard = shard.as_ref();
                self.create_database(name, *if_not_exists, shard, run).await
            }
            Ddl::DropDatabase { name, if_exists } => self.drop_database(name, *if_exists).await,
            Ddl::AlterDatabase(name) => self.alter_database(name.as_deref(), run).await,
            Ddl::CreateView {
                view,
                replace,
                query,
                if_not_exists,
            } => {
                if *if_not_exists && self.already_exists(view)? {
                    Ok(())
                } else {
                    self.create_view(view, *replace, *query, run).await
                }
            }
            Ddl::DropView { views, if_exists } => self.drop_views(views, *if_exists).await,
            // These kinds are dispatched earlier and never get here.
            Ddl::Routine(_) | Ddl::Maintain(_) => Ok(()),
        }
    }

    /// Qualifies a table name with the current database; fails if it needs one and none is selected.
    pub(crate) fn full_name(&self, name: &ObjectName) -> Result<TableName, ExecError> {
        let database = name.database.as_deref().or(self.client.database.name());
        let database = database.ok_or_else(ClientError::no_database)?;
        Ok(TableName::new(database, name.name.clone()))
    }

    pub(crate) fn find(&self, name: &TableName) -> Option<Arc<Table>> {
        self.worker.catalog().tables.get(name).cloned()
    }

    /// Looks up a table in the catalog; fails if it does not exist.
    pub(crate) fn table(&self, name: &ObjectName) -> Result<(TableName, Arc<Table>), ExecError> {
        let full = self.full_name(name)?;
        let table = self.find(&full);
        let table = table.ok_or_else(|| ClientError::no_such_table(&full.database, &full.table))?;
        Ok((full, table))
    }

    /// Returns true if the table does not exist, and then adds the note for IF EXISTS.
    fn is_missing(&mut self, name: &ObjectName) -> Result<bool, ExecError> {
        let full = self.full_name(name)?;
        let missing = self.find(&full).is_none();
        if missing {
            let error = ClientError::no_such_table(&full.database, &full.table);
            self.notes.note(&error);
        }
        Ok(missing)
    }

    /// Returns true if the name is in use, and then adds the note for IF NOT EXISTS.
    fn already_exists(&mut self, name: &ObjectName) -> Result<bool, ExecError> {
        let full = self.full_name(name)?;
        let taken = self.find(&full).is_some();
        if taken {
            self.notes.note(&table_exists_error(&full).into());
        }
        Ok(taken)
    }

    /// Returns the shards that have the table's definition.
    pub(crate) fn shards_of(&self, table: &Table) -> Vec<ShardId> {
        steps::shards_of(&self.worker.catalog(), table)
    }
}

/// The "table already exists" error.
fn table_exists_error(name: &TableName) -> NameError {
    let table = name.table.clone();
    NameError::TableExists { table }
}

/// Whether a statement creates an object with a definer, and how the server treats it at creation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum DefinerMode {
    NoDefiner,
    /// The server evaluates parts of the object when it is created (views).
    Evaluated,
    /// The server only stores the object; nothing runs until it is invoked.
    Stored,
}

/// The connection on which DDL runs while its tables are locked.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum DdlConnection {
    /// The connection that holds the locks.
    LockHolder,
    /// Another one, because the server does not allow the statement under LOCK TABLES.
    Separate,
}

/// A connection that holds LOCK TABLES on one shard.
struct LockedTables {
    shard: ShardId,
    tables: Vec<TableName>,
    pub login: Login,
    pub conn: ServerConn,
    pub runs_on: DdlConnection,
}
