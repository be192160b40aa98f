//! SHOW SESSION VARIABLES. A server connection does not have the client's `wait_timeout` and
//! `session_track_` values; see [`shard::Settings::is_client_variable`].

use super::create_table::can_modify_result;
use crate::exec::Run;
use crate::exec::backend::leased;
use crate::session::{ExecResult, Session};
use catalog::ShardId;

const TRACKING: &str = "session_track_";

/// Returns the shard's result, with the client's own values of those variables.
pub(crate) async fn run(session: &mut Session, shard: ShardId, run: Run<'_>) -> ExecResult {
    if !can_modify_result(&session.client, run) {
        return leased::run(session, shard, None, run).await;
    }
    let mut set = leased::query_rows(session, shard, &String::from_utf8_lossy(run.text)).await?;
    let mut defaults = Vec::new();
    let mut names = set.rows.iter().filter_map(|row| row.first()?.as_ref());
    if names.any(|name| name.starts_with(TRACKING)) {
        defaults = leased::ask(session, shard, async |conn| {
            conn.shown_globals(TRACKING).await
        })
        .await?;
    }
    let settings = &session.client.settings;
    for row in &mut set.rows {
        let [Some(name), value] = &mut row[..] else {
            continue;
        };
        if let Some((_, default)) = defaults.iter().find(|(of, _)| of == name) {
            let own = settings.all.get(name).map(display_value);
            *value = own.or(Some(default.clone()));
        } else if name == shard::WAIT_TIMEOUT
            && let Some(timeout) = settings.wait_timeout
        {
            *value = Some(timeout.as_secs().to_string());
        }
    }
    Ok(super::send_listing(session, &set, &[shard], run))
}

/// Formats a literal from the session's settings as a server displays it.
fn display_value(literal: &str) -> String {
    match literal {
        "0" => "OFF",
        "1" => "ON",
        text => text.trim_matches('\''),
    }
    .to_string()
}
