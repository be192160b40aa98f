//! Delays the acknowledgement of an embedded node's changes until a witness has stored them elsewhere, so
//! that an older copy of the node's directory can be recognized.

use super::MetaNode;
use catalog::{Change, Command};
use std::sync::{MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};

/// How long a change waits for the witness. The change is durable either way.
const WITNESS_TIMEOUT: Duration = Duration::from_secs(1);
/// How many requests can be queued.
const REQUESTS_MAX: usize = 256;

/// Asks the witness to store [`MetaNode::applied_changes`]. Dropping it releases the change.
pub type WitnessRequest = oneshot::Sender<()>;

/// True if the change hands out ids or alters the catalog. A failover must not wait for a shard.
pub(super) fn needs_witness(change: &Change) -> bool {
    match change {
        Change::Catalog(Command::Instance(_) | Command::Leader(_)) => false,
        Change::Catalog(_) | Change::LeaseIds { .. } | Change::FinishImport { .. } => true,
        _ => false,
    }
}

impl MetaNode {
    /// Makes the caller the witness, until it drops the receiver.
    pub fn become_witness(&self) -> mpsc::Receiver<WitnessRequest> {
        let (sender, requests) = mpsc::channel(REQUESTS_MAX);
        *self.witness() = Some(sender);
        requests
    }

    fn witness(&self) -> MutexGuard<'_, Option<mpsc::Sender<WitnessRequest>>> {
        let witness = self.0.witness.lock();
        witness.unwrap_or_else(PoisonError::into_inner)
    }

    /// Waits until the witness, if there is one, has seen all applied changes.
    pub(super) async fn await_witness(&self) {
        let Some(witness) = self.witness().clone() else {
            return;
        };
        let (request, released) = oneshot::channel();
        let stored = async {
            if witness.send(request).await.is_ok() {
                let _ = released.await;
            }
        };
        let _ = tokio::time::timeout(WITNESS_TIMEOUT, stored).await;
    }
}
