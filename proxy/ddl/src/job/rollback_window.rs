//! Closes the rollback window of a resharding job that is in the way of DDL. Any DDL closes that of an online
//! rebuild; for other jobs it takes `ALTER TABLE ..., FORCE` by an administrator. A job that has not cut over
//! is never affected.

use crate::context::DdlContext;
use crate::failure::DdlResult;
use catalog::reshard::{Goal, ReshardStep};
use catalog::{Catalog, Command, JobId, Reshard, ReshardPhase};
use meta_client::Precondition;
use tokio::time::timeout;

/// The rollback windows that a schema change may close.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum WindowsToClose {
    /// Only those of online rebuilds.
    OfRebuilds,
    /// Those of other resharding jobs too, as ALTER TABLE ... FORCE requests.
    Any,
}

/// Finishes a job that has cut over, if `windows` includes its own. Returns true once it is gone.
pub(crate) async fn close_window(
    cx: &DdlContext<'_>,
    job: JobId,
    windows: WindowsToClose,
) -> DdlResult<bool> {
    let meta = cx.host.meta();
    let limit = cx.lock_wait_timeout();
    let catalog = cx.latest_catalog();
    let Some(known) = catalog.reshards.get(&job) else {
        return Ok(true);
    };
    let is_open = |r: &Reshard| r.phase.is_cut_over() && r.spec.goal == Goal::CutOver;
    let may_close = windows == WindowsToClose::Any || known.spec.conversion().is_some();
    if !may_close
        || cx.requester.is_dry_run
        || !(is_open(known) || known.spec.goal == Goal::Finished)
    {
        return Ok(false);
    }
    if is_open(known) && !matches!(known.phase, ReshardPhase::Cleanup(_)) {
        // In a later catalog the job may have been rolled back.
        let precondition = Precondition {
            epoch: catalog.epoch,
            holds: |c: &Catalog| c.reshards.get(&job).is_some_and(|r| is_open(r)),
            timeout: limit,
        };
        let driver = 0;
        let step = ReshardStep::SetGoal(Goal::Finished);
        let command = Command::Reshard { job, driver, step };
        let proposed = precondition.propose(&**meta, &cx.requester.user_name, command);
        // The window may just have closed by itself.
        let is_unchanged = || {
            let now = cx.latest_catalog();
            now.reshards
                .get(&job)
                .is_some_and(|r| r.phase == known.phase)
        };
        if cx.interruptible(proposed).await?.is_err() && is_unchanged() {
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
    Ok(cx.interruptible(timeout(limit, ended)).await? == Ok(true))
}
