//! The connections that rows are read from: the session's own branches, so that its changes are seen, or
//! leases with one read view for all tables of a shard.

use super::scratch::copying_settings;
use crate::exec::side_lease::SideLease;
use crate::exec::streams::ServerConns;
use crate::session::Stop;
use crate::session::branches::Branches;
use crate::session::client_state::ClientState;
use crate::worker::Worker;
use catalog::{ShardId, TableName};
use errors::{AvailabilityError, WriteError};
use shard::{Begin, ServerConn, Settings};
use std::rc::Rc;

/// Parts of sql_mode under which SHOW CREATE TABLE leaves out collations, AUTO_INCREMENT or ON UPDATE.
const HIDING_MODES: [&str; 7] = [
    "ANSI",
    "DB2",
    "MAXDB",
    "ORACLE",
    "POSTGRESQL",
    "NO_FIELD_OPTIONS",
    "NO_TABLE_OPTIONS",
];

/// Where rows come from.
pub(in crate::exec) struct Sources<'s> {
    pub(in crate::exec) worker: &'s Worker,
    client: &'s ClientState,
    branches: &'s mut Branches,
    settings: Rc<Settings>,
    /// What is asked for now is computed under the session's settings instead.
    computing: Option<Rc<Settings>>,
    /// The session's transaction sees its own changes, and its locked tables are for it alone.
    of_session: bool,
    /// Several tables are read from each shard.
    one_view: bool,
    leases: Vec<(ShardId, SideLease)>,
    /// User variables are read.
    variables: bool,
    /// Rows are changed: the branches must commit together.
    writes: bool,
    /// Names without a database mean the session's.
    names_tables: bool,
    /// The variable of the isolation level, for reads beside the session's transaction.
    beside: Option<&'static str>,
}

/// The settings of a session for values that are UTF-8.
pub(in crate::exec) fn client_settings(worker: &Worker, client: &ClientState) -> Rc<Settings> {
    let mut settings = (*client.settings.all).clone();
    settings.set_names("utf8mb4", None);
    worker.intern(settings)
}

impl<'s> Sources<'s> {
    /// For a statement with `tables` tables; `filtered` if conditions of the client's text are sent along.
    pub(in crate::exec) fn new(
        worker: &'s Worker,
        client: &'s ClientState,
        branches: &'s mut Branches,
        (tables, filtered): (usize, bool),
    ) -> Self {
        branches.read_together(client);
        // Other connections would wait for the session's own locks.
        let of_session = branches.in_transaction() || branches.locked().next().is_some();
        // Another value of autocommit would end the transaction.
        let mut settings = copying_settings(match of_session {
            true => (*client.settings.plain).clone(),
            false => Settings::default(),
        });
        if filtered {
            // What is only read is not checked, and the conditions mean what they mean to the client.
            let mode = client.settings.all.get("sql_mode");
            settings.set("sql_mode", mode.unwrap_or("DEFAULT"));
        }
        let settings = worker.intern(settings);
        Self {
            worker,
            client,
            branches,
            settings,
            computing: None,
            of_session,
            one_view: tables > 1,
            leases: Vec::new(),
            variables: false,
            writes: false,
            names_tables: false,
            beside: None,
        }
    }

    /// Rows are read on other connections than the session's, whose snapshot they would fix, and with what
    /// its transaction has changed. `isolation` is the variable for that.
    pub(in crate::exec) fn beside_transaction(mut self, isolation: &'static str) -> Self {
        (self.of_session, self.one_view, self.beside) = (false, false, Some(isolation));
        let mut settings = (*self.settings).clone();
        settings.set("autocommit", "DEFAULT");
        self.settings = self.interned(settings);
        self
    }

    fn interned(&self, mut settings: Settings) -> Rc<Settings> {
        if let Some(isolation) = self.beside {
            settings.set(isolation, "'READ-UNCOMMITTED'");
            // An ALTER TABLE may wait for the session's transaction, and this would wait behind it.
            settings.set("lock_wait_timeout", "1");
        }
        self.worker.intern(settings)
    }

    /// The connections are for changes.
    pub(in crate::exec) fn writing(mut self) -> Self {
        self.writes = true;
        self
    }

    /// Shows others how many rows the statement has written.
    pub(in crate::exec) fn show_progress(&self, rows: u64) {
        let info = &self.client.info;
        info.set_progress(format!("{rows} rows written"));
    }

    /// What is sent means what it means to the client, its variables and its time zone included. Values are
    /// UTF-8 all the same.
    pub(in crate::exec) fn with_client_settings(mut self) -> Self {
        self.settings = client_settings(self.worker, self.client);
        self.variables = true;
        self
    }

    /// The session's own settings, whose text and values are UTF-8.
    pub(in crate::exec) fn for_client_text(mut self) -> Self {
        self.settings = self.client.settings.all.clone();
        self.names_tables = true;
        self
    }

    /// What is sent may name tables without their database.
    pub(super) fn naming_tables(mut self) -> Self {
        self.names_tables = true;
        self
    }

    /// Says whether shards compute what is asked for next.
    pub(in crate::exec) fn compute(&mut self, computes: bool) {
        self.computing = computes.then(|| {
            let mut settings = (*self.client.settings.plain).clone();
            settings.set_names("utf8mb4", None);
            settings.set("sql_select_limit", "DEFAULT");
            // Another value would end the read view.
            settings.restore("autocommit", &self.settings);
            self.interned(settings)
        });
    }

