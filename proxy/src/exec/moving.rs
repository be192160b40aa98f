//! Statements on tables that are being switched to other shards wait for that, and are then planned anew.
//!
//! A transaction that has named such a table before it was held has a claim, for whose end the switch waits:
//! so its statements go on, whatever locks it has on the servers. One that began before a table arrived where
//! it is must not read it: its snapshot has a copy that was not complete.

use crate::exec;
use crate::moving::{Moving, MovingTable};
use crate::plans::CachedPlan;
use crate::session::waiting::unless_ended;
use crate::session::{Session, Stop};
use catalog::Catalog;
use catalog::reshard::claims_on;
use errors::{MetadataError, TransactionError};
use router::Mentions;
use sql::{Lexed, Statement};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// A statement, planned by a catalog in which its tables are open.
pub(crate) struct Replanned {
    pub catalog: Arc<Catalog>,
    pub plan: Rc<CachedPlan>,
    pub lexed: Lexed,
}

/// True if a statement may go on at once, false if it has to wait first.
pub(crate) fn may_go_on(
    s: &mut Session,
    moving: &Moving,
    statement: &Statement,
) -> Result<bool, Stop> {
    check_snapshot(s, moving)?;
    let is_open =
        |t: &MovingTable| !t.is_held || t.job.is_some_and(|job| s.branches.has_claim(job));
    let goes_on = moving.tables.iter().all(is_open);
    if goes_on {
        claim(s, moving, statement);
    }
    Ok(goes_on)
}

/// Keeps the tables where they are for the rest of the transaction, or of LOCK TABLES. A worker that knows
/// of a hold gives no claims, so a switch that has found none meets none later.
fn claim(s: &mut Session, moving: &Moving, statement: &Statement) {
    let may_last = s.branches.in_transaction()
        || !s.client.settings.autocommit
        || *statement == Statement::LockTables
        || s.branches.locked().next().is_some();
    if !may_last {
        return;
    }
    for job in moving.tables.iter().filter_map(|t| t.job) {
        if s.branches.has_claim(job) {
            continue;
        }
        let (catalog, info) = (s.worker.catalog(), &s.client.info);
        if catalog
            .reshards
            .get(&job)
            .is_some_and(|r| !r.phase.is_held())
        {
            let name = Rc::new(Mentions::default().with(Some(&claims_on(job))));
            let using = s
                .worker
                .in_use
                .begin(catalog.epoch, info.id, info.since_ms(), &name);
            s.branches.claims.push((job, using));
        }
    }
}

fn check_snapshot(s: &Session, moving: &Moving) -> Result<(), Stop> {
    if s.branches.is_begun() && s.branches.began < moving.arrived {
        let table = moving.table();
        return Err(TransactionError::TableArrived { table }.into());
    }
    Ok(())
}

/// Waits until all tables of a statement are open, and gives its plan as they are then.
pub(crate) async fn wait_until_open(
    s: &mut Session,
    moving: &Moving,
    (text, lexed): (&[u8], &Lexed),
) -> Result<Replanned, Stop> {
    let worker = s.worker.clone();
    let limit_ms = worker.shared.config.switch_wait_ms;
    let mut news = worker.shared.meta.watch();
    let client = &s.client;
    let opened = async {
        loop {
            let catalog = news.borrow_and_update().clone();
            worker.set_catalog(catalog);
            let catalog = client.catalog(&worker);
            let (plan, lexed) = exec::plan_again(&worker, client, &catalog, text, lexed);
            // Another of its tables may be held by now, or this one again.
            if plan.moving.as_ref().is_none_or(|m| !m.is_held()) {
                return Ok(Replanned {
                    catalog,
                    plan,
                    lexed,
                });
            }
            if news.changed().await.is_err() {
                return Err(Stop::Gone);
            }
        }
    };
    let limited = tokio::time::timeout(Duration::from_millis(limit_ms), opened);
    let Ok(again) = unless_ended(&worker, &s.io, &client.info, limited).await? else {
        let (table, waited_ms) = (moving.table(), limit_ms);
        return Err(MetadataError::SwitchOverdue { table, waited_ms }.into());
    };
    let again = again?;
    // A transaction that begins with it begins now.
    s.branches.note_epoch(again.catalog.epoch);
    if let Some(moving) = &again.plan.moving {
        check_snapshot(s, moving)?;
        claim(s, moving, &again.plan.statement);
    }
    Ok(again)
}
