//! Copy streams. A stream copies one source shard's rows into the shadow tables: it backfills chunk by chunk
//! in primary key order, and copies changed rows between chunks.
//!
//! This is sufficient because a chunk is never older than the changes copied before it, and a row that
//! changes while its chunk is in flight is copied again afterwards. A change reaches the binlog shortly
//! before it commits, so changed rows are read with a lock, which waits for the commit. Waiting row by row,
//! as [`crate::backfill::commit_wait`] does for a chunk, would not keep up with busy writers.
//!
//! Some values are altered by copying, so a row that is copied again is also verified again.
//!
//! A primary sends a transaction to binlog readers before a replica has it, so a stream can act on a change
//! that a failover then loses. The new primary's binlog does not name such rows; see [`CopyStream::repair`].

mod chunks;
mod middle_rows;
mod row_copy;

use crate::ReshardError;
use crate::backfill::checkpoint::{Checkpoint, CheckpointSource};
use crate::backfill::row_diff::{MISMATCHES_MAX, Mismatch, RowDiff, recheck};
use crate::catch_up::change_log::ChangeConsumer;
use crate::catch_up::change_queue::{ChangeBatch, ChangeQueue, ChangedKeys};
use crate::model::cascade_chain::has_chains;
use crate::model::changed_rows::ChangedRows;
use crate::model::moving_table::MovingTable;
use crate::model::row_placement::RowPlacer;
use crate::model::table_names::Layout;
use crate::server::connections::{Role, Servers, ShardConns};
use crate::server::primaries::Primaries;
use bulk::BulkEngine;
use bulk::primary_key::Literal;
use catalog::{ShardId, TableName};
use shard::{BinlogPosition, ResumePoint};
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::rc::Rc;
use std::time::{Duration, Instant};
use tokio::sync::MutexGuard;

/// Changed rows per statement.
const CHANGED_MAX: usize = 250;
/// How often the binlog position is checkpointed.
const CHECKPOINT_INTERVAL: Duration = Duration::from_secs(2);
/// Pause when there is nothing to do.
const IDLE: Duration = Duration::from_millis(50);

/// How rows are read from the serving table.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Read {
    /// As they are committed now.
    Snapshot,
    /// After the transactions that have changed them.
    Locking,
}

/// How rows are written to a shadow table.
#[derive(Clone, Copy)]
enum Write {
    /// A row displaces those that it collides with.
    Replace,
    /// A collision is an error.
    Insert,
}

impl Write {
    fn verb(self) -> &'static str {
        match self {
            Self::Replace => "REPLACE",
            Self::Insert => "INSERT",
        }
    }
}

/// State shared by the copy streams of a job.
pub(crate) struct SharedState {
    pub servers: Servers,
    pub checkpoint: Checkpoint,
    /// The primaries when the streams started. Binlog positions are comparable only on those.
    pub primaries: Primaries,
    /// True from a change of primary until a verification has copied every differing row again.
    pub needs_repair: Cell<bool>,
    pub tables: Rc<Vec<MovingTable>>,
    pub placer: RowPlacer,
    /// True once cutover has renamed the serving tables away; rows are then read under the new names.
    pub is_renamed_away: Cell<bool>,
    /// True if unknown rows may have been altered or dropped in copying since the last verification began.
    /// Cutover then requires another verification.
    pub needs_verification: Cell<bool>,
    /// Runs the backfill and the verification.
    pub engine: BulkEngine,
    /// Held for each step on a table that [`MovingTable::needs_serial_steps`].
    pub relocation_lock: tokio::sync::Mutex<()>,
    /// True if the job has cascades over several keys; see [`crate::model::cascade_chain`].
    pub has_chains: bool,
    /// Held for each batch of changes if a stream could miss a shadow row in a chain while another stream
    /// replaces it.
    chain_lock: Option<tokio::sync::Mutex<()>>,
    /// The batches of changes that were begun, but not completed.
    pub open_batches: Cell<usize>,
}

