//! Derives sharding key constraints from conditions with =, IN, BETWEEN, comparisons, AND and OR. Only
//! certain constraints are derived.

use crate::analyze::Analysis;
use crate::analyze::block::{AnalyzedExpr, ColumnRef, FromItem, JoinKind};
use crate::analyze::expr_children::{builtin_name, chain_operands, first_identifier};
use crate::analyze::instance::TableInstanceId;
use crate::analyze::key_constraints::{Domain, KeyColumnRef, KeyConstraints, POINTS_MAX};
use crate::analyze::key_expression::{clock_value, decode_call};
use crate::parse::value_source::ValueSource;
use catalog::SameName;
use smallvec::SmallVec;
use sql::ident::is_one_of;
use sql::lexer::{Token, TokenKind};
use sql::parse::{params_before, token_at};
use sqlparser::ast::{BinaryOperator, Expr, Ident, UnaryOperator, Value};
use std::collections::BTreeMap;
use std::ptr;

impl Analysis<'_> {
    /// Derives the constraints of all WHERE, ON and USING clauses.
    pub(super) fn collect_constraints(&mut self, text: &[u8]) {
        let mut out = std::mem::take(&mut self.constraints);
        for block in &self.blocks {
            let mut extractor = ConstraintExtractor {
                analysis: self,
                text,
                columns: BTreeMap::new(),
                filtered: Vec::new(),
                null_is_stored: false,
            };
            for item in &block.from {
                extractor.add_joins(item, &mut out);
            }
            extractor.filtered.clone_from(&block.instances);
            extractor.null_is_stored = !block.from.iter().any(FromItem::has_outer_join);
            extractor.add_conjuncts(&block.conditions, &mut out);
        }
        out.propagate();
        self.constraints = out;
    }

    /// The constrainable column that a reference resolves to, if certain.
    pub(super) fn constraint_column(&self, column: &ColumnRef<'_>) -> Option<KeyColumnRef> {
        let i = column.instance()?;
        let part = self.instances[i].constraint_column(&column.name.last()?.value)?;
        Some((i, part))
    }

    /// The constrainable column that `item` returns as `name`. Servers refuse a name that is ambiguous.
    pub(super) fn joined_column(&self, item: &FromItem<'_>, name: &str) -> Option<KeyColumnRef> {
        let join = match item {
            FromItem::Instance(i) => {
                return Some((*i, self.instances[*i].constraint_column(name)?));
            }
            FromItem::Join(join) => join,
            FromItem::Unknown => return None,
        };
        let of = |side| self.joined_column(side, name);
        let is_common = join.is_natural || join.using.iter().any(|c| c.value.is_name(name));
        match join.kind {
            JoinKind::Right if is_common => of(&join.right),
            _ if is_common => of(&join.left),
            _ => of(&join.left).or_else(|| of(&join.right)),
        }
    }
}

/// Extracts key constraints from the conditions of one block.
struct ConstraintExtractor<'s, 'a> {
    analysis: &'s Analysis<'a>,
    /// The statement's text.
    text: &'s [u8],
    /// The references to constrainable columns, by their [`first_identifier`].
    columns: BTreeMap<*const Ident, KeyColumnRef>,
    /// The instances whose rows the current clause filters.
    filtered: Vec<TableInstanceId>,
    /// No outer join can produce NULLs in the visible columns.
    null_is_stored: bool,
}

impl ConstraintExtractor<'_, '_> {
    fn add_joins(&mut self, item: &FromItem<'_>, out: &mut KeyConstraints) {
        let FromItem::Join(join) = item else { return };
        self.add_joins(&join.left, out);
        self.add_joins(&join.right, out);
        self.filtered = join.filtered_tables();
        self.add_conjuncts(&join.on, out);
        for name in &join.using {
            let of = |side| self.analysis.joined_column(side, &name.value);
            if let Some((left, right)) = of(&join.left).zip(of(&join.right)) {
                self.add_edge(left, right, out);
                self.add_edge(right, left, out);
            }
        }
    }

