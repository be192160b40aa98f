//! Equalities that the proxy can evaluate by key: between the columns of two tables, and between a table and
//! the subquery of an IN, EXISTS or scalar comparison.

use crate::analyze::Analysis;
use crate::analyze::block::{AnalyzedExpr, Block, ColumnRef, ItemKind, Query};
use crate::analyze::condition::source;
use crate::analyze::expr_children::is_name;
use crate::analyze::instance::{Relation, TableInstanceId};
use crate::analyze::semi_join::{JoinKeyType, operands};
use crate::parse::value_source::ValueSource;
use catalog::definition::Column;
use sql::TokenRange;
use sqlparser::ast::{BinaryOperator, Expr, UnaryOperator};

/// A reference to a column of a base table.
#[derive(Debug, Clone, Copy)]
pub(crate) struct BaseColumn<'s> {
    pub instance: TableInstanceId,
    pub definition: &'s Column,
    /// The reference in the statement.
    pub tokens: TokenRange,
}

/// An equality between two columns whose values compare exactly as literals do.
#[derive(Debug, Clone, Copy)]
pub(crate) struct KeyEquality<'s> {
    pub outer: BaseColumn<'s>,
    pub inner: BaseColumn<'s>,
    pub kind: JoinKeyType,
}

impl<'s> KeyEquality<'s> {
    fn of(outer: BaseColumn<'s>, inner: BaseColumn<'s>) -> Option<Self> {
        let kind = JoinKeyType::of_both(outer.definition, inner.definition)?;
        // A client may ask for strings in their own character set, where these can look like ASCII.
        let is_wide = ["ucs2", "utf16", "utf32"]
            .iter()
            .any(|c| outer.definition.collation.starts_with(c));
        (!is_wide).then_some(Self { outer, inner, kind })
    }

    /// This equality with its inner column in `tables`; `None` unless exactly one of its columns is.
    pub(crate) fn towards(self, tables: &[TableInstanceId]) -> Option<Self> {
        let Self { outer, inner, kind } = self;
        match [outer, inner].map(|c| tables.contains(&c.instance)) {
            [false, true] => Some(self),
            [true, false] => Some(Self {
                outer: inner,
                inner: outer,
                kind,
            }),
            _ => None,
        }
    }
}

/// The syntactic form of a [`SubqueryJoin`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SubqueryForm {
    In,
    Exists,
    /// `column = (SELECT column ...)`, which fails if the subquery has several rows.
    Scalar,
}

/// A condition that is a semi-join or anti-join with a subquery.
#[derive(Debug)]
pub(crate) struct SubqueryJoin<'s, 'a> {
    pub form: SubqueryForm,
    pub is_negated: bool,
    /// The subquery.
    pub block: &'s Block<'a>,
    /// The subquery's FROM list.
    pub from: TokenRange,
    /// The equalities between the enclosing block and the subquery; never empty.
    pub keys: Vec<KeyEquality<'s>>,
    /// The other conjuncts of the subquery's WHERE, which are uncorrelated.
    pub filters: Vec<&'s AnalyzedExpr<'a>>,
    /// The LIMIT of an EXISTS subquery, which has no effect unless it is zero.
    pub limit: Option<ValueSource>,
}

/// How few rows the conditions on a set of tables are expected to leave, judging by their form.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Selectivity {
    AllRows,
    Filtered,
    /// A column is compared with a list of values.
    Equality,
    /// The sharding key or the start of a unique key is compared with a list of values.
    Key,
}

