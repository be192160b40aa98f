//! Catalog changes that are valid only while a precondition on the catalog holds.
//!
//! The service compares only epochs, and every change increments the epoch. In a busy cluster, a caller that
//! restarted its work after each unrelated change would never finish.

use crate::{MetaError, MetaService};
use catalog::{Catalog, Command, Rejected};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// A condition on the catalog that a change depends on.
pub struct Precondition<F> {
    /// The epoch of a catalog in which the condition holds.
    pub epoch: u64,
    /// Returns true if the condition also holds in a later catalog.
    pub holds: F,
    /// How long to retry after conflicts with concurrent changes.
    pub timeout: Duration,
}

impl<F: Fn(&Catalog) -> bool> Precondition<F> {
    /// Applies `command` on behalf of the user `who`, and returns a catalog that includes the change.
    ///
    /// # Errors
    /// The errors of [`MetaService::propose_as`]. [`Rejected::Epoch`] is returned only if the condition no
    /// longer holds or the retry time has elapsed.
    pub async fn propose(
        self,
        meta: &dyn MetaService,
        who: &str,
        command: Command,
    ) -> Result<Arc<Catalog>, MetaError> {
        let mut epoch = self.epoch;
        let until = Instant::now() + self.timeout;
        let mut updates = meta.watch();
        loop {
            let done = meta.propose_as(who, command.clone(), Some(epoch)).await;
            let Err(MetaError::Rejected(Rejected::Epoch { now, .. })) = done else {
                return done;
            };
            let later = timeout_at(until, updates.wait_for(|c| c.epoch >= now)).await;
            let Ok(Ok(later)) = later.map(|seen| seen.map(|catalog| catalog.clone())) else {
                return done;
            };
            if Instant::now() >= until || !(self.holds)(&later) {
                return done;
            }
            epoch = later.epoch;
        }
    }
}
