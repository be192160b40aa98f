//! How far a job is, for people: noted with the metadata service now and then, so that every proxy can say
//! it.

use crate::Trouble;
use crate::copy::Shared;
use crate::cutover::Lanes;
use crate::follow::Changes;
use crate::job::now_ms;
use crate::names::Copy;
use catalog::reshard::TableProgress;
use catalog::{Change, JobId, ReshardProgress, ShardId};
use meta_client::MetaService;
use schema::size::of_table;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// How often it is noted.
const EVERY: Duration = Duration::from_millis(500);
/// How often it is noted while nothing changes.
const SAME_EVERY: Duration = Duration::from_secs(30);

/// Collects it.
pub(crate) struct Reporter {
    meta: Arc<dyn MetaService>,
    job: JobId,
    now: RefCell<ReshardProgress>,
    /// When it was last noted, and the rows that were copied then.
    noted: RefCell<(Instant, u64)>,
    totals: RefCell<BTreeMap<usize, u64>>,
    /// As it was last noted, and when.
    last: RefCell<ReshardProgress>,
    said: Cell<Instant>,
    /// Since when transactions that use the tables keep them from switching.
    kept_since: Cell<Option<Instant>>,
}

impl Reporter {
    pub(crate) fn new(meta: Arc<dyn MetaService>, job: JobId) -> Self {
        Self {
            meta,
            job,
            now: RefCell::default(),
            noted: RefCell::new((Instant::now(), 0)),
            totals: RefCell::default(),
            last: RefCell::default(),
            said: Cell::new(Instant::now()),
            kept_since: Cell::default(),
        }
    }

    /// Restores the figures that a previous driver of the job reported.
    pub(crate) async fn restore(&self) {
        let state = self.meta.state().await;
        if let Some(stored) = state.as_ref().ok().and_then(|s| s.reshards.get(&self.job)) {
            let mut now = self.now.borrow_mut();
            now.tables.clone_from(&stored.tables);
            now.pause_ms = stored.pause_ms;
        }
    }

    /// A transaction has kept the tables from switching.
    pub(crate) fn is_kept_waiting(&self) {
        let since = self.kept_since.get().unwrap_or_else(Instant::now);
        self.kept_since.set(Some(since));
    }

    /// How long ago one did so first.
    pub(crate) fn kept_waiting_for(&self) -> Option<Duration> {
        self.kept_since.get().map(|since| since.elapsed())
    }

    pub(crate) fn stage(&self, stage: &str) {
        self.now.borrow_mut().stage = stage.to_string();
    }

    /// Notes at once what it is doing.
    pub(crate) async fn say(&self, stage: &str) {
        self.stage(stage);
        self.note().await;
    }

    /// The work begins, or goes on after trouble or a switch.
    pub(crate) async fn begin(&self, has_switched: bool) {
        self.now.borrow_mut().trouble.clear();
        match has_switched {
            true => self.say("done; opening the way back").await,
            false => self.say("preparing").await,
        }
    }

    pub(crate) fn compared(&self, table: usize, stretches: u64) {
        if let Some(t) = self.now.borrow_mut().tables.get_mut(table) {
            t.compared = (stretches * 5_000).min(t.copied.max(t.total));
        }
    }

    pub(crate) fn switched(&self, waited: Duration) {
        let mut now = self.now.borrow_mut();
        self.kept_since.set(None);
        now.pause_ms = Some(waited.as_millis() as u64);
        now.trouble.clear();
    }

    pub(crate) fn gave_up(&self, why: &Trouble) {
        let mut now = self.now.borrow_mut();
        now.attempts_given_up += 1;
        now.trouble = why.to_string();
    }

    /// Connections were ended for the switch.
    pub(crate) fn ended_transactions(&self, how_many: u32) {
        self.now.borrow_mut().transactions_ended += how_many;
    }

    /// Says what keeps the job from going on.
    pub(crate) async fn trouble(&self, why: &Trouble) {
        self.now.borrow_mut().trouble = why.to_string();
        self.note().await;
    }

    /// Notes what has changed; now and then also that nothing has.
    async fn note(&self) {
        let mut progress = self.now.borrow().clone();
        let last = self.last.replace(progress.clone());
        if last == progress && self.said.get().elapsed() < SAME_EVERY {
            return;
        }
        self.said.set(Instant::now());
        progress.at_ms = now_ms();
        let job = self.job;
        let note = Change::NoteReshard { job, progress };
        if let Err(error) = self.meta.submit("redistribution", note, None).await {
            tracing::debug!(%error, "the progress of a redistribution is not noted");
        }
    }

    /// Adds up what the lanes have done, and notes it if it is time.
    pub(crate) async fn lanes(
        &self,
        shared: &Shared,
        lanes: &Lanes,
        changes: &BTreeMap<ShardId, Rc<Changes>>,
    ) {
        let (last, before) = *self.noted.borrow();
        let mut copied = BTreeMap::<usize, u64>::new();
        for lane in lanes.values() {
            for (n, (rows, _)) in &*lane.tables.borrow() {
                *copied.entry(*n).or_default() += rows;
            }
        }
        let all: u64 = copied.values().sum();
        // The final count is never skipped: cutover may follow within the interval.
        let is_final = all != before && lanes.values().all(|lane| lane.is_copied());
        if last.elapsed() < EVERY && !is_final {
            return;
        }
        // The rollback window has no backfill, and keeps the row counts from before cutover.
        if shared.place.serving == Copy::Old || self.now.borrow().tables.is_empty() {
            self.count_rows(shared, lanes).await;
            let (mut now, totals) = (self.now.borrow_mut(), self.totals.borrow());
            let known = std::mem::take(&mut now.tables);
            let tables = shared.tables.iter().enumerate().map(|(n, t)| {
                let copied = copied.get(&n).copied().unwrap_or(0);
                TableProgress {
                    name: t.name.to_string(),
                    copied,
                    total: totals.get(&n).copied().unwrap_or(0).max(copied),
                    compared: known.get(n).map_or(0, |t| t.compared),
                }
            });
            now.tables = tables.collect();
        }
        {
            let mut now = self.now.borrow_mut();
            let millis = last.elapsed().as_millis().max(1) as u64;
            now.rows_per_second = all.saturating_sub(before) * 1000 / millis;
            now.lag_ms = changes.values().map(|c| c.lag_ms()).max().unwrap_or(0);
        }
        self.noted.replace((Instant::now(), all));
        self.note().await;
    }

    /// About how many rows there are, as the servers guess; asked once.
    async fn count_rows(&self, shared: &Shared, lanes: &Lanes) {
        if !self.totals.borrow().is_empty() {
            return;
        }
        let mut totals = BTreeMap::new();
        for source in lanes.keys() {
            let Ok(mut conn) = shared.servers.plain(*source).await else {
                continue;
            };
            for (n, table) in shared.tables.iter().enumerate() {
                if !table.sources.contains(source) {
                    continue;
                }
                let size = of_table(&mut conn, &table.name).await.ok().flatten();
                let rows = size.map(|s| s.rows);
                *totals.entry(n).or_default() += rows.unwrap_or(0);
            }
        }
        self.totals.replace(totals);
    }
}
