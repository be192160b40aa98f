//! The connection to the gather shard, which holds the temporary tables.

use super::table_sink::TableSink;
use crate::session::branch::Branch;
use crate::session::cancellation::kill_abandoned;
use crate::session::client_state::ClientState;
use crate::session::multi_step::{ServerThread, Steps};
use crate::session::{ExecError, Session};
use crate::worker::Worker;
use catalog::{Catalog, ShardId, TableName};
use errors::{AvailabilityError, ReadError};
use futures_util::future::try_join_all;
use router::bind::gather::GatherRoute;
use router::plan::dml::staged_write::{ROW_COLUMN, TriggeredUpdate};
use router::plan::select::gather::GatherTable;
use router::plan::select::gather::full_text::FullTextPredicates;
use router::plan::select::gather::partition_selection::without_partitions;
use router::plan::select::gather::reopen::{avoid_reopen, copy_name};
use router::plan::select::gather::tie_breakers::TieBreakers;
use router::{PlanContext, Refusal, StatementFlags};
use schema::temp_table::TempTableDefinition;
use shard::defaults::DEFAULT_SORT_BYTES;
use shard::{Lease, Login, ServerConn, Settings, ShardError, ShardPool};
use sql::ident::quote_names;
use sql::{Flavor, LexMode, Lexed};
use std::rc::Rc;

/// The error for a connection that is used after it was returned.
const RETURNED: AvailabilityError = AvailabilityError::UnexpectedState {
    what: "the gather has no connection",
};

/// Adjusts `settings` for copying rows: stored values are accepted as they are (zero dates, February 31, 0 in
/// an AUTO_INCREMENT column), and timestamps use UTC on both sides.
pub(in crate::exec) fn adjust_for_copy(mut settings: Settings) -> Settings {
    settings.set_names("utf8mb4", None);
    settings.set("sql_mode", "'NO_AUTO_VALUE_ON_ZERO,ALLOW_INVALID_DATES'");
    settings.set("time_zone", "'+00:00'");
    // A limit would truncate SHOW results too.
    settings.set("sql_select_limit", "DEFAULT");
    // Rows that differ only beyond this length would be treated as duplicates.
    settings.set("max_sort_length", &DEFAULT_SORT_BYTES.to_string());
    settings
}

/// The SQL modes that affect the values of expressions.
const VALUE_MODES: [&str; 4] = [
    "NO_UNSIGNED_SUBTRACTION",
    "PAD_CHAR_TO_FULL_LENGTH",
    "TIME_ROUND_FRACTIONAL",
    "TIME_TRUNCATE_FRACTIONAL",
];

pub(in crate::exec) fn copy_settings(worker: &Worker) -> Rc<Settings> {
    let mut settings = adjust_for_copy(Settings::default());
    if worker.flavor.get().mariadb {
        // Rows that a shard has stored are not validated again.
        settings.set("check_constraint_checks", "0");
    }
    worker.intern(settings)
}

/// Refuses a gather if the server would write temporary tables to the binlog, as it does unless
/// `binlog_format` is ROW. Replicas do not need them.
pub(in crate::exec) async fn check_binlog_format(
    conn: &mut ServerConn,
    worker: &Worker,
    shard: ShardId,
) -> Result<(), ExecError> {
    if !conn.logs_temporary_tables().await? {
        return Ok(());
    }
    let shard = worker.catalog().shard_name(shard).to_string();
    Err(Refusal::from(ReadError::GatherBinlogFormat { shard }).into())
}

/// The owner of a gather connection.
pub(super) enum Owner {
    /// Leased for this statement only.
    Statement(Lease),
    /// Borrowed from the session, which has named locks on it.
    Session(Branch),
    /// Returned to the session.
    Returned,
}

