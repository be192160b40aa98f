//! A statement that changes structure, on one shard: with whose account, and over which connection.

use super::{Change, Defines};
use crate::exec::Run;
use crate::session::Stop;
use crate::session::diagnostics::{self, Diagnostics};
use crate::session::waiting::Ending;
use catalog::ShardId;
use errors::AvailabilityError;
use shard::{Login, ServerConn, ShardError};
use sql::ObjectName;
use wire::reply::OkPacket;

/// An OK packet with what it warns of.
async fn warned(
    conn: &mut ServerConn,
    ok: OkPacket,
) -> Result<(OkPacket, Diagnostics), ShardError> {
    let warnings = match ok.warnings {
        0 => Diagnostics::default(),
        _ => diagnostics::fetch(conn).await?,
    };
    Ok((ok, warnings))
}

/// What a shard says of a change, with what it warned of.
pub(super) type Answer = Result<(OkPacket, Diagnostics), ShardError>;

/// What ends a statement on a shard before it is done.
#[derive(Debug, Clone, Copy)]
pub(super) enum Ends {
    /// The client's leaving, and KILL.
    WithClient,
    /// KILL alone.
    WithKill,
}

impl Ends {
    fn on(self, login: Login, thread_id: u32) -> Ending {
        match self {
            Ends::WithClient => Ending::with_client(login, thread_id),
            Ends::WithKill => Ending::with_kill(login, thread_id),
        }
    }
}

