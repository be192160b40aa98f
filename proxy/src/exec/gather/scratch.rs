//! The connection that temporary tables live on.

use crate::session::branch::Branch;
use crate::session::client_state::ClientState;
use crate::session::steps::ServerThread;
use crate::session::waiting::end_unawaited;
use crate::session::{Session, Stop};
use crate::worker::Worker;
use catalog::{Catalog, ShardId, TableName};
use errors::{AvailabilityError, ReadError};
use router::plan::PlanContext;
use router::plan::gather::opened_once::{copy_name, opened_once};
use router::plan::gather::searches::Searches;
use router::plan::gather::{GatherRoute, GatherTable};
use router::{Refusal, Traits};
use schema::shadow::Shadow;
use shard::defaults::USUAL_SORT_BYTES;
use shard::{Lease, Login, ServerConn, Settings, ShardError, ShardPool};
use sql::ident::quote_names;
use sql::{Flavor, LexMode, Lexed, TokenRange};
use std::rc::Rc;

/// Settings under which rows are copied: what is stored is taken as it is (zero dates, the 31st of
/// February, a 0 in an AUTO_INCREMENT column), and moments mean the same on both sides.
pub(in crate::exec) fn copying_settings(mut settings: Settings) -> Settings {
    settings.set_names("utf8mb4", None);
    settings.set("sql_mode", "'NO_AUTO_VALUE_ON_ZERO,ALLOW_INVALID_DATES'");
    settings.set("time_zone", "'+00:00'");
    // It would cut the answers of SHOW too.
    settings.set("sql_select_limit", "DEFAULT");
    // Rows that differ behind it would be taken for repeats.
    settings.set("max_sort_length", &USUAL_SORT_BYTES.to_string());
    settings
}

/// Modes that decide what expressions give.
const VALUE_MODES: [&str; 4] = [
    "NO_UNSIGNED_SUBTRACTION",
    "PAD_CHAR_TO_FULL_LENGTH",
    "TIME_ROUND_FRACTIONAL",
    "TIME_TRUNCATE_FRACTIONAL",
];

pub(in crate::exec) fn copying(worker: &Worker) -> Rc<Settings> {
    let mut settings = copying_settings(Settings::default());
    if worker.flavor.get().mariadb {
        // What a shard has stored is not judged once more.
        settings.set("check_constraint_checks", "0");
    }
    worker.intern(settings)
}

/// Temporary tables are written to the binary log unless it has rows only; replicas need them not.
pub(in crate::exec) async fn keep_out_of_the_log(
    conn: &mut ServerConn,
    worker: &Worker,
    shard: ShardId,
) -> Result<(), Stop> {
    if !conn.logs_temporary_tables().await? {
        return Ok(());
    }
    let shard = worker.catalog().shard_name(shard).to_string();
    Err(Refusal::from(ReadError::GatherLogged { shard }).into())
}

/// Whose the connection is.
enum Owner {
    /// The statement's alone.
    Statement(Lease),
    /// The session's, which has temporary tables there.
    Session(Branch),
    /// The session has it back.
    GivenBack,
}

/// A connection with temporary tables that the client does not know of. Dropped without [`Scratch::close`],
/// it is closed, and the server drops the tables.
pub(in crate::exec) struct Scratch {
    owner: Owner,
    tables: Vec<Made>,
    closed: bool,
    /// Conditions of the statement that the shards have judged for the copies.
    pub(super) searches: Searches,
    /// Its PARTITION clauses, by which they have selected the rows.
    pub(super) partitions: Vec<TokenRange>,
    /// NOW() of the conditions that they have judged.
    pub(super) time: Option<String>,
}

/// A temporary table.
struct Made {
    name: TableName,
    /// Its columns that are filled.
    columns: Vec<String>,
    /// Places of those by which its rows must come; none if a key sorts them.
    order: Vec<usize>,
}

impl Scratch {
    /// Leases one, in a state to copy into, for a statement with these traits.
    pub(in crate::exec) async fn open(
        s: &Session,
        shard: ShardId,
        traits: Traits,
    ) -> Result<Self, Stop> {
        if traits.reads_user_variables {
            s.branches.check_variables(None)?;
        }
        let settings = copying(&s.worker);
        let pool = s.worker.pool(shard)?;
        let lease = pool.lease(s.client.class, &settings, s.client.database.on_servers());
        let mut lease = lease.await?;
        lease.note_calls(&s.branches.calls, shard.0);
        keep_out_of_the_log(lease.conn()?, &s.worker, shard).await?;
        Ok(Self::on(s, Owner::Statement(lease))?)
    }

    /// On the session's own connection, beside its temporary tables.
    pub(in crate::exec) fn of_session(s: &Session, branch: Branch) -> Result<Self, ShardError> {
        Self::on(s, Owner::Session(branch))
    }

