//! FOR UPDATE on reference tables without a gather. The statement runs on its own shards, a second query
//! there returns the keys of the reference rows that it used, and the other shards lock these by primary key.

use super::key_literals::{KeyLiterals, NAMED_ROWS_MAX};
use super::lock_clause::TableLock;
use crate::analyze::Analysis;
use crate::args::Args;
use crate::plan::Planner;
use crate::plan::query_plan::Shards;
use crate::plan::select::filter::FilterText;
use crate::plan::select::gather::NO_LIMIT;
use catalog::{Placement, SameName, TableName};
use sql::TokenRange;
use sql::ident::quote_name;

/// The plan for locking reference rows by primary key.
#[derive(Debug, Clone)]
pub(crate) struct KeyLocks {
    tables: Vec<KeyLockTable>,
    from: TokenRange,
    /// The WHERE clause, including the keyword.
    conditions: Option<TokenRange>,
    lock: TableLock,
}

/// A table reference whose rows can be identified by primary key literals.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyLockTable {
    /// The table.
    pub name: TableName,
    /// True for a reference table, whose rows are on every shard.
    pub is_reference: bool,
    alias: String,
    /// The primary key, qualified by `alias`.
    key: KeyLiterals,
}

/// The queries that lock reference rows by primary key, for one execution.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyLockRoute {
    /// The shards that run the statement itself.
    pub shards: Shards,
    /// Both key queries return one column per table, with the row's key literals; empty if the table has no
    /// row.
    pub tables: Vec<KeyLockTable>,
    /// The text after FROM in both key queries, in the client's character set.
    from: FilterText,
    lock: Vec<u8>,
}

impl Planner<'_> {
    /// Plans key locks for a single SELECT that locks all its tables in the same mode, and whose FROM and
    /// WHERE can safely be evaluated again.
    pub(crate) fn key_locks(self, a: &Analysis<'_>) -> Option<KeyLocks> {
        let t = self.flags;
        let uses_session = t.uses_session_values() || t.reads_user_variables || t.last_insert_id;
        let ([block], [_]) = (&a.blocks[..], &a.queries[..]) else {
            return None;
        };
        if uses_session || t.calc_found_rows || t.into_file || !self.can_run_twice() {
            return None;
        }
        let locks = self.locks_of_instances(a)?;
        let lock = (*locks.first()?).filter(|lock| locks.iter().all(|l| *l == Some(*lock)))?;
        let mut tables = Vec::new();
        for instance in &a.instances {
            let table = instance.table().filter(|t| !t.is_view())?;
            let is_reference = table.placement == Placement::Reference;
            // Tables of two databases may share a name, which then cannot qualify their columns.
            let aliases = a.instances.iter().map(|i| &i.alias);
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

impl KeyLocks {
    pub(crate) fn route(&self, shards: Shards, args: &Args<'_>) -> KeyLockRoute {
        let mut from = FilterText::plain("");
        for tokens in [Some(self.from), self.conditions].into_iter().flatten() {
            let part = FilterText::part(tokens, args);
            from.text.extend([&part.text[..], b"\n"].concat());
            from.params.extend(part.params);
        }
        KeyLockRoute {
            shards,
            tables: self.tables.clone(),
            from,
            lock: self.lock.words(args.text, args.tokens),
        }
    }
}

impl KeyLockRoute {
    /// The indexes of the statement's parameters that both key queries use.
    pub fn params(&self) -> &[u16] {
        &self.from.params
    }

    /// A non-locking query for the keys of some rows that the statement will probably lock.
    pub fn expected(&self) -> Vec<u8> {
        self.query("", format!("LIMIT {NAMED_ROWS_MAX}").as_bytes())
    }

    /// A query for the keys of all rows that match the statement's conditions, with its locking clause.
    pub fn used(&self) -> Vec<u8> {
        // With only the key selected, a server would scan and lock the whole index of a small table.
        let references = self.tables.iter().filter(|t| t.is_reference);
        let whole = String::from_iter(references.map(|t| format!(", {}.*", t.alias)));
        self.query(&whole, &[NO_LIMIT.as_bytes(), b" ", &self.lock].concat())
    }

    fn query(&self, more_items: &str, tail: &[u8]) -> Vec<u8> {
        let keys = Vec::from_iter(self.tables.iter().map(|t| &*t.key.expression)).join(", ");
        let head = format!("SELECT {keys}{more_items} FROM ");
        [head.as_bytes(), &self.from.text, tail].concat()
    }

    /// A UTF-8 query that locks the given rows of `table`, or all of its rows if `rows` is `None`.
    pub fn locking(&self, table: &KeyLockTable, rows: Option<&[String]>) -> Vec<u8> {
        let tail = match rows {
            Some(rows) => format!("WHERE {} LIMIT {}", table.key.any_of(rows), rows.len()),
            None => NO_LIMIT.to_string(),
        };
        let (name, alias) = (table.name.quoted(), &table.alias);
        let select = format!("SELECT * FROM {name} AS {alias} FORCE INDEX (PRIMARY) {tail} ");
        [select.as_bytes(), &self.lock].concat()
    }
}
