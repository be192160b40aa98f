//! Locks rows by id in the session's transaction, before a statement that relies on them being on a given
//! shard with given sharding keys.

use crate::exec::read::gather::source::run_steps;
use crate::session::{ExecError, Session};
use catalog::{KeyValue, ShardId};
use router::bind::args::ParamRef;
use router::bind::lookup::LookupRoute;
use router::bind::row_key::key_of;
use shard::RowStream;
use wire::resultset::RowFormat;

/// Runs the route's locking read, whose leading columns are the sharding key, and returns the key of each
/// row. A key that is not known exactly is empty.
pub(crate) async fn lock(
    session: &mut Session,
    route: &LookupRoute,
    shard: ShardId,
) -> Result<Vec<Vec<KeyValue>>, ExecError> {
    let locking = route.locking.as_deref().unwrap_or_default();
    let done = run_steps(session, None, async |sources| {
        let text_keys = &sources.worker.text_keys;
        let mut sources = sources.for_client_text();
        if route.writes {
            // What a write needs, such as undo log triggers, cannot be created once a lock is held.
            sources = sources.writing();
        }
        let conn = sources.conn(shard).await?;
        let mut rows = RowStream::query(conn, locking).await?;
        // MariaDB reports NOWAIT and WAIT as a change of the session's state.
        conn.expect_no_changes();
        let mut keys = Vec::new();
        while rows.next_row(conn).await? {
            let value = |n: usize| match rows.cell(RowFormat::Text, n) {
                Ok(Some(bytes)) => ParamRef::Bytes(bytes),
                Ok(None) => ParamRef::Null,
                Err(_) => ParamRef::Opaque,
            };
            let key = route
                .table
                .sharding()
                .and_then(|sharding| key_of(sharding, text_keys, value).ok());
            keys.push(key.unwrap_or_default().into_vec());
        }
        Ok(keys)
    })
    .await;
    if matches!(done, Err(ExecError::Server(_) | ExecError::Error(_))) {
        session.check_after_error(&[shard]).await;
    }
    done
}
