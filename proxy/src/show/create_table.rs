//! SHOW CREATE TABLE: a shard's definition, followed by the sharding rule in a comment that servers ignore.
//! Restoring a dump therefore recreates the tables with the same placement.

use super::send_result;
use crate::exec::Run;
use crate::exec::backend::leased;
use crate::session::client_state::ClientState;
use crate::session::{ExecResult, Session};
use catalog::{ShardId, Table};
use schema::foreign_key_text::with_unenforced_keys;
use schema::rule_clause::shard_by_clause;

/// Returns true if the proxy can modify the result. Results in a character set other than UTF-8, and results
/// of prepared statements, are passed through unchanged.
pub(super) fn can_modify_result(client: &ClientState, run: Run<'_>) -> bool {
    let settings = &client.settings.all;
    let charset = settings
        .get("character_set_results")
        .map(|c| c.trim_matches('\''));
    let charset = charset.unwrap_or(settings.client_charset());
    let is_utf8 = charset.starts_with("utf8") || ["NULL", "binary"].contains(&charset);
    is_utf8 && run.bound.is_none()
}

/// Runs the statement on the session's own connection, since a temporary table may shadow the name.
pub(crate) async fn run(
    session: &mut Session,
    shard: ShardId,
    table: &Table,
    run: Run<'_>,
) -> ExecResult {
    if !can_modify_result(&session.client, run) || shard_by_clause(run.catalog, table).is_none() {
        return leased::run(session, shard, None, run).await;
    }
    let mut set = leased::query_rows(session, shard, &String::from_utf8_lossy(run.text)).await?;
    let definition = set
        .rows
        .first_mut()
        .and_then(|row| row.get_mut(1)?.as_mut());
    if let Some(definition) = definition.filter(|d| schema::show_create::is_permanent_table(d))
        && let Some(clause) = shard_by_clause(run.catalog, table)
    {
        // A plain server would enforce them.
        if !session.client.seeds_consumer
            && let Some(whole) = with_unenforced_keys(definition, table)
        {
            *definition = whole;
        }
        definition.push(' ');
        definition.push_str(&clause);
    }
    Ok(send_result(session, &set, run))
}
