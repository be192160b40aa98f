//! Builds queries and query blocks from the parser's AST.

use crate::Refusal;
use crate::analyze::Analysis;
use crate::analyze::block::*;
use crate::analyze::context::PlanContext;
use crate::analyze::expr_children::{Part, window_parts};
use crate::analyze::from::FromRanges;
use crate::analyze::instance::TableInstanceId;
use errors::ReadError;
use sql::outline::{Clause, ClauseGrammar, Outline, SelectClauses, TailClauses};
use sql::parse::token_at;
use sql::{Token, TokenRange, budget};
use sqlparser::ast::{self, Expr, GroupByExpr, LimitClause, OrderByKind, SetExpr, TableFactor};

/// Builds the analysis of one statement.
pub(super) struct Builder<'a> {
    pub out: Analysis<'a>,
    pub ctx: PlanContext<'a>,
    pub text: &'a [u8],
    pub tokens: &'a [Token],
    /// `None` if parentheses are unbalanced; no token ranges are known then.
    pub outline: Option<Outline<'a>>,
    /// The token index of the UPDATE or DELETE keyword.
    pub verb: u32,
    /// The current block, in which names are resolved.
    pub block: Option<BlockId>,
    /// The enclosing queries, outermost first.
    pub queries: Vec<QueryId>,
    /// The number of enclosing blocks.
    pub depth: usize,
    /// The token ranges of the tables and conditions of the current FROM clause, in order.
    pub ranges: FromRanges,
    /// The first table of the current FROM item, or of its innermost parentheses.
    pub first_of_item: TableInstanceId,
    /// The derived tables of the current FROM clause.
    pub derived: Vec<(TableInstanceId, &'a TableFactor)>,
    /// The number of table references and function calls analyzed so far.
    pub relations_seen: usize,
    pub functions_seen: usize,
}

impl<'a> Builder<'a> {
    /// Creates a builder that has analyzed nothing yet.
    pub(super) fn new(ctx: PlanContext<'a>, text: &'a [u8], out: Analysis<'a>) -> Self {
        Self {
            ctx,
            text,
            tokens: out.tokens,
            outline: Outline::new(text, out.tokens),
            out,
            verb: 0,
            block: None,
            queries: Vec::new(),
            depth: 0,
            ranges: FromRanges::default(),
            first_of_item: 0,
            derived: Vec::new(),
            relations_seen: 0,
            functions_seen: 0,
        }
    }

    pub(super) fn refuse(&mut self, r: Refusal) {
        self.out.refusal.get_or_insert(r);
    }

    /// Refuses the statement because of an unsupported construct.
    pub(super) fn unsupported(&mut self, what: &'static str) {
        self.out.is_understood = false;
        self.refuse(ReadError::UnsupportedConstruct { what }.into());
    }

    /// Analyzes a query at the given position, nested in the given outer block.
    pub(super) fn query(
        &mut self,
        query: &'a ast::Query,
        position: QueryPosition,
        outer_block: Option<BlockId>,
        tokens: Option<TokenRange>,
    ) -> QueryId {
        let id = self.enter(query, position, tokens);
        let outside = std::mem::replace(&mut self.block, outer_block);
        if let Some(with) = &query.with {
            self.with(id, with, outer_block);
        }
        let mut at = self.body_start(query, tokens);
        let end = tokens.map_or(0, |t| t.end);
        let body = self.body(&query.body, id, &mut at, end);
        // ORDER BY and LIMIT of a single SELECT can reference its tables.
        self.block = match body {
            Body::Block(b) => Some(b),
            _ => outer_block,
        };
        self.out.queries[id].body = body;
        let rest = at.map(|at| TokenRange::new(at, end));
        if let (Some(rest), Some(outline)) = (rest, &self.outline) {
            self.out.queries[id].clauses = outline.tail(rest, ClauseGrammar::Query);
        }
        self.tail(id, query);
        self.block = outside;
        self.queries.pop();
        id
    }

    /// Adds an empty query and makes it the innermost enclosing query.
    pub(super) fn enter(
        &mut self,
        query: &'a ast::Query,
        position: QueryPosition,
        tokens: Option<TokenRange>,
    ) -> QueryId {
        let id = self.out.queries.len();
        // Name resolution compares each query with the others.
        budget::spend(4 * self.out.queries.len());
        self.out.queries.push(Query {
            ast: query,
            position,
            ctes: Vec::new(),
            body: Body::Unknown,
            order_by: Vec::new(),
            limit: None,
            offset: None,
            tokens,
            clauses: TailClauses::default(),
            outer: Vec::new(),
            has_unresolved: false,
        });
        self.queries.push(id);
        id
    }

