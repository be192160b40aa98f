//! Validates the client's original statement on a server. A rewrite that removes the ORDER BY or a subquery,
//! or adds grouping columns, can hide errors, such as `ONLY_FULL_GROUP_BY` violations.

use super::gather::result_metadata::describe_columns;
use crate::exec::Run;
use crate::exec::backend::leased;
use crate::session::cancellation::cancellable;
use crate::session::settings::UserVariables;
use crate::session::{ExecError, Session};
use catalog::ShardId;
use errors::number::{ER_MAX_PREPARED_STMT_COUNT_REACHED, ER_NO_SUCH_TABLE};
use std::hash::{DefaultHasher, Hash, Hasher};

/// Prepares the statement on the first shard, unless the plan records that it is valid. A server error is
/// returned to the client. `variant` distinguishes texts of one plan whose literals may affect validity.
pub(crate) async fn check(
    session: &mut Session,
    shards: &[ShardId],
    variant: u64,
    run: Run<'_>,
) -> Result<(), ExecError> {
    let mut hasher = DefaultHasher::new();
    (variant, session.client.settings.all.get("sql_mode")).hash(&mut hasher);
    let fingerprint = Some(hasher.finish());
    let is_known = run.plan.validated.get() == fingerprint;
    let Some(&shard) = shards.first().filter(|_| !is_known) else {
        return Ok(());
    };
    let flags = run.plan.flags;
    leased::acquire_all(session, shards, flags).await?;
    let worker = &session.worker;
    let client = &session.client;
    let variables = UserVariables::needed_if(flags.reads_user_variables);
    let acquiring = session
        .branches
        .acquire_to_read(worker, client, shard, variables);
    cancellable(worker, &session.io, &client.info, acquiring).await??;
    match leased::run_command(session, shard, async |conn| {
        describe_columns(conn, run.text).await
    })
    .await
    {
        // This says nothing about the statement's validity.
        Ok(Err(err)) if err.code == ER_MAX_PREPARED_STMT_COUNT_REACHED => Ok(()),
        // A missing table may be an unsharded one on another shard.
        Ok(Err(err)) if err.code != ER_NO_SUCH_TABLE => {
            session.check_after_error(shards).await;
            Err(ExecError::Server(err))
        }
        Ok(_) => {
            run.plan.validated.set(fingerprint);
            Ok(())
        }
        Err(e) => Err(session.branches.abort_unless_server(e).await),
    }
}