/// A connection with temporary tables that are hidden from the client. If it is dropped without
/// [`GatherConn::close`], the connection is closed and the server drops the tables.
pub(in crate::exec) struct GatherConn {
    owner: Owner,
    tables: Vec<TempTable>,
    closed: bool,
    /// The statement's full-text searches, which the shards have already evaluated.
    pub(super) searches: FullTextPredicates,
    /// The columns that complete the statement's sort order, as in the shards' reads.
    pub(super) tie_breakers: Option<TieBreakers>,
    /// The value of NOW() in the predicates that the shards have evaluated.
    pub(super) time: Option<String>,
    /// The fetches have taken over the statement's PARTITION clauses.
    pub(super) has_partition_clauses: bool,
    /// Set if the statement must mark the rows that it matches.
    pub(in crate::exec) triggered: Option<TriggeredUpdate>,
}

/// A temporary table on the gather connection.
#[derive(Clone)]
struct TempTable {
    name: TableName,
    /// The columns that are loaded.
    columns: Vec<String>,
    /// The indexes of the columns by which rows must be inserted; empty if a key orders them.
    order: Vec<usize>,
    /// The CREATE statement, for a table that hides a real one.
    create: Option<String>,
}

impl GatherConn {
    /// Leases a connection to `shard`, set up for copying, for a statement with these flags.
    pub(in crate::exec) async fn open(
        session: &Session,
        shard: ShardId,
        flags: StatementFlags,
    ) -> Result<Self, ExecError> {
        if flags.reads_user_variables {
            session.branches.check_variables(None)?;
        }
        let settings = copy_settings(&session.worker);
        let pool = session.worker.pool(shard)?;
        let lease = pool.lease(
            session.client.class,
            &settings,
            session.client.database.on_servers(),
        );
        let mut lease = lease.await?;
        lease.note_calls(&session.client.statement.calls, shard.0);
        check_binlog_format(lease.conn()?, &session.worker, shard).await?;
        let owner = Owner::Statement(lease);
        Ok(Self::new(&session.worker, &session.client, owner)?)
    }

    /// Leases a connection to each of `shards`, in their order.
    pub(in crate::exec) async fn open_all(
        session: &Session,
        shards: &[ShardId],
        flags: StatementFlags,
    ) -> Result<Vec<Self>, ExecError> {
        let mut gathers = Vec::new();
        for shard in shards {
            gathers.push(Self::open(session, *shard, flags).await?);
        }
        Ok(gathers)
    }

    /// Sets a connection up for copying.
    pub(super) fn new(
        worker: &Worker,
        client: &ClientState,
        owner: Owner,
    ) -> Result<Self, ShardError> {
        let settings = copy_settings(worker);
        let mut gather = Self {
            owner,
            tables: Vec::new(),
            closed: false,
            searches: FullTextPredicates::default(),
            tie_breakers: None,
            time: None,
            has_partition_clauses: false,
            triggered: None,
        };
        let database = client.database.on_servers();
        let conn = gather.conn()?;
        conn.plan_session(&settings, database);
        // A statement prepared on a view would keep reading the view instead of the temporary table.
        conn.forget_prepared();
        Ok(gather)
    }

    fn lease(&self) -> Option<&Lease> {
        match &self.owner {
            Owner::Statement(lease) => Some(lease),
            Owner::Session(branch) => Some(&branch.lease),
            Owner::Returned => None,
        }
    }

    /// Returns the server connection.
    pub(in crate::exec) fn conn(&mut self) -> Result<&mut ServerConn, ShardError> {
        match &mut self.owner {
            Owner::Statement(lease) => lease.conn(),
            Owner::Session(branch) => branch.conn(),
            Owner::Returned => Err(RETURNED.into()),
        }
    }

    /// Returns the connection set up for client SQL: the client's settings and the shards' value of NOW().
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

    /// Returns the connection's pool and login.
    pub(in crate::exec) fn pool_and_login(&self) -> Result<(Rc<ShardPool>, Login), ShardError> {
        let lease = self.lease().ok_or(RETURNED)?;
        Ok((lease.pool().clone(), lease.login()))
    }

    /// Returns the connection's server thread, or `None` if the session owns the connection.
    pub(in crate::exec) fn thread(&mut self) -> Option<ServerThread> {
        match &mut self.owner {
            Owner::Statement(lease) => ServerThread::of(lease),
            Owner::Session(_) | Owner::Returned => None,
        }
    }