    /// The token index at which a query's body starts, after its WITH clause.
    pub(super) fn body_start(&self, query: &ast::Query, tokens: Option<TokenRange>) -> Option<u32> {
        let start = tokens?.start;
        match query.with.as_ref().map(|w| w.cte_tables.last()) {
            None => Some(start),
            Some(last) => Some(token_at(self.tokens, last?.closing_paren_token.0.span)? + 1),
        }
    }

    pub(super) fn with(&mut self, id: QueryId, with: &'a ast::With, outer_block: Option<BlockId>) {
        if with.recursive {
            self.check_recursive(with);
        }
        self.out.queries[id].ctes = with
            .cte_tables
            .iter()
            .map(|c| Cte {
                alias: &c.alias,
                query: None,
                // Without RECURSIVE, the name of a later CTE refers to a table.
                is_visible: with.recursive,
            })
            .collect();
        for (i, cte) in with.cte_tables.iter().enumerate() {
            let tokens = self.outline.as_ref().and_then(|o| {
                let close = token_at(self.tokens, cte.closing_paren_token.0.span)?;
                o.closed_by(close)
            });
            let query = self.query(&cte.query, QueryPosition::With(id), outer_block, tokens);
            let cte = &mut self.out.queries[id].ctes[i];
            cte.query = Some(query);
            cte.is_visible = true;
        }
    }

    /// Refuses a recursive CTE named like a table: servers differ in which names the first queries see.
    fn check_recursive(&mut self, with: &ast::With) {
        let names = with.cte_tables.iter().map(|c| &c.alias.name.value);
        let is_table = |name: &&String| {
            self.ctx
                .database
                .is_some_and(|d| self.ctx.catalog.table(d, name).is_some())
        };
        if let Some(name) = names.into_iter().find(is_table) {
            self.out.is_understood = false;
            let name = name.clone();
            self.refuse(ReadError::RecursiveName { name }.into());
        }
    }

