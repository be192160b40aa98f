//! Executes a DDL statement on one shard: chooses the account and the connection.

use crate::ddl::{DdlConnection, DdlExecutor, DefinerMode};
use crate::exec::Run;
use crate::registry::Kill;
use crate::session::ExecError;
use crate::session::cancellation::StatementCanceller;
use crate::session::diagnostics::{Diagnostics, with_warnings};
use catalog::ShardId;
use errors::AvailabilityError;
use errors::number::{ER_BAD_DB_ERROR, ER_LOCK_WAIT_TIMEOUT};
use shard::{ConnClass, Login, ServerConn, ShardError};
use sql::ObjectName;
use stats::evidence::METADATA_LOCK;
use std::rc::Rc;
use std::time::Duration;
use supervisor::Backoff;
use tokio::time::Instant;
use wire::reply::OkPacket;

/// While a statement waits for a metadata lock, all later ones queue behind it.
const BRIEF_LOCK_WAIT: &str = "lock_wait_timeout = 1";
/// The first and the longest pause before a statement that has timed out is repeated.
const RETRY_PAUSE_MIN: Duration = Duration::from_secs(1);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(16);
/// How often such a pause checks for KILL.
const KILL_POLL: Duration = Duration::from_millis(50);

/// A shard's response to a DDL statement, with its warnings.
pub(crate) type ShardResponse = Result<(OkPacket, Diagnostics), ShardError>;

/// The events that cancel a statement running on a shard.
#[derive(Debug, Clone, Copy)]
pub(crate) enum CancelOn {
    /// A client disconnect or KILL.
    DisconnectOrKill,
    /// KILL only.
    Kill,
}

impl CancelOn {
    fn on(self, login: Login, thread_id: u32) -> StatementCanceller {
        match self {
            CancelOn::DisconnectOrKill => StatementCanceller::with_client(login, thread_id),
            CancelOn::Kill => StatementCanceller::with_kill(login, thread_id),
        }
    }
}