impl SharedState {
    pub(crate) fn new(
        servers: Servers,
        checkpoint: Checkpoint,
        primaries: Primaries,
        tables: Rc<Vec<MovingTable>>,
    ) -> Self {
        let is_rollback = checkpoint.serving == Layout::New;
        let may_differ =
            |t: &MovingTable| t.cross_engine.is_some() || is_rollback && t.may_collide();
        let has_chains = has_chains(&tables);
        let shares_rows = has_chains && tables.iter().any(|table| table.can_relocate);
        Self {
            engine: BulkEngine::start(servers.cluster_shards(), primaries.shards().collect()),
            has_chains,
            chain_lock: shares_rows.then(tokio::sync::Mutex::default),
            open_batches: Cell::new(0),
            servers,
            checkpoint,
            primaries,
            needs_repair: Cell::new(false),
            placer: RowPlacer::default(),
            is_renamed_away: Cell::new(false),
            // The warnings that an earlier driver or attempt received are lost.
            needs_verification: Cell::new(has_chains || tables.iter().any(may_differ)),
            tables,
            relocation_lock: tokio::sync::Mutex::default(),
        }
    }

    pub(crate) fn checkpoint_source(&self, source: ShardId) -> CheckpointSource {
        CheckpointSource::of(&self.servers, &self.primaries, source)
    }

    /// Returns the current quoted name of the serving table.
    pub(crate) fn serving(&self, table: &MovingTable) -> String {
        let name: &TableName = if self.is_renamed_away.get() && !table.keeps_source {
            &table.away
        } else {
            &table.name
        };
        name.quoted()
    }
}

/// The progress of a copy stream, as seen by the tasks that wait for it.
#[derive(Default)]
pub(crate) struct StreamState {
    /// All changes before this position are copied.
    pub applied: RefCell<BinlogPosition>,
    /// Like `applied`, but ignoring undecided transactions, of which there may always be some.
    pub seen: RefCell<BinlogPosition>,
    /// The end of the binlog when the stream started: a resumed stream can have a large backlog.
    initial_end: RefCell<BinlogPosition>,
    is_backfilled: Cell<bool>,
    /// Rows that differed after being copied, mostly because they had changed again.
    pub mismatches: RefCell<BTreeSet<Mismatch>>,
    /// True if `mismatches` is incomplete: there were too many to keep or to store.
    pub has_lost_mismatches: Cell<bool>,
    pub failed: RefCell<Option<ReshardError>>,
    /// Held during each step; taking it pauses the stream between steps.
    pub step_lock: tokio::sync::Mutex<()>,
}

impl ChangeConsumer for StreamState {
    fn check(&self) -> Result<(), ReshardError> {
        self.failed.borrow().clone().map_or(Ok(()), Err)
    }

    async fn finish_step(&self) {
        drop(self.step_lock.lock().await);
    }
}

impl StreamState {
    /// True if every row was copied at least once.
    pub(crate) fn is_backfilled(&self) -> bool {
        self.is_backfilled.get()
    }

    /// True if the shadow tables lack only the most recent changes, so that verification can start.
    pub(crate) fn is_caught_up(&self) -> bool {
        self.is_backfilled() && *self.seen.borrow() >= *self.initial_end.borrow()
    }
}

/// The state of each copy stream, by source shard.
pub(crate) type StreamStates = BTreeMap<ShardId, Rc<StreamState>>;

/// Returns the rows that differed after a stream had copied them.
pub(crate) fn mismatches_of(streams: &StreamStates) -> impl Iterator<Item = Mismatch> {
    streams
        .values()
        .flat_map(|stream| stream.mismatches.borrow().clone())
}

/// Waits for the current step of each stream. No further one starts until the guards are dropped.
pub(crate) async fn pause_streams(streams: &StreamStates) -> Vec<MutexGuard<'_, ()>> {
    let mut guards = Vec::new();
    for stream in streams.values() {
        guards.push(stream.step_lock.lock().await);
    }
    guards
}

/// Fails if a stream has failed.
pub(crate) fn check_streams(streams: &StreamStates) -> Result<(), ReshardError> {
    streams.values().try_for_each(|stream| stream.check())
}

/// Copies the rows of one source shard.
pub(crate) struct CopyStream {
    pub source: ShardId,
    pub shared: Rc<SharedState>,
    pub state: Rc<StreamState>,
    pub changes: Rc<ChangeQueue>,
    readers: ShardConns,
    writers: ShardConns,
    checkpointed_at: Instant,
    checkpointed: ResumePoint,
}

impl CopyStream {
    fn new(source: ShardId, shared: Rc<SharedState>, read: Role, write: Role) -> Self {
        CopyStream {
            source,
            state: Rc::default(),
            changes: Rc::default(),
            readers: ShardConns::new(shared.servers.clone(), read),
            writers: ShardConns::new(shared.servers.clone(), write),
            checkpointed_at: Instant::now(),
            checkpointed: ResumePoint::default(),
            shared,
        }
    }

