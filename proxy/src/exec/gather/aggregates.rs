//! Copies of what shards have aggregated.

use super::copying::{Copying, Locking, Progress, reads_of};
use super::fill::{Budget, from_shards};
use super::scratch::Scratch;
use super::select::Selected;
use super::source::Sources;
use crate::exec::bound::Bound;
use crate::session::Stop;
use crate::session::branches::Branches;
use crate::session::client_state::ClientState;
use crate::worker::Worker;
use catalog::Catalog;
use router::plan::merge::PartialRoute;
use shard::Batch;

/// Fills the tables of aggregates with what shards select under the session's settings, and makes the copies
/// that are needed besides, from one read view. Gives the bytes; `None` if shards warn.
pub(in crate::exec) async fn aggregates(
    (worker, client, branches): (&Worker, &ClientState, &mut Branches),
    scratch: &mut Scratch,
    (catalog, route, bound): (&Catalog, &PartialRoute, Option<&Bound<'_>>),
    time: Option<&str>,
) -> Result<Option<usize>, Stop> {
    let mut budget = Budget::new(worker);
    let reads = route.parts.len() + route.copies.as_ref().map_or(0, |c| reads_of(c).0);
    let sources = Sources::new(worker, client, branches, (reads, true));
    let mut sources = match route.copies {
        Some(_) => sources.naming_tables(),
        None => sources.for_client_text(),
    };
    let work = async {
        sources.compute(route.copies.is_some());
        for part in &route.parts {
            let query = Selected {
                order: &[],
                shards: &part.shards,
                select: &part.select,
                own: &[],
                params: &part.params,
                time,
                of_view: false,
            };
            let batch = Batch::new(&part.table, &part.columns);
            if from_shards(&mut sources, scratch, batch, (query, bound), &mut budget).await? > 0 {
                return Ok::<_, Stop>(false);
            }
        }
        if let Some(rest) = &route.copies {
            let mut copying = Copying::new((catalog, rest, bound), Locking::NOTHING, time);
            let reading = (&mut sources, &mut budget);
            let ended = copying.advance(client, reading, scratch).await?;
            return Ok(matches!(ended, Progress::Done));
        }
        Ok(true)
    };
    let is_quiet = work.await?;
    match is_quiet {
        true => sources.close().await?,
        false => sources.abandon().await,
    }
    Ok(is_quiet.then_some(budget.bytes))
}