impl DdlExecutor<'_> {
    /// Runs a statement on a new connection with this login; returns the OK packet and the warnings.
    pub(crate) async fn run_as(
        &self,
        login: &Login,
        sql: &str,
        cancel_on: CancelOn,
    ) -> Result<(OkPacket, Diagnostics), ShardError> {
        let mut conn = self.connect_for_ddl(login).await?;
        self.run_on_connection(&mut conn, login, sql, cancel_on)
            .await
    }

    /// Opens a connection with the session's settings and current database.
    pub(crate) async fn connect_for_ddl(&self, login: &Login) -> Result<ServerConn, ShardError> {
        let fresh = self.worker.fresh.clone();
        let mut conn = ServerConn::connect(login, self.client.class, fresh, 1).await?;
        conn.assign_to(login, self.client.info.id);
        self.apply_session(&mut conn).await?;
        Ok(conn)
    }

    async fn apply_session(&self, conn: &mut ServerConn) -> Result<(), ShardError> {
        let database = self.client.database.on_servers();
        match conn.use_session(&self.client.settings.all, database).await {
            // The current database is the one being created: run without it.
            Err(ShardError::Server { err, .. }) if err.code == ER_BAD_DB_ERROR => Ok(()),
            done => done,
        }
    }

    pub(crate) async fn run_on_connection(
        &self,
        conn: &mut ServerConn,
        login: &Login,
        sql: &str,
        cancel_on: CancelOn,
    ) -> Result<(OkPacket, Diagnostics), ShardError> {
        if self.lock_retries_until.is_some() {
            conn.set_session(BRIEF_LOCK_WAIT).await?;
        }
        let mut backoff = Backoff::doubling(RETRY_PAUSE_MIN, RETRY_PAUSE_MAX);
        loop {
            self.plan_clock(conn);
            let ending = cancel_on.on(login.clone(), conn.thread_id);
            match ending
                .wait(self.io, &self.client.info, conn.run_logged(sql))
                .await
            {
                Err(ShardError::Server { err, .. })
                    if err.code == ER_LOCK_WAIT_TIMEOUT
                        && self.pause_before_retry(backoff.next_pause()).await => {}
                response => return with_warnings(conn, response?.ok).await,
            }
        }
    }

    /// Lets the queued statements run for `pause`. Returns false if the DDL is not to be repeated.
    async fn pause_before_retry(&self, pause: Duration) -> bool {
        let Some(deadline) = self.lock_retries_until.filter(|at| Instant::now() < *at) else {
            return false;
        };
        let until = deadline.min(Instant::now() + pause);
        let info = &self.client.info;
        let mut retries = Backoff::fixed(KILL_POLL).until(until);
        let _shown = info.show_wait(METADATA_LOCK, None);
        while info.kill_state() == Kill::No && retries.wait().await {}
        info.kill_state() == Kill::No
    }

    /// Connects with the management account, to read and copy definitions exactly.
    pub(crate) async fn connect_for_definitions(
        &self,
        shard: ShardId,
    ) -> Result<ServerConn, ShardError> {
        let login = self.privileged_login(shard)?;
        let mut conn = ServerConn::connect(&login, ConnClass::default(), Rc::default(), 1).await?;
        conn.assign_to(&login, self.client.info.id);
        let wait_s = u32::try_from(self.lock_wait_timeout().as_secs()).unwrap_or(u32::MAX);
        schema::exact_definition::configure_connection(&mut conn, wait_s).await?;
        Ok(conn)
    }

    fn plan_clock(&self, conn: &mut ServerConn) {
        if let Some(time) = &self.clock {
            conn.plan_clock(time);
        }
    }

    /// Creates, alters or drops a stored program on one shard.
    pub(crate) async fn define(
        &self,
        manager: &Login,
        shard: ShardId,
        name: &ObjectName,
        run: Run<'_>,
    ) -> Result<(OkPacket, Diagnostics), ExecError> {
        if let Some(sql) = self.drop_trigger_sql(name, run)? {
            return Ok(self
                .run_as(manager, &sql, CancelOn::DisconnectOrKill)
                .await?);
        }
        if let Some((definer, text)) = self.with_definer(run)? {
            self.ensure_definer(&definer, shard).await?;
            let text = String::from_utf8_lossy(&text);
            let login = if self.is_only_stored(run) {
                manager.clone()
            } else {
                self.definitions_login(shard)?
            };
            return Ok(self
                .run_as(&login, &text, CancelOn::DisconnectOrKill)
                .await?);
        }
        let text = String::from_utf8_lossy(run.text);
        let login = self.ddl_login(shard)?;
        Ok(self
            .run_as(&login, &text, CancelOn::DisconnectOrKill)
            .await?)
    }

    /// The login for the user's DDL on a shard, which has no privileges beyond the user's.
    pub(crate) fn ddl_login(&self, shard: ShardId) -> Result<Login, ShardError> {
        let pool = self.worker.pool(shard)?;
        Ok(pool.login.with_account(self.client.class.account.ddl()))
    }

    /// The login that creates objects which the server evaluates at creation. It may set a definer, and
    /// otherwise has the user's privileges.
    fn definitions_login(&self, shard: ShardId) -> Result<Login, ShardError> {
        let pool = self.worker.pool(shard)?;
        let account = self.client.class.account.definitions();
        Ok(pool.login.with_account(account))
    }

    /// The login that runs this statement on a shard; `None` if the shard has a single account for
    /// everything.
    pub(crate) fn statement_login(&self, shard: ShardId) -> Option<Result<Login, ShardError>> {
        let manager = self.management_login(shard)?;
        Some(match self.definer_mode {
            DefinerMode::NoDefiner => self.ddl_login(shard),
            DefinerMode::Evaluated => self.definitions_login(shard),
            DefinerMode::Stored => Ok(manager),
        })
    }

    /// The login that runs this statement on a connection outside the pools.
    pub(crate) fn dedicated_login(&self, shard: ShardId) -> Result<Login, ShardError> {
        match self.statement_login(shard) {
            Some(login) => login,
            None => Ok(self.worker.pool(shard)?.login.clone()),
        }
    }

    /// The login of the management account, or of the shard's only account.
    fn privileged_login(&self, shard: ShardId) -> Result<Login, ShardError> {
        match self.management_login(shard) {
            Some(manager) => Ok(manager),
            None => Ok(self.worker.pool(shard)?.login.clone()),
        }
    }

    /// Connects with the management account, or with the shard's only account.
    pub(crate) async fn connect_privileged(
        &self,
        shard: ShardId,
    ) -> Result<ServerConn, ShardError> {
        let login = self.privileged_login(shard)?;
        let mut conn =
            ServerConn::connect(&login, self.client.class, self.worker.fresh.clone(), 1).await?;
        conn.assign_to(&login, self.client.info.id);
        Ok(conn)
    }

    /// Runs queries on a connection of [`Self::connect_privileged`] that later schema changes can reuse.
    pub(crate) async fn read_metadata<T>(
        &self,
        shard: ShardId,
        read: impl AsyncFnOnce(&mut ServerConn) -> Result<T, ShardError>,
    ) -> Result<T, ShardError> {
        let login = self.management_login(shard);
        let idle = login
            .as_ref()
            .and_then(|login| self.worker.metadata_readers.take(login))
            .filter(|conn| conn.class == self.client.class);
        let mut conn = match idle {
            Some(conn) => conn,
            None => self.connect_privileged(shard).await?,
        };
        conn.set_owner(self.client.info.id);
        let found = read(&mut conn).await?;
        if let Some(login) = &login {
            conn.set_owner(0);
            self.worker.metadata_readers.put(login, conn);
        }
        Ok(found)
    }

    /// The login of a shard's management account, if it has one.
    pub(crate) fn management_login(&self, shard: ShardId) -> Option<Login> {
        let catalog = self.worker.catalog();
        let shards = self.worker.shared.shards();
        shards.get(catalog.shard_name(shard))?.manager.clone()
    }

    pub(crate) async fn run_on(
        &mut self,
        shard: ShardId,
        sql: &str,
        cancel_on: CancelOn,
    ) -> Result<(OkPacket, Diagnostics), ShardError> {
        if let Some(mut lock) = self.take_table_lock(shard) {
            return if lock.runs_on == DdlConnection::Separate {
                self.run_with_lock_handover(lock, sql, cancel_on).await
            } else {
                let login = &lock.login;
                let conn = &mut lock.conn;
                self.run_on_connection(conn, login, sql, cancel_on).await
            };
        }
        if self.branches.locked().any(|s| s == shard) {
            return self.run_under_locks(shard, sql, cancel_on).await;
        }
        if let Some(login) = self.statement_login(shard) {
            let login = login?;
            let mut conn = self.connect_for_ddl(&login).await?;
            let done = self
                .run_on_connection(&mut conn, &login, sql, cancel_on)
                .await;
            self.sync_user_variables(&mut conn).await;
            return done;
        }
        let pool = self.worker.pool(shard)?;
        let settings = &self.client.settings.all;
        let database = self.client.database.on_servers();
        let mut lease = pool.lease(self.client.class, settings, database).await?;
        let conn = lease.conn()?;
        self.apply_session(conn).await?;
        self.plan_clock(conn);
        let ending = cancel_on.on(pool.login.with_account(conn.class.account), conn.thread_id);
        let response = ending
            .wait(self.io, &self.client.info, conn.run_logged(sql))
            .await;
        // DROP DATABASE may have dropped the current database.
        conn.dirty |= response.is_err();
        let done = with_warnings(conn, response?.ok).await;
        self.sync_user_variables(conn).await;
        conn.dirty |= self.has_query;
        done
    }

    /// Copies the user variables that the query assigned to the session. Errors are ignored, because the DDL
    /// has already been applied.
    async fn sync_user_variables(&mut self, conn: &mut ServerConn) {
        if !self.has_query || conn.dirty {
            return;
        }
        let mariadb = self.worker.flavor.get().mariadb;
        let taken = async {
            let names = conn.user_variable_names(mariadb).await?.unwrap_or_default();
            crate::exec::session_state::user_variables::sync_from(
                &self.worker,
                self.client,
                conn,
                &names,
            )
            .await
        };
        if taken.await.is_err() {
            tracing::debug!("cannot read user variables after CREATE TABLE ... SELECT");
        }
    }

    /// Runs the statement on the session's connection that holds LOCK TABLES; any other would block.
    async fn run_under_locks(
        &mut self,
        shard: ShardId,
        sql: &str,
        cancel_on: CancelOn,
    ) -> Result<(OkPacket, Diagnostics), ShardError> {
        let settings = &self.client.settings.all;
        let database = self.client.database.on_servers();
        let lost = || ShardError::from(AvailabilityError::Disconnected);
        let branch = self.branches.get(shard).ok_or_else(lost)?;
        let login = branch.lease.login();
        let conn = branch.conn()?;
        conn.use_session(settings, database).await?;
        if let Some(time) = &self.clock {
            conn.plan_clock(time);
        }
        let ending = cancel_on.on(login, conn.thread_id);
        let response = ending
            .wait(self.io, &self.client.info, conn.run_logged(sql))
            .await;
        with_warnings(conn, response?.ok).await
    }
}
