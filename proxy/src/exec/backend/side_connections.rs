//! Extra connections that a statement leases outside its session's transaction.

use super::row_streams::ServerConns;
use crate::exec::session_state::isolation::isolation_variable;
use crate::session::branches::Branches;
use crate::session::cancellation::kill_abandoned;
use crate::session::{ExecError, Session};
use crate::worker::Worker;
use catalog::ShardId;
use errors::AvailabilityError;
use shard::{Lease, ServerConn, Settings, ShardError};
use std::ops::{Deref, DerefMut};

pub(crate) const COMMITTED: &str = "'READ-COMMITTED'";
pub(crate) const UNCOMMITTED: &str = "'READ-UNCOMMITTED'";

/// A lease for reads. Dropping it kills a query that is still running.
pub(crate) struct SideLease(pub(crate) Lease);

impl Deref for SideLease {
    type Target = Lease;

    fn deref(&self) -> &Lease {
        &self.0
    }
}

impl DerefMut for SideLease {
    fn deref_mut(&mut self) -> &mut Lease {
        &mut self.0
    }
}

impl Drop for SideLease {
    fn drop(&mut self) {
        kill_abandoned(&mut self.0);
    }
}

/// One extra connection per shard, for reads that must not establish the snapshot of the session's
/// transaction.
pub(crate) struct SideConns(Vec<(ShardId, SideLease)>);

impl SideConns {
    /// Leases the connections with the session's settings, but at the isolation `level`.
    pub(crate) async fn of(
        session: &Session,
        shards: &[ShardId],
        level: &str,
    ) -> Result<Self, ExecError> {
        let mut settings = (*session.client.settings.plain).clone();
        settings.set("autocommit", "DEFAULT");
        Self::with_settings(session, shards, settings, level).await
    }

    /// Leases the connections with these settings, at the isolation `level`.
    pub(crate) async fn with_settings(
        session: &Session,
        shards: &[ShardId],
        mut settings: Settings,
        level: &str,
    ) -> Result<Self, ExecError> {
        settings.set(isolation_variable(&session.worker), level);
        // An ALTER TABLE may be waiting for the session's transaction, and this read would queue behind it.
        settings.set("lock_wait_timeout", "1");
        let settings = session.worker.intern(settings);
        let database = session.client.database.on_servers();
        let mut leases = Vec::new();
        for &shard in shards {
            let pool = session.worker.pool(shard)?;
            let mut lease = pool
                .lease(session.client.class, &settings, database)
                .await?;
            lease.note_calls(&session.client.statement.calls, shard.0);
            lease.conn()?.plan_session(&settings, database);
            leases.push((shard, SideLease(lease)));
        }
        Ok(Self(leases))
    }
}

/// Returns true if leasing from these shards could wait forever: if transactions hold all connections, each
/// would wait for one more.
pub(crate) fn may_starve(worker: &Worker, branches: &Branches, shards: &[ShardId]) -> bool {
    let is_full = |shard: &ShardId| worker.pool(*shard).is_ok_and(|pool| !pool.has_room());
    branches.iter().any(|b| b.open) && shards.iter().any(is_full)
}

/// Runs a command on a pooled connection of the session's account.
pub(crate) async fn run_on_shard<T>(
    session: &Session,
    shard: ShardId,
    command: impl AsyncFnOnce(&mut ServerConn) -> Result<T, ShardError>,
) -> Result<T, ExecError> {
    let fresh = &session.worker.fresh;
    let querying = async {
        let mut lease = session
            .worker
            .lease(shard, session.client.class, fresh, None)
            .await?;
        command(lease.conn()?).await
    };
    Ok(session.cancellable(querying).await??)
}

impl ServerConns for SideConns {
    fn server_conn(&mut self, shard: ShardId) -> Result<&mut ServerConn, ExecError> {
        let lease = self.0.iter_mut().find(|(s, _)| *s == shard);
        let what = "a shard has no side connection";
        let (_, lease) = lease.ok_or(AvailabilityError::UnexpectedState { what })?;
        Ok(lease.conn()?)
    }
}
