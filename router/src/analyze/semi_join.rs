//! Semi-join reduction (Bernstein and Chiu, 1981). Joins, IN and EXISTS imply that a row of one table is
//! needed only if one of its columns equals a column of some row of another table. Once the other table's
//! rows are known, their values select the needed rows of the first.
//!
//! Each semi-join is valid for any data, so any subset can be applied in any order.

mod base_columns;

use crate::analyze::Analysis;
use crate::analyze::block::{AnalyzedExpr, Block, ColumnRef, Join, QueryId};
use crate::analyze::expr_children::is_name;
use crate::analyze::instance::{HasColumn, TableInstanceId};
use catalog::SameName;
use catalog::definition::Column;
use sqlparser::ast::{BinaryOperator, Expr};

/// A column of a table instance.
#[derive(Debug, Clone, Copy)]
pub(crate) struct InstanceColumn<'a> {
    pub instance: TableInstanceId,
    pub name: &'a str,
}

/// A semi-join: rows of `to` are needed only if their value occurs in `from`. Both are catalog tables.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SemiJoin {
    /// The instance and column that supply the values.
    pub from: (TableInstanceId, String),
    /// The instance and column that are filtered by these values.
    pub to: (TableInstanceId, String),
    /// The type of both columns.
    pub kind: JoinKeyType,
    /// The semi-join is valid only if `from` has at most one row. More rows are an error, which is raised
    /// only if `to` has a row.
    pub is_scalar: bool,
}

impl SemiJoin {
    /// The transitive semi-join, if `next` takes its values from the column that this one filters.
    pub(crate) fn followed_by(&self, next: &Self) -> Option<Self> {
        let is_chain = self.to == next.from && self.from.0 != next.to.0;
        (is_chain && !self.is_scalar && !next.is_scalar).then(|| Self {
            from: self.from.clone(),
            ..next.clone()
        })
    }
}

/// Column types that compare with a literal exactly as they do with another column of the same type.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum JoinKeyType {
    /// Integers of any width.
    Integer,
    /// DECIMAL.
    Decimal,
    /// CHAR and VARCHAR with the same collation.
    Text,
    /// CHAR and VARCHAR in a character set that conversion to UTF-8 may alter: only ASCII values without `?`
    /// are certain to equal the stored value.
    Ascii,
    /// BINARY and VARBINARY.
    Bytes,
    /// DATE, or DATETIME with the same precision.
    DateTime,
    /// MariaDB's UUID.
    Uuid,
}

impl JoinKeyType {
    /// The key type of a column; `None` if its values cannot be written as equivalent literals.
    pub(crate) fn of(column: &Column) -> Option<Self> {
        Some(match column.base_type() {
            "tinyint" | "smallint" | "mediumint" | "int" | "bigint" => Self::Integer,
            "decimal" => Self::Decimal,
            "char" | "varchar" if column.may_change_in_utf8() => Self::Ascii,
            "char" | "varchar" => Self::Text,
            "binary" | "varbinary" => Self::Bytes,
            "date" | "datetime" => Self::DateTime,
            "uuid" => Self::Uuid,
            _ => return None,
        })
    }

    pub(crate) fn of_both(a: &Column, b: &Column) -> Option<Self> {
        let kind = Self::of(a).filter(|kind| Self::of(b) == Some(*kind))?;
        let is_compatible = match kind {
            Self::Text | Self::Ascii => a.collation == b.collation,
            Self::DateTime | Self::Decimal => a.data_type == b.data_type,
            Self::Integer | Self::Bytes | Self::Uuid => true,
        };
        is_compatible.then_some(kind)
    }
}

