//! Rows on their way to their shards: batches of statements, one on its way to each shard at a time.

use crate::exec::bound::Bound;
use crate::exec::gather::source::Sources;
use crate::exec::row_numbers;
use crate::exec::streams::ServerConns;
use crate::exec::write::{CUT_SHORT, Duplicates, add_info, one_row};
use crate::session::Stop;
use crate::session::diagnostics::{self, Diagnostics};
use crate::worker::Worker;
use catalog::{Catalog, Placement, ShardId, Table};
use router::plan::staged::RowStatement;
use shard::{Batch, ShardError};
use wire::reply::OkPacket;

fn batch_of(statement: &RowStatement) -> Batch {
    let batch = Batch::around(
        statement.head.clone(),
        statement.tail.clone(),
        statement.width,
    )
    .with_one_row_as(statement.for_one_row.clone());
    match &statement.condition {
        Some(condition) if statement.assigned.is_empty() => batch.of_conditions(condition),
        Some(condition) => batch
            .of_conditions(condition)
            .assigning(&statement.assigned),
        None => batch,
    }
}

/// Of a table that is the same on every shard, one counts.
pub(super) fn counted(catalog: &Catalog, table: &Table) -> Option<ShardId> {
    let is_reference = table.placement == Placement::Reference;
    let first = catalog.shards.keys().next().copied();
    first.filter(|_| is_reference)
}

/// What the shards said of one kind of statement, added up.
#[derive(Default)]
pub(super) struct Sum {
    pub affected: u64,
    pub info: Vec<u8>,
    /// The first id that a shard gave.
    pub insert_id: u64,
    /// The id that the shard of the last row said last.
    pub last_id: u64,
    pub diagnostics: Diagnostics,
}

struct Lane {
    shard: ShardId,
    batches: Vec<Batch>,
    /// The error of its last batch, which the other shards get too before it counts.
    failed: Option<Stop>,
    /// What its connection is still to have as LAST_INSERT_ID().
    insert_id: Option<u64>,
}

/// How rows are written.
pub(super) struct Options<'s> {
    /// Only what this shard says counts: the others do the same.
    pub counted: Option<ShardId>,
    /// Each shard gets other rows, and counts them by itself in errors and warnings.
    pub is_split: bool,
    /// What counts as a duplicate.
    pub duplicates: Duplicates,
    /// NOW() of all shards.
    pub clock: Option<String>,
    /// LAST_INSERT_ID() of the session, if the statements use it.
    pub insert_id: Option<u64>,
    /// The statement whose parameters stand behind the rows, and the first of them.
    pub behind: Option<(&'s Bound<'s>, u16)>,
}

impl Default for Options<'_> {
    fn default() -> Self {
        Self {
            counted: None,
            is_split: false,
            duplicates: Duplicates::Changed,
            clock: None,
            insert_id: None,
            behind: None,
        }
    }
}

/// Rows on their way to their shards.
pub(super) struct Writer<'s> {
    sources: Sources<'s>,
    statements: Vec<RowStatement>,
    lanes: Vec<Lane>,
    sums: Vec<Sum>,
    options: Options<'s>,
    /// Sent so far.
    rows: u64,
    /// The shard of the last row, among those that count.
    last: Option<ShardId>,
}

impl<'s> Writer<'s> {
    /// Over the session's own connections.
    pub(super) fn new(
        sources: Sources<'s>,
        statements: Vec<RowStatement>,
        options: Options<'s>,
    ) -> Self {
        let sums = statements.iter().map(|_| Sum::default()).collect();
        Self {
            sources,
            statements,
            lanes: Vec::new(),
            sums,
            options,
            rows: 0,
            last: None,
        }
    }

