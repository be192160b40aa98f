//! FOR UPDATE of reference rows without copies: the statement runs on its shards, a second query there names
//! the reference rows that it has used, and the other shards lock these by primary key.

use super::Read;
use super::filter::FilterText;
use super::forward::Shards;
use super::gather::NO_LIMIT;
use super::key_literals::{KeyLiterals, NAMED_ROWS_MAX};
use super::lock_clause::TableLock;
use crate::analyze::Analysis;
use crate::args::Args;
use catalog::{Placement, SameName, TableName};
use sql::TokenRange;
use sql::ident::quote_name;

/// What the plan knows of such a statement.
#[derive(Debug, Clone)]
pub(super) struct KeyLocks {
    tables: Vec<NamedRows>,
    from: TokenRange,
    /// WHERE with its conditions.
    conditions: Option<TokenRange>,
    lock: TableLock,
}

/// A use of a table whose rows can be named.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NamedRows {
    /// The table.
    pub name: TableName,
    /// Every shard has its rows.
    pub is_reference: bool,
    alias: String,
    /// Its primary key, behind that alias.
    key: KeyLiterals,
}

/// The statements for one execution.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyLockRoute {
    /// Where the statement runs.
    pub shards: Shards,
    /// Both queries have a column for each, with the literals of its row; empty where it has none.
    pub tables: Vec<NamedRows>,
    /// What stands behind their FROM, in the client's character set.
    from: FilterText,
    lock: Vec<u8>,
}

impl Read<'_> {
    /// For one SELECT that locks all its tables alike, and whose FROM and WHERE can be run once more.
    pub(super) fn key_locks(self, a: &Analysis<'_>) -> Option<KeyLocks> {
        let t = self.traits;
        let of_session = t.of_session() || t.reads_user_variables || t.last_insert_id;
        let ([block], [_]) = (&a.blocks[..], &a.queries[..]) else {
            return None;
        };
        if of_session || t.calc_found_rows || t.into_file || !self.can_run_twice() {
            return None;
        }
        let locks = self.locks_of_instances(a)?;
        let lock = (*locks.first()?).filter(|lock| locks.iter().all(|l| *l == Some(*lock)))?;
        let mut tables = Vec::new();
        for instance in &a.instances {
            let table = instance.table().filter(|t| !t.is_view())?;
            let is_reference = table.placement == Placement::Reference;
            // Tables of two databases may have one name, by which the queries cannot name their columns.
            let aliases = a.instances.iter().map(|i| &i.alias);
            if aliases.filter(|n| n.is_name(&instance.alias)).count() > 1 {
                return None;
            }
            match KeyLiterals::of_primary_key(&instance.alias, &table.definition) {
                Some(key) => tables.push(NamedRows {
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
    pub(super) fn route(&self, shards: Shards, args: &Args<'_>) -> KeyLockRoute {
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
    /// Numbers of the statement's parameters that both queries have.
    pub fn params(&self) -> &[u16] {
        &self.from.params
    }

    /// The query for some rows that the statement will probably lock. It locks none.
    pub fn expected(&self) -> Vec<u8> {
        self.query("", format!("LIMIT {NAMED_ROWS_MAX}").as_bytes())
    }

    /// The query for all rows that satisfy its conditions, with its locks.
    pub fn used(&self) -> Vec<u8> {
        // For the key alone a server would go through the whole index of a small table, and lock it.
        let references = self.tables.iter().filter(|t| t.is_reference);
        let whole = String::from_iter(references.map(|t| format!(", {}.*", t.alias)));
        self.query(&whole, &[NO_LIMIT.as_bytes(), b" ", &self.lock].concat())
    }

    fn query(&self, more_items: &str, tail: &[u8]) -> Vec<u8> {
        let keys = Vec::from_iter(self.tables.iter().map(|t| &*t.key.expression)).join(", ");
        let head = format!("SELECT {keys}{more_items} FROM ");
        [head.as_bytes(), &self.from.text, tail].concat()
    }

    /// What locks these rows of a table, or else all of them; in UTF-8.
    pub fn locking(&self, table: &NamedRows, rows: Option<&[String]>) -> Vec<u8> {
        let tail = match rows {
            Some(rows) => format!("WHERE {} LIMIT {}", table.key.any_of(rows), rows.len()),
            None => NO_LIMIT.to_string(),
        };
        let (name, alias) = (table.name.quoted(), &table.alias);
        let select = format!("SELECT * FROM {name} AS {alias} FORCE INDEX (PRIMARY) {tail} ");
        [select.as_bytes(), &self.lock].concat()
    }
}
