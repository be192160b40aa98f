//! Verifies the shadow tables before cutover: by checksums over primary key chunks, and row by row where they
//! differ. Rows that change constantly are rechecked while statements are buffered. Rows copied later are
//! verified by their copy stream. After a change of primary, and in jobs with chained cascades, rows that
//! differ are also copied again.

use crate::ReshardError;
use crate::backfill::collisions;
use crate::backfill::copy_stream::{CHUNK_ROWS, CopyStream, SharedState, StreamStates, chunk_end};
use crate::backfill::row_diff::{MISMATCHES_MAX, Mismatch, find_mismatches, recheck};
use crate::model::primary_key::Literal;
use crate::server::connections::{Role, ShardConns};
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;
use supervisor::{Backoff, Retries};

/// How often mismatches are rechecked before they count as different.
const RECHECK_ROUNDS: u32 = 10;
/// Pause between two rechecks.
const RECHECK_PAUSE: Duration = Duration::from_millis(300);

/// Compares a job's serving and shadow tables over dedicated connections.
pub(crate) struct Verifier {
    shared: Rc<SharedState>,
    conns: ShardConns,
}

impl Verifier {
    pub(crate) fn new(shared: Rc<SharedState>) -> Self {
        let conns = ShardConns::new(shared.servers.clone(), Role::Verify);
        Self { shared, conns }
    }

    /// Opens the connections in advance, so that no buffered statement waits for them.
    pub(crate) async fn connect(&mut self) -> Result<(), ReshardError> {
        for table in self.shared.tables.iter() {
            for shard in table.sources.iter().chain(&table.targets) {
                self.conns.on(*shard).await?;
            }
        }
        Ok(())
    }

    /// Compares the chunk of a table after `low`, and returns its upper bound and the rows that differ.
    /// Changes that are not copied yet show up as mismatches too.
    pub(crate) async fn compare_chunk(
        &mut self,
        table_index: usize,
        low: Option<&[Literal]>,
    ) -> Result<(Option<Vec<Literal>>, BTreeSet<Mismatch>), ReshardError> {
        let shared = self.shared.clone();
        let table = &shared.tables[table_index];
        let mut high = None;
        let serving = shared.serving(table);
        for source in &table.sources {
            high = chunk_end(
                self.conns.on(*source).await?,
                table,
                &serving,
                low,
                CHUNK_ROWS,
            )
            .await?;
            if high.is_some() {
                break;
            }
        }
        let rows = table.key.between(low, high.as_deref());
        let mismatches = find_mismatches(
            &mut self.conns,
            table_index,
            table,
            &table.sources,
            &serving,
            &rows,
        )
        .await?;
        Ok((high, mismatches))
    }

    /// Like [`Self::compare_chunk`], for a table whose two copies sort their keys differently. Lists a chunk
    /// of one side, a source or a target, and compares those rows by key.
    async fn compare_listed(
        &mut self,
        table_index: usize,
        side: usize,
        low: Option<&[Literal]>,
    ) -> Result<(Option<Vec<Literal>>, BTreeSet<Mismatch>), ReshardError> {
        let shared = self.shared.clone();
        let table = &shared.tables[table_index];
        let key = &shared.tables[table_index].key;
        let (shard, name) = match side.checked_sub(table.sources.len()) {
            None => (table.sources[side], shared.serving(table)),
            Some(target) => (table.targets[target], table.shadow_sql()),
        };
        let list = key.select_list();
        let after = key.between(low, None);
        let order = key.order();
        let sql =
            format!("SELECT {list} FROM {name} WHERE {after} ORDER BY {order} LIMIT {CHUNK_ROWS}");
        let rows = self.conns.on(shard).await?.run(&sql).await?.text_rows()?;
        let listed = rows
            .iter()
            .map(|row| (table_index, key.condition_of(&key.literals(row))));
        let mismatches = self.recheck(&listed.collect()).await?;
        Ok((rows.last().map(|row| key.literals(row)), mismatches))
    }

    /// Returns the mismatches that still differ.
    pub(crate) async fn recheck(
        &mut self,
        mismatches: &BTreeSet<Mismatch>,
    ) -> Result<BTreeSet<Mismatch>, ReshardError> {
        let shared = &self.shared;
        recheck(
            &mut self.conns,
            &shared.tables,
            |t| shared.serving(t),
            mismatches,
        )
        .await
    }
}