    /// Whose connections these are.
    pub(super) fn worker(&self) -> &'s Worker {
        self.sources.worker
    }

    /// An error if the statement is being ended.
    pub(super) fn check_interruption(&self) -> Result<(), Stop> {
        self.sources.check_interruption()
    }

    /// True if what this shard says counts.
    pub(super) fn counts(&self, shard: ShardId) -> bool {
        self.options.counted.is_none_or(|s| s == shard)
    }

    /// Adds a row to statement `kind` for a shard, and sends what is full.
    pub(super) async fn add(
        &mut self,
        shard: ShardId,
        kind: usize,
        put: impl FnOnce(&mut Batch),
    ) -> Result<(), Stop> {
        let at = match self.lanes.iter().position(|l| l.shard == shard) {
            Some(at) => at,
            None => {
                let batches = self.statements.iter().map(batch_of).collect();
                self.lanes.push(Lane {
                    shard,
                    batches,
                    failed: None,
                    insert_id: self.options.insert_id,
                });
                self.lanes.len() - 1
            }
        };
        if self.counts(shard) {
            self.last = Some(shard);
        }
        let batch = &mut self.lanes[at].batches[kind];
        put(batch);
        if let Some(why) = batch.inexact() {
            return Err(errors::ReadError::InexactJson { why }.into());
        }
        if !batch.may_be_full() {
            return Ok(());
        }
        self.settle(at).await?;
        let conn = self.sources.conn(shard).await?;
        match self.lanes[at].batches[kind].is_full_for(conn).await? {
            true => self.send(at, kind).await,
            false => Ok(()),
        }
    }

    /// Sends a batch, once its shard has done what was sent before.
    async fn send(&mut self, at: usize, kind: usize) -> Result<(), Stop> {
        self.settle(at).await?;
        let lane = &mut self.lanes[at];
        let batch = &mut lane.batches[kind];
        if batch.rows() == 0 {
            return Ok(());
        }
        if let Some((bound, first)) = self.options.behind {
            bound.copy_params_from(first, batch.params());
        }
        self.rows += batch.rows() as u64;
        self.sources.show_progress(self.rows);
        let conn = self.sources.conn(lane.shard).await?;
        if let Some(clock) = &self.options.clock {
            conn.plan_clock(clock);
        }
        if let Some(id) = lane.insert_id.take() {
            conn.plan_last_insert_id(id);
        }
        batch.send(conn).await?;
        // Triggers that could change a session are refused where rows come from copies.
        conn.expect_code(false);
        if self.options.counted == Some(lane.shard) {
            // Sessions queue for a reference row on the first shard, and hold nothing elsewhere meanwhile.
            match self.settle(at).await {
                // A table without transactions keeps the rows in front of it: every shard must come as far.
                Err(Stop::Server(e)) if !CUT_SHORT.contains(&e.code) => {
                    self.lanes[at].failed = Some(Stop::Server(e));
                }
                settled => settled?,
            }
        }
        Ok(())
    }

    /// Waits for what is on its way to a shard.
    async fn settle(&mut self, at: usize) -> Result<(), Stop> {
        if let Some(stop) = self.lanes[at].failed.take() {
            return Err(stop);
        }
        let shard = self.lanes[at].shard;
        let counts = self.counts(shard);
        let catalog = self.worker().catalog();
        let named = self.options.is_split.then(|| catalog.shard_name(shard));
        let batches = self.lanes[at].batches.iter_mut();
        for (batch, sum) in batches.zip(&mut self.sums) {
            if !batch.is_on_its_way() {
                continue;
            }
            let conn = self.sources.server_conn(shard)?;
            let mut reported = batch.finish(conn).await;
            if let (Err(ShardError::Server { err, .. }), Some(name)) = (&mut reported, named) {
                row_numbers::name_in_error(err, name);
            }
            let Some(ok) = reported?.filter(|_| counts) else {
                continue;
            };
            sum.add(&ok, self.options.duplicates);
            if self.last == Some(shard) {
                sum.last_id = ok.last_insert_id;
            }
            if ok.warnings > 0 {
                let mut said = diagnostics::fetch(conn).await?;
                if let Some(name) = named {
                    row_numbers::name_in_warnings(&mut said, name);
                }
                sum.diagnostics.add(said);
            }
        }
        Ok(())
    }

    /// Sends the rest and waits for all.
    pub(super) async fn flush(&mut self) -> Result<(), Stop> {
        for kind in 0..self.statements.len() {
            for at in 0..self.lanes.len() {
                self.send(at, kind).await?;
            }
        }
        for at in 0..self.lanes.len() {
            self.settle(at).await?;
        }
        Ok(())
    }

    /// True if rows went to one shard alone, or the same to all.
    pub(super) fn has_one_order(&self) -> bool {
        !self.options.is_split || self.lanes.len() < 2
    }

    /// LAST_INSERT_ID() as the last row has left it, once all are written.
    pub(super) async fn last_insert_id(&mut self) -> Result<Option<u64>, Stop> {
        match self.last {
            Some(shard) => Ok(self.sources.server_conn(shard)?.last_insert_id().await?),
            None => Ok(None),
        }
    }

    /// What each kind of statement came to. Whatever happened, no answer may be left on a connection that the
    /// transaction goes on with.
    pub(super) async fn end(mut self, mut done: Result<(), Stop>) -> Result<Vec<Sum>, Stop> {
        for at in 0..self.lanes.len() {
            let settled = self.settle(at).await;
            done = done.and(settled);
            let lane = &mut self.lanes[at];
            if let Ok(conn) = self.sources.server_conn(lane.shard) {
                lane.batches.iter_mut().for_each(|b| b.close(conn));
            }
        }
        done.map(|()| self.sums)
    }
}

impl Sum {
    fn add(&mut self, ok: &OkPacket, duplicates: Duplicates) {
        self.affected += ok.affected_rows;
        self.info = match ok.info.is_empty() {
            true => add_info(&self.info, &one_row(ok, duplicates)),
            false => add_info(&self.info, &ok.info),
        };
        if self.insert_id == 0 {
            self.insert_id = ok.last_insert_id;
        }
    }
}
