//! Privilege checks for a session that holds a connection from before its privileges changed.
//!
//! A connection in a transaction, or a pinned one, cannot change its account without losing its state. Its
//! shard would still allow what has been revoked, so the proxy must decide alone.

use crate::exec::Run;
use crate::session::{ExecError, Session};
use catalog::{GrantLevel, ShardId};
use errors::PrivilegeError;

/// Refuses a statement that might use a privilege which only a held connection's account still has.
pub(crate) async fn authorize(s: &mut Session, run: Run<'_>) -> Result<(), ExecError> {
    s.client
        .authorize_possible(run.catalog, &run.plan.privileges)?;
    let shards = shards_with_revoked_privileges(s, run)?;
    if shards.is_empty() {
        return Ok(());
    }
    // The proxy does not know which privileges such code uses. Whatever a definer's code calls runs as the
    // definer, so only the objects that the statement names matter.
    for name in &run.plan.tables {
        if let Some(view) = run.catalog.tables.get(name).filter(|t| t.is_view()) {
            let shard = view.defining_shard(run.catalog);
            let shard = shard.ok_or_else(router::plan::no_shards)?;
            refuse_invoker(s, shard, &GrantLevel::Table(name.clone())).await?;
        }
    }
    for routine in run.plan.privileges.routines() {
        for shard in &shards {
            refuse_invoker(s, *shard, &GrantLevel::Routine(routine.clone())).await?;
        }
    }
    Ok(())
}

/// Returns the shards on which the session's connection has a privilege that the session has lost.
fn shards_with_revoked_privileges(
    s: &mut Session,
    run: Run<'_>,
) -> Result<Vec<ShardId>, ExecError> {
    let (grants, mut shards) = (s.client.privileges(run.catalog)?, Vec::new());
    let accounts = &s.worker.shared.directory.accounts;
    for branch in s.branches.iter_mut() {
        let earlier = accounts.hold(branch.conn()?.class.account.rows());
        if !earlier.is_some_and(|earlier| grants.includes(&earlier)) {
            shards.push(branch.shard);
        }
    }
    Ok(shards)
}

async fn refuse_invoker(s: &Session, shard: ShardId, object: &GrantLevel) -> Result<(), ExecError> {
    // A query on the held connection would replace its diagnostics.
    let (pool, settings) = (s.worker.pool(shard)?, &s.client.settings.plain);
    let mut lease = pool.lease(s.client.class, settings, None).await?;
    if lease.conn()?.runs_as_invoker(object).await? {
        let object = object.to_string();
        return Err(PrivilegeError::InvokerAfterRevoke { object }.into());
    }
    Ok(())
}
