//! LOCK TABLES and UNLOCK TABLES. Each shard locks the tables that it has, in ascending shard order, so that
//! two sessions cannot deadlock.

use super::commit::commit_all;
use super::read_lock;
use crate::exec::backend::leased;
use crate::exec::{Run, default_shard};
use crate::session::branches::Branches;
use crate::session::client_state::ClientState;
use crate::session::settings::UserVariables;
use crate::session::{ExecError, ExecResult, Session};
use catalog::{Capability, Placement, ShardId, TableName};
use errors::NameError;
use futures_util::future::join_all;
use router::Refusal;
use router::plan::engine_limits::TableFeature;
use shard::account::AccountId;
use sql::lock_tables::{LockTables, LockedTable};
use std::collections::{BTreeMap, BTreeSet};

/// Locks the tables. Like a server, first commits an open transaction and releases earlier table locks.
pub(crate) async fn lock(session: &mut Session, lock: &LockTables, run: Run<'_>) -> ExecResult {
    check_names(&session.client, lock)?;
    commit_all(session).await?;
    unlock_all(&mut session.branches).await?;
    if run.plan.resharding.is_none() {
        session.branches.end_claims();
    }
    let mut parts: BTreeMap<ShardId, Vec<&LockedTable>> = BTreeMap::new();
    for table in &lock.tables {
        for shard in shards_of(&session.client, &session.branches, table, run)? {
            parts.entry(shard).or_default().push(table);
        }
    }
    let account = account_for(&session.client, run);
    session.branches.release_idle();
    for (shard, tables) in parts {
        let text = |range: &std::ops::Range<usize>| {
            String::from_utf8_lossy(run.text.get(range.clone()).unwrap_or_default()).into_owned()
        };
        let list: Vec<String> = tables.iter().map(|t| text(&t.range)).collect();
        let tail = text(&lock.tail);
        let usual = std::mem::replace(&mut session.client.class.account, account);
        let acquired = session
            .branches
            .acquire(
                &session.worker,
                &session.client,
                shard,
                UserVariables::Unused,
            )
            .await;
        session.client.class.account = usual;
        match acquired {
            Ok(branch) => branch.pins.locked_tables = true,
            Err(stop) => return unlock_all(&mut session.branches).await.and(Err(stop)),
        }
        let locked = leased::run_command(session, shard, async |c| {
            c.lock_tables_as_written(&list, &tail).await
        });
        if let Err(e) = locked.await {
            let stop = session.branches.abort_unless_server(e).await;
            unlock_all(&mut session.branches).await?;
            return Err(stop);
        }
    }
    Ok(session.ok(run.more))
}

/// Reports the errors that a server finds while parsing, before it commits or unlocks anything.
fn check_names(client: &ClientState, lock: &LockTables) -> Result<(), ExecError> {
    let mut seen = BTreeSet::new();
    for locked in &lock.tables {
        let database = locked.table.database.as_deref().or(client.database.name());
        if !seen.insert((database.ok_or_else(Refusal::no_database)?, &locked.alias)) {
            let table = locked.alias.clone();
            return Err(NameError::DuplicateTableName { table }.into());
        }
    }
    Ok(())
}

/// Chooses the account for the locks. Only the locking connection can alter a locked table, so a user with
/// DDL privileges takes WRITE locks with the DDL account.
fn account_for(client: &ClientState, run: Run<'_>) -> AccountId {
    let privileges = client.privileges(run.catalog).unwrap_or_default();
    let usual = client.class.account;
    let writes = run.has_word(b"WRITE");
    if writes && privileges.has_ddl_privilege() && privileges.ddl_implies_row_access() {
        usual.ddl()
    } else {
        usual
    }
}

/// Returns every shard that has a table of this name.
fn shards_of(
    client: &ClientState,
    branches: &Branches,
    table: &LockedTable,
    run: Run<'_>,
) -> Result<Vec<ShardId>, ExecError> {
    let database = table.table.database.as_deref();
    let database = database.or(client.database.name());
    let name = database.map(|d| TableName::new(d, table.table.name.clone()));
    let known = name.and_then(|n| run.catalog.tables.get(&n).cloned());
    if let Some(table) = &known {
        TableFeature::Locking.require(run.catalog, &table.placement)?;
    }
    Ok(match known.map(|t| t.placement.clone()) {
        Some(Placement::Single(shard) | Placement::View(shard)) => vec![shard],
        Some(Placement::Reference | Placement::Sharded(_)) => {
            run.catalog.shards_with(Capability::NativeSql)
        }
        // A temporary table, or a missing table that the server will report.
        None => vec![default_shard(client, branches, run.catalog)?],
    })
}

/// Runs UNLOCK TABLES on every shard that holds table locks, and releases the read lock.
pub(crate) async fn unlock(session: &mut Session, run: Run<'_>) -> ExecResult {
    if session.branches.locked().next().is_some() {
        // As on a server, releasing table locks commits the transaction.
        commit_all(session).await?;
    }
    unlock_all(&mut session.branches).await?;
    Box::pin(read_lock::unlock(session)).await?;
    Ok(session.ok(run.more))
}

/// Releases the locks of LOCK TABLES on all shards.
pub(crate) async fn unlock_all(branches: &mut Branches) -> Result<(), ExecError> {
    let locked = branches.iter_mut().filter(|b| b.pins.locked_tables);
    let unlocking = locked.map(|branch| async move {
        let unlocked = async { branch.conn()?.unlock_tables().await }.await;
        match &unlocked {
            Ok(()) => branch.pins.locked_tables = false,
            // Closing the connection releases the locks too.
            Err(_) => branch.lease.discard(),
        }
        unlocked
    });
    let failed = join_all(unlocking).await.into_iter().find_map(Result::err);
    match failed {
        None => Ok(()),
        Some(e) => Err(branches.abort_unless_server(e).await),
    }
}
