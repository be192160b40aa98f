//! Changes that are right only as long as a part of the catalog stays as it was.
//!
//! The service compares epochs, and every change of anything makes a new one. Who began its work anew for
//! each of these would never finish in a busy cluster.

use crate::{MetaError, MetaService};
use catalog::{Catalog, Command, Rejected};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// What a change rests on.
pub struct Premise<F> {
    /// The epoch of a catalog in which it holds.
    pub epoch: u64,
    /// True if it holds in this later catalog, too.
    pub holds: F,
    /// For how long others may be faster.
    pub patience: Duration,
}

impl<F: Fn(&Catalog) -> bool> Premise<F> {
    /// Changes the catalog in somebody's name, and gives one that has the change.
    ///
    /// # Errors
    /// Those of [`MetaService::propose_as`]; [`Rejected::Epoch`] only if the premise holds no more or the
    /// patience is at its end.
    pub async fn propose(
        self,
        meta: &dyn MetaService,
        who: &str,
        command: Command,
    ) -> Result<Arc<Catalog>, MetaError> {
        let (mut epoch, until) = (self.epoch, Instant::now() + self.patience);
        let mut news = meta.watch();
        loop {
            let done = meta.propose_as(who, command.clone(), Some(epoch)).await;
            let Err(MetaError::Rejected(Rejected::Epoch { now, .. })) = done else {
                return done;
            };
            let later = timeout_at(until, news.wait_for(|c| c.epoch >= now)).await;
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
