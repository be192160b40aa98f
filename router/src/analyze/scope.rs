//! Resolves key column names to table instances through nested blocks, and classifies system databases.

use crate::analyze::block::{Block, BlockId};
use crate::analyze::instance::{HasColumn, TableInstance, TableInstanceId};
use crate::analyze::key_constraints::KeyColumnRef;
use crate::virtual_tables::is_own;
use catalog::{Catalog, KeyType};
use sql::budget;
use sql::ident::name_of;
use sql::lexer::{Op, Token, TokenKind};
use sqlparser::ast::{Expr, Ident, ObjectName, ObjectNamePart};

/// True for the system schemas that every server has.
pub fn is_system_schema(name: &str) -> bool {
    ["information_schema", "mysql", "performance_schema", "sys"]
        .iter()
        .any(|s| name.eq_ignore_ascii_case(s))
}

/// The proxy's internal databases on each shard, which are hidden from clients.
const INTERNAL_DATABASES: [&str; 2] = ["shardwright_sys", "shardwright_move"];

/// True for a system or internal database on the shards. If it were in the catalog, client accounts could
/// access and drop it.
pub fn is_reserved_database(database: &str) -> bool {
    let matches_database = |internal: &&str| database.eq_ignore_ascii_case(internal);
    // With case-sensitive names, `MySQL` is a different database.
    ["mysql", "performance_schema", "sys"].contains(&database)
        || INTERNAL_DATABASES.iter().any(matches_database)
}

/// The first internal database that a statement uses as a qualifier, in any position.
pub(crate) fn internal_database_in(text: &[u8], tokens: &[Token]) -> Option<&'static str> {
    let mut pairs = tokens.iter().zip(tokens.iter().skip(1));
    pairs.find_map(|(t, next)| {
        let name = name_of(text, *t).filter(|_| next.kind == TokenKind::Op(Op::Dot))?;
        let mut all = INTERNAL_DATABASES.into_iter();
        all.find(|internal| name.eq_ignore_ascii_case(internal))
    })
}

/// True if a database can be selected: a user database, a system schema or the proxy's virtual database.
pub fn database_exists(catalog: &Catalog, database: &str) -> bool {
    let is_known = catalog.databases.contains_key(database) || is_system_schema(database);
    is_known || is_own(catalog, database)
}

/// The parts of a qualified name, if all are identifiers.
pub fn parts(name: &ObjectName) -> Option<Vec<&Ident>> {
    name.0
        .iter()
        .map(|p| match p {
            ObjectNamePart::Identifier(i) => Some(i),
            ObjectNamePart::Function(_) => None,
        })
        .collect()
}

/// The blocks and instances analyzed so far, as seen from one block.
#[derive(Clone, Copy)]
pub(super) struct Scope<'s, 'a> {
    pub blocks: &'s [Block<'a>],
    pub instances: &'s [TableInstance],
    /// The block in which names are resolved.
    pub block: Option<BlockId>,
    /// The tables of that block that an ON condition can reference; `None` for all.
    pub joined: Option<&'s [TableInstanceId]>,
}

impl<'s, 'a> Scope<'s, 'a> {
    /// The current block and its outer blocks, innermost first.
    pub(super) fn blocks_outward(self) -> impl Iterator<Item = &'s Block<'a>> {
        let mut next = self.block;
        std::iter::from_fn(move || {
            let block = self.blocks.get(next?)?;
            next = block.outer_block;
            Some(block)
        })
    }

    /// The visible tables of each block, innermost first.
    fn visible(self) -> impl Iterator<Item = &'s [TableInstanceId]> {
        let mut joined = self.joined;
        let blocks = self.blocks_outward();
        blocks.map(move |b| joined.take().unwrap_or(&b.instances))
    }

    /// True for a table of the current block.
    pub(super) fn is_innermost(self, i: TableInstanceId) -> bool {
        self.block.is_some() && self.block == self.instances.get(i).map(|i| i.block)
    }

    /// The constrainable column that an expression refers to, if certain.
    pub(super) fn constraint_column(self, e: &Expr) -> Option<KeyColumnRef> {
        match e {
            Expr::Nested(inner) => self.constraint_column(inner),
            Expr::Identifier(column) => self.bare(&column.value),
            Expr::CompoundIdentifier(parts) => match parts.as_slice() {
                [table, column] => self.qualified(None, &table.value, &column.value),
                [db, table, column] => self.qualified(Some(&db.value), &table.value, &column.value),
                _ => None,
            },
            _ => None,
        }
    }

    fn bare(self, column: &str) -> Option<KeyColumnRef> {
        for instances in self.visible() {
            let has = |wanted: HasColumn| {
                let all = instances.iter().copied();
                all.filter(move |i| self.instances[*i].has_column(column) == wanted)
            };
            let mut found = has(HasColumn::Yes);
            if let Some(i) = found.next() {
                return match found.next() {
                    Some(_) => None,
                    None => self.of_instance(i, column),
                };
            }
            // A derived table may have the column, which would hide that of an outer query.
            if has(HasColumn::Maybe).next().is_some() {
                return None;
            }
        }
        None
    }

    fn qualified(self, db: Option<&str>, table: &str, column: &str) -> Option<KeyColumnRef> {
        for instances in self.visible() {
            let mut found = instances.iter().copied().filter(|&i| {
                budget::spend(1);
                let instance = &self.instances[i];
                instance.alias == table
                    && db.is_none_or(|d| instance.database.as_deref().is_some_and(|x| x == d))
            });
            if let Some(i) = found.next() {
                return match found.next() {
                    Some(_) => None,
                    None => self.of_instance(i, column),
                };
            }
        }
        None
    }

    fn of_instance(self, i: TableInstanceId, column: &str) -> Option<KeyColumnRef> {
        Some((i, self.instances[i].constraint_column(column)?))
    }

    /// True if IS NULL matches only NULLs in this column. It has special meanings for dates and
    /// AUTO_INCREMENT columns.
    pub(super) fn is_plain_null(self, (i, k): KeyColumnRef) -> bool {
        let instance = &self.instances[i];
        let column = instance.sharding().and_then(|s| s.key.get(k));
        let Some((column, table)) = column.zip(instance.table()) else {
            return false;
        };
        let plain = matches!(column.kind, KeyType::Integer { .. } | KeyType::Text { .. });
        let definition = table.definition.column(&column.name);
        plain && definition.is_some_and(|d| !d.auto_increment)
    }

    /// True if equal values of both columns are placed and compared identically.
    pub(super) fn is_compatible(self, a: KeyColumnRef, b: KeyColumnRef) -> bool {
        self.instances[a.0].is_compatible(a.1, &self.instances[b.0], b.1)
    }

    /// The number of an instance's columns for which constraints are collected.
    pub(super) fn constraint_width(self, i: TableInstanceId) -> usize {
        self.instances
            .get(i)
            .map_or(0, TableInstance::constraint_width)
    }
}
