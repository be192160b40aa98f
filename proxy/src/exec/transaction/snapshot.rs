//! Consistent snapshots across shards: decides which reads get one, and begins their branches at a cut
//! (docs/decisions/consistent-reads.md).

use crate::cached_plan::table_bits;
use crate::exec::Run;
use crate::exec::session_state::isolation::isolation_level;
use crate::session::branches::Branches;
use crate::session::cancellation::cancellable;
use crate::session::client_state::ConsistentRead;
use crate::session::transaction::{OpenTransaction, Transaction};
use crate::session::{ExecError, Outcome, Session};
use catalog::{ShardId, Table};
use errors::TransactionError;
use peers::call::TableBits;
use router::parse::statement_flags::StoredCalls;
use router::{Access, Operator, QueryPlan};
use shard::{Begin, Isolation, NextTransaction, TransactionEnd};
use std::time::{Duration, Instant};
use txn::TransactionMode;
use txn::cut::{CutError, CutScope};

/// The initial delay between attempts, doubled after each.
const RETRY_DELAY_MIN: Duration = Duration::from_millis(2);
/// The maximum delay between attempts.
const RETRY_DELAY_MAX: Duration = Duration::from_millis(100);

/// A transaction that has no branch yet.
#[derive(Clone)]
struct Unbegun {
    open: OpenTransaction,
    next: Option<NextTransaction>,
}

impl Unbegun {
    /// Returns the session's transaction, or the one that its next statement opens under autocommit=0.
    fn of(branches: &Branches) -> Self {
        let open = branches.transaction.open().cloned();
        Self {
            open: open.unwrap_or_else(|| OpenTransaction::by(Begin::default())),
            next: branches.next.clone(),
        }
    }

    /// Returns the hidden transaction around an autocommit read.
    fn hidden(s: &Session, f: &QueryPlan, operator: &Operator) -> Self {
        // The statement that remains after its subqueries may be a broadcast join too.
        let may_broadcast = match operator {
            Operator::Broadcast(_) => true,
            Operator::Subqueries(_) => {
                f.tables.len() > 1 && s.client.statement.replica_demand.is_none()
            }
            _ => false,
        };
        let begin = Begin {
            snapshot: false,
            // A read-only transaction cannot create temporary tables.
            read_only: (f.access == Access::Read && !may_broadcast).then_some(true),
        };
        // The only isolation level at which a snapshot lasts.
        let next = NextTransaction {
            isolation: Some("REPEATABLE READ".to_string()),
            read_only: None,
        };
        let open = OpenTransaction {
            is_hidden: true,
            // The branches need no names, because they are never committed.
            mode: may_broadcast.then_some(TransactionMode::BestEffort),
            ..OpenTransaction::by(begin)
        };
        Self {
            open,
            next: Some(next),
        }
    }

    fn install(self, branches: &mut Branches) {
        branches.transaction = Transaction::Open(self.open);
        branches.next = self.next;
    }
}

/// Begins the session's new transaction with a snapshot of every shard, or ends it.
pub(crate) async fn open(s: &mut Session, run: Run<'_>) -> Result<(), ExecError> {
    let scope = CutScope {
        tables: TableBits::ALL,
        shards: run.catalog.shard_ids(),
    };
    let opened = begin_at_cut(s, &Unbegun::of(&s.branches), &scope).await;
    if opened.is_err() {
        s.branches.rollback_all().await;
    }
    opened
}

