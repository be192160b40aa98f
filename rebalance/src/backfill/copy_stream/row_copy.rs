//! Copies the rows that match a condition from the serving table to the shadow tables.

use super::{CHANGED_MAX, CopyStream, Read, SharedState, StreamStates, Write, pause_streams};
use crate::ReshardError;
use crate::backfill::batch_writer;
use crate::backfill::conversion::SourceRows;
use crate::backfill::row_diff::Mismatch;
use crate::model::moving_table::MovingTable;
use crate::model::table_names::Layout;
use crate::server::connections::Role;
use catalog::ShardId;
use shard::{RowStream, ServerConn};
use std::collections::BTreeSet;
use std::rc::Rc;

/// Limit on the attempts of one statement.
const TRIES: u32 = 20;

impl CopyStream {
    /// Copies differing rows again. Their sources are unknown, so all are read, and all streams pause.
    pub(crate) async fn repair(
        shared: &Rc<SharedState>,
        streams: &StreamStates,
        mismatches: &BTreeSet<Mismatch>,
    ) -> Result<(), ReshardError> {
        Self::copy_again(shared, streams, mismatches, Write::Replace).await
    }

    /// Like [`Self::repair`] for one row, but fails if the row collides with another.
    pub(crate) async fn insert_again(
        shared: &Rc<SharedState>,
        streams: &StreamStates,
        mismatch: &Mismatch,
    ) -> Result<(), ReshardError> {
        Self::copy_again(shared, streams, &[mismatch.clone()].into(), Write::Insert).await
    }

    async fn copy_again(
        shared: &Rc<SharedState>,
        streams: &StreamStates,
        mismatches: &BTreeSet<Mismatch>,
        write: Write,
    ) -> Result<(), ReshardError> {
        let (Some(source), false) = (streams.keys().next(), mismatches.is_empty()) else {
            return Ok(());
        };
        let mut stream = Self::new(*source, shared.clone(), Role::RepairRead, Role::RepairWrite);
        let _paused = pause_streams(streams).await;
        for (n, table) in shared.tables.iter().enumerate() {
            let rows = mismatches.iter().filter(|m| m.0 == n);
            let rows: Vec<&str> = rows.map(|m| &*m.1).collect();
            for some in rows.chunks(CHANGED_MAX) {
                let rows = some.join(" OR ");
                stream
                    .replace_rows(table, &table.sources, &rows, write)
                    .await?;
            }
        }
        Ok(())
    }

    /// Like [`Self::replace_rows`], but stores a marker before a row displaces one that may be verified
    /// already. A driver that repeats the change later would see no collision.
    pub(super) async fn update_rows(
        &mut self,
        table: &MovingTable,
        sources: &[ShardId],
        rows: &str,
    ) -> Result<(), ReshardError> {
        let checkpoint = self.shared.checkpoint;
        let may_resume_verification = checkpoint.serving == Layout::Old
            && self.state.is_backfilled()
            && table.cross_engine.is_none();
        if may_resume_verification && table.may_collide() {
            match self.replace_rows(table, sources, rows, Write::Insert).await {
                Err(error) if error.data_error.is_some() => self.clear_connections(),
                done => return done,
            }
            let store = self.shared.checkpoint_source(self.source).store;
            let conn = self.readers.on(store).await?;
            checkpoint.mark_collision(conn).await?;
        }
        self.replace_rows(table, sources, rows, Write::Replace)
            .await
    }

    /// After an error in copying, the connections still have unread rows and responses.
    fn clear_connections(&mut self) {
        self.readers.clear();
        self.writers.clear();
    }

