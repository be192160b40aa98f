//! DDL in a session that holds LOCK TABLES. It runs on the connections that hold the locks, because any other
//! connection would block.

use super::{find_table, text_of};
use crate::exec::Run;
use crate::session::{ExecError, Session};
use catalog::ShardId;
use errors::{DdlError, WriteError};
use router::plan::ddl::steps;
use sql::ddl::{AlterAction, Ddl};
use std::slice::from_ref;

/// Refuses DDL that cannot run under LOCK TABLES. Returns true if the statement is to be skipped: dumps
/// contain ALTER TABLE ... DISABLE KEYS and ENABLE KEYS, which only speed up index builds and which InnoDB
/// ignores.
pub(crate) fn check_under_locks(
    session: &mut Session,
    ddl: &Ddl,
    run: Run<'_>,
) -> Result<bool, ExecError> {
    let (tables, actions) = match ddl {
        Ddl::AlterTable { .. } if text_of(&session.client, run).toggles_keys() => return Ok(true),
        Ddl::CreateTable(t) if t.temporary => return Ok(false),
        Ddl::DropTable {
            temporary: true, ..
        }
        | Ddl::Maintain(_) => return Ok(false),
        Ddl::AlterTable { table, actions, .. } => (from_ref(table), &actions[..]),
        Ddl::Truncate(table) | Ddl::CreateIndex { table, .. } | Ddl::DropIndex(table) => {
            (from_ref(table), &[][..])
        }
        Ddl::DropTable { tables, .. } => (&tables[..], &[][..]),
        _ => return Err(DdlError::DdlUnderLockTables.into()),
    };
    let names_other =
        |a: &AlterAction| matches!(a, AlterAction::RenameTo(_) | AlterAction::ForeignKey(_));
    for table in tables {
        let Some(table) = find_table(&session.client, run.catalog, table) else {
            continue;
        };
        let shards = steps::shards_of(run.catalog, table);
        if shards.len() > 1 && actions.iter().any(names_other) {
            return Err(DdlError::DdlUnderLockTables.into());
        }
        for shard in shards {
            check_locked(session, shard, run)?;
        }
    }
    Ok(false)
}

fn check_locked(session: &mut Session, shard: ShardId, run: Run<'_>) -> Result<(), ExecError> {
    let handles = session.worker.shared.shards();
    let handle = handles.get(run.catalog.shard_name(shard));
    let has_one_account = handle.is_none_or(|handle| handle.manager.is_none());
    let branch = session.branches.get(shard).filter(|b| b.pins.locked_tables);
    let account = branch.ok_or(WriteError::NotLocked)?.conn()?.class.account;
    if has_one_account || account.is_ddl() {
        Ok(())
    } else {
        Err(DdlError::DdlUnderLockTables.into())
    }
}
