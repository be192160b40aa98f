//! Before the first rows of a table are copied with locks, a merged read finds and locks the first of all
//! shards: each shard would lock as many as LIMIT says.

use super::objection::is_about_values;
use crate::exec::{Run, in_place, merge};
use crate::session::{Session, Stop};
use catalog::ShardId;
use errors::TransactionError;
use router::plan::gather::first_locked::FirstRowsRead;
use router::{Forward, Operator};

/// Gives the shard and the key of each row; `None` if each shard has to lock its first rows.
pub(super) async fn lock(
    s: &mut Session,
    read: &FirstRowsRead,
    run: Run<'_>,
) -> Result<Option<Vec<(ShardId, String)>>, Stop> {
    let is_readable = s.client.settings.strings.keeps_text(&read.text);
    if !is_readable || !s.branches.in_transaction() || s.branches.locked().next().is_some() {
        return Ok(None);
    }
    let lock = async |s: &mut Session, f: &Forward, run: Run<'_>| {
        let Ok(Operator::Merge(route)) = f.route(&run.route_context(s)).map(Operator::unresolved)
        else {
            return Ok(None);
        };
        merge::lock_first_rows(s, &route, read.may_tie, run).await
    };
    match Box::pin(in_place::run(s, (&read.text, &read.params), run, lock)).await {
        Some(Err(stop)) if is_about_values(&stop) => match s.branches.in_transaction() {
            // The read that copies the rows meets it again, and knows what to do.
            true => Ok(None),
            // Another shard has ended the transaction meanwhile.
            false => Err(TransactionError::Deadlock.into()),
        },
        locked => Ok(locked.transpose()?.flatten()),
    }
}
