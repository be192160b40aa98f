//! Phase 2: analyzes a statement's queries and query blocks, the tables they use, the constraints on
//! sharding keys, and whether the results of several shards can be concatenated.
//!
//! One analysis serves all planning for the statement. Syntax that the parser is known to misparse yields no
//! key constraints; unsupported syntax yields a refusal.

pub mod block;
mod builder;
pub mod calls;
mod colocation;
pub mod column_origin;
pub mod comparison;
pub(crate) mod condition;
pub(crate) mod context;
pub mod create_select;
mod derived_keys;
pub mod distinct_pushdown;
pub mod dml;
mod dml_cte;
mod expr_builder;
pub(crate) mod expr_children;
pub mod expr_properties;
mod from;
pub(crate) mod implied_predicates;
pub mod information_schema;
pub mod instance;
pub mod key_constraints;
mod key_expression;
pub mod leading_table;
pub mod limit_pushdown;
mod mixed_types;
mod name_resolution;
pub(crate) mod partition_keys;
pub mod predicate_pushdown;
pub mod privileges;
pub mod program;
pub mod read_dependencies;
mod relation;
pub mod routine;
pub mod scope;
mod select_list_and_dml;
pub mod semi_join;
pub mod shard_local;
pub mod stored_code;
pub mod stored_function;
mod subquery;
pub(crate) mod subquery_join;
pub mod system_tables;
pub mod table_references;
pub mod trigger;
pub mod unknown_call;
pub mod views;
mod windows;

use self::context::PlanContext;
use crate::Refusal;
use crate::analyze::block::{AnalyzedExpr, Block, Body, Query, QueryId, QueryPosition};
use crate::analyze::builder::Builder;
use crate::analyze::calls::Call;
use crate::analyze::instance::{TableInstance, TableInstanceId};
use crate::analyze::key_constraints::KeyConstraints;
use crate::analyze::shard_local::ShardLocal;
use catalog::{Placement, TableId};
use errors::{Obstacle, ReadError};
use sql::lexer::Token;
use sql::outline::Outline;
use sql::parse::{ParseHazard, Parsed};
use sqlparser::ast::OnInsert;
use sqlparser::ast::{
    Distinct, Expr, GroupByExpr, SetExpr, Statement, TableObject, visit_expressions,
    visit_relations,
};
use std::ops::ControlFlow;

/// The result of analyzing one statement.
#[derive(Debug, Default)]
pub struct Analysis<'a> {
    /// The tokens that were parsed.
    pub tokens: &'a [Token],
    /// The parenthesis structure of the tokens, used to locate clauses; `None` if parentheses are unbalanced.
    pub outline: Option<Outline<'a>>,
    /// All queries. The first is the statement itself, unless that is an UPDATE or DELETE.
    pub queries: Vec<Query<'a>>,
    /// All query blocks.
    pub blocks: Vec<Block<'a>>,
    /// All table instances in text order; a block's tables precede those of its subqueries.
    pub instances: Vec<TableInstance>,
    /// All function calls, including those in subqueries.
    pub calls: Vec<Call>,
    /// The constraints on sharding keys.
    pub constraints: KeyConstraints,
    /// A construct that the parser may have misparsed. If set, `constraints` is empty.
    pub doubt: Option<ParseHazard>,
    /// The statement uses a table of a system schema.
    pub system: bool,
    /// Every construct was analyzed. Tables that are missing from the catalog do not clear this flag.
    pub is_understood: bool,
    /// An expression contains unrecognized syntax.
    pub has_unknown_syntax: bool,
    /// The reason why the statement cannot be executed at all.
    pub refusal: Option<Refusal>,
    /// The reason why the results of several shards cannot be concatenated, if any.
    pub obstacle: Option<Obstacle>,
    /// An obstacle other than ORDER BY, grouping and similar clauses prevents the shards from executing the
    /// statement independently.
    pub needs_gather: bool,
    /// Set if each shard can compute its own rows despite subqueries, windows or derived tables.
    pub shard_local: Option<ShardLocal>,
    /// The tables that count as present on every shard while a broadcast join is planned.
    broadcast: Vec<TableId>,
}