impl<'a> Analysis<'a> {
    /// The base table column that a reference resolves to.
    pub(crate) fn base_column(&self, column: &ColumnRef<'a>) -> Option<BaseColumn<'_>> {
        let instance = column.instance()?;
        let table = self.instances[instance].table().filter(|t| !t.is_view())?;
        Some(BaseColumn {
            instance,
            definition: table.definition.column(&column.name.last()?.value)?,
            tokens: column.tokens?,
        })
    }

    /// The columns of a condition `a = b`.
    pub(crate) fn key_equality(&self, condition: &AnalyzedExpr<'a>) -> Option<KeyEquality<'_>> {
        let (left, right) = operands(condition.expr)?;
        match &condition.columns[..] {
            [a, b] if is_name(left) && is_name(right) => {
                KeyEquality::of(self.base_column(a)?, self.base_column(b)?)
            }
            _ => None,
        }
    }

    /// The highest selectivity among `conditions`.
    pub(crate) fn selectivity(&self, conditions: &[&AnalyzedExpr<'a>]) -> Selectivity {
        let of_condition = |condition: &&AnalyzedExpr<'a>| {
            let ([_], []) = (&condition.instances[..], &condition.queries[..]) else {
                return Selectivity::AllRows;
            };
            let is_list = match condition.expr {
                Expr::BinaryOp { left, op, right } => {
                    *op == BinaryOperator::Eq && (is_name(left) || is_name(right))
                }
                Expr::InList { expr, negated, .. } => !negated && is_name(expr),
                _ => false,
            };
            match &condition.columns[..] {
                [column] if is_list && self.base_column(column).is_some_and(|c| self.is_key(c)) => {
                    Selectivity::Key
                }
                [_] if is_list => Selectivity::Equality,
                _ => Selectivity::Filtered,
            }
        };
        let best = conditions.iter().map(of_condition).max();
        best.unwrap_or(Selectivity::AllRows)
    }

    fn is_key(&self, column: BaseColumn<'_>) -> bool {
        let instance = &self.instances[column.instance];
        let name = &column.definition.name;
        let mut keys = instance
            .table()
            .into_iter()
            .flat_map(|t| &t.definition.unique_keys);
        instance.constraint_column(name).is_some() || keys.any(|k| k.columns.first() == Some(name))
    }

    /// True if a token range references a CTE or a table whose position is unknown, so that it may have
    /// another meaning as a statement of its own.
    pub(crate) fn depends_on_context(&self, tokens: TokenRange) -> bool {
        self.instances.iter().any(|i| match i.tokens {
            Some(own) => tokens.holds(own) && matches!(i.relation, Relation::Cte(..)),
            None => true,
        })
    }

    /// Recognizes a conjunct of WHERE that joins its block with a subquery.
    pub(crate) fn subquery_join<'s>(
        &'s self,
        condition: &'s AnalyzedExpr<'a>,
    ) -> Option<SubqueryJoin<'s, 'a>> {
        let ([id], (form, is_negated)) = (&condition.queries[..], form_of(condition.expr)?) else {
            return None;
        };
        let query = &self.queries[*id];
        let block = self.block_of(*id)?;
        if condition.has_unresolved || !self.is_plain_subquery(query, block, form) {
            return None;
        }
        let mut keys = Vec::new();
        let mut filters = Vec::new();
        if form != SubqueryForm::Exists {
            let inner = block
                .value(0)
                .filter(|_| block.items.len() == 1)?
                .plain_column()?;
            let outer = self.base_column(condition.columns.first()?)?;
            let inner = self.base_column(inner)?;
            keys.push(
                KeyEquality::of(outer, inner)
                    .filter(|_| block.instances.contains(&inner.instance))?,
            );
        }
        let is_uncorrelated =
            |c: &AnalyzedExpr<'_>| c.instances.iter().all(|i| block.instances.contains(i));
        for conjunct in block.source_conditions() {
            let is_in_where = block.conditions.iter().any(|c| std::ptr::eq(c, conjunct));
            match (is_uncorrelated(conjunct), is_in_where) {
                (true, true) => filters.push(conjunct),
                (true, false) => {}
                (false, true) => keys.push(self.key_equality(conjunct)?.towards(&block.instances)?),
                (false, false) => return None,
            }
        }
        let limit = match &query.limit {
            Some(limit) => Some(source(self.tokens, limit.expr)?),
            None => None,
        };
        let from = block.clauses?.from?.content;
        (!keys.is_empty() && filters.iter().all(|f| f.tokens.is_some())).then_some(SubqueryJoin {
            form,
            is_negated,
            block,
            from,
            keys,
            filters,
            limit,
        })
    }

    /// True for a subquery that only filters and joins tables, and selects nothing that could fail.
    fn is_plain_subquery(&self, query: &Query<'a>, block: &Block<'a>, form: SubqueryForm) -> bool {
        let is_plain_item = |kind: &ItemKind<'_>| match kind {
            ItemKind::Value(e) => e.plain_column().is_some() || matches!(e.expr, Expr::Value(_)),
            ItemKind::All => true,
            ItemKind::AllOf(_) => false,
        };
        let is_base =
            |i: &TableInstanceId| self.instances[*i].table().is_some_and(|t| !t.is_view());
        block.items.iter().all(|item| is_plain_item(&item.kind))
            && block.instances.iter().all(is_base)
            && (block.group_by.is_empty() && block.having.is_empty() && block.windows.is_empty())
            && (query.ctes.is_empty() && query.order_by.is_empty() && query.offset.is_none())
            && (query.limit.is_none() || form == SubqueryForm::Exists)
            && query.ast.fetch.is_none()
            && query.tokens.is_some_and(|t| !self.depends_on_context(t))
    }
}

/// The form of a condition with a subquery, and whether it is negated.
fn form_of(condition: &Expr) -> Option<(SubqueryForm, bool)> {
    match condition {
        Expr::Nested(inner) => form_of(inner),
        Expr::Exists { negated, .. } => Some((SubqueryForm::Exists, *negated)),
        Expr::UnaryOp {
            op: UnaryOperator::Not,
            expr,
        } => match form_of(expr)? {
            (SubqueryForm::Exists, is_negated) => Some((SubqueryForm::Exists, !is_negated)),
            _ => None,
        },
        Expr::InSubquery { expr, negated, .. } if is_name(expr) => {
            Some((SubqueryForm::In, *negated))
        }
        _ => match operands(condition)? {
            (Expr::Subquery(_), column) | (column, Expr::Subquery(_)) if is_name(column) => {
                Some((SubqueryForm::Scalar, false))
            }
            _ => None,
        },
    }
}
