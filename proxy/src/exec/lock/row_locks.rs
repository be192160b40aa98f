//! Locks rows by id in the session's transaction, before a statement that relies on them being on a given
//! shard with given sharding keys.

use crate::exec::read::gather::shard_query::start;
use crate::exec::read::gather::source::Sources;
use crate::session::{ExecError, Session};
use catalog::{KeyValue, ShardId, Table};
use router::args::ParamRef;
use router::row_key::key_of;
use shard::StreamEnd;
use wire::cells::RowShape;
use wire::resultset::RowFormat;

/// Runs a locking read whose leading columns are the sharding key, and counts the rows that `wanted` accepts.
/// `wanted` receives the key, if it is known exactly.
pub(crate) async fn lock(
    s: &mut Session,
    (table, shard): (&Table, ShardId),
    (locking, writes): (&[u8], bool),
    wanted: impl Fn(Option<&[KeyValue]>) -> bool,
) -> Result<usize, ExecError> {
    let steps = s.branches.steps.clone();
    let mut sources =
        Sources::new(&s.worker, &s.client, &mut s.branches, (1, true)).for_client_text();
    if writes {
        // What a shard needs for a write, such as undo log triggers, cannot be created once a lock is held.
        sources = sources.writing();
    }
    let work = async {
        let conn = sources.conn(shard).await?;
        let (mut rows, mut count) = (start(conn, locking, (&[], None)).await?, 0);
        while rows.next(conn).await? {
            let (columns, format) = (rows.columns(), RowFormat::Binary);
            let value = |n: usize| match (
                columns.get(n),
                RowShape { columns, format }.cell(rows.row(), n),
            ) {
                (Some(column), Ok(cell)) => match ParamRef::of_cell(column, cell) {
                    // Strings arrive as UTF-8 bytes.
                    ParamRef::Binary(bytes) => ParamRef::Bytes(bytes),
                    other => other,
                },
                _ => ParamRef::Opaque,
            };
            let key = table
                .sharding()
                .and_then(|sharding| key_of(sharding, &s.worker.text_keys, value).ok());
            count += usize::from(wanted(key.as_deref()));
        }
        match rows.end() {
            Some(StreamEnd::Err(err)) => Err(ExecError::Server(err.clone())),
            _ => Ok(count),
        }
    };
    let done = steps.wait((&s.worker, &s.io, &s.client), None, work).await;
    let done = s.branches.after_steps(&s.client, done).await;
    if matches!(done, Err(ExecError::Server(_) | ExecError::Error(_))) {
        s.check_after_error(&[shard]).await;
    }
    done
}