    /// Connects to the source shard and loads the checkpoint.
    pub(crate) async fn open(
        source: ShardId,
        shared: Rc<SharedState>,
        changes: Rc<ChangeQueue>,
    ) -> Result<CopyStream, ReshardError> {
        let mut stream = Self::new(
            source,
            shared.clone(),
            Role::Read(source),
            Role::Write(source),
        );
        stream.changes = changes;
        let conn = stream.readers.on(source).await?;
        shared.primaries.check(source, conn).await?;
        let end = conn.binlog_position().await?;
        stream.state.initial_end.replace(end.unwrap_or_default());
        let stored = shared.checkpoint_source(source);
        let conn = stream.readers.on(stored.store).await?;
        if let Some(mismatches) = shared.checkpoint.mismatches(conn, &stored).await? {
            stream.state.mismatches.replace(mismatches);
        } else {
            stream.state.has_lost_mismatches.set(true);
            shared.needs_verification.set(true);
        }
        if shared.checkpoint.has_collision(conn).await? {
            shared.needs_verification.set(true);
        }
        let mut is_backfilled = true;
        for (_, part) in shared.backfill_parts(source) {
            is_backfilled =
                is_backfilled && bulk::is_complete(conn, shared.checkpoint.job, part.id).await?;
        }
        stream.state.is_backfilled.set(is_backfilled);
        Ok(stream)
    }

    /// Copies until an error occurs, and stores the error in the stream's state.
    pub(crate) async fn run(mut self) {
        let Err(error) = self.copy_all().await;
        self.state.failed.replace(Some(error));
    }

    async fn copy_all(&mut self) -> Result<Infallible, ReshardError> {
        self.backfill().await?;
        loop {
            self.catch_up(IDLE).await?;
        }
    }

    /// Copies the pending changes or, if there are none, waits up to `pause` for some.
    async fn catch_up(&mut self, pause: Duration) -> Result<(), ReshardError> {
        let state = self.state.clone();
        let guard = state.step_lock.lock().await;
        let has_copied = self.copy_changes().await?;
        drop(guard);
        if !has_copied && !pause.is_zero() {
            self.readers.clear_idle();
            self.writers.clear_idle();
            let _ = tokio::time::timeout(pause, self.changes.notify.notified()).await;
        }
        Ok(())
    }

    /// Copies the pending changes; returns false if there were none.
    async fn copy_changes(&mut self) -> Result<bool, ReshardError> {
        let ChangeBatch {
            keys,
            reached,
            seen,
            resume,
        } = self.changes.take()?;
        let any = !keys.is_empty();
        if any {
            self.copy_keys(keys).await?;
        }
        self.state.applied.replace(reached);
        self.state.seen.replace(seen);
        if self.checkpointed_at.elapsed() > CHECKPOINT_INTERVAL && self.checkpointed != resume {
            let checkpoint = self.shared.checkpoint;
            let source = self.source;
            // Skip this while statements are buffered: the cutover is about to recheck the rows.
            if !self.shared.is_renamed_away.get() {
                self.recheck_mismatches().await?;
            }
            let state = &self.state;
            let mismatches =
                (!state.has_lost_mismatches.get()).then(|| state.mismatches.borrow().clone());
            let conn = self.readers.on(source).await?;
            let primaries = &self.shared.primaries;
            primaries.check(source, conn).await?;
            let primaries = (!self.shared.needs_repair.get()).then_some(primaries);
            let stored = self.shared.checkpoint_source(source);
            let conn = self.readers.on(stored.store).await?;
            checkpoint
                .set_resume_point(conn, &stored, &resume, primaries, mismatches)
                .await?;
            self.checkpointed_at = Instant::now();
            self.checkpointed = resume;
        }
        Ok(any)
    }

    /// Drops the mismatches whose rows now agree.
    async fn recheck_mismatches(&mut self) -> Result<(), ReshardError> {
        let shared = &self.shared;
        let mismatches = self.state.mismatches.borrow().clone();
        let left = recheck(
            &mut self.writers,
            &shared.tables,
            |t| shared.serving(t),
            &mismatches,
        )
        .await?;
        self.state.mismatches.replace(left);
        Ok(())
    }

