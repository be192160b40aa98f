//! Translates query blocks.

use super::function::has_aggregate;
use super::scope::{Grouping, Scope, Translator, Visible};
use super::types::{Type, Typed, direction};
use crate::Obstacle;
use crate::argument::{Argument, Constant};
use crate::conversion::PgConversion;
use crate::names::quote_table;
use crate::rows::Output;
use crate::syntax::{Expr, Item, Select, Source, TableFactor};
use sql::{ObjectName, TokenKind};
use std::ops::Range;

/// The items of a select list, each with its name.
type Items = Vec<(Option<String>, Expr)>;
/// The translated columns of a block, each with its name.
type Columns = Vec<(Option<String>, Typed)>;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Nesting {
    Outermost,
    /// The order of its rows matters only to a LIMIT.
    Nested,
}

impl Translator<'_> {
    /// Makes the translation depend on the text of these tokens.
    pub(super) fn pin(&mut self, range: Range<usize>) -> Result<(), Obstacle> {
        if self.execution.tokens[range.clone()]
            .iter()
            .any(|t| t.kind == TokenKind::Param)
        {
            return Err("a parameter on which the result's type depends".into());
        }
        self.pinned.push(range);
        Ok(())
    }

    /// Translates the outermost block of a query.
    pub(super) fn result(&mut self, block: &Select) -> Result<(String, Vec<Output>), Obstacle> {
        // The names and lengths of the result columns come from the text.
        self.pin(block.item_tokens.clone())?;
        let (columns, rest) = self.clauses(block, Nesting::Outermost)?;
        let outputs = columns.iter().map(|(_, column)| column.output());
        let (list, outputs): (Vec<_>, _) = outputs.collect::<Result<_, _>>()?;
        let sql = format!("SELECT {}{rest}", list.join(", "));
        let waiting = block.lock.filter(|lock| !lock.wait.contains("SKIP"));
        let Some(unlocked) =
            waiting.and_then(|lock| sql.strip_suffix(&[lock.mode, lock.wait].concat()))
        else {
            return Ok((sql, outputs));
        };
        // The condition is evaluated once, before the first row, and a scan of `l` keeps its order.
        let checked = format!(
            "WITH l AS MATERIALIZED ({sql}) SELECT * FROM l WHERE shardwright_sys.all_locked(\
             (SELECT count(*) FROM l), (SELECT count(*) FROM ({unlocked}) s)) >= 0"
        );
        Ok((checked, outputs))
    }

    /// Translates a nested block. Its columns are named `c0`, `c1` and so on.
    pub(super) fn block(&mut self, block: &Select) -> Result<(String, Columns), Obstacle> {
        let (columns, rest) = self.clauses(block, Nesting::Nested)?;
        let list = columns
            .iter()
            .enumerate()
            .map(|(n, (_, column))| format!("{} AS c{n}", column.sql));
        Ok((
            format!("SELECT {}{rest}", Vec::from_iter(list).join(", ")),
            columns,
        ))
    }

    /// Translates a nested block that has one column.
    pub(super) fn subquery(&mut self, block: &Select) -> Result<(String, Typed), Obstacle> {
        let (sql, mut columns) = self.block(block)?;
        let column = columns.pop().filter(|_| columns.is_empty());
        Ok((sql, column.ok_or("a subquery with several columns")?.1))
    }

    /// Returns the columns of a block, and its text from FROM on.
    fn clauses(&mut self, block: &Select, nesting: Nesting) -> Result<(Columns, String), Obstacle> {
        if block.is_operand || block.counts_rows {
            return Err("UNION, EXCEPT, INTERSECT, INTO or SQL_CALC_FOUND_ROWS".into());
        }
        self.scopes.push(Scope::default());
        let translated = self.clauses_in_scope(block, nesting);
        self.scopes.pop();
        translated
    }

    fn clauses_in_scope(
        &mut self,
        block: &Select,
        nesting: Nesting,
    ) -> Result<(Columns, String), Obstacle> {
        let mut sql = self.sources_and_filter(block)?;
        let items = self.items(block)?;
        let aliases = items
            .iter()
            .filter_map(|(name, expr)| Some((name.clone()?, expr.clone())));
        let aliases = Vec::from_iter(aliases);
        let keys = self.group(block, &items, &aliases)?;
        if let Some(keys) = keys.as_ref().filter(|keys| !keys.is_empty()) {
            let keys: Result<Vec<_>, _> = keys.iter().map(Typed::identity).collect();
            sql += &format!(" GROUP BY {}", keys?.join(", "));
        }
        let columns = items
            .iter()
            .map(|(name, expr)| Ok((name.clone(), self.value(expr)?)));
        let columns = columns.collect::<Result<Columns, Obstacle>>()?;
        self.scope().aliases = aliases;
        match (&block.having, &keys) {
            (Some(having), Some(_)) if !block.is_distinct => {
                sql += &format!(" HAVING {}", self.condition(having)?)
            }
            (Some(_), _) => return Err("HAVING without groups".into()),
            // The select list may have lost the only aggregate function.
            (None, Some(keys)) if keys.is_empty() => sql += " HAVING true",
            (None, _) => {}
        }
        if nesting == Nesting::Outermost || block.limit.is_some() {
            sql += &self.order_by(block, &items, keys.as_deref())?;
        }
        sql += &self.limit(block.limit, block.offset)?;
        if let Some(lock) = block.lock {
            let is_plain =
                |s: &Source| !s.is_left_join && matches!(s.relation, TableFactor::Table(_));
            if keys.is_some() || !block.sources.iter().all(is_plain) {
                return Err("a locking read with groups, outer joins or derived tables".into());
            }
            sql += &format!(" {}{}", lock.mode, lock.wait);
        }
        Ok((columns, sql))
    }

    /// Adds the block's tables to the scope, and returns its FROM and WHERE clauses.
    fn sources_and_filter(&mut self, block: &Select) -> Result<String, Obstacle> {
        let mut sql = String::new();
        let mut conditions = Vec::new();
        for source in &block.sources {
            let alias = self.new_alias();
            let (relation, mut visible) = match &source.relation {
                TableFactor::Table(name) => {
                    let table = self.table(name)?;
                    conditions.push(table.version_check());
                    (
                        quote_table(&table.name),
                        self.visible(&table, source.alias.as_ref(), &alias),
                    )
                }
                TableFactor::Derived(query) => self.derived(query, source, &alias)?,
            };
            for (_, column, _) in &mut visible.columns {
                column.is_nullable |= source.is_left_join;
            }
            self.scope().relations.push(visible);
            let on = source
                .on
                .as_ref()
                .map_or(Ok("true".to_string()), |on| self.condition(on))?;
            sql += &match (sql.is_empty(), source.is_left_join) {
                (true, _) => format!(" FROM {relation} {alias}"),
                (false, true) => format!(" LEFT JOIN {relation} {alias} ON {on}"),
                (false, false) => format!(" JOIN {relation} {alias} ON {on}"),
            };
        }
        conditions.extend(
            block
                .filter
                .as_ref()
                .map(|filter| self.condition(filter))
                .transpose()?,
        );
        if !conditions.is_empty() {
            sql += &format!(" WHERE {}", conditions.join(" AND "));
        }
        Ok(sql)
    }

    fn derived(
        &mut self,
        query: &Select,
        source: &Source,
        alias: &str,
    ) -> Result<(String, Visible), Obstacle> {
        if query.limit.is_none() && !query.order.is_empty() {
            return Err("ORDER BY in a derived table".into());
        }
        self.pin(query.item_tokens.clone())?;
        let enclosing = std::mem::take(&mut self.scopes);
        let translated = self.block(query);
        self.scopes = enclosing;
        let (sql, columns) = translated?;
        let column = |(n, (name, column)): (usize, (Option<String>, Typed))| {
            // No identifier has a NUL.
            (
                name.unwrap_or_else(|| format!("\0{n}")),
                Typed {
                    sql: format!("{alias}.c{n}"),
                    ..column
                },
                true,
            )
        };
        let visible = Visible {
            name: ObjectName {
                database: None,
                name: source.alias.clone().unwrap_or_default(),
            },
            columns: columns.into_iter().enumerate().map(column).collect(),
            primary_key: Vec::new(),
            key_columns: Vec::new(),
        };
        Ok((format!("({sql})"), visible))
    }

    /// Returns the select list with every `*` expanded.
    fn items(&mut self, block: &Select) -> Result<Items, Obstacle> {
        let mut items = Vec::new();
        for item in &block.items {
            match item {
                Item::Expr(expr @ Expr::Column(_, name), None) => {
                    items.push((Some(name.clone()), expr.clone()))
                }
                Item::Expr(expr, alias) => items.push((alias.clone(), expr.clone())),
                Item::Star(table) => {
                    let relations = self.scope().relations.iter();
                    for relation in
                        relations.filter(|r| table.as_ref().is_none_or(|table| r.has_name(table)))
                    {
                        let names = relation.columns.iter().filter(|c| c.2).map(|c| c.0.clone());
                        items.extend(names.map(|name| {
                            (
                                Some(name.clone()),
                                Expr::Column(Some(relation.name.clone()), name),
                            )
                        }));
                    }
                }
            }
        }
        if items.is_empty() {
            Err("this select list".into())
        } else {
            Ok(items)
        }
    }

    /// Returns the item that an integer in GROUP BY or ORDER BY stands for.
    fn ordinal<'e>(&mut self, value: Constant, items: &'e Items) -> Result<&'e Expr, Obstacle> {
        self.pin(value.token..value.token + 1)?;
        match self.execution.argument(value) {
            Argument::Integer(n @ 1..=0xffff) => items.get(n as usize - 1).map(|(_, expr)| expr),
            _ => None,
        }
        .ok_or_else(|| "a constant in GROUP BY or ORDER BY".into())
    }

    /// Translates the grouping keys, and makes the scope a grouped one. Returns `None` if there are no
    /// groups.
    fn group(
        &mut self,
        block: &Select,
        items: &Items,
        aliases: &[(String, Expr)],
    ) -> Result<Option<Vec<Typed>>, Obstacle> {
        let later = block
            .having
            .iter()
            .chain(block.order.iter().map(|(expr, _)| expr));
        let is_grouped =
            !block.group.is_empty() || block.item_expressions().chain(later).any(has_aggregate);
        let keys = match (is_grouped, block.is_distinct) {
            (false, false) => return Ok(None),
            (true, true) => return Err("DISTINCT with groups".into()),
            (false, true) => Vec::from_iter(items.iter().map(|(_, expr)| expr)),
            (true, false) => Vec::from_iter(&block.group),
        };
        let mut grouping = Grouping::default();
        let mut out = Vec::new();
        for key in keys {
            let key = match key {
                Expr::Value(value) if is_grouped => self.ordinal(*value, items)?,
                key => key,
            };
            self.scope().aliases = if block.group.contains(key) {
                aliases.to_vec()
            } else {
                Vec::new()
            };
            let typed = self.value(key)?;
            if typed.kind == Type::Null {
                return Err("a constant in GROUP BY or ORDER BY".into());
            }
            let aliased = match key {
                Expr::Column(None, name) => self.scope().alias(name).cloned(),
                _ => None,
            };
            grouping.keys.push(aliased.unwrap_or_else(|| key.clone()));
            grouping.translated.push(typed.sql.clone());
            out.push(typed);
        }
        self.scope().aliases = Vec::new();
        self.scope().grouping = Some(grouping);
        Ok(Some(out))
    }

    /// Returns the ORDER BY clause. Ties are broken by the grouping or primary keys, because PostgreSQL's
    /// physical order changes with every UPDATE.
    fn order_by(
        &mut self,
        block: &Select,
        items: &Items,
        groups: Option<&[Typed]>,
    ) -> Result<String, Obstacle> {
        let mut keys = Vec::new();
        for (expr, is_descending) in &block.order {
            let item = match expr {
                Expr::Null => continue,
                Expr::Value(value) => Some(self.ordinal(*value, items)?.clone()),
                Expr::Column(None, name) => self.scope().alias(name).cloned(),
                _ => None,
            };
            let aliases = if item.is_some() {
                std::mem::take(&mut self.scope().aliases)
            } else {
                self.scope().aliases.clone()
            };
            let typed = self.value(item.as_ref().unwrap_or(expr));
            self.scope().aliases = aliases;
            keys.extend(typed.and_then(|t| {
                (t.kind != Type::Null)
                    .then(|| t.order(*is_descending))
                    .transpose()
            })?);
        }
        let is_descending = block
            .order
            .last()
            .is_some_and(|(_, is_descending)| *is_descending);
        match groups {
            Some(groups) => {
                for key in groups {
                    let sorted = Typed {
                        members: Vec::new(),
                        ..key.clone()
                    };
                    let enum_key = (!key.members.is_empty()).then(|| Typed {
                        sql: format!("min({})", key.sql),
                        ..key.clone()
                    });
                    keys.extend(enum_key.unwrap_or(sorted).order(false).ok());
                }
            }
            None => keys.extend(
                self.scope()
                    .row_order()
                    .into_iter()
                    .map(|key| key + direction(is_descending)),
            ),
        }
        Ok(if keys.is_empty() {
            String::new()
        } else {
            format!(" ORDER BY {}", keys.join(", "))
        })
    }

    /// Returns the ORDER BY clause of a block on one table, whose select list need not be translatable.
    pub(crate) fn row_order_by(&mut self, block: &Select) -> Result<String, Obstacle> {
        let has_star = block.items.iter().any(|item| matches!(item, Item::Star(_)));
        if has_star
            && block
                .order
                .iter()
                .any(|(expr, _)| matches!(expr, Expr::Value(_)))
        {
            return Err("a position in ORDER BY".into());
        }
        let items = if block.items.is_empty() {
            Vec::new()
        } else {
            self.items(block)?
        };
        let aliases = items
            .iter()
            .filter_map(|(name, expr)| Some((name.clone()?, expr.clone())));
        self.scope().aliases = aliases.filter(|_| !block.item_tokens.is_empty()).collect();
        let order = self.order_by(block, &items, None);
        self.scope().aliases.clear();
        order
    }

    pub(crate) fn count(&mut self, value: Constant) -> Result<String, Obstacle> {
        match self.execution.argument(value) {
            Argument::Integer(_) | Argument::Unsigned(_) => Ok(self
                .parameter(value, PgConversion::Integer, Type::SIGNED)?
                .sql),
            _ => Err("this LIMIT".into()),
        }
    }

    pub(super) fn limit(
        &mut self,
        limit: Option<Constant>,
        offset: Option<Constant>,
    ) -> Result<String, Obstacle> {
        let mut sql = String::new();
        for (clause, value) in [("LIMIT", limit), ("OFFSET", offset)] {
            if let Some(value) = value {
                sql += &format!(" {clause} {}", self.count(value)?);
            }
        }
        Ok(sql)
    }
}