    fn on(s: &Session, owner: Owner) -> Result<Self, ShardError> {
        let settings = copying(&s.worker);
        let mut scratch = Self {
            owner,
            tables: Vec::new(),
            closed: false,
            searches: Searches::default(),
            partitions: Vec::new(),
            time: None,
        };
        let database = s.client.database.on_servers();
        let conn = scratch.conn()?;
        conn.plan_session(&settings, database);
        // What was prepared on a view would go on reading that.
        conn.forget_prepared();
        Ok(scratch)
    }

    fn lease(&self) -> Option<&Lease> {
        match &self.owner {
            Owner::Statement(lease) => Some(lease),
            Owner::Session(branch) => Some(&branch.lease),
            Owner::GivenBack => None,
        }
    }

    /// The connection.
    pub(in crate::exec) fn conn(&mut self) -> Result<&mut ServerConn, ShardError> {
        match &mut self.owner {
            Owner::Statement(lease) => lease.conn(),
            Owner::Session(branch) => branch.conn(),
            Owner::GivenBack => Err(AvailabilityError::Disconnected.into()),
        }
    }

    /// The connection, for a text of the client: with its settings, and the time that the shards had.
    pub(in crate::exec) fn conn_for(
        &mut self,
        client: &ClientState,
    ) -> Result<&mut ServerConn, ShardError> {
        let time = self.time.clone();
        let conn = self.conn()?;
        conn.plan_session(&client.settings.all, client.database.on_servers());
        if let Some(time) = time {
            conn.plan_clock(&time);
        }
        Ok(conn)
    }

    /// NOW() for texts of the client.
    pub(in crate::exec) fn set_time(&mut self, time: Option<String>) {
        self.time = time;
    }

    /// The pool that it comes from, and who is logged in there.
    pub(in crate::exec) fn origin(&self) -> Result<(Rc<ShardPool>, Login), ShardError> {
        let lease = self.lease().ok_or(AvailabilityError::Disconnected)?;
        Ok((lease.pool().clone(), lease.login()))
    }

    /// Its thread on the server, unless the session keeps the connection.
    pub(in crate::exec) fn thread(&mut self) -> Option<ServerThread> {
        match &mut self.owner {
            Owner::Statement(lease) => ServerThread::of(lease),
            Owner::Session(_) | Owner::GivenBack => None,
        }
    }

    /// Makes a temporary table by its CREATE statement; these columns will be filled.
    pub(in crate::exec) async fn create(
        &mut self,
        name: &TableName,
        columns: &[String],
        sql: &str,
    ) -> Result<(), ShardError> {
        self.conn()?.run(sql).await?;
        self.note(name, columns.to_vec(), Vec::new());
        Ok(())
    }

    /// The same by what follows its name there.
    pub(in crate::exec) async fn define(
        &mut self,
        name: &TableName,
        columns: &[String],
        definition: &str,
    ) -> Result<(), ShardError> {
        let conn = self.conn()?;
        conn.define_for_copies(&name.quoted(), definition).await?;
        self.note(name, columns.to_vec(), Vec::new());
        Ok(())
    }

    fn note(&mut self, name: &TableName, columns: Vec<String>, order: Vec<usize>) {
        let name = name.clone();
        self.tables.push(Made {
            name,
            columns,
            order,
        });
    }

    /// Makes the stand-in of a table that is only read; on MariaDB without a key if it needs none.
    pub(super) async fn create_shadow(
        &mut self,
        table: &GatherTable,
        shadow: Shadow,
        flavor: Flavor,
    ) -> Result<(), ShardError> {
        let (create, order) = match shadow
            .keyless
            .filter(|_| table.needs_no_key && flavor.mariadb)
        {
            // Its engine cannot encrypt.
            Some(keyless) if !self.conn()?.encrypts_temporary_tables().await? => {
                (keyless.create, keyless.order)
            }
            _ => (shadow.create, Vec::new()),
        };
        let name = table.name.quoted();
        self.conn()?.create_for_copies(&name, &create).await?;
        self.note(&table.name, shadow.columns, order);
        Ok(())
    }

    /// The columns of a temporary table that are filled, and the places of those by which rows must come.
    pub(super) fn columns_of(&self, name: &TableName) -> (&[String], Vec<usize>) {
        let made = self.tables.iter().find(|t| t.name == *name);
        made.map(|t| (&t.columns[..], t.order.clone()))
            .unwrap_or_default()
    }

