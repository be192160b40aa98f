//! Derives single-table predicates from a disjunction over several tables: `(a.x = 1 AND b.y = 2) OR (a.x = 3
//! AND b.y = 4)` implies `a.x = 1 OR a.x = 3`.

use crate::analyze::Analysis;
use crate::analyze::block::AnalyzedExpr;
use crate::analyze::expr_children::chain_operands;
use crate::analyze::instance::TableInstanceId;
use crate::analyze::predicate_pushdown::PushdownPredicate;
use sql::TokenRange;
use sql::outline::Outline;
use sqlparser::ast::{BinaryOperator, Expr};

/// A disjunction of conjunctions that every needed row of a table satisfies.
pub(crate) type ImpliedPredicate = Vec<Vec<PushdownPredicate>>;

impl<'a> Analysis<'a> {
    /// The predicates on an instance that follow from conditions on several tables.
    pub(crate) fn implied_predicates(&self, i: TableInstanceId) -> Vec<ImpliedPredicate> {
        // A full-text search is evaluated on the shards only if its whole condition is.
        let outline = self.outline.as_ref();
        if outline.is_none_or(|o| (0..o.whole().end).any(|at| o.is_word(at, &["AGAINST"]))) {
            return Vec::new();
        }
        let conditions = self.filter_conditions(i).expressions.into_iter();
        let of_several = conditions.filter(|c| c.instances.len() > 1 && c.queries.is_empty());
        of_several.filter_map(|c| self.implied_by(c, i)).collect()
    }

    fn implied_by(
        &self,
        condition: &AnalyzedExpr<'a>,
        i: TableInstanceId,
    ) -> Option<ImpliedPredicate> {
        let outline = self.outline.as_ref()?;
        let arms = split(
            outline,
            (condition.expr, condition.tokens?),
            &BinaryOperator::Or,
        )?;
        let of_arm = |arm| {
            let conjuncts = split(outline, arm, &BinaryOperator::And)?.into_iter();
            let own = Vec::from_iter(
                conjuncts.filter_map(|part| self.typed_predicate(i, condition, part)),
            );
            (!own.is_empty()).then_some(own)
        };
        arms.into_iter().map(of_arm).collect()
    }
}

/// The operands of a chain of `operator`, without parentheses; `None` if the tokens and the AST disagree.
fn split<'e>(
    outline: &Outline<'_>,
    (mut expr, mut tokens): (&'e Expr, TokenRange),
    operator: &BinaryOperator,
) -> Option<Vec<(&'e Expr, TokenRange)>> {
    while let Expr::Nested(inner) = expr {
        (expr, tokens) = (inner, outline.strip_parentheses(tokens)?);
    }
    let operands = chain_operands(expr, operator);
    let ranges = match operator {
        BinaryOperator::Or => outline.disjuncts(tokens),
        _ => outline.conjuncts(tokens),
    };
    (ranges.len() == operands.len()).then(|| operands.into_iter().zip(ranges).collect())
}
