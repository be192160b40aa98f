//! Protects cross-shard writes and locking reads from concurrent sharding key updates
//! (docs/decisions/cross-shard-writes.md). Without gap locks, a row can move from a shard that has not been
//! read yet to one that has.

mod barrier;

use crate::exec::Run;
use crate::exec::session_state::isolation::locks_gaps;
use crate::session::branches::Branches;
use crate::session::client_state::ClientState;
use crate::session::key_update_watch::MoveWatch;
use crate::session::{ExecError, ExecResult, Session};
use crate::worker::Worker;
use catalog::TableName;
use errors::{Cause, TransactionError};
use peers::call::TableBits;
use router::{Access, Operator, QueryPlan};
use smallvec::SmallVec;
use txn::key_updates::KeyUpdateStatus;

/// Starts watching for key updates before a cross-shard statement. [`end`] must follow, even on failure.
pub(crate) async fn begin(
    session: &mut Session,
    query: &QueryPlan,
    operator: &Operator,
    run: Run<'_>,
) -> Result<(), ExecError> {
    let locks = matches!(query.access, Access::Write | Access::LockingRead) || query.flags.locking;
    if !locks {
        return Ok(());
    }
    let locks_gaps = locks_gaps(session);
    // A write runs in a transaction. In an autocommit read, each shard releases its locks independently.
    let keeps_locks = query.access == Access::Write
        || session.branches.in_transaction()
        || !session.client.settings.autocommit;
    if locks_gaps && keeps_locks {
        return Ok(());
    }
    let (tables, names) = sharded_tables(run);
    let shards = operator.properties().read_shards();
    // A moving row was locked meanwhile, so it may be skipped; its lock prevents it from being taken twice.
    let may_skip = query.flags.skips_locked && query.access == Access::LockingRead && keeps_locks;
    if tables.is_empty() || shards.len() < 2 || may_skip && run.plan.tables.len() == 1 {
        return Ok(());
    }
    let moves = &session.worker.shared.key_updates;
    let since = match moves.status(incarnation(&session.worker), tables, &shards) {
        KeyUpdateStatus::Quiet(now) => now,
        status => {
            let worker = session.worker.clone();
            if let KeyUpdateStatus::Unknown(now) = status {
                let markers = Box::pin(barrier::read_markers(&worker, now, &shards));
                session.cancellable(markers).await??;
            }
            let quiet = Box::pin(barrier::wait(&worker, tables, &shards));
            let quiet = session.cancellable(quiet).await?;
            quiet.map_err(|why| rows_moved_error(&names, why))?
        }
    };
    session.client.statement.move_watch = Some(Box::new(MoveWatch {
        tables,
        names,
        since,
        locks_gaps,
    }));
    Ok(())
}

/// Fails if a key update may have overlapped the statement. Call after the shards have been read, before the
/// statement commits or its response ends.
pub(crate) fn check(session: &Session) -> Result<(), ExecError> {
    let Some(watch) = &session.client.statement.move_watch else {
        return Ok(());
    };
    let moves = &session.worker.shared.key_updates;
    if watch.locks_gaps && session.branches.in_transaction()
        || moves.is_quiet_since(incarnation(&session.worker), watch.tables, watch.since)
    {
        return Ok(());
    }
    let why =
        "a transaction that changes sharding keys began to commit while the statement was running";
    Err(rows_moved_error(&watch.names, why.to_string()))
}

/// Stops watching. Rolls back after a key-update error, because clients take its code to mean that the whole
/// transaction was rolled back.
pub(crate) async fn end(client: &mut ClientState, branches: &mut Branches, done: &ExecResult) {
    client.statement.move_watch = None;
    if let Err(ExecError::Error(error)) = done
        && let Cause::Transaction(TransactionError::RowsMoved { .. }) = error.cause()
    {
        branches.rollback_all().await;
    }
}

fn incarnation(worker: &Worker) -> u64 {
    worker.shared.peers.me().registered().incarnation
}

fn rows_moved_error(names: &[TableName], why: String) -> ExecError {
    let names: Vec<_> = names.iter().map(TableName::to_string).collect();
    let tables = names.join(", ");
    TransactionError::RowsMoved { tables, why }.into()
}

/// Returns the statement's tables whose rows can move. A cross-shard view counts as all tables.
fn sharded_tables(run: Run<'_>) -> (TableBits, SmallVec<[TableName; 2]>) {
    let mut bits = TableBits::default();
    let mut names = SmallVec::new();
    let named = run.plan.tables.iter();
    for table in named.filter_map(|name| run.catalog.tables.get(name)) {
        if table.is_view() {
            bits = TableBits::ALL;
        } else if table.sharding().is_some() {
            bits.add(table.id);
        } else {
            continue;
        }
        names.push(table.name.clone());
    }
    (bits, names)
}
