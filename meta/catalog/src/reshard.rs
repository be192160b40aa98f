//! Online redistribution: tables whose rows are on their way to other shards.
//!
//! The new copies of the tables are filled beside the old ones and follow their changes; a switch takes the
//! old ones away and puts the new ones in their place. Afterwards the old ones follow, so that the way back
//! stays open. What is written here is what must survive the process that does the work; how far the rows
//! are, it notes on the shards, and for people in a [`ReshardProgress`].

mod leave;

pub use leave::{claims_on, named_locks};

use crate::command::Rejected;
use crate::day_window::DayWindow;
use crate::guest::Translation;
use crate::job::JobId;
use crate::model::{AutoIncrement, Catalog, GroupId, Placement, ShardId, Table, TableName};
use crate::record::{PlacementRecord, TableRecord};
use crate::shard::Shard;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// A table, where its rows were and where they go.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Moved {
    /// Its name.
    pub name: TableName,
    /// Its placement before.
    pub before: PlacementRecord,
    /// Its placement afterwards.
    pub after: PlacementRecord,
    /// Its AUTO_INCREMENT column afterwards, if ids come from the metadata service then.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub auto_increment: Option<AutoIncrement>,
    /// The same before, for the way back.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub auto_increment_before: Option<AutoIncrement>,
    /// Of a table that comes from a guest, or goes to one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub translation: Option<Arc<Translation>>,
}

impl Moved {
    /// A table that is to have this placement, and ids from the metadata service for this column.
    pub fn new(table: &Table, after: Placement, auto_increment: Option<AutoIncrement>) -> Moved {
        let changed = Table {
            placement: after,
            ..table.clone()
        };
        let mut after = TableRecord::from(&changed).placement;
        if let PlacementRecord::Sharded(s) = &mut after {
            // The group that is placed alike, or a new one.
            s.group = GroupId(0);
        }
        Moved {
            name: table.name.clone(),
            before: TableRecord::from(table).placement,
            after,
            auto_increment,
            auto_increment_before: table.auto_increment.clone(),
            translation: None,
        }
    }

    /// True if every shard has a part in it: one that comes later would lack something.
    fn is_of_every_shard(&self) -> bool {
        use PlacementRecord::{Reference, Sharded};
        match (&self.before, &self.after) {
            (Reference, _) | (_, Reference) => true,
            (Sharded(b), Sharded(a)) => b.key != a.key,
            (Sharded(_), _) | (_, Sharded(_)) => true,
            _ => false,
        }
    }
}

/// What is asked for.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewReshard {
    /// What was asked, for people.
    pub text: String,
    /// The tables; those of a group go together.
    pub tables: Vec<Moved>,
    /// Shards that get copies of these reference tables, and are used afterwards.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub joins: Vec<ShardId>,
    /// Shards that leave the cluster: nothing is there but copies of these reference tables.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub leaves: Vec<ShardId>,
    /// How far it is to go by itself.
    pub goal: Goal,
    /// How fast, and how patiently.
    pub limits: ReshardLimits,
}

impl NewReshard {
    /// Tables stay where they are, and there are other shards afterwards: it has no way back.
    fn changes_shards(&self) -> bool {
        !self.joins.is_empty() || !self.leaves.is_empty()
    }
}

/// How far a redistribution is to go.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Goal {
    /// Up to where it could switch.
    Ready,
    /// The new copies serve.
    Switched,
    /// The old ones serve again.
    SwitchedBack,
    /// What does not serve is dropped, and the job is over.
    Ended,
}

