//! LOCK TABLES and UNLOCK TABLES: each shard locks the tables that it has, in ascending order, so that two
//! sessions never wait for each other's locks.

use super::commit::commit_all;
use super::{Run, default_shard, leased};
use crate::session::{Done, Outcome, Session, Stop};
use catalog::{Placement, ShardId, TableName};
use errors::NameError;
use router::Refusal;
use router::traits::is_word;
use shard::account::AccountId;
use sql::lock::{LockTables, LockedTable};
use std::collections::{BTreeMap, BTreeSet};
use wire::reply::OkPacket;

/// Locks the tables; those of an earlier LOCK TABLES are unlocked first, and a transaction is committed, as a
/// server does.
pub(crate) async fn lock(s: &mut Session, lock: &LockTables, run: Run<'_>) -> Done {
    check_names(s, lock)?;
    commit_all(s).await?;
    unlock_all(s).await?;
    if run.plan.moving.is_none() {
        s.branches.end_claims();
    }
    let mut parts: BTreeMap<ShardId, Vec<&LockedTable>> = BTreeMap::new();
    for table in &lock.tables {
        for shard in shards_of(s, table, run)? {
            parts.entry(shard).or_default().push(table);
        }
    }
    let account = account_for(s, run);
    s.branches.release_idle();
    for (shard, tables) in parts {
        let text = |range: &std::ops::Range<usize>| {
            String::from_utf8_lossy(run.text.get(range.clone()).unwrap_or_default()).into_owned()
        };
        let list: Vec<String> = tables.iter().map(|t| text(&t.range)).collect();
        let tail = text(&lock.tail);
        let usual = std::mem::replace(&mut s.client.class.account, account);
        let acquired = s.branches.acquire(&s.worker, &s.client, shard, false).await;
        s.client.class.account = usual;
        match acquired {
            Ok(branch) => branch.pins.locked_tables = true,
            Err(stop) => return unlock_all(s).await.and(Err(stop)),
        }
        let locked = leased::ask_by(s, shard, async |c| {
            c.lock_tables_as_written(&list, &tail).await
        });
        if let Err(e) = locked.await {
            let stop = s.branches.abort_unless_server(e).await;
            unlock_all(s).await?;
            return Err(stop);
        }
    }
    s.put_ok(OkPacket::default(), run.more);
    Ok(Outcome::nothing())
}

/// A server finds these mistakes while it reads the statement, before it commits or unlocks anything.
fn check_names(s: &Session, lock: &LockTables) -> Result<(), Stop> {
    let mut seen = BTreeSet::new();
    for locked in &lock.tables {
        let database = locked
            .table
            .database
            .as_deref()
            .or(s.client.database.name());
        if !seen.insert((database.ok_or_else(Refusal::no_database)?, &locked.alias)) {
            let table = locked.alias.clone();
            return Err(NameError::NamedTwice { table }.into());
        }
    }
    Ok(())
}

/// A locked table can be changed by the connection alone that has locked it. So who may change structure
/// takes WRITE locks with the account for that.
fn account_for(s: &Session, run: Run<'_>) -> AccountId {
    let (rights, usual) = (s.client.rights(run.catalog), s.client.class.account);
    let writes = run
        .lexed
        .tokens
        .iter()
        .any(|t| is_word(run.text, *t, b"WRITE"));
    match writes && rights.changes_structure() && rights.has_rows_of_its_structure() {
        true => usual.structure(),
        false => usual,
    }
}

/// Every shard that has a table of this name.
fn shards_of(s: &Session, table: &LockedTable, run: Run<'_>) -> Result<Vec<ShardId>, Stop> {
    let database = table.table.database.as_deref();
    let database = database.or(s.client.database.name());
    let name = database.map(|d| TableName::new(d, table.table.name.clone()));
    let known = name.and_then(|n| run.catalog.tables.get(&n).cloned());
    Ok(match known.map(|t| t.placement.clone()) {
        Some(Placement::Single(shard) | Placement::View(shard)) => vec![shard],
        Some(Placement::Reference | Placement::Sharded(_)) => run.catalog.shard_ids(),
        // A temporary table, or one that its server knows is not there.
        None => vec![default_shard(s, run.catalog)?],
    })
}

/// UNLOCK TABLES, wherever they are locked.
pub(crate) async fn unlock(s: &mut Session, run: Run<'_>) -> Done {
    if s.branches.locked().next().is_some() {
        // A server commits what the locks were held for.
        commit_all(s).await?;
    }
    unlock_all(s).await?;
    s.put_ok(OkPacket::default(), run.more);
    Ok(Outcome::nothing())
}

/// Unlocks what LOCK TABLES locked, on all shards.
pub(super) async fn unlock_all(s: &mut Session) -> Result<(), Stop> {
    let mut failed = None;
    for branch in s.branches.iter_mut().filter(|b| b.pins.locked_tables) {
        match async { branch.conn()?.unlock_tables().await }.await {
            Ok(()) => branch.pins.locked_tables = false,
            // Its end unlocks them too.
            Err(e) => {
                branch.lease.discard();
                failed = Some(e);
            }
        }
    }
    match failed {
        None => Ok(()),
        Some(e) => Err(s.branches.abort_unless_server(e).await),
    }
}
