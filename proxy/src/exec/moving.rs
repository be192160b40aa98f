//! Statements on tables that are being switched to other shards wait for that, and are then planned anew.
//!
//! A transaction that has used such a table keeps the switch from happening, so its statements go on; and
//! one that began before a table arrived where it is must not read it: its snapshot has a copy that was not
//! complete.

use crate::exec;
use crate::moving::{Moving, MovingTable};
use crate::plans::CachedPlan;
use crate::session::waiting::unless_ended;
use crate::session::{Session, Stop};
use catalog::Catalog;
use errors::{MetadataError, TransactionError};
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
pub(crate) fn may_go_on(s: &Session, moving: &Moving, statement: &Statement) -> Result<bool, Stop> {
    check_snapshot(s, moving)?;
    // Under LOCK TABLES it uses what is locked; but the next one lets go of that first.
    let is_locked = s.branches.locked().next().is_some() && *statement != Statement::LockTables;
    if !moving.is_held() || is_locked {
        return Ok(true);
    }
    // What a transaction has used, its server keeps from being switched, and with it all tables of the job.
    let used = &s.branches.moving;
    let keeps = |t: &MovingTable| !t.is_held || t.job.is_some_and(|job| used.contains(&job));
    Ok(s.branches.is_begun() && moving.tables.iter().all(keeps))
}

/// Notes that a statement has used tables, which its transaction keeps where they are from now on.
pub(crate) fn note_used(s: &mut Session, moving: &Moving) {
    if !s.branches.is_begun() {
        return;
    }
    for job in moving.tables.iter().filter_map(|t| t.job) {
        if !s.branches.moving.contains(&job) {
            s.branches.moving.push(job);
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
            let catalog = worker.catalog();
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
    }
    Ok(again)
}