    /// Creates a temporary table with the statement `sql`. `columns` are the columns that will be loaded.
    pub(in crate::exec) async fn create(
        &mut self,
        name: &TableName,
        columns: &[String],
        sql: &str,
    ) -> Result<(), ShardError> {
        self.conn()?.create_internal_table(sql).await?;
        self.note(name, columns, Some(sql.to_string()));
        Ok(())
    }

    /// Creates a temporary table from `definition`, the text that follows the name in CREATE TABLE.
    pub(in crate::exec) async fn define(
        &mut self,
        name: &TableName,
        columns: &[String],
        definition: &str,
    ) -> Result<(), ShardError> {
        let conn = self.conn()?;
        conn.define_gather_table(&name.quoted(), definition).await?;
        self.note(name, columns, None);
        Ok(())
    }

    fn note(&mut self, name: &TableName, columns: &[String], create: Option<String>) {
        self.tables.push(TempTable {
            name: name.clone(),
            columns: columns.to_vec(),
            order: Vec::new(),
            create,
        });
    }

    /// Creates, empty, those tables of `other` that hide real ones and that this connection lacks.
    pub(in crate::exec) async fn create_tables_of(
        &mut self,
        other: &Self,
    ) -> Result<(), ShardError> {
        self.has_partition_clauses = other.has_partition_clauses;
        for table in &other.tables {
            if let Some(create) = &table.create
                && self.tables.iter().all(|own| own.name != table.name)
            {
                self.conn()?
                    .create_gather_table(&table.name.quoted(), create)
                    .await?;
                self.tables.push(table.clone());
            }
        }
        Ok(())
    }

    /// Creates the temporary table for a table that is only read. On MariaDB it has no key unless it needs
    /// one.
    pub(super) async fn create_shadow(
        &mut self,
        table: &GatherTable,
        shadow: TempTableDefinition,
        flavor: Flavor,
    ) -> Result<(), ShardError> {
        let (create, order) = match shadow
            .keyless
            .filter(|_| table.needs_no_index && flavor.mariadb)
        {
            // The storage engine of the keyless table does not support encryption.
            Some(keyless) if !self.conn()?.encrypts_temporary_tables().await? => {
                (keyless.create, keyless.order)
            }
            _ => (shadow.create, Vec::new()),
        };
        let name = table.name.quoted();
        self.conn()?.create_gather_table(&name, &create).await?;
        self.tables.push(TempTable {
            name: table.name.clone(),
            columns: shadow.columns,
            order,
            create: Some(create),
        });
        Ok(())
    }

    /// Returns the loaded columns of a temporary table, and the indexes of those by which rows must be
    /// inserted.
    pub(super) fn loaded_columns(&self, name: &TableName) -> (&[String], Vec<usize>) {
        let table = self.tables.iter().find(|t| t.name == *name);
        table
            .map(|t| (&t.columns[..], t.order.clone()))
            .unwrap_or_default()
    }

