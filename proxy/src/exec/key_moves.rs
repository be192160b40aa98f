//! Writes and locking reads of several shards beside transactions that change sharding keys (decision 51).
//! Without locks on gaps, a row can leave a shard that is still to be read for one that has been.

mod open_moves;

use super::Run;
use super::isolation::locks_gaps;
use crate::session::move_watch::MoveWatch;
use crate::session::{Done, Session, Stop};
use catalog::{ShardId, TableName};
use errors::{Cause, TransactionError};
use peers::call::TableBits;
use router::plan::gather::GatherRoute;
use router::{Access, Forward, Operator};
use smallvec::SmallVec;
use txn::key_moves::Outlook;

type ReadShards = SmallVec<[ShardId; 8]>;

/// Before a statement of several shards; [`end`] follows, also if this fails.
pub(super) async fn begin(
    s: &mut Session,
    (f, operator): (&Forward, &Operator),
    run: Run<'_>,
) -> Result<(), Stop> {
    let locks = matches!(f.access, Access::Write | Access::LockingRead) || f.traits.locking;
    if !locks {
        return Ok(());
    }
    let locks_gaps = locks_gaps(s);
    // A write has a transaction of its own. The shards of a read under autocommit let go each by itself.
    let keeps_locks =
        f.access == Access::Write || s.branches.in_transaction() || !s.client.settings.autocommit;
    if locks_gaps && keeps_locks {
        return Ok(());
    }
    let (tables, names) = sharded_tables(run);
    let shards = read_shards(operator);
    // A row that moves was locked meanwhile, so it may be skipped; with its lock it is not taken twice.
    let may_skip = f.traits.skips_locked && f.access == Access::LockingRead && keeps_locks;
    if tables.is_empty() || shards.len() < 2 || may_skip && run.plan.tables.len() == 1 {
        return Ok(());
    }
    let moves = &s.worker.shared.key_moves;
    let since = match moves.outlook(incarnation(s), tables, &shards) {
        Outlook::Quiet(now) => now,
        outlook => {
            let worker = s.worker.clone();
            if let Outlook::Unknown(now) = outlook {
                let marks = Box::pin(open_moves::read_marks(&worker, now, &shards));
                s.unless_ended(marks).await??;
            }
            let quiet = Box::pin(open_moves::wait(&worker, tables, &shards));
            let quiet = s.unless_ended(quiet).await?;
            quiet.map_err(|why| moved(&names, why))?
        }
    };
    s.branches.move_watch = Some(Box::new(MoveWatch {
        tables,
        names,
        since,
        locks_gaps,
    }));
    Ok(())
}

/// When the shards have been read, before the statement commits or its answer ends.
pub(super) fn check(s: &Session) -> Result<(), Stop> {
    let Some(watch) = &s.branches.move_watch else {
        return Ok(());
    };
    let moves = &s.worker.shared.key_moves;
    if watch.locks_gaps && s.branches.in_transaction()
        || moves.is_quiet_since(incarnation(s), watch.tables, watch.since)
    {
        return Ok(());
    }
    let why = "a transaction that changes sharding keys began to commit while it ran";
    Err(moved(&watch.names, why.to_string()))
}

/// After the statement. Clients take the error's code to mean that nothing is left of the transaction.
pub(super) async fn end(s: &mut Session, done: &Done) {
    s.branches.move_watch = None;
    if let Err(Stop::Error(error)) = done
        && let Cause::Transaction(TransactionError::RowsMoved { .. }) = error.cause()
    {
        s.branches.rollback_all().await;
    }
}

fn incarnation(s: &Session) -> u64 {
    s.worker.shared.peers.me().registered().incarnation
}

fn moved(names: &[TableName], why: String) -> Stop {
    let names: Vec<_> = names.iter().map(TableName::to_string).collect();
    let tables = names.join(", ");
    TransactionError::RowsMoved { tables, why }.into()
}

/// Those whose rows can move. A view over several shards stands for any.
fn sharded_tables(run: Run<'_>) -> (TableBits, SmallVec<[TableName; 2]>) {
    let (mut bits, mut names) = (TableBits::default(), SmallVec::new());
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

/// Where it searches for rows of sharded tables.
fn read_shards(operator: &Operator) -> ReadShards {
    let of_copies = |route: &GatherRoute| {
        let sources = route.tables.iter().flat_map(|t| t.shards.iter().copied());
        let mut all: ReadShards = sources.collect();
        all.sort_unstable();
        all.dedup();
        all
    };
    match operator {
        Operator::Scatter(shards) | Operator::Write(shards) => shards.clone(),
        Operator::LockByKeys(route) => route.shards.iter().copied().collect(),
        Operator::Merge(route) => route.shards.iter().copied().collect(),
        Operator::Partial(route) => route.shards.clone(),
        Operator::Resolve(both) => read_shards(&both.1),
        Operator::Find(both) => read_shards(&both.1),
        Operator::Gather(route) => of_copies(route),
        Operator::Stage(route) => of_copies(&route.copies),
        Operator::One(_) | Operator::Any | Operator::Replicate(_) | Operator::LockEverywhere(_) => {
            ReadShards::new()
        }
    }
}
