//! Resolves column names against the tables of a block and its outer blocks, once all columns are known.

use crate::analyze::Analysis;
use crate::analyze::block::*;
use crate::analyze::information_schema::ObjectTable;
use crate::analyze::instance::{HasColumn, Relation, TableInstance, TableInstanceId};
use crate::analyze::name_resolution::columns::{ColumnCache, Columns};
use catalog::SameName;
use sql::budget;
use sqlparser::ast::{Expr, Ident, Value};

/// The clause that contains a name, which decides whether the name may refer to a select list item.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Clause {
    /// Select list items are not visible.
    Other,
    /// GROUP BY: a table column takes precedence.
    Group,
    /// HAVING: precedence differs between servers.
    Having,
    /// ORDER BY: the item takes precedence if the name is the whole expression.
    Order,
}

/// The tables, columns and aliases that names can refer to.
pub(super) struct Names {
    /// For each block: its outer block, its instances and the aliases of its items.
    blocks: Vec<(Option<BlockId>, Vec<TableInstanceId>, Columns)>,
    instances: Vec<Named>,
    /// The blocks that have an item named by a string literal.
    literal_named_blocks: Vec<BlockId>,
    common: CommonColumns,
}

/// The columns that the statement's joins return once for both sides, so that their names are not ambiguous.
#[derive(Default)]
struct CommonColumns {
    using: Vec<String>,
    has_natural_join: bool,
}

impl CommonColumns {
    fn add(&mut self, item: &FromItem<'_>) {
        let FromItem::Join(join) = item else { return };
        self.has_natural_join |= join.is_natural;
        self.using
            .extend(join.using.iter().map(|c| c.value.clone()));
        self.add(&join.left);
        self.add(&join.right);
    }

    fn may_contain(&self, name: &str) -> bool {
        self.has_natural_join || self.using.iter().any(|c| is_named(Some(c), name))
    }
}

struct Named {
    alias: String,
    database: Option<String>,
    /// `None` if not all columns are known.
    columns: Option<Columns>,
    /// The information_schema table, whose object name columns are known.
    objects: Option<&'static ObjectTable>,
}

fn is_named(column: Option<&str>, name: &str) -> bool {
    budget::spend(1);
    column.is_some_and(|column| column.is_name(name))
}

/// True for an item that takes its name from a string literal in any form: `'a'`, `('a')`, `_latin1'a'`,
/// `NAME_CONST('a', 1)`.
fn is_named_by_literal(item: &SelectedItem<'_>) -> bool {
    let ItemKind::Value(expression) = &item.kind else {
        return false;
    };
    let is_number = |value: &Value| matches!(value, Value::Number(..) | Value::Null);
    let number = matches!(expression.expr, Expr::Value(v) if is_number(&v.value));
    let is_name_const = |name: String| name.trim_matches('`').eq_ignore_ascii_case("NAME_CONST");
    let names_itself =
        matches!(expression.expr, Expr::Function(f) if is_name_const(f.name.to_string()));
    let is_text = expression.columns.is_empty() && expression.calls.is_empty() && !number;
    item.alias.is_none() && (is_text || names_itself)
}

/// The index of the item that `ORDER BY 2` refers to. Plans are not shared between statements whose ordinals
/// differ (`crate::Ordinals`).
fn ordinal(expr: &Expr) -> Option<usize> {
    match expr {
        Expr::Value(v) => match &v.value {
            Value::Number(digits, _) => digits.parse::<usize>().ok()?.checked_sub(1),
            _ => None,
        },
        _ => None,
    }
}

