//! SHOW SESSION VARIABLES. A server connection does not have the client's `wait_timeout` and
//! `session_track_` values; see [`shard::Settings::is_client_variable`].

use super::create_table::can_modify_result;
use super::send_result;
use crate::exec::Run;
use crate::exec::backend::leased;
use crate::session::outcome::Conditions;
use crate::session::{ExecResult, Outcome, Session};
use catalog::ShardId;

const TRACKING: &str = "session_track_";

/// Returns the shard's result, with the client's own values of those variables.
pub(crate) async fn run(s: &mut Session, shard: ShardId, run: Run<'_>) -> ExecResult {
    if !can_modify_result(s, run) {
        return leased::run(s, shard, None, run).await;
    }
    let mut set = leased::query_rows(s, shard, &String::from_utf8_lossy(run.text)).await?;
    let is_tracking =
        |name: &Option<String>| name.as_ref().is_some_and(|n| n.starts_with(TRACKING));
    if set
        .rows
        .iter()
        .any(|row| row.first().is_some_and(is_tracking))
    {
        let defaults =
            leased::run_command(s, shard, async |conn| conn.shown_globals(TRACKING).await);
        let defaults = match defaults.await {
            Ok(defaults) => defaults,
            Err(e) => return Err(s.branches.abort_unless_server(e).await),
        };
        for (name, default) in defaults {
            let mut rows = set.rows.iter_mut();
            let shown = rows.find(|r| r.first().is_some_and(|n| n.as_ref() == Some(&name)));
            if let Some([_, value]) = shown.map(|r| &mut r[..]) {
                *value = s
                    .client
                    .settings
                    .all
                    .get(&name)
                    .map(display_value)
                    .or(Some(default));
            }
        }
    }
    if let Some(timeout) = s.client.settings.wait_timeout {
        for row in &mut set.rows {
            if let [Some(name), value] = &mut row[..]
                && name == shard::WAIT_TIMEOUT
            {
                *value = Some(timeout.as_secs().to_string());
            }
        }
    }
    Ok(Outcome {
        conditions: Conditions::Cleared,
        ..send_result(s, &set, run)
    })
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
