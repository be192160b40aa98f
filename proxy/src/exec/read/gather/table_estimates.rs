//! Asks the shards how many rows each table of a statement has, to choose between plans.

use super::pass::connect;
use super::semi_join::estimate;
use super::shard_query::ShardQuery;
use super::source::{Reads, Sources};
use crate::exec::Run;
use crate::exec::session_state::isolation::isolation_variable;
use crate::session::cancellation::cancellable;
use crate::session::transaction::Transaction;
use crate::session::{ExecError, Session};
use router::bind::gather::estimate::RowEstimate;
use router::bind::gather::schedule::TableRead;
use router::bind::gather::{GatherRoute, GatherTableRoute};

/// The rows assumed for a read with limit pushdown.
const LIMITED_ROWS: u64 = 100;

/// Returns an estimate for each table of `route`; `None` if a shard cannot give one in time. Uses separate
/// connections, so that the session's transaction does not begin.
pub(crate) async fn of(
    session: &mut Session,
    route: &GatherRoute,
    run: Run<'_>,
) -> Result<Option<Vec<RowEstimate>>, ExecError> {
    let isolation = isolation_variable(&session.worker);
    let was_idle = session.branches.transaction == Transaction::Idle;
    let reads = Reads {
        count: 1,
        are_filtered: true,
    };
    let sources = Sources::for_reads(
        &session.worker,
        &session.client,
        &mut session.branches,
        reads,
    );
    let mut sources = sources.outside_transaction(isolation);
    let work = async {
        connect(&mut sources, route).await.then_some(())?;
        sources.use_predicate_settings();
        let mut all = Vec::new();
        for table in &route.tables {
            all.push(of_table(&mut sources, table, run).await.ok()?);
        }
        Some(all)
    };
    let estimates = cancellable(&session.worker, &session.io, &session.client.info, work).await;
    drop(sources);
    if was_idle {
        session.branches.transaction = Transaction::Idle;
    }
    estimates
}

async fn of_table(
    sources: &mut Sources<'_>,
    table: &GatherTableRoute,
    run: Run<'_>,
) -> Result<RowEstimate, ExecError> {
    let mut rows_of = async |read: &TableRead<'_>, is_filtered: bool| {
        let (select, params) = read.estimate_select(is_filtered);
        let query = ShardQuery::new(&read.shards, &select).with_params(&params, run.bound);
        Ok::<_, ExecError>(estimate(sources, query).await?.rows())
    };
    let mut out = RowEstimate::default();
    for (n, fetch) in table.fetches.iter().enumerate() {
        let read = TableRead::of(table, fetch);
        if n == 0 {
            out.total = rows_of(&read, false).await?;
        }
        let rows = match &read.filter {
            _ if read.is_limited() => LIMITED_ROWS,
            Some(_) => rows_of(&read, true).await?,
            None => out.total,
        };
        out.rows = out.rows.saturating_add(rows).min(out.total);
    }
    Ok(out)
}