impl Names {
    pub(super) fn of(analysis: &Analysis<'_>) -> Self {
        let mut known = ColumnCache::of(analysis);
        let block = |b: &Block<'_>| {
            let alias = |i: &SelectedItem<'_>| i.alias.map(|a| a.value.clone());
            let aliases = b.items.iter().map(alias);
            (b.outer_block, b.instances.clone(), aliases.collect())
        };
        let instance = |(id, i): (usize, &TableInstance)| Named {
            alias: i.alias.clone(),
            database: i.database.clone(),
            objects: match i.relation {
                Relation::InformationSchema(objects) => objects,
                _ => None,
            },
            columns: match i.table().filter(|t| t.definition.has_column_types()) {
                // `*` omits invisible columns, but they can be referenced by name.
                Some(t) => Some(
                    t.definition
                        .columns
                        .iter()
                        .map(|c| Some(c.name.clone()))
                        .collect(),
                ),
                None => known.of_instance(id),
            },
        };
        let mut common = CommonColumns::default();
        for item in analysis.blocks.iter().flat_map(|b| &b.from) {
            common.add(item);
        }
        Self {
            common,
            blocks: analysis.blocks.iter().map(block).collect(),
            instances: analysis
                .instances
                .iter()
                .enumerate()
                .map(instance)
                .collect(),
            literal_named_blocks: (0..analysis.blocks.len())
                .filter(|b| analysis.blocks[*b].items.iter().any(is_named_by_literal))
                .collect(),
        }
    }

    /// Resolves the column names of an expression. `only` lists the block's visible tables, if not all are
    /// visible.
    pub(super) fn resolve(
        &self,
        block: Option<BlockId>,
        clause: Clause,
        only: Option<&[TableInstanceId]>,
        expression: &mut AnalyzedExpr<'_>,
    ) {
        let alone = expression.plain_column().is_some();
        for column in &mut expression.columns {
            let mut used = Vec::new();
            let items = match column.name.as_slice() {
                [name] if clause != Clause::Other => self.items(block, &name.value),
                _ => Vec::new(),
            };
            let item = items.first().copied();
            // The name may refer to an item named by a string literal, whose value a cached plan does not
            // know.
            let named = clause != Clause::Other && column.name.len() == 1;
            let is_hidden = named && block.is_some_and(|b| self.literal_named_blocks.contains(&b));
            let table = self.column(block, &column.name, only, &mut used);
            column.binding = match (item, table) {
                // The server's choice among several items depends on their expressions.
                _ if items.len() > 1 || is_hidden => Binding::Unknown,
                (Some(item), _) if clause == Clause::Order && alone => Binding::Item(item),
                (Some(item), None) if used.is_empty() => Binding::Item(item),
                (None, Some(i)) => Binding::Instance(i),
                (Some(_), Some(i)) if clause == Clause::Group => Binding::Instance(i),
                _ => Binding::Unknown,
            };
            match column.binding {
                Binding::Instance(i) => expression.instances.push(i),
                Binding::Item(_) => {}
                Binding::Unknown => {
                    expression.has_unresolved = true;
                    budget::allocate(self.instances.len() * size_of::<TableInstanceId>());
                    if used.is_empty() {
                        expression.instances.extend(self.visible(block))
                    } else {
                        expression.instances.append(&mut used)
                    }
                }
            }
        }
        expression.instances.sort_unstable();
        expression.instances.dedup();
        expression.item = match (expression.plain_column().map(|c| c.binding), clause) {
            (Some(Binding::Item(item)), _) => Some(item),
            (_, Clause::Group | Clause::Order) => ordinal(expression.expr),
            _ => None,
        };
    }

    /// All instances of a block and of its outer blocks.
    fn visible(&self, block: Option<BlockId>) -> Vec<TableInstanceId> {
        let mut out = Vec::new();
        let mut next = block;
        while let Some((outer_block, instances, _)) = next.and_then(|b| self.blocks.get(b)) {
            out.extend(instances);
            next = *outer_block;
        }
        out
    }

    /// The indexes of a block's items that have this alias.
    fn items(&self, block: Option<BlockId>, name: &str) -> Vec<usize> {
        let names = block.and_then(|b| self.blocks.get(b)).map(|b| b.2.iter());
        let is = |a: &Option<String>| is_named(a.as_deref(), name);
        let all = names.into_iter().flatten().enumerate();
        all.filter(|(_, a)| is(a)).map(|(n, _)| n).collect()
    }

    /// The instance that a column name refers to. If that is uncertain, `used` holds the candidates.
    fn column(
        &self,
        block: Option<BlockId>,
        name: &[&Ident],
        only: Option<&[TableInstanceId]>,
        used: &mut Vec<TableInstanceId>,
    ) -> Option<TableInstanceId> {
        let (table, column) = match name {
            [column] => (None, *column),
            [table, column] => (Some((None, *table)), *column),
            [database, table, column] => (Some((Some(*database), *table)), *column),
            _ => return None,
        };
        let found = |list: &[TableInstanceId], wanted: HasColumn| {
            budget::spend(2 * list.len());
            let has = |i: &TableInstanceId| match table {
                Some((database, table)) => self.instances[*i].has(database, table, &column.value),
                None => self.instances[*i].has_column(&column.value),
            };
            let all = list.iter().copied().filter(|i| has(i) == wanted);
            all.collect::<Vec<_>>()
        };
        let mut next = block;
        // An ON condition sees the joined tables, then the tables of outer queries.
        let mut nearest = only;
        while let Some((outer_block, instances, _)) = next.and_then(|b| self.blocks.get(b)) {
            next = *outer_block;
            let list = nearest.take().unwrap_or(instances);
            let yes = found(list, HasColumn::Yes);
            let maybe = found(list, HasColumn::Maybe);
            match (yes.as_slice(), maybe.is_empty()) {
                ([_], false) if table.is_none() && self.common.may_contain(&column.value) => {
                    used.extend(yes.iter().chain(&maybe));
                    return None;
                }
                ([one], _) => {
                    // A table in an inner scope may also have matched.
                    let is_certain = used.iter().all(|u| u == one);
                    used.push(*one);
                    return is_certain.then_some(*one);
                }
                ([], true) => {}
                ([], false) => used.extend(maybe),
                _ => {
                    used.extend(yes);
                    return None;
                }
            }
        }
        // If only one table can have the column, the name refers to it.
        match used.as_slice() {
            [one, rest @ ..] if rest.iter().all(|r| r == one) => Some(*one),
            _ => None,
        }
    }
}