/// How fast, and how patiently.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReshardLimits {
    /// No rows are copied, and no tables switched; changes are still followed.
    pub paused: bool,
    /// Rows copied in a second at most; 0 is no limit.
    pub rows_per_second: u64,
    /// Statements running on a source or target above which copying waits; 0 is no limit.
    pub threads_running_max: u32,
    /// Seconds that a replica of a source or target may be behind before copying waits; 0 is no limit.
    #[serde(default = "replica_lag_s_max")]
    pub replica_lag_s_max: u32,
    /// Milliseconds that a small commit may take on a source or target before copying waits; 0 is no limit.
    #[serde(default = "commit_ms_max")]
    pub commit_ms_max: u32,
    /// Part of the time, in percent, in which rows are copied: between two stretches is a rest. 1 to 100.
    #[serde(default = "work_percent_max")]
    pub work_percent_max: u8,
    /// Shards that rows are copied from at the same time; 0 is no limit.
    #[serde(default)]
    pub streams_max: u16,
    /// Longest time that statements on the tables wait for one attempt to switch.
    pub pause_ms_max: u32,
    /// The old copies follow for so long after the switch; then they are dropped.
    pub way_back_s: u64,
    /// A transaction that has used one of the tables may keep the switch waiting for so long; then its
    /// connection is ended. 0 is no limit.
    #[serde(default)]
    pub transaction_s_max: u32,
    /// Rows are copied, and tables switched, in this part of the day; changes are followed all the time.
    #[serde(default, skip_serializing_if = "DayWindow::is_always")]
    pub between: DayWindow,
}

/// A replica that applications read from should not be further behind than this.
fn replica_lag_s_max() -> u32 {
    10
}

/// A disk on which a commit takes this long has more to do than it can.
fn commit_ms_max() -> u32 {
    1_000
}

fn work_percent_max() -> u8 {
    100
}

impl Default for ReshardLimits {
    fn default() -> Self {
        Self {
            paused: false,
            rows_per_second: 0,
            threads_running_max: 64,
            replica_lag_s_max: replica_lag_s_max(),
            commit_ms_max: commit_ms_max(),
            work_percent_max: work_percent_max(),
            streams_max: 0,
            pause_ms_max: 1_000,
            way_back_s: 24 * 3600,
            transaction_s_max: 0,
            between: DayWindow::default(),
        }
    }
}

/// Which tables serve, and what is done to the others.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ReshardPhase {
    /// The old ones serve; the new ones are filled, and follow.
    Copying,
    /// The old ones serve, and no statement may use them until the switch is made or given up.
    Held,
    /// The new ones serve since then, by milliseconds since 1970; the old ones follow.
    Switched(u64),
    /// The new ones serve, and no statement may use them until the switch back is made or given up.
    HeldBack(u64),
    /// The new ones serve if true, the old ones otherwise; the others are being dropped.
    Ending(bool),
}

impl ReshardPhase {
    /// One word for it.
    pub fn name(self) -> &'static str {
        match self {
            ReshardPhase::Copying => "copying",
            ReshardPhase::Held => "held",
            ReshardPhase::Switched(_) => "switched",
            ReshardPhase::HeldBack(_) => "held_back",
            ReshardPhase::Ending(_) => "ending",
        }
    }

    /// Statements on the tables wait.
    pub fn is_held(self) -> bool {
        matches!(self, ReshardPhase::Held | ReshardPhase::HeldBack(_))
    }

    /// The new ones serve.
    pub fn is_switched(self) -> bool {
        use ReshardPhase::*;
        matches!(self, Switched(_) | HeldBack(_) | Ending(true))
    }
}

/// A redistribution on its way.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reshard {
    /// What was asked for.
    pub asked: NewReshard,
    /// How far it is.
    pub phase: ReshardPhase,
    /// The incarnation of the proxy that does the work; 0 before the first one has taken it.
    pub driver: u64,
    /// The catalog's epoch when it began: transactions that are older may use the tables unnoticed.
    pub since: u64,
}

/// A step of a redistribution.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReshardStep {
    /// A proxy takes the work over from the one that had it.
    Drive {
        /// The incarnation.
        by: u64,
        /// The one that it thinks has it.
        instead_of: u64,
    },
    /// Statements on the tables wait from now on.
    Hold,
    /// They go on; nothing has changed.
    Release,
    /// The others serve from now on.
    Switch {
        /// Milliseconds since 1970.
        at_ms: u64,
    },
    /// What does not serve is dropped from now on.
    End,
    /// It is dropped: the job is over.
    Forget,
    /// Another goal.
    Aim(Goal),
    /// Other limits.
    Limit(ReshardLimits),
}