/// Gives a cross-shard read a consistent snapshot if `shardwright_consistent_read` asks for one. Returns true
/// if that has opened a hidden transaction, which the caller ends.
pub(crate) async fn open_for_read(
    s: &mut Session,
    f: &QueryPlan,
    operator: &Operator,
    run: Run<'_>,
) -> Result<bool, ExecError> {
    let is_hidden = is_autocommit_read(s, f);
    let is_wanted = match s.client.transactions.consistent_read {
        ConsistentRead::Off => false,
        ConsistentRead::Auto => {
            is_plain_aggregate(s, f, operator, run) && (is_hidden || is_first_read(s))
        }
        // Transactions got their snapshot when they began.
        ConsistentRead::On => is_hidden,
    };
    if !is_wanted {
        // The session's own connections keep a read view only in a transaction.
        let is_in_session =
            s.client.statement.temporary_shard.is_some() && f.access == Access::Read;
        return Ok(is_in_session && open_hidden(s, f, operator));
    }
    let shards = match f.access {
        Access::Read => operator.properties().read_shards().to_vec(),
        // A locking read needs the snapshot too, because its subqueries take no locks.
        _ => run.catalog.shard_ids(),
    };
    if shards.len() < 2 {
        return Ok(false);
    }
    let (transaction, tables) = if is_hidden {
        (Unbegun::hidden(s, f, operator), read_tables(run))
    } else {
        (Unbegun::of(&s.branches), TableBits::ALL)
    };
    Box::pin(begin_at_cut(s, &transaction, &CutScope { tables, shards })).await?;
    Ok(is_hidden)
}

/// Opens a hidden transaction in which each shard keeps one read view from its first read. Returns false if
/// the statement needs none.
pub(crate) fn open_hidden(s: &mut Session, f: &QueryPlan, operator: &Operator) -> bool {
    s.branches.release_idle();
    s.branches.begin_cross_shard_read(&s.client);
    // A read view would not show the uncommitted rows that the session has asked for.
    let is_needed = is_autocommit_read(s, f) && isolation_level(s) != Isolation::ReadUncommitted;
    if is_needed {
        Unbegun::hidden(s, f, operator).install(&mut s.branches);
    }
    is_needed
}

/// Ends a hidden transaction. It changed nothing, and a COMMIT error could not follow the rows anyway.
pub(crate) async fn close_hidden(s: &mut Session, outcome: Option<&Outcome>) {
    if outcome.is_some_and(|outcome| outcome.error.is_none()) {
        s.branches.release_readers(TransactionEnd::Rollback).await;
    }
    s.branches.rollback_all().await;
}

/// Returns true if the statement has, or would get, a hidden transaction that can create temporary tables.
pub(crate) fn allows_temporary_tables(s: &Session, f: &QueryPlan) -> bool {
    match s.branches.transaction.open() {
        Some(open) => open.is_hidden && open.begin.read_only.is_none(),
        None => is_autocommit_read(s, f) && isolation_level(s) != Isolation::ReadUncommitted,
    }
}

/// Returns true for a read that is a transaction of its own.
pub(crate) fn is_autocommit_read(s: &Session, f: &QueryPlan) -> bool {
    let reads = matches!(f.access, Access::Read | Access::LockingRead);
    // Other sessions cannot commit changes to tables that this session has locked.
    let is_locked = s.branches.locked().next().is_some();
    reads && !is_locked && s.client.settings.autocommit && !s.branches.in_transaction()
}

/// Returns true if the statement takes the first snapshots of a client's REPEATABLE READ transaction.
fn is_first_read(s: &Session) -> bool {
    let branches = &s.branches;
    let chosen = &s.client.transactions;
    let is_usable = match &branches.transaction {
        Transaction::Idle => !s.client.settings.autocommit,
        Transaction::Open(open) => !open.is_hidden,
        Transaction::Aborted | Transaction::Committing => false,
    };
    let has_temporary_tables = branches.iter().any(|b| b.pins.may_have_tables());
    is_usable
        && (!branches.is_begun() || branches.has_used_no_table && !has_temporary_tables)
        && branches.locked().next().is_none()
        && isolation_level(s) == Isolation::RepeatableRead
        && chosen.mode.unwrap_or(s.client.default_mode) != TransactionMode::Single
}

/// Returns true for an aggregate query that reads committed rows on primaries, and neither locks nor writes.
fn is_plain_aggregate(s: &Session, f: &QueryPlan, operator: &Operator, run: Run<'_>) -> bool {
    let flags = run.plan.flags;
    flags.aggregates
        && f.access == Access::Read
        && !(flags.locking
            || flags.named_locks
            || flags.sequences
            || flags.stored_code
            || flags.analyzes_dml)
        && !matches!(operator, Operator::Gather(route) if route.locks_rows())
        && s.client.statement.replica_demand.is_none()
        && isolation_level(s) != Isolation::ReadUncommitted
}

