//! A query for the shards, with parameters of the statement that needs its rows.

use crate::exec::bound::Bound;
use crate::session::Stop;
use catalog::ShardId;
use shard::{RowStream, ServerConn};
use wire::command::execute::ParamList;

/// What shards are asked for a table that is there.
pub(in crate::exec) struct Selected<'q> {
    pub shards: &'q [ShardId],
    pub select: &'q [u8],
    /// What some shards are asked instead, with the same parameters.
    pub own: &'q [(ShardId, Vec<u8>)],
    pub params: &'q [u16],
    /// Places of the columns that each shard sorts by, and that rows are merged by; none for any order.
    pub order: &'q [usize],
    /// NOW() in it, for all of them.
    pub time: Option<&'q str>,
}

/// Sends a SELECT with these of the statement's parameters.
pub(in crate::exec) async fn start(
    conn: &mut ServerConn,
    select: &[u8],
    (numbers, bound): (&[u16], Option<&Bound<'_>>),
) -> Result<RowStream, Stop> {
    let (mut params, mut long) = (ParamList::default(), Vec::new());
    for n in numbers {
        if let Some(bound) = bound {
            bound.copy_param(*n, &mut params, &mut long);
        }
    }
    Ok(RowStream::select(conn, select, (&params, &long)).await?)
}
