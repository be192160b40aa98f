//! Holds chunks back in favor of applications. It only ever waits, and never fails.

mod load_probe;
mod rate_limit;
mod replica_lag;

use crate::{BulkPart, BulkPass, ClusterShards};
use catalog::ShardId;
use catalog::reshard::ReshardLimits;
use load_probe::LoadProbe;
use meta_client::clock::now_ms;
use rate_limit::{StreamLimiter, StreamPermit, rest_time};
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};
use tokio::sync::Notify;

/// How often the servers are probed.
const PROBE_INTERVAL: Duration = Duration::from_millis(500);
/// How long probing goes on after a part last asked for its turn.
const PROBE_LINGER: Duration = Duration::from_secs(5);
/// The rows that are processed before the first probe, so that work on a small table never waits.
const UNPROBED_ROWS_MAX: u64 = 5_000;
/// The longest pause before a part asks again.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Returns the reason if a job's limits currently allow no work.
pub fn pause_reason(limits: &ReshardLimits) -> Option<String> {
    if limits.paused {
        return Some("paused".to_string());
    }
    let is_outside_window = !limits.between.contains(now_ms());
    is_outside_window.then(|| format!("waiting until {} UTC", limits.between.from()))
}

/// What the latest probe has found.
#[derive(Default)]
enum Load {
    #[default]
    Unknown,
    Bearable,
    /// Holds the reason.
    Excessive(String),
}

/// The latest chunk of a pass on a shard.
struct LastChunk {
    rows: u64,
    took: Duration,
    ended_at: Instant,
}

/// Whether a part may process a chunk.
pub(crate) enum Turn<'t> {
    Now(StreamPermit<'t>),
    AskAgainAfter(Duration),
}

#[derive(Default)]
pub(crate) struct Throttle {
    pub limits: RefCell<ReshardLimits>,
    load: RefCell<Load>,
    asked_at: Cell<Option<Instant>>,
    is_asked: Notify,
    streams: StreamLimiter,
    last_chunks: RefCell<BTreeMap<(BulkPass, ShardId), LastChunk>>,
}

impl Throttle {
    /// Probes the servers while parts ask for their turn. Never returns.
    pub(crate) async fn watch(&self, shards: ClusterShards, watched: Vec<ShardId>) {
        loop {
            self.is_asked.notified().await;
            let mut probes = Vec::from_iter(watched.iter().map(|id| LoadProbe::new(&shards, *id)));
            while self
                .asked_at
                .get()
                .is_some_and(|at| at.elapsed() < PROBE_LINGER)
            {
                let limits = self.limits.borrow().clone();
                let each = probes.iter_mut().map(|probe| probe.find_overload(&limits));
                let found = futures_util::future::join_all(each).await;
                let reason = found.into_iter().flatten().next();
                self.load
                    .replace(reason.map_or(Load::Bearable, Load::Excessive));
                tokio::time::sleep(PROBE_INTERVAL).await;
            }
            self.load.take();
        }
    }

    pub(crate) fn keep_probing(&self) {
        self.asked_at.set(Some(Instant::now()));
        self.is_asked.notify_one();
    }

    /// Returns why the servers cannot take more work, if they cannot.
    pub(crate) fn overload(&self) -> Option<String> {
        match &*self.load.borrow() {
            Load::Excessive(reason) => Some(reason.clone()),
            Load::Unknown | Load::Bearable => None,
        }
    }

    /// Asks for a part's turn, after the engine has processed `processed_rows` in all.
    pub(crate) fn turn(&self, part: &BulkPart, processed_rows: u64) -> Turn<'_> {
        let limits = self.limits.borrow();
        if pause_reason(&limits).is_some() {
            return Turn::AskAgainAfter(POLL_INTERVAL);
        }
        if processed_rows >= UNPROBED_ROWS_MAX {
            self.keep_probing();
            if !matches!(*self.load.borrow(), Load::Bearable) {
                return Turn::AskAgainAfter(POLL_INTERVAL);
            }
        }
        let rest = self.rest_left(part, &limits);
        if !rest.is_zero() {
            return Turn::AskAgainAfter(rest.min(POLL_INTERVAL));
        }
        let permit = self.streams.begin(limits.streams_max);
        permit.map_or(Turn::AskAgainAfter(POLL_INTERVAL), Turn::Now)
    }

    /// Uses the current limits, so that lifting one ends the rest early.
    fn rest_left(&self, part: &BulkPart, limits: &ReshardLimits) -> Duration {
        let last_chunks = self.last_chunks.borrow();
        let Some(last) = last_chunks.get(&(part.id.pass, part.shard)) else {
            return Duration::ZERO;
        };
        let rows_per_second = match part.id.pass {
            BulkPass::Backfill => limits.rows_per_second,
            _ => 0,
        };
        let rest = rest_time(
            last.rows,
            last.took,
            rows_per_second,
            limits.work_percent_max,
        );
        rest.saturating_sub(last.ended_at.elapsed())
    }

    pub(crate) fn record_chunk(&self, part: &BulkPart, rows: u64, took: Duration) {
        let last = LastChunk {
            rows,
            took,
            ended_at: Instant::now(),
        };
        let mut last_chunks = self.last_chunks.borrow_mut();
        last_chunks.insert((part.id.pass, part.shard), last);
    }

    /// A lower work percentage uses smaller chunks: statements can be delayed for the duration of one.
    pub(crate) fn chunk_rows(&self, rows_max: u32) -> u32 {
        rows_max * u32::from(self.limits.borrow().work_percent_max.clamp(5, 100)) / 100
    }
}
