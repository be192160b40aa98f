//! SHOW CREATE PROCEDURE and the like. A server shows the body to its definer, as whom nobody logs in, and to
//! those who may read every body there is: that is the proxy's own account, for users who may change the
//! routine. Others are answered as a server answers them.

use crate::exec::relay::{RelayError, RelayOptions, relay};
use crate::exec::{Run, leased};
use crate::session::diagnostics::fetch;
use crate::session::outcome::{Conditions, Path};
use crate::session::waiting::spawn_kill;
use crate::session::{Done, Outcome, Session, Stop};
use catalog::{Right, ShardId};
use shard::ConnClass;
use shard::account::AccountId;

/// True if the user may change what the routine's database has.
fn may_see_body(s: &Session, database: Option<&str>, run: Run<'_>) -> Result<bool, Stop> {
    let user = s.client.of_cluster(run.catalog)?;
    // Users of the configuration file may do everything.
    Ok(user.is_none_or(|u| database.is_some_and(|d| u.may(Right::Ddl, d))))
}

/// Runs the statement on the shard.
pub(crate) async fn run(
    s: &mut Session,
    shard: ShardId,
    database: Option<&str>,
    run: Run<'_>,
) -> Done {
    let pool = s.worker.pool(shard)?;
    let class = match may_see_body(s, database, run)? {
        true => ConnClass {
            account: AccountId::OWN,
            ..s.client.class
        },
        false => s.client.class,
    };
    let (settings, database) = (&s.client.settings.plain, s.client.database.on_servers());
    let mut lease = pool.lease(class, settings, database).await?;
    let conn = lease.conn()?;
    conn.plan_session(settings, database);
    if let Err(err) = run.request().queue(conn).await? {
        return Err(Stop::Server(err));
    }
    let options = RelayOptions {
        status_set: run.more | s.status(),
        ..Default::default()
    };
    let relayed = relay(&mut s.io, conn, &s.client.info, options, &pool).await;
    if let Err(RelayError::Gone) = relayed {
        spawn_kill(pool.login.with_account(class.account), conn.thread_id);
    }
    let end = relayed.map_err(|e| leased::relay_failed(e, conn))?;
    let mut outcome = Outcome {
        path: Path::Exclusive,
        bytes: end.bytes,
        error: end.err.map(Box::new),
        ..Default::default()
    };
    outcome.shards.push(shard);
    if outcome.error.is_none() {
        outcome.row_count = Some(-1);
        outcome.found_rows = Some(end.rows);
        outcome.conditions = match end.warnings {
            0 => Conditions::Cleared,
            _ => fetch(conn).await?.into(),
        };
    }
    Ok(outcome)
}
