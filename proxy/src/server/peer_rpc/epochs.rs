//! Waits for this proxy to reach a catalog epoch, by polling the workers until none lags or the timeout
//! expires.

use crate::process_state::Shared;
use crate::worker_request::{EpochCheck, WORKER_TIMEOUT, WorkerRequest};
use catalog::TableName;
use peers::call::epochs::{EpochLag, EpochRequest, LaggingWorker};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use supervisor::Backoff;
use tokio::sync::oneshot;
use tokio::time::Instant;

/// Initial poll interval; it doubles up to `STEP_MAX`.
const STEP: Duration = Duration::from_millis(1);
const STEP_MAX: Duration = Duration::from_millis(20);
/// How long a request waits for a catalog that is on its way. The caller would pause before asking again.
const CATALOG_WAIT: Duration = Duration::from_millis(50);

impl Shared {
    /// Waits up to the request's `wait_ms` for all workers and statements to reach the epoch. Returns those
    /// that still lag.
    pub(super) async fn epoch_lag(&self, request: EpochRequest) -> EpochLag {
        let mut retries =
            Backoff::doubling(STEP, STEP_MAX).within(Duration::from_millis(request.wait_ms));
        let own = self.peers.me().registered().incarnation;
        let except = request.except.filter(|s| s.incarnation == own);
        let except = except.map(|s| s.id);
        let tables: Arc<[TableName]> = request.tables.into();
        let mut updates = self.meta.watch();
        let epoch = request.epoch;
        let arrival = async move { updates.wait_for(|c| c.epoch >= epoch).await.is_ok() };
        let _ = tokio::time::timeout(CATALOG_WAIT, arrival).await;
        loop {
            let lag = self.check_epoch(request.epoch, &tables, except).await;
            if lag.is_empty() || !retries.wait().await {
                return lag;
            }
        }
    }

    async fn check_epoch(
        &self,
        epoch: u64,
        tables: &Arc<[TableName]>,
        except: Option<u32>,
    ) -> EpochLag {
        let pending: Vec<_> = self
            .worker_queues
            .iter()
            .map(|worker| {
                let (reply, response) = oneshot::channel();
                let tables = tables.clone();
                let check = EpochCheck {
                    epoch,
                    tables,
                    except,
                };
                let sent = worker.try_send(WorkerRequest::CheckEpoch(check, reply));
                sent.ok().map(|()| response)
            })
            .collect();
        let until = Instant::now() + self.peers.step_timeout(WORKER_TIMEOUT);
        let mut out = EpochLag::default();
        for (worker, response) in pending.into_iter().enumerate() {
            let response = match response {
                Some(response) => tokio::time::timeout_at(until, response).await.ok(),
                None => None,
            };
            let Some(Ok(response)) = response else {
                let known = self.epochs.get(worker);
                let epoch = known.map_or(0, |e| e.load(Ordering::Acquire));
                out.workers.push(LaggingWorker { worker, epoch });
                continue;
            };
            out.workers.extend(response.worker);
            out.statements.extend(response.statements);
        }
        out.statements.sort_by_key(|s| std::cmp::Reverse(s.for_ms));
        out.statements.truncate(EpochLag::STATEMENTS_MAX);
        out
    }
}
