//! FOR UPDATE on reference tables without a gather. The statement runs on its own shards, a second query
//! there returns the keys of the reference rows that it used, and the other shards lock these by primary key.

use super::key_literals::KeyLiterals;
use super::lock_clause::TableLock;
use crate::analyze::Analysis;
use crate::plan::Planner;
use catalog::{Placement, SameName, TableName};
use sql::TokenRange;
use sql::ident::quote_name;

/// The plan for locking reference rows by primary key.
#[derive(Debug, Clone)]
pub(crate) struct KeyLocks {
    pub(crate) tables: Vec<KeyLockTable>,
    pub(crate) from: TokenRange,
    /// The WHERE clause, including the keyword.
    pub(crate) conditions: Option<TokenRange>,
    pub(crate) lock: TableLock,
}

/// A table reference whose rows can be identified by primary key literals.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyLockTable {
    /// The table.
    pub name: TableName,
    /// True for a reference table, whose rows are on every shard.
    pub is_reference: bool,
    pub(crate) alias: String,
    /// The primary key, qualified by `alias`.
    pub(crate) key: KeyLiterals,
}

impl Planner<'_> {
    /// Plans key locks for a single SELECT that locks all its tables in the same mode, and whose FROM and
    /// WHERE can safely be evaluated again.
    pub(crate) fn key_locks(self, analysis: &Analysis<'_>) -> Option<KeyLocks> {
        let t = self.flags;
        let uses_session = t.uses_session_values() || t.reads_user_variables || t.last_insert_id;
        let ([block], [_]) = (&analysis.blocks[..], &analysis.queries[..]) else {
            return None;
        };
        if uses_session || t.calc_found_rows || t.into_file || !self.can_run_twice() {
            return None;
        }
        let locks = self.locks_of_instances(analysis)?;
        let lock = (*locks.first()?).filter(|lock| locks.iter().all(|l| *l == Some(*lock)))?;
        let mut tables = Vec::new();
        for instance in &analysis.instances {
            let table = instance.table().filter(|t| !t.is_view())?;
            let is_reference = table.placement == Placement::Reference;
            // Tables of two databases may share a name, which then cannot qualify their columns.
            let aliases = analysis.instances.iter().map(|i| &i.alias);
            if aliases.filter(|n| n.is_name(&instance.alias)).count() > 1 {
                return None;
            }
            match KeyLiterals::of_primary_key(&instance.alias, &table.definition) {
                Some(key) => tables.push(KeyLockTable {
                    name: table.name.clone(),
                    is_reference,
                    alias: quote_name(&instance.alias),
                    key,
                }),
                None if is_reference => return None,
                None => {}
            }
        }
        let clauses = block.clauses?;
        Some(KeyLocks {
            tables,
            from: clauses.from?.content,
            conditions: clauses.conditions.map(|c| c.whole),
            lock,
        })
    }
}
