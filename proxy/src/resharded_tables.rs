//! Tracks the tables that are being or have been resharded or altered, and which statements they affect.

use crate::catalog_diff::changed_tables;
use catalog::reshard::named_locks;
use catalog::{Catalog, Job, JobId, Reshard, Table, TableName, Tables};
use router::IdentifierSet;
use router::analyze::views::Views;
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// How much longer than `online_ddl_pause_ms_max` statements wait for an ALTER TABLE whose proxy may be gone.
const ALTER_GRACE: Duration = Duration::from_secs(4);
/// How long an altered table is tracked after its job, so that its undo logs are restored before use.
const ALTERED_FOR: Duration = Duration::from_secs(60);

/// A table that is being or has been resharded.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ReshardedTable {
    /// The table's qualified name.
    pub name: Rc<str>,
    /// The resharding or ALTER TABLE job in progress, if any. All tables of a job are cut over together.
    pub job: Option<JobId>,
    pub buffering: Buffering,
}

/// Whether only sessions with a claim on the job's tables may use a table.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Buffering {
    Off,
    /// Until the catalog says otherwise: the table may be renamed on some shards.
    Cutover,
    /// At most until this time. An ALTER TABLE is safe without it, but statements can then get errors.
    Alter(Instant),
    /// Until this DDL job has ended, or is in the change stream.
    Hold(JobId),
}

impl ReshardedTable {
    pub(crate) fn is_buffering(&self) -> bool {
        match self.buffering {
            Buffering::Off => false,
            Buffering::Cutover | Buffering::Hold(_) => true,
            Buffering::Alter(until) => Instant::now() < until,
        }
    }
}

/// The resharding state of the tables that a statement uses.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ReshardState {
    pub tables: Vec<ReshardedTable>,
    /// The epoch of the latest cutover. Older transactions would see the incomplete shadow table in their
    /// snapshot.
    pub cutover_epoch: u64,
}

impl ReshardState {
    /// Returns true if statements on any of the tables are being buffered.
    pub(crate) fn is_buffering(&self) -> bool {
        self.tables.iter().any(ReshardedTable::is_buffering)
    }

    /// Returns a table name for an error message, preferring a table that is being buffered.
    pub(crate) fn table(&self) -> String {
        let buffering = self.tables.iter().find(|t| t.is_buffering());
        let any = buffering.or(self.tables.first());
        any.map_or(String::new(), |t| t.name.to_string())
    }
}

/// Returns the state of the writes that DDL jobs hold. No claim lets them pass.
fn held_writes(catalog: &Catalog) -> Vec<(Vec<TableName>, ReshardState)> {
    let state_of = |job: &Job| {
        let table = ReshardedTable {
            name: job.objects.first()?.to_string().into(),
            job: None,
            buffering: Buffering::Hold(job.id),
        };
        let state = ReshardState {
            tables: vec![table],
            cutover_epoch: 0,
        };
        Some((job.streamed()?.held.clone(), state))
    };
    // A hold for the sake of a statement in the change stream ends with the stream.
    let applies = |job: &&Job| {
        catalog.is_streaming() || job.plan_state().is_none_or(|state| state.plan.holds_writes)
    };
    let jobs = catalog.jobs.values().filter(applies);
    jobs.filter_map(state_of).collect()
}

/// Buffers named-lock statements while the shard that holds named locks is being removed. Otherwise two
/// sessions could get the same lock on different shards.
fn named_lock_state(catalog: &Catalog) -> Option<(Vec<TableName>, ReshardState)> {
    let lock_shard = catalog.named_lock_shard()?;
    let leaves = |r: &Reshard| r.phase.is_buffering() && r.spec.leaves.contains(&lock_shard);
    let (job, _) = catalog.reshards.iter().find(|(_, r)| leaves(r))?;
    let locks = ReshardedTable {
        name: "the named-lock shard".into(),
        job: Some(*job),
        buffering: Buffering::Cutover,
    };
    let state = ReshardState {
        tables: vec![locks],
        cutover_epoch: 0,
    };
    Some((named_locks().collect(), state))
}

/// Returns the jobs that may buffer statements on a table, each with its current state.
fn jobs_on(
    catalog: &Catalog,
    name: &TableName,
    expiries: &BTreeMap<JobId, Instant>,
) -> Vec<(Option<JobId>, Buffering)> {
    let reshards = catalog.reshards.iter().filter(|(_, r)| r.moves(name));
    let cutover = |r: &Reshard| r.phase.is_buffering().then_some(Buffering::Cutover);
    let reshards = reshards.map(|(id, r)| (Some(*id), cutover(r).unwrap_or(Buffering::Off)));
    let alters = catalog
        .jobs
        .values()
        .filter(|job| job.staged_tables().any(|t| t == name));
    let alters = alters.map(|job| match expiries.get(&job.id) {
        Some(until) => (Some(job.id), Buffering::Alter(*until)),
        None => (Some(job.id), Buffering::Off),
    });
    reshards.chain(alters).collect()
}