    /// Replaces the shadow rows that match the condition `rows` with those of `sources`.
    async fn replace_rows(
        &mut self,
        table: &MovingTable,
        sources: &[ShardId],
        rows: &str,
        write: Write,
    ) -> Result<(), ReshardError> {
        // Delete all of them instead of finding out which were deleted or moved; the rest are inserted again.
        for target in if table.is_local() {
            sources
        } else {
            &table.targets
        } {
            let sql = format!("DELETE FROM {} WHERE {rows}", table.shadow_sql());
            let conn = self.writers.on(*target).await?;
            run_with_retries(conn, &sql).await?;
        }
        let rows = &table.copied_rows(rows);
        for source in sources {
            self.copy_from(table, *source, rows, Read::Locking, write)
                .await?;
        }
        Ok(())
    }

    /// Copies a source shard's rows that match a condition, and returns their number. Retries after a lock
    /// conflict, or if a server had to be asked for the collation weights of some sharding keys.
    pub(super) async fn copy_from(
        &mut self,
        table: &MovingTable,
        source: ShardId,
        condition: &str,
        read: Read,
        write: Write,
    ) -> Result<u64, ReshardError> {
        for _ in 0..TRIES {
            match self.try_copy(table, source, condition, read, write).await {
                Ok(Some(count)) => return Ok(count),
                Ok(None) => {
                    let conn = self.readers.on(source).await?;
                    // An external server may lack the collation that the key has on the shards.
                    let conn = match table.targets.first().filter(|_| conn.is_external) {
                        Some(target) => self.writers.on(*target).await?,
                        None => conn,
                    };
                    self.shared.placer.learn(conn).await?;
                }
                Err(e) if e.is_lock_conflict() => {
                    if table.may_displace() {
                        // The affected-row counts of some batches are lost.
                        self.shared.needs_verification.set(true);
                    }
                    self.clear_connections();
                }
                Err(e) => return Err(e),
            }
        }
        Err(ReshardError::new(format!(
            "timed out waiting for row locks of {}",
            table.name
        )))
    }

    /// Returns `None` if some rows could not be placed yet.
    async fn try_copy(
        &mut self,
        table: &MovingTable,
        source: ShardId,
        condition: &str,
        read: Read,
        write: Write,
    ) -> Result<Option<u64>, ReshardError> {
        let shared = &self.shared;
        let serving = &self.shared.serving(table);
        let conn = self.readers.on(source).await?;
        let from = match (&table.conversion, read) {
            (None, Read::Snapshot) => format!("{serving} WHERE {condition}"),
            (None, Read::Locking) => format!("{serving} WHERE {condition} LOCK IN SHARE MODE"),
            (Some(conversion), _) => {
                let rows = SourceRows {
                    table,
                    conversion,
                    serving,
                    condition,
                };
                if read == Read::Locking {
                    rows.wait_for_commits(conn).await?;
                }
                if conversion.is_local {
                    let (count, has_replaced) = rows.write_locally(conn, write.verb()).await?;
                    if has_replaced && conversion.may_collide {
                        shared.needs_verification.set(true);
                    }
                    return Ok(Some(count));
                }
                rows.converted(conn).await?
            }
        };
        let sql = format!("SELECT {} FROM {from}", table.selected);
        let rows = RowStream::select(conn, &sql).await?;
        let copied = batch_writer::copy(
            &mut self.writers,
            table,
            &shared.placer,
            &shared.needs_verification,
            conn,
            rows,
            write.verb(),
        )
        .await;
        copied.map_err(|e| match table.conversion {
            Some(_) => e.for_unfit_row(&table.name, &table.shadow, "a row"),
            None => e,
        })
    }
}

/// Runs a statement, retrying on lock conflicts.
async fn run_with_retries(conn: &mut ServerConn, sql: &str) -> Result<(), ReshardError> {
    for _ in 0..TRIES {
        match conn.run(sql).await.map_err(ReshardError::from) {
            Ok(_) => return Ok(()),
            Err(e) if e.is_lock_conflict() => {}
            Err(e) => return Err(e),
        }
    }
    Err(ReshardError::new(format!(
        "timed out waiting for row locks on {}",
        conn.shard
    )))
}