impl ReshardStep {
    /// The step for the audit; `None` for those without a consequence.
    pub(crate) fn audit_text(&self, job: JobId) -> Option<String> {
        let what = match self {
            ReshardStep::Hold | ReshardStep::Forget => return None,
            ReshardStep::Release => "has given up an attempt to switch".to_string(),
            ReshardStep::Drive { by, .. } => format!("is driven by incarnation {by}"),
            ReshardStep::Switch { .. } => "has switched the tables".to_string(),
            ReshardStep::End => "drops what does not serve".to_string(),
            ReshardStep::Aim(goal) => match goal {
                Goal::Ready => "prepares, and waits for the order to switch".to_string(),
                Goal::Switched => "is to switch".to_string(),
                Goal::SwitchedBack => "is to switch back".to_string(),
                Goal::Ended => "is to end".to_string(),
            },
            ReshardStep::Limit(l) if l.paused => "is paused".to_string(),
            ReshardStep::Limit(_) => "runs with other limits".to_string(),
        };
        Some(format!("redistribution {} {what}", job.0))
    }
}

/// How far the rows are: for people, and lost without harm.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ReshardProgress {
    /// What it is doing.
    pub stage: String,
    /// Rows copied so far, by table.
    pub tables: Vec<TableProgress>,
    /// Rows copied in the last seconds, by second.
    pub rows_per_second: u64,
    /// How old the last change is that the copies do not have yet.
    pub lag_ms: u64,
    /// For how long statements waited for the switch.
    pub pause_ms: Option<u64>,
    /// Attempts to switch that were given up.
    pub attempts_given_up: u32,
    /// Connections that were ended because their transactions kept it waiting.
    pub transactions_ended: u32,
    /// What stands in the way, or went wrong last.
    pub trouble: String,
    /// When this was noted, in milliseconds since 1970.
    pub at_ms: u64,
}

/// How far one table is.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TableProgress {
    /// Its name.
    pub name: String,
    /// Rows copied so far.
    pub copied: u64,
    /// About how many there are.
    pub total: u64,
    /// Rows compared so far.
    pub compared: u64,
}

impl Reshard {
    /// True if the job is about the table.
    pub fn moves(&self, table: &TableName) -> bool {
        self.asked.tables.iter().any(|t| t.name == *table)
    }
}

impl Catalog {
    pub(crate) fn start_reshard(&mut self, new: &NewReshard) -> Result<(), Rejected> {
        let names: Vec<TableName> = new.tables.iter().map(|t| t.name.clone()).collect();
        if names.is_empty() && new.leaves.is_empty() {
            return Err(Rejected::Invalid("there is nothing to move".to_string()));
        }
        self.check_free(&names)?;
        self.check_all_stay()?;
        new.leaves.iter().try_for_each(|s| self.check_leaves(*s))?;
        for t in &new.tables {
            let known = self.tables.get(&t.name);
            let known = known.ok_or_else(|| Rejected::Missing(format!("table {}", t.name)))?;
            if TableRecord::from(&**known).placement != t.before {
                let why = format!("{} is placed otherwise by now", t.name);
                return Err(Rejected::Invalid(why));
            }
            // What cannot be placed there must fail now, and not when everybody waits.
            let mut tried = self.clone();
            tried.place(t, true).map_err(Rejected::Invalid)?;
        }
        self.last_id += 1;
        let reshard = Reshard {
            asked: new.clone(),
            phase: ReshardPhase::Copying,
            driver: 0,
            since: self.epoch,
        };
        self.reshards.insert(JobId(self.last_id), reshard.into());
        Ok(())
    }

    /// The catalog as it is when all of these are where they are to be.
    pub fn rearranged(&self, moved: &[Moved]) -> Result<Catalog, String> {
        let mut next = self.clone();
        moved.iter().try_for_each(|m| next.place(m, true))?;
        Ok(next)
    }

    /// Where a table is after the switch, or was before.
    pub fn placed(&self, moved: &Moved, after: bool) -> Result<Placement, String> {
        let mut tried = self.clone();
        tried.place(moved, after)?;
        let table = tried.tables.get(&moved.name);
        let table = table.ok_or_else(|| format!("there is no table {}", moved.name))?;
        Ok(table.placement.clone())
    }

