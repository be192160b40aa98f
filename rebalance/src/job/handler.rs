//! Runs resharding jobs for the job runner.

use super::execution::run;
use crate::context::JobContext;
use crate::progress::ProgressReporter;
use crate::server::connections::Servers;
use catalog::JobLease;
use futures_util::future::LocalBoxFuture;
use jobs::JobHandler;
use meta_client::MetaService;
use peers::Peers;
use shard::ShardDirectory;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;

/// Pause before a failed job is retried.
const RETRY: Duration = Duration::from_secs(1);
/// Limit on the jobs that one proxy backfills at a time; each has several connections per shard. Jobs that
/// only catch up need few, and are not counted.
const COPYING_MAX: usize = 4;

/// The job handler for resharding.
#[derive(Clone)]
pub struct ReshardHandler {
    meta: Arc<dyn MetaService>,
    shards: Arc<ShardDirectory>,
    peers: Peers,
    copying: Arc<Semaphore>,
}

impl ReshardHandler {
    /// Creates the handler of this process. `peers` is the RPC client for all proxies.
    pub fn new(meta: Arc<dyn MetaService>, shards: Arc<ShardDirectory>, peers: Peers) -> Self {
        Self {
            meta,
            shards,
            peers,
            copying: Arc::new(Semaphore::new(COPYING_MAX)),
        }
    }

    /// Never gives up: a job that stops in the middle of a cutover would leave its tables unavailable.
    async fn drive(self, lease: JobLease) {
        let report = Rc::new(ProgressReporter::new(self.meta.clone(), lease.id));
        let cx = JobContext {
            servers: Servers {
                shards: self.shards,
                meta: self.meta.clone(),
                job: lease.id,
                driver: lease.owner,
            },
            meta: self.meta,
            peers: self.peers,
            report: report.clone(),
            copying: self.copying,
        };
        report.restore().await;
        while let Err(error) = run(cx.clone()).await {
            tracing::warn!(job = lease.id.0, %error, "resharding job failed; retrying");
            report.publish_error(&error).await;
            tokio::time::sleep(RETRY).await;
        }
    }
}

impl JobHandler for ReshardHandler {
    fn run(&self, lease: JobLease) -> LocalBoxFuture<'_, ()> {
        let handler = self.clone();
        Box::pin(async move {
            bulk::thread::run(async move || handler.drive(lease).await).await;
            supervisor::succeeded();
        })
    }
}
