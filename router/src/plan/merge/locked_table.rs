//! A locking read with LIMIT of one table: statements that lock chosen rows of it, or the gaps up to one.

use super::Merge;
use crate::analyze::Analysis;
use crate::analyze::block::{Block, Meaning, NamedColumn};
use crate::args::Args;
use crate::plan::Read;
use crate::plan::key_literals::KeyLiterals;
use crate::plan::rows::locking_clause;
use catalog::definition::TableDefinition;
use sql::ident::{quote_name, quote_qualified};
use sql::splice::excerpt;
use sql::{TokenKind, TokenRange};

/// Where the clauses of such a read stand.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct LockedClauses {
    from: TokenRange,
    conditions: Option<TokenRange>,
    order: Option<TokenRange>,
    lock: TokenRange,
    /// Of the primary key with SKIP LOCKED, else of the column that sorts.
    literals: KeyLiterals,
    /// The table, read by its primary key.
    by_primary_key: String,
    sorted: Option<SortedColumn>,
}

/// The one column of ORDER BY, where no condition is about another: whatever index a server reads for the
/// statement, it can read backwards.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SortedColumn {
    name: String,
    is_descending: bool,
    is_nullable: bool,
    /// It is the primary key.
    pub is_unique: bool,
    /// Conditions may cut off rows in front of the answer.
    pub is_bounded: bool,
}

/// The clauses of one execution.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LockingRead {
    clauses: LockedClauses,
    /// SELECT and its list, with the columns that the merge adds.
    head: Vec<u8>,
    from: Vec<u8>,
    conditions: Vec<u8>,
    order: Vec<u8>,
    lock: Vec<u8>,
    /// Numbers of the parameters in the conditions.
    pub params: Vec<u16>,
}

impl LockingRead {
    /// The column that sorts, if gaps can be locked backwards.
    pub fn sorted(&self) -> Option<&SortedColumn> {
        self.clauses.sorted.as_ref()
    }

    /// The first rows, without locks, and with their literals in one more column.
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

    /// Locks those of these rows that are free and still satisfy the conditions, and gives their literals.
    pub fn claiming(&self, rows: &[String]) -> Vec<u8> {
        let head = format!("SELECT {}", self.clauses.literals.expression);
        self.of_rows(head.as_bytes(), rows, b"")
    }

    /// The statement itself, for these rows alone.
    pub fn answering(&self, rows: &[String]) -> Vec<u8> {
        self.of_rows(&self.head, rows, &self.order)
    }

    fn of_rows(&self, head: &[u8], rows: &[String], order: &[u8]) -> Vec<u8> {
        let from = format!(" FROM {} WHERE (", self.clauses.by_primary_key);
        let keys = format!(") AND ({}) ", self.clauses.literals.any_of(rows));
        let limit = format!(" LIMIT {} ", rows.len());
        let tail = [keys.as_bytes(), order, limit.as_bytes(), &self.lock].concat();
        [head, from.as_bytes(), &self.conditions, &tail].concat()
    }

    /// Locks at most so many rows from the value `last` back to `after`, which is left out, or to the first.
    pub fn backwards(&self, (after, last): (Option<&str>, &str), rows: u64) -> Option<Vec<u8>> {
        let SortedColumn { name, .. } = self.sorted()?;
        let mut range = match self.sorted()? {
            c if c.is_descending => format!("{name} >= {last}"),
            c if c.is_nullable => format!("({name} <= {last} OR {name} IS NULL)"),
            _ => format!("{name} <= {last}"),
        };
        let (behind, direction) = match self.sorted()?.is_descending {
            true => ('<', "ASC"),
            false => ('>', "DESC"),
        };
        if let Some(after) = after {
            range = format!("{range} AND {name} {behind} {after}");
        }
        let tail = format!(") AND {range} ORDER BY {name} {direction} LIMIT {rows} ");
        let head = [b"SELECT 1 FROM ", &self.from[..], b" WHERE ("].concat();
        Some([&head, &self.conditions, tail.as_bytes(), &self.lock].concat())
    }
}

impl Read<'_> {
    /// For a SELECT of rows of one table, without other queries in it.
    pub(super) fn locked_clauses(self, a: &Analysis<'_>) -> Option<LockedClauses> {
        let ([block], [instance], [query]) = (&a.blocks[..], &a.instances[..], &a.queries[..])
        else {
            return None;
        };
        let is_plain = block.group_by.is_empty() && block.having.is_empty() && !block.is_distinct();
        // SET STATEMENT in front of it would be lost.
        if !is_plain || a.combines_rows(block) || block.tokens()?.start > 0 {
            return None;
        }
        let (table, alias) = (instance.table().filter(|t| !t.is_view())?, &instance.label);
        let (literals, sorted) = match self.traits.skips_locked {
            true => (KeyLiterals::of_primary_key(alias, &table.definition)?, None),
            false => {
                let (literals, sorted) = sorted_column(a, block, (alias, &table.definition))?;
                (literals, Some(sorted))
            }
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
    if let Meaning::Item(n) = named.meaning {
        named = block.value(n)?.plain_column()?;
    }
    let column_of = |c: &NamedColumn<'_>| match c.meaning {
        Meaning::Instance(_) => definition.column(&c.name.last()?.value),
        _ => None,
    };
    let column = column_of(named)?;
    let mut compared = block.conditions.iter().flat_map(|p| &p.columns);
    // Texts are sorted by their beginnings alone.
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
    /// With the values of an execution.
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
