//! SHOW DATABASES: a shard answers, for the databases that the user may see. The database mysql is left out:
//! most of it cannot be read here, and a dump of all databases would end there.

use super::condition;
use crate::exec::relay::RelayOptions;
use crate::exec::request::Request;
use crate::exec::{Run, leased};
use crate::session::outcome::Conditions;
use crate::session::{Done, Outcome, Session};
use catalog::ShardId;
use router::listing;
use sql::cursor::Cursor;

/// Runs it with a condition of the proxy's.
pub(crate) async fn run(s: &mut Session, shard: ShardId, run: Run<'_>) -> Done {
    let mode = s.client.settings.mode;
    let user = s.client.of_cluster(run.catalog)?.filter(|u| !u.is_admin());
    let all = run.catalog.databases.keys().map(String::as_str);
    let visible = user.map(|user| all.filter(|d| user.may_enter(d)).collect());
    let mut c = Cursor::new(run.text, &run.lexed.tokens, mode);
    c.index = 2;
    let condition = condition::of(c, "Database")?;
    if c.is_word("LIKE") && s.client.settings.is_utf8() {
        return like(s, shard, visible, run).await;
    }
    let text = listing::databases(visible, mode.no_backslash_escapes, &condition);
    let request = Request::Query(text.into_bytes().into());
    let options = RelayOptions {
        status_set: run.more,
        ..Default::default()
    };
    let (outcome, _) = leased::exchange(s, shard, &request, run.plan.traits, options).await?;
    Ok(outcome)
}

/// The pattern goes to the shard as it is: in a condition it would ignore case, and the column's name would
/// lack it.
async fn like(s: &mut Session, shard: ShardId, visible: Option<Vec<&str>>, run: Run<'_>) -> Done {
    let is_shown = |name: &String| match &visible {
        Some(visible) => name == "information_schema" || visible.contains(&name.as_str()),
        None => name != "mysql",
    };
    let mut set = super::list::list_of(s, shard, &String::from_utf8_lossy(run.text)).await?;
    set.rows.retain(|row| row.iter().flatten().all(is_shown));
    Ok(Outcome {
        conditions: Conditions::Cleared,
        shards: vec![shard].into(),
        ..super::answer(s, &set, run)
    })
}