/// Returns the tables that are `altered`, or are being or have been resharded.
fn tracked_tables<'c>(
    catalog: &'c Catalog,
    altered: &BTreeMap<TableName, Instant>,
) -> Vec<&'c Arc<Table>> {
    let moving = catalog.reshards.values().flat_map(|job| &job.spec.tables);
    let mut names = BTreeSet::from_iter(altered.keys());
    names.extend(moving.map(|table| &table.name));
    if !catalog.moved.is_empty() {
        let moved = catalog
            .tables
            .values()
            .filter(|table| catalog.moved.contains_key(&table.id));
        names.extend(moved.map(|table| &table.name));
    }
    Vec::from_iter(
        names
            .into_iter()
            .filter_map(|name| catalog.tables.get(name)),
    )
}

/// The views of one version of the catalog's tables.
#[derive(Debug, Default)]
struct ViewCache {
    tables: Arc<Tables>,
    views: Views,
}

impl ViewCache {
    /// Returns the views of `catalog`, and parses only those that have changed.
    fn follow(&mut self, catalog: &Catalog) -> &Views {
        for name in changed_tables(&self.tables, &catalog.tables) {
            self.views.update(catalog, name);
        }
        self.tables = catalog.tables.clone();
        &self.views
    }
}

/// The resharded tables of one catalog, with the views over them.
#[derive(Debug, Default)]
pub(crate) struct ReshardedTables {
    pub epoch: u64,
    all: Vec<(Vec<TableName>, ReshardState)>,
    /// Applies only to statements that may write.
    held: Vec<(Vec<TableName>, ReshardState)>,
    /// Shared with the sets of later catalogs.
    views: Rc<RefCell<ViewCache>>,
    /// The tables of current and recent ALTER TABLE jobs, with the last time that the job was seen.
    altered: BTreeMap<TableName, Instant>,
    /// When the buffering of each ALTER TABLE job expires.
    expiries: BTreeMap<JobId, Instant>,
}

impl ReshardedTables {
    /// Builds the set for a newer catalog.
    pub(crate) fn next(&self, catalog: &Catalog) -> ReshardedTables {
        let epoch = catalog.epoch;
        let now = Instant::now();
        let mut altered = self.altered.clone();
        altered.retain(|name, seen| now - *seen < ALTERED_FOR && catalog.tables.contains_key(name));
        let staged = catalog.jobs.values().flat_map(Job::staged_tables);
        altered.extend(staged.map(|name| (name.clone(), now)));
        if catalog.reshards.is_empty() && catalog.moved.is_empty() && altered.is_empty() {
            return ReshardedTables {
                epoch,
                views: self.views.clone(),
                ..ReshardedTables::default()
            };
        }
        let mut cache = self.views.borrow_mut();
        let views = cache.follow(catalog);
        let pause = Duration::from_millis(catalog.integer_setting("online_ddl_pause_ms_max"));
        let expiry = |id| {
            self.expiries
                .get(id)
                .copied()
                .unwrap_or(now + pause + ALTER_GRACE)
        };
        let buffering = catalog.jobs.iter().filter(|(_, job)| job.is_buffering());
        let expiries: BTreeMap<_, _> = buffering.map(|(id, _)| (*id, expiry(id))).collect();
        let mut all = Vec::new();
        for table in tracked_tables(catalog, &altered) {
            let arrived = catalog.moved.get(&table.id).copied();
            let mut jobs = jobs_on(catalog, &table.name, &expiries);
            if jobs.is_empty() {
                jobs.push((None, Buffering::Off));
            }
            let mut names = vec![table.name.clone()];
            names.extend(views.over(&names));
            let name: Rc<str> = table.name.to_string().into();
            let entry = |(job, buffering)| ReshardedTable {
                name: name.clone(),
                job,
                buffering,
            };
            let state = ReshardState {
                tables: jobs.into_iter().map(entry).collect(),
                cutover_epoch: arrived.unwrap_or(0),
            };
            all.push((names, state));
        }
        all.extend(named_lock_state(catalog));
        ReshardedTables {
            epoch,
            all,
            held: held_writes(catalog),
            views: self.views.clone(),
            altered,
            expiries,
        }
    }

    /// Returns the combined resharding state of all tables that a statement may reference.
    pub(crate) fn state_for(
        &self,
        mentions: &IdentifierSet,
        may_write: bool,
    ) -> Option<ReshardState> {
        let is_referenced = |(names, _): &&(Vec<TableName>, ReshardState)| {
            names.iter().any(|n| mentions.may_reference(n))
        };
        let all = self
            .all
            .iter()
            .chain(self.held.iter().filter(|_| may_write))
            .filter(is_referenced)
            .map(|(_, state)| state);
        all.cloned().reduce(|a, b| ReshardState {
            tables: [a.tables, b.tables].concat(),
            cutover_epoch: a.cutover_epoch.max(b.cutover_epoch),
        })
    }
}