    /// Puts a table where it is after the switch, or was before.
    fn place(&mut self, moved: &Moved, after: bool) -> Result<(), String> {
        let known = self.tables.get(&moved.name);
        let known = known.ok_or_else(|| format!("there is no table {}", moved.name))?;
        let mut record = TableRecord::from(&**known);
        record.placement = match after {
            true => moved.after.clone(),
            false => moved.before.clone(),
        };
        record.auto_increment = match after {
            true => moved.auto_increment.clone(),
            false => moved.auto_increment_before.clone(),
        };
        if let Some(translation) = &moved.translation {
            record.definition = Some(translation.definition(after).clone());
        }
        self.put_record(record)
    }

    pub(crate) fn step_reshard(
        &mut self,
        id: JobId,
        driver: u64,
        step: &ReshardStep,
    ) -> Result<(), Rejected> {
        let missing = || Rejected::Missing(format!("redistribution {}", id.0));
        let known = self.reshards.get(&id).ok_or_else(missing)?.clone();
        let mut next = Reshard::clone(&known);
        let is_order = matches!(step, ReshardStep::Aim(_) | ReshardStep::Limit(_));
        if let ReshardStep::Drive { by, instead_of } = step {
            if known.driver != *instead_of {
                return Err(not_the_driver(id, known.driver));
            }
            next.driver = *by;
        } else if !is_order && known.driver != driver {
            return Err(not_the_driver(id, known.driver));
        }
        use ReshardPhase::*;
        check_wanted(id, &known, step)?;
        next.phase = match (step, known.phase) {
            (ReshardStep::Drive { .. } | ReshardStep::Limit(_), phase) => phase,
            (ReshardStep::Aim(goal), phase) => {
                check_goal(*goal, phase)?;
                next.asked.goal = *goal;
                phase
            }
            (ReshardStep::Hold, Copying) => Held,
            (ReshardStep::Hold, Switched(at)) => HeldBack(at),
            (ReshardStep::Release, Held) => Copying,
            (ReshardStep::Release, HeldBack(at)) => Switched(at),
            (ReshardStep::Switch { .. }, Held) if known.asked.changes_shards() => Ending(true),
            (ReshardStep::Switch { at_ms }, Held) => Switched(*at_ms),
            (ReshardStep::Switch { .. }, HeldBack(_)) => Copying,
            (ReshardStep::End, Copying | Ending(false)) => Ending(false),
            (ReshardStep::End, Switched(_) | Ending(true)) => Ending(true),
            (ReshardStep::Forget, Ending(_)) => {
                self.reshards.remove(&id);
                // Of one that was cancelled.
                self.joining.retain(|id, _| !known.asked.joins.contains(id));
                return Ok(());
            }
            (step, phase) => {
                let why = format!("redistribution {}: {step:?} in phase {phase:?}", id.0);
                return Err(Rejected::Invalid(why));
            }
        };
        if let ReshardStep::Limit(limits) = step {
            next.asked.limits = limits.clone();
        }
        if matches!(step, ReshardStep::Switch { .. }) && known.asked.changes_shards() {
            for id in &known.asked.joins {
                let joined = self.joining.remove(id);
                self.shards.extend(joined.map(|s| (*id, s)));
            }
            known.asked.leaves.iter().for_each(|s| self.take_out(*s));
        } else if matches!(step, ReshardStep::Switch { .. }) {
            self.switch(&known.asked.tables, known.phase == Held)?;
            if known.phase != Held {
                // The way back was taken: it goes no further by itself.
                next.asked.goal = Goal::Ended;
            }
        }
        self.reshards.insert(id, Arc::new(next));
        Ok(())
    }

    /// Why there can be no new shard at the moment.
    pub(crate) fn check_new_shard(&self) -> Result<(), Rejected> {
        self.check_all_stay()?;
        let is_in_the_way = |r: &Reshard| {
            let mut tables = r.asked.tables.iter();
            r.asked.joins.is_empty() && tables.any(Moved::is_of_every_shard)
        };
        match self.reshards.iter().find(|(_, r)| is_in_the_way(r)) {
            None => Ok(()),
            Some((id, r)) => {
                let (object, text) = ("every shard".to_string(), r.asked.text.clone());
                Err(Rejected::Moving(id.0, object, text))
            }
        }
    }

    /// No shard is on its way out.
    pub fn check_all_stay(&self) -> Result<(), Rejected> {
        let mut all = self.reshards.iter();
        match all.find(|(_, r)| !r.asked.leaves.is_empty()) {
            None => Ok(()),
            Some((id, r)) => {
                let (object, text) = ("every shard".to_string(), r.asked.text.clone());
                Err(Rejected::Moving(id.0, object, text))
            }
        }
    }

