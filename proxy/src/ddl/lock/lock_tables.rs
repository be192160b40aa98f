//! DDL in a session that holds LOCK TABLES. It runs on the connections that hold the locks, because any other
//! connection would block.

use crate::ddl::DdlExecutor;
use crate::ddl::alter::validation::depends_on_rows;
use crate::exec::Run;
use crate::session::{ExecError, Session};
use catalog::ShardId;
use errors::{DdlError, WriteError};
use router::parse::tokens::is_word;
use sql::ddl::{AlterAction, Ddl};
use sql::{Op, TokenKind};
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
        Ddl::AlterTable { .. } if toggles_keys(run) => return Ok(true),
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
    let mut executor = DdlExecutor::of(session);
    for table in tables {
        let Ok((_, table)) = executor.table(table) else {
            continue;
        };
        let shards = executor.shards_of(&table);
        // No other connection can validate the change first, and it must not end up partially applied.
        if shards.len() > 1
            && (depends_on_rows(&table, actions, run) || actions.iter().any(names_other))
        {
            return Err(DdlError::DdlUnderLockTables.into());
        }
        shards
            .into_iter()
            .try_for_each(|shard| executor.check_locked(shard))?;
    }
    Ok(false)
}

impl DdlExecutor<'_> {
    /// Returns true if the session holds LOCK TABLES.
    pub(crate) fn is_under_locks(&self) -> bool {
        self.branches.locked().next().is_some()
    }

    fn check_locked(&mut self, shard: ShardId) -> Result<(), ExecError> {
        let has_one_account = self.management_login(shard).is_none();
        let branch = self.branches.get(shard).filter(|b| b.pins.locked_tables);
        let account = branch.ok_or(WriteError::NotLocked)?.conn()?.class.account;
        if has_one_account || account.is_ddl() {
            Ok(())
        } else {
            Err(DdlError::DdlUnderLockTables.into())
        }
    }
}

/// Returns true for exactly `ALTER TABLE name DISABLE KEYS` or `ENABLE KEYS`.
pub(crate) fn toggles_keys(run: Run<'_>) -> bool {
    let tokens = &run.lexed.tokens;
    let end = tokens
        .iter()
        .rposition(|t| t.kind != TokenKind::Op(Op::Semicolon));
    let is = |i: usize, w: &[u8]| tokens.get(i).is_some_and(|t| is_word(run.text, *t, w));
    // The verb follows `ALTER TABLE name` or `ALTER TABLE database.name`.
    let Some(verb @ (3 | 5)) = end.and_then(|end| end.checked_sub(1)) else {
        return false;
    };
    is(verb + 1, b"KEYS") && (is(verb, b"DISABLE") || is(verb, b"ENABLE"))
}
