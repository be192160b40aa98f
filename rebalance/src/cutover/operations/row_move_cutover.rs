//! The cutover of a row move. Each target inserts the rows of its shadow tables into the serving tables. Each
//! source moves these rows out of the serving tables, into the shadow tables of the rollback window.
//!
//! A shard does its part in one local transaction, which also writes a marker. The shards commit one by one,
//! but statements stay buffered until the catalog has the new placement, or until every marked shard is
//! reverted.

use super::{Cutover, collect_results, run_on_all};
use crate::ReshardError;
use crate::backfill::checkpoint::Checkpoint;
use crate::backfill::copy_stream::{check_streams, pause_streams};
use crate::backfill::row_count::measure;
use crate::backfill::row_diff::{Checksum, checksum};
use crate::model::copy_plan::CopyPlan;
use crate::model::moving_table::MovingTable;
use crate::model::row_move_plan::MoveSize;
use crate::server::connections::{Role, Servers};
use bulk::commit_probe;
use catalog::{Catalog, ShardId};
use errors::number::ER_DUP_ENTRY;
use schema::insert_fence;
use shard::ServerConn;
use std::time::Duration;
use supervisor::Backoff;
use tokio::task::JoinSet;
use tokio::time::Instant;
use txn::undo::maintenance_writes::{has_provisional_changes, skip_lock_checks};

/// Rows per statement.
const NAMED_MAX: usize = 500;
/// Pause before checking again whether a provisional commit has been decided.
const IN_DOUBT_PAUSE: Duration = Duration::from_millis(5);

impl Cutover<'_> {
    /// Does what need not wait until statements are buffered. Fails if the rows have become too many to move
    /// within `pause`.
    pub(crate) async fn prepare_row_move(&mut self, pause: Duration) -> Result<(), ReshardError> {
        let plan = self.plan;
        let checkpoint = self.shared.checkpoint;
        let catalog = self.servers.catalog();
        let prepared = run_on_all(&mut self.conns, |shard, conn| {
            prepare_on(conn, &catalog, plan, checkpoint, shard)
        });
        let mut size = MoveSize::default();
        collect_results(prepared.await)?
            .into_values()
            .for_each(|more| size += more);
        let rows = size.rows;
        let needed_ms = size.pause_ms();
        if u128::from(needed_ms) <= pause.as_millis() {
            return Ok(());
        }
        Err(ReshardError::new(format!(
            "moving {rows} rows would buffer statements for about {needed_ms} ms: allow it with `shardctl \
             reshard set {} --pause-ms-max {}`, or end the job and start another",
            checkpoint.job.0,
            2 * needed_ms
        )))
    }

    /// Waits until no provisional commit on the tables can be undone: the undo would look for its rows on
    /// their old shard. Prepared XA branches hold up the final catch-up instead.
    pub(crate) async fn settle(&mut self, until: Instant) -> Result<(), ReshardError> {
        let plan = self.plan;
        let settled = run_on_all(&mut self.conns, |shard, conn| async move {
            let mut retries = Backoff::fixed(IN_DOUBT_PAUSE).until(until - 2 * IN_DOUBT_PAUSE);
            for table in plan.buffered.get(&shard).into_iter().flatten() {
                while has_provisional_changes(conn, table).await? {
                    if !retries.wait().await {
                        return Err(ReshardError::new(format!(
                            "a transaction that changed {table} on {} is in doubt",
                            conn.shard
                        )));
                    }
                }
            }
            Ok(())
        });
        collect_results(settled.await).map(drop)
    }

    /// Moves the rows in one open transaction per shard. `tasks` are the copy streams, which would take the
    /// deletes for changes to copy.
    pub(crate) async fn move_rows(&mut self, tasks: &mut JoinSet<()>) -> Result<(), ReshardError> {
        let plan = self.plan;
        let checkpoint = self.shared.checkpoint;
        let _paused = pause_streams(self.streams).await;
        tasks.shutdown().await;
        // A stream that failed may have left a change half copied.
        check_streams(self.streams)?;
        let begun = run_on_all(&mut self.conns, |_, conn| async move {
            conn.run("BEGIN").await?;
            checkpoint.mark_rows_moved(conn).await
        });
        collect_results(begun.await)?;
        for table in &plan.tables {
            self.move_table(table).await?;
        }
        Ok(())
    }

    /// Commits the moved rows, and checkpoints the binlog positions at which the reverse catch-up starts.
    pub(crate) async fn commit_rows(&mut self) -> Result<(), ReshardError> {
        let committed = run_on_all(&mut self.conns, |_, conn| async move {
            Ok(conn.run("COMMIT").await?)
        });
        collect_results(committed.await)?;
        self.start_reverse_catch_up().await
    }

    /// Moves one table's rows in the open transactions. Fails unless the sources have given up exactly the
    /// rows that the targets have received.
    async fn move_table(&mut self, table: &MovingTable) -> Result<(), ReshardError> {
        let keys = run_on_all(&mut self.conns, |shard, conn| {
            staged_keys(conn, table, shard)
        });
        let keys = Vec::from_iter(collect_results(keys.await)?.into_values().flatten());
        if keys.is_empty() {
            return Ok(());
        }
        let keys = &keys;
        let moved = run_on_all(&mut self.conns, |shard, conn| async move {
            if table.sources.contains(&shard) {
                move_out(conn, table, keys).await
            } else if table.targets.contains(&shard) {
                move_in(conn, table).await
            } else {
                Ok((0, 0))
            }
        });
        let moved = collect_results(moved.await)?;
        let sum = |shards: &[ShardId]| {
            let each = shards.iter().filter_map(|shard| moved.get(shard));
            each.fold((0, 0), |sum, one| (sum.0 + one.0, sum.1 ^ one.1))
        };
        if sum(&table.sources) == sum(&table.targets) {
            return Ok(());
        }
        self.shared.needs_verification.set(true);
        Err(ReshardError::new(format!(
            "rows of {} changed while statements were buffered: write only through the proxies",
            table.name
        )))
    }
}

