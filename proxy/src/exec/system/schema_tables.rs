//! Runs queries on information_schema whose rows on a shard must be corrected.

use super::table_sizes::totals;
use crate::exec::Run;
use crate::exec::backend::leased;
use crate::exec::backend::side_connections::run_on_shard;
use crate::exec::session_state::session_functions;
use crate::session::{ExecResult, Session};
use catalog::ShardId;
use router::bind::schema_tables::{SchemaTableEdit, rewrite};

/// Runs the query on `shard` with these corrections.
pub(crate) async fn run(
    session: &mut Session,
    shard: ShardId,
    mut edits: Vec<SchemaTableEdit>,
    run: Run<'_>,
) -> ExecResult {
    let grants = session.client.privileges(run.catalog)?;
    for edit in &mut edits {
        edit.restrict_to(|table| !grants.within_table(table).is_empty());
        let table = edit.table;
        edit.totals = totals(session, run.catalog, table, &edit.sized).await?;
        let columns = run_on_shard(session, shard, async |conn| {
            conn.schema_table_columns(table).await
        });
        edit.columns = columns.await?;
    }
    let flavor = session.worker.flavor.get();
    let text = session_functions::replace(
        &session.worker,
        &session.client,
        run.text,
        &run.lexed.tokens,
    );
    let lexed = session.lex(&text)?;
    let text = rewrite(
        session.client.database.name(),
        flavor,
        &text,
        &lexed.tokens,
        &edits,
    );
    let request = leased::request_with(&session.worker, &session.client, run, text);
    leased::run_request(session, shard, request, None, run.plan.flags, run).await
}