/// Returns the tables whose commits can change the statement's result.
fn read_tables(run: Run<'_>) -> TableBits {
    let flags = run.plan.flags;
    if flags.stored_code || flags.stored_calls != StoredCalls::Unknown {
        return TableBits::ALL;
    }
    // A commit does not report the tables that its changes have cascaded to.
    let has_cascades = |t: &Table| {
        t.definition
            .foreign_keys
            .iter()
            .any(|key| key.changes_rows())
    };
    table_bits(run.catalog, &run.plan.tables, has_cascades)
}

/// Makes `transaction` the session's, with a snapshot of each shard at one cut. If no cut can be had, the
/// session stays as it was: clients do not take error 1205 to end their transaction.
async fn begin_at_cut(
    s: &mut Session,
    transaction: &Unbegun,
    scope: &CutScope,
) -> Result<(), ExecError> {
    // Without a transaction, connections are acquired but no branch is begun.
    let before = (
        std::mem::take(&mut s.branches.transaction),
        s.branches.next.take(),
    );
    if std::mem::take(&mut s.branches.has_used_no_table) && s.branches.is_begun() {
        // A branch cannot get its snapshot after it has begun, and these have nothing to lose.
        s.branches.rollback_all().await;
    }
    let deadline = Instant::now() + s.worker.shared.transactions.snapshot_wait();
    let mut delay = RETRY_DELAY_MIN;
    let error = loop {
        let failed = match attempt(s, transaction, scope).await {
            Ok(Ok(())) => return Ok(()),
            Ok(Err(why)) => Ok(why.to_string()),
            Err(error) => Err(error),
        };
        s.branches.rollback_all().await;
        s.branches.release_idle();
        match failed {
            Ok(_) if Instant::now() < deadline => {}
            Ok(why) => break TransactionError::SnapshotUnavailable { why }.into(),
            Err(error) => break error,
        }
        if let Err(error) = s.cancellable(tokio::time::sleep(delay)).await {
            break error;
        }
        delay = RETRY_DELAY_MAX.min(delay * 2);
    };
    (s.branches.transaction, s.branches.next) = before;
    Err(error)
}

/// Makes one attempt. The inner error is the reason to retry.
async fn attempt(
    s: &mut Session,
    transaction: &Unbegun,
    scope: &CutScope,
) -> Result<Result<(), CutError>, ExecError> {
    // Commits must not wait for the pools.
    acquire(s, &scope.shards).await?;
    let cuts = s.worker.cuts.clone();
    let window = match scope.shards.len() {
        0 | 1 => None,
        _ => match s.cancellable(cuts.open(scope)).await? {
            Ok(window) => Some(window),
            Err(why) => return Ok(Err(why)),
        },
    };
    let mut with_snapshot = transaction.clone();
    with_snapshot.open.begin.snapshot = true;
    with_snapshot.install(&mut s.branches);
    acquire(s, &scope.shards).await?;
    begin_branches(s).await?;
    if let Some(open) = s.branches.transaction.open_mut() {
        // Branches on other shards begin as usual.
        open.begin = transaction.open.begin;
    }
    match window {
        Some(window) => s.cancellable(window.close()).await,
        None => Ok(Ok(())),
    }
}

async fn acquire(s: &mut Session, shards: &[ShardId]) -> Result<(), ExecError> {
    // A snapshot locks nothing, even if the statement that needs it will.
    let mut write_set = s.client.statement.write_set.get_mut().clone();
    write_set.locks_reads = false;
    let s = &mut **s.with_write_set(write_set);
    let worker = &s.worker;
    let client = &s.client;
    let branches = &mut s.branches;
    let acquiring = async {
        branches.warm_pools(worker, client, shards).await;
        for shard in shards {
            branches
                .acquire_to_read(worker, client, *shard, false)
                .await?;
        }
        Ok(())
    };
    cancellable(worker, &s.io, &client.info, acquiring).await?
}

/// Sends the planned start of every branch, in parallel.
async fn begin_branches(s: &mut Session) -> Result<(), ExecError> {
    for branch in s.branches.iter_mut().filter(|b| b.open) {
        branch.conn()?.send_planned().await?;
    }
    for branch in s.branches.iter_mut().filter(|b| b.open) {
        branch.conn()?.confirm().await?;
    }
    Ok(())
}
