//! Transaction control: branches open when a shard is first touched, and end together.

pub(crate) use super::commit::commit_all;
use super::{Run, lock_tables, snapshot};
use crate::session::transaction::{Open, Transaction};
use crate::session::{Done, Outcome, Session, Stop};
use catalog::SameName;
use errors::TransactionError;
use shard::{Begin, NextTransaction, ServerConn, ShardError};
use sql::transaction::{Completion, Transaction as Statement};
use wire::reply::OkPacket;

/// Savepoints of one transaction.
const SAVEPOINTS_MAX: usize = 1_000;

/// Runs a statement of transaction control.
pub(crate) async fn run(s: &mut Session, t: &Statement, run: Run<'_>) -> Done {
    let mut outcome = Outcome::nothing();
    match t {
        Statement::Begin {
            snapshot,
            read_only,
        } => begin(s, *snapshot, *read_only, run).await?,
        Statement::Commit(c) => {
            let open = (
                s.branches.transaction.open().cloned(),
                s.branches.next.clone(),
            );
            commit_all(s).await?;
            complete(s, *c, open, &mut outcome);
        }
        Statement::Rollback(c) => {
            let open = (
                s.branches.transaction.open().cloned(),
                s.branches.next.clone(),
            );
            s.branches.rollback_all().await;
            s.branches.next = None;
            complete(s, *c, open, &mut outcome);
        }
        Statement::Savepoint(name) => savepoint(s, name).await?,
        Statement::RollbackTo(name) => {
            let kept = find_savepoint(s, name).await?;
            on_open_branches(s, async |conn| conn.rollback_to(name).await).await?;
            truncate_savepoints(s, kept + 1);
        }
        Statement::Release(name) => {
            let kept = find_savepoint(s, name).await?;
            on_open_branches(s, async |conn| conn.release_savepoint(name).await).await?;
            truncate_savepoints(s, kept);
        }
        // Refused by the planner.
        Statement::Xa => {}
    }
    s.put_ok(OkPacket::default(), run.more);
    Ok(outcome)
}

async fn begin(
    s: &mut Session,
    snapshot: bool,
    read_only: Option<bool>,
    run: Run<'_>,
) -> Result<(), Stop> {
    // What SET TRANSACTION says is of the one that begins now.
    let next = s.branches.next.take();
    let next = next.filter(|_| !s.branches.in_transaction());
    commit_all(s).await?;
    lock_tables::unlock_all(s).await?;
    s.branches.end_claims();
    s.branches.next = next;
    let begin = Begin {
        snapshot: snapshot || s.client.transactions.consistent_read,
        read_only,
    };
    s.branches.transaction = Transaction::Open(Open::by(begin));
    match begin.snapshot {
        // It is taken when the statement says so, not when a shard is first read.
        true => Box::pin(snapshot::open(s, run)).await,
        false => Ok(()),
    }
}

/// With autocommit off, the first statement on tables begins a transaction; `shardwright_consistent_read`
/// has it begin with one moment of all shards.
#[cold]
pub(super) async fn begin_consistently(s: &mut Session, run: Run<'_>) -> Result<(), Stop> {
    if s.client.settings.autocommit || s.branches.in_transaction() {
        return Ok(());
    }
    let begin = Begin {
        snapshot: true,
        read_only: None,
    };
    s.branches.transaction = Transaction::Open(Open::by(begin));
    snapshot::open(s, run).await
}

/// AND CHAIN begins the next transaction as the one that has ended, SET TRANSACTION included.
fn complete(
    s: &mut Session,
    c: Completion,
    (open, next): (Option<Open>, Option<NextTransaction>),
    outcome: &mut Outcome,
) {
    if c.chain {
        s.branches.next = next;
        let begin = open.map_or_else(Begin::default, |o| o.begin);
        s.branches.transaction = Transaction::Open(Open::by(begin));
    }
    outcome.release = c.release;
}

/// Runs something on each open branch; what fails ends the transaction.
async fn on_open_branches(
    s: &mut Session,
    run: impl AsyncFn(&mut ServerConn) -> Result<(), ShardError>,
) -> Result<(), Stop> {
    let mut done = Ok(());
    for branch in s.branches.iter_mut().filter(|b| b.open) {
        done = match branch.clean() {
            Ok(conn) => run(conn).await,
            Err(e) => Err(e),
        };
        if done.is_err() {
            break;
        }
    }
    match done {
        Ok(()) => Ok(()),
        Err(e) => Err(s.branches.abort(e).await),
    }
}

/// Goes back to a savepoint of the proxy's own, and forgets it.
pub(crate) async fn back_to_savepoint(s: &mut Session, name: &str) -> Result<(), Stop> {
    let kept = find_savepoint(s, name).await?;
    on_open_branches(s, async |conn| conn.rollback_to(name).await).await?;
    truncate_savepoints(s, kept);
    Ok(())
}

/// Forgets a savepoint of the proxy's own; the next of its name takes its place on the shards.
pub(crate) async fn forget_savepoint(s: &mut Session, name: &str) -> Result<(), Stop> {
    let kept = find_savepoint(s, name).await?;
    truncate_savepoints(s, kept);
    Ok(())
}

/// Sets a savepoint on every branch.
pub(crate) async fn savepoint(s: &mut Session, name: &str) -> Result<(), Stop> {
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
    // It travels with the next request of each branch: nothing happens there before.
    for branch in s.branches.iter_mut().filter(|b| b.open) {
        branch.conn()?.plan_transaction_savepoint(name);
    }
    if let Some(list) = s.branches.transaction.savepoints() {
        list.retain(|s| !s.is_name(name));
        list.push(name.to_string());
    }
    Ok(())
}

/// A savepoint's place in the list.
async fn find_savepoint(s: &mut Session, name: &str) -> Result<usize, Stop> {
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
