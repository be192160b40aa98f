//! The epoch barrier before and after a schema change: waits until no proxy plans with an older catalog.

use crate::config::DDL_TIMEOUT;
use crate::ddl::DdlExecutor;
use crate::session::ExecError;
use catalog::{Placement, TableName};
use errors::{ClientError, DdlError};
use peers::{BarrierError, BarrierTarget};
use stats::evidence::METADATA_LOCK;
use std::time::Duration;

/// The `lock_wait_timeout` of a session that has not set it, in seconds; MariaDB's default.
const LOCK_WAIT_S: u64 = 86_400;
const HOLDER_LOOKUP_INTERVAL: Duration = Duration::from_secs(1);

impl DdlExecutor<'_> {
    /// Waits until every proxy plans with this epoch and no statement on `objects` uses an older one. The
    /// error names the blocking proxy or session.
    pub(crate) async fn await_epoch(
        &mut self,
        epoch: u64,
        objects: &[TableName],
    ) -> Result<(), ExecError> {
        let is_unsharded = |name| {
            self.find(name)
                .is_some_and(|t| matches!(t.placement, Placement::Single(_)))
        };
        let limit = self.lock_wait_timeout();
        // Statements blocked by this session's LOCK TABLES cannot finish until it unlocks. The routing of an
        // unsharded table does not depend on its schema, so its statements need not be awaited.
        let reached = if !self.is_under_locks() {
            self.run_barrier(epoch, objects, limit)
        } else if objects.iter().all(is_unsharded) {
            self.run_barrier(epoch, &[], limit)
        } else {
            self.run_barrier(epoch, objects, limit.min(DDL_TIMEOUT))
        };
        let refused: ClientError = match reached.await? {
            Ok(()) => return Ok(()),
            Err(BarrierError::InUse { proxy, statement }) => DdlError::ObjectInUse {
                objects: objects.iter().map(TableName::object_name).collect(),
                proxy,
                session: statement.session,
                seconds: statement.for_ms / 1_000,
            },
            Err(why) => DdlError::ProxyBehind {
                why: why.to_string(),
            },
        }
        .into();
        Err(refused.into())
    }

    /// Waits until every proxy plans with this epoch, so that any session's next statement sees the change.
    /// The change is already committed, so a lagging proxy is only a warning.
    pub(crate) async fn await_propagation(&mut self, epoch: u64) {
        // It is too late for KILL to have an effect.
        let Ok(Err(why)) = self.run_barrier(epoch, &[], Duration::ZERO).await else {
            return;
        };
        tracing::warn!(%why, epoch, "a proxy has not received a schema change");
        let text =
            format!("the change was applied, but not all proxies have received it yet: {why}");
        self.notes.add_warning(text);
    }

    /// Runs the barrier, waiting up to `statements` for older statements on `objects`.
    pub(crate) async fn run_barrier(
        &self,
        epoch: u64,
        objects: &[TableName],
        statements: Duration,
    ) -> Result<Result<(), BarrierError>, ExecError> {
        let peers = &self.worker.shared.peers;
        let wanted = BarrierTarget {
            epoch,
            tables: objects.to_vec(),
            except: Some(self.client.info.id),
        };
        let reached = peers.wait_for_epoch(&wanted, peers.timeouts(statements));
        tokio::select! {
            reached = self.cancellable(reached) => reached,
            never = Box::pin(self.show_holders(&wanted)) => match never {},
        }
    }

    async fn show_holders(&self, wanted: &BarrierTarget) -> std::convert::Infallible {
        let peers = &self.worker.shared.peers;
        let literals = self.worker.shared.statistics.literals();
        let mut shown = None;
        loop {
            tokio::time::sleep(HOLDER_LOOKUP_INTERVAL).await;
            let check = peers.wait_for_epoch(wanted, peers.timeouts(Duration::ZERO));
            if let Err(BarrierError::InUse { statement, .. }) = check.await {
                let mut all = sampling::clients(peers, literals).await.into_iter();
                let holder = all.find_map(|(c, _)| (c.session? == statement.session).then_some(c));
                drop(shown.take());
                shown = Some(self.client.info.show_wait(METADATA_LOCK, holder));
            }
        }
    }

    pub(crate) fn lock_wait_timeout(&self) -> Duration {
        let set = self.client.settings.all.get("lock_wait_timeout");
        let seconds = set.and_then(|v| v.trim_matches('\'').parse().ok());
        Duration::from_secs(seconds.unwrap_or(LOCK_WAIT_S))
    }
}