    async fn add_mismatches(&mut self, more: BTreeSet<Mismatch>) -> Result<(), ReshardError> {
        let state = self.state.clone();
        state.mismatches.borrow_mut().extend(more);
        if state.mismatches.borrow().len() <= MISMATCHES_MAX {
            return Ok(());
        }
        self.recheck_mismatches().await?;
        // Require half the limit, or each further row would trigger a recheck of all of them.
        if state.mismatches.borrow().len() > MISMATCHES_MAX / 2 {
            state.mismatches.take();
            state.has_lost_mismatches.set(true);
            self.shared.needs_verification.set(true);
        }
        Ok(())
    }

    async fn copy_keys(&mut self, keys: ChangedKeys) -> Result<(), ReshardError> {
        let shared = self.shared.clone();
        let _guard = match &shared.chain_lock {
            Some(lock) => Some(lock.lock().await),
            None => None,
        };
        shared.open_batches.set(shared.open_batches.get() + 1);
        let mut has_unknown_rows = false;
        for (table_index, keys) in keys {
            let mut rows = Vec::new();
            let mut by_shadow = Vec::new();
            for changed in keys {
                match changed {
                    ChangedRows::Row(condition) => rows.push(condition),
                    ChangedRows::ByShadow(condition) => by_shadow.push(condition),
                    ChangedRows::Unknown => has_unknown_rows = true,
                }
            }
            for some in by_shadow.chunks(CHANGED_MAX) {
                self.copy_by_shadow_rows(table_index, some).await?;
            }
            for some in rows.chunks(CHANGED_MAX) {
                self.copy_rows(table_index, some).await?;
            }
        }
        // Only now has the change certainly committed, so that a new verification sees it.
        if has_unknown_rows {
            shared.needs_verification.set(true);
        }
        shared.open_batches.set(shared.open_batches.get() - 1);
        Ok(())
    }

    /// Copies again the rows whose shadow rows match one of the conditions.
    async fn copy_by_shadow_rows(
        &mut self,
        table_index: usize,
        conditions: &[Box<str>],
    ) -> Result<(), ReshardError> {
        let table = &self.shared.tables.clone()[table_index];
        let key = &table.key;
        let met = conditions.join(" OR ");
        for target in &table.targets {
            let mut low: Option<Vec<Literal>> = None;
            loop {
                let sql = format!(
                    "SELECT {} FROM {} WHERE ({met}) AND {} ORDER BY {} LIMIT {CHANGED_MAX}",
                    key.select_list(),
                    table.shadow_sql(),
                    key.between(low.as_deref(), None),
                    key.order()
                );
                let conn = self.writers.on(*target).await?;
                let found = conn.run(&sql).await?.text_rows()?;
                let found: Vec<_> = found.iter().map(|row| key.literals(row)).collect();
                let named = found.iter().map(|row| key.condition_of(row).into());
                let named: Vec<Box<str>> = named.collect();
                low = found.into_iter().next_back();
                if low.is_none() {
                    break;
                }
                self.copy_rows(table_index, &named).await?;
            }
        }
        Ok(())
    }

    /// Brings these rows up to date in the shadow table.
    async fn copy_rows(
        &mut self,
        table_index: usize,
        keys: &[Box<str>],
    ) -> Result<(), ReshardError> {
        let shared = self.shared.clone();
        let rows = keys.join(" OR ");
        let table = &shared.tables[table_index];
        let guard = if table.needs_serial_steps() {
            Some(shared.relocation_lock.lock().await)
        } else {
            None
        };
        let sources = if table.can_relocate {
            table.sources.clone()
        } else {
            vec![self.source]
        };
        let referenced = self.referenced_values(table, &rows).await?;
        self.update_rows(table, &sources, &rows).await?;
        // Before that, the full verification is still to come.
        if self.state.is_backfilled() {
            let serving = shared.serving(table);
            // A direct client can write a key that another source owns, whose shadow row is now gone.
            let compared = if table.is_local() {
                &sources
            } else {
                &table.sources
            };
            let mut diff = RowDiff {
                conns: &mut self.writers,
                table_index,
                table,
                sources: compared,
                serving: &serving,
            };
            let more = diff.mismatches(&rows).await?;
            self.add_mismatches(more).await?;
        }
        drop(guard);
        self.copy_orphans(table, &rows, &referenced).await
    }
}
