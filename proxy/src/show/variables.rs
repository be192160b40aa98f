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
        let sql = format!("SHOW GLOBAL VARIABLES LIKE '{TRACKING}%'");
        for default in leased::ask_rows(s, shard, &sql).await?.rows {
            let shown = set.rows.iter_mut().find(|r| r.first() == default.first());
            if let (Some([_, value]), [Some(name), default]) =
                (shown.map(|r| &mut r[..]), &default[..])
            {
                *value = s
                    .client
                    .settings
                    .all
                    .get(name)
                    .map(written)
                    .or(default.clone());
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
