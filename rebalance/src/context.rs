//! The context of a running job: its services, and its latest state in the catalog.

use crate::progress::ProgressReporter;
use crate::server::connections::Servers;
use crate::state_machine::wants_cutover;
use catalog::{Catalog, Command, JobId, Reshard, ReshardStep};
use meta_client::MetaService;
use peers::Peers;
use std::rc::Rc;
use std::sync::Arc;
use tokio::sync::Semaphore;

/// The services that a running job uses.
#[derive(Clone)]
pub(crate) struct JobContext {
    pub servers: Servers,
    pub meta: Arc<dyn MetaService>,
    pub peers: Peers,
    pub report: Rc<ProgressReporter>,
    /// One permit per job that is backfilling.
    pub copying: Arc<Semaphore>,
}

impl JobContext {
    pub(crate) fn job(&self) -> JobId {
        self.servers.job
    }

    /// Returns the latest catalog and the job in it; `None` if the job has ended or has another driver.
    pub(crate) fn current(&self) -> Option<(Arc<Catalog>, Arc<Reshard>)> {
        let catalog = self.meta.watch().borrow().clone();
        let reshard = catalog.reshards.get(&self.job())?.clone();
        (reshard.driver == self.servers.driver).then_some((catalog, reshard))
    }

    /// True if the job's latest goal and limits call for a cutover now.
    pub(crate) fn should_cut_over(&self) -> bool {
        self.current().is_some_and(|(_, reshard)| {
            wants_cutover(&reshard) && bulk::pause_reason(&reshard.spec.limits).is_none()
        })
    }

    pub(crate) fn command(&self, step: ReshardStep) -> Command {
        Command::Reshard {
            job: self.job(),
            driver: self.servers.driver,
            step,
        }
    }
}