impl<'a> Analysis<'a> {
    /// Analyzes a parsed statement. `tokens` must be the tokens that were parsed.
    pub fn of(
        ctx: PlanContext<'a>,
        text: &'a [u8],
        tokens: &'a [Token],
        parsed: &'a Parsed,
    ) -> Self {
        let empty = Self {
            tokens,
            doubt: parsed.hazard,
            is_understood: true,
            ..Self::default()
        };
        let mut builder = Builder::new(ctx, text, empty);
        builder.statement(&parsed.ast);
        builder.check_complete(&parsed.ast);
        let mut out = builder.out;
        out.outline = builder.outline;
        let mut aliases = out
            .blocks
            .iter()
            .flat_map(|b| &b.items)
            .filter_map(|i| i.alias);
        if aliases.any(|a| {
            a.value
                .starts_with(|c: char| c.is_whitespace() || c.is_control())
        }) {
            out.doubt = out.doubt.or(Some(ParseHazard::Alias));
        }
        out.resolve();
        if out.doubt.is_none() {
            out.trace_derived_keys();
            out.collect_constraints(text);
        }
        out
    }

    /// True if the whole statement was analyzed reliably and nothing in it depends on the number of rows that
    /// a server examines.
    pub(crate) fn is_exactly_analyzed(&self) -> bool {
        let counts = |c: &Call| c.function.is_some_and(|f| f.effects.counter);
        self.is_understood && self.doubt.is_none() && !self.calls.iter().any(counts)
    }

    /// The block of a query that is a single SELECT.
    pub(crate) fn block_of(&self, query: QueryId) -> Option<&Block<'a>> {
        match self.queries.get(query)?.body {
            Body::Block(b) => self.blocks.get(b),
            _ => None,
        }
    }

    /// The queries that enclose a block, innermost first.
    pub(crate) fn enclosing_queries(&self, block: &Block<'_>) -> impl Iterator<Item = QueryId> {
        std::iter::successors(block.query, |q| match self.queries[*q].position {
            QueryPosition::Statement => None,
            QueryPosition::With(parent) | QueryPosition::Operand(parent) => Some(parent),
            QueryPosition::From(i) => self.blocks[self.instances[i].block].query,
            QueryPosition::Expression(block) => self.blocks[block?].query,
        })
    }

    /// True for a block at any depth in a derived table or CTE.
    pub(crate) fn is_in_derived_table(&self, block: &Block<'_>) -> bool {
        self.enclosing_queries(block)
            .map(|q| self.queries[q].position)
            .any(|p| matches!(p, QueryPosition::From(_) | QueryPosition::With(_)))
    }

    /// The calls of an expression, outside its subqueries.
    pub(crate) fn calls_of(&self, expression: &AnalyzedExpr<'_>) -> impl Iterator<Item = &Call> {
        expression.calls.iter().map(|c| &self.calls[*c])
    }

    /// The references to a catalog table.
    pub(crate) fn instances_of(&self, table: TableId) -> Vec<TableInstanceId> {
        let is_use = |i: &usize| self.instances[*i].table().is_some_and(|t| t.id == table);
        (0..self.instances.len()).filter(is_use).collect()
    }

    /// Records why the shards cannot execute the statement independently. The first reason is retained.
    pub(crate) fn record_obstacle(&mut self, obstacle: Obstacle) {
        self.needs_gather |= !matches!(obstacle, Obstacle::Clause { .. } | Obstacle::Aggregate);
        self.obstacle.get_or_insert(obstacle);
    }

    /// The number of sharding key columns of an instance's table; 0 if the table is not sharded.
    pub(crate) fn key_width(&self, i: TableInstanceId) -> usize {
        let sharding = self.instances.get(i).and_then(TableInstance::sharding);
        sharding.map_or(0, |s| s.key.len())
    }

    /// The instances of sharded tables.
    pub fn sharded(&self) -> Vec<TableInstanceId> {
        (0..self.instances.len())
            .filter(|i| self.key_width(*i) > 0)
            .collect()
    }

    /// True if the placement of any table satisfies `wanted`.
    pub(crate) fn any_placement(&self, wanted: impl Fn(&Placement) -> bool) -> bool {
        self.instances
            .iter()
            .filter_map(TableInstance::placement)
            .any(wanted)
    }

    /// Records clauses and calls that prevent concatenating the results of several shards.
    pub(crate) fn check_shape(&mut self) {
        let clause = self.queries.first().and_then(|q| merging_clause(q.ast));
        if let Some(clause) = clause {
            self.record_obstacle(Obstacle::Clause { clause });
        }
        self.check_calls();
    }

    /// Records function calls that the shards cannot evaluate independently.
    pub(crate) fn check_calls(&mut self) {
        if let Some(obstacle) = calls::obstacle(&self.calls) {
            self.record_obstacle(obstacle);
        }
        if self.has_unknown_syntax {
            self.record_obstacle(Obstacle::AmbiguousSyntax);
        }
        if let Some(function) = self.random_in_derived_table() {
            self.record_obstacle(Obstacle::Counter { function });
        }
    }

    /// The name of a random function such as RAND() in a derived table or CTE, whose rows must be the same
    /// throughout the statement.
    fn random_in_derived_table(&self) -> Option<String> {
        let is_random = |c: &&Call| c.function.is_some_and(|f| f.effects.random);
        if !self.calls.iter().any(|c| is_random(&c)) {
            return None;
        }
        let blocks = self.blocks.iter().filter(|b| self.is_in_derived_table(b));
        let tails = blocks.clone().filter_map(|b| b.query);
        let tails = tails.flat_map(|q| self.queries[q].expressions());
        let expressions = blocks.flat_map(|b| b.expressions()).chain(tails);
        let mut calls = expressions.flat_map(|p| self.calls_of(p));
        calls.find(is_random).map(|c| c.name.clone())
    }
}

