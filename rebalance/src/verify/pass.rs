//! What the parts of a verification share: its streams, its checkpoints and its limit on mismatches.

use crate::ReshardError;
use crate::backfill::collisions;
use crate::backfill::copy_stream::{SharedState, StreamStates};
use crate::backfill::row_diff::{MISMATCHES_MAX, Mismatch};
use crate::model::table_names::Layout;
use catalog::ShardId;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;
use supervisor::Backoff;

/// How often mismatches are rechecked before they count as different.
const RECHECK_ROUNDS: u32 = 10;
/// Pause between two rechecks.
const RECHECK_PAUSE: Duration = Duration::from_millis(300);

/// A verification of all rows, table by table: parents are repaired before their children.
pub(crate) struct VerifyPass {
    pub shared: Rc<SharedState>,
    pub streams: StreamStates,
}

impl VerifyPass {
    /// Returns the shard that stores the checkpoints. The rollback window has none.
    pub(super) fn store(&self) -> Option<ShardId> {
        let source = self.streams.keys().next();
        let source = source.filter(|_| self.shared.checkpoint.serving == Layout::Old)?;
        Some(self.shared.checkpoint_source(*source).store)
    }

    /// Fails if there are too many mismatches.
    pub(super) async fn limit(&self, mismatches: &BTreeSet<Mismatch>) -> Result<(), ReshardError> {
        let Some((n, row)) = mismatches
            .first()
            .filter(|_| mismatches.len() > MISMATCHES_MAX)
        else {
            return Ok(());
        };
        collisions::check(&self.shared, &self.streams, mismatches).await?;
        Err(ReshardError::new(format!(
            "more than {MISMATCHES_MAX} rows differ; for example, {}",
            self.shared.tables[*n].mismatch_message(row)
        )))
    }
}

pub(super) fn recheck_pauses() -> supervisor::Retries {
    Backoff::fixed(RECHECK_PAUSE).attempts(RECHECK_ROUNDS + 1)
}
