//! Small queries on the temporary tables that check whether the statement can run on them.

use super::connection::{GatherConn, copy_settings};
use super::shard_query::ShardQuery;
use crate::exec::backend::bound_statement::BoundStatement;
use crate::session::cancellation::StatementCanceller;
use crate::session::{ExecError, Session};
use catalog::TableName;
use router::bind::gather::GatherRoute;
use shard::ShardError;

/// Finds a table whose pushed-down LIMIT or DISTINCT dropped rows in favor of one that the temporary table
/// may reject, because its TIMESTAMP is in a repeated daylight saving hour.
pub(in crate::exec) async fn find_repeated_hour(
    session: &Session,
    gather: &mut GatherConn,
    route: &GatherRoute,
) -> Result<Option<TableName>, ExecError> {
    for copied in &route.tables {
        let Some(select) = copied.ambiguous_timestamp_query() else {
            continue;
        };
        let settings = copy_settings(&session.worker);
        let mut in_zone = (*settings).clone();
        in_zone.restore("time_zone", &session.client.settings.all);
        gather
            .conn()?
            .plan_session(&session.worker.intern(in_zone), None);
        let found = query_rows(session, gather, select.as_bytes(), &[], None).await?;
        gather.conn()?.plan_session(&settings, None);
        if found.is_none_or(|rows| !rows.is_empty()) {
            return Ok(Some(copied.table.name.clone()));
        }
    }
    Ok(None)
}

/// Returns the raw rows of a single-column query with LIMIT, or `None` if it raises a warning or fails.
pub(in crate::exec) async fn query_rows(
    session: &Session,
    gather: &mut GatherConn,
    select: &[u8],
    params: &[u16],
    bound: Option<&BoundStatement<'_>>,
) -> Result<Option<Vec<Vec<u8>>>, ExecError> {
    let (_, login) = gather.pool_and_login()?;
    let conn = gather.conn()?;
    let ending = StatementCanceller::with_client(login, conn.thread_id);
    let query = ShardQuery::new(&[], select).with_params(params, bound);
    let mut rows = match session.cancellable(query.start(conn)).await? {
        Err(ShardError::Server { .. }) => return Ok(None),
        rows => rows?,
    };
    match ending
        .wait(&session.io, &session.client.info, rows.read_all(conn))
        .await
    {
        Err(ShardError::Server { .. }) => Ok(None),
        all => Ok(Some(all?).filter(|_| rows.warnings() == 0)),
    }
}
