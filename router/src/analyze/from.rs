//! Analyzes the FROM clause into table instances and a join tree.

use crate::analyze::block::{BlockId, FromItem, Join, JoinKind, QueryPosition};
use crate::analyze::builder::Builder;
use crate::analyze::expr_children::is_name;
use crate::analyze::instance::{Relation, TableInstance, TableInstanceId};
use crate::analyze::scope::parts;
use errors::Obstacle;
use sql::ident::spelling_of;
use sql::outline::FromParts;
use sql::parse::token_at;
use sql::{TokenRange, budget};
use sqlparser::ast::*;
use std::collections::VecDeque;

impl<'a> Builder<'a> {
    /// Analyzes the tables of a block and their joins, and returns the derived tables.
    /// Their queries are analyzed later, once all tables of the block are numbered.
    pub(super) fn from(
        &mut self,
        block: BlockId,
        list: &'a [TableWithJoins],
        content: Option<TokenRange>,
    ) -> Vec<(TableInstanceId, &'a TableFactor)> {
        let outer = std::mem::take(&mut self.derived);
        let ranges = match list {
            [_] => vec![content],
            _ => self.ranges(content, list.len()),
        };
        for (item, tokens) in list.iter().zip(ranges) {
            let item = self.list_item(item, tokens);
            self.out.blocks[block].from.push(item);
        }
        std::mem::replace(&mut self.derived, outer)
    }

