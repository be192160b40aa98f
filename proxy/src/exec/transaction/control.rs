//! Transaction control statements. A branch opens when its shard is first used, and all branches end
//! together.

pub(crate) use super::commit::commit_all;
use super::{lock_tables, snapshot};
use crate::exec::Run;
use crate::session::transaction::{OpenTransaction, Transaction};
use crate::session::{ExecError, ExecResult, Session};
use catalog::SameName;
use errors::TransactionError;
use futures_util::future::join_all;
use shard::{Begin, ServerConn, ShardError, TransactionEnd};
use sql::transaction::Transaction as Statement;

/// Maximum number of savepoints per transaction.
const SAVEPOINTS_MAX: usize = 1_000;

/// Runs a transaction control statement.
pub(crate) async fn run(s: &mut Session, t: &Statement, run: Run<'_>) -> ExecResult {
    match t {
        Statement::Begin {
            snapshot,
            read_only,
        } => begin(s, *snapshot, *read_only, run).await?,
        Statement::Commit(completion) | Statement::Rollback(completion) => {
            // A chained transaction has the characteristics of this one, including those of SET TRANSACTION.
            let begin = s.branches.transaction.open().map(|open| open.begin);
            let next = s.branches.next.clone();
            if matches!(t, Statement::Commit(_)) {
                commit_all(s).await?;
            } else {
                s.branches.release_readers(TransactionEnd::Rollback).await;
                s.branches.rollback_all().await;
                s.branches.next = None;
            }
            if completion.chain {
                s.branches.next = next;
                let chained = OpenTransaction::by(begin.unwrap_or_default());
                s.branches.transaction = Transaction::Open(chained);
            }
            s.client.release |= completion.release;
        }
        Statement::Savepoint(name) => savepoint(s, name).await?,
        Statement::RollbackTo(name) => {
            let index = find_savepoint(s, name).await?;
            rollback_branches_to(s, name).await?;
            truncate_savepoints(s, index + 1);
        }
        Statement::Release(name) => {
            let index = find_savepoint(s, name).await?;
            on_open_branches(s, async |conn| conn.release_savepoint(name).await).await?;
            truncate_savepoints(s, index);
        }
        // Refused by the planner.
        Statement::Xa => {}
    }
    Ok(s.ok(run.more))
}

async fn begin(
    s: &mut Session,
    snapshot: bool,
    read_only: Option<bool>,
    run: Run<'_>,
) -> Result<(), ExecError> {
    // A preceding SET TRANSACTION applies to the transaction that begins now.
    let next = s.branches.next.take();
    let next = next.filter(|_| !s.branches.in_transaction());
    commit_all(s).await?;
    lock_tables::unlock_all(s).await?;
    s.branches.end_claims();
    s.branches.next = next;
    let begin = Begin {
        snapshot: snapshot || s.client.transactions.consistent_read.is_on(),
        read_only,
    };
    s.branches.transaction = Transaction::Open(OpenTransaction::by(begin));
    if begin.snapshot {
        // The snapshot is taken now, not when a shard is first read.
        Box::pin(snapshot::open(s, run)).await
    } else {
        Ok(())
    }
}

/// Begins the implicit transaction of `autocommit=0` with a consistent snapshot of all shards, as
/// `shardwright_consistent_read` requires.
#[cold]
pub(crate) async fn begin_with_snapshot(s: &mut Session, run: Run<'_>) -> Result<(), ExecError> {
    if s.client.settings.autocommit || s.branches.in_transaction() {
        return Ok(());
    }
    let begin = Begin {
        snapshot: true,
        read_only: None,
    };
    s.branches.transaction = Transaction::Open(OpenTransaction::by(begin));
    snapshot::open(s, run).await
}

/// Runs a command on all open branches in parallel. A failure aborts the transaction.
async fn on_open_branches(
    s: &mut Session,
    run: impl AsyncFn(&mut ServerConn) -> Result<(), ShardError>,
) -> Result<(), ExecError> {
    let run = &run;
    let open = s.branches.iter_mut().filter(|b| b.open);
    let running = open.map(|branch| async move { run(branch.idle_conn()?).await });
    let done: Result<(), ShardError> = join_all(running).await.into_iter().collect();
    match done {
        Ok(()) => Ok(()),
        Err(e) => Err(s.branches.abort(e).await),
    }
}

async fn rollback_branches_to(s: &mut Session, name: &str) -> Result<(), ExecError> {
    if let Some(open) = s.branches.transaction.open_mut() {
        // Rows may return to other shards, and servers may release locks.
        open.locked_rows = Default::default();
    }
    on_open_branches(s, async |conn| conn.rollback_to(name).await).await
}

/// Rolls back to an internal savepoint and forgets it.
pub(crate) async fn rollback_to_savepoint(s: &mut Session, name: &str) -> Result<(), ExecError> {
    let index = find_savepoint(s, name).await?;
    rollback_branches_to(s, name).await?;
    truncate_savepoints(s, index);
    Ok(())
}

/// Forgets an internal savepoint. On the shards it remains until the next one of that name replaces it.
pub(crate) async fn forget_savepoint(s: &mut Session, name: &str) -> Result<(), ExecError> {
    let index = find_savepoint(s, name).await?;
    truncate_savepoints(s, index);
    Ok(())
}

/// Sets a savepoint on every branch.
pub(crate) async fn savepoint(s: &mut Session, name: &str) -> Result<(), ExecError> {
    if !s.branches.in_transaction() && s.client.settings.autocommit {
        return Ok(());
    }
    s.branches.check_aborted().await?;
    s.branches.transaction.open_explicitly();
    let known = s.branches.transaction.savepoints();
    if known.is_some_and(|list| list.len() >= SAVEPOINTS_MAX) {
        return Err(TransactionError::TooManySavepoints {
            max: SAVEPOINTS_MAX,
        }
        .into());
    }
    // The savepoint is sent with each branch's next request; nothing happens there before that.
    for branch in s.branches.iter_mut().filter(|b| b.open) {
        branch.conn()?.plan_transaction_savepoint(name);
    }
    if let Some(list) = s.branches.transaction.savepoints() {
        list.retain(|s| !s.is_name(name));
        list.push(name.to_string());
    }
    Ok(())
}

/// Returns a savepoint's index in the list, or an error if it does not exist.
async fn find_savepoint(s: &mut Session, name: &str) -> Result<usize, ExecError> {
    s.branches.check_aborted().await?;
    let known = s.branches.transaction.savepoints();
    let at = known.and_then(|list| list.iter().position(|s| s.is_name(name)));
    let missing = || TransactionError::NoSavepoint {
        name: name.to_string(),
    };
    Ok(at.ok_or_else(missing)?)
}

fn truncate_savepoints(s: &mut Session, len: usize) {
    if let Some(list) = s.branches.transaction.savepoints() {
        list.truncate(len);
    }
}
