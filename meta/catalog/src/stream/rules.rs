//! What the catalog refuses while the stream is on. The rules look at a command's result, so that they also
//! hold for commands that know nothing of the stream.

use super::layout::{LayoutChange, StreamLayout, filling_tables};
use super::state::{ChangeStream, ChangeStreamState};
use crate::command::Rejected;
use crate::engine::Capability;
use crate::job::Job;
use crate::model::Catalog;
use crate::reshard::{Goal, Reshard};
use std::sync::Arc;

/// With this many unmerged barriers, no job starts.
const BACKLOG_MAX: usize = 500;
/// Leaves room for the jobs that are running, which hold up writes until their barrier commits.
const BARRIERS_MAX: usize = 2 * BACKLOG_MAX;

impl Catalog {
    /// Fails unless the stream can express the change from `previous`. Completes the change's barrier.
    pub(crate) fn keep_stream_exact(&mut self, previous: &Catalog) -> Result<(), Rejected> {
        let Some(stream) = self.active_stream() else {
            return Ok(());
        };
        if let Some(why) = self.stream_obstacle(stream) {
            return Err(Rejected::Invalid(why));
        }
        let has_barrier = stream.last_barrier_epoch == self.epoch;
        let is_new = |job: &Job| !job.is_index_job() && !previous.jobs.contains_key(&job.id);
        if self.jobs.values().any(is_new) {
            check_ready(stream, BACKLOG_MAX)?;
        }
        let change = self.layout_change_from(previous);
        if !has_barrier && change.is_empty() && !self.has_cut_over_since(previous) {
            return Ok(());
        }
        check_ready(stream, BARRIERS_MAX)?;
        let last = self
            .stream
            .as_mut()
            .and_then(|stream| stream.barriers.last_mut());
        let barrier = last.filter(|_| has_barrier).ok_or(Rejected::StaleBarrier)?;
        // The stream must have a change of the shards after all barriers that name the former shards.
        let last_epoch = previous
            .stream
            .as_ref()
            .map_or(0, |stream| stream.last_barrier_epoch);
        let is_overtaken =
            last_epoch > barrier.id.epoch && !self.shards.keys().eq(previous.shards.keys());
        if is_overtaken
            || !barrier.shards.iter().eq(previous.shards.keys())
            || !barrier.start_gtids.keys().eq(&change.added_shards)
        {
            return Err(Rejected::StaleBarrier);
        }
        Arc::make_mut(barrier).change = change;
        Ok(())
    }

    fn layout_change_from(&self, previous: &Catalog) -> LayoutChange {
        if Arc::ptr_eq(&self.tables, &previous.tables)
            && filling_tables(self).eq(filling_tables(previous))
            && self.shards.keys().eq(previous.shards.keys())
        {
            return LayoutChange::default();
        }
        StreamLayout::of(previous).change_to(StreamLayout::of(self))
    }

    fn has_cut_over_since(&self, previous: &Catalog) -> bool {
        self.reshards.iter().any(|(id, job)| {
            let before = previous.reshards.get(id);
            before.is_some_and(|before| before.phase.is_cut_over() != job.phase.is_cut_over())
        })
    }

    fn stream_obstacle(&self, stream: &ChangeStream) -> Option<String> {
        let mut shards = self.shards.values().chain(self.joining.values());
        if let Some(shard) = shards.find(|shard| !shard.has(Capability::Binlog)) {
            let name = &shard.name;
            return Some(format!(
                "the change stream does not support the PostgreSQL shard {name}"
            ));
        }
        let storage = stream.spec.storage;
        if !self.shards.contains_key(&storage) || self.is_leaving(storage) {
            let name = self.shard_name(storage);
            return Some(format!(
                "{name} stores the change stream, so it cannot be removed before shardctl stream disable"
            ));
        }
        // A replica runs the cascades of its own foreign keys, so these must be the shards'.
        let jobs = self.reshards.values();
        let mut moves = jobs.flat_map(|job| &job.spec.tables);
        let changed =
            moves.find(|m| !m.foreign_keys.is_empty() && self.external_end_of(m).is_none());
        if let Some(name) = changed.map(|moved| &moved.name) {
            return Some(format!(
                "the change stream cannot express a resharding job that changes foreign keys from or to \
                 {name}: drop them before the job, and add them again after it"
            ));
        }
        self.reshards.values().find_map(|job| rebuild_obstacle(job))
    }
}

fn check_ready(stream: &ChangeStream, barriers_max: usize) -> Result<(), Rejected> {
    let state = if stream.state == ChangeStreamState::Starting {
        "is starting"
    } else if stream.barriers.len() > barriers_max {
        "is too many schema changes behind"
    } else {
        return Ok(());
    };
    Err(Rejected::Invalid(format!(
        "the change stream {state}: see shardctl stream status, and try again"
    )))
}

/// Consumers repeat a rebuild's ALTER TABLE, and no statement takes it back.
fn rebuild_obstacle(job: &Reshard) -> Option<String> {
    let (table, conversion) = job.spec.conversion()?;
    let why = if job.spec.goal == Goal::RolledBack {
        "being rolled back: change the table back with ALTER TABLE"
    } else if conversion.needs_index_check {
        "that also changes a global unique key: drop and add that key in separate statements"
    } else if conversion.streamed.is_empty() && !job.phase.is_cut_over() {
        "that began before it was enabled: try again when the statement has ended"
    } else {
        return None;
    };
    Some(format!(
        "the change stream cannot express a rebuild of {table} {why}"
    ))
}
