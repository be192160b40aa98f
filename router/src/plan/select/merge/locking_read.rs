//! Decides how a locking read with LIMIT can avoid locking rows that it does not return.

use crate::analyze::Analysis;
use crate::analyze::block::{Binding, Block, ColumnRef};
use crate::parse::statement_flags::StatementFlags;
use crate::parse::trailing_clauses::locking_clause;
use crate::plan::Planner;
use crate::plan::locking::key_literals::KeyLiterals;
use catalog::definition::TableDefinition;
use sql::ident::{quote_name, quote_qualified};
use sql::{TokenKind, TokenRange};

/// The token ranges of the clauses of a single-table locking read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct LockedClauses {
    pub(crate) from: TokenRange,
    pub(crate) conditions: Option<TokenRange>,
    pub(crate) order: Option<TokenRange>,
    pub(crate) lock: TokenRange,
    /// Literals of the primary key with SKIP LOCKED, otherwise of the sort column.
    pub(crate) literals: KeyLiterals,
    /// The table reference, with the primary key forced.
    pub(crate) by_primary_key: String,
    pub(crate) sorted: Option<SortedColumn>,
}

/// The only ORDER BY column, when no condition involves another column: whichever index the server uses for
/// the statement can be scanned backwards.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SortedColumn {
    pub(crate) name: String,
    pub(crate) is_descending: bool,
    pub(crate) is_nullable: bool,
    /// The column is the primary key.
    pub is_unique: bool,
    /// Conditions may exclude rows that sort before the result.
    pub is_bounded: bool,
}

impl Planner<'_> {
    /// Extracts the clauses of a plain single-table SELECT without subqueries.
    pub(super) fn locked_clauses(self, analysis: &Analysis<'_>) -> Option<LockedClauses> {
        let ([block], [instance], [query]) = (
            &analysis.blocks[..],
            &analysis.instances[..],
            &analysis.queries[..],
        ) else {
            return None;
        };
        let is_plain = block.group_by.is_empty() && block.having.is_empty() && !block.is_distinct();
        // A SET STATEMENT prefix would be lost.
        if !is_plain || analysis.combines_rows(block) || block.tokens()?.start > 0 {
            return None;
        }
        let table = instance.table().filter(|t| !t.is_view())?;
        let alias = &instance.label;
        let (literals, sorted) = if self.flags.skips_locked {
            (KeyLiterals::of_primary_key(alias, &table.definition)?, None)
        } else {
            let (literals, sorted) = sorted_column(analysis, block, alias, &table.definition)?;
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

    /// True if only the final clause locks, and another connection can run the query without observable
    /// effects.
    pub(super) fn can_probe_first(self, analysis: &Analysis<'_>) -> bool {
        let t = self.flags;
        let is_quiet = t.changes_nothing && !t.reads_user_variables && !t.may_block;
        // That connection has a different isolation level and autocommit setting.
        let is_quiet = is_quiet && analysis.tokens.iter().all(|t| t.kind != TokenKind::SysVar);
        t.locking
            && is_quiet
            && !t.calc_found_rows
            && !StatementFlags::of(self.text, analysis.tokens).locking
    }
}

fn sorted_column(
    analysis: &Analysis<'_>,
    block: &Block<'_>,
    alias: &str,
    definition: &TableDefinition,
) -> Option<(KeyLiterals, SortedColumn)> {
    let [item] = &analysis.queries.first()?.order_by[..] else {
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