    /// Analyzes a query body. `at` is the index of its first token and is advanced past its last; it becomes
    /// `None` once the position is lost.
    fn body(
        &mut self,
        body: &'a SetExpr,
        query: QueryId,
        at: &mut Option<u32>,
        end: u32,
    ) -> Body<'a> {
        match body {
            SetExpr::Select(s) => {
                let verb = token_at(self.tokens, s.select_token.0.span).filter(|v| Some(*v) == *at);
                let clauses = self
                    .outline
                    .as_ref()
                    .zip(verb)
                    .map(|(o, v)| o.select(v, end));
                *at = clauses.map(|c| c.end);
                Body::Block(self.select(s, query, clauses))
            }
            SetExpr::Query(q) => {
                let outline = self.outline.as_ref();
                let inside = outline.zip(*at).and_then(|(o, at)| o.inside(at));
                *at = inside.map(|r| r.end + 1);
                let outer_block = self.block;
                Body::Query(self.query(q, QueryPosition::Operand(query), outer_block, inside))
            }
            SetExpr::SetOperation {
                op,
                set_quantifier,
                left,
                right,
            } => {
                let outer_block = self.block;
                let left = Box::new(self.body(left, query, at, end));
                self.block = outer_block;
                let outline = self.outline.as_ref();
                let found = outline.zip(*at).and_then(|(o, at)| o.set_operator(at));
                let all = *set_quantifier == ast::SetQuantifier::All;
                *at = found.filter(|f| f.0 == all).map(|f| f.1);
                let right = Box::new(self.body(right, query, at, end));
                self.block = outer_block;
                Body::Set {
                    operator: *op,
                    all,
                    left,
                    right,
                }
            }
            SetExpr::Values(v) => {
                let outline = self.outline.as_ref();
                *at = outline.zip(*at).and_then(|(o, at)| o.values(at, end));
                let rows = v.rows.iter().flat_map(|r| r.iter());
                Body::Rows(rows.map(|e| self.expression(e, None)).collect())
            }
            SetExpr::Table(_) => {
                *at = None;
                self.unsupported("TABLE without SELECT");
                Body::Unknown
            }
            _ => {
                *at = None;
                self.unsupported("this kind of query");
                Body::Unknown
            }
        }
    }

    /// Analyzes the clauses after a query's body: ORDER BY, LIMIT and FETCH.
    fn tail(&mut self, id: QueryId, query: &'a ast::Query) {
        let clauses = self.out.queries[id].clauses;
        if let Some(order) = &query.order_by {
            match &order.kind {
                OrderByKind::Expressions(list) if order.interpolate.is_none() => {
                    let content = clauses.order_by.map(|c| c.content);
                    self.out.queries[id].order_by = self.order(list, content);
                }
                _ => self.unsupported("this kind of ORDER BY"),
            }
        }
        let mut limit = None;
        let mut offset = None;
        match &query.limit_clause {
            None => {}
            Some(LimitClause::OffsetCommaLimit {
                offset: o,
                limit: l,
            }) => {
                limit = Some(l);
                offset = Some(o);
            }
            Some(LimitClause::LimitOffset {
                limit: l,
                offset: o,
                limit_by,
            }) => {
                limit = l.as_ref();
                offset = o.as_ref().map(|o| &o.value);
                if !limit_by.is_empty() {
                    self.unsupported("LIMIT BY");
                }
            }
        }
        if let Some(fetch) = &query.fetch {
            if fetch.with_ties || fetch.percent || limit.is_some() {
                self.unsupported("this kind of FETCH");
            }
            limit = fetch.quantity.as_ref();
        }
        self.out.queries[id].limit = limit.map(|e| self.literal(e));
        self.out.queries[id].offset = offset.map(|e| self.literal(e));
        let more = query.for_clause.is_some()
            || query.settings.is_some()
            || query.format_clause.is_some()
            || !query.pipe_operators.is_empty();
        if more {
            self.unsupported("this clause at the end of a query");
        }
    }

    /// Analyzes a single-token expression, such as the row count of LIMIT.
    pub(super) fn literal(&mut self, expr: &'a Expr) -> AnalyzedExpr<'a> {
        let at = match expr {
            Expr::Value(v) => token_at(self.tokens, v.span),
            _ => None,
        };
        self.expression(expr, at.map(|at| TokenRange::new(at, at + 1)))
    }

    /// Adds a block and makes it the current one.
    pub(super) fn open(&mut self, kind: BlockKind<'a>, query: Option<QueryId>) -> BlockId {
        let id = self.out.blocks.len();
        self.out.blocks.push(Block::new(kind, query, self.block));
        self.block = Some(id);
        id
    }

    fn select(
        &mut self,
        select: &'a ast::Select,
        query: QueryId,
        clauses: Option<SelectClauses>,
    ) -> BlockId {
        let id = self.open(BlockKind::Select(select), Some(query));
        self.depth += 1;
        let content = |c: Option<Clause>| c.map(|c| c.content);
        let c = clauses.unwrap_or_default();
        let derived = self.from(id, &select.from, content(c.from));
        self.items(id, &select.projection, content(c.items));
        self.analyze_from_queries(id, &derived);
        let conditions = self.condition(select.selection.as_ref(), content(c.conditions));
        let (group_by, has_rollup) = self.group_by(&select.group_by, content(c.group_by));
        let having = self.condition(select.having.as_ref(), content(c.having));
        let windows = self.windows(select);
        self.check_select(select);
        let block = &mut self.out.blocks[id];
        block.clauses = clauses;
        block.conditions = conditions;
        block.group_by = group_by;
        block.has_rollup = has_rollup;
        block.having = having;
        block.windows = windows;
        self.depth -= 1;
        id
    }

    fn group_by(
        &mut self,
        group_by_expr: &'a GroupByExpr,
        content: Option<TokenRange>,
    ) -> (Vec<AnalyzedExpr<'a>>, bool) {
        match group_by_expr {
            GroupByExpr::Expressions(list, modifiers) => {
                let sets =
                    |e: &Expr| matches!(e, Expr::Rollup(_) | Expr::Cube(_) | Expr::GroupingSets(_));
                let has_rollup = !modifiers.is_empty() || list.iter().any(sets);
                (self.list(list, content), has_rollup)
            }
            GroupByExpr::All(_) => {
                self.unsupported("GROUP BY ALL");
                (Vec::new(), false)
            }
        }
    }

    fn windows(&mut self, select: &'a ast::Select) -> Vec<AnalyzedExpr<'a>> {
        let mut parts = Vec::new();
        for definition in &select.named_window {
            if let ast::NamedWindowExpr::WindowSpec(w) = &definition.1 {
                window_parts(w, &mut parts);
            }
        }
        let mut out = Vec::new();
        for part in parts {
            if let Part::Expr(e) = part {
                out.push(self.expression(e, None));
            }
        }
        out
    }

    /// Refuses clauses of other SQL dialects.
    fn check_select(&mut self, select: &ast::Select) {
        let foreign = select.qualify.is_some()
            || select.prewhere.is_some()
            || select.top.is_some()
            || select.exclude.is_some()
            || select.value_table_mode.is_some()
            || !select.lateral_views.is_empty()
            || !select.connect_by.is_empty()
            || !select.cluster_by.is_empty()
            || !select.distribute_by.is_empty()
            || !select.sort_by.is_empty()
            || select.flavor != ast::SelectFlavor::Standard;
        if foreign {
            self.unsupported("a clause of this SELECT");
        }
    }
}
