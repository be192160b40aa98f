//! Locks rows by id in the session's transaction, before a statement that relies on them being on a given
//! shard with given sharding keys.

use crate::exec::read::gather::shard_query::start;
use crate::exec::read::gather::source::Sources;
use crate::session::{ExecError, Session};
use catalog::{KeyValue, ShardId, Table};
use router::args::ParamRef;
use router::plan::dml::insert::{ExistingRows, explicit_id_refusal};
use router::row_key::key_of;
use shard::StreamEnd;
use wire::cells::RowShape;
use wire::resultset::RowFormat;

/// Runs a locking read whose leading columns are the sharding key, and counts the rows that `wanted` accepts.
/// `wanted` receives the key, if it is known exactly, and the value of the last column.
pub(crate) async fn lock(
    s: &mut Session,
    (table, shard): (&Table, ShardId),
    (locking, writes): (&[u8], bool),
    wanted: impl Fn(Option<&[KeyValue]>, ParamRef<'_>) -> bool,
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
            count += usize::from(wanted(
                key.as_deref(),
                value(columns.len().saturating_sub(1)),
            ));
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

/// Locks the rows whose ids an upsert specifies. Fails unless all exist with the given sharding keys.
pub(crate) async fn lock_existing(s: &mut Session, all: &[ExistingRows]) -> Result<(), ExecError> {
    for rows in all {
        let is_as_given = |key: Option<&[KeyValue]>, id: ParamRef<'_>| match (key, id) {
            (Some(key), ParamRef::Int(id)) => {
                rows.keys.get(&id).is_some_and(|given| given[..] == *key)
            }
            _ => false,
        };
        let found = lock(
            s,
            (&rows.table, rows.shard),
            (rows.locking.as_bytes(), true),
            is_as_given,
        )
        .await?;
        if found != rows.keys.len() {
            return Err(explicit_id_refusal(&rows.table).into());
        }
    }
    Ok(())
}
