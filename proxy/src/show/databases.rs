//! SHOW DATABASES, run on one shard and filtered to the databases that the user may see. The `mysql` database
//! is omitted: most of it is unreadable through the proxy, so a dump of all databases would fail on it.

use super::filter_clause;
use crate::exec::Run;
use crate::exec::backend::leased;
use crate::exec::backend::relay::RelayOptions;
use crate::exec::backend::request::Request;
use crate::session::{ExecResult, Session};
use catalog::ShardId;
use router::plan::utility::listing;
use sql::cursor::Cursor;

/// Runs the statement on `shard` with an added visibility filter.
pub(crate) async fn run(session: &mut Session, shard: ShardId, run: Run<'_>) -> ExecResult {
    let mode = session.client.settings.mode;
    let grants = session.client.privileges(run.catalog)?;
    let all = run.catalog.databases.keys().map(String::as_str);
    let visible = (!grants.is_superuser()).then(|| all.filter(|d| grants.may_use(d)).collect());
    let mut cursor = Cursor::new(run.text, &run.lexed.tokens, mode);
    // Skip SHOW DATABASES.
    cursor.index = 2;
    let condition = filter_clause::of(cursor, "Database")?;
    if cursor.is_word("LIKE") && session.client.settings.is_utf8() {
        return run_like(session, shard, visible, run).await;
    }
    let text = listing::databases(visible, mode, &condition);
    let request = Request::Query(text.into_bytes().into());
    let options = RelayOptions {
        status_set: run.more,
        ..Default::default()
    };
    let (outcome, _) = leased::exchange(session, shard, &request, run.plan.flags, options).await?;
    Ok(outcome)
}

/// Sends SHOW DATABASES LIKE unchanged and filters the rows. As a condition the pattern would ignore case,
/// and would be missing from the column name. `visible` is `None` for a superuser.
async fn run_like(
    session: &mut Session,
    shard: ShardId,
    visible: Option<Vec<&str>>,
    run: Run<'_>,
) -> ExecResult {
    let is_shown = |name: &String| match &visible {
        Some(visible) => name == "information_schema" || visible.contains(&name.as_str()),
        None => name != "mysql",
    };
    let mut result =
        super::tables::query_listing(session, shard, &String::from_utf8_lossy(run.text)).await?;
    result.rows.retain(|row| row.iter().flatten().all(is_shown));
    Ok(super::send_listing(session, &result, &[shard], run))
}