    /// Returns the sink that loads the temporary table `name`.
    pub(in crate::exec) fn sink<'c>(
        &'c mut self,
        name: &TableName,
        steps: &'c Steps,
    ) -> Result<TableSink<'c>, ShardError> {
        let columns = self.loaded_columns(name).0.to_vec();
        Ok(TableSink::new(vec![self.conn()?], name, &columns, steps))
    }

    /// Returns the CREATE statement and the loaded columns of the temporary table that hides `name`.
    pub(in crate::exec) fn shadow_of(&self, name: &TableName) -> Option<(String, Vec<String>)> {
        let table = self.tables.iter().find(|t| t.name == *name)?;
        Some((table.create.clone()?, table.columns.clone()))
    }

    /// Rewrites a statement so that it can run on the temporary tables. Returns `None` if no rewrite is
    /// needed. `added` is the target of an INSERT.
    pub(in crate::exec) async fn adapt(
        &mut self,
        worker: &Worker,
        ctx: PlanContext<'_>,
        text: &[u8],
        added: Option<&TableName>,
    ) -> Result<Option<Vec<u8>>, ExecError> {
        if !self.has_partition_clauses {
            return self.avoid_reopen(worker, ctx, text, added).await;
        }
        let lexed = Lexed::new(text, ctx.mode, ctx.flavor).map_err(Refusal::syntax)?;
        let text = without_partitions(text, &lexed.tokens);
        Ok(self
            .avoid_reopen(worker, ctx, &text, added)
            .await?
            .or(Some(text)))
    }

    /// Rewrites a statement for MySQL, which can open a temporary table only once per statement, and clones
    /// tables as needed.
    async fn avoid_reopen(
        &mut self,
        worker: &Worker,
        ctx: PlanContext<'_>,
        text: &[u8],
        added: Option<&TableName>,
    ) -> Result<Option<Vec<u8>>, ExecError> {
        if ctx.flavor.mariadb {
            return Ok(None);
        }
        let lexed = Lexed::new(text, ctx.mode, ctx.flavor).map_err(Refusal::syntax)?;
        let tables: Vec<TableName> = self.tables.iter().map(|t| t.name.clone()).collect();
        let rewritten = avoid_reopen(ctx, text, &lexed.tokens, &tables, added);
        let rewritten = rewritten.map_err(|block| {
            let why = "it runs on temporary tables".to_string();
            let block = block.to_string();
            Refusal::from(ReadError::CannotGather { why, block })
        })?;
        let Some(rewritten) = rewritten else {
            return Ok(None);
        };
        self.clone_tables(worker, &rewritten.copies).await?;
        Ok(Some(rewritten.text))
    }

    /// Creates the duplicate of each of `copies`, with its rows.
    pub(in crate::exec) async fn clone_tables(
        &mut self,
        worker: &Worker,
        copies: &[TableName],
    ) -> Result<(), ShardError> {
        self.conn()?.plan_session(&copy_settings(worker), None);
        for (n, of) in copies.iter().enumerate() {
            let name = TableName::new(&of.database, copy_name(n));
            let columns = match self.tables.iter().find(|t| t.name == *of) {
                Some(table) => table.cloned_columns(),
                None => continue,
            };
            if self.tables.iter().any(|t| t.name == name) {
                // Left over from an earlier statement.
                self.conn()?.drop_temporary_tables(&[name.quoted()]).await?;
                self.tables.retain(|t| t.name != name);
            }
            let of = of.quoted();
            let list = quote_names(&columns);
            self.define(&name, &columns, &format!("LIKE {of}")).await?;
            self.conn()?.copy_rows(&of, &name.quoted(), &list).await?;
        }
        Ok(())
    }

    /// Materializes all views that are evaluated on the temporary tables.
    pub(super) async fn compute_views(
        &mut self,
        worker: &Worker,
        client: &ClientState,
        catalog: &Catalog,
        route: &GatherRoute,
    ) -> Result<(), ExecError> {
        for table in route.tables.iter().map(|t| &t.table) {
            if let Some(query) = table.computed() {
                self.compute_view(worker, client, catalog, &table.name, query)
                    .await?;
            }
        }
        Ok(())
    }

    /// Materializes a view by running its query on the existing temporary tables. It uses the client's
    /// settings, except that values which strict mode would reject are stored as they are.
    async fn compute_view(
        &mut self,
        worker: &Worker,
        client: &ClientState,
        catalog: &Catalog,
        name: &TableName,
        query: &str,
    ) -> Result<(), ExecError> {
        let ctx = PlanContext {
            // The query has fully qualified table names.
            database: None,
            mode: LexMode::default(),
            ..client.plan_context(worker, catalog)
        };
        let rewritten = self
            .avoid_reopen(worker, ctx, query.as_bytes(), None)
            .await?;
        let query = rewritten.as_deref().unwrap_or(query.as_bytes());
        let copy_settings = copy_settings(worker);
        let mut settings = (*client.settings.all).clone();
        let default_mode = worker.shared.defaults().sql_mode().to_string();
        let mode = settings.get("sql_mode").unwrap_or(&default_mode);
        let modes = VALUE_MODES.iter().filter(|m| mode.contains(**m));
        let modes: Vec<_> = modes.copied().collect();
        settings.set("sql_mode", &format!("'{}'", modes.join(",")));
        settings.restore("check_constraint_checks", &copy_settings);
        if settings.client_charset() != copy_settings.client_charset() {
            // The query is in the view's character set, not the client's.
            settings.set_names(copy_settings.client_charset(), None);
        }
        let time = self.time.clone();
        let conn = self.conn()?;
        conn.plan_session(&Rc::new(settings), client.database.on_servers());
        if let Some(time) = time {
            conn.plan_clock(&time);
        }
        conn.store_rows(&String::from_utf8_lossy(query), &name.quoted())
            .await?;
        conn.plan_session(&copy_settings, None);
        Ok(())
    }

    /// Turns the connection into a branch on which the tables stay, and which is closed when it is dropped.
    pub(in crate::exec) fn into_pinned_branch(
        mut self,
        shard: ShardId,
    ) -> Result<Branch, ShardError> {
        self.conn()?.mark_state_known();
        let Owner::Statement(lease) = std::mem::replace(&mut self.owner, Owner::Returned) else {
            return Err(RETURNED.into());
        };
        let mut branch = Branch::new(shard, lease);
        branch.pins.intermediate_tables = true;
        Ok(branch)
    }

    /// Drops the tables and releases the connection. If the DROP fails, the connection is closed.
    pub(in crate::exec) async fn close(mut self, worker: &Worker) {
        self.closed = self.drop_tables(worker).await.is_ok();
    }

    /// Drops the tables and returns the session's connection, or `None` if the DROP fails.
    pub(in crate::exec) async fn into_branch(mut self, worker: &Worker) -> Option<Branch> {
        self.closed = self.drop_tables(worker).await.is_ok();
        if !self.closed {
            return None;
        }
        match std::mem::replace(&mut self.owner, Owner::Returned) {
            Owner::Session(branch) => Some(branch),
            _ => None,
        }
    }

    /// Drops any existing tables so that they can be recreated.
    pub(super) async fn clear(&mut self, worker: &Worker) -> Result<(), ShardError> {
        if self.tables.is_empty() {
            Ok(())
        } else {
            self.drop_tables(worker).await
        }
    }

    async fn drop_tables(&mut self, worker: &Worker) -> Result<(), ShardError> {
        let names: Vec<String> = self.tables.iter().map(|t| t.name.quoted()).collect();
        let settings = copy_settings(worker);
        let conn = self.conn()?;
        if conn.dirty {
            // A pending response would be mistaken for the response to DROP.
            return Err(conn.lost());
        }
        conn.plan_session(&settings, None);
        // Statements prepared on the temporary tables are invalid on the real tables.
        conn.forget_prepared();
        conn.drop_temporary_tables(&names).await?;
        self.tables.clear();
        Ok(())
    }
}