/// A verification of all rows, chunk by chunk.
pub(crate) struct VerifyPass {
    verifier: Verifier,
    table: usize,
    /// The side that is being listed; see [`Verifier::compare_listed`].
    side: usize,
    /// The last key verified in the current table.
    low: Option<Vec<Literal>>,
    /// Chunks verified in the current table.
    chunks: u64,
    rechecks: Retries,
    mismatches: BTreeSet<Mismatch>,
}

/// The progress of a verification pass.
pub(crate) enum PassProgress {
    /// The table index, and the number of its chunks verified so far.
    Partial(usize, u64),
    /// The pass is done. These rows still differ, possibly because they change constantly.
    Complete(BTreeSet<Mismatch>),
}

impl VerifyPass {
    pub(crate) fn new(shared: Rc<SharedState>) -> Self {
        Self {
            verifier: Verifier::new(shared),
            table: 0,
            side: 0,
            low: None,
            chunks: 0,
            rechecks: Backoff::fixed(RECHECK_PAUSE).attempts(RECHECK_ROUNDS + 1),
            mismatches: BTreeSet::new(),
        }
    }

    /// True until the first chunk is verified.
    pub(crate) fn is_new(&self) -> bool {
        (self.table, self.chunks) == (0, 0)
    }

    /// Verifies the next chunk, or rechecks the mismatches after the last one.
    pub(crate) async fn step(
        &mut self,
        streams: &StreamStates,
    ) -> Result<PassProgress, ReshardError> {
        let verifier = &mut self.verifier;
        if self.table == verifier.shared.tables.len() {
            if self.mismatches.is_empty() || !self.rechecks.wait().await {
                collisions::check(&verifier.shared, streams, &self.mismatches).await?;
                return Ok(PassProgress::Complete(std::mem::take(&mut self.mismatches)));
            }
            self.mismatches = verifier.recheck(&self.mismatches).await?;
            return Ok(PassProgress::Partial(self.table, 0));
        }
        let table = &verifier.shared.tables[self.table];
        let low = self.low.as_deref();
        let is_listed = table
            .conversion
            .as_ref()
            .is_some_and(|c| c.is_key_recollated);
        let has_more_sides = is_listed && self.side + 1 < table.sources.len() + table.targets.len();
        let is_in_chain =
            verifier.shared.has_chains && table.foreign_keys.iter().any(|key| key.changes_rows());
        let (high, more) = if is_listed {
            verifier.compare_listed(self.table, self.side, low).await?
        } else {
            verifier.compare_chunk(self.table, low).await?
        };
        if is_in_chain || verifier.shared.needs_repair.get() {
            CopyStream::repair(&verifier.shared, streams, &more).await?;
        }
        self.mismatches.extend(more);
        self.limit_mismatches(streams).await?;
        self.chunks += 1;
        let done = PassProgress::Partial(self.table, self.chunks);
        if high.is_none() && has_more_sides {
            self.side += 1;
        } else if high.is_none() {
            self.table += 1;
            self.side = 0;
            self.chunks = 0;
        }
        self.low = high;
        Ok(done)
    }

    /// Fails if there are too many mismatches, after giving catch-up time to copy a burst of changes.
    async fn limit_mismatches(&mut self, streams: &StreamStates) -> Result<(), ReshardError> {
        let mut retries = Backoff::fixed(RECHECK_PAUSE).attempts(RECHECK_ROUNDS + 1);
        while let Some(pause) = retries.next_pause() {
            if self.mismatches.len() <= MISMATCHES_MAX {
                return Ok(());
            }
            tokio::time::sleep(pause).await;
            self.mismatches = self.verifier.recheck(&self.mismatches).await?;
        }
        collisions::check(&self.verifier.shared, streams, &self.mismatches).await?;
        let (n, row) = self.mismatches.first().cloned().unwrap_or_default();
        let tables = &self.verifier.shared.tables;
        let one = tables.get(n).map(|t| t.mismatch_message(&row));
        Err(ReshardError::new(format!(
            "more than {MISMATCHES_MAX} rows differ; for example, {}",
            one.unwrap_or_default()
        )))
    }
}
