//! Takes a cut together with the catalog that describes it.

use super::context::JobContext;
use crate::error::{BackupError, failed};
use catalog::{Catalog, JobState, Rejected, ShardId};
use meta_client::MetaError;
use meta_client::clock::now_ms;
use shard::{GtidSet, ServerConn};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use supervisor::Backoff;
use txn::cut::PositionReader;

const ATTEMPTS_MAX: u32 = 150;
const PAUSE: Duration = Duration::from_millis(100);
/// Attempts during which a running schema change is waited for. A longer one is part of the cut, and the
/// restored cluster continues it as it would after a crash.
const DDL_ATTEMPTS: u32 = 30;

/// A consistent state of the cluster.
pub(super) struct ClusterCut {
    /// In Unix milliseconds; no commit of the cut is later.
    pub time_ms: u64,
    pub catalog: Arc<Catalog>,
    pub gtids: BTreeMap<ShardId, GtidSet>,
    /// The exported snapshots of the PostgreSQL shards.
    pub snapshots: BTreeMap<ShardId, (String, ServerConn)>,
}

pub(super) async fn take(
    cx: &JobContext,
    reader: &mut PositionReader,
) -> Result<ClusterCut, BackupError> {
    let mut why = "";
    let mut retries = Backoff::fixed(PAUSE).attempts(ATTEMPTS_MAX);
    for attempt in 0.. {
        let catalog = cx.shared.catalog();
        let has_ddl = catalog
            .jobs
            .values()
            .any(|job| job.changes_definitions() && job.state != JobState::Paused);
        // During a cutover, the catalog does not say which tables are renamed.
        if catalog
            .reshards
            .values()
            .any(|job| job.phase.is_buffering())
        {
            why = "a cutover is in progress";
        } else if !has_ddl || attempt >= DDL_ATTEMPTS {
            let positions = reader
                .read(&catalog)
                .await
                .map_err(|e| failed(format!("no consistent cut: {e}")))?;
            let time_ms = now_ms();
            // The report is ordered among all changes, so the catalog was the same throughout.
            match cx.report_progress(Some(catalog.epoch)).await {
                Ok(()) => {
                    return Ok(ClusterCut {
                        time_ms,
                        catalog,
                        gtids: positions.gtids,
                        snapshots: positions.snapshots,
                    });
                }
                Err(MetaError::Rejected(Rejected::Epoch { .. })) => {
                    why = "the catalog keeps changing"
                }
                Err(error) => return Err(error.into()),
            }
        }
        if !retries.wait().await {
            break;
        }
    }
    Err(failed(format!("no consistent cut: {why}")))
}
