//! Decides which reads get a consistent snapshot across shards, and how (docs/decisions/consistent-reads.md).

use super::cut::{self, Unbegun};
use crate::exec::Run;
use crate::exec::backend::side_connections::may_starve;
use crate::exec::session_state::isolation::{isolation_level, wants_atomic_reads};
use crate::session::branch::Branch;
use crate::session::branches::Branches;
use crate::session::client_state::{ClientState, ConsistentRead};
use crate::session::transaction::{OpenTransaction, Transaction};
use crate::session::{ExecError, ExecResult, Outcome, Session, shard_error};
use errors::TransactionError;
use errors::number::ER_LOCK_DEADLOCK;
use peers::call::{HeldCommits, TableBits};
use router::{Access, Operator, Plan, QueryPlan};
use shard::{Begin, Isolation, NextTransaction, Settings, TransactionEnd};
use txn::TransactionMode;
use txn::cut::{CutError, CutScope, CutWindow};

/// How one cross-shard statement is kept from seeing part of a transaction.
pub(crate) enum StatementSnapshot {
    /// It is not, or its transaction or an enclosing statement has a snapshot.
    None,
    /// It runs in a hidden transaction, under autocommit.
    Hidden,
    /// It runs in a transaction of its own, beside the client's, whose level keeps no snapshot.
    Beside(MetadataWaitLimit),
    /// It needs the connections of such a transaction, so commits are held while it runs.
    Held(CutWindow),
}

/// Bounds the wait of a read beside a transaction for a metadata lock. It may queue behind DDL that waits for
/// that transaction, and no server sees this deadlock.
pub(crate) struct MetadataWaitLimit {
    before: Box<Settings>,
}

impl MetadataWaitLimit {
    const VARIABLE: &str = "lock_wait_timeout";

    fn set(session: &mut Session) -> Self {
        let before = Box::new((*session.client.settings.all).clone());
        let timeout = session.worker.shared.transactions.snapshot_wait();
        let mut limited = (*before).clone();
        limited.set(Self::VARIABLE, &timeout.as_secs().max(1).to_string());
        session.client.settings.put(&session.worker, limited);
        Self { before }
    }

    fn lift(&self, session: &mut Session) {
        let mut settings = (*session.client.settings.all).clone();
        settings.restore(Self::VARIABLE, &self.before);
        session.client.settings.put(&session.worker, settings);
    }
}

impl StatementSnapshot {
    /// Gives a cross-shard read the snapshot that the session asks for. [`Self::close`] must follow.
    pub(crate) async fn open(
        session: &mut Session,
        query: &QueryPlan,
        operator: &Operator,
        run: Run<'_>,
    ) -> Result<Self, ExecError> {
        if let Some(scope) = statement_scope(session, query, operator, run) {
            let opened = Box::pin(Self::open_at_cut(session, query, operator, scope)).await?;
            session.client.statement.has_cut = !matches!(opened, Self::None);
            return Ok(opened);
        }
        // The session's own connections keep a read view only in a transaction.
        let is_in_session =
            session.client.statement.temporary_shard.is_some() && query.access == Access::Read;
        if is_in_session && open_hidden(session, query, operator) {
            return Ok(Self::Hidden);
        }
        Ok(Self::None)
    }

    async fn open_at_cut(
        session: &mut Session,
        query: &QueryPlan,
        operator: &Operator,
        mut scope: CutScope,
    ) -> Result<Self, ExecError> {
        if session.autocommits() {
            let hidden = hidden_transaction(&session.client, query, operator);
            cut::begin_at_cut(session, &hidden, &scope).await?;
            return Ok(Self::Hidden);
        }
        if isolation_level(session) == Isolation::RepeatableRead {
            // Later statements read the same snapshot.
            scope.tables = TableBits::ALL;
            cut::begin_at_cut(session, &Unbegun::of(&session.branches), &scope).await?;
            return Ok(Self::None);
        }
        session.branches.check_aborted().await?;
        // The cut would wait for an undo that waits for the transaction's locks.
        session.validate_reads().await?;
        session.branches.transaction.open_explicitly();
        if needs_own_connections(session, query, &scope) {
            return cut::hold_commits(session, &scope).await.map(Self::Held);
        }
        // Not hidden: the status flags must go on showing a transaction.
        let open = OpenTransaction {
            mode: Some(TransactionMode::OnePhase),
            ..OpenTransaction::by(Begin::default())
        };
        let beside = Unbegun {
            open,
            next: Some(repeatable_read()),
        };
        session.branches.suspend();
        let limit = MetadataWaitLimit::set(session);
        let begun = cut::begin_at_cut(session, &beside, &scope).await;
        if let Err(error) = &begun {
            limit.lift(session);
            resume_after_error(&mut session.branches, error).await;
        }
        begun.map(|()| Self::Beside(limit))
    }