/// Gives a source empty tables for the rows that leave. Returns the size of a target's shadow tables.
async fn prepare_on(
    conn: &mut ServerConn,
    catalog: &Catalog,
    plan: &CopyPlan,
    checkpoint: Checkpoint,
    shard: ShardId,
) -> Result<MoveSize, ReshardError> {
    if checkpoint.has_moved_rows(conn).await? {
        // The shadow tables may have the only copy of some rows.
        return Err(ReshardError::new(format!(
            "{} has lost the revert of an earlier cutover attempt: compare the tables with their copies in \
             shardwright_move, then end the job",
            conn.shard
        )));
    }
    skip_lock_checks(conn).await?;
    let mut size = MoveSize::default();
    for table in &plan.tables {
        if table.sources.contains(&shard) {
            let away = table.away.quoted();
            let serving = table.name.quoted();
            conn.run(&format!("CREATE TABLE IF NOT EXISTS {away} LIKE {serving}"))
                .await?;
            conn.run(&format!("DELETE FROM {away}")).await?;
        } else if table.targets.contains(&shard) {
            insert_fence::drop_from(conn, &table.name).await?;
            size += measure(conn, catalog, table, &table.shadow_sql(), "TRUE", u64::MAX).await?;
        }
    }
    Ok(size)
}

/// Returns a condition for each row of a shard's shadow table.
async fn staged_keys(
    conn: &mut ServerConn,
    table: &MovingTable,
    shard: ShardId,
) -> Result<Vec<String>, ReshardError> {
    if !table.targets.contains(&shard) {
        return Ok(Vec::new());
    }
    let key = &table.key;
    let sql = format!("SELECT {} FROM {}", key.select_list(), table.shadow_sql());
    let rows = conn.run(&sql).await?.text_rows()?;
    Ok(rows
        .iter()
        .map(|row| key.condition_of(&key.literals(row)))
        .collect())
}

/// Moves the rows with these keys out of the serving table. They are found by primary key, because selecting
/// them by hash slot would scan the table.
async fn move_out(
    conn: &mut ServerConn,
    table: &MovingTable,
    keys: &[String],
) -> Result<Checksum, ReshardError> {
    let columns = &table.columns;
    let serving = table.name.quoted();
    let away = table.away.quoted();
    for some in keys.chunks(NAMED_MAX) {
        let rows = table.verified_rows(&some.join(" OR "));
        let sql = format!(
            "INSERT INTO {away} ({columns}) SELECT {columns} FROM {serving} {} WHERE {rows} FOR UPDATE",
            table.key.index_hint()
        );
        conn.run(&sql).await?;
    }
    delete_serving_rows(conn, table, &away).await?;
    checksum(conn, table, &away).await
}

async fn move_in(conn: &mut ServerConn, table: &MovingTable) -> Result<Checksum, ReshardError> {
    let shadow = table.shadow_sql();
    match insert_serving_rows(conn, table, &shadow).await {
        Err(e) if e.code == Some(ER_DUP_ENTRY) => Err(e.with_context(&format!(
            "a moving row of {} has the same unique value as a row on its new shard; change one of them",
            table.name
        ))),
        inserted => inserted,
    }?;
    checksum(conn, table, &shadow).await
}

/// Inserts the rows of `copy`, a quoted table name, into the serving table.
async fn insert_serving_rows(
    conn: &mut ServerConn,
    table: &MovingTable,
    copy: &str,
) -> Result<(), ReshardError> {
    let columns = &table.columns;
    let serving = table.name.quoted();
    let sql = format!("INSERT INTO {serving} ({columns}) SELECT {columns} FROM {copy}");
    Ok(conn.run(&sql).await.map(drop)?)
}

/// Deletes the rows of `copy`, a quoted table name, from the serving table.
async fn delete_serving_rows(
    conn: &mut ServerConn,
    table: &MovingTable,
    copy: &str,
) -> Result<(), ReshardError> {
    let sql = format!(
        "DELETE serving FROM {copy} AS moved STRAIGHT_JOIN {} AS serving {} ON {}",
        table.name.quoted(),
        table.key.index_hint(),
        table.key.join_condition("moved", "serving")
    );
    Ok(conn.run(&sql).await.map(drop)?)
}

/// Undoes a shard's part of an aborted row move, if the shard has committed it.
pub(crate) async fn revert_on(
    servers: &Servers,
    plan: &CopyPlan,
    shard: ShardId,
) -> Result<(), ReshardError> {
    // This kills the attempt's connection, so its transaction has ended.
    let mut conn = servers.open(shard, Role::Cutover).await?;
    let checkpoint = Checkpoint {
        job: servers.job,
        serving: plan.serving,
    };
    conn.run("BEGIN").await?;
    if checkpoint.has_moved_rows(&mut conn).await? {
        skip_lock_checks(&mut conn).await?;
        for table in &plan.tables {
            if table.sources.contains(&shard) {
                insert_serving_rows(&mut conn, table, &table.away.quoted()).await?;
            } else if table.targets.contains(&shard) {
                delete_serving_rows(&mut conn, table, &table.shadow_sql()).await?;
            }
        }
        checkpoint.unmark_rows_moved(&mut conn).await?;
    }
    conn.run("COMMIT").await?;
    if !servers.replicas(shard).is_empty() {
        // An interrupted revert may have committed without a replica's acknowledgement.
        commit_probe(&mut conn).await?;
    }
    Ok(())
}
