//! The steps of a staged UPDATE that changes its table through two references.

use crate::exec::Run;
use crate::exec::read::gather::connection::GatherConn;
use crate::exec::read::gather::probe;
use crate::session::{ExecError, Session};
use catalog::TableName;
use errors::WriteError;
use router::plan::dml::staged_write::{StagedWrite, StagingTable};
use router::plan::select::gather::reopen::copy_name;

/// Returns the refusal if both references may match one row. It must yield to the statement's own errors.
pub(super) async fn find_overlap(
    session: &Session,
    gather: &mut GatherConn,
    staged: &StagedWrite,
    run: Run<'_>,
) -> Result<Option<ExecError>, ExecError> {
    let (Some(update), [table]) = (&staged.self_update, &staged.targets[..]) else {
        return Ok(None);
    };
    let query = update.overlap_query(&run.route_context(session).args);
    let ctx = session.client.plan_context(&session.worker, run.catalog);
    let adapted = session
        .cancellable(gather.adapt(&session.worker, ctx, &query.text, None))
        .await??;
    let select = adapted.as_ref().unwrap_or(&query.text);
    gather.conn_for(&session.client)?;
    let rows = probe::query_rows(session, gather, select, &query.params, run.bound).await?;
    let table = table.name.to_string();
    Ok(rows
        .is_none_or(|rows| !rows.is_empty())
        .then(|| WriteError::StagedOverlap { table }.into()))
}

/// Returns the duplicate of the staging table that the second reference has changed.
pub(super) fn duplicate(staged: &StagedWrite, changing: &[StagingTable]) -> Option<StagingTable> {
    let first = changing.first().filter(|_| staged.self_update.is_some())?;
    Some(StagingTable {
        name: TableName::new(&first.name.database, copy_name(0)),
        ..first.clone()
    })
}
