//! COM_FIELD_LIST: columns of a table, as old clients ask for them.

use super::malformed::malformed;
use crate::exec::leased;
use crate::exec::relay::RelayOptions;
use crate::session::{Done, Outcome, Session};
use errors::ClientError;
use wire::framer::Expect;

/// Passes the columns on that a shard of the table lists.
pub(super) async fn run(s: &mut Session, body: &[u8]) -> Done {
    let table = wire::command::field_list::table(body).map_err(|_| malformed())?;
    let (table, catalog) = (String::from_utf8_lossy(table), s.worker.catalog());
    let table = sql::name_case::as_kept(&table, catalog.lower_case_names);
    let Some(db) = s.client.database.name().map(str::to_string) else {
        return Err(router::Refusal::no_database().into());
    };
    s.client.authorize_entry(&catalog, &db)?;
    if router::virtual_tables::is_own(&catalog, &db) {
        return Err(ClientError::no_such_table(&db, &table).into());
    }
    let shard = router::plan::shard_of_table(&catalog, &db, &table)?;
    let branch = s
        .branches
        .acquire_to_read(&s.worker, &s.client, shard, false)
        .await?;
    branch.conn()?.field_list(body).await?;
    let options = RelayOptions {
        expect: Expect::Columns,
        ..Default::default()
    };
    let end = leased::relay_on(s, shard, options).await?;
    let outcome = leased::learn(s, shard, end, router::Traits::default()).await?;
    Ok(Outcome {
        row_count: Some(-1),
        ..outcome
    })
}
