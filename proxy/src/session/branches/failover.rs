//! Acquires a session's connection to a shard whose primary may be replaced at any time.

use super::Branches;
use crate::epoch_tracker::EpochGuard;
use crate::session::client_state::ClientState;
use crate::session::exec_error::ExecError;
use crate::worker::Worker;
use crate::worker::failover_buffer::Progress;
use catalog::ShardId;
use errors::SessionError;
use shard::Settings;
use std::rc::Rc;
use std::time::Instant;

impl Branches {
    fn progress(&self, client: &ClientState) -> Progress {
        if client.statement.cross_shard_use.is_some() {
            Progress::Admitted
        } else if self.is_begun() {
            Progress::OpenElsewhere
        } else {
            Progress::Starting
        }
    }

    fn is_admitted(&self, shard: ShardId) -> bool {
        self.iter()
            .any(|b| b.shard == shard && (b.open || b.primary_use.is_some()))
    }

    /// Waits until the session may use the shard's primary, unless it already does. A switchover then waits
    /// for the returned guard.
    pub(super) async fn admit(
        &mut self,
        worker: &Worker,
        client: &ClientState,
        shard: ShardId,
    ) -> Result<Option<EpochGuard>, ExecError> {
        if self.is_admitted(shard) {
            return Ok(None);
        }
        if let Some(delay) = worker.throttle_delay(shard) {
            tokio::time::sleep(delay).await;
        }
        match worker
            .wait_for_primary(shard, self.progress(client), Some(&client.info))
            .await
        {
            Ok(()) => Ok(worker.use_primary(Some(shard), &client.info)),
            Err(error) => Err(self.abort(error).await),
        }
    }

    /// Waits for the switchovers in progress, and makes later ones wait until `cross_shard_use` is cleared.
    /// A cross-shard statement uses connections that are not branches, and could otherwise wait for one
    /// shard while it blocks the switchover of another.
    pub(crate) async fn admit_cross_shard(&self, worker: &Worker, client: &mut ClientState) {
        for shard in worker.catalog().shards.values() {
            if shard.replication.change.is_some() && !self.is_admitted(shard.id) {
                // The statement fails later if it needs this shard.
                let _ = worker
                    .wait_for_primary(shard.id, self.progress(client), Some(&client.info))
                    .await;
            }
        }
        client.statement.cross_shard_use = worker.use_primary(None, &client.info);
    }

    /// Ensures that the session has a connection to the shard's current primary.
    pub(super) async fn connect_with_failover(
        &mut self,
        worker: &Worker,
        client: &ClientState,
        shard: ShardId,
        wanted: &Rc<Settings>,
    ) -> Result<(), ExecError> {
        let started = Instant::now();
        while !self.is_admitted(shard) {
            let admitted = self.admit(worker, client, shard).await?;
            if let Some(mut pinned) = self.take(shard) {
                if !pinned.lease.pool().login.term.has_ended() {
                    pinned.primary_use = admitted;
                    self.put(pinned);
                    break;
                }
                if pinned.abandon() {
                    self.lost_locks = true;
                    return Err(SessionError::SessionStateLost.into());
                }
            }
            let leased = self
                .lease(worker, client, shard, &worker.pool(shard)?, wanted)
                .await;
            let admitted = admitted.filter(|_| leased.is_ok());
            if worker
                .retries_after(shard, leased.as_ref().err(), &client.info)
                .await
            {
                continue;
            }
            match leased {
                Ok(mut branch) => {
                    branch.primary_use = admitted;
                    self.put(branch);
                    break;
                }
                Err(error) => return Err(self.lease_failed(error).await),
            }
        }
        client.statement.waited_since(started);
        Ok(())
    }
}
