//! The epoch barrier before and after a schema change: waits until no proxy plans with an older catalog.

use super::DdlContext;
use crate::SHORT_WAIT;
use crate::failure::DdlResult;
use catalog::{Placement, TableName};
use errors::DdlError;
use peers::{BarrierError, BarrierTarget};
use std::time::Duration;

impl DdlContext<'_> {
    /// Waits until every proxy plans with this epoch and no statement on `objects` uses an older one. The
    /// error names the blocking proxy or session.
    pub(crate) async fn await_epoch(&self, epoch: u64, objects: &[TableName]) -> DdlResult {
        let is_unsharded = |name| {
            self.find(name)
                .is_some_and(|t| matches!(t.placement, Placement::Single(_)))
        };
        let limit = self.lock_wait_timeout();
        // Statements blocked by this session's LOCK TABLES cannot finish until it unlocks. The routing of an
        // unsharded table does not depend on its schema, so its statements need not be awaited.
        let reached = if !self.requester.is_under_locks {
            self.run_barrier(epoch, objects, limit)
        } else if objects.iter().all(is_unsharded) {
            self.run_barrier(epoch, &[], limit)
        } else {
            self.run_barrier(epoch, objects, limit.min(SHORT_WAIT))
        };
        let refused = match reached.await? {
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
        };
        Err(refused.into())
    }

    /// Waits until every proxy plans with this epoch, so that any session's next statement sees the change.
    /// The change is already committed, so a lagging proxy is only a warning.
    pub async fn await_propagation(&self, epoch: u64) {
        // It is too late for KILL to have an effect.
        let Ok(Err(why)) = self.run_barrier(epoch, &[], Duration::ZERO).await else {
            return;
        };
        tracing::warn!(%why, epoch, "a proxy has not received a schema change");
        let text =
            format!("the change was applied, but not all proxies have received it yet: {why}");
        self.report().warn(text);
    }

    /// Runs the barrier, waiting up to `statements` for older statements on `objects`.
    pub(crate) async fn run_barrier(
        &self,
        epoch: u64,
        objects: &[TableName],
        statements: Duration,
    ) -> DdlResult<Result<(), BarrierError>> {
        let peers = self.host.peers();
        let wanted = BarrierTarget {
            epoch,
            tables: objects.to_vec(),
            except: Some(self.requester.id),
        };
        let reached = peers.wait_for_epoch(&wanted, peers.timeouts(statements));
        tokio::select! {
            reached = self.interruptible(reached) => reached,
            never = self.client.show_holders(&wanted) => match never {},
        }
    }
}
