//! Changes of structure in a session that holds LOCK TABLES: they run on the connections that have the
//! locks, since others would wait for these.

use super::Change;
use super::rehearsal::depends_on_rows;
use crate::exec::Run;
use crate::session::{Session, Stop};
use catalog::ShardId;
use errors::{DdlError, WriteError};
use router::traits::is_word;
use sql::ddl::{AlterAction, Ddl};
use sql::{Op, TokenKind};
use std::slice::from_ref;

/// Refuses what cannot run under the locks. True for ALTER TABLE ... DISABLE KEYS and ENABLE KEYS, which
/// dumps have there: they are about how fast indexes are filled, InnoDB knows no such thing, and nothing is
/// done.
pub(super) fn stands_still(s: &mut Session, ddl: &Ddl, run: Run<'_>) -> Result<bool, Stop> {
    let (tables, actions) = match ddl {
        Ddl::AlterTable { .. } if switches_keys(run) => return Ok(true),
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
        _ => return Err(DdlError::UnderLocks.into()),
    };
    let names_other =
        |a: &AlterAction| matches!(a, AlterAction::RenameTo(_) | AlterAction::ForeignKey(_));
    let mut change = Change::of(s);
    for table in tables {
        let Ok((_, table)) = change.table(table) else {
            continue;
        };
        let shards = change.shards_of(&table);
        // No other connection can try it on copies first, and it must not stay done on some shards.
        if shards.len() > 1
            && (depends_on_rows(&table, actions, run) || actions.iter().any(names_other))
        {
            return Err(DdlError::UnderLocks.into());
        }
        shards
            .into_iter()
            .try_for_each(|shard| change.check_locked(shard))?;
    }
    Ok(false)
}

impl Change<'_> {
    /// True if the session holds LOCK TABLES.
    pub(super) fn is_under_locks(&self) -> bool {
        self.branches.locked().next().is_some()
    }

    fn check_locked(&mut self, shard: ShardId) -> Result<(), Stop> {
        let has_one_account = self.manager_of(shard).is_none();
        let branch = self.branches.get(shard).filter(|b| b.pins.locked_tables);
        let account = branch.ok_or(WriteError::NotLocked)?.conn()?.class.account;
        match has_one_account || account.is_structure() {
            true => Ok(()),
            false => Err(DdlError::UnderLocks.into()),
        }
    }
}

/// `ALTER TABLE name DISABLE KEYS`, and nothing else.
fn switches_keys(run: Run<'_>) -> bool {
    let tokens = &run.lexed.tokens;
    let end = tokens
        .iter()
        .rposition(|t| t.kind != TokenKind::Op(Op::Semicolon));
    let is = |i: usize, w: &[u8]| tokens.get(i).is_some_and(|t| is_word(run.text, *t, w));
    // ALTER TABLE name, or database . name, in front.
    let Some(verb @ (3 | 5)) = end.and_then(|end| end.checked_sub(1)) else {
        return false;
    };
    is(verb + 1, b"KEYS") && (is(verb, b"DISABLE") || is(verb, b"ENABLE"))
}
