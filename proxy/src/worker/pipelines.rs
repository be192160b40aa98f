//! A worker's pipelines, grouped by instance and session profile.

use catalog::InstanceId;
use shard::{Pipeline, Profile};
use std::cell::RefCell;
use std::collections::HashMap;
use std::rc::Rc;
use std::time::{Duration, Instant};

/// A profile's pipelines are closed after this long without a request.
const IDLE_MAX: Duration = Duration::from_secs(60);

/// The pipelines of one session profile to one shard.
pub(super) struct ProfilePipelines {
    pub(super) profile: Profile,
    pub(super) pipes: Vec<Rc<Pipeline>>,
    /// When the most recent pipeline was opened.
    pub(super) opened: Option<Instant>,
}

impl ProfilePipelines {
    pub(super) fn last_use(&self) -> Option<Instant> {
        self.pipes.iter().map(|p| p.last_use()).max()
    }

    pub(super) fn is_quiet(&self) -> bool {
        self.pipes.iter().all(|p| p.depth() == 0)
    }

    pub(super) fn close(&self) {
        self.pipes.iter().for_each(|p| p.close());
    }
}

/// All pipelines of a worker.
#[derive(Default)]
pub(super) struct Pipelines {
    pub(super) by_instance: RefCell<HashMap<InstanceId, Vec<ProfilePipelines>>>,
}

impl Pipelines {
    /// Closes an instance's pipelines to new requests. Requests in flight complete.
    pub(super) fn drop_instance(&self, instance: InstanceId) {
        let gone = self.by_instance.borrow_mut().remove(&instance);
        gone.into_iter().flatten().for_each(|p| p.close());
    }

    /// Closes the pipelines that have been idle for too long.
    pub(super) fn close_idle(&self) {
        for all in self.by_instance.borrow_mut().values_mut() {
            all.retain_mut(|p| {
                p.pipes.retain(|p| !p.is_closed());
                let used = p.last_use().is_some_and(|t| t.elapsed() < IDLE_MAX);
                if !used {
                    p.close();
                }
                used
            });
        }
    }
}
