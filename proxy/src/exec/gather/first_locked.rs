//! Before the first rows of a table are copied with locks, a merged read finds and locks the first of all
//! shards: each shard would lock as many as LIMIT says.

use super::fill::{in_time, lock_of};
use crate::exec::{Run, in_place, merge};
use crate::session::waiting::unless_ended;
use crate::session::{Session, Stop};
use router::plan::gather::GatherRoute;
use router::plan::staged::Staged;
use router::{Forward, Operator};
use std::borrow::Cow;

/// Gives the route that copies the locked rows alone, where that could be done.
pub(in crate::exec) async fn narrowed<'r>(
    s: &mut Session,
    (route, staged): (&'r GatherRoute, Option<&Staged>),
    run: Run<'_>,
) -> Result<Cow<'r, GatherRoute>, Stop> {
    let mut narrowed = Cow::Borrowed(route);
    for (n, copied) in route.tables.iter().enumerate() {
        let Some(read) = copied.first_rows_read(run.catalog, lock_of(copied, staged)) else {
            continue;
        };
        let is_readable = read.text.is_ascii() || run.route_context(s).args.utf8;
        if !is_readable || !s.branches.in_transaction() || s.branches.locked().next().is_some() {
            continue;
        }
        if staged.is_some() {
            // What the shards need for changes, they need before the transaction uses the tables.
            for &shard in &copied.shards {
                let (worker, client) = (&s.worker, &s.client);
                let acquired = s.branches.acquire(worker, client, shard, false);
                unless_ended(worker, &s.io, &client.info, acquired).await??;
            }
        }
        let lock = async |s: &mut Session, f: &Forward, run: Run<'_>| {
            let Ok(Operator::Merge(route)) = f.route(&run.route_context(s)) else {
                return Ok(None);
            };
            merge::lock_first_rows(s, &route, read.may_tie, run).await
        };
        let (worker, mark) = (s.worker.clone(), s.io.mark());
        let locking = Box::pin(in_place::run(s, (&read.text, &read.params), run, lock));
        let locked = in_time(&worker, async { locking.await.transpose() }).await;
        // The time may be over in the middle of an answer that is not for the client.
        s.io.rewind(mark);
        if let Some(rows) = locked?.flatten() {
            narrowed.to_mut().tables[n].keep_to(&read, &rows);
        }
    }
    Ok(narrowed)
}
