//! COM_FIELD_LIST: lists the columns of a table for old clients.

use super::malformed::malformed;
use crate::exec::backend::leased;
use crate::exec::backend::relay::RelayOptions;
use crate::session::settings::UserVariables;
use crate::session::{ExecResult, Outcome, Session};
use errors::ClientError;
use wire::framer::Expect;

/// Relays the column list from a shard that has the table.
pub(super) async fn run(session: &mut Session, body: &[u8]) -> ExecResult {
    let table = wire::command::field_list::table(body).map_err(|_| malformed())?;
    let pattern = body.get(table.len() + 1..).unwrap_or_default();
    router::parse::size_limits::check_pattern(pattern).map_err(ClientError::from)?;
    let table = String::from_utf8_lossy(table);
    let catalog = session.worker.catalog();
    let table = sql::name_case::stored_name(&table, catalog.lower_case_names);
    let Some(db) = session.client.database.name().map(str::to_string) else {
        return Err(router::Refusal::no_database().into());
    };
    session.client.authorize_database(&catalog, &db)?;
    if router::analyze::system_tables::virtual_tables::is_own(&catalog, &db) {
        return Err(ClientError::no_such_table(&db, &table).into());
    }
    let shard = router::plan::shard_of_table(&catalog, &db, &table)?;
    let branch = session
        .acquire_to_read(shard, UserVariables::Unused)
        .await?;
    branch.conn()?.field_list(body).await?;
    let options = RelayOptions {
        expect: Expect::Columns,
        ..Default::default()
    };
    let end = leased::relay_on(session, shard, options).await?;
    let outcome =
        leased::apply_response(session, shard, &end, router::StatementFlags::default()).await?;
    Ok(Outcome {
        row_count: Some(-1),
        ..outcome
    })
}
