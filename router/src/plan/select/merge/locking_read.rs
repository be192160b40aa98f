//! Single-table locking reads with LIMIT: builds the statements that lock selected rows, or the gaps up to a
//! row.

use super::Merge;
use crate::analyze::Analysis;
use crate::analyze::block::{Binding, Block, ColumnRef};
use crate::args::Args;
use crate::plan::Planner;
use crate::plan::locking::key_literals::KeyLiterals;
use crate::plan::routing::trailing_clauses::locking_clause;
use catalog::definition::TableDefinition;
use sql::ident::{quote_name, quote_qualified};
use sql::splice::excerpt;
use sql::{TokenKind, TokenRange};

/// The token ranges of the clauses of a single-table locking read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct LockedClauses {
    from: TokenRange,
    conditions: Option<TokenRange>,
    order: Option<TokenRange>,
    lock: TokenRange,
    /// Literals of the primary key with SKIP LOCKED, otherwise of the sort column.
    literals: KeyLiterals,
    /// The table reference, with the primary key forced.
    by_primary_key: String,
    sorted: Option<SortedColumn>,
}

/// The only ORDER BY column, when no condition involves another column: whichever index the server uses for
/// the statement can be scanned backwards.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SortedColumn {
    name: String,
    is_descending: bool,
    is_nullable: bool,
    /// The column is the primary key.
    pub is_unique: bool,
    /// Conditions may exclude rows that sort before the result.
    pub is_bounded: bool,
}

/// The clauses of a single-table locking read for one execution.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LockingRead {
    clauses: LockedClauses,
    /// SELECT and the select list, including hidden columns.
    head: Vec<u8>,
    from: Vec<u8>,
    conditions: Vec<u8>,
    order: Vec<u8>,
    lock: Vec<u8>,
    /// The indexes of the parameters in the conditions.
    pub params: Vec<u16>,
}

impl LockingRead {
    /// The sort column, if gaps can be locked with a backward scan.
    pub fn sorted(&self) -> Option<&SortedColumn> {
        self.clauses.sorted.as_ref()
    }

    /// A non-locking read of the first `rows` rows, with their key literals in an extra column.
    pub fn with_literals(&self, rows: u64) -> Vec<u8> {
        let literals = &self.clauses.literals.expression;
        let head = format!(", {literals} AS `__shardwright_literals`");
        let limit = format!(" LIMIT {rows}");
        let from = [
            b" FROM ",
            &self.from[..],
            b" WHERE ",
            &self.conditions,
            b" ",
        ]
        .concat();
        [
            &self.head,
            head.as_bytes(),
            &from,
            &self.order,
            limit.as_bytes(),
        ]
        .concat()
    }

    /// The statement that locks those of `rows` that are unlocked and still match, and returns their key
    /// literals.
    pub fn lock_rows_sql(&self, rows: &[String]) -> Vec<u8> {
        let head = format!("SELECT {}", self.clauses.literals.expression);
        self.of_rows(head.as_bytes(), rows, b"")
    }

    /// The client's statement, restricted to `rows`.
    pub fn result_sql(&self, rows: &[String]) -> Vec<u8> {
        self.of_rows(&self.head, rows, &self.order)
    }

    fn of_rows(&self, head: &[u8], rows: &[String], order: &[u8]) -> Vec<u8> {
        let from = format!(" FROM {} WHERE (", self.clauses.by_primary_key);
        let keys = format!(") AND ({}) ", self.clauses.literals.any_of(rows));
        let limit = format!(" LIMIT {} ", rows.len());
        let tail = [keys.as_bytes(), order, limit.as_bytes(), &self.lock].concat();
        [head, from.as_bytes(), &self.conditions, &tail].concat()
    }

    /// The statement that locks at most `rows` rows, scanning backwards from `last` to `after` (exclusive) or
    /// to the start.
    pub fn backwards(&self, (after, last): (Option<&str>, &str), rows: u64) -> Option<Vec<u8>> {
        let SortedColumn { name, .. } = self.sorted()?;
        let mut range = match self.sorted()? {
            c if c.is_descending => format!("{name} >= {last}"),
            c if c.is_nullable => format!("({name} <= {last} OR {name} IS NULL)"),
            _ => format!("{name} <= {last}"),
        };
        let (behind, direction) = if self.sorted()?.is_descending {
            ('<', "ASC")
        } else {
            ('>', "DESC")
        };
        if let Some(after) = after {
            range = format!("{range} AND {name} {behind} {after}");
        }
        let tail = format!(") AND {range} ORDER BY {name} {direction} LIMIT {rows} ");
        let head = [b"SELECT 1 FROM ", &self.from[..], b" WHERE ("].concat();
        Some([&head, &self.conditions, tail.as_bytes(), &self.lock].concat())
    }
}

