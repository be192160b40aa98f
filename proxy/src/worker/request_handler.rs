//! Handles requests from other threads on a worker.

use super::Worker;
use super::lock_waits::VictimKill;
use crate::metrics::count;
use crate::worker_request::{EpochCheck, JobAttempt, WorkerLag, WorkerRequest};
use peers::call::epochs::LaggingWorker;
use std::rc::Rc;
use tokio::sync::mpsc;

impl Worker {
    /// Serves requests for the lifetime of the runtime. `spawn_job` starts an attempt of a DDL job.
    pub(crate) fn serve_requests(
        self: Rc<Self>,
        mut requests: mpsc::Receiver<WorkerRequest>,
        spawn_job: fn(Rc<Worker>, JobAttempt),
    ) {
        supervisor::spawn_local("worker_requests", async move || {
            while let Some(request) = requests.recv().await {
                // The requester may no longer be waiting.
                let _ = match request {
                    WorkerRequest::CheckEpoch(epoch, reply) => {
                        reply.send(self.epoch_lag(&epoch)).is_ok()
                    }
                    WorkerRequest::Contenders(reply) => {
                        reply.send(self.lock_waits.contenders()).is_ok()
                    }
                    WorkerRequest::HandOverStatistics(reply) => {
                        self.recorder.hand_over(&self.catalog());
                        reply.send(()).is_ok()
                    }
                    WorkerRequest::KillVictim(number, reply) => {
                        reply.send(self.kill_victim(number)).is_ok()
                    }
                    WorkerRequest::RunJob(attempt) => {
                        spawn_job(self.clone(), *attempt);
                        true
                    }
                };
                supervisor::succeeded();
            }
        });
    }

    fn kill_victim(&self, number: u64) -> bool {
        match self.lock_waits.kill_victim(number) {
            VictimKill::Killed => {
                count(&self.shared.metrics.deadlocks);
                true
            }
            VictimKill::AlreadyKilled => true,
            VictimKill::Finished => false,
        }
    }

    fn epoch_lag(&self, check: &EpochCheck) -> WorkerLag {
        // The request may arrive before the task that follows the catalog has run.
        self.set_catalog(self.shared.catalog());
        let worker = self.index;
        let epoch = self.epoch();
        let now = self.shared.registry.now_ms();
        let concerns = |m: &router::IdentifierSet| check.tables.iter().any(|t| m.may_reference(t));
        WorkerLag {
            worker: (epoch < check.epoch).then_some(LaggingWorker { worker, epoch }),
            statements: self.in_use.before(check.epoch, now, check.except, concerns),
        }
    }
}
