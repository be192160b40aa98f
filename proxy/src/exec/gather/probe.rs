//! Small queries on the copies that show whether the statement can run on them.

use super::scratch::{Scratch, copying};
use super::select::start;
use crate::exec::bound::Bound;
use crate::session::waiting::{Ending, unless_ended};
use crate::session::{Session, Stop};
use catalog::TableName;
use router::plan::gather::GatherRoute;
use shard::{RowStream, ServerConn, ShardError, StreamEnd};

/// A table of which rows stayed behind in favour of one that the copy may not accept.
pub(in crate::exec) async fn cut_in_repeated_hour(
    s: &Session,
    scratch: &mut Scratch,
    route: &GatherRoute,
) -> Result<Option<TableName>, Stop> {
    for copied in &route.tables {
        let Some(select) = copied.repeated_hour_query() else {
            continue;
        };
        let own = copying(&s.worker);
        let mut in_zone = (*own).clone();
        in_zone.restore("time_zone", &s.client.settings.all);
        scratch
            .conn()?
            .plan_session(&s.worker.intern(in_zone), None);
        let found = values(s, scratch, (select.as_bytes(), &[]), None).await?;
        scratch.conn()?.plan_session(&own, None);
        if found.is_none_or(|rows| !rows.is_empty()) {
            return Ok(Some(copied.table.name.clone()));
        }
    }
    Ok(None)
}

/// The values of a query with one column and a LIMIT; `None` if it warns or fails.
pub(super) async fn values(
    s: &Session,
    scratch: &mut Scratch,
    (select, params): (&[u8], &[u16]),
    bound: Option<&Bound<'_>>,
) -> Result<Option<Vec<Vec<u8>>>, Stop> {
    let (_, login) = scratch.origin()?;
    let conn = scratch.conn()?;
    let ending = Ending::with_client(login, conn.thread_id);
    let started = start(conn, select, (params, bound));
    let rows = match unless_ended(&s.worker, &s.io, &s.client.info, started).await? {
        Err(Stop::Server(_)) => return Ok(None),
        rows => rows?,
    };
    Ok(ending
        .waits(&s.io, &s.client.info, quiet_rows(conn, rows))
        .await?)
}

async fn quiet_rows(
    conn: &mut ServerConn,
    mut rows: RowStream,
) -> Result<Option<Vec<Vec<u8>>>, ShardError> {
    let mut all = Vec::new();
    while rows.next(conn).await? {
        all.push(rows.row().to_vec());
    }
    let is_quiet = matches!(rows.end(), Some(StreamEnd::Rows(end)) if end.warnings == 0);
    Ok(is_quiet.then_some(all))
}
