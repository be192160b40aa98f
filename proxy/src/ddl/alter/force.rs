//! `ALTER TABLE ..., FORCE` by an administrator closes the rollback window of a resharding job, which
//! otherwise blocks DDL on the table for a day. A job that has not cut over is never affected.

use crate::exec::Run;
use crate::session::ddl_state::DdlConflict;
use crate::session::{ExecError, ExecResult, Session};
use catalog::reshard::{Goal, ReshardStep};
use catalog::{Catalog, Command, JobId};
use errors::{Cause, MetadataError};
use meta_client::Precondition;
use sql::cursor::Cursor;
use sql::ddl::Ddl;
use tokio::time::{Instant, timeout_at};

/// Closes the rollback window if it blocked the statement and FORCE is given, then requests a retry.
pub(crate) async fn close_rollback_window(
    s: &mut Session,
    (ddl, run): (&Ddl, Run<'_>),
    done: &ExecResult,
    deadline: Instant,
) -> Result<(), ExecError> {
    let (Err(ExecError::Error(error)), Ddl::AlterTable { .. }) = (done, ddl) else {
        return Ok(());
    };
    let Cause::Metadata(MetadataError::TableMoving { job, .. }) = error.cause() else {
        return Ok(());
    };
    let (job, meta) = (JobId(*job), s.worker.shared.meta.clone());
    let mut catalogs = meta.watch();
    let catalog = catalogs.borrow().clone();
    let is_super = s.client.has_global(&catalog, catalog::Privilege::Super);
    let is_open = |c: &Catalog| c.reshards.get(&job).is_some_and(|r| r.phase.is_cut_over());
    if !is_open(&catalog) || !has_force_option(s, run) || !is_super {
        return Ok(());
    }
    let (driver, step) = (0, ReshardStep::SetGoal(Goal::Finished));
    let command = Command::Reshard { job, driver, step };
    // In a later catalog the job may have been rolled back.
    let precondition = Precondition {
        epoch: catalog.epoch,
        holds: is_open,
        timeout: deadline.saturating_duration_since(Instant::now()),
    };
    let user_name = s.client.user.name.clone();
    let proposed = precondition.propose(&*meta, &user_name, command);
    s.cancellable(proposed).await??;
    let ended = async {
        catalogs
            .wait_for(|c| !c.reshards.contains_key(&job))
            .await
            .is_ok()
    };
    if s.cancellable(timeout_at(deadline, ended)).await? == Ok(true) {
        s.client.ddl.conflict = Some(DdlConflict::Changed);
    }
    Ok(())
}

/// FORCE is a reserved word and has no other meaning in ALTER TABLE.
fn has_force_option(s: &Session, run: Run<'_>) -> bool {
    let c = Cursor::new(run.text, &run.lexed.tokens, s.client.settings.mode);
    (0..run.lexed.tokens.len()).any(|n| c.is_word_at(n, "FORCE"))
}
