//! Applies a staged UPDATE to the shards row by row, so that triggers fire in the statement's order.

use super::insert::with_warnings;
use super::response::WriteResponse;
use super::row_routing::{cells, put_row, shards_of};
use super::writer::{Options, Writer};
use crate::exec::Run;
use crate::exec::backend::leased;
use crate::exec::backend::request::Request;
use crate::exec::read::gather::connection::GatherConn;
use crate::exec::read::gather::source::{client_settings, run_steps};
use crate::exec::transaction::cross_shard_write::{common_time, info_number};
use crate::session::{ExecError, Session};
use catalog::SameName;
use errors::WriteError;
use router::Refusal;
use router::plan::dml::staged_write::{ROW_COLUMN, RowByRow, StagingTable, UPDATE_ORDER_COLUMN};
use shard::RowStream;

/// Rewrites the request for the temporary tables so that it numbers the rows in update order.
pub(super) fn request(s: &Session, request: &Request, run: Run<'_>) -> Result<Request, ExecError> {
    let unparsable = || Refusal::syntax("the UPDATE has no recognizable SET clause");
    let text = match request {
        Request::Query(text) => text,
        Request::Execute(e) => &e.text,
        Request::Bulk(_) => return Err(unparsable().into()),
    };
    let text = RowByRow::with_update_order(text, &s.lex(text)?.tokens);
    Ok(leased::request_with(s, run, text.ok_or_else(unparsable)?))
}

/// Updates the rows on their shards. Only the shards know how many of them change.
pub(super) async fn write(
    s: &mut Session,
    gather: &mut GatherConn,
    staging: &StagingTable,
    plan: &RowByRow,
    run: Run<'_>,
    response: &mut WriteResponse,
) -> Result<(), ExecError> {
    let table = staging.table.name.to_string();
    if !staging.target.is_transactional {
        // A refusal below could not be rolled back.
        let why = "is not an InnoDB table".to_string();
        return Err(WriteError::StagedTrigger { table, why }.into());
    }
    // Triggers see times in the client's time zone.
    let settings = client_settings(&s.worker, &s.client);
    gather.conn()?.plan_session(&settings, None);
    check_timestamps(gather, staging, plan).await?;
    let options = Options {
        is_split: staging.table.sharding().is_some(),
        clock: common_time(s),
        ..Default::default()
    };
    let sums = run_steps(s, gather.thread(), async |sources| {
        let sources = sources.writing().with_client_settings();
        let mut writer = Writer::new(sources, vec![plan.statement(staging)], options);
        let result = update_rows(gather, staging, plan, run, &mut writer).await;
        writer.end(result).await
    })
    .await?;
    let Some(sum) = sums.into_iter().find(|sum| !sum.info.is_empty()) else {
        return Ok(());
    };
    if info_number(&sum.info, 0) != info_number(&response.ok.info, 0) {
        return Err(WriteError::StagedRowsMissing { table }.into());
    }
    if let Some((_, code, message)) = sum.diagnostics.conditions.first() {
        // The warning may duplicate one from the temporary table, and its row number is wrong.
        let why = format!("a shard raised warning {code} ({message})");
        return Err(WriteError::StagedTrigger { table, why }.into());
    }
    response.ok.affected_rows = sum.affected;
    response.ok.info = with_warnings(&sum.info, response.ok.warnings);
    Ok(())
}

/// Refuses TIMESTAMP values and keys that are ambiguous when written in the session's time zone.
async fn check_timestamps(
    gather: &mut GatherConn,
    staging: &StagingTable,
    plan: &RowByRow,
) -> Result<(), ExecError> {
    let is_timestamp = |name: &&String| {
        let column = staging.table.definition.column(name);
        column.is_some_and(|c| c.base_type() == "timestamp")
    };
    for (table, columns, number) in [
        (&staging.table.name, &plan.assigned, UPDATE_ORDER_COLUMN),
        (&staging.before(), &staging.target.primary, ROW_COLUMN),
    ] {
        let timestamps = Vec::from_iter(columns.iter().filter(is_timestamp).map(String::as_str));
        let conn = gather.conn()?;
        if conn
            .has_ambiguous_timestamp(table, &timestamps, (number, 0))
            .await?
        {
            let table = staging.table.name.to_string();
            return Err(WriteError::AmbiguousTimestamp { table }.into());
        }
    }
    Ok(())
}

async fn update_rows(
    gather: &mut GatherConn,
    staging: &StagingTable,
    plan: &RowByRow,
    run: Run<'_>,
    writer: &mut Writer<'_>,
) -> Result<(), ExecError> {
    let select = plan.rows(staging);
    let locator_columns = RowByRow::locator_columns(staging);
    let assigned = plan.assigned.len();
    let conn = gather.conn()?;
    let mut rows = RowStream::select(conn, &select).await?;
    while rows.next_row(conn).await? {
        writer.check_interruption()?;
        let cells = cells(&rows).map_err(|e| conn.broken(e))?;
        let cell = |name: &str| {
            let at = locator_columns.iter().position(|c| c.is_name(name))?;
            cells.get(assigned + at).copied()
        };
        let values = &cells[..cells.len().min(assigned + staging.target.primary.len())];
        for shard in shards_of(writer.routing(), run.catalog, &staging.table, cell).await? {
            writer.add(shard, 0, |batch| put_row(batch, values)).await?;
        }
        // The first row that a trigger rejects ends the statement.
        writer.flush().await?;
    }
    Ok(())
}
