//! Counts the statements of one worker, each where it ends.

use super::Statistics;
use crate::plans::CachedPlan;
use crate::registry::Registry;
use crate::traffic::Admitted;
use catalog::{Catalog, GroupId, PartitionId, ShardId};
use peers::call::DigestsAsked;
use router::plan::partitions::UsedPartitions;
use router::{Local, Plan};
use smallvec::SmallVec;
use stats::audit::AuditEvent;
use stats::trace::TraceContext;
use stats::{
    Digest, DigestSums, DigestTable, Measured, PartitionKey, PartitionLoad, PartitionTable,
};
use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

/// The partitions of one statement in so many are counted, and stand for those of the others.
const PARTITIONS_OF_ONE_IN: u64 = 32;

/// What a worker has counted.
pub(crate) struct Recorder {
    shared: Arc<Statistics>,
    worker: usize,
    digests: RefCell<DigestTable>,
    partitions: RefCell<PartitionTable>,
    /// Chooses the statements whose partitions are counted; never 0.
    dice: Cell<u64>,
    /// A second of the registry's clock, and the slow statements in it.
    slow: Cell<(u64, u64)>,
}

/// A statement that runs, until it is counted.
#[derive(Debug)]
pub(crate) struct Running {
    pub began: Instant,
    pub ended: Option<Instant>,
    pub digest: Option<Rc<Digest>>,
    /// What SHOW STATUS counts it as: itself, and what it runs.
    pub counted: (Option<Rc<str>>, Option<Rc<str>>),
    /// What it is for the audit log.
    pub event: Option<AuditEvent>,
    /// What it is traced as a part of.
    pub trace: Option<TraceContext>,
    /// When a traced one was planned.
    pub planned: Option<Instant>,
    /// The partitions that it used, if they are counted, and whether it may have changed them.
    pub partitions: (UsedPartitions, bool),
    /// Whether it is kept among the slow ones, once it is known to be one.
    pub is_kept: Option<bool>,
    /// How it ran, if it is kept.
    pub plan: Vec<(String, String)>,
    /// What traffic rules count while it runs, once they have let it through.
    pub admitted: Option<Vec<Admitted>>,
}

impl Running {
    /// Notes what it turned out to be. A statement that runs another one counts as that.
    pub(crate) fn is(&mut self, plan: &CachedPlan) {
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

/// What a plan is for the audit log.
fn event_of(plan: &Plan) -> Option<AuditEvent> {
    match plan {
        Plan::Ddl(_) => Some(AuditEvent::Structure),
        Plan::Local(local) => match **local {
            Local::Account(_) => Some(AuditEvent::Account),
            Local::Rule(_) => Some(AuditEvent::Structure),
            Local::Kill { .. } => Some(AuditEvent::Kill),
            _ => None,
        },
        _ => None,
    }
}

/// What is said of a statement whose text could not be read.
const UNKNOWN_TEXT: &str = "(unknown)";

pub(crate) fn digest_text_of(digest: Option<&Digest>) -> String {
    digest.map_or(UNKNOWN_TEXT, |d| &d.text).to_string()
}

pub(crate) fn micros(time: Duration) -> u64 {
    time.as_micros() as u64
}

impl Recorder {
    /// Of worker number `worker`.
    pub(crate) fn new(shared: Arc<Statistics>, worker: usize) -> Self {
        Self {
            digests: RefCell::new(DigestTable::new(shared.digests_bytes())),
            shared,
            worker,
            partitions: RefCell::default(),
            dice: Cell::new(worker as u64 + 1),
            slow: Cell::default(),
        }
    }

    /// Milliseconds since 1970.
    pub(crate) fn now_ms(&self, registry: &Registry) -> u64 {
        self.shared.start_ms.load(Ordering::Relaxed) + registry.now_ms()
    }

    /// The same of another moment.
    pub(crate) fn ms_at(&self, registry: &Registry, moment: Instant) -> u64 {
        self.shared.start_ms.load(Ordering::Relaxed) + registry.ms_at(moment)
    }

    /// The worker's digests.
    pub(crate) fn digests(&self, asked: &DigestsAsked, catalog: &Catalog) -> DigestSums {
        let shard = |n| catalog.shard_name(ShardId(n)).to_string();
        let digests = self.digests.borrow();
        digests.report(asked.order, asked.limit, asked.only, shard)
    }

    /// The worker's partitions.
    pub(crate) fn partitions(&self) -> Vec<(PartitionKey, PartitionLoad)> {
        self.partitions.borrow().all()
    }

    /// Counts a statement that has ended; true if it was slow.
    pub(crate) fn add(&self, running: &Running, m: &Measured<'_>) -> bool {
        self.add_partitions(running, m);
        let digest = running.digest.as_ref().map(|d| d.id);
        let slow = m.total_us >= self.shared.slow.threshold_us(m.user, digest);
        if let Some(totals) = self.shared.totals.get(self.worker) {
            totals.add(m.total_us, m.error.is_some(), slow);
        }
        let mut digests = self.digests.borrow_mut();
        match running
            .digest
            .as_ref()
            .filter(|_| self.shared.config.digests)
        {
            Some(digest) => digests.add(digest, m),
            None => digests.add_other(m),
        }
        slow
    }

    fn add_partitions(&self, running: &Running, m: &Measured<'_>) {
        let (partitions, writes) = &running.partitions;
        if partitions.is_empty() {
            return;
        }
        let key = |(group, partition): &(GroupId, PartitionId)| PartitionKey {
            group: group.0,
            partition: partition.0,
        };
        let keys: SmallVec<[PartitionKey; 4]> = partitions.iter().map(key).collect();
        let rows = m.rows_sent + m.rows_changed;
        let mut table = self.partitions.borrow_mut();
        table.add(&keys, PARTITIONS_OF_ONE_IN, *writes, rows);
    }

    /// True for one statement in [`PARTITIONS_OF_ONE_IN`], by chance: a client that repeats the same few
    /// would otherwise be counted for one of them alone.
    pub(crate) fn counts_partitions(&self) -> bool {
        let mut dice = self.dice.get();
        // Marsaglia's xorshift.
        dice ^= dice << 13;
        dice ^= dice >> 7;
        dice ^= dice << 17;
        self.dice.set(dice);
        self.shared.config.digests && (dice >> 32).is_multiple_of(PARTITIONS_OF_ONE_IN)
    }

    /// True if one more slow statement of this second may be kept.
    pub(crate) fn has_room(&self, now_s: u64) -> bool {
        let (second, n) = self.slow.get();
        let n = if second == now_s { n } else { 0 };
        self.slow.set((now_s, n + 1));
        n < self.shared.slow.per_second_max
    }
}
