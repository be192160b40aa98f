//! Loads partial aggregates from the shards into temporary tables.

use super::connection::GatherConn;
use super::fetch::copy_from_shards;
use super::fetch_runner::{Fetcher, Locking, Progress, count_reads};
use super::shard_query::ShardQuery;
use super::source::{Reads, Sources};
use super::temp_tables::Budget;
use crate::exec::Run;
use crate::session::ExecError;
use crate::session::branches::Branches;
use crate::session::client_state::ClientState;
use crate::worker::Worker;
use router::bind::partial_aggregation::PartialRoute;

/// Loads the partial aggregates, which the shards compute under the session's settings, and gathers any other
/// tables that the statement needs, all from one read view. Returns the bytes copied, or `None` if a shard
/// raises a warning.
pub(in crate::exec) async fn load_aggregates(
    worker: &Worker,
    client: &ClientState,
    branches: &mut Branches,
    gather: &mut GatherConn,
    route: &PartialRoute,
    run: Run<'_>,
    time: Option<&str>,
) -> Result<Option<usize>, ExecError> {
    let mut budget = Budget::new(worker);
    let count = route.parts.len() + route.gather.as_ref().map_or(0, |c| count_reads(c).count);
    let reads = Reads {
        count,
        are_filtered: true,
    };
    let sources = Sources::for_reads(worker, client, branches, reads);
    let mut sources = match route.gather {
        Some(_) => sources.with_default_database(),
        None => sources.for_client_text(),
    };
    let work = async {
        if route.gather.is_some() || !client.settings.sends_utf8() {
            sources.use_predicate_settings();
        }
        for part in &route.parts {
            let query = ShardQuery {
                time,
                is_set: part.groups == part.columns.len(),
                ..ShardQuery::new(&part.shards, &part.select).with_params(&part.params, run.bound)
            };
            if copy_from_shards(&mut sources, gather, &part.table, query, &mut budget).await? > 0 {
                return Ok::<_, ExecError>(false);
            }
        }
        if let Some(rest) = &route.gather {
            let mut fetcher = Fetcher::new(rest, run, Locking::NOTHING, time);
            let ended = fetcher
                .advance(&mut sources, &mut budget, std::slice::from_mut(gather))
                .await?;
            return Ok(matches!(ended, Progress::Done));
        }
        Ok(true)
    };
    let has_no_warnings = work.await?;
    if has_no_warnings {
        sources.close().await?
    } else {
        sources.abandon().await
    }
    Ok(has_no_warnings.then_some(budget.bytes))
}
