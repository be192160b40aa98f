//! Detects join conditions on mixed types, whose result depends on the server's plan. A lookup in an index or
//! a materialized subquery converts a value differently from a row-by-row comparison: MariaDB evaluates
//! `number = enum` as true in an UPDATE and as false in a SELECT.

use crate::analyze::Analysis;
use crate::analyze::block::{AnalyzedExpr, ColumnRef, FromItem, ItemKind, Join};
use crate::analyze::instance::TableInstanceId;
use catalog::SameName;
use catalog::definition::Column;
use sqlparser::ast::{BinaryOperator, Expr};

impl<'a> Analysis<'a> {
    /// True if every condition between tables, or with a subquery, compares values of the same type family.
    pub(super) fn joins_compatible_types(&self) -> bool {
        self.blocks.iter().all(|block| {
            let mut conditions = block.conditions.iter().chain(&block.having);
            conditions.all(|p| self.has_compatible_operands(p))
                && block.from.iter().all(|f| self.has_compatible_joins(f))
        })
    }

    fn has_compatible_joins(&self, from: &FromItem<'a>) -> bool {
        let FromItem::Join(join) = from else {
            return true;
        };
        [&join.left, &join.right]
            .into_iter()
            .all(|f| self.has_compatible_joins(f))
            && join.on.iter().all(|p| self.has_compatible_operands(p))
            && self.has_compatible_common_columns(join)
    }

    /// True if the columns that USING or NATURAL compares have compatible types.
    fn has_compatible_common_columns(&self, join: &Join<'a>) -> bool {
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
                let mut same_name = right.iter().filter(|b| b.name.is_name(&a.name));
                same_name.all(|b| are_compatible(a, b))
            })
    }

    fn has_compatible_operands(&self, expression: &AnalyzedExpr<'a>) -> bool {
        let is_own = expression.queries.is_empty()
            && expression.instances.len() < 2
            && !expression.has_unresolved;
        if is_own || matches!(expression.expr, Expr::Exists { .. }) {
            return true;
        }
        let Some(columns) = self.compared(expression) else {
            return false;
        };
        let is_name = |e: &Expr| matches!(e, Expr::Identifier(_) | Expr::CompoundIdentifier(_));
        match (expression.expr, &columns[..]) {
            (Expr::BinaryOp { left, op, right }, [a, b])
                if *op == BinaryOperator::Eq && is_name(left) && is_name(right) =>
            {
                are_compatible(a, b)
            }
            // An expression can convert any value to a number.
            _ => columns
                .iter()
                .all(|c| kind(c).is_some() && are_compatible(c, columns[0])),
        }
    }

    /// The columns of an expression and those that its subqueries select; `None` if any is unknown.
    fn compared(&self, expression: &AnalyzedExpr<'a>) -> Option<Vec<&Column>> {
        let own = expression.columns.iter().map(|c| self.defined(c));
        let mut all: Vec<_> = own.collect::<Option<_>>()?;
        for query in &expression.queries {
            let block = self.block_of(*query)?;
            for item in &block.items {
                match &item.kind {
                    ItemKind::Value(value) => all.extend(self.compared(value)?),
                    _ => {
                        for i in &block.instances {
                            all.extend(self.table_columns(*i)?);
                        }
                    }
                }
            }
        }
        Some(all)
    }

    fn table_columns(&self, i: TableInstanceId) -> Option<&[Column]> {
        Some(&self.instances[i].table()?.definition.columns)
    }

    fn defined(&self, column: &ColumnRef<'a>) -> Option<&Column> {
        let i = column.instance()?;
        let table = self.instances[i].table()?;
        table.definition.column(&column.name.last()?.value)
    }
}

fn are_compatible(a: &Column, b: &Column) -> bool {
    match kind(a) {
        None => a.data_type == b.data_type && a.collation == b.collation,
        own => own == kind(b),
    }
}

/// A representative of the column's type family; `None` for types that compare both as numbers and as
/// strings.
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
