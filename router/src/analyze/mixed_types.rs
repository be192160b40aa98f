//! Conditions between tables whose truth depends on the plan. A server that looks a value up, in an index or
//! in the table that it makes of a subquery, converts it otherwise than one that compares two rows: MariaDB
//! finds `number = enum` true in an UPDATE and false in a SELECT.

use crate::analyze::Analysis;
use crate::analyze::block::{FromItem, ItemKind, Join, Meaning, NamedColumn, Piece};
use crate::analyze::instance::TableInstanceId;
use catalog::SameName;
use catalog::definition::Column;
use sqlparser::ast::{BinaryOperator, Expr};

impl<'a> Analysis<'a> {
    /// True if every condition between tables, or with a subquery, is about values of one kind.
    pub(super) fn links_alike_values(&self) -> bool {
        self.blocks.iter().all(|block| {
            let mut conditions = block.conditions.iter().chain(&block.having);
            conditions.all(|p| self.is_alike(p)) && block.from.iter().all(|f| self.joins_alike(f))
        })
    }

    fn joins_alike(&self, from: &FromItem<'a>) -> bool {
        let FromItem::Join(join) = from else {
            return true;
        };
        [&join.left, &join.right]
            .into_iter()
            .all(|f| self.joins_alike(f))
            && join.on.iter().all(|p| self.is_alike(p))
            && self.namesakes_are_alike(join)
    }

    /// Of USING and NATURAL.
    fn namesakes_are_alike(&self, join: &Join<'a>) -> bool {
        let columns = |side: &FromItem<'a>| {
            let tables = side
                .instances()
                .into_iter()
                .filter_map(|i| self.instances[i].table());
            Vec::from_iter(tables.flat_map(|t| &t.definition.columns))
        };
        let is_compared =
            |c: &&Column| join.is_natural || join.using.iter().any(|u| u.value.is_name(&c.name));
        let right = columns(&join.right);
        columns(&join.left)
            .into_iter()
            .filter(is_compared)
            .all(|a| {
                let mut namesakes = right.iter().filter(|b| b.name.is_name(&a.name));
                namesakes.all(|b| are_alike(a, b))
            })
    }

    fn is_alike(&self, piece: &Piece<'a>) -> bool {
        let is_own = piece.queries.is_empty() && piece.instances.len() < 2 && !piece.has_unresolved;
        if is_own || matches!(piece.expr, Expr::Exists { .. }) {
            return true;
        }
        let Some(columns) = self.compared(piece) else {
            return false;
        };
        let is_name = |e: &Expr| matches!(e, Expr::Identifier(_) | Expr::CompoundIdentifier(_));
        match (piece.expr, &columns[..]) {
            (Expr::BinaryOp { left, op, right }, [a, b])
                if *op == BinaryOperator::Eq && is_name(left) && is_name(right) =>
            {
                are_alike(a, b)
            }
            // An expression can make a number of anything.
            _ => columns
                .iter()
                .all(|c| kind(c).is_some() && are_alike(c, columns[0])),
        }
    }

    /// The columns of a piece and those that its subqueries select; `None` if one is not known.
    fn compared(&self, piece: &Piece<'a>) -> Option<Vec<&Column>> {
        let own = piece.columns.iter().map(|c| self.defined(c));
        let mut all: Vec<_> = own.collect::<Option<_>>()?;
        for query in &piece.queries {
            let block = self.block_of(*query)?;
            for item in &block.items {
                match &item.kind {
                    ItemKind::Value(value) => all.extend(self.compared(value)?),
                    _ => {
                        for i in &block.instances {
                            all.extend(self.columns_of(*i)?);
                        }
                    }
                }
            }
        }
        Some(all)
    }

    fn columns_of(&self, i: TableInstanceId) -> Option<&[Column]> {
        Some(&self.instances[i].table()?.definition.columns)
    }

    fn defined(&self, column: &NamedColumn<'a>) -> Option<&Column> {
        let Meaning::Instance(i) = column.meaning else {
            return None;
        };
        let table = self.instances[i].table()?;
        table.definition.column(&column.name.last()?.value)
    }
}

fn are_alike(a: &Column, b: &Column) -> bool {
    match kind(a) {
        None => a.data_type == b.data_type && a.collation == b.collation,
        own => own == kind(b),
    }
}

/// The first of the types that compare with each other in one way; `None` for those that are both a number
/// and a text.
fn kind(column: &Column) -> Option<&str> {
    Some(match column.base_type() {
        "enum" | "set" | "bit" => return None,
        "smallint" | "mediumint" | "int" | "bigint" | "decimal" | "float" | "double" => "tinyint",
        "varchar" | "tinytext" | "text" | "mediumtext" | "longtext" => "char",
        "varbinary" | "tinyblob" | "blob" | "mediumblob" | "longblob" => "binary",
        "datetime" | "timestamp" => "date",
        other => other,
    })
}
