//! Cutover buffering: statements on tables that are being cut over to other shards, or briefly altered, wait
//! and are then replanned.
//!
//! A transaction that used such a table before buffering began holds a table claim, and the cutover waits for
//! it to end. Its statements therefore proceed, whatever locks it holds on the servers. A transaction that
//! began before a table arrived on its current shard must not read it: its snapshot has an incomplete shadow
//! table.

use super::planned_statement::PlannedText;
use crate::cached_plan::CachedPlan;
use crate::resharded_tables::{Buffering, ReshardState, ReshardedTable};
use crate::session::branches::Branches;
use crate::session::client_state::ClientState;
use crate::session::{ExecError, Session};
use catalog::JobId;
use catalog::reshard::claims_on;
use errors::{DdlError, MetadataError, TransactionError};
use router::IdentifierSet;
use sql::{Lexed, Statement};
use std::rc::Rc;
use std::time::Duration;
use tokio::time::Instant;

/// How often a buffered statement checks whether the buffering has expired.
const EXPIRY_POLL: Duration = Duration::from_millis(250);

/// How many restorations of undo logs do not count toward a statement's time limit. Each attempt at a cutover
/// is followed by one, so a statement that spans two attempts would otherwise time out.
const FREE_RESTORES: u32 = 4;

/// Returns true if the statement may proceed now, false if it must wait for a cutover.
pub(crate) fn may_proceed(
    session: &mut Session,
    moving: &ReshardState,
    plan: &CachedPlan,
) -> Result<bool, ExecError> {
    let statement = &plan.statement;
    check_snapshot(&session.branches, moving, plan)?;
    let is_open = |t: &ReshardedTable| {
        // DDL waits for an ALTER TABLE through the DDL lock, or resumes it.
        let is_ddl =
            matches!(t.buffering, Buffering::Alter(_)) && matches!(statement, Statement::Ddl(_));
        is_ddl || !t.is_buffering() || t.job.is_some_and(|job| session.branches.has_claim(job))
    };
    // A session with a claim never waits, because the cutover waits for it.
    let needs_undo_log = session.worker.pending_undo_log(moving).is_some()
        && !moving.is_buffering()
        && may_keep_tables(&session.client, &session.branches, statement);
    let proceeds = moving.tables.iter().all(is_open) && !needs_undo_log;
    if proceeds {
        claim_tables(session, moving, statement);
    }
    Ok(proceeds)
}

/// Returns true if the session may still have the statement's tables locked after it.
fn may_keep_tables(client: &ClientState, branches: &Branches, statement: &Statement) -> bool {
    branches.in_transaction()
        || !client.settings.autocommit
        || *statement == Statement::LockTables
        || branches.locked().next().is_some()
}

/// Claims the tables, which blocks their cutover for the rest of the transaction or LOCK TABLES. A worker
/// that knows of the buffering grants no claims, so a cutover that found none will not meet one later.
fn claim_tables(session: &mut Session, moving: &ReshardState, statement: &Statement) {
    if !may_keep_tables(&session.client, &session.branches, statement) {
        return;
    }
    for job in moving.tables.iter().filter_map(|t| t.job) {
        if session.branches.has_claim(job) {
            continue;
        }
        let catalog = session.worker.catalog();
        let info = &session.client.info;
        let is_ddl = matches!(statement, Statement::Ddl(_));
        let reshard = catalog.reshards.get(&job);
        let alter = catalog.jobs.get(&job).filter(|_| !is_ddl);
        if reshard.is_some_and(|r| !r.phase.is_buffering())
            || alter.is_some_and(|j| !j.is_buffering())
        {
            let name = Rc::new(IdentifierSet::default().with(Some(&claims_on(job))));
            let using = session
                .worker
                .in_use
                .begin(catalog.epoch, info.id, info.since_ms(), &name);
            session.branches.claims.push((job, using));
        }
    }
}

/// Returns true for a write to one table, which sees its latest rows whatever the transaction's snapshot.
fn ignores_snapshot(plan: &CachedPlan) -> bool {
    matches!(
        plan.statement,
        Statement::Insert(_) | Statement::Update | Statement::Delete
    ) && plan.tables.len() == 1
        && !plan.flags.stored_code
}

fn check_snapshot(
    branches: &Branches,
    moving: &ReshardState,
    plan: &CachedPlan,
) -> Result<(), ExecError> {
    if branches.is_begun()
        && branches.transaction_epoch < moving.cutover_epoch
        && !ignores_snapshot(plan)
    {
        let table = moving.table();
        return Err(TransactionError::SnapshotBeforeCutover { table }.into());
    }
    Ok(())
}

/// Waits until none of the statement's tables is buffered or lacks its undo log, and returns the new plan.
/// Fails after the configured timeout.
pub(crate) async fn wait_for_cutover<'t>(
    session: &mut Session,
    moving: &ReshardState,
    text: &'t [u8],
    lexed: &Lexed,
) -> Result<PlannedText<'t>, ExecError> {
    let worker = session.worker.clone();
    let limit = worker.shared.config.cutover_wait_ms.millis();
    let mut updates = worker.shared.meta.watch();
    let _shown = session.client.info.show_wait("cutover or ALTER", None);
    let opened = async {
        let mut deadline = Instant::now() + limit;
        let mut restores = 0;
        loop {
            let catalog = updates.borrow_and_update().clone();
            worker.set_catalog(catalog);
            let planned = PlannedText::again(&session.worker, &session.client, text, lexed);
            // Another of its tables, or this one again, may be buffered by now.
            let moved = planned.plan.resharding.as_ref();
            if moved.is_none_or(|m| !m.is_buffering()) {
                if let Some(log) = moved.and_then(|m| worker.pending_undo_log(m))
                    && may_keep_tables(&session.client, &session.branches, &planned.plan.statement)
                    && Instant::now() < deadline
                {
                    let began = Instant::now();
                    worker.restore_after_cutover(&log, limit / 2).await;
                    restores += 1;
                    if restores <= FREE_RESTORES {
                        deadline += began.elapsed();
                    }
                    continue;
                }
                return Ok(planned);
            }
            if Instant::now() >= deadline {
                for held in moved.iter().flat_map(|state| &state.tables) {
                    if let Buffering::Hold(JobId(job)) = held.buffering {
                        let table = held.name.to_string();
                        return Err(DdlError::WritesHeld { table, job }.into());
                    }
                }
                let table = moving.table();
                let waited_ms = limit.as_millis() as u64;
                return Err(MetadataError::CutoverTimeout { table, waited_ms }.into());
            }
            // The buffering for an ALTER TABLE can expire without a new catalog.
            let until = deadline.min(Instant::now() + EXPIRY_POLL);
            if let Ok(Err(_)) = tokio::time::timeout_at(until, updates.changed()).await {
                return Err(ExecError::Gone);
            }
        }
    };
    let replanned = session.cancellable(opened).await??;
    // A transaction that starts with this statement starts at the new epoch.
    session.branches.note_epoch(replanned.catalog.epoch);
    if let Some(moving) = &replanned.plan.resharding {
        check_snapshot(&session.branches, moving, &replanned.plan)?;
        claim_tables(session, moving, &replanned.plan.statement);
    }
    Ok(replanned)
}
