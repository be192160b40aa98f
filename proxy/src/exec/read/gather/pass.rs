//! A gather pass: recreates and loads all temporary tables of a route.

use super::connection::{GatherConn, threads};
use super::fetch_runner::{Fetcher, Locking, Progress, count_reads};
use super::limit_locking;
use super::probe;
use super::source::Sources;
use super::temp_tables::{Budget, Gathered};
use crate::exec::Run;
use crate::exec::session_state::isolation::isolation_variable;
use crate::session::{ExecError, Session};
use catalog::{Table, TableName};
use router::bind::gather::GatherRoute;
use router::plan::dml::staged_write::StagedWrite;
use txn::TransactionMode;

/// The outcome of a gather pass.
pub(super) enum PassOutcome {
    /// All rows were copied.
    Gathered(Gathered),
    /// A predicate pushed down for this table raised a warning or an error on a shard, or may evaluate
    /// differently on the temporary table.
    PushdownFailed(TableName),
    /// A dry run could not get its connections in time.
    NotTried,
}

pub(super) async fn run(
    session: &mut Session,
    gathers: &mut [GatherConn],
    route: &GatherRoute,
    locking: Locking<'_>,
    run: Run<'_>,
) -> Result<PassOutcome, ExecError> {
    let time = gathers[0].time.clone();
    let isolation = isolation_variable(&session.worker);
    let mut fetcher = Fetcher::new(route, run, locking, time.as_deref());
    fetcher.estimates = Some(&run.plan.estimates);
    let mut budget = Budget::new(&session.worker);
    for gather in gathers.iter_mut() {
        gather.clear(&session.worker).await?;
    }
    let steps = session.client.statement.steps.clone();
    let writes = locking
        .staged
        .is_some_and(|staged| reads_as_writer(session, route, staged));
    loop {
        let worker = &*session.worker;
        let client = &session.client;
        let threads = threads(gathers);
        let sources = Sources::for_reads(worker, client, &mut session.branches, count_reads(route));
        let mut sources = if locking.is_dry_run {
            sources.outside_transaction(isolation)
        } else if writes {
            // Connections must be set up for writing before the transaction uses the tables.
            sources.writing()
        } else {
            sources
        };
        let work = async {
            if locking.is_dry_run && !connect(&mut sources, route).await {
                return Ok(None);
            }
            let progress = fetcher.advance(&mut sources, &mut budget, gathers).await?;
            match &progress {
                Progress::Done => sources.close().await?,
                Progress::PushdownFailed(_) => sources.abandon().await,
                // As above: the merged read would acquire its connections for reading only.
                Progress::FirstRows(_) if writes => sources.acquire(fetcher.next_shards()).await?,
                Progress::FirstRows(_) => {}
            }
            Ok::<_, ExecError>(Some(progress))
        };
        let result = steps
            .wait(worker, &session.io, &client.info, threads, work)
            .await;
        drop(sources);
        match session.branches.after_steps(client, result).await? {
            None => return Ok(PassOutcome::NotTried),
            Some(Progress::Done) => break,
            Some(Progress::PushdownFailed(table)) => return Ok(PassOutcome::PushdownFailed(table)),
            Some(Progress::FirstRows(read)) => {
                let info = session.client.info.clone();
                if let Some(rows) = steps
                    .lend(info, limit_locking::lock(session, &read, run))
                    .await?
                {
                    fetcher.restrict_to(&read, &rows);
                }
            }
        }
    }
    for gather in gathers {
        if let Some(table) = probe::find_repeated_hour(session, gather, route).await? {
            return Ok(PassOutcome::PushdownFailed(table));
        }
        let views = gather.compute_views(&session.worker, &session.client, run.catalog, route);
        session.cancellable(views).await??;
    }
    let bytes = budget
        .bytes
        .max(budget.partition_bytes.iter().sum::<u64>() as usize);
    let targets = fetcher.targets;
    Ok(PassOutcome::Gathered(Gathered { bytes, targets }))
}

/// Returns true if the source shards of a write must be set up for writing. In mode `compensating`, a shard
/// that only supplies rows must not become the coordinator.
pub(in crate::exec) fn reads_as_writer(
    session: &Session,
    route: &GatherRoute,
    staged: &StagedWrite,
) -> bool {
    session.branches.mode(&session.worker, &session.client) != TransactionMode::Compensating
        || staged
            .targets
            .iter()
            .any(|t| reads_table_or_parent(route, t))
}

/// Returns true if the route reads `target`, or a table to which its foreign keys refer.
fn reads_table_or_parent(route: &GatherRoute, target: &Table) -> bool {
    let keys = &target.definition.foreign_keys;
    let mut names = route.tables.iter().map(|t| &t.table.name);
    names.any(|name| *name == target.name || keys.iter().any(|key| key.table == *name))
}

/// Tries to acquire the connections to all shards that a route reads.
pub(super) async fn connect(sources: &mut Sources<'_>, route: &GatherRoute) -> bool {
    let mut shards = Vec::from_iter(route.tables.iter().flat_map(|t| &t.shards).copied());
    shards.sort_unstable();
    sources.try_acquire(&shards).await
}
