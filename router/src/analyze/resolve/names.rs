//! Names of columns against the tables of a block and those around it, all columns known by now.

use crate::analyze::Analysis;
use crate::analyze::block::*;
use crate::analyze::instance::{Has, TableInstance, TableInstanceId};
use crate::analyze::resolve::columns::{Columns, Known};
use catalog::SameName;
use sqlparser::ast::{Expr, Ident, Value};

/// Where a name stands, which decides whether it may mean an item of the select list.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Clause {
    /// It may not.
    Other,
    /// GROUP BY: a column goes first.
    Group,
    /// HAVING: servers differ.
    Having,
    /// ORDER BY: the item goes first, where the name stands alone.
    Order,
}

/// What there is to name.
pub(super) struct Names {
    /// By block: the one around it, its instances, the names of its items.
    blocks: Vec<(Option<BlockId>, Vec<TableInstanceId>, Columns)>,
    instances: Vec<Named>,
    /// Blocks with an item that is called by a text.
    has_texts: Vec<BlockId>,
}

struct Named {
    alias: String,
    database: Option<String>,
    /// `None` if not all are known.
    columns: Option<Columns>,
}

/// True for an item whose name is what a text in it says, however that is written: 'a', ('a'), _latin1'a',
/// NAME_CONST('a', 1).
fn is_called_by_text(item: &SelectedItem<'_>) -> bool {
    let ItemKind::Value(piece) = &item.kind else {
        return false;
    };
    let number =
        matches!(piece.expr, Expr::Value(v) if matches!(v.value, Value::Number(..) | Value::Null));
    let is_it = |name: String| name.trim_matches('`').eq_ignore_ascii_case("NAME_CONST");
    let names_itself = matches!(piece.expr, Expr::Function(f) if is_it(f.name.to_string()));
    let is_text = piece.columns.is_empty() && piece.calls.is_empty() && !number;
    item.alias.is_none() && (is_text || names_itself)
}

