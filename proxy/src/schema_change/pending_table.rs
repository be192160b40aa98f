//! Fills the table of a CREATE TABLE ... SELECT, which only its session sees until the rows are committed.

use super::context::in_context;
use crate::exec::transaction::control;
use crate::session::{ExecResult, Session};
use ddl::PendingTable;
use txn::TransactionMode;

/// Runs `rows` to fill the table, commits, and publishes the table in the catalog. Drops it on failure.
pub(super) async fn fill(
    session: &mut Session,
    table: PendingTable,
    rows: impl AsyncFnOnce(&mut Session) -> ExecResult,
) -> ExecResult {
    session.client.ddl.filling = Some(Box::new(table.preview()));
    let original_mode = session.client.transactions.mode;
    if session.client.transaction_mode(&session.worker) == TransactionMode::Compensating {
        // A table with a DDL job has no undo log. It needs none: partial contents are never visible.
        session.client.transactions.mode = Some(TransactionMode::OnePhase);
    }
    let mut done = rows(session).await;
    let succeeded = |done: &ExecResult| done.as_ref().is_ok_and(|outcome| outcome.error.is_none());
    // Commit even with autocommit off: the table and its rows appear together.
    if succeeded(&done)
        && let Err(stop) = control::commit_all(session).await
    {
        done = Err(stop);
    }
    session.client.transactions.mode = original_mode;
    session.client.ddl.filling = None;
    if succeeded(&done) {
        in_context(session, async |cx| table.publish(cx).await).await?;
    } else {
        session.branches.rollback_all().await;
        in_context(session, async |cx| table.discard(cx).await).await;
    }
    done
}
