//! What comes before and after every statement, whatever its plan is: tables that are being switched, rights,
//! traffic rules, and the catalog that it uses.

use super::{Run, moving, temporary};
use crate::plans::MayChange;
use crate::session::{Done, Session};
use crate::traffic::Incoming;
use crate::worker::Worker;
use errors::{ClientError, NameError, WriteError};
use router::names::named;
use router::{Local, Plan};
use sql::Statement;
use sql::ddl::Ddl;

/// Runs a planned statement.
pub(crate) trait CarryOut: AsyncFnOnce(&mut Session, Run<'_>) -> Done {}

impl<F: AsyncFnOnce(&mut Session, Run<'_>) -> Done> CarryOut for F {}

/// Has a statement carried out once it may run.
pub(crate) async fn admitted(s: &mut Session, run: Run<'_>, carry_out: impl CarryOut) -> Done {
    s.client.statement_time.take();
    s.branches.note_epoch(run.catalog.epoch);
    s.client.runs(run.plan);
    let again = match &run.plan.moving {
        Some(moving) if !moving::may_go_on(s, moving, &run.plan.statement)? => {
            let again = moving::wait_until_open(s, moving, (run.text, run.lexed));
            Box::pin(again).await?
        }
        _ => return on_open_tables(s, run, carry_out).await,
    };
    let run = Run {
        lexed: &again.lexed,
        plan: &again.plan,
        catalog: &again.catalog,
        ..run
    };
    s.client.runs(run.plan);
    Box::pin(on_open_tables(s, run, carry_out)).await
}

async fn on_open_tables(s: &mut Session, run: Run<'_>, carry_out: impl CarryOut) -> Done {
    let done = planned(s, run, carry_out).await;
    s.note_answered(run);
    done
}

/// Refuses a change of every row where that is taken for a forgotten condition.
pub(crate) fn check_conditions(worker: &Worker, changes: &MayChange) -> Result<(), ClientError> {
    match changes.every_row && !worker.shared.config.every_row_writes {
        true => Err(WriteError::EveryRow.into()),
        false => Ok(()),
    }
}

/// Refuses a statement to which a server would give tables or routines of a database that it has left.
pub(crate) fn check_databases_left(s: &mut Session, run: Run<'_>) -> Result<(), ClientError> {
    let database = &s.client.database;
    let has_one = database.on_servers().is_some() || database.is_own();
    if has_one || matches!(run.plan.statement, Statement::Use(..)) {
        return Ok(());
    }
    for left in &s.branches.databases_left(&s.client) {
        let there = named(run.catalog, Some(left), run.text, &run.lexed.tokens).tables;
        let is_planned = there.iter().all(|t| run.plan.tables.contains(&t.name));
        if run.plan.traits.stored_code || !is_planned {
            return Err(NameError::LeftDatabase.into());
        }
    }
    Ok(())
}

async fn planned(s: &mut Session, run: Run<'_>, carry_out: impl CarryOut) -> Done {
    // Before anything is awaited: a switch must find the statement.
    let waits_for_others = match &run.plan.plan {
        // A change of structure does not wait for itself, nor for others that it excludes by its job.
        Plan::Ddl(d) => !matches!(d.ddl, Ddl::Routine(_)),
        // All proxies are asked first; what runs then notes its own use.
        Plan::Local(l) => matches!(**l, Local::VirtualTables(_)),
        _ => false,
    };
    let _using = (!waits_for_others).then(|| run.uses_catalog(s));
    if let Err(refused) = s.client.authorize(run.catalog, &run.plan.privileges) {
        Box::pin(temporary::authorize_own(s, run, refused)).await?;
    }
    check_conditions(&s.worker, &run.plan.changes)?;
    // What was prepared without a database was looked at then.
    if run.bound.is_none() {
        check_databases_left(s, run)?;
    }
    admit(s, run)?;
    let outer = std::mem::replace(&mut s.branches.may_change, run.plan.changes.clone());
    let mut done = carry_out(s, run).await;
    s.branches.may_change = outer;
    if let Ok(outcome) = &mut done
        && run.plan.traits.changes_rows
    {
        // Rows of RETURNING are sent, and FOUND_ROWS() does not count them.
        outcome.rows_sent = outcome.rows_sent.or(outcome.found_rows.take());
    }
    done
}

/// Compares a client's statement with the traffic rules, once, whatever it runs inside. What the proxy does
/// by itself always runs: COMMIT, for one.
pub(crate) fn admit(s: &mut Session, run: Run<'_>) -> Result<(), ClientError> {
    let rules = s.worker.traffic.borrow();
    let is_local = matches!(&run.plan.plan, Plan::Local(l) if !l.runs_on_shards());
    if rules.is_empty() || is_local {
        return Ok(());
    }
    let Some(running) = s.client.running.as_mut().filter(|r| r.admitted.is_none()) else {
        return Ok(());
    };
    running.admitted = Some(rules.admit(&Incoming {
        digest: run.plan.digest.id,
        user: &s.client.user.name,
        database: s.client.database.name().unwrap_or_default(),
        info: &s.client.info,
        now_ms: s.worker.recorder.now_ms(&s.worker.shared.registry),
    })?);
    Ok(())
}
