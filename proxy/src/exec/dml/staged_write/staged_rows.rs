//! Reads one query from the staging tables of all connections.

use super::row_routing::{Cell, cells};
use crate::exec::read::gather::connection::GatherConn;
use crate::session::ExecError;
use shard::RowStream;
use std::collections::VecDeque;

/// The rows that are read from one connection before the next has its turn. The rows of a connection often
/// belong to one shard, so taking turns keeps all shards writing.
const TURN_ROWS: usize = 1_024;

/// Runs `select` on all connections, and passes each row to `each`, in order within a connection.
pub(super) async fn for_each(
    gathers: &mut [GatherConn],
    select: &str,
    mut each: impl AsyncFnMut(&[Cell<'_>]) -> Result<(), ExecError>,
) -> Result<(), ExecError> {
    let mut open = VecDeque::new();
    for gather in gathers {
        let conn = gather.conn()?;
        open.push_back((RowStream::select(conn, select).await?, conn));
    }
    while let Some((mut rows, conn)) = open.pop_front() {
        let mut count = 0;
        while count < TURN_ROWS && rows.next_row(conn).await? {
            each(&cells(&rows).map_err(|e| conn.broken(e))?).await?;
            count += 1;
        }
        if count == TURN_ROWS {
            open.push_back((rows, conn));
        }
    }
    Ok(())
}
