//! Transaction control statements. A branch opens when its shard is first used, and all branches end
//! together.

pub(crate) use super::commit::commit_all;
use super::{lock_tables, snapshot};
use crate::exec::Run;
use crate::session::branches::Branches;
use crate::session::client_state::ClientState;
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
pub(crate) async fn run(session: &mut Session, statement: &Statement, run: Run<'_>) -> ExecResult {
    match statement {
        Statement::Begin {
            snapshot,
            read_only,
        } => {
            let options = Begin {
                snapshot: *snapshot,
                read_only: *read_only,
            };
            begin(session, options, run).await?;
        }
        Statement::Commit(completion) | Statement::Rollback(completion) => {
            // A chained transaction has the characteristics of this one, including those of SET TRANSACTION.
            let begin = session.branches.transaction.open().map(|open| open.begin);
            let next = session.branches.next.clone();
            if matches!(statement, Statement::Commit(_)) {
                commit_all(session).await?;
            } else {
                session
                    .branches
                    .release_readers(TransactionEnd::Rollback)
                    .await;
                session.branches.rollback_all().await;
                session.branches.forget_reads();
                session.branches.next = None;
            }
            if completion.chain {
                session.branches.next = next;
                let chained = OpenTransaction::by(begin.unwrap_or_default());
                session.branches.transaction = Transaction::Open(chained);
            }
            session.client.release |= completion.release;
        }
        Statement::Savepoint(name) => {
            savepoint(&session.client, &mut session.branches, name).await?
        }
        Statement::RollbackTo(name) => {
            let index = find_savepoint(&mut session.branches, name).await?;
            rollback_branches_to(&mut session.branches, name).await?;
            truncate_savepoints(&mut session.branches, index + 1);
        }
        Statement::Release(name) => {
            let index = find_savepoint(&mut session.branches, name).await?;
            on_open_branches(&mut session.branches, async |conn| {
                conn.release_savepoint(name).await
            })
            .await?;
            truncate_savepoints(&mut session.branches, index);
        }
        // Refused by the planner.
        Statement::Xa => {}
    }
    Ok(session.ok(run.more))
}

async fn begin(session: &mut Session, begin: Begin, run: Run<'_>) -> Result<(), ExecError> {
    // A preceding SET TRANSACTION applies to the transaction that begins now.
    let next = session.branches.next.take();
    let next = next.filter(|_| !session.branches.in_transaction());
    commit_all(session).await?;
    lock_tables::unlock_all(&mut session.branches).await?;
    session.branches.end_claims();
    session.branches.next = next;
    session.branches.transaction = Transaction::Open(OpenTransaction::by(begin));
    if begin.snapshot {
        // The snapshot is taken now, not when a shard is first read.
        Box::pin(snapshot::open(session, run)).await
    } else {
        Ok(())
    }
}

/// Runs a command on all open branches in parallel. A failure aborts the transaction.
async fn on_open_branches(
    branches: &mut Branches,
    run: impl AsyncFn(&mut ServerConn) -> Result<(), ShardError>,
) -> Result<(), ExecError> {
    let run = &run;
    let open = branches.iter_mut().filter(|b| b.open);
    let running = open.map(|branch| async move { run(branch.idle_conn()?).await });
    let done: Result<(), ShardError> = join_all(running).await.into_iter().collect();
    match done {
        Ok(()) => Ok(()),
        Err(e) => Err(branches.abort(e).await),
    }
}

async fn rollback_branches_to(branches: &mut Branches, name: &str) -> Result<(), ExecError> {
    if let Some(open) = branches.transaction.open_mut() {
        // Rows may return to other shards, and servers may release locks.
        open.locked_rows = Default::default();
    }
    on_open_branches(branches, async |conn| conn.rollback_to(name).await).await
}

/// Rolls back to an internal savepoint and forgets it.
pub(crate) async fn rollback_to_savepoint(
    branches: &mut Branches,
    name: &str,
) -> Result<(), ExecError> {
    let index = find_savepoint(branches, name).await?;
    rollback_branches_to(branches, name).await?;
    truncate_savepoints(branches, index);
    Ok(())
}

/// Forgets an internal savepoint. On the shards it remains until the next one of that name replaces it.
pub(crate) async fn forget_savepoint(branches: &mut Branches, name: &str) -> Result<(), ExecError> {
    let index = find_savepoint(branches, name).await?;
    truncate_savepoints(branches, index);
    Ok(())
}

/// Sets a savepoint on every branch.
pub(crate) async fn savepoint(
    client: &ClientState,
    branches: &mut Branches,
    name: &str,
) -> Result<(), ExecError> {
    if !branches.in_transaction() && client.settings.autocommit {
        return Ok(());
    }
    branches.check_aborted().await?;
    branches.transaction.open_explicitly();
    let known = branches.transaction.savepoints();
    if known.is_some_and(|list| list.len() >= SAVEPOINTS_MAX) {
        return Err(TransactionError::TooManySavepoints {
            max: SAVEPOINTS_MAX,
        }
        .into());
    }
    // The savepoint is sent with each branch's next request; nothing happens there before that.
    for branch in branches.iter_mut().filter(|b| b.open) {
        // A rollback to the savepoint would remove a later marker from the binlog.
        branch.conn()?.plan_step_end();
        branch.conn()?.plan_transaction_savepoint(name);
    }
    if let Some(list) = branches.transaction.savepoints() {
        list.retain(|s| !s.is_name(name));
        list.push(name.to_string());
    }
    Ok(())
}

/// Returns a savepoint's index in the list, or an error if it does not exist.
async fn find_savepoint(branches: &mut Branches, name: &str) -> Result<usize, ExecError> {
    branches.check_aborted().await?;
    let known = branches.transaction.savepoints();
    let at = known.and_then(|list| list.iter().position(|s| s.is_name(name)));
    let missing = || TransactionError::NoSavepoint {
        name: name.to_string(),
    };
    Ok(at.ok_or_else(missing)?)
}

fn truncate_savepoints(branches: &mut Branches, len: usize) {
    if let Some(list) = branches.transaction.savepoints() {
        list.truncate(len);
    }
}
