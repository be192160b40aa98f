//! SHOW VARIABLES of a session. Its connection tracks state for the proxy, so the session_track_ variables
//! there are not the client's.

use super::answer;
use super::definition::takes_text;
use crate::exec::{Run, leased};
use crate::session::outcome::Conditions;
use crate::session::{Done, Outcome, Session};
use catalog::ShardId;

const TRACKING: &str = "session_track_";

/// The shard's answer, with what the client has set of these, or else the server's defaults.
pub(crate) async fn run(s: &mut Session, shard: ShardId, run: Run<'_>) -> Done {
    if !takes_text(s, run) {
        return leased::run(s, shard, None, run).await;
    }
    let mut set = leased::ask_rows(s, shard, &String::from_utf8_lossy(run.text)).await?;
    let is_tracking =
        |name: &Option<String>| name.as_ref().is_some_and(|n| n.starts_with(TRACKING));
    if set
        .rows
        .iter()
        .any(|row| row.first().is_some_and(is_tracking))
    {
        let defaults = leased::ask_by(s, shard, async |conn| conn.shown_globals(TRACKING).await);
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
                    .map(written)
                    .or(Some(default));
            }
        }
    }
    Ok(Outcome {
        conditions: Conditions::Cleared,
        ..answer(s, &set, run)
    })
}

/// A literal of the session's settings as a server shows it.
fn written(literal: &str) -> String {
    match literal {
        "0" => "OFF",
        "1" => "ON",
        text => text.trim_matches('\''),
    }
    .to_string()
}