    /// A statement as a server can run it on the copies, with further copies where that opens each only once;
    /// `None` if it can stay. `added` is the table of an INSERT.
    pub(super) async fn opened_once(
        &mut self,
        worker: &Worker,
        (ctx, text): (PlanContext<'_>, &[u8]),
        added: Option<&TableName>,
    ) -> Result<Option<Vec<u8>>, Stop> {
        if ctx.flavor.mariadb {
            return Ok(None);
        }
        let lexed = Lexed::new(text, ctx.mode, ctx.flavor).map_err(Refusal::syntax)?;
        let tables: Vec<TableName> = self.tables.iter().map(|t| t.name.clone()).collect();
        let once = opened_once(ctx, (text, &lexed.tokens), &tables, added);
        let once = once.map_err(|block| {
            let (why, block) = ("rows are copied".to_string(), block.to_string());
            Refusal::from(ReadError::CannotGather { why, block })
        })?;
        let Some(once) = once else { return Ok(None) };
        self.copy_again(worker, &once.copies).await?;
        Ok(Some(once.text))
    }

    async fn copy_again(
        &mut self,
        worker: &Worker,
        copies: &[TableName],
    ) -> Result<(), ShardError> {
        self.conn()?.plan_session(&copying(worker), None);
        for (n, of) in copies.iter().enumerate() {
            let name = TableName::new(&of.database, copy_name(n));
            let columns = match self.tables.iter().find(|t| t.name == *of) {
                Some(table) => table.columns.clone(),
                None => continue,
            };
            if self.tables.iter().any(|t| t.name == name) {
                // Of a statement before this one.
                self.conn()?.drop_temporary_tables(&[name.quoted()]).await?;
                self.tables.retain(|t| t.name != name);
            }
            let (of, list) = (of.quoted(), quote_names(&columns));
            self.define(&name, &columns, &format!("LIKE {of}")).await?;
            self.conn()?.copy_rows(&of, &name.quoted(), &list).await?;
        }
        Ok(())
    }

    /// Fills the stand-ins of all views that are computed from the copies.
    pub(super) async fn compute_views(
        &mut self,
        worker: &Worker,
        client: &ClientState,
        (catalog, route): (&Catalog, &GatherRoute),
    ) -> Result<(), Stop> {
        for table in route.tables.iter().map(|t| &t.table) {
            if let Some(query) = table.computed() {
                self.compute(worker, client, (catalog, &table.name), query)
                    .await?;
            }
        }
        Ok(())
    }

    /// Fills the stand-in of a view by its query, which reads the copies that are there. It runs as
    /// the client's statement would, but values that a strict mode refuses to store are taken as they are.
    async fn compute(
        &mut self,
        worker: &Worker,
        client: &ClientState,
        (catalog, name): (&Catalog, &TableName),
        query: &str,
    ) -> Result<(), Stop> {
        let ctx = PlanContext {
            // It has the whole names of all tables.
            database: None,
            mode: LexMode::default(),
            ..client.plan_context(worker, catalog)
        };
        let once = self
            .opened_once(worker, (ctx, query.as_bytes()), None)
            .await?;
        let query = once.as_deref().unwrap_or(query.as_bytes());
        let copying = copying(worker);
        let mut settings = (*client.settings.all).clone();
        let of_servers = worker.shared.defaults().sql_mode().to_string();
        let mode = settings.get("sql_mode").unwrap_or(&of_servers);
        let kept = VALUE_MODES.iter().filter(|m| mode.contains(**m));
        let kept: Vec<_> = kept.copied().collect();
        settings.set("sql_mode", &format!("'{}'", kept.join(",")));
        settings.restore("check_constraint_checks", &copying);
        if settings.client_charset() != copying.client_charset() {
            // The query is the view's text, not the client's.
            settings.set_names(copying.client_charset(), None);
        }
        let time = self.time.clone();
        let conn = self.conn()?;
        conn.plan_session(&Rc::new(settings), client.database.on_servers());
        if let Some(time) = time {
            conn.plan_clock(&time);
        }
        conn.store_rows(&String::from_utf8_lossy(query), &name.quoted())
            .await?;
        conn.plan_session(&copying, None);
        Ok(())
    }

    /// Drops the tables and gives the connection back; one that cannot do that is closed.
    pub(in crate::exec) async fn close(mut self, worker: &Worker) {
        self.closed = self.drop_tables(worker).await.is_ok();
    }

    /// The same for the session's connection, which it gets back if the tables could be dropped.
    pub(in crate::exec) async fn give_back(mut self, worker: &Worker) -> Option<Branch> {
        self.closed = self.drop_tables(worker).await.is_ok();
        if !self.closed {
            return None;
        }
        match std::mem::replace(&mut self.owner, Owner::GivenBack) {
            Owner::Session(branch) => Some(branch),
            _ => None,
        }
    }

    /// Drops the tables, if there are any, so that they can be made anew.
    pub(super) async fn clear(&mut self, worker: &Worker) -> Result<(), ShardError> {
        match self.tables.is_empty() {
            true => Ok(()),
            false => self.drop_tables(worker).await,
        }
    }

    async fn drop_tables(&mut self, worker: &Worker) -> Result<(), ShardError> {
        let names: Vec<String> = self.tables.iter().map(|t| t.name.quoted()).collect();
        let settings = copying(worker);
        let conn = self.conn()?;
        if conn.dirty {
            // An answer that is still due would be taken for that of DROP.
            return Err(AvailabilityError::Disconnected.into());
        }
        conn.plan_session(&settings, None);
        // What was prepared on them means nothing on the real ones.
        conn.forget_prepared();
        conn.drop_temporary_tables(&names).await?;
        self.tables.clear();
        Ok(())
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        let lease = match &mut self.owner {
            Owner::Statement(lease) if !self.closed => lease,
            Owner::Session(branch) if !self.closed => &mut branch.lease,
            _ => return,
        };
        end_unawaited(lease);
        lease.discard();
    }
}
