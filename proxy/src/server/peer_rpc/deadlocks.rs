//! Collects from all workers the statements that may be part of a cross-shard deadlock, and kills victims.

use crate::process_state::Shared;
use crate::worker_request::WorkerRequest;
use peers::call::{AbortVictim, Contender};
use tokio::sync::oneshot;

impl Shared {
    /// Lists the candidate statements. A worker that does not reply in time is omitted, which cannot cause a
    /// wrong kill.
    pub(super) async fn contenders(&self) -> Vec<Contender> {
        let responses = self.ask_workers(WorkerRequest::Contenders).await;
        responses.into_iter().flatten().collect()
    }

    /// Kills a deadlock victim, which rolls back its transaction. Returns false if the statement has already
    /// finished.
    pub(crate) async fn kill_victim(&self, victim: AbortVictim) -> bool {
        if victim.proxy != self.peers.me().registered().incarnation {
            return false;
        }
        for worker in &self.worker_queues {
            let (reply, response) = oneshot::channel();
            let sent = worker.try_send(WorkerRequest::KillVictim(victim.number, reply));
            if sent.is_ok() && matches!(response.await, Ok(true)) {
                return true;
            }
        }
        false
    }
}
