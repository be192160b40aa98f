//! Closes the rollback window of a resharding job that is in the way of DDL. Any DDL closes that of an online
//! rebuild; for other jobs it takes `ALTER TABLE ..., FORCE` by an administrator. A job that has not cut over
//! is never affected.

use crate::ddl::DdlExecutor;
use crate::exec::Run;
use crate::session::client_state::ClientState;
use crate::session::ddl_state::DdlConflict;
use crate::session::{ExecError, ExecResult, Session};
use catalog::reshard::{Goal, ReshardStep};
use catalog::{Catalog, Command, JobId, Reshard};
use errors::{Cause, MetadataError};
use meta_client::Precondition;
use sql::ddl::Ddl;
use tokio::time::timeout;

/// The rollback windows that a schema change may close.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum WindowsToClose {
    /// Only those of online rebuilds.
    OfRebuilds,
    /// Those of other resharding jobs too, as ALTER TABLE ... FORCE requests.
    Any,
}

/// Closes the rollback window if it has blocked the statement, and requests a retry.
pub(crate) async fn close_if_blocking(
    session: &mut Session,
    ddl: &Ddl,
    run: Run<'_>,
    done: &ExecResult,
) -> Result<(), ExecError> {
    let Err(ExecError::Error(error)) = done else {
        return Ok(());
    };
    let Cause::Metadata(MetadataError::TableMoving { job, .. }) = error.cause() else {
        return Ok(());
    };
    let is_forced = matches!(ddl, Ddl::AlterTable { .. })
        && has_force_option(&session.client, run)
        && session
            .client
            .has_global(&session.worker.catalog(), catalog::Privilege::Super);
    let windows = if is_forced {
        WindowsToClose::Any
    } else {
        WindowsToClose::OfRebuilds
    };
    let executor = DdlExecutor::of(session);
    if executor.close_rollback_window(JobId(*job), windows).await? {
        session.client.ddl.conflict = Some(DdlConflict::Changed);
    }
    Ok(())
}

/// FORCE is a reserved word and has no other meaning in ALTER TABLE.
fn has_force_option(client: &ClientState, run: Run<'_>) -> bool {
    let c = run.cursor(client);
    (0..run.lexed.tokens.len()).any(|n| c.is_word_at(n, "FORCE"))
}

impl DdlExecutor<'_> {
    /// Finishes a job that has cut over, if `windows` includes its own. Returns true once it is gone.
    pub(crate) async fn close_rollback_window(
        &self,
        job: JobId,
        windows: WindowsToClose,
    ) -> Result<bool, ExecError> {
        let meta = &self.worker.shared.meta;
        let limit = self.lock_wait_timeout();
        let catalog = self.worker.shared.catalog();
        let Some(known) = catalog.reshards.get(&job) else {
            return Ok(true);
        };
        let is_open = |r: &Reshard| r.phase.is_cut_over() && r.spec.goal == Goal::CutOver;
        let may_close = windows == WindowsToClose::Any || known.spec.conversion().is_some();
        if !may_close || !(is_open(known) || known.spec.goal == Goal::Finished) {
            return Ok(false);
        }
        if is_open(known) && !matches!(known.phase, catalog::ReshardPhase::Cleanup(_)) {
            // In a later catalog the job may have been rolled back.
            let precondition = Precondition {
                epoch: catalog.epoch,
                holds: |c: &Catalog| c.reshards.get(&job).is_some_and(|r| is_open(r)),
                timeout: limit,
            };
            let driver = 0;
            let step = ReshardStep::SetGoal(Goal::Finished);
            let command = Command::Reshard { job, driver, step };
            let proposed = precondition.propose(&**meta, &self.client.user.name, command);
            // The window may just have closed by itself.
            if self.cancellable(proposed).await?.is_err()
                && self
                    .worker
                    .shared
                    .catalog()
                    .reshards
                    .get(&job)
                    .is_some_and(|r| r.phase == known.phase)
            {
                return Ok(false);
            }
        }
        let mut catalogs = meta.watch();
        let ended = async {
            catalogs
                .wait_for(|c| !c.reshards.contains_key(&job))
                .await
                .is_ok()
        };
        let ended = self.cancellable(timeout(limit, ended));
        Ok(ended.await? == Ok(true))
    }
}
