//! Analyzes expressions: their column references, calls, subqueries and token ranges.

use crate::analyze::block::{AnalyzedExpr, Binding, ColumnRef, OrderItem, QueryPosition};
use crate::analyze::builder::Builder;
use crate::analyze::calls::Call;
use crate::analyze::expr_children::{Part, boolean_searches, chain_operands, parts};
use crate::analyze::scope::parts as names_of;
use sql::parse::token_at;
use sql::{TokenRange, budget};
use sqlparser::ast::*;
use sqlparser::tokenizer::Span;

impl<'a> Builder<'a> {
    /// Analyzes an expression and its subqueries.
    pub(super) fn expression(
        &mut self,
        expr: &'a Expr,
        tokens: Option<TokenRange>,
    ) -> AnalyzedExpr<'a> {
        self.expression_except(expr, tokens, &[])
    }

    /// Analyzes a conjunct of a condition, whose value only filters rows.
    fn predicate(&mut self, expr: &'a Expr, tokens: Option<TokenRange>) -> AnalyzedExpr<'a> {
        let searches = boolean_searches(expr);
        self.expression_except(expr, tokens, &searches)
    }

    fn expression_except(
        &mut self,
        expr: &'a Expr,
        tokens: Option<TokenRange>,
        harmless: &[&Expr],
    ) -> AnalyzedExpr<'a> {
        let mut expression = AnalyzedExpr {
            expr,
            tokens: None,
            columns: Vec::new(),
            calls: Vec::new(),
            queries: Vec::new(),
            reads_variables: false,
            is_unrecognized: false,
            instances: Vec::new(),
            has_unresolved: false,
            item: None,
        };
        let mut values = Vec::new();
        let mut todo = vec![Part::Expr(expr)];
        while let Some(part) = todo.pop() {
            match part {
                Part::Query(q) => {
                    let position = QueryPosition::Expression(self.block);
                    let tokens = self.locate(q);
                    let id = self.query(q, position, self.block, tokens);
                    expression.queries.push(id);
                }
                Part::Expr(e) => {
                    if let Expr::Value(v) = e {
                        values.push(v.span);
                    }
                    self.leaf(e, &mut expression, harmless);
                    let at = todo.len();
                    expression.is_unrecognized |= !parts(e, &mut todo);
                    todo[at..].reverse();
                }
            }
        }
        self.out.has_unknown_syntax |= expression.is_unrecognized;
        let names = expression
            .columns
            .iter()
            .flat_map(|c| &c.name)
            .map(|i| i.span);
        let spans = names.chain(values);
        expression.tokens = tokens.filter(|t| !t.is_empty() && self.covers(*t, spans));
        expression
    }

    fn leaf(&mut self, expr: &'a Expr, expression: &mut AnalyzedExpr<'a>, harmless: &[&Expr]) {
        match expr {
            Expr::Identifier(i) => self.column(vec![i], expression),
            Expr::CompoundIdentifier(parts) => self.column(parts.iter().collect(), expression),
            Expr::Function(f) => {
                self.functions_seen += 1;
                let call = Call::of(f, self.ctx, self.tokens, self.outline.as_ref());
                expression.calls.push(self.out.calls.len());
                self.out.calls.push(call);
            }
            Expr::MatchAgainst { columns, .. } => {
                if !harmless.iter().any(|h| std::ptr::eq(*h, expr)) {
                    expression.calls.push(self.out.calls.len());
                    self.out.calls.push(Call::full_text());
                }
                for name in columns.iter().filter_map(names_of) {
                    self.column(name, expression);
                }
            }
            _ => {}
        }
    }

    fn column(&self, name: Vec<&'a Ident>, expression: &mut AnalyzedExpr<'a>) {
        let is_variable = |i: &&Ident| i.quote_style.is_none() && i.value.starts_with('@');
        if name.iter().any(is_variable) {
            expression.reads_variables = true;
            return;
        }
        let at = |i: Option<&&Ident>| token_at(self.tokens, i?.span);
        let ends = at(name.first()).zip(at(name.last()));
        expression.columns.push(ColumnRef {
            name,
            tokens: ends.map(|(first, last)| TokenRange::new(first, last + 1)),
            binding: Binding::Unknown,
        });
    }

    /// True if the token range covers all spans that the parser reports, so that tokenizer and parser agree.
    fn covers(&self, tokens: TokenRange, mut ranges: impl Iterator<Item = Span>) -> bool {
        let bytes = tokens.bytes(self.tokens);
        let first = bytes.start as u64 + 1;
        let last = bytes.end as u64 + 1;
        ranges.all(|p| p.start.column >= first && p.end.column <= last)
    }

    /// Analyzes each conjunct of a condition.
    pub(super) fn condition(
        &mut self,
        expr: Option<&'a Expr>,
        tokens: Option<TokenRange>,
    ) -> Vec<AnalyzedExpr<'a>> {
        let mut conjuncts = Vec::new();
        if let Some(expr) = expr {
            self.split_conjuncts(expr, tokens, &mut conjuncts);
        }
        conjuncts
            .into_iter()
            .map(|(e, t)| self.predicate(e, t))
            .collect()
    }

    /// Splits a condition into conjuncts, in both the AST and the tokens.
    fn split_conjuncts(
        &self,
        expr: &'a Expr,
        tokens: Option<TokenRange>,
        out: &mut Vec<(&'a Expr, Option<TokenRange>)>,
    ) {
        let chain = chain_operands(expr, &BinaryOperator::And);
        let outline = self.outline.as_ref();
        let ranges = outline.zip(tokens).map(|(o, t)| match chain.len() {
            1 => vec![t],
            _ => o.conjuncts(t),
        });
        let ranges = ranges.filter(|p| p.len() == chain.len());
        for (i, e) in chain.into_iter().enumerate() {
            let range = ranges.as_ref().map(|p| p[i]);
            match e {
                Expr::Nested(inner) => {
                    let inside = outline.zip(range).and_then(|(o, t)| o.strip_parentheses(t));
                    self.split_conjuncts(inner, inside, out);
                }
                _ => out.push((e, range)),
            }
        }
    }

    /// The token ranges of a list's items, if the tokens and the AST agree on their number.
    pub(super) fn ranges(
        &self,
        content: Option<TokenRange>,
        count: usize,
    ) -> Vec<Option<TokenRange>> {
        // Planning may compare each item of a list with the others.
        budget::spend(count * count / 2);
        let found = self.outline.as_ref().zip(content).map(|(o, t)| o.list(t));
        match found {
            Some(list) if list.len() == count => list.into_iter().map(Some).collect(),
            _ => vec![None; count],
        }
    }

    /// Analyzes a list of expressions.
    pub(super) fn list(
        &mut self,
        list: &'a [Expr],
        content: Option<TokenRange>,
    ) -> Vec<AnalyzedExpr<'a>> {
        let ranges = self.ranges(content, list.len());
        list.iter()
            .zip(ranges)
            .map(|(e, t)| self.expression(e, t))
            .collect()
    }

    /// Analyzes the items of ORDER BY.
    pub(super) fn order(
        &mut self,
        list: &'a [OrderByExpr],
        content: Option<TokenRange>,
    ) -> Vec<OrderItem<'a>> {
        let ranges = self.ranges(content, list.len());
        let items = list.iter().zip(ranges);
        items
            .map(|(o, tokens)| {
                let is_unsupported = o.with_fill.is_some()
                    || o.options.nulls_first.is_some()
                    || matches!(o.options.sort, Some(OrderBySort::Using(_)));
                if is_unsupported {
                    self.unsupported("this kind of ORDER BY");
                }
                let mut value = tokens;
                if let (Some(t), Some(outline)) = (&mut value, &self.outline)
                    && outline.is_word(t.end.saturating_sub(1), &["ASC", "DESC"])
                {
                    t.end -= 1;
                }
                OrderItem {
                    value: self.expression(&o.expr, value),
                    is_descending: matches!(o.options.sort, Some(OrderBySort::Desc)),
                    tokens,
                }
            })
            .collect()
    }

    /// The token range of a subquery, inside its parentheses.
    pub(super) fn locate(&self, query: &Query) -> Option<TokenRange> {
        let outline = self.outline.as_ref()?;
        let (first, parentheses) = self.first_token(query)?;
        let start = first.checked_sub(parentheses)?;
        let range = outline.inside(start.checked_sub(1)?)?;
        let opens = |at| outline.is_op(at, sql::Op::LParen);
        (start..first).all(opens).then_some(range)
    }

    /// The token range of an INSERT's query, from its first keyword up to ON DUPLICATE KEY or RETURNING.
    pub(super) fn locate_inserted(&self, q: &Query) -> Option<TokenRange> {
        let (first, parentheses) = self.first_token(q)?;
        let outline = self.outline.as_ref()?;
        let start = first.checked_sub(parentheses)?;
        Some(outline.insert_source(TokenRange::new(start, outline.whole().end)))
    }

    /// The index of a query's first keyword, and the number of its own parentheses that precede it.
    fn first_token(&self, query: &Query) -> Option<(u32, u32)> {
        if let Some(with) = &query.with {
            return Some((token_at(self.tokens, with.with_token.0.span)?, 0));
        }
        let mut body = query.body.as_ref();
        loop {
            match body {
                SetExpr::Select(s) => {
                    return Some((token_at(self.tokens, s.select_token.0.span)?, 0));
                }
                SetExpr::SetOperation { left, .. } => body = left,
                SetExpr::Query(q) => {
                    let (first, parentheses) = self.first_token(q)?;
                    return Some((first, parentheses + 1));
                }
                _ => return None,
            }
        }
    }
}
