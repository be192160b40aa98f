//! Applies a staged UPDATE to a table with triggers: each row that it has matched is updated on its shard.

use super::insert::check_timestamps;
use super::response::WriteResponse;
use super::row_routing::{Cell, put_row, shards_of};
use super::staged_rows;
use super::writer::{Options, Writer, counted};
use crate::exec::Run;
use crate::exec::read::gather::connection::{GatherConn, threads};
use crate::exec::read::gather::source::{client_settings, run_steps};
use crate::exec::transaction::cross_shard_write::common_time;
use crate::exec::transaction::cross_shard_write::info_number;
use crate::session::{ExecError, Session};
use catalog::SameName;
use errors::WriteError;
use router::plan::dml::staged_write::{RowStatement, StagingTable, TriggeredUpdate};

/// Updates the rows. Only the shards know how many of them change, so their counts replace `response`'s.
pub(super) async fn write(
    session: &mut Session,
    gathers: &mut [GatherConn],
    staging: &StagingTable,
    update: &TriggeredUpdate,
    run: Run<'_>,
    response: &mut WriteResponse,
) -> Result<(), ExecError> {
    let table = &staging.table;
    // Triggers see times in the client's time zone.
    let settings = client_settings(&session.worker, &session.client);
    for gather in gathers.iter_mut() {
        gather.conn()?.plan_session(&settings, None);
        check_timestamps(gather, staging).await?;
    }
    let statement = RowStatement::update(staging, &update.columns);
    let width = statement.width;
    let mut columns = [&update.columns[..], &staging.target.primary].concat();
    columns.extend(
        table
            .sharding()
            .iter()
            .flat_map(|sharding| &sharding.key)
            .map(|key| key.name.clone()),
    );
    let options = Options {
        counted: counted(run.catalog, table),
        clock: common_time(&session.client),
        insert_id: Some(session.client.last.insert_id),
        ..Options::default()
    };
    let mut matched = 0;
    let mut sums = run_steps(session, threads(gathers), async |sources| {
        let mut writer = Writer::new(
            sources.with_client_settings().writing(),
            vec![statement],
            options,
        );
        let send = async |cells: &[Cell<'_>]| {
            let cell = |name: &str| {
                cells
                    .get(columns.iter().rposition(|own| own.is_name(name))?)
                    .copied()
            };
            for shard in shards_of(writer.worker(), writer.zone(), run.catalog, table, cell).await?
            {
                writer
                    .add(shard, 0, |batch| put_row(batch, &cells[..width]))
                    .await?;
            }
            matched += 1;
            Ok(())
        };
        let mut result =
            staged_rows::for_each(gathers, &staging.matched_rows(&columns), send).await;
        if result.is_ok() {
            result = writer.flush().await;
        }
        writer.end(result).await
    })
    .await?;
    let Some(sum) = sums.pop().filter(|_| matched > 0) else {
        return Ok(());
    };
    if info_number(&sum.info, 0) != Some(matched) {
        let table = table.name.to_string();
        return Err(WriteError::StagedRowsMissing { table }.into());
    }
    let changed = info_number(&sum.info, 1).unwrap_or(0);
    let ok = &mut response.ok;
    ok.affected_rows = sum.affected;
    ok.warnings = ok.warnings.saturating_add(sum.diagnostics.count() as u16);
    ok.info = format!(
        "Rows matched: {matched}  Changed: {changed}  Warnings: {}",
        ok.warnings
    )
    .into();
    response.diagnostics.add(sum.diagnostics);
    Ok(())
}
