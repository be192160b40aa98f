//! The connections that a gather reads from: the session's own branches, which see its uncommitted changes,
//! or leased connections with one read view for all tables of a shard.

use super::connection::adjust_for_copy;
use crate::exec::backend::row_streams::ServerConns;
use crate::exec::backend::side_connections::SideLease;
use crate::session::branches::Branches;
use crate::session::client_state::ClientState;
use crate::session::multi_step::ServerThread;
use crate::session::settings::UserVariables;
use crate::session::{ExecError, Session};
use crate::worker::Worker;
use crate::worker::definition_cache::{CacheTime, DefinitionKey};
use catalog::{ShardId, TableName};
use errors::{AvailabilityError, WriteError};
use futures_util::future::try_join_all;
use router::bind::args::time_zone::SessionZone;
use shard::{ACTIVE_ROLE, Begin, Isolation, ServerConn, Settings};
use std::collections::BTreeMap;
use std::rc::Rc;

/// SQL modes under which SHOW CREATE TABLE omits collations, AUTO_INCREMENT or ON UPDATE.
const HIDING_MODES: [&str; 7] = [
    "ANSI",
    "DB2",
    "MAXDB",
    "ORACLE",
    "POSTGRESQL",
    "NO_FIELD_OPTIONS",
    "NO_TABLE_OPTIONS",
];

const NO_CONNECTION: AvailabilityError = AvailabilityError::UnexpectedState {
    what: "a source shard has no connection",
};

/// The queries that a statement sends to its sources.
#[derive(Default)]
pub(in crate::exec) struct Reads {
    pub count: usize,
    /// Predicates of the client's statement are pushed down.
    pub are_filtered: bool,
}

/// The shard connections from which a statement reads its rows.
pub(in crate::exec) struct Sources<'s> {
    pub(in crate::exec) worker: &'s Worker,
    pub(in crate::exec) client: &'s ClientState,
    branches: &'s mut Branches,
    settings: Rc<Settings>,
    /// Settings derived from the session's that replace `settings` for the next queries.
    override_settings: Option<Rc<Settings>>,
    /// Use the session's connections: only they see its transaction's changes and can access its locked
    /// tables.
    in_session: bool,
    /// Several tables are read from each shard, so they need a common read view.
    needs_snapshot: bool,
    leases: Vec<(ShardId, SideLease)>,
    /// The queries read user variables.
    variables: UserVariables,
    /// Rows are modified, so the branches must commit atomically.
    writes: bool,
    /// Every shard gets the same writes.
    is_replicated: bool,
    /// Unqualified table names refer to the session's default database.
    uses_database: bool,
    /// The name of the isolation level variable, if reading outside the session's transaction.
    isolation_variable: Option<&'static str>,
}

/// Returns the session's settings with the connection character set changed to utf8mb4.
pub(in crate::exec) fn client_settings(worker: &Worker, client: &ClientState) -> Rc<Settings> {
    let mut settings = (*client.settings.all).clone();
    settings.set_names("utf8mb4", None);
    worker.intern(settings)
}

