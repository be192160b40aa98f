//! Estimates the disk space and time that the jobs of one resharding request need in total.

use catalog::job_history::JobRecord;
use catalog::reshard::ReshardLimits;
use rebalance::preflight::job_checks::PreflightReport;
use std::collections::BTreeMap;

/// Copied data is temporarily on disk twice: in the shadow table and in the binary log.
const TIMES_ON_DISK: u64 = 2;
/// Rows and bytes copied and verified per second on a small machine (docs/performance.md).
const USUAL_ROWS_PER_S: u64 = 30_000;
const USUAL_BYTES_PER_S: u64 = 8 << 20;
/// Past jobs with fewer rows are too small to indicate the copy rate.
const MEASURED_ROWS_MIN: u64 = 100_000;

/// Returns notes on the targets' disk space, and obstacles for targets that have too little.
pub(super) fn disk_space(found: &[PreflightReport]) -> (Vec<String>, Vec<String>) {
    let mut needed: BTreeMap<&String, u64> = BTreeMap::new();
    for estimate in found.iter().flat_map(|f| &f.estimates) {
        for (shard, bytes) in &estimate.shares {
            *needed.entry(shard).or_default() += TIMES_ON_DISK * bytes;
        }
    }
    let mut notes = Vec::new();
    let mut obstacles = Vec::new();
    for (shard, bytes) in needed {
        let needs = format!(
            "{shard} needs about {} MiB for shadow tables and their logs",
            bytes.div_ceil(1 << 20)
        );
        match found.iter().find_map(|f| f.free_bytes.get(shard)) {
            Some(free) if *free < bytes => obstacles.push(format!(
                "{needs}, but has {} MiB free: free up space, or move less at a time",
                free >> 20
            )),
            Some(free) => notes.push(format!("{needs}, and has {} MiB free", free >> 20)),
            None => notes.push(format!("{needs}; its free space is unknown")),
        }
    }
    (notes, obstacles)
}

/// Returns a note on the estimated time for backfill and verification, and obstacles for shards whose binlog
/// retention is shorter.
pub(super) fn duration<'r>(
    found: &[PreflightReport],
    limits: &ReshardLimits,
    past: impl IntoIterator<Item = &'r JobRecord>,
) -> (Option<String>, Vec<String>) {
    let Some((seconds, by)) = seconds(found, limits, past) else {
        return (None, Vec::new());
    };
    let time = stats::formatting::span(seconds.max(1));
    let retention = found.iter().flat_map(|f| &f.log_retention_s);
    let too_short = retention.filter(|(_, s)| **s < seconds).map(|(shard, s)| {
        format!(
            "{shard} retains its binary log for {}, but the backfill takes about {time}, so an interruption \
             could force a restart: raise binlog_expire_logs_seconds",
            stats::formatting::span((*s).max(1))
        )
    });
    let obstacles = too_short.collect();
    let note = format!("backfill and verification take about {time} at {by}");
    (Some(note), obstacles)
}

/// Returns the estimated seconds and the basis of the estimate; `None` if nothing is copied.
fn seconds<'r>(
    found: &[PreflightReport],
    limits: &ReshardLimits,
    past: impl IntoIterator<Item = &'r JobRecord>,
) -> Option<(u64, &'static str)> {
    let copied = found
        .iter()
        .flat_map(|f| &f.estimates)
        .filter(|e| !e.shards.is_empty());
    let (rows, bytes) = copied
        .map(|e| (e.rows, e.bytes))
        .reduce(|a, b| (a.0 + b.0, a.1 + b.1))?;
    let rate =
        |r: &JobRecord| (r.rows * 1000).checked_div(r.cutover_at_ms?.checked_sub(r.started_at_ms)?);
    // Use the fastest job: slower ones may have waited for an operator.
    let fastest = past
        .into_iter()
        .filter(|r| r.rows >= MEASURED_ROWS_MIN)
        .filter_map(rate)
        .max();
    let usual = (rows / USUAL_ROWS_PER_S).max(bytes / USUAL_BYTES_PER_S);
    let (seconds, by) = match fastest.filter(|rate| *rate > USUAL_ROWS_PER_S) {
        Some(rate) => (
            usual * USUAL_ROWS_PER_S / rate,
            "the speed of this cluster's fastest resharding job",
        ),
        None => (usual, "the speed of a small machine"),
    };
    let seconds = seconds * 100 / u64::from(limits.work_percent_max.max(1));
    Some(match rows.checked_div(limits.rows_per_second) {
        Some(limited) if limited > seconds => (limited, "the configured rate limit"),
        _ => (seconds, by),
    })
}