impl<'a> Analysis<'a> {
    /// All semi-joins of the statement; empty if it may have been misparsed.
    pub fn semi_joins(&self) -> Vec<SemiJoin> {
        if !self.is_exactly_analyzed() {
            return Vec::new();
        }
        let mut pairs = Vec::new();
        let mut semi_joins = Vec::new();
        for i in 0..self.instances.len() {
            let filter_conditions = self.filter_conditions(i);
            for expression in filter_conditions.expressions {
                let all = self.implied_pairs(expression).into_iter();
                pairs.extend(all.filter(|(_, to)| to.instance == i));
                pairs.extend(self.in_subquery_pair(expression, i));
                semi_joins.extend(self.scalar_semi_join(expression, i));
            }
            for join in filter_conditions.joins {
                pairs.extend(self.using(join).filter(|(_, to)| to.instance == i));
            }
        }
        for semi_join in pairs
            .into_iter()
            .filter_map(|(from, to)| self.semi_join(from, to))
        {
            if !semi_joins.contains(&semi_join) {
                semi_joins.push(semi_join);
            }
        }
        semi_joins
    }

    fn semi_join(&self, from: InstanceColumn<'a>, to: InstanceColumn<'a>) -> Option<SemiJoin> {
        let from = self.value_source_column(from)?;
        let to = self.filter_target_column(to)?;
        let source = self.stored_column(from)?;
        let target = self.stored_column(to)?;
        let kind = JoinKeyType::of_both(source, target)?;
        (from.instance != to.instance).then(|| SemiJoin {
            from: (from.instance, source.name.clone()),
            to: (to.instance, target.name.clone()),
            kind,
            is_scalar: false,
        })
    }

    /// The definition of a table's column, if the statement sees its stored values. Later assignments of an
    /// UPDATE see the results of earlier ones.
    fn stored_column(&self, column: InstanceColumn<'_>) -> Option<&Column> {
        let InstanceColumn { instance, name } = column;
        let table = self.instances[instance].table().filter(|t| !t.is_view())?;
        let column = table.definition.column(name)?;
        let is_computed = column.generated.is_some() || column.on_update.is_some();
        let is_column = |assigned: &str| assigned.is_name(name) || assigned.is_name("_rowid");
        let mut assigned = self.blocks.iter().flat_map(|b| &b.assignments);
        let changes = assigned.any(|a| is_computed || a.column.iter().any(|n| is_column(&n.value)));
        (!changes).then_some(column)
    }

    /// The pairs (from, to) that a condition implies: where it is true, `to` has a value of `from`.
    fn implied_pairs(
        &self,
        expression: &AnalyzedExpr<'a>,
    ) -> Vec<(InstanceColumn<'a>, InstanceColumn<'a>)> {
        if let Some((a, b)) = self.equal_columns(expression) {
            return vec![(a, b), (b, a)];
        }
        let [query] = expression.queries[..] else {
            return Vec::new();
        };
        match expression.expr {
            Expr::Exists { negated: false, .. } => self.correlations(query),
            Expr::InSubquery {
                expr,
                negated: false,
                ..
            } if is_name(expr) => {
                let outer = expression
                    .columns
                    .first()
                    .and_then(|c| self.instance_column(c));
                self.only_item(query).zip(outer).into_iter().collect()
            }
            _ => Vec::new(),
        }
    }

    /// The semi-join implied by `i.column = (SELECT column FROM table ...)`.
    fn scalar_semi_join(
        &self,
        expression: &AnalyzedExpr<'a>,
        id: TableInstanceId,
    ) -> Option<SemiJoin> {
        let ((Expr::Subquery(_), column) | (column, Expr::Subquery(_))) =
            operands(expression.expr)?
        else {
            return None;
        };
        let outer =
            self.instance_column(expression.columns.first().filter(|_| is_name(column))?)?;
        let query = *expression.queries.first()?;
        let block = self.block_of(query)?;
        let inner = self.only_item(query)?;
        let is_of_one_table =
            block.instances.len() == 1 && self.instances[inner.instance].table().is_some();
        let semi_join = self
            .semi_join(inner, outer)
            .filter(|_| outer.instance == id && is_of_one_table && !block.has_rollup)?;
        Some(SemiJoin {
            is_scalar: true,
            ..semi_join
        })
    }