/// Runs a multi-step operation on the session's shards. KILL QUERY interrupts it without losing the
/// transaction. `scratch` has the extra connections that it uses.
pub(in crate::exec) async fn run_steps<T>(
    s: &mut Session,
    scratch: impl IntoIterator<Item = ServerThread>,
    work: impl AsyncFnOnce(Sources<'_>) -> Result<T, ExecError>,
) -> Result<T, ExecError> {
    let sources = Sources::new(&s.worker, &s.client, &mut s.branches);
    let steps = &s.client.statement.steps;
    let done = steps
        .wait(&s.worker, &s.io, &s.client.info, scratch, work(sources))
        .await;
    s.branches.after_steps(&s.client, done).await
}

impl<'s> Sources<'s> {
    /// Creates the sources for the proxy's own statements, which need no common read view.
    pub(in crate::exec) fn new(
        worker: &'s Worker,
        client: &'s ClientState,
        branches: &'s mut Branches,
    ) -> Self {
        Self::for_reads(worker, client, branches, Reads::default())
    }

    /// Creates the sources for the reads of a client's statement.
    pub(in crate::exec) fn for_reads(
        worker: &'s Worker,
        client: &'s ClientState,
        branches: &'s mut Branches,
        reads: Reads,
    ) -> Self {
        branches.begin_cross_shard_read(client);
        // Other connections would wait for the session's own locks, and lack its temporary tables.
        let in_session = branches.in_transaction()
            || branches.locked().next().is_some()
            || client.statement.temporary_shard.is_some();
        // Changing autocommit would end the transaction.
        let mut settings = adjust_for_copy(if in_session {
            (*client.settings.plain).clone()
        } else {
            Settings::default()
        });
        settings.restore(ACTIVE_ROLE, &client.settings.all);
        if reads.are_filtered {
            // Reads are not validated, and predicates must evaluate under the client's SQL mode.
            let mode = client.settings.all.get("sql_mode");
            settings.set("sql_mode", mode.unwrap_or("DEFAULT"));
        }
        let settings = worker.intern(settings);
        Self {
            worker,
            client,
            branches,
            settings,
            override_settings: None,
            in_session,
            needs_snapshot: reads.count > 1,
            leases: Vec::new(),
            variables: UserVariables::Unused,
            writes: false,
            is_replicated: false,
            uses_database: false,
            isolation_variable: None,
        }
    }

    /// Reads on separate connections, so that the session's snapshot is not established, and at READ
    /// UNCOMMITTED, so that its changes are visible. `isolation` names the isolation level variable.
    pub(in crate::exec) fn outside_transaction(mut self, isolation: &'static str) -> Self {
        self.in_session = false;
        self.needs_snapshot = false;
        self.isolation_variable = Some(isolation);
        let mut settings = (*self.settings).clone();
        settings.set("autocommit", "DEFAULT");
        self.settings = self.interned(settings);
        self
    }

    /// Returns other connections for the EXPLAIN of a locking read, if it would start the snapshot of the
    /// session's transaction: MySQL reads constant rows for it, and ignores the locking clause.
    pub(super) fn for_locking_explain(&mut self) -> Option<Sources<'_>> {
        let flavor = self.worker.flavor.get();
        let starts_snapshot = !flavor.mariadb
            && self.in_session
            && self.branches.locked().next().is_none()
            && self.branches.isolation(self.worker, self.client) == Isolation::RepeatableRead;
        starts_snapshot.then(|| {
            let reads = Reads {
                count: 1,
                are_filtered: true,
            };
            let sources = Sources::for_reads(self.worker, self.client, self.branches, reads);
            sources.outside_transaction(flavor.isolation_variable())
        })
    }

    /// Makes further reads see all that the previous holders of the statement's locks have committed.
    /// Waits for that on `shards` in parallel.
    pub(super) async fn follow_locks(&mut self, shards: &[ShardId]) -> Result<(), ExecError> {
        let Some(reads) = self.client.statement.reads else {
            return Ok(());
        };
        self.branches.reads.end_statement();
        self.branches
            .await_commits(self.worker, self.client, shards, reads)
            .await
    }

    fn interned(&self, mut settings: Settings) -> Rc<Settings> {
        if let Some(isolation) = self.isolation_variable {
            settings.set(isolation, "'READ-UNCOMMITTED'");
            // An ALTER TABLE may be waiting for the session's transaction, and this read would queue behind
            // it.
            settings.set("lock_wait_timeout", "1");
        }
        self.worker.intern(settings)
    }

    /// Returns the time zone of the connections.
    pub(in crate::exec) fn zone(&self) -> SessionZone {
        let set = self.settings.get("time_zone");
        set.map_or(self.worker.default_zone.get(), SessionZone::parse)
    }

    /// Acquires the connections for writing.
    pub(in crate::exec) fn writing(mut self) -> Self {
        self.writes = true;
        self
    }

    /// Publishes the number of rows written so far as the session's progress.
    pub(in crate::exec) fn show_progress(&self, rows: u64) {
        let info = &self.client.info;
        info.set_progress(format!("{rows} rows written"));
    }

    /// Uses the client's settings, including user variables and time zone, but with values in UTF-8.
    pub(in crate::exec) fn with_client_settings(mut self) -> Self {
        self.settings = client_settings(self.worker, self.client);
        self.variables = UserVariables::Needed;
        self
    }

    /// Uses the session's settings unchanged, along with its default database. Its SQL and values must be
    /// UTF-8.
    pub(in crate::exec) fn for_client_text(mut self) -> Self {
        self.settings = self.client.settings.all.clone();
        self.uses_database = true;
        self
    }

    /// Allows unqualified table names in the queries.
    pub(super) fn with_default_database(mut self) -> Self {
        self.uses_database = true;
        self
    }

    /// Sets whether the next queries evaluate expressions, and so need the session's settings.
    pub(in crate::exec) fn use_session_settings(&mut self, computes: bool) {
        self.override_settings = computes.then(|| {
            let mut settings = (*self.client.settings.plain).clone();
            settings.set_names("utf8mb4", None);
            settings.set("sql_select_limit", "DEFAULT");
            // Changing autocommit would end the read view.
            settings.restore("autocommit", &self.settings);
            self.interned(settings)
        });
    }

    /// Uses the session's settings, including its connection collation, for the predicates of the next
    /// queries. Queries and results are in UTF-8.
    pub(super) fn use_predicate_settings(&mut self) {
        let mut settings = (*self.client.settings.plain).clone();
        if settings.client_charset() != "utf8mb4" || settings.get("character_set_results").is_some()
        {
            settings.set("character_set_client", "utf8mb4");
            settings.set("character_set_results", "utf8mb4");
        }
        for own in ["autocommit", "sql_select_limit", "max_sort_length"] {
            settings.restore(own, &self.settings);
        }
        self.override_settings = Some(self.interned(settings));
    }

    pub(super) fn may_have_temporary_tables(&self) -> bool {
        self.branches.iter().any(|b| b.pins.may_have_tables())
    }

    /// Returns the complete SHOW CREATE TABLE output, regardless of the session's `sql_mode`.
    pub(super) async fn definition(
        &mut self,
        shard: ShardId,
        name: &TableName,
    ) -> Result<String, ExecError> {
        let worker = self.worker;
        let catalog = self.worker.catalog();
        // A job changes definitions within one epoch, and a temporary table hides the real one.
        let is_stable = !catalog.jobs.values().any(|job| job.works_on(name))
            && !self.may_have_temporary_tables();
        if !is_stable {
            return self.show_definition(shard, name).await;
        }
        let mode = self.client.settings.all.get("sql_mode").unwrap_or_default();
        let key = DefinitionKey {
            shard,
            name: name.clone(),
            text: mode.to_string(),
        };
        let now = CacheTime::now(catalog.epoch);
        if let Some(cached) = worker.definitions.get(&key, now) {
            return Ok(cached);
        }
        let create = self.show_definition(shard, name).await?;
        worker.definitions.insert(key, now, &create);
        Ok(create)
    }

    async fn show_definition(
        &mut self,
        shard: ShardId,
        name: &TableName,
    ) -> Result<String, ExecError> {
        let before = self.override_settings.clone();
        let defaults = self.worker.shared.defaults();
        let settings = before.as_ref().unwrap_or(&self.settings);
        let mode = settings.get("sql_mode").filter(|mode| *mode != "DEFAULT");
        let mut parts = mode.unwrap_or(defaults.sql_mode()).split([',', '\'']);
        if parts.any(|part| HIDING_MODES.iter().any(|m| m.eq_ignore_ascii_case(part))) {
            let mut settings = (**settings).clone();
            settings.set("sql_mode", "''");
            self.override_settings = Some(self.interned(settings));
        }
        let create = self
            .conn(shard)
            .await?
            .table_definition(&name.quoted())
            .await;
        self.override_settings = before;
        Ok(schema::with_backticks(create?))
    }

    /// Declares that all further writes go to the copies of a reference table.
    pub(in crate::exec) fn replicate_writes(&mut self) {
        self.is_replicated = true;
        self.branches.write_steps.begin_shared();
    }

    /// True if the connections are those of the session's transaction.
    pub(in crate::exec) fn uses_session_conns(&self) -> bool {
        self.in_session
    }

    /// Returns an error if the statement is being interrupted.
    pub(in crate::exec) fn check_interruption(&self) -> Result<(), ExecError> {
        self.client.statement.steps.check()
    }

    fn database(&self) -> Option<&'s Rc<str>> {
        let client = self.client;
        client.database.on_servers().filter(|_| self.uses_database)
    }

    /// Returns the connection to `shard`, acquiring it on first use.
    pub(in crate::exec) async fn conn(
        &mut self,
        shard: ShardId,
    ) -> Result<&mut ServerConn, ExecError> {
        self.acquire(&[shard]).await?;
        self.server_conn(shard)
    }

    /// Returns the connections to distinct `shards`, in that order, for use in parallel.
    pub(in crate::exec) async fn conns(
        &mut self,
        shards: &[ShardId],
    ) -> Result<Vec<&mut ServerConn>, ExecError> {
        self.acquire(shards).await?;
        let mut leases: BTreeMap<_, _> = if self.in_session {
            self.branches
                .iter_mut()
                .map(|b| (b.shard, &mut b.lease))
                .collect()
        } else {
            self.leases
                .iter_mut()
                .map(|(s, l)| (*s, &mut l.0))
                .collect()
        };
        let take = |shard| Ok(leases.remove(shard).ok_or(NO_CONNECTION)?.conn()?);
        shards.iter().map(take).collect()
    }

    /// Acquires the connections of an optional read with a timeout, because all holders of pooled connections
    /// may be waiting for one more. Returns false on failure.
    pub(in crate::exec) async fn try_acquire(&mut self, shards: &[ShardId]) -> bool {
        if self.client.statement.temporary_shard.is_some() && !self.in_session {
            return false;
        }
        let wait = self.worker.shared.pool.probe_wait_ms.millis();
        let acquired = tokio::time::timeout(wait, self.acquire(shards)).await;
        matches!(acquired, Ok(Ok(())))
    }

    /// Acquires the connections to `shards`, and plans the settings of their next requests.
    pub(in crate::exec) async fn acquire(&mut self, shards: &[ShardId]) -> Result<(), ExecError> {
        if self.in_session && shards.len() > 1 {
            Box::pin(self.branches.warm_pools(self.worker, self.client, shards)).await;
        }
        let known = self.leases.len();
        for &shard in shards {
            if self.in_session {
                self.acquire_branch(shard).await?;
                if self.writes && shards.len() > 1 && shard == shards[0] {
                    Box::pin(
                        self.branches
                            .warm_undo_logs(self.worker, self.client, shards),
                    )
                    .await?;
                }
            } else if !self.leases.iter().any(|(s, _)| *s == shard) {
                self.lease(shard).await?;
            }
        }
        // The read views begin before the session's settings can change their isolation level.
        let new = self.leases[known..].iter_mut();
        try_join_all(new.map(|(_, lease)| async { lease.conn()?.confirm().await })).await?;
        let settings = self.override_settings.as_ref().unwrap_or(&self.settings);
        for (_, lease) in self.leases.iter_mut().filter(|(s, _)| shards.contains(s)) {
            lease.conn()?.plan_session(settings, None);
        }
        Ok(())
    }

    async fn acquire_branch(&mut self, shard: ShardId) -> Result<(), ExecError> {
        self.check_interruption()?;
        let branches = &self.branches;
        if branches.locked().next().is_some() && branches.locked().all(|s| s != shard) {
            // The server would not report this error, because this shard holds no table locks.
            return Err(WriteError::NotLocked.into());
        }
        let worker = self.worker;
        let client = self.client;
        let branches = &mut *self.branches;
        if self.writes {
            branches.write_steps.shares_next = self.is_replicated;
            branches
                .acquire(worker, client, shard, self.variables)
                .await?
        } else {
            let reads = branches.acquire_to_read(worker, client, shard, self.variables);
            reads.await?
        };
        branches.follow_lock_waits(&worker.lock_waits, client.info.id);
        let branch = self.branches.held_for(&client.statement.steps, shard)?;
        let conn = branch.conn()?;
        // The connection's last database may have been dropped, and the server could not return to it after
        // a trigger. One without a database stays so if it can, because some leases need that.
        let switches = self.uses_database || conn.database.is_some();
        let database = client.database.on_servers().filter(|_| switches);
        let settings = self.override_settings.as_ref().unwrap_or(&self.settings);
        conn.plan_session(settings, database);
        if self.writes && self.worker.flavor.get().mariadb {
            conn.plan_no_bulk(settings);
        }
        // Staged writes send absolute values, even if the statement's assignments are relative.
        conn.plan_relative_updates(false);
        Ok(())
    }

    async fn lease(&mut self, shard: ShardId) -> Result<(), ExecError> {
        let database = self.database();
        let on_replica =
            Box::pin(
                self.client
                    .lease_replica(self.worker, shard, &self.settings, database),
            )
            .await;
        let mut lease = SideLease(match on_replica {
            Some(lease) => lease,
            None => {
                let pool = self.worker.pool(shard)?;
                let lease = pool.lease(self.client.class, &self.settings, database);
                lease.await?
            }
        });
        lease.note_calls(&self.client.statement.calls, shard.0);
        let conn = lease.conn()?;
        conn.plan_session(&self.settings, database);
        if self.needs_snapshot {
            let begin = Begin {
                snapshot: true,
                read_only: Some(true),
            };
            conn.plan_transaction(None, Some(begin), &[]);
        }
        self.leases.push((shard, lease));
        Ok(())
    }

    /// Like [`Self::close`], after a read may have failed: connections with a pending response are closed.
    pub(in crate::exec) async fn abandon(&mut self) {
        let is_clean = |lease: &mut SideLease| lease.conn().is_ok_and(|conn| !conn.dirty);
        self.leases.retain_mut(|(_, lease)| is_clean(lease));
        if self.close().await.is_err() {
            self.leases.clear();
        }
    }

    /// Ends the read views and releases the connections, once all rows are read.
    pub(in crate::exec) async fn close(&mut self) -> Result<(), ExecError> {
        if self.needs_snapshot {
            for (_, lease) in &mut self.leases {
                lease.conn()?.send_rollback().await?;
            }
            for (_, lease) in &mut self.leases {
                lease.conn()?.rolled_back().await?;
            }
        }
        self.leases.clear();
        Ok(())
    }
}

impl ServerConns for Sources<'_> {
    fn server_conn(&mut self, shard: ShardId) -> Result<&mut ServerConn, ExecError> {
        if self.in_session {
            return Ok(self.branches.held(shard)?.conn()?);
        }
        let lease = self.leases.iter_mut().find(|(s, _)| *s == shard);
        Ok(lease.ok_or(NO_CONNECTION)?.1.conn()?)
    }
}