impl Change<'_> {
    /// Runs a statement with an account that may change structure; also what it warned of.
    pub(super) async fn run_as(
        &self,
        login: &Login,
        sql: &str,
        ends: Ends,
    ) -> Result<(OkPacket, Diagnostics), ShardError> {
        let mut conn = self.connect_for_change(login).await?;
        self.change_over(&mut conn, login, sql, ends).await
    }

    /// A connection with the session's settings.
    pub(super) async fn connect_for_change(&self, login: &Login) -> Result<ServerConn, ShardError> {
        let fresh = self.worker.fresh.clone();
        let mut conn = ServerConn::connect(login, self.client.class, fresh, 1).await?;
        let (settings, database) = (
            self.client.settings.all.clone(),
            self.client.database.on_servers(),
        );
        match conn.use_session(&settings, database).await {
            // The current database is the one that is being made: run without it.
            Err(ShardError::Server { err, .. }) if err.code == 1049 => Ok(conn),
            done => done.map(|()| conn),
        }
    }

    pub(super) async fn change_over(
        &self,
        conn: &mut ServerConn,
        login: &Login,
        sql: &str,
        ends: Ends,
    ) -> Result<(OkPacket, Diagnostics), ShardError> {
        self.plan_clock(conn);
        let ending = ends.on(login.clone(), conn.thread_id);
        let answer = ending
            .waits(self.io, &self.client.info, conn.run(sql))
            .await;
        warned(conn, answer?.ok.unwrap_or_default()).await
    }

    fn plan_clock(&self, conn: &mut ServerConn) {
        if let Some(time) = &self.clock {
            conn.plan_clock(time);
        }
    }

    /// Makes, changes or drops what runs later.
    pub(super) async fn define(
        &self,
        manager: &Login,
        shard: ShardId,
        name: &ObjectName,
        run: Run<'_>,
    ) -> Result<(OkPacket, Diagnostics), Stop> {
        if let Some(sql) = self.drops_trigger(name, run)? {
            return Ok(self.run_as(manager, &sql, Ends::WithClient).await?);
        }
        if let Some((definer, text)) = self.with_definer(run)? {
            self.let_define(&definer, shard).await?;
            let text = String::from_utf8_lossy(&text);
            let login = match self.is_only_stored(run) {
                true => manager.clone(),
                false => self.definitions_login(shard)?,
            };
            return Ok(self.run_as(&login, &text, Ends::WithClient).await?);
        }
        let text = String::from_utf8_lossy(run.text);
        let login = self.structure_login(shard)?;
        Ok(self.run_as(&login, &text, Ends::WithClient).await?)
    }

    /// How the user's changes of structure log in to a shard: with those rights and no others.
    fn structure_login(&self, shard: ShardId) -> Result<Login, ShardError> {
        let pool = self.worker.pool(shard)?;
        Ok(pool
            .login
            .with_account(self.client.class.account.structure()))
    }

    /// How what servers evaluate while it is made gets a definer: with the user's rights, too.
    fn definitions_login(&self, shard: ShardId) -> Result<Login, ShardError> {
        let pool = self.worker.pool(shard)?;
        let account = self.client.class.account.definitions();
        Ok(pool.login.with_account(account))
    }

    /// Whose connection changes a shard's structure; `None` if there is one account for everything.
    pub(super) fn login_of_change(&self, shard: ShardId) -> Option<Result<Login, ShardError>> {
        let manager = self.manager_of(shard)?;
        Some(match self.defines {
            Defines::Nothing => self.structure_login(shard),
            Defines::Evaluated => self.definitions_login(shard),
            Defines::Stored => Ok(manager),
        })
    }

    /// A connection of the management account, or of the only one that there is.
    pub(super) async fn connect_strongest(&self, shard: ShardId) -> Result<ServerConn, ShardError> {
        let login = match self.manager_of(shard) {
            Some(manager) => manager,
            None => self.worker.pool(shard)?.login.clone(),
        };
        ServerConn::connect(&login, self.client.class, self.worker.fresh.clone(), 1).await
    }

    /// The management account of a shard, if there is one.
    pub(super) fn manager_of(&self, shard: ShardId) -> Option<Login> {
        let catalog = self.worker.catalog();
        let shards = self.worker.shared.shards();
        shards.get(catalog.shard_name(shard))?.manager.clone()
    }

    pub(super) async fn run_on(
        &mut self,
        shard: ShardId,
        sql: &str,
        ends: Ends,
    ) -> Result<(OkPacket, Diagnostics), ShardError> {
        if let Some(mut held) = self.take_held(shard) {
            return match held.is_beside {
                true => self.run_beside(held, sql, ends).await,
                false => {
                    let (login, conn) = (&held.login, &mut held.conn);
                    self.change_over(conn, login, sql, ends).await
                }
            };
        }
        if self.branches.locked().any(|s| s == shard) {
            return self.run_under_locks(shard, sql, ends).await;
        }
        if let Some(login) = self.login_of_change(shard) {
            let login = login?;
            let mut conn = self.connect_for_change(&login).await?;
            let done = self.change_over(&mut conn, &login, sql, ends).await;
            self.take_variables(&mut conn).await;
            return done;
        }
        let pool = self.worker.pool(shard)?;
        let mut lease = pool
            .lease(
                self.client.class,
                &self.client.settings.all,
                self.client.database.on_servers(),
            )
            .await?;
        let settings = self.client.settings.all.clone();
        let conn = lease.conn()?;
        match conn
            .use_session(&settings, self.client.database.on_servers())
            .await
        {
            Ok(()) => {}
            // The current database is the one that is being made: run without it.
            Err(ShardError::Server { err, .. }) if err.code == 1049 => {}
            Err(e) => return Err(e),
        }
        self.plan_clock(conn);
        let ending = ends.on(pool.login.with_account(conn.class.account), conn.thread_id);
        let answer = ending
            .waits(self.io, &self.client.info, conn.run(sql))
            .await;
        // DROP DATABASE may have taken the current database away.
        conn.dirty |= answer.is_err();
        let done = warned(conn, answer?.ok.unwrap_or_default()).await;
        self.take_variables(conn).await;
        conn.dirty |= self.has_query;
        done
    }

    /// The session gets what a query has assigned. The change is made by now, whatever becomes of this.
    async fn take_variables(&mut self, conn: &mut ServerConn) {
        if !self.has_query || conn.dirty {
            return;
        }
        let mariadb = self.worker.flavor.get().mariadb;
        let taken = async {
            let names = conn.user_variable_names(mariadb).await?.unwrap_or_default();
            crate::exec::user_variables::take_from((&self.worker, self.client), conn, &names).await
        };
        if taken.await.is_err() {
            tracing::debug!("user variables were not read behind CREATE TABLE ... SELECT");
        }
    }

    /// On the session's own connection, which holds the locks: another would wait for them.
    async fn run_under_locks(
        &mut self,
        shard: ShardId,
        sql: &str,
        ends: Ends,
    ) -> Result<(OkPacket, Diagnostics), ShardError> {
        let (settings, database) = (&self.client.settings.all, self.client.database.on_servers());
        let lost = || ShardError::from(AvailabilityError::Disconnected);
        let branch = self.branches.get(shard).ok_or_else(lost)?;
        let login = branch.lease.login();
        let conn = branch.conn()?;
        conn.use_session(settings, database).await?;
        if let Some(time) = &self.clock {
            conn.plan_clock(time);
        }
        let ending = ends.on(login, conn.thread_id);
        let answer = ending
            .waits(self.io, &self.client.info, conn.run(sql))
            .await;
        warned(conn, answer?.ok.unwrap_or_default()).await
    }
}
