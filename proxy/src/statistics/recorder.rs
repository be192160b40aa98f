//! Records the statistics of one worker's statements as they finish.

use super::Statistics;
use super::plan_schedule::PlanStride;
use crate::audited_dml::AuditedDml;
use crate::cached_plan::CachedPlan;
use crate::registry::Registry;
use crate::traffic::Admitted;
use catalog::{Catalog, GroupId, PartitionId, ShardId};
use router::bind::args::Args;
use router::bind::partitions::UsedPartitions;
use router::{Local, Plan};
use smallvec::SmallVec;
use stats::audit::AuditEvent;
use stats::history::{Interval, MINUTE_S};
use stats::top_keys::{KeyLoad, TableKeys, TopKeys};
use stats::trace::TraceContext;
use stats::{Digest, DigestTable, Measurement, PartitionKey, SlowStatement};
use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

/// Partition load is sampled for one in this many statements, and scaled up.
const PARTITION_SAMPLE_RATE: u64 = 32;
/// The keys of a worker's first reads and writes in a minute are all counted, for a light load.
const EXACT_KEYS_MAX: u64 = 1_000;
/// The keys of longer statements are all counted, since one sample would distort the time.
const EXACT_KEYS_US: u64 = 50_000;
/// Their time is divided among this many random picks of their keys.
const TIME_PARTS: u64 = 32;
const KEY_CHARS_MAX: usize = 100;

/// One worker's statement statistics.
pub(crate) struct Recorder {
    shared: Arc<Statistics>,
    worker: usize,
    pub plan_stride: PlanStride,
    digests: RefCell<DigestTable>,
    /// The partition load and the slow statements since the last handover.
    interval: RefCell<Interval>,
    /// The minute of what has been counted since the last handover, since the Unix epoch.
    minute: Cell<Option<u64>>,
    keys: RefCell<TableKeys>,
    reads_in_minute: PeriodCounter,
    writes_in_minute: PeriodCounter,
    /// Random state for partition sampling; never 0.
    rng: Cell<u64>,
    slow_in_second: PeriodCounter,
}

/// Counts the events of the latest period, such as a second.
#[derive(Default)]
struct PeriodCounter {
    period: Cell<u64>,
    events: Cell<u64>,
}

impl PeriodCounter {
    /// Counts an event, and returns the number of earlier ones in its period.
    fn count(&self, period: u64) -> u64 {
        if self.period.replace(period) != period {
            self.events.set(0);
        }
        self.events.replace(self.events.get() + 1)
    }
}

/// The measurements of a running statement, until they are recorded.
#[derive(Debug)]
pub(crate) struct RunningStatement {
    pub began: Instant,
    pub ended: Option<Instant>,
    pub digest: Option<Rc<Digest>>,
    /// The SHOW STATUS counters of the statement itself and of the statement that it executes.
    pub counted: (Option<Rc<str>>, Option<Rc<str>>),
    /// The statement's audit event, if any.
    pub event: Option<AuditEvent>,
    /// Set if the statement, or one that it executes, is audited DML.
    pub audited: Option<Rc<AuditedDml>>,
    /// Number of warnings that the proxy adds to those of the shard.
    pub added_warnings: u16,
    /// The trace that the statement belongs to.
    pub trace: Option<TraceContext>,
    /// When planning finished, for a traced statement.
    pub planned: Option<Instant>,
    /// The partitions used, if the statement is sampled, and whether it may have changed them.
    pub partitions: (UsedPartitions, bool),
    /// Whether the statement goes into the slow log; `None` until it is known to be slow.
    pub is_logged: Option<bool>,
    /// The statement's plan, if it goes into the slow log.
    pub plan: Vec<(String, String)>,
    /// The statement's slots in the traffic rules' concurrency limits, once it is admitted.
    pub admitted: Option<Vec<Admitted>>,
}

impl RunningStatement {
    /// Records the statement's plan. A statement that executes another is counted under that one's digest.
    pub(crate) fn set_plan(&mut self, plan: &CachedPlan) {
        self.digest = Some(plan.digest.clone());
        self.event = event_of(&plan.plan);
        let (itself, runs) = &mut self.counted;
        match itself {
            None => *itself = plan.counted_as.clone(),
            Some(first) => *runs = plan.counted_as.clone().filter(|kind| kind != first),
        }
        if self.trace.is_some() && self.planned.is_none() {
            self.planned = Some(Instant::now());
        }
    }
}

/// Returns the audit event for a plan.
fn event_of(plan: &Plan) -> Option<AuditEvent> {
    match plan {
        Plan::Ddl(_) => Some(AuditEvent::Ddl),
        Plan::Local(local) => match **local {
            Local::Account(_) => Some(AuditEvent::Account),
            Local::Rule(_) => Some(AuditEvent::Ddl),
            Local::Kill { .. } => Some(AuditEvent::Kill),
            _ => None,
        },
        _ => None,
    }
}

/// The digest text of a statement that could not be tokenized.
const UNKNOWN_TEXT: &str = "(unknown)";

pub(crate) fn digest_text_of(digest: Option<&Digest>) -> String {
    digest.map_or(UNKNOWN_TEXT, |d| &d.text).to_string()
}

pub(crate) fn micros(time: Duration) -> u64 {
    time.as_micros() as u64
}

impl Recorder {
    /// Creates the recorder of the worker with this index.
    pub(crate) fn new(shared: Arc<Statistics>, worker: usize) -> Self {
        Self {
            digests: RefCell::new(DigestTable::new(shared.digests_bytes())),
            shared,
            worker,
            plan_stride: PlanStride::default(),
            interval: RefCell::default(),
            minute: Cell::new(None),
            keys: RefCell::default(),
            reads_in_minute: PeriodCounter::default(),
            writes_in_minute: PeriodCounter::default(),
            rng: Cell::new(worker as u64 + 1),
            slow_in_second: PeriodCounter::default(),
        }
    }

