//! SHOW CREATE TABLE: a shard's definition, with the sharding rule behind it in a comment that servers skip.
//! So a dump can be restored into tables that are placed as the old ones were.

use super::answer;
use crate::exec::{Run, leased};
use crate::session::{Done, Session};
use catalog::{ShardId, Table};
use schema::written::clause_of;

/// True if the answer can be changed. Letters in another character set than UTF-8, and the answer to a
/// prepared statement, are passed on as the shard sends them.
pub(super) fn takes_text(s: &Session, run: Run<'_>) -> bool {
    let settings = &s.client.settings.all;
    let charset = settings
        .get("character_set_results")
        .map(|c| c.trim_matches('\''));
    let charset = charset.unwrap_or(settings.client_charset());
    let is_utf8 = charset.starts_with("utf8") || ["NULL", "binary"].contains(&charset);
    is_utf8 && run.bound.is_none()
}

/// Asks the shard, on the session's own connection: a temporary table may have the name.
pub(crate) async fn run(s: &mut Session, (shard, table): (ShardId, &Table), run: Run<'_>) -> Done {
    if !takes_text(s, run) || clause_of(run.catalog, table).is_none() {
        return leased::run(s, shard, None, run).await;
    }
    let mut set = leased::ask_rows(s, shard, &String::from_utf8_lossy(run.text)).await?;
    let definition = set
        .rows
        .first_mut()
        .and_then(|row| row.get_mut(1)?.as_mut());
    if let Some(definition) = definition.filter(|d| schema::shown::is_permanent_table(d))
        && let Some(clause) = clause_of(run.catalog, table)
    {
        definition.push(' ');
        definition.push_str(&clause);
    }
    Ok(answer(s, &set, run))
}