    fn add_conjuncts(&mut self, conjuncts: &[AnalyzedExpr<'_>], out: &mut KeyConstraints) {
        for conjunct in conjuncts {
            for column in &conjunct.columns {
                let address = column.name.first().map(|name| ptr::from_ref(*name));
                self.columns
                    .extend(address.zip(self.analysis.constraint_column(column)));
            }
            self.term(conjunct.expr, out);
        }
    }

    /// Edges lead from the preserved side to the nullable side; in an inner join, both ways.
    fn add_edge(&self, from: KeyColumnRef, to: KeyColumnRef, out: &mut KeyConstraints) {
        let instances = &self.analysis.instances;
        if self.filtered.contains(&to.0)
            && instances[from.0].is_compatible(from.1, &instances[to.0], to.1)
        {
            out.edges.push((from, to));
        }
    }

    /// Adds the constraints implied by a condition that every relevant row satisfies.
    fn term(&self, expression: &Expr, out: &mut KeyConstraints) {
        match expression {
            Expr::Nested(inner) => self.term(inner, out),
            Expr::BinaryOp { op, .. } if *op == BinaryOperator::And => {
                for conjunct in chain_operands(expression, op) {
                    self.term(conjunct, out);
                }
            }
            Expr::BinaryOp {
                op: BinaryOperator::Or,
                ..
            } => self.or(expression, out),
            Expr::BinaryOp { left, op, right } => {
                self.comparison(left, op, right, out);
                if let Some(flipped) = flip(op) {
                    self.comparison(right, &flipped, left, out);
                }
            }
            Expr::InList {
                expr,
                list,
                negated: false,
            } => self.in_list(expr, list, out),
            Expr::IsNull(expr) if self.null_is_stored => {
                if let Some(c) = self.column(expr)
                    && self.analysis.instances[c.0].is_plain_null(c.1)
                {
                    out.and(c, Domain::Points(vec![ValueSource::Null]));
                }
            }
            Expr::Between {
                expr,
                negated: false,
                low,
                high,
            } => {
                if let Some(c) = self.column(expr)
                    && let (Some(l), Some(h)) = (self.source(low), self.source(high))
                {
                    out.and(c, Domain::Between(Some(l), Some(h)));
                }
            }
            _ => {}
        }
    }

    /// Derives constraints from an OR chain. Every branch must specify whole keys.
    fn or(&self, expr: &Expr, out: &mut KeyConstraints) {
        let mut arms = chain_operands(expr, &BinaryOperator::Or)
            .into_iter()
            .map(|arm| {
                let mut constraints = KeyConstraints::default();
                self.term(arm, &mut constraints);
                constraints.propagate();
                constraints
            });
        let Some(first) = arms.next() else { return };
        let all = arms.fold(first, |a, b| {
            a.or(&b, |i| self.analysis.instances[i].constraint_width())
        });
        out.has_row_list |= all.has_row_list;
        for (i, keys) in all.tuples {
            out.tuples.entry(i).or_insert(keys);
        }
    }

    /// The key column that `e` names, if the condition constrains it. A subquery's condition does not
    /// constrain outer tables: `NOT EXISTS (SELECT 1 FROM u WHERE t.id = 5)` retains all other rows of `t`.
    fn column(&self, e: &Expr) -> Option<KeyColumnRef> {
        self.named(e).filter(|c| self.filtered.contains(&c.0))
    }

    fn named(&self, e: &Expr) -> Option<KeyColumnRef> {
        self.columns
            .get(&ptr::from_ref(first_identifier(e)?))
            .copied()
    }

    fn comparison(&self, left: &Expr, op: &BinaryOperator, right: &Expr, out: &mut KeyConstraints) {
        if let (BinaryOperator::Eq, Expr::Tuple(cs), Expr::Tuple(vs)) = (op, left, right) {
            if cs.len() == vs.len() {
                for (c, v) in cs.iter().zip(vs) {
                    self.comparison(c, op, v, out);
                }
            }
            return;
        }
        if *op == BinaryOperator::Eq
            && let Some((from, to)) = self.named(left).zip(self.named(right))
        {
            return self.add_edge(from, to, out);
        }
        let Some(c) = self.column(left) else {
            return;
        };
        let Some(v) = self.source(right) else { return };
        match op {
            BinaryOperator::Eq if matches!(v, ValueSource::Clock(_)) => {
                out.and(c, Domain::Between(Some(v), Some(v)));
            }
            BinaryOperator::Eq => out.and(c, Domain::Points(vec![v])),
            // A parameter may be NULL, and then matches the rows that an outer join adds.
            BinaryOperator::Spaceship
                if !matches!(v, ValueSource::Literal { .. })
                    && self.analysis.is_on_nullable_side(c.0) => {}
            BinaryOperator::Spaceship if v != ValueSource::Null => {
                out.and(c, Domain::Points(vec![v]));
            }
            BinaryOperator::Gt | BinaryOperator::GtEq => {
                out.and(c, Domain::Between(Some(v), None));
            }
            BinaryOperator::Lt | BinaryOperator::LtEq => {
                out.and(c, Domain::Between(None, Some(v)));
            }
            _ => {}
        }
    }

    fn in_list(&self, expr: &Expr, list: &[Expr], out: &mut KeyConstraints) {
        if list.len() > POINTS_MAX {
            return;
        }
        if let Expr::Tuple(columns) = expr {
            self.in_tuples(columns, list, out);
            return;
        }
        let Some(c) = self.column(expr) else {
            return;
        };
        let values: Option<Vec<_>> = list.iter().map(|v| self.source(v)).collect();
        if let Some(values) = values {
            out.and(c, Domain::Points(values));
        }
    }

    /// Handles `(a, b) IN ((1, 2), ...)`: yields values for each column, and whole keys if the columns cover
    /// the key.
    fn in_tuples(&self, columns: &[Expr], list: &[Expr], out: &mut KeyConstraints) {
        let refs: Vec<_> = columns.iter().map(|c| self.column(c)).collect();
        out.has_row_list = true;
        let mut rows = Vec::new();
        for item in list {
            let Expr::Tuple(values) = item else { return };
            if values.len() != columns.len() {
                return;
            }
            rows.push(values.iter().map(|v| self.source(v)).collect::<Vec<_>>());
        }
        for (i, c) in refs.iter().enumerate() {
            let Some(c) = c else { continue };
            let points: Option<Vec<_>> = rows.iter().map(|r| r[i]).collect();
            if let Some(points) = points {
                out.and(*c, Domain::Points(points));
            }
        }
        let Some(instance) = refs.iter().flatten().next().map(|c| c.0) else {
            return;
        };
        let width = self.analysis.instances[instance].constraint_width();
        let mut keys = Vec::new();
        for row in &rows {
            let mut key: SmallVec<[ValueSource; 2]> = SmallVec::new();
            for k in 0..width {
                let at = refs.iter().position(|c| *c == Some((instance, k)));
                let Some(Some(v)) = at.map(|i| row[i]) else {
                    return;
                };
                key.push(v);
            }
            keys.push(key);
        }
        out.tuples.entry(instance).or_insert(keys);
    }

    fn source(&self, e: &Expr) -> Option<ValueSource> {
        let tokens = self.analysis.tokens;
        source(tokens, e)
            .or_else(|| decode_call(self.text, tokens, e).map(ValueSource::Decoded))
            .or_else(|| clock_value(tokens, e, source).map(ValueSource::Clock))
    }
}

/// The source of a literal, a parameter, NULL or DATABASE(); `None` for other expressions.
pub(crate) fn source(tokens: &[Token], expression: &Expr) -> Option<ValueSource> {
    match expression {
        Expr::Nested(inner) => source(tokens, inner),
        Expr::UnaryOp {
            op: UnaryOperator::Minus,
            expr,
        } => match source(tokens, expr)? {
            ValueSource::Literal {
                token,
                negated: false,
            } => {
                let kind = tokens.get(token as usize)?.kind;
                let number = matches!(kind, TokenKind::Int | TokenKind::Decimal);
                number.then_some(ValueSource::Literal {
                    token,
                    negated: true,
                })
            }
            _ => None,
        },
        Expr::Function(f) => is_one_of(&builtin_name(f)?.value, &["DATABASE", "SCHEMA"])
            .then_some(ValueSource::Database),
        Expr::Value(v) => {
            let token = token_at(tokens, v.span)?;
            match &v.value {
                Value::Null => Some(ValueSource::Null),
                Value::Placeholder(_) => params_before(v.span).map(ValueSource::Param),
                Value::Boolean(_) => None,
                _ if tokens.get(token as usize)?.is_literal() => Some(ValueSource::Literal {
                    token,
                    negated: false,
                }),
                _ => None,
            }
        }
        _ => None,
    }
}

/// The equivalent operator for swapped operands.
fn flip(op: &BinaryOperator) -> Option<BinaryOperator> {
    Some(match op {
        BinaryOperator::Eq => BinaryOperator::Eq,
        BinaryOperator::Spaceship => BinaryOperator::Spaceship,
        BinaryOperator::Lt => BinaryOperator::Gt,
        BinaryOperator::LtEq => BinaryOperator::GtEq,
        BinaryOperator::Gt => BinaryOperator::Lt,
        BinaryOperator::GtEq => BinaryOperator::LtEq,
        _ => return None,
    })
}