impl Planner<'_> {
    /// Extracts the clauses of a plain single-table SELECT without subqueries.
    pub(super) fn locked_clauses(self, a: &Analysis<'_>) -> Option<LockedClauses> {
        let ([block], [instance], [query]) = (&a.blocks[..], &a.instances[..], &a.queries[..])
        else {
            return None;
        };
        let is_plain = block.group_by.is_empty() && block.having.is_empty() && !block.is_distinct();
        // A SET STATEMENT prefix would be lost.
        if !is_plain || a.combines_rows(block) || block.tokens()?.start > 0 {
            return None;
        }
        let (table, alias) = (instance.table().filter(|t| !t.is_view())?, &instance.label);
        let (literals, sorted) = if self.flags.skips_locked {
            (KeyLiterals::of_primary_key(alias, &table.definition)?, None)
        } else {
            let (literals, sorted) = sorted_column(a, block, (alias, &table.definition))?;
            (literals, Some(sorted))
        };
        let mut name = quote_qualified(&table.name.database, &table.name.table);
        if **alias != *table.name.table {
            name = format!("{name} AS {}", quote_name(alias));
        }
        Some(LockedClauses {
            from: block.clauses?.from?.content,
            conditions: block.clauses?.conditions.map(|c| c.content),
            order: query.clauses.order_by.map(|c| c.whole),
            lock: Some(locking_clause(self.text, self.tokens)).filter(|c| !c.is_empty())?,
            literals,
            by_primary_key: name.is_ascii().then(|| name + " FORCE INDEX (PRIMARY)")?,
            sorted,
        })
    }
}

fn sorted_column(
    a: &Analysis<'_>,
    block: &Block<'_>,
    (alias, definition): (&str, &TableDefinition),
) -> Option<(KeyLiterals, SortedColumn)> {
    let [item] = &a.queries.first()?.order_by[..] else {
        return None;
    };
    let mut named = item.value.plain_column()?;
    if let Binding::Item(n) = named.binding {
        named = block.value(n)?.plain_column()?;
    }
    let column_of = |c: &ColumnRef<'_>| match c.binding {
        Binding::Instance(_) => definition.column(&c.name.last()?.value),
        _ => None,
    };
    let column = column_of(named)?;
    let mut compared = block.conditions.iter().flat_map(|p| &p.columns);
    // Strings are sorted by a prefix only.
    let is_text = column.base_type().ends_with("char") || column.base_type().ends_with("binary");
    if is_text || !compared.all(|c| column_of(c) == Some(column)) {
        return None;
    }
    let mut keys = definition.unique_keys.iter();
    let sorted = SortedColumn {
        name: format!("{}.{}", quote_name(alias), quote_name(&column.name)),
        is_descending: item.is_descending,
        is_nullable: column.nullable,
        is_unique: keys.any(|k| k.name == "PRIMARY" && k.columns == [column.name.clone()]),
        is_bounded: !block.conditions.is_empty(),
    };
    Some((KeyLiterals::of(alias, &[column])?, sorted))
}

impl Merge {
    /// Builds the single-table locking read with the values of one execution.
    pub(super) fn locked_table(&self, args: &Args<'_>) -> Option<LockingRead> {
        let clauses = self.locked.as_deref()?.clone();
        let text_of = |range| excerpt(args.text, args.tokens, range).into_owned();
        let mut head = text_of(TokenRange::new(0, self.last_item + 1));
        head.extend(Self::added(&self.hidden, args));
        let inside = clauses.conditions.map_or(0..0, |c| c.start..c.end);
        let places = (0u32..).zip(args.tokens);
        let places = places.filter(|(_, t)| t.kind == TokenKind::Param).zip(0..);
        let params = places.filter(|((at, _), _)| inside.contains(at));
        Some(LockingRead {
            head,
            from: text_of(clauses.from),
            conditions: clauses.conditions.map_or(b"TRUE".to_vec(), text_of),
            order: clauses.order.map(text_of).unwrap_or_default(),
            lock: text_of(clauses.lock),
            params: params.map(|(_, n)| n).collect(),
            clauses,
        })
    }
}