    /// Returns the current Unix time in milliseconds.
    pub(crate) fn now_ms(&self, registry: &Registry) -> u64 {
        self.shared.start_ms.load(Ordering::Relaxed) + registry.now_ms()
    }

    /// Converts `moment` to Unix time in milliseconds.
    pub(crate) fn ms_at(&self, registry: &Registry, moment: Instant) -> u64 {
        self.shared.start_ms.load(Ordering::Relaxed) + registry.ms_at(moment)
    }

    /// Hands what has been counted so far to the process.
    pub(crate) fn hand_over(&self, catalog: &Catalog) {
        let Some(minute) = self.minute.take() else {
            return;
        };
        super::lock(&self.shared.keys).add(minute, &self.keys.take());
        let shard = |n| catalog.shard_name(ShardId(n)).to_string();
        let counts = self.digests.borrow_mut().take(shard);
        let mut interval = self.interval.take();
        interval.digests = counts.digests;
        interval.summary.stats = counts.others;
        self.shared.add_batch(minute * MINUTE_S, interval);
    }

    /// Records a finished statement.
    pub(crate) fn add(
        &self,
        running: &RunningStatement,
        measurement: &Measurement<'_>,
        catalog: impl FnOnce() -> Arc<Catalog>,
    ) {
        let minute = Some(measurement.at_ms / (MINUTE_S * 1_000));
        if self.minute.get() != minute {
            self.hand_over(&catalog());
            self.minute.set(minute);
        }
        self.add_partitions(running, measurement);
        if let Some(totals) = self.shared.totals.get(self.worker) {
            totals.add(measurement);
        }
        let mut digests = self.digests.borrow_mut();
        match running.digest.as_ref() {
            Some(digest) => digests.add(digest, measurement),
            None => digests.add_other(measurement),
        }
    }

    /// Logs the statement that was added last, which is slow.
    pub(crate) fn log_slow(&self, statement: SlowStatement) {
        let numbered = self.shared.log_slow(statement);
        self.interval.borrow_mut().add_slow((*numbered).clone());
    }

    fn add_partitions(&self, running: &RunningStatement, measurement: &Measurement<'_>) {
        let (partitions, writes) = &running.partitions;
        if partitions.is_empty() {
            return;
        }
        let key = |(group, partition): &(GroupId, PartitionId)| PartitionKey {
            group: group.0,
            partition: partition.0,
        };
        let keys: SmallVec<[PartitionKey; 4]> = partitions.iter().map(key).collect();
        let rows = measurement.rows_sent + measurement.rows_changed;
        let table = &mut self.interval.borrow_mut().partitions;
        table.add(&keys, PARTITION_SAMPLE_RATE, *writes, rows);
    }

    /// Returns how many statements the keys of this one stand for; `None` if they are not counted.
    pub(crate) fn key_weight(&self, writes: bool, is_sampled: bool, us: u64) -> Option<u64> {
        let seen = if writes {
            &self.writes_in_minute
        } else {
            &self.reads_in_minute
        };
        let minute = self.minute.get().unwrap_or(seen.period.get());
        let is_exact = seen.count(minute) < EXACT_KEYS_MAX || us >= EXACT_KEYS_US;
        let counts = (is_exact || is_sampled) && self.shared.slow.samples_per_second_max.get() > 0;
        counts.then_some(if is_exact { 1 } else { PARTITION_SAMPLE_RATE })
    }

    /// Counts the sharding keys of a sample that stands for several `statements`.
    pub(crate) fn add_keys(&self, plan: &CachedPlan, args: &Args<'_>, statements: u64, us: u64) {
        let parts = if us < EXACT_KEYS_US { 1 } else { TIME_PARTS };
        self.add_key(plan, args, statements, us * statements / parts);
        for _ in 1..parts {
            self.add_key(plan, args, 0, us * statements / parts);
        }
    }

    fn add_key(&self, plan: &CachedPlan, args: &Args<'_>, statements: u64, time_us: u64) {
        let random = self.random() as u32 as usize;
        plan.plan.sample_keys(args, random, |table, key| {
            let Some(sharding) = table.sharding() else {
                return;
            };
            let key = key.map(|key| KeyLoad {
                value: stats::formatting::shorten(&key.text, KEY_CHARS_MAX),
                slot: key.slot,
                shard: key.shard.0,
                samples: statements.min(1),
                statements,
                time_us,
                digests: [plan.digest.id].into(),
            });
            let sample = TopKeys {
                statements,
                time_us,
                shards: key.iter().map(|key| (key.shard, statements)).collect(),
                keys: Vec::from_iter(key),
            };
            let name = TableKeys::name(sharding.group.id.0, &table.name);
            self.keys
                .borrow_mut()
                .add(name, plan.plan.writes(), &sample);
        });
    }

    /// Returns true for a random one in [`PARTITION_SAMPLE_RATE`] statements. A fixed stride could always
    /// pick the same statement of a client that repeats a short sequence.
    pub(crate) fn counts_partitions(&self) -> bool {
        (self.random() >> 32).is_multiple_of(PARTITION_SAMPLE_RATE)
    }

    fn random(&self) -> u64 {
        let mut rng = self.rng.get();
        // Marsaglia's xorshift.
        rng ^= rng << 13;
        rng ^= rng >> 7;
        rng ^= rng << 17;
        self.rng.set(rng);
        rng
    }

    /// Returns true if the slow log's rate limit allows another statement in this second.
    pub(crate) fn has_room(&self, now_s: u64) -> bool {
        self.slow_in_second.count(now_s) < self.shared.slow.per_second_max.get()
    }
}
