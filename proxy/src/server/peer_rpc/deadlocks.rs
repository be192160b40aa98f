//! Collects from all workers the statements that may be part of a cross-shard deadlock, and kills victims.

use super::epochs::WORKER_TIMEOUT;
use crate::process_state::Shared;
use crate::worker_request::WorkerRequest;
use peers::call::{AbortVictim, Contender};
use tokio::sync::mpsc::Sender;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout_at};

impl Shared {
    /// Lists the candidate statements. A worker that does not reply in time is omitted, which cannot cause a
    /// wrong kill.
    pub(super) async fn contenders(&self) -> Vec<Contender> {
        let responses = self.ask_workers(WorkerRequest::Contenders).await;
        responses.into_iter().flatten().collect()
    }

    /// Sends a request to every worker and returns the replies that arrive in time.
    pub(super) async fn ask_workers<T>(
        &self,
        request: impl Fn(oneshot::Sender<T>) -> WorkerRequest,
    ) -> Vec<T> {
        let ask = |worker: &Sender<WorkerRequest>| {
            let (reply, response) = oneshot::channel();
            let sent = worker.try_send(request(reply));
            sent.ok().map(|()| response)
        };
        let pending: Vec<_> = self.worker_queues.iter().filter_map(ask).collect();
        let until = Instant::now() + WORKER_TIMEOUT;
        let mut out = Vec::new();
        for response in pending {
            if let Ok(Ok(response)) = timeout_at(until, response).await {
                out.push(response);
            }
        }
        out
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