    /// What is asked for next has conditions that need the session's settings, the collation of its texts
    /// too. It is in UTF-8, as its answer is.
    pub(super) fn compute_conditions(&mut self) {
        let mut settings = (*self.client.settings.plain).clone();
        if settings.client_charset() != "utf8mb4" || settings.get("character_set_results").is_some()
        {
            settings.set("character_set_client", "utf8mb4");
            settings.set("character_set_results", "utf8mb4");
        }
        for own in ["autocommit", "sql_select_limit", "max_sort_length"] {
            settings.restore(own, &self.settings);
        }
        self.computing = Some(self.interned(settings));
    }

    /// What SHOW CREATE TABLE says, whatever the session's sql_mode is.
    pub(super) async fn definition(
        &mut self,
        shard: ShardId,
        name: &TableName,
    ) -> Result<String, Stop> {
        let (before, defaults) = (self.computing.clone(), self.worker.shared.defaults());
        let settings = before.as_ref().unwrap_or(&self.settings);
        let mode = settings.get("sql_mode").filter(|mode| *mode != "DEFAULT");
        let mut parts = mode.unwrap_or(defaults.sql_mode()).split([',', '\'']);
        if parts.any(|part| HIDING_MODES.iter().any(|m| m.eq_ignore_ascii_case(part))) {
            let mut settings = (**settings).clone();
            settings.set("sql_mode", "''");
            self.computing = Some(self.interned(settings));
        }
        let create = self
            .conn(shard)
            .await?
            .table_definition(&name.quoted())
            .await;
        self.computing = before;
        Ok(schema::with_backticks(create?))
    }

    /// The connections are those of the session's transaction.
    pub(in crate::exec) fn stay_with_session(&self) -> bool {
        self.of_session
    }

    /// An error if the statement is being ended.
    pub(in crate::exec) fn check_interruption(&self) -> Result<(), Stop> {
        self.branches.steps.check()
    }

    fn database(&self) -> Option<&'s Rc<str>> {
        let client = self.client;
        client.database.on_servers().filter(|_| self.names_tables)
    }

    /// The connection to read a shard's rows from.
    pub(in crate::exec) async fn conn(&mut self, shard: ShardId) -> Result<&mut ServerConn, Stop> {
        if self.of_session {
            self.check_interruption()?;
            let branches = &self.branches;
            if branches.locked().next().is_some() && branches.locked().all(|s| s != shard) {
                // No server would say so: this one has no locks at all.
                return Err(WriteError::NotLocked.into());
            }
            let (worker, client, variables) = (self.worker, self.client, self.variables);
            match self.writes {
                true => {
                    self.branches
                        .acquire(worker, client, shard, variables)
                        .await?
                }
                false => {
                    let reads = self
                        .branches
                        .acquire_to_read(worker, client, shard, variables);
                    reads.await?
                }
            };
            let (session, database) = (self.client.info.id, self.database());
            self.branches
                .follow_lock_waits(&self.worker.lock_waits, session);
            let steps = self.branches.steps.clone();
            let branch = self.branches.held(shard)?;
            steps.note(&mut branch.lease);
            let conn = branch.conn()?;
            let settings = self.computing.as_ref().unwrap_or(&self.settings);
            conn.plan_session(settings, database);
            if self.writes && self.worker.flavor.get().mariadb {
                conn.plan_no_bulk(settings);
            }
            // What is written from copies is values, whatever the statement says.
            conn.plan_amounts(false);
            return Ok(conn);
        }
        if !self.leases.iter().any(|(s, _)| *s == shard) {
            self.lease(shard).await?;
        }
        let settings = self.computing.as_ref().unwrap_or(&self.settings).clone();
        let conn = self.open(shard)?;
        if !Rc::ptr_eq(&conn.settings, &settings) {
            conn.use_session(&settings, None).await?;
        }
        Ok(conn)
    }

    /// One that was used before.
    fn open(&mut self, shard: ShardId) -> Result<&mut ServerConn, Stop> {
        if self.of_session {
            return Ok(self.branches.held(shard)?.conn()?);
        }
        let lease = self.leases.iter_mut().find(|(s, _)| *s == shard);
        match lease {
            Some((_, lease)) => Ok(lease.conn()?),
            None => {
                let shard = self.worker.catalog().shard_name(shard).to_string();
                Err(AvailabilityError::ConnectionLost { shard }.into())
            }
        }
    }

    async fn lease(&mut self, shard: ShardId) -> Result<(), Stop> {
        let pool = self.worker.pool(shard)?;
        let database = self.database();
        let lease = pool.lease(self.client.class, &self.settings, database);
        let mut lease = SideLease(lease.await?);
        lease.note_calls(&self.branches.calls, shard.0);
        let conn = lease.conn()?;
        conn.plan_session(&self.settings, database);
        if self.one_view {
            let begin = Begin {
                snapshot: true,
                read_only: Some(true),
            };
            conn.plan_transaction(None, Some(begin), &[]);
        }
        conn.confirm().await?;
        self.leases.push((shard, lease));
        Ok(())
    }

    /// The same where a read may have failed: a connection with an answer due is closed.
    pub(in crate::exec) async fn abandon(&mut self) {
        let is_clean = |lease: &mut SideLease| lease.conn().is_ok_and(|conn| !conn.dirty);
        self.leases.retain_mut(|(_, lease)| is_clean(lease));
        if self.close().await.is_err() {
            self.leases.clear();
        }
    }

    /// All rows are read: read views end, connections go back.
    pub(in crate::exec) async fn close(&mut self) -> Result<(), Stop> {
        for (_, lease) in &mut self.leases {
            if self.one_view {
                lease.conn()?.rollback().await?;
            }
        }
        self.leases.clear();
        Ok(())
    }
}

impl ServerConns for Sources<'_> {
    fn server_conn(&mut self, shard: ShardId) -> Result<&mut ServerConn, Stop> {
        self.open(shard)
    }
}
