//! `ALTER TABLE ..., FORCE` by an administrator ends the way back of a redistribution, which keeps the
//! table's structure as it is for a day. One that has not switched is never given up by that.

use crate::exec::Run;
use crate::session::turns::Met;
use crate::session::{Done, Session, Stop};
use catalog::reshard::{Goal, ReshardStep};
use catalog::{Catalog, Command, JobId};
use errors::{Cause, MetadataError};
use meta_client::Premise;
use sql::cursor::Cursor;
use sql::ddl::Ddl;
use tokio::time::{Instant, timeout_at};

/// Ends the way back if that is why the statement was refused and it says so; it begins anew then.
pub(super) async fn end_way_back(
    s: &mut Session,
    (ddl, run): (&Ddl, Run<'_>),
    done: &Done,
    until: Instant,
) -> Result<(), Stop> {
    let (Err(Stop::Error(error)), Ddl::AlterTable { .. }) = (done, ddl) else {
        return Ok(());
    };
    let Cause::Metadata(MetadataError::TableMoving { job, .. }) = error.cause() else {
        return Ok(());
    };
    let (job, meta) = (JobId(*job), s.worker.shared.meta.clone());
    let mut catalogs = meta.watch();
    let catalog = catalogs.borrow().clone();
    let user = s.client.of_cluster(&catalog)?;
    let is_open = |c: &Catalog| c.reshards.get(&job).is_some_and(|r| r.phase.is_switched());
    if !is_open(&catalog) || !says_force(s, run) || !user.is_none_or(|u| u.is_admin()) {
        return Ok(());
    }
    let (driver, step) = (0, ReshardStep::Aim(Goal::Ended));
    let order = Command::Reshard { job, driver, step };
    // In a later catalog, the way back may have been taken.
    let premise = Premise {
        epoch: catalog.epoch,
        holds: is_open,
        patience: until.saturating_duration_since(Instant::now()),
    };
    let who = s.client.user.name.clone();
    let ordered = premise.propose(&*meta, &who, order);
    s.unless_ended(ordered).await??;
    let ended = async {
        catalogs
            .wait_for(|c| !c.reshards.contains_key(&job))
            .await
            .is_ok()
    };
    if s.unless_ended(timeout_at(until, ended)).await? == Ok(true) {
        s.client.turns.met = Some(Met::Changed);
    }
    Ok(())
}

/// The word is reserved, and has no other meaning in ALTER TABLE.
fn says_force(s: &Session, run: Run<'_>) -> bool {
    let c = Cursor::new(run.text, &run.lexed.tokens, s.client.settings.mode);
    (0..run.lexed.tokens.len()).any(|n| c.is_word_at(n, "FORCE"))
}
