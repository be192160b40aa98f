//! The resharding scheduler: every proxy looks for jobs without a driver and takes them over.

use crate::context::JobContext;
use crate::job::execution::run;
use crate::progress::ProgressReporter;
use crate::server::connections::Servers;
use catalog::{Command, JobId, ReshardStep};
use meta_client::MetaService;
use peers::Peers;
use shard::ShardDirectory;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::task::JoinHandle;

/// How often to look for jobs without a driver.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Pause before a failed job is retried.
const RETRY: Duration = Duration::from_secs(1);
/// Limit on the jobs that one proxy backfills at a time; each has several connections per shard. Jobs that
/// only catch up need few, and are not counted.
const COPYING_MAX: usize = 4;

/// Takes over and runs resharding jobs in this process.
pub struct ReshardScheduler {
    /// The metadata service.
    pub meta: Arc<dyn MetaService>,
    /// The shards.
    pub shards: Arc<ShardDirectory>,
    /// RPC client for all proxies.
    pub peers: Peers,
    /// Returns the incarnation of this process; 0 while it has none.
    pub incarnation: Box<dyn Fn() -> u64>,
    /// True if this process is a resharding worker, which serves no clients.
    pub is_reshard_worker: bool,
}

impl ReshardScheduler {
    /// Starts the background task that takes over and runs resharding jobs.
    pub fn start(self) {
        // These survive a restart of the task, so that no job runs twice.
        let (mut running, copying) = (BTreeMap::new(), Arc::new(Semaphore::new(COPYING_MAX)));
        let task = async move || self.schedule(&mut running, &copying).await;
        supervisor::spawn_local("reshard_scheduler", task);
    }

    async fn schedule(
        &self,
        running: &mut BTreeMap<JobId, (u64, JoinHandle<()>)>,
        copying: &Arc<Semaphore>,
    ) {
        let mut updates = self.meta.watch();
        loop {
            let me = (self.incarnation)();
            let catalog = updates.borrow_and_update().clone();
            running.retain(|_, (driver, task)| {
                let is_running = *driver == me && !task.is_finished();
                if !is_running {
                    task.abort();
                }
                is_running
            });
            for (id, reshard) in &catalog.reshards {
                if me == 0 || running.contains_key(id) {
                    continue;
                }
                if reshard.driver != me && !self.take_over(*id, reshard.driver, me).await {
                    continue;
                }
                let task =
                    supervisor::spawn_local("reshard_job", self.job(*id, me, copying.clone()));
                running.insert(*id, (me, task));
            }
            supervisor::succeeded();
            let _ = tokio::time::timeout(POLL_INTERVAL, updates.changed()).await;
        }
    }

    /// Tries to become the job's driver; returns true on success.
    async fn take_over(&self, job: JobId, last: u64, me: u64) -> bool {
        let Ok(state) = self.meta.state().await else {
            return false;
        };
        // Take over only from a driver that is no longer registered.
        if state.incarnations.contains_key(&last) {
            return false;
        }
        // Proxies leave the jobs to a resharding worker while one is registered.
        if !self.is_reshard_worker && state.incarnations.values().any(|i| i.resharding_worker) {
            return false;
        }
        let step = ReshardStep::TakeOver {
            by: me,
            instead_of: last,
        };
        let command = Command::Reshard {
            job,
            driver: me,
            step,
        };
        self.meta.propose(command, None).await.is_ok()
    }

    fn job(&self, job: JobId, driver: u64, copying: Arc<Semaphore>) -> impl AsyncFnMut() + use<> {
        let report = Rc::new(ProgressReporter::new(self.meta.clone(), job));
        let cx = JobContext {
            servers: Servers {
                shards: self.shards.clone(),
                meta: self.meta.clone(),
                job,
                driver,
            },
            meta: self.meta.clone(),
            peers: self.peers.clone(),
            report: report.clone(),
            copying,
        };
        async move || {
            report.restore().await;
            while let Err(error) = run(cx.clone()).await {
                tracing::warn!(job = job.0, %error, "resharding job failed; retrying");
                report.publish_error(&error).await;
                tokio::time::sleep(RETRY).await;
            }
            supervisor::succeeded();
        }
    }
}
