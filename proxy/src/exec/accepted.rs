//! Whether a server accepts the client's own statement. Where shards get one without its ORDER BY or a
//! subquery, or with more groups, its mistakes may be gone: those that ONLY_FULL_GROUP_BY finds among them.

use super::gather::definition::columns_of;
use super::{Run, leased};
use crate::session::waiting::unless_ended;
use crate::session::{Session, Stop};
use catalog::ShardId;
use std::hash::{DefaultHasher, Hash, Hasher};

/// ER_NO_SUCH_TABLE: a single table of the statement is on another shard.
const NO_SUCH_TABLE: u16 = 1146;
/// ER_MAX_PREPARED_STMT_COUNT_REACHED, which says nothing about the statement.
const TOO_MANY_PREPARED: u16 = 1461;

/// Has the first shard prepare the statement, unless the plan knows that it can. An error is the client's.
/// `variant` differs between texts of the plan whose literals may decide that.
pub(super) async fn check(
    s: &mut Session,
    shards: &[ShardId],
    variant: u64,
    run: Run<'_>,
) -> Result<(), Stop> {
    let mut hasher = DefaultHasher::new();
    (variant, s.client.settings.all.get("sql_mode")).hash(&mut hasher);
    let asked = Some(hasher.finish());
    let is_known = run.plan.accepted.get() == asked;
    let Some(&shard) = shards.first().filter(|_| !is_known) else {
        return Ok(());
    };
    let traits = run.plan.traits;
    leased::acquire_all(s, shards, traits).await?;
    let (worker, client) = (&s.worker, &s.client);
    let variables = traits.reads_user_variables;
    let acquiring = s.branches.acquire_to_read(worker, client, shard, variables);
    unless_ended(worker, &s.io, &client.info, acquiring).await??;
    match leased::ask_by(s, shard, async |conn| columns_of(conn, run.text).await).await {
        Ok(Err(err)) if err.code == TOO_MANY_PREPARED => Ok(()),
        Ok(Err(err)) if err.code != NO_SUCH_TABLE => {
            s.check_after_error(shards).await;
            Err(Stop::Server(err))
        }
        Ok(_) => {
            run.plan.accepted.set(asked);
            Ok(())
        }
        Err(e) => Err(s.branches.abort_unless_server(e).await),
    }
}