    /// Copies the reference tables to a new shard first, if there are any; false if there are none.
    pub(crate) fn join(&mut self, shard: &Shard) -> Result<bool, Rejected> {
        let all = self.tables.values();
        let all: Vec<_> = all
            .filter(|t| t.placement == Placement::Reference)
            .cloned()
            .collect();
        let (views, tables): (Vec<_>, Vec<_>) = all.into_iter().partition(|t| t.is_view());
        if tables.is_empty() && views.is_empty() {
            return Ok(false);
        }
        if let Some(why) = tables.iter().find_map(|t| keeps_from_joining(t)) {
            return Err(Rejected::Invalid(why));
        }
        let moved = |t: &Arc<Table>| Moved {
            name: t.name.clone(),
            before: PlacementRecord::Reference,
            after: PlacementRecord::Reference,
            auto_increment: t.auto_increment.clone(),
            auto_increment_before: t.auto_increment.clone(),
            translation: None,
        };
        self.start_reshard(&NewReshard {
            text: format!("reference tables for the new shard {}", shard.name),
            tables: tables.iter().chain(&views).map(moved).collect(),
            joins: vec![shard.id],
            leaves: Vec::new(),
            goal: Goal::Switched,
            limits: ReshardLimits::default(),
        })?;
        Ok(true)
    }

    fn switch(&mut self, tables: &[Moved], after: bool) -> Result<(), Rejected> {
        for moved in tables {
            if moved.before == moved.after {
                continue;
            }
            self.place(moved, after).map_err(Rejected::Invalid)?;
            if let Some(table) = self.tables.get(&moved.name) {
                let (id, epoch) = (table.id, self.epoch);
                Arc::make_mut(&mut self.moved).insert(id, epoch);
            }
        }
        self.drop_empty_groups();
        let there: std::collections::BTreeSet<_> = self.tables.values().map(|t| t.id).collect();
        Arc::make_mut(&mut self.moved).retain(|id, _| there.contains(id));
        Ok(())
    }
}

/// Why a reference table cannot be copied to a new shard.
fn keeps_from_joining(table: &Table) -> Option<String> {
    let (name, d) = (&table.name, &table.definition);
    let changing = d.foreign_keys.iter().find(|k| k.changes_rows());
    let beyond_row = d.triggers.iter().find(|t| !t.sees_row_alone());
    let what = match (changing, beyond_row) {
        (Some(k), _) => format!("has the foreign key {} that changes rows", k.name),
        (None, Some(t)) => format!("has the trigger {}", t.name),
        (None, None) if d.unique_keys.iter().all(|k| k.name != "PRIMARY") => {
            "has no primary key".to_string()
        }
        (None, None) => return None,
    };
    Some(format!(
        "the reference table {name} {what}, so that it cannot be copied to a new shard yet"
    ))
}

fn not_the_driver(id: JobId, driver: u64) -> Rejected {
    Rejected::Invalid(format!(
        "redistribution {} is driven by incarnation {driver}",
        id.0
    ))
}

/// Who gave the order up while statements waited has no switch.
fn check_wanted(id: JobId, known: &Reshard, step: &ReshardStep) -> Result<(), Rejected> {
    let wanted = match known.phase {
        ReshardPhase::HeldBack(_) => Goal::SwitchedBack,
        _ => Goal::Switched,
    };
    match step {
        ReshardStep::Switch { .. } if known.asked.goal != wanted => Err(Rejected::Invalid(
            format!("redistribution {} is not to switch any more", id.0),
        )),
        _ => Ok(()),
    }
}

fn check_goal(goal: Goal, phase: ReshardPhase) -> Result<(), Rejected> {
    let why = match (goal, phase) {
        (_, ReshardPhase::Ending(_)) => "it is ending already",
        (Goal::Ready | Goal::Switched, phase) if phase.is_switched() => "it has switched already",
        (Goal::SwitchedBack, phase) if !phase.is_switched() => "it has not switched yet",
        _ => return Ok(()),
    };
    Err(Rejected::Invalid(why.to_string()))
}

#[cfg(test)]
mod tests;
