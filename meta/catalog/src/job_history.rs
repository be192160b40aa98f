//! History of resharding jobs: who started each job, and when it started, cut over and ended.

use crate::job::JobId;
use crate::model::Catalog;
use crate::reshard::{Reshard, ReshardProgress};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, VecDeque};

/// Maximum number of jobs in the history, including running ones.
const HISTORY_MAX: usize = 500;

/// The outcome of a resharding job.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ReshardOutcome {
    /// The job cut over to the new placement.
    Completed,
    /// The job cut over and was then rolled back.
    RolledBack,
    /// The job was cancelled before its cutover.
    Cancelled,
}

impl ReshardOutcome {
    /// Returns the outcome as text.
    pub fn name(self) -> &'static str {
        match self {
            ReshardOutcome::Completed => "completed",
            ReshardOutcome::RolledBack => "rolled back",
            ReshardOutcome::Cancelled => "cancelled",
        }
    }
}

/// The history entry of a resharding job. Times are Unix milliseconds.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReshardRecord {
    /// Job id.
    pub job: JobId,
    /// Description of the job.
    pub text: String,
    /// The user who started the job.
    pub who: String,
    /// Start time.
    pub started_at_ms: u64,
    /// Time of the first cutover.
    pub cutover_at_ms: Option<u64>,
    /// End time and outcome; `None` while the job is running.
    pub ended: Option<(u64, ReshardOutcome)>,
    /// Number of rows copied.
    pub rows: u64,
    /// How long statements were buffered during the cutover, in milliseconds.
    pub pause_ms: Option<u64>,
}

impl ReshardRecord {
    fn record_cutover(&mut self, now: &Reshard, at_ms: u64) {
        if now.phase.is_cut_over() && self.cutover_at_ms.is_none() {
            self.cutover_at_ms = Some(at_ms);
        }
    }

    fn record_progress(&mut self, progress: &ReshardProgress) {
        // The counters restart when the direction is reversed for the rollback window.
        let rows = progress.tables.iter().map(|t| t.copied).sum();
        self.rows = self.rows.max(rows);
        self.pause_ms = progress.pause_ms.or(self.pause_ms);
    }
}

/// Updates the history with the difference between the catalogs before and after a change.
pub(crate) fn update_history(
    history: &mut VecDeque<ReshardRecord>,
    (before, catalog): (&Catalog, &Catalog),
    progress: &BTreeMap<JobId, ReshardProgress>,
    (who, at_ms): (&str, u64),
) {
    for (id, now) in &catalog.reshards {
        if !before.reshards.contains_key(id) {
            history.push_back(ReshardRecord {
                job: *id,
                text: now.spec.text.clone(),
                who: who.to_string(),
                started_at_ms: at_ms,
                cutover_at_ms: None,
                ended: None,
                rows: 0,
                pause_ms: None,
            });
        }
        if let Some(record) = history.iter_mut().rev().find(|r| r.job == *id) {
            record.record_cutover(now, at_ms);
            if let Some(progress) = progress.get(id) {
                record.record_progress(progress);
            }
        }
    }
    for (id, last) in &before.reshards {
        let is_over = !catalog.reshards.contains_key(id);
        let known = history.iter_mut().rev().find(|r| r.job == *id);
        let Some(record) = known.filter(|_| is_over) else {
            continue;
        };
        if let Some(progress) = progress.get(id) {
            record.record_progress(progress);
        }
        let outcome = match (last.phase.is_cut_over(), record.cutover_at_ms) {
            (true, _) => ReshardOutcome::Completed,
            (false, Some(_)) => ReshardOutcome::RolledBack,
            (false, None) => ReshardOutcome::Cancelled,
        };
        record.ended = Some((at_ms, outcome));
    }
    while history.len() > HISTORY_MAX {
        history.pop_front();
    }
}