impl TempTable {
    /// The columns that a duplicate gets. The rows of a staging table keep their numbers.
    fn cloned_columns(&self) -> Vec<String> {
        let is_numbered = self
            .create
            .as_ref()
            .is_some_and(|create| create.contains(ROW_COLUMN));
        let number = is_numbered.then(|| ROW_COLUMN.to_string());
        self.columns.iter().cloned().chain(number).collect()
    }
}

/// Gives all connections the tables that the first one has, empty.
pub(in crate::exec) async fn share_tables(gathers: &mut [GatherConn]) -> Result<(), ShardError> {
    if let [first, others @ ..] = gathers {
        try_join_all(others.iter_mut().map(|other| other.create_tables_of(first))).await?;
    }
    Ok(())
}

/// Returns the server threads that an interruption must kill.
pub(in crate::exec) fn threads(gathers: &mut [GatherConn]) -> Vec<ServerThread> {
    gathers.iter_mut().filter_map(GatherConn::thread).collect()
}

/// Releases the connections of a statement. Those of a repartition are closed, because MySQL frees the space
/// of their tables only then.
pub(in crate::exec) async fn release_all(mut gathers: Vec<GatherConn>, worker: &Worker) {
    if let Some(only) = gathers.pop().filter(|_| gathers.is_empty()) {
        only.close(worker).await;
    }
}

impl Drop for GatherConn {
    fn drop(&mut self) {
        let lease = match &mut self.owner {
            Owner::Statement(lease) if !self.closed => lease,
            Owner::Session(branch) if !self.closed => &mut branch.lease,
            _ => return,
        };
        kill_abandoned(lease);
        lease.discard();
    }
}
