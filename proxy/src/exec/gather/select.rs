//! A query for the shards, with parameters of the statement that needs its rows.

use crate::exec::bound::Bound;
use crate::session::Stop;
use catalog::ShardId;
use shard::{RowStream, ServerConn};
use wire::command::execute::ParamList;

/// What shards are asked for a table that is there.
#[derive(Clone, Copy)]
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
    /// It reads a view for its copy. One that calls stored code is never copied.
    pub of_view: bool,
}

impl<'q> Selected<'q> {
    /// A SELECT of a table, for a shard that the caller chooses.
    pub(in crate::exec) fn plain(select: &'q [u8], params: &'q [u16]) -> Self {
        Self {
            shards: &[],
            select,
            own: &[],
            params,
            order: &[],
            time: None,
            of_view: false,
        }
    }

    /// Sends its SELECT, or another text with the same tables and parameters.
    pub(super) async fn start(
        &self,
        conn: &mut ServerConn,
        text: &[u8],
        bound: Option<&Bound<'_>>,
    ) -> Result<RowStream, Stop> {
        let send = async |conn: &mut ServerConn| start(conn, text, (self.params, bound)).await;
        if !self.of_view {
            return send(conn).await;
        }
        let rows = conn.only_reading(send).await?;
        conn.expect_no_changes();
        Ok(rows)
    }
}

/// Sends a SELECT with these of the statement's parameters.
pub(crate) async fn start(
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