    /// Ends the snapshot. Replaces `done` with an error if commits were not held until now.
    pub(crate) async fn close(self, session: &mut Session, done: &mut ExecResult, run: Run<'_>) {
        if let Self::Beside(limit) = &self {
            limit.lift(session);
        }
        let branches = &mut session.branches;
        let has_succeeded = done.is_ok() && shard_error(done).is_none();
        match (self, &*done) {
            (Self::None, _) => return,
            (Self::Hidden, _) => close_hidden(branches, done.as_ref().ok()).await,
            (Self::Beside(_), Err(error)) => resume_after_error(branches, error).await,
            (
                Self::Beside(_),
                Ok(Outcome {
                    error: Some(err), ..
                }),
            ) => resume_after_error(branches, &ExecError::Server((**err).clone())).await,
            (Self::Beside(_), Ok(outcome)) => {
                close_hidden(branches, Some(outcome)).await;
                branches.resume().await;
            }
            (Self::Held(window), _) => {
                if has_succeeded && let Err(why) = window.close().await {
                    let error = match why {
                        CutError::Expired => TransactionError::ConsistentReadTooSlow.into(),
                        why => cut::unavailable(why),
                    };
                    *done = run.fail_after(&mut session.io, done, error);
                }
            }
        }
        session.client.statement.has_cut = false;
    }
}

/// Continues the client's transaction, unless the error tells the client that it was rolled back.
pub(crate) async fn resume_after_error(branches: &mut Branches, error: &ExecError) {
    branches.resume().await;
    let code = match error {
        ExecError::Server(err) => err.code,
        ExecError::Error(error) => error.code().number,
        ExecError::Gone => return,
    };
    if code == ER_LOCK_DEADLOCK {
        branches.rollback_all().await;
    }
}

/// Returns the cut that a cross-shard statement needs, if any.
fn statement_scope(
    session: &Session,
    query: &QueryPlan,
    operator: &Operator,
    run: Run<'_>,
) -> Option<CutScope> {
    let is_alone = is_autocommit_read(&session.client, &session.branches, query);
    // A gather with GET_LOCK cannot run in a transaction.
    let is_atomic = wants_atomic_reads(session)
        && (session.client.consistent_read() == ConsistentRead::On || !query.flags.named_locks);
    let is_wanted = if is_atomic {
        // A REPEATABLE READ transaction has got its snapshot before the statement.
        is_alone
            || query.access == Access::Read
                && session.client.statement.write_set.borrow().changes_nothing
                && isolation_level(session) < Isolation::RepeatableRead
                && can_span_shards(session)
    } else {
        session.client.consistent_read() == ConsistentRead::Auto
            && is_plain_aggregate(session, query, operator, run)
            && (is_alone || is_first_read(session))
    };
    if !is_wanted || session.client.statement.has_cut {
        return None;
    }
    let shards = match query.access {
        Access::Read => operator.properties().read_shards().to_vec(),
        // A locking read needs the snapshot too, because its subqueries take no locks.
        _ => run.catalog.shard_ids(),
    };
    let scope = CutScope {
        tables: run.plan.read_tables,
        shards,
        commits: held_commits(session),
    };
    (scope.shards.len() > 1).then_some(scope)
}

fn transaction_scope(session: &Session, run: Run<'_>) -> CutScope {
    CutScope {
        tables: TableBits::ALL,
        shards: run.catalog.shard_ids(),
        commits: held_commits(session),
    }
}

/// Unless single-shard commits are held too, a snapshot can have a later one without an earlier one.
fn held_commits(session: &Session) -> HeldCommits {
    if wants_atomic_reads(session) {
        HeldCommits::All
    } else {
        HeldCommits::Distributed
    }
}

