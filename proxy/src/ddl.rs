//! Statements that change structure: each is one resumable job over the shards concerned.

pub(crate) mod account;
mod alter;
mod collations;
mod counter;
mod create;
mod define;
mod forced;
mod from_query;
mod from_session;
mod functions;
pub(crate) mod globals;
mod held;
mod in_doubt;
mod job;
mod kept;
mod key_columns;
mod like;
mod maintain;
mod on_shard;
mod progress;
mod put_back;
mod read_again;
mod references;
mod rehearsal;
mod routine;
pub(crate) mod rule;
mod sequences;
mod settled;
pub(crate) mod statement;
mod tables;
mod temporary;
mod triggers;
mod turn;
mod under_locks;
mod unfilled;
mod users;
mod views;

use crate::exec::{Run, write};
use crate::session::branches::Branches;
use crate::session::client_io::ClientIo;
use crate::session::client_state::ClientState;
use crate::session::diagnostics::Diagnostics;
use crate::session::{Outcome, Session, Stop};
use crate::worker::Worker;
use catalog::{Catalog, ShardId, Table, TableName};
use errors::{ClientError, NameError};
use router::plan::ddl::steps;
use shard::{Login, ServerConn};
use sql::ObjectName;
use sql::ddl::Ddl;
use std::rc::Rc;
use std::sync::Arc;
use wire::reply::OkPacket;

/// A change of structure that runs as a job, and what it has gathered for the answer.
struct Change<'s> {
    worker: Rc<Worker>,
    io: &'s ClientIo,
    client: &'s mut ClientState,
    branches: &'s mut Branches,
    /// One time for all shards, which they may put into rows that are there.
    clock: Option<String>,
    /// What runs is a definition with a definer of its own, which the management account stores.
    defines: Defines,
    /// It fills a table by a query, whose stored functions may assign user variables.
    has_query: bool,
    /// Connections that keep others off the table that changes.
    held: Vec<Held>,
    /// The catalog when it began.
    began: Arc<Catalog>,
    /// What the shards said, added up.
    ok: OkPacket,
    /// Notes and warnings for the client.
    notes: Diagnostics,
}

impl<'s> Change<'s> {
    fn of(s: &'s mut Session) -> Self {
        Self {
            clock: write::common_time(s),
            worker: s.worker.clone(),
            io: &s.io,
            client: &mut s.client,
            branches: &mut s.branches,
            defines: Defines::Nothing,
            has_query: false,
            held: Vec::new(),
            began: s.worker.catalog(),
            ok: OkPacket::default(),
            notes: Diagnostics::default(),
        }
    }
}

/// Answers with what the shards said and the notes.
fn answer(s: &mut Session, ok: OkPacket, mut notes: Diagnostics, run: Run<'_>) -> Outcome {
    if s.client.settings.all.get("sql_notes") == Some("0") {
        notes.forget_notes();
    }
    let outcome = Outcome {
        row_count: Some(ok.affected_rows as i64),
        ..Outcome::nothing()
    };
    let warnings = notes.count() as u16;
    s.put_ok(OkPacket { warnings, ..ok }, run.more);
    Outcome {
        conditions: notes.into(),
        ..outcome
    }
}

impl Change<'_> {
    async fn run(&mut self, ddl: &Ddl, run: Run<'_>) -> Result<(), Stop> {
        match ddl {
            Ddl::CreateTable(t) => self.create_table(t, run).await,
            Ddl::DropTable {
                tables, if_exists, ..
            } => self.drop_tables(tables, *if_exists).await,
            Ddl::AlterTable {
                table, if_exists, ..
            } if *if_exists && self.is_missing(table)? => Ok(()),
            Ddl::AlterTable { table, actions, .. } => self.alter_table(table, actions, run).await,
            Ddl::RenameTable { pairs, if_exists } => {
                self.rename_tables(pairs, *if_exists, run).await
            }
            Ddl::Truncate(table) => self.truncate(table).await,
            Ddl::CreateIndex {
                table,
                unique,
                columns,
            } => self.create_index(table, *unique, columns, run).await,
            Ddl::DropIndex(table) => self.alter_plain(table, run).await,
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
            } => match *if_not_exists && self.is_there(view)? {
                true => Ok(()),
                false => self.create_view(view, *replace, *query, run).await,
            },
            Ddl::DropView { views, if_exists } => self.drop_views(views, *if_exists).await,
            // The planner refuses the first; one shard alone answers the others.
            Ddl::Routine(_) | Ddl::Maintain(_) => Ok(()),
        }
    }

    /// Database and name of a table, with the current database filled in.
    pub(crate) fn full_name(&self, name: &ObjectName) -> Result<TableName, Stop> {
        let database = name.database.as_deref().or(self.client.database.name());
        let database = database.ok_or_else(ClientError::no_database)?;
        Ok(TableName::new(database, name.name.clone()))
    }

    pub(crate) fn find(&self, name: &TableName) -> Option<Arc<Table>> {
        self.worker.catalog().tables.get(name).cloned()
    }

    /// A table that must be there.
    pub(crate) fn table(&self, name: &ObjectName) -> Result<(TableName, Arc<Table>), Stop> {
        let full = self.full_name(name)?;
        let table = self.find(&full);
        let table = table.ok_or_else(|| ClientError::no_such_table(&full.database, &full.table))?;
        Ok((full, table))
    }

    /// True for a name that nothing has, with the note that IF EXISTS makes of it.
    fn is_missing(&mut self, name: &ObjectName) -> Result<bool, Stop> {
        let full = self.full_name(name)?;
        let missing = self.find(&full).is_none();
        if missing {
            let error = ClientError::no_such_table(&full.database, &full.table);
            self.notes.note(&error);
        }
        Ok(missing)
    }

    /// True for a name that is taken, with the note that IF NOT EXISTS makes of it.
    fn is_there(&mut self, name: &ObjectName) -> Result<bool, Stop> {
        let full = self.full_name(name)?;
        let taken = self.find(&full).is_some();
        if taken {
            self.notes.note(&exists(&full).into());
        }
        Ok(taken)
    }

    /// Every shard that has the table's definition.
    pub(crate) fn shards_of(&self, table: &Table) -> Vec<ShardId> {
        steps::shards_of(&self.worker.catalog(), table)
    }
}

/// The error of a name that is taken.
fn exists(name: &TableName) -> NameError {
    let table = name.table.clone();
    NameError::TableExists { table }
}

/// What a change makes that gets a definer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Defines {
    Nothing,
    /// Servers evaluate parts of it while it is made.
    Evaluated,
    /// Nothing of it runs before it is used.
    Stored,
}

/// A connection that has locked tables on its shard.
struct Held {
    shard: ShardId,
    tables: Vec<TableName>,
    pub login: Login,
    pub conn: ServerConn,
    /// The change runs on another connection, since servers allow it under no locks.
    pub is_beside: bool,
}