impl Named {
    fn has_column(&self, name: &str) -> HasColumn {
        if self
            .objects
            .is_some_and(|o| o.columns().any(|c| c.is_name(name)))
        {
            return HasColumn::Yes;
        }
        let Some(columns) = &self.columns else {
            return HasColumn::Maybe;
        };
        let is = |c: &Option<String>| is_named(c.as_deref(), name);
        if columns.iter().any(is) {
            HasColumn::Yes
        } else if columns.iter().any(Option::is_none) {
            HasColumn::Maybe
        } else {
            HasColumn::No
        }
    }

    /// Whether the instance matches the qualifier and has the column. A table without the column does not
    /// hide a table of the same name in an outer query.
    fn has(&self, database: Option<&Ident>, table: &Ident, column: &str) -> HasColumn {
        match self.matches_qualifier(database, table) {
            HasColumn::Yes => self.has_column(column),
            called => called,
        }
    }

    fn matches_qualifier(&self, database: Option<&Ident>, table: &Ident) -> HasColumn {
        let fits = match (database, &self.database) {
            (None, _) => true,
            (Some(wanted), Some(own)) => wanted.value.is_name(own),
            (Some(_), None) => false,
        };
        let is_exact = database.is_none_or(|d| self.database.as_ref() == Some(&d.value));
        match fits {
            true if is_exact && self.alias == table.value => HasColumn::Yes,
            // Case sensitivity depends on the server.
            true if self.alias.is_name(&table.value) => HasColumn::Maybe,
            _ => HasColumn::No,
        }
    }
}
