//! Derives single-table predicates from a disjunction over several tables: `(a.x = 1 AND b.y = 2) OR (a.x = 3
//! AND b.y = 4)` implies `a.x = 1 OR a.x = 3`. A comparison in WHERE also filters the nullable side of an
//! outer join, because it rejects the NULLs that replace the filtered rows.

use crate::analyze::Analysis;
use crate::analyze::block::{AnalyzedExpr, Binding};
use crate::analyze::expr_children::chain_operands;
use crate::analyze::instance::TableInstanceId;
use crate::analyze::predicate_pushdown::PushdownPredicate;
use sql::TokenRange;
use sql::outline::Outline;
use sqlparser::ast::{BinaryOperator, Expr};

/// A disjunction of conjunctions that every needed row of a table satisfies.
pub(crate) type ImpliedPredicate = Vec<Vec<PushdownPredicate>>;

impl<'a> Analysis<'a> {
    /// The predicates on an instance that follow from conditions that cannot be pushed down themselves.
    pub(crate) fn implied_predicates(&self, id: TableInstanceId) -> Vec<ImpliedPredicate> {
        // A full-text search is evaluated on the shards only if its whole condition is.
        let outline = self.outline.as_ref();
        if outline.is_none_or(|o| (0..o.whole().end).any(|at| o.is_word(at, &["AGAINST"]))) {
            return Vec::new();
        }
        let conditions = self.filter_conditions(id).expressions.into_iter();
        let of_several = conditions.filter(|c| c.instances.len() > 1 && c.queries.is_empty());
        let in_where = self.blocks[self.instances[id].block].conditions.iter();
        let after_outer_join =
            in_where.filter(|c| rejects_nulls(c, id) && self.is_on_nullable_side(id));
        of_several
            .chain(after_outer_join)
            .filter_map(|c| self.implied_by(c, id))
            .collect()
    }

    fn implied_by(
        &self,
        condition: &AnalyzedExpr<'a>,
        id: TableInstanceId,
    ) -> Option<ImpliedPredicate> {
        let outline = self.outline.as_ref()?;
        let arms = split(
            outline,
            condition.expr,
            condition.tokens?,
            &BinaryOperator::Or,
        )?;
        let of_arm = |(arm, tokens)| {
            let conjuncts = split(outline, arm, tokens, &BinaryOperator::And)?.into_iter();
            let own =
                Vec::from_iter(conjuncts.filter_map(|(part, tokens)| {
                    self.typed_predicate(id, condition, part, tokens)
                }));
            (!own.is_empty()).then_some(own)
        };
        arms.into_iter().map(of_arm).collect()
    }
}

/// True if `condition` compares a column of instance `id`, and so is not true where that column is NULL.
pub(crate) fn rejects_nulls(condition: &AnalyzedExpr<'_>, id: TableInstanceId) -> bool {
    use BinaryOperator::{Eq, Gt, GtEq, Lt, LtEq, NotEq};
    let is_own = |operand: &Expr| {
        let first = match operand {
            Expr::Identifier(name) => Some(name),
            Expr::CompoundIdentifier(parts) => parts.first(),
            _ => None,
        };
        let mut own = condition
            .columns
            .iter()
            .filter(|c| c.binding == Binding::Instance(id));
        own.any(|c| {
            c.name
                .first()
                .zip(first)
                .is_some_and(|(a, b)| a.span == b.span)
        })
    };
    // `ALL` of an empty subquery is true even for NULL.
    condition.queries.is_empty()
        && match condition.expr {
            Expr::BinaryOp {
                left,
                op: Eq | NotEq | Lt | LtEq | Gt | GtEq,
                right,
            } => is_own(left) || is_own(right),
            Expr::InList { expr, .. } | Expr::Between { expr, .. } | Expr::Like { expr, .. } => {
                is_own(expr)
            }
            _ => false,
        }
}

/// The operands of a chain of `operator`, without parentheses; `None` if the tokens and the AST disagree.
fn split<'e>(
    outline: &Outline<'_>,
    mut expr: &'e Expr,
    mut tokens: TokenRange,
    operator: &BinaryOperator,
) -> Option<Vec<(&'e Expr, TokenRange)>> {
    while let Expr::Nested(inner) = expr {
        expr = inner;
        tokens = outline.strip_parentheses(tokens)?;
    }
    let operands = chain_operands(expr, operator);
    let ranges = match operator {
        BinaryOperator::Or => outline.disjuncts(tokens),
        _ => outline.conjuncts(tokens),
    };
    (ranges.len() == operands.len()).then(|| operands.into_iter().zip(ranges).collect())
}