impl Names {
    pub(super) fn of(a: &Analysis<'_>) -> Self {
        let mut known = Known::of(a);
        let block = |b: &Block<'_>| {
            let alias = |i: &SelectedItem<'_>| i.alias.map(|a| a.value.clone());
            let aliases = b.items.iter().map(alias);
            (b.around, b.instances.clone(), aliases.collect())
        };
        let instance = |(id, i): (usize, &TableInstance)| Named {
            alias: i.alias.clone(),
            database: i.database.clone(),
            columns: match i.table().filter(|t| t.definition.is_whole()) {
                // A star leaves invisible ones out; a name finds them.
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
        Self {
            blocks: a.blocks.iter().map(block).collect(),
            instances: a.instances.iter().enumerate().map(instance).collect(),
            has_texts: (0..a.blocks.len())
                .filter(|b| a.blocks[*b].items.iter().any(is_called_by_text))
                .collect(),
        }
    }

    /// Finds what the names of a piece mean. `only` are the tables of the block that it sees, if not all.
    pub(super) fn resolve(
        &self,
        block: Option<BlockId>,
        clause: Clause,
        only: Option<&[TableInstanceId]>,
        piece: &mut Piece<'_>,
    ) {
        let alone = piece.plain_column().is_some();
        for column in &mut piece.columns {
            let mut used = Vec::new();
            let items = match column.name.as_slice() {
                [name] if clause != Clause::Other => self.items(block, &name.value),
                _ => Vec::new(),
            };
            let item = items.first().copied();
            // It may be the name of an item that is a text, which no plan knows.
            let named = clause != Clause::Other && column.name.len() == 1;
            let is_hidden = named && block.is_some_and(|b| self.has_texts.contains(&b));
            let table = self.column(block, &column.name, only, &mut used);
            column.meaning = match (item, table) {
                // Which of several a server takes depends on what they are.
                _ if items.len() > 1 || is_hidden => Meaning::Unknown,
                (Some(item), _) if clause == Clause::Order && alone => Meaning::Item(item),
                (Some(item), None) if used.is_empty() => Meaning::Item(item),
                (None, Some(i)) => Meaning::Instance(i),
                (Some(_), Some(i)) if clause == Clause::Group => Meaning::Instance(i),
                _ => Meaning::Unknown,
            };
            match column.meaning {
                Meaning::Instance(i) => piece.instances.push(i),
                Meaning::Item(_) => {}
                Meaning::Unknown => {
                    piece.has_unresolved = true;
                    match used.is_empty() {
                        true => piece.instances.extend(self.visible(block)),
                        false => piece.instances.append(&mut used),
                    }
                }
            }
        }
        piece.instances.sort_unstable();
        piece.instances.dedup();
    }

    /// All instances of a block and of those around it.
    fn visible(&self, block: Option<BlockId>) -> Vec<TableInstanceId> {
        let (mut out, mut next) = (Vec::new(), block);
        while let Some((around, instances, _)) = next.and_then(|b| self.blocks.get(b)) {
            out.extend(instances);
            next = *around;
        }
        out
    }

    /// The items of a block that are called so.
    fn items(&self, block: Option<BlockId>, name: &str) -> Vec<usize> {
        let names = block.and_then(|b| self.blocks.get(b)).map(|b| b.2.iter());
        let is = |a: &Option<String>| a.as_ref().is_some_and(|a| a.is_name(name));
        let all = names.into_iter().flatten().enumerate();
        all.filter(|(_, a)| is(a)).map(|(n, _)| n).collect()
    }

    /// The instance whose column a name is; if that is not certain, `used` has those that it may be of.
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
        let found = |list: &[TableInstanceId], wanted: Has| {
            let has = |i: &TableInstanceId| match table {
                Some((database, table)) => self.instances[*i].has(database, table, &column.value),
                None => self.instances[*i].has_column(&column.value),
            };
            let all = list.iter().copied().filter(|i| has(i) == wanted);
            all.collect::<Vec<_>>()
        };
        let mut next = block;
        // A condition of a join sees the tables that it joins, and then those of queries around.
        let mut nearest = only;
        while let Some((around, instances, _)) = next.and_then(|b| self.blocks.get(b)) {
            next = *around;
            let list = nearest.take().unwrap_or(instances);
            let (yes, maybe) = (found(list, Has::Yes), found(list, Has::Maybe));
            match (yes.as_slice(), maybe.is_empty()) {
                ([one], _) => {
                    // Another one may have been meant before.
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
        // If only one can have it, it has.
        match used.as_slice() {
            [one, rest @ ..] if rest.iter().all(|r| r == one) => Some(*one),
            _ => None,
        }
    }
}

impl Named {
    fn has_column(&self, name: &str) -> Has {
        let Some(columns) = &self.columns else {
            return Has::Maybe;
        };
        let is = |c: &Option<String>| c.as_ref().is_some_and(|c| c.is_name(name));
        match columns.iter().any(is) {
            true => Has::Yes,
            false if columns.iter().any(Option::is_none) => Has::Maybe,
            false => Has::No,
        }
    }

    /// Whether it has a column under this name of its own: one without it hides no table of a query around.
    fn has(&self, database: Option<&Ident>, table: &Ident, column: &str) -> Has {
        match self.is_called(database, table) {
            Has::Yes => self.has_column(column),
            called => called,
        }
    }

    fn is_called(&self, database: Option<&Ident>, table: &Ident) -> Has {
        let fits = match (database, &self.database) {
            (None, _) => true,
            (Some(wanted), Some(own)) => wanted.value.is_name(own),
            (Some(_), None) => false,
        };
        match fits {
            true if self.alias == table.value => Has::Yes,
            // Whether case counts is the server's affair.
            true if self.alias.is_name(&table.value) => Has::Maybe,
            _ => Has::No,
        }
    }
}