    /// Analyzes one item of a FROM list, or a parenthesized join.
    fn list_item(&mut self, item: &'a TableWithJoins, tokens: Option<TokenRange>) -> FromItem<'a> {
        let ranges = self
            .outline
            .as_ref()
            .zip(tokens)
            .map(|(o, t)| o.join_parts(t));
        let outer = std::mem::replace(&mut self.ranges, FromRanges::of(ranges.unwrap_or_default()));
        let first = std::mem::replace(&mut self.first_of_item, self.out.instances.len());
        let out = self.joined(item);
        self.first_of_item = first;
        let is_exact = self.ranges.is_used_up();
        self.ranges = outer;
        if is_exact {
            out
        } else {
            self.discard_ranges(out)
        }
    }

    fn joined(&mut self, item: &'a TableWithJoins) -> FromItem<'a> {
        let mut left = self.factor(&item.relation);
        for join in &item.joins {
            let right = self.factor(&join.relation);
            use JoinOperator::*;
            let (kind, c) = match &join.join_operator {
                Join(c) | Inner(c) | CrossJoin(c) => (JoinKind::Inner, c),
                StraightJoin(c) => (JoinKind::Straight, c),
                Left(c) | LeftOuter(c) => (JoinKind::Left, c),
                Right(c) | RightOuter(c) => (JoinKind::Right, c),
                _ => {
                    self.unsupported("this kind of join");
                    continue;
                }
            };
            let range = match c {
                JoinConstraint::On(_) => self.ranges.conditions.pop_front(),
                _ => None,
            };
            left = self.join(kind, left, right, c, range);
        }
        left
    }

    /// Discards the token ranges of an item whose tokens and AST disagree.
    fn discard_ranges(&mut self, mut item: FromItem<'a>) -> FromItem<'a> {
        for i in item.instances() {
            self.out.instances[i].tokens = None;
        }
        let mut todo = vec![&mut item];
        while let Some(item) = todo.pop() {
            if let FromItem::Join(join) = item {
                join.condition_tokens = None;
                todo.extend([&mut join.left, &mut join.right]);
            }
        }
        item
    }

    fn join(
        &mut self,
        kind: JoinKind,
        left: FromItem<'a>,
        right: FromItem<'a>,
        constraint: &'a JoinConstraint,
        condition_tokens: Option<TokenRange>,
    ) -> FromItem<'a> {
        let of_left = left.instances();
        let of_right = right.instances();
        match kind {
            JoinKind::Left => self.check_outer_join(&of_left, &of_right),
            JoinKind::Right => self.check_outer_join(&of_right, &of_left),
            _ => {}
        }
        // The scope is one list item or one pair of parentheses: `a JOIN b JOIN c ON ...` may name all three.
        let visible: Vec<_> = (self.first_of_item..self.out.instances.len()).collect();
        let mut using = Vec::new();
        let mut condition = None;
        match constraint {
            JoinConstraint::On(e) => condition = Some(e),
            JoinConstraint::Using(names) => {
                let columns = names.iter().filter_map(|n| parts(n)?.last().copied());
                using.extend(columns);
            }
            JoinConstraint::Natural | JoinConstraint::None => {}
        }
        FromItem::Join(Box::new(Join {
            kind,
            is_natural: matches!(constraint, JoinConstraint::Natural),
            left,
            right,
            on: Vec::new(),
            visible,
            condition,
            condition_tokens,
            using,
        }))
    }

    /// Records an obstacle if an outer join preserves rows that every shard has while its nullable side is
    /// sharded: each shard would return the unmatched rows.
    fn check_outer_join(&mut self, preserved: &[TableInstanceId], nullable: &[TableInstanceId]) {
        let sharded = |i: &TableInstanceId| self.out.key_width(*i) > 0;
        if nullable.iter().any(sharded)
            && let Some(&i) = preserved.iter().find(|i| !sharded(i))
        {
            let table = self.out.instances[i].alias.clone();
            self.out.record_obstacle(Obstacle::OuterJoin { table });
        }
    }

    fn factor(&mut self, factor: &'a TableFactor) -> FromItem<'a> {
        if let TableFactor::NestedJoin {
            table_with_joins,
            alias: None,
        } = factor
        {
            return self.nested(table_with_joins);
        }
        let tokens = self.ranges.tables.pop_front();
        match factor {
            TableFactor::Table {
                name,
                alias,
                args: None,
                ..
            } => {
                self.relations_seen += 1;
                self.table(name, alias.as_ref(), tokens)
            }
            TableFactor::Derived { lateral, alias, .. } => {
                let relation = Relation::Derived {
                    query: None,
                    is_lateral: *lateral,
                };
                let name = alias.as_ref().map(|a| &a.name);
                let i = self.add(relation, name, None, alias.as_ref(), tokens);
                self.derived.push((i, factor));
                FromItem::Instance(i)
            }
            TableFactor::JsonTable {
                json_expr,
                alias: Some(alias),
                ..
            } if is_name(json_expr) || matches!(json_expr, Expr::Value(_)) => {
                // The table that supplies the document is not tracked, so shards cannot run this
                // independently.
                self.out.has_unknown_syntax = true;
                let name = Some(&alias.name);
                FromItem::Instance(self.add(Relation::JsonTable, name, None, Some(alias), tokens))
            }
            _ => {
                self.unsupported("this kind of table expression");
                FromItem::Unknown
            }
        }
    }

    /// Analyzes a nested join: one in parentheses, or one implied by consecutive ON conditions.
    fn nested(&mut self, item: &'a TableWithJoins) -> FromItem<'a> {
        let first = self.ranges.tables.front().copied();
        let inside = self
            .outline
            .as_ref()
            .zip(first)
            .and_then(|(o, t)| o.strip_parentheses(t));
        match inside {
            Some(inside) => {
                self.ranges.tables.pop_front();
                self.list_item(item, Some(inside))
            }
            None => self.joined(item),
        }
    }

    fn table(
        &mut self,
        name: &'a ObjectName,
        alias: Option<&'a TableAlias>,
        tokens: Option<TokenRange>,
    ) -> FromItem<'a> {
        let named = parts(name).unwrap_or_default();
        let Some(relation) = self.relation(&named) else {
            self.unsupported("this kind of table name");
            return FromItem::Unknown;
        };
        self.out.system |= matches!(relation, Relation::System | Relation::InformationSchema(_));
        let database = match (&relation, alias) {
            (_, Some(_)) => None,
            (Relation::Table(t), None) => Some(t.name.database.clone()),
            (_, None) if named.len() > 1 => named.first().map(|d| d.value.clone()),
            _ => None,
        };
        let name = alias.map(|a| &a.name).or(named.last().copied());
        FromItem::Instance(self.add(relation, name, database, alias, tokens))
    }

    fn add(
        &mut self,
        relation: Relation,
        name: Option<&Ident>,
        database: Option<String>,
        given: Option<&TableAlias>,
        tokens: Option<TokenRange>,
    ) -> TableInstanceId {
        let id = self.out.instances.len();
        let columns = given.iter().flat_map(|a| &a.columns);
        let alias = name.map(|n| n.value.clone()).unwrap_or_default();
        let token = name.and_then(|n| self.tokens.get(token_at(self.tokens, n.span)? as usize));
        let written = token.and_then(|t| spelling_of(self.text, *t));
        // Planning may compare each instance with the others.
        budget::spend(8 * id);
        self.out.instances.push(TableInstance {
            relation,
            label: written.unwrap_or_else(|| alias.clone()),
            alias,
            database,
            column_names: columns.map(|c| c.name.value.clone()).collect(),
            derived_keys: None,
            block: self.block.unwrap_or_default(),
            depth: self.depth.saturating_sub(1),
            tokens,
        });
        if let Some(block) = self.block {
            self.out.blocks[block].instances.push(id);
        }
        id
    }

    /// Analyzes the queries in a block's FROM: derived tables and subqueries in ON.
    pub(super) fn analyze_from_queries(
        &mut self,
        block: BlockId,
        derived: &[(TableInstanceId, &'a TableFactor)],
    ) {
        let mut from = std::mem::take(&mut self.out.blocks[block].from);
        for item in &mut from {
            self.queries_of(item, derived);
        }
        self.out.blocks[block].from = from;
    }

    fn queries_of(
        &mut self,
        item: &mut FromItem<'a>,
        derived: &[(TableInstanceId, &'a TableFactor)],
    ) {
        match item {
            FromItem::Unknown => {}
            FromItem::Instance(i) => {
                if let Some((_, factor)) = derived.iter().find(|d| d.0 == *i) {
                    self.derived_query(*i, factor);
                }
            }
            FromItem::Join(join) => {
                self.queries_of(&mut join.left, derived);
                self.queries_of(&mut join.right, derived);
                join.on = self.condition(join.condition, join.condition_tokens);
            }
        }
    }

    fn derived_query(&mut self, table_instance_id: TableInstanceId, factor: &'a TableFactor) {
        let TableFactor::Derived {
            lateral, subquery, ..
        } = factor
        else {
            return;
        };
        // A derived table sees the outer blocks, but its sibling tables only if it is LATERAL.
        let outer_block = if *lateral {
            self.block
        } else {
            self.block.and_then(|b| self.out.blocks[b].outer_block)
        };
        let tokens = self.locate(subquery);
        let id = self.query(
            subquery,
            QueryPosition::From(table_instance_id),
            outer_block,
            tokens,
        );
        if let Relation::Derived { query, .. } = &mut self.out.instances[table_instance_id].relation
        {
            *query = Some(id);
        }
    }
}

/// The token ranges of tables and ON conditions that have not been matched to AST nodes yet.
#[derive(Default)]
pub(super) struct FromRanges {
    tables: VecDeque<TokenRange>,
    conditions: VecDeque<TokenRange>,
}

impl FromRanges {
    fn of(parts: FromParts) -> Self {
        Self {
            tables: parts.tables.into(),
            conditions: parts.conditions.into(),
        }
    }

    fn is_used_up(&self) -> bool {
        self.tables.is_empty() && self.conditions.is_empty()
    }
}