impl<'a> Builder<'a> {
    fn statement(&mut self, ast: &'a Statement) {
        let whole = self.outline.as_ref().map(Outline::whole);
        match ast {
            Statement::Query(q) if self.dml_with_cte(q) => {}
            Statement::Query(q) => {
                self.query(q, block::QueryPosition::Statement, None, whole);
            }
            Statement::Update(u) => self.update(u),
            Statement::Delete(d) => self.delete(d),
            // The source of an INSERT may be a query.
            Statement::Insert(i) => {
                let is_name = matches!(i.table, TableObject::TableName(_));
                self.relations_seen += usize::from(is_name);
                if let Some(q) = &i.source {
                    let tokens = self.locate_inserted(q);
                    self.query(q, block::QueryPosition::Statement, None, tokens);
                }
                self.accept_calls_on_duplicate(i.on.as_ref());
            }
            _ => self.unsupported("this kind of statement"),
        }
    }

    /// Counts the calls of ON DUPLICATE KEY UPDATE as seen if they depend only on the duplicate and the new
    /// row.
    fn accept_calls_on_duplicate(&mut self, clause: Option<&OnInsert>) {
        let Some(OnInsert::DuplicateKeyUpdate(assignments)) = clause else {
            return;
        };
        // The analysis does not enter the clause's subqueries either.
        let is_subquery = |expr: &Expr| match expr {
            Expr::Subquery(_) | Expr::InSubquery { .. } | Expr::Exists { .. } => {
                ControlFlow::Break(())
            }
            _ => ControlFlow::Continue(()),
        };
        if visit_expressions(assignments, is_subquery).is_break() {
            return;
        }
        let _ = visit_expressions(assignments, |expr| {
            if let Expr::Function(function) = expr {
                let call = Call::of(function, self.ctx, self.tokens, None);
                self.functions_seen += usize::from(call.is_row_function_of_upsert());
            }
            ControlFlow::<()>::Continue(())
        });
    }

    /// Verifies that the analysis visited every table reference and function call of the AST.
    fn check_complete(&mut self, ast: &Statement) {
        let mut relations = 0;
        let _ = visit_relations(ast, |_| {
            relations += 1;
            ControlFlow::<()>::Continue(())
        });
        if relations != self.relations_seen {
            self.out.is_understood = false;
            self.refuse(ReadError::UnresolvedTables.into());
        }
        let mut functions = 0;
        let _ = visit_expressions(ast, |e| {
            functions += usize::from(matches!(e, Expr::Function(_)));
            ControlFlow::<()>::Continue(())
        });
        self.out.has_unknown_syntax |= functions != self.functions_seen;
    }
}

/// The first clause that requires merging the rows of several shards; `None` if they can be concatenated.
pub(crate) fn merging_clause(query: &sqlparser::ast::Query) -> Option<&'static str> {
    let SetExpr::Select(s) = query.body.as_ref() else {
        return Some("UNION, EXCEPT or INTERSECT");
    };
    if query.with.is_some() {
        return Some("WITH");
    }
    if query.order_by.is_some() {
        return Some("ORDER BY");
    }
    if query.limit_clause.is_some() || query.fetch.is_some() {
        return Some("LIMIT");
    }
    if matches!(&s.distinct, Some(d) if *d != Distinct::All) {
        return Some("DISTINCT");
    }
    let plain =
        matches!(&s.group_by, GroupByExpr::Expressions(e, m) if e.is_empty() && m.is_empty());
    if !plain {
        return Some("GROUP BY");
    }
    if s.having.is_some() {
        return Some("HAVING");
    }
    s.into.is_some().then_some("INTO")
}