/// Returns true if other connections would miss changes or session state, or may never become free.
fn needs_own_connections(session: &Session, query: &QueryPlan, scope: &CutScope) -> bool {
    let flags = query.flags;
    let is_needed = |branch: &Branch| {
        branch.open && branch.written.intersects(scope.tables)
            || flags.reads_user_variables && !branch.pins.is_empty()
    };
    flags.locking
        || flags.named_locks
        || flags.writes_user_variables
        || session.client.statement.temporary_shard.is_some()
        || session.branches.iter().any(is_needed)
        || may_starve(&session.worker, &session.branches, &scope.shards)
}

/// The only isolation level at which a snapshot lasts.
fn repeatable_read() -> NextTransaction {
    NextTransaction {
        isolation: Some("REPEATABLE READ".to_string()),
        read_only: None,
    }
}

/// Returns the hidden transaction around an autocommit read.
fn hidden_transaction(client: &ClientState, query: &QueryPlan, operator: &Operator) -> Unbegun {
    // The statement that remains after its subqueries may be a broadcast join too.
    let may_broadcast = match operator {
        Operator::Broadcast(_) => true,
        Operator::Repartition(route) => route.is_in_place,
        Operator::Subqueries(_) => {
            query.tables.len() > 1 && client.statement.replica_demand.is_none()
        }
        _ => false,
    };
    // A read-only transaction can neither create temporary tables nor advance a sequence.
    let may_write = may_broadcast || query.flags.sequences;
    let begin = Begin {
        snapshot: false,
        read_only: (query.access == Access::Read && !may_write).then_some(true),
    };
    let open = OpenTransaction {
        is_hidden: true,
        // The branches need no names, because they are never committed.
        mode: may_write.then_some(TransactionMode::OnePhase),
        ..OpenTransaction::by(begin)
    };
    Unbegun {
        open,
        next: Some(repeatable_read()),
    }
}

/// Begins the session's new transaction with a snapshot of every shard, or ends it.
pub(crate) async fn open(session: &mut Session, run: Run<'_>) -> Result<(), ExecError> {
    let scope = transaction_scope(session, run);
    let opened = cut::begin_at_cut(session, &Unbegun::of(&session.branches), &scope).await;
    if opened.is_err() {
        session.branches.rollback_all().await;
    }
    opened
}

/// Prepares a plain read in a transaction that wants atomic reads. As on a server, the first one under
/// REPEATABLE READ starts the snapshot.
pub(super) async fn open_in_transaction(
    session: &mut Session,
    run: Run<'_>,
) -> Result<(), ExecError> {
    if session.branches.reads.has_cut() || !can_span_shards(session) {
        return Ok(());
    }
    if isolation_level(session) != Isolation::RepeatableRead {
        // What an earlier statement has seen on one shard must be visible on the others.
        session.branches.reads.follow_all_commits();
        return Ok(());
    }
    if matches!(&run.plan.plan, Plan::Query(query) if query.is_impossible(&run.route_context(session).args))
    {
        return Ok(());
    }
    let scope = transaction_scope(session, run);
    if is_first_read(session) {
        cut::begin_at_cut(session, &Unbegun::of(&session.branches), &scope).await
    } else {
        cut::continue_at_cut(session, &scope).await
    }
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
        hidden_transaction(&session.client, query, operator).install(&mut session.branches);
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

/// Returns true in a client's transaction that can have a snapshot of every shard.
pub(super) fn can_span_shards(session: &Session) -> bool {
    let client = &session.client;
    let is_usable = match &session.branches.transaction {
        Transaction::Idle => !client.settings.autocommit,
        Transaction::Open(open) => !open.is_hidden,
        Transaction::Aborted | Transaction::Committing => false,
    };
    is_usable
        && session.branches.locked().next().is_none()
        && client.transactions.mode.unwrap_or(client.default_mode) != TransactionMode::Single
}

/// Returns true if the statement is the first to use a table in a client's REPEATABLE READ transaction.
fn is_first_read(session: &Session) -> bool {
    let branches = &session.branches;
    let has_temporary_tables = branches.iter().any(|b| b.pins.may_have_tables());
    can_span_shards(session)
        && (!branches.is_begun() || branches.has_used_no_table && !has_temporary_tables)
        && isolation_level(session) == Isolation::RepeatableRead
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