    /// The pair implied by `i.column IN (SELECT ...)`: subquery rows whose values do not occur in `id` are
    /// irrelevant.
    fn in_subquery_pair(
        &self,
        expression: &AnalyzedExpr<'a>,
        id: TableInstanceId,
    ) -> Option<(InstanceColumn<'a>, InstanceColumn<'a>)> {
        let (Expr::InSubquery { expr, negated, .. }, [query]) =
            (expression.expr, &expression.queries[..])
        else {
            return None;
        };
        let outer = self.instance_column(expression.columns.first().filter(|_| is_name(expr))?)?;
        let inner = self.only_item(*query)?;
        // NOT IN depends on whether the subquery has a NULL, and for a NULL operand on whether it has any
        // row.
        let is_never_null = |column| self.stored_column(column).is_some_and(|c| !c.nullable);
        let holds = !negated || is_never_null(outer) && is_never_null(inner);
        (holds && outer.instance == id && self.is_partitioned_by(*query, inner))
            .then_some((outer, inner))
    }

    /// The pairs (inner, outer) of the equalities that every row of a subquery satisfies.
    fn correlations(&self, query: QueryId) -> Vec<(InstanceColumn<'a>, InstanceColumn<'a>)> {
        // An aggregate returns a row even for empty input.
        let has_rows = |b: &&Block<'_>| !b.has_rollup && !self.combines_rows(b);
        let Some(block) = self.block_of(query).filter(has_rows) else {
            return Vec::new();
        };
        let equal = block
            .conditions
            .iter()
            .filter_map(|p| self.equal_columns(p));
        let pairs = equal.flat_map(|(a, b)| [(a, b), (b, a)]);
        pairs
            .filter(|(from, _)| block.instances.contains(&from.instance))
            .collect()
    }

    /// The column pairs that USING compares, in both directions, if exactly one table on each side has the
    /// column.
    fn using<'s>(
        &'s self,
        join: &'s Join<'a>,
    ) -> impl Iterator<Item = (InstanceColumn<'a>, InstanceColumn<'a>)> + 's {
        let equal = join.using.iter().filter_map(|column| {
            let name = &*column.value;
            let left = self.owner(&join.left.instances(), name)?;
            Some((left, self.owner(&join.right.instances(), name)?))
        });
        equal.flat_map(|(a, b)| [(a, b), (b, a)])
    }

    /// The column `name` of the only instance in `among` that may have it.
    fn owner(&self, among: &[TableInstanceId], name: &'a str) -> Option<InstanceColumn<'a>> {
        let may_have = |i: &&usize| self.instances[**i].has_column(name) != HasColumn::No;
        let mut owners = among.iter().filter(may_have);
        let instance = *owners.next()?;
        owners
            .next()
            .is_none()
            .then_some(InstanceColumn { instance, name })
    }

    /// The columns of `a = b`.
    fn equal_columns(
        &self,
        expression: &AnalyzedExpr<'a>,
    ) -> Option<(InstanceColumn<'a>, InstanceColumn<'a>)> {
        let (left, right) = operands(expression.expr)?;
        match &expression.columns[..] {
            [a, b] if is_name(left) && is_name(right) => {
                self.instance_column(a).zip(self.instance_column(b))
            }
            _ => None,
        }
    }

    fn instance_column(&self, column: &ColumnRef<'a>) -> Option<InstanceColumn<'a>> {
        let instance = column.instance()?;
        let name = &*column.name.last()?.value;
        // In a subquery, an unqualified name may refer to an item of an outer select list.
        let outer_blocks = self.blocks.iter().filter_map(|b| b.outer_block);
        let mut aliases = outer_blocks
            .flat_map(|b| &self.blocks[b].items)
            .filter_map(|i| i.alias);
        let may_be_item = column.name.len() == 1 && aliases.any(|a| a.value.is_name(name));
        (!may_be_item).then_some(InstanceColumn { instance, name })
    }
}

/// The operands of `=`.
pub(crate) fn operands(expr: &Expr) -> Option<(&Expr, &Expr)> {
    match expr {
        Expr::BinaryOp {
            left,
            op: BinaryOperator::Eq,
            right,
        } => Some((left, right)),
        _ => None,
    }
}
