//! Every proxy looks for redistributions that nobody drives, and takes them over.

use crate::conns::Servers;
use crate::job::{Context, run};
use crate::progress::Reporter;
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

/// How often jobs without a driver are looked for.
const LOOK: Duration = Duration::from_millis(500);
/// Pause before a job that ran into trouble goes on.
const RETRY: Duration = Duration::from_secs(1);
/// Jobs that one proxy copies rows for at a time; each has several connections to each shard. Those that only
/// follow need few, and are not counted.
const COPYING_MAX: usize = 4;

/// What the work needs.
pub struct Rebalancer {
    /// The metadata service.
    pub meta: Arc<dyn MetaService>,
    /// The shards.
    pub shards: Arc<ShardDirectory>,
    /// All proxies.
    pub peers: Peers,
    /// The incarnation of this process; 0 while it has none.
    pub incarnation: Box<dyn Fn() -> u64>,
    /// This process is there for it, and takes no clients.
    pub is_mover: bool,
}

impl Rebalancer {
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
        let mut news = self.meta.watch();
        loop {
            let me = (self.incarnation)();
            let catalog = news.borrow_and_update().clone();
            running.retain(|_, (driver, task)| {
                let goes_on = *driver == me && !task.is_finished();
                if !goes_on {
                    task.abort();
                }
                goes_on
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
            let _ = tokio::time::timeout(LOOK, news.changed()).await;
        }
    }

    /// True if the job is this proxy's from now on.
    async fn take_over(&self, job: JobId, last: u64, me: u64) -> bool {
        let Ok(state) = self.meta.state().await else {
            return false;
        };
        // Only one that can do nothing more is followed.
        if state.incarnations.contains_key(&last) {
            return false;
        }
        // Those that serve clients leave it to one that does not, for as long as that lives.
        if !self.is_mover && state.incarnations.values().any(|i| i.mover) {
            return false;
        }
        let step = ReshardStep::Drive {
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
        let report = Rc::new(Reporter::new(self.meta.clone(), job));
        let cx = Context {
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
            while let Err(trouble) = run(cx.clone()).await {
                tracing::warn!(job = job.0, %trouble, "a redistribution goes on in a moment");
                report.trouble(&trouble).await;
                tokio::time::sleep(RETRY).await;
            }
            supervisor::succeeded();
        }
    }
}
