//! Consistent snapshots across shards: decides which reads get one, and begins their branches at a cut
//! (docs/decisions/consistent-reads.md).

use crate::cached_plan::{has_cascades, table_bits};
use crate::exec::Run;
use crate::exec::session_state::isolation::isolation_level;
use crate::session::branches::Branches;
use crate::session::cancellation::cancellable;
use crate::session::client_state::ClientState;
use crate::session::client_state::ConsistentRead;
use crate::session::settings::UserVariables;
use crate::session::transaction::{OpenTransaction, Transaction};
use crate::session::{ExecError, Outcome, Session};
use catalog::ShardId;
use errors::TransactionError;
use peers::call::TableBits;
use router::parse::statement_flags::StoredCalls;
use router::{Access, Operator, QueryPlan};
use shard::{Begin, Isolation, NextTransaction, TransactionEnd};
use std::time::Duration;
use supervisor::Backoff;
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
    fn hidden(client: &ClientState, query: &QueryPlan, operator: &Operator) -> Self {
        // The statement that remains after its subqueries may be a broadcast join too.
        let may_broadcast = match operator {
            Operator::Broadcast(_) => true,
            Operator::Subqueries(_) => {
                query.tables.len() > 1 && client.statement.replica_demand.is_none()
            }
            _ => false,
        };
        let begin = Begin {
            snapshot: false,
            // A read-only transaction cannot create temporary tables.
            read_only: (query.access == Access::Read && !may_broadcast).then_some(true),
        };
        // The only isolation level at which a snapshot lasts.
        let next = NextTransaction {
            isolation: Some("REPEATABLE READ".to_string()),
            read_only: None,
        };
        let open = OpenTransaction {
            is_hidden: true,
            // The branches need no names, because they are never committed.
            mode: may_broadcast.then_some(TransactionMode::OnePhase),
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
pub(crate) async fn open(session: &mut Session, run: Run<'_>) -> Result<(), ExecError> {
    let scope = CutScope {
        tables: TableBits::ALL,
        shards: run.catalog.shard_ids(),
    };
    let opened = begin_at_cut(session, &Unbegun::of(&session.branches), &scope).await;
    if opened.is_err() {
        session.branches.rollback_all().await;
    }
    opened
}

/// Gives a cross-shard read a consistent snapshot if `shardwright_consistent_read` asks for one. Returns true
/// if that has opened a hidden transaction, which the caller ends.
pub(crate) async fn open_for_read(
    session: &mut Session,
    query: &QueryPlan,
    operator: &Operator,
    run: Run<'_>,
) -> Result<bool, ExecError> {
    let is_hidden = is_autocommit_read(&session.client, &session.branches, query);
    let is_wanted = match session.client.transactions.consistent_read {
        ConsistentRead::Off => false,
        ConsistentRead::Auto => {
            is_plain_aggregate(session, query, operator, run)
                && (is_hidden || is_first_read(session))
        }
        // Transactions got their snapshot when they began.
        ConsistentRead::On => is_hidden,
    };
    if !is_wanted {
        // The session's own connections keep a read view only in a transaction.
        let is_in_session =
            session.client.statement.temporary_shard.is_some() && query.access == Access::Read;
        return Ok(is_in_session && open_hidden(session, query, operator));
    }
    let shards = match query.access {
        Access::Read => operator.properties().read_shards().to_vec(),
        // A locking read needs the snapshot too, because its subqueries take no locks.
        _ => run.catalog.shard_ids(),
    };
    if shards.len() < 2 {
        return Ok(false);
    }
    let (transaction, tables) = if is_hidden {
        (
            Unbegun::hidden(&session.client, query, operator),
            read_tables(run),
        )
    } else {
        (Unbegun::of(&session.branches), TableBits::ALL)
    };
    Box::pin(begin_at_cut(
        session,
        &transaction,
        &CutScope { tables, shards },
    ))
    .await?;
    Ok(is_hidden)
}

/// Opens a hidden transaction in which each shard keeps one read view from its first read. Returns false if
/// the statement needs none.
pub(crate) fn open_hidden(session: &mut Session, query: &QueryPlan, operator: &Operator) -> bool {
    session.branches.release_idle();
    session.branches.begin_cross_shard_read(&session.client);
    // A read view would not show the uncommitted rows that the session has asked for.
    let is_needed = is_autocommit_read(&session.client, &session.branches, query)
        && isolation_level(session) != Isolation::ReadUncommitted;
    if is_needed {
        Unbegun::hidden(&session.client, query, operator).install(&mut session.branches);
    }
    is_needed
}

/// Ends a hidden transaction. It changed nothing, and a COMMIT error could not follow the rows anyway.
pub(crate) async fn close_hidden(branches: &mut Branches, outcome: Option<&Outcome>) {
    if outcome.is_some_and(|outcome| outcome.error.is_none()) {
        branches.release_readers(TransactionEnd::Rollback).await;
    }
    branches.rollback_all().await;
}

/// Returns true if the statement has, or would get, a hidden transaction that can create temporary tables.
pub(crate) fn allows_temporary_tables(session: &Session, query: &QueryPlan) -> bool {
    match session.branches.transaction.open() {
        Some(open) => open.is_hidden && open.begin.read_only.is_none(),
        None => {
            is_autocommit_read(&session.client, &session.branches, query)
                && isolation_level(session) != Isolation::ReadUncommitted
        }
    }
}

/// Returns true for a read that is a transaction of its own.
pub(crate) fn is_autocommit_read(
    client: &ClientState,
    branches: &Branches,
    query: &QueryPlan,
) -> bool {
    let reads = matches!(query.access, Access::Read | Access::LockingRead);
    // Other sessions cannot commit changes to tables that this session has locked.
    let is_locked = branches.locked().next().is_some();
    reads && !is_locked && client.settings.autocommit && !branches.in_transaction()
}

/// Returns true if the statement takes the first snapshots of a client's REPEATABLE READ transaction.
fn is_first_read(session: &Session) -> bool {
    let branches = &session.branches;
    let chosen = &session.client.transactions;
    let is_usable = match &branches.transaction {
        Transaction::Idle => !session.client.settings.autocommit,
        Transaction::Open(open) => !open.is_hidden,
        Transaction::Aborted | Transaction::Committing => false,
    };
    let has_temporary_tables = branches.iter().any(|b| b.pins.may_have_tables());
    is_usable
        && (!branches.is_begun() || branches.has_used_no_table && !has_temporary_tables)
        && branches.locked().next().is_none()
        && isolation_level(session) == Isolation::RepeatableRead
        && chosen.mode.unwrap_or(session.client.default_mode) != TransactionMode::Single
}

/// Returns true for an aggregate query that reads committed rows on primaries, and neither locks nor writes.
fn is_plain_aggregate(
    session: &Session,
    query: &QueryPlan,
    operator: &Operator,
    run: Run<'_>,
) -> bool {
    let flags = run.plan.flags;
    flags.aggregates
        && query.access == Access::Read
        && !(flags.locking
            || flags.named_locks
            || flags.sequences
            || flags.stored_code
            || flags.analyzes_dml)
        && !matches!(operator, Operator::Gather(route) if route.locks_rows())
        && session.client.statement.replica_demand.is_none()
        && isolation_level(session) != Isolation::ReadUncommitted
}

/// Returns the tables whose commits can change the statement's result.
fn read_tables(run: Run<'_>) -> TableBits {
    let flags = run.plan.flags;
    if flags.stored_code || flags.stored_calls != StoredCalls::Unknown {
        return TableBits::ALL;
    }
    // A commit does not report the tables that its changes have cascaded to.
    table_bits(run.catalog, &run.plan.tables, has_cascades)
}

/// Makes `transaction` the session's, with a snapshot of each shard at one cut. If no cut can be had, the
/// session stays as it was: clients do not take error 1205 to end their transaction.
async fn begin_at_cut(
    session: &mut Session,
    transaction: &Unbegun,
    scope: &CutScope,
) -> Result<(), ExecError> {
    // Without a transaction, connections are acquired but no branch is begun.
    let previous = std::mem::take(&mut session.branches.transaction);
    let next = session.branches.next.take();
    if std::mem::take(&mut session.branches.has_used_no_table) && session.branches.is_begun() {
        // A branch cannot get its snapshot after it has begun, and these have nothing to lose.
        session.branches.rollback_all().await;
    }
    let timeout = session.worker.shared.transactions.snapshot_wait();
    let mut retries = Backoff::doubling(RETRY_DELAY_MIN, RETRY_DELAY_MAX).within(timeout);
    let error = loop {
        let failed = match attempt(session, transaction, scope).await {
            Ok(Ok(())) => return Ok(()),
            Ok(Err(why)) => Ok(why.to_string()),
            Err(error) => Err(error),
        };
        session.branches.rollback_all().await;
        session.branches.release_idle();
        let delay = match (failed, retries.next_pause()) {
            (Ok(_), Some(delay)) => delay,
            (Ok(why), None) => break TransactionError::SnapshotUnavailable { why }.into(),
            (Err(error), _) => break error,
        };
        if let Err(error) = session.cancellable(tokio::time::sleep(delay)).await {
            break error;
        }
    };
    session.branches.transaction = previous;
    session.branches.next = next;
    Err(error)
}

/// Makes one attempt. The inner error is the reason to retry.
async fn attempt(
    session: &mut Session,
    transaction: &Unbegun,
    scope: &CutScope,
) -> Result<Result<(), CutError>, ExecError> {
    // Commits must not wait for the pools.
    acquire(session, &scope.shards).await?;
    let cuts = session.worker.cuts.clone();
    let window = match scope.shards.len() {
        0 | 1 => None,
        _ => match session.cancellable(cuts.open(scope)).await? {
            Ok(window) => Some(window),
            Err(why) => return Ok(Err(why)),
        },
    };
    let mut with_snapshot = transaction.clone();
    with_snapshot.open.begin.snapshot = true;
    with_snapshot.install(&mut session.branches);
    acquire(session, &scope.shards).await?;
    begin_branches(&mut session.branches).await?;
    if let Some(open) = session.branches.transaction.open_mut() {
        // Branches on other shards begin as usual.
        open.begin = transaction.open.begin;
    }
    match window {
        Some(window) => session.cancellable(window.close()).await,
        None => Ok(Ok(())),
    }
}

/// Leases the session's connections for a snapshot of the shards.
pub(super) async fn acquire(session: &mut Session, shards: &[ShardId]) -> Result<(), ExecError> {
    // A snapshot locks nothing, even if the statement that needs it will.
    let mut write_set = session.client.statement.write_set.get_mut().clone();
    write_set.locks_reads = false;
    let session = &mut **session.with_write_set(write_set);
    let worker = &session.worker;
    let client = &session.client;
    let branches = &mut session.branches;
    let acquiring = async {
        branches.warm_pools(worker, client, shards).await;
        for shard in shards {
            branches
                .acquire_to_read(worker, client, *shard, UserVariables::Unused)
                .await?;
        }
        Ok(())
    };
    cancellable(worker, &session.io, &client.info, acquiring).await?
}

/// Sends the planned start of every branch, in parallel.
async fn begin_branches(branches: &mut Branches) -> Result<(), ExecError> {
    for branch in branches.iter_mut().filter(|b| b.open) {
        branch.conn()?.send_planned().await?;
    }
    for branch in branches.iter_mut().filter(|b| b.open) {
        branch.conn()?.confirm().await?;
    }
    Ok(())
}
