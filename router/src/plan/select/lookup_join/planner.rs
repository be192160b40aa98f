//! Chooses the driver and the order of a lookup join, and writes the query of each input.

use super::fragments::{Fragment, JoinGraph};
use super::{InputColumn, InputRole, JoinInput, JoinSortKey, LookupJoin, LookupKey};
use crate::analyze::Analysis;
use crate::analyze::block::{AnalyzedExpr, Binding, Block, ItemKind, OrderItem};
use crate::analyze::instance::TableInstanceId;
use crate::analyze::limit_pushdown::tie_breakers;
use crate::analyze::semi_join::JoinKeyType;
use crate::analyze::subquery_join::{BaseColumn, KeyEquality, Selectivity, SubqueryJoin};
use crate::plan::Planner;
use crate::plan::select::merge::planner::MergePlanner;
use crate::plan::select::sql_template::SqlTemplate;
use catalog::SameName;
use sql::TokenRange;
use sql::ident::quote_qualified;

/// An input while it is planned.
struct Draft {
    role: InputRole,
    instances: Vec<TableInstanceId>,
    items: Vec<SqlTemplate>,
    width: usize,
    keys: Vec<LookupKey>,
    source: SqlTemplate,
    order: Vec<SqlTemplate>,
}

struct JoinPlanner<'s, 'a> {
    a: &'s Analysis<'a>,
    block: &'s Block<'a>,
    order_by: &'s [OrderItem<'a>],
    has_limit: bool,
    inputs: Vec<Draft>,
}

impl Planner<'_> {
    /// Plans a lookup join, if the statement is a join without grouping whose driver promises few rows.
    pub(in crate::plan::select) fn lookup_join(
        self,
        analysis: &Analysis<'_>,
    ) -> Option<LookupJoin> {
        let query = analysis.queries.first()?;
        let block = analysis.block_of(0)?;
        let is_ungrouped =
            block.group_by.is_empty() && block.having.is_empty() && block.windows.is_empty();
        let mut expressions = block.expressions().into_iter().chain(query.expressions());
        if !is_ungrouped
            || block.is_distinct()
            || analysis.combines_rows(block)
            || !query.ctes.is_empty()
            || expressions.any(|e| e.has_unresolved || e.reads_variables)
        {
            return None;
        }
        let limit = MergePlanner::of_block(
            analysis,
            analysis.instances[*block.instances.first()?].block,
        )?
        .limit(true)?;
        let mut graph = JoinGraph::of(analysis, block)?;
        let mut planner = JoinPlanner {
            a: analysis,
            block,
            order_by: &query.order_by,
            has_limit: query.limit.is_some(),
            inputs: Vec::new(),
        };
        let (driver, is_sorted) = planner.driver(&graph)?;
        planner.add_fragment(&graph.fragments.remove(driver), InputRole::Driver, &[])?;
        planner.add_lookups(&graph)?;
        let output = planner.add_items()?;
        let sort = if is_sorted {
            planner.sort_driver().map(|()| Vec::new())
        } else {
            planner.sort_in_proxy()
        }?;
        planner.break_ties();
        (planner.inputs.len() > 1 && planner.are_lookups_simple()).then(|| LookupJoin {
            inputs: planner
                .inputs
                .into_iter()
                .map(|input| input.finish(""))
                .collect(),
            output,
            sort,
            limit,
            subquery_limits: graph.subqueries.iter().filter_map(|s| s.limit).collect(),
        })
    }
}

impl LookupJoin {
    /// Plans the join that locks the rows of an UPDATE or DELETE, and returns `width` `items` of its
    /// `target`. It may return a row more than once, so a subquery can be its driver.
    pub(in crate::plan) fn for_write(
        analysis: &Analysis<'_>,
        target: TableInstanceId,
        items: &str,
        width: usize,
    ) -> Option<Self> {
        let block = analysis.blocks.first()?;
        let mut graph = JoinGraph::of(analysis, block)?;
        let mut conditions = analysis.blocks.iter().flat_map(Block::source_conditions);
        // Any other subquery would be read without locks.
        if graph.subqueries.len() != analysis.queries.len() || conditions.any(|c| c.has_unresolved)
        {
            return None;
        }
        let subquery_limits = graph.subqueries.iter().filter_map(|s| s.limit).collect();
        let mut planner = JoinPlanner {
            a: analysis,
            block,
            order_by: &[],
            has_limit: false,
            inputs: Vec::new(),
        };
        if let Some((driver, _)) = planner.driver(&graph) {
            planner.add_fragment(&graph.fragments.remove(driver), InputRole::Driver, &[])?;
        } else {
            let is_selective = |s: &SubqueryJoin<'_, '_>| {
                !s.is_negated && analysis.selectivity(&s.filters) > Selectivity::AllRows
            };
            let mut driver = graph
                .subqueries
                .remove(graph.subqueries.iter().position(is_selective)?);
            graph.equalities.append(&mut driver.keys);
            planner.add_subquery(&driver)?;
        }
        planner.add_lookups(&graph)?;
        let first = planner.add_item(
            planner.input_of(target)?,
            SqlTemplate::default().text(items),
            width,
        );
        let locking = |input: Draft| {
            let is_target = input.instances == [target];
            input.finish(if is_target {
                " FOR UPDATE"
            } else {
                " LOCK IN SHARE MODE"
            })
        };
        let columns = first.column..first.column + width;
        (planner.inputs.len() > 1).then(|| Self {
            inputs: planner.inputs.into_iter().map(locking).collect(),
            output: columns
                .map(|column| InputColumn { column, ..first })
                .collect(),
            sort: Vec::new(),
            limit: None,
            subquery_limits,
        })
    }
}

impl Draft {
    fn finish(self, lock: &'static str) -> JoinInput<SqlTemplate> {
        JoinInput {
            role: self.role,
            width: self.width,
            keys: self.keys,
            items: SqlTemplate::list(self.items),
            source: self.source,
            order: SqlTemplate::order_by(self.order),
            lock,
        }
    }
}

fn tokens_of(conditions: &[&AnalyzedExpr<'_>]) -> Option<Vec<TokenRange>> {
    conditions.iter().map(|c| c.tokens).collect()
}

impl<'s, 'a> JoinPlanner<'s, 'a> {
    /// Returns the index of the most selective fragment, and whether it can also provide the sort order.
    fn driver(&self, graph: &JoinGraph<'s, 'a>) -> Option<(usize, bool)> {
        let sorts = |fragment: &Fragment<'_, '_>| {
            let mut order = self.order_by.iter().map(|o| self.block.resolved(&o.value));
            order.all(|e| e.is_some_and(|e| fragment.covers(e)))
        };
        let inner = graph
            .fragments
            .iter()
            .enumerate()
            .filter(|(_, f)| f.outer_keys.is_none());
        let ranked = inner
            .rev()
            .map(|(n, f)| ((self.a.selectivity(&f.conditions), sorts(f)), n));
        let ((selectivity, is_sorted), driver) = ranked.max_by_key(|(rank, _)| *rank)?;
        let semi_joins = graph.subqueries.iter().filter(|s| !s.is_negated);
        // A more selective subquery should run first.
        let rival = semi_joins
            .map(|s| self.a.selectivity(&s.block.source_conditions()))
            .max();
        let is_page = is_sorted && self.has_limit;
        // A range may select any share of a table, so the first rows in order are the better guess.
        let yields_to_page = !is_sorted && self.has_limit && selectivity == Selectivity::Filtered;
        let is_few = (selectivity > Selectivity::AllRows || is_page) && rival <= Some(selectivity);
        (is_few && !yields_to_page).then_some((driver, is_sorted))
    }

    /// Adds the fragments and subqueries that remain in `graph` after the driver.
    fn add_lookups(&mut self, graph: &JoinGraph<'s, 'a>) -> Option<()> {
        let (mut pending, nullable): (Vec<_>, Vec<_>) =
            graph.fragments.iter().partition(|f| f.outer_keys.is_none());
        let mut used = 0;
        while !pending.is_empty() {
            let keys_of = |fragment: &Fragment<'_, '_>| {
                let keys = graph
                    .equalities
                    .iter()
                    .filter_map(|key| key.towards(&fragment.instances()));
                Vec::from_iter(keys.filter(|key| self.input_of(key.outer.instance).is_some()))
            };
            let next = pending.remove(pending.iter().position(|f| !keys_of(f).is_empty())?);
            let keys = keys_of(next);
            used += keys.len();
            self.add_fragment(next, InputRole::Inner, &keys)?;
        }
        for fragment in nullable {
            self.add_fragment(fragment, InputRole::Left, fragment.outer_keys.as_ref()?)?;
        }
        graph
            .subqueries
            .iter()
            .try_for_each(|s| self.add_subquery(s))?;
        (used == graph.equalities.len()).then_some(())
    }

    fn add_fragment(
        &mut self,
        fragment: &Fragment<'s, 'a>,
        role: InputRole,
        keys: &[KeyEquality<'_>],
    ) -> Option<()> {
        let mut source = SqlTemplate::default();
        for (n, (i, on)) in fragment.tables.iter().enumerate() {
            let table = self.a.instances[*i].tokens?;
            source = match on {
                None if n == 0 => source.text(" FROM ").excerpt(table),
                None => source.text(" JOIN ").excerpt(table).text(" ON TRUE"),
                Some(on) => source
                    .text(" LEFT JOIN ")
                    .excerpt(table)
                    .text(" ON ")
                    .conjunction(&tokens_of(on)?),
            };
        }
        let source = source
            .text(" WHERE ")
            .conjunction(&tokens_of(&fragment.conditions)?);
        self.add_input(role, fragment.instances(), source, keys)
    }

    fn add_subquery(&mut self, join: &SubqueryJoin<'s, 'a>) -> Option<()> {
        let role = if self.inputs.is_empty() {
            InputRole::Driver
        } else if join.is_negated {
            InputRole::Anti
        } else {
            InputRole::Semi
        };
        let source = SqlTemplate::default().text(" FROM ").excerpt(join.from);
        let source = source
            .text(" WHERE ")
            .conjunction(&tokens_of(&join.filters)?);
        self.add_input(role, join.block.instances.clone(), source, &join.keys)
    }

    fn add_input(
        &mut self,
        role: InputRole,
        instances: Vec<TableInstanceId>,
        source: SqlTemplate,
        equalities: &[KeyEquality<'_>],
    ) -> Option<()> {
        let mut keys = Vec::new();
        for key in equalities {
            let outer = self.add_hidden(key.outer)?;
            let inner = self.qualified(key.inner)?;
            keys.push(LookupKey {
                outer,
                inner,
                kind: key.kind,
            });
        }
        self.inputs.push(Draft {
            role,
            instances,
            items: Vec::new(),
            width: 0,
            keys,
            source,
            order: Vec::new(),
        });
        Some(())
    }

    fn input_of(&self, i: TableInstanceId) -> Option<usize> {
        self.inputs
            .iter()
            .position(|input| input.instances.contains(&i))
    }

    /// The name of a column, if it means the same in every client character set.
    fn qualified(&self, column: BaseColumn<'_>) -> Option<String> {
        let name = quote_qualified(
            &self.a.instances[column.instance].label,
            &column.definition.name,
        );
        name.is_ascii().then_some(name)
    }

    /// Adds `width` columns to an input, and returns the first.
    fn add_item(&mut self, input: usize, item: SqlTemplate, width: usize) -> InputColumn {
        let draft = &mut self.inputs[input];
        draft.items.push(item);
        draft.width += width;
        InputColumn {
            input,
            column: draft.width - width,
        }
    }

    /// Adds a column that is not returned to the client.
    fn add_hidden(&mut self, column: BaseColumn<'_>) -> Option<InputColumn> {
        let input = self.input_of(column.instance)?;
        let item = format!(
            "{} AS `__shardwright_key_{}`",
            self.qualified(column)?,
            self.inputs[input].width
        );
        Some(self.add_item(input, SqlTemplate::default().text(item), 1))
    }

    /// Assigns each select list item to the input that has its tables. Returns the result columns.
    fn add_items(&mut self) -> Option<Vec<InputColumn>> {
        let a = self.a;
        let block = self.block;
        let mut output = Vec::new();
        let labels = Vec::from_iter(block.instances.iter().map(|i| &a.instances[*i].label));
        let is_ambiguous =
            |(n, label): (usize, &&String)| labels[..n].iter().any(|other| other.is_name(label));
        if labels.iter().enumerate().any(is_ambiguous) || !labels.iter().all(|l| l.is_ascii()) {
            return None;
        }
        for item in &block.items {
            let tables = match &item.kind {
                ItemKind::All => block.instances.clone(),
                ItemKind::AllOf(name) => {
                    let is_named =
                        |i: &&usize| matches!(name[..], [n] if n.value == a.instances[**i].alias);
                    vec![*block.instances.iter().find(is_named)?]
                }
                ItemKind::Value(value) => {
                    let input = value
                        .instances
                        .first()
                        .map_or(Some(0), |i| self.input_of(*i))?;
                    let draft = &self.inputs[input];
                    // No server evaluates an expression for the NULL-extended rows.
                    let is_computed =
                        draft.role == InputRole::Left && value.plain_column().is_none();
                    if is_computed || !value.instances.iter().all(|i| draft.instances.contains(i)) {
                        return None;
                    }
                    output.push(self.add_item(
                        input,
                        SqlTemplate::default().excerpt(item.tokens?),
                        1,
                    ));
                    continue;
                }
            };
            for i in tables {
                let width = a.instances[i].table()?.definition.visible().count();
                let all = format!("{}.*", sql::ident::quote_name(&a.instances[i].label));
                let first =
                    self.add_item(self.input_of(i)?, SqlTemplate::default().text(all), width);
                output.extend(
                    (first.column..first.column + width)
                        .map(|column| InputColumn { column, ..first }),
                );
            }
        }
        Some(output)
    }

    /// Gives the statement's ORDER BY to the driver.
    fn sort_driver(&mut self) -> Option<()> {
        for item in self.order_by {
            let value = self.block.resolved(&item.value)?;
            let is_of_tables = value
                .columns
                .iter()
                .all(|c| matches!(c.binding, Binding::Instance(_)));
            let sorted = match value.plain_column() {
                Some(column) => {
                    SqlTemplate::default().text(self.qualified(self.a.base_column(column)?)?)
                }
                // The driver's select list has the alias, but other positions.
                None if item.value.plain_column().is_some() => {
                    SqlTemplate::default().excerpt(item.value.tokens?)
                }
                None if is_of_tables && !value.columns.is_empty() => {
                    SqlTemplate::default().excerpt(value.tokens?)
                }
                None => return None,
            };
            self.inputs[0]
                .order
                .push(sorted.text(if item.is_descending { " DESC" } else { "" }));
        }
        Some(())
    }

    /// Plans a sort of the joined rows, which is possible by integers and dates.
    fn sort_in_proxy(&mut self) -> Option<Vec<JoinSortKey>> {
        let a = self.a;
        let block = self.block;
        let keys = self.order_by.iter().map(|item| {
            let column = a.base_column(block.resolved(&item.value)?.plain_column()?)?;
            JoinKeyType::of(column.definition)
                .filter(|k| matches!(k, JoinKeyType::Integer | JoinKeyType::DateTime))?;
            Some(JoinSortKey {
                at: self.add_hidden(column)?,
                is_descending: item.is_descending,
            })
        });
        keys.collect()
    }

    /// Completes the order of each input with the primary keys of its tables, so that the pages of a result
    /// neither repeat nor lose rows.
    fn break_ties(&mut self) {
        let a = self.a;
        let order_by = self.order_by;
        let sorted = order_by
            .iter()
            .filter_map(|o| a.base_column(self.block.resolved(&o.value)?.plain_column()?));
        let sorted = Vec::from_iter(sorted);
        let is_descending = order_by.last().is_some_and(|o| o.is_descending);
        let is_paged = !order_by.is_empty() || self.has_limit;
        for input in self
            .inputs
            .iter_mut()
            .filter(|i| !matches!(i.role, InputRole::Semi | InputRole::Anti))
        {
            let is_sorted = !input.order.is_empty();
            // A sort would keep the driver from stopping at its first rows.
            if !is_paged || input.role == InputRole::Driver && order_by.is_empty() {
                continue;
            }
            let mut tables = input.instances.clone();
            tables.sort_by_key(|i| sorted.first().is_none_or(|c| c.instance != *i));
            // Further tables would defeat an index on the sort columns.
            for i in tables
                .into_iter()
                .take(if is_sorted { 1 } else { usize::MAX })
            {
                let key = a.instances[i]
                    .table()
                    .map_or(&[][..], |t| tie_breakers(&t.definition));
                for column in key {
                    let name = quote_qualified(&a.instances[i].label, column);
                    let is_known = is_sorted
                        && sorted
                            .iter()
                            .any(|c| c.instance == i && c.definition.name == *column)
                        || input.keys.iter().any(|k| k.inner == name);
                    if !is_known {
                        let direction = if is_sorted && is_descending {
                            " DESC"
                        } else {
                            ""
                        };
                        input
                            .order
                            .push(SqlTemplate::default().text(name + direction));
                    }
                }
            }
        }
    }

    /// False if an input other than the driver would read the clock or run a subquery, once per batch.
    fn are_lookups_simple(&self) -> bool {
        let driver = &self.inputs[0].instances;
        let is_simple = |e: &&AnalyzedExpr<'a>| !self.a.properties(e).effects.clock;
        let of_subqueries = self
            .a
            .blocks
            .iter()
            .filter(|b| !std::ptr::eq(*b, self.block));
        let mut inner = of_subqueries.flat_map(Block::expressions);
        let is_of_driver = |e: &AnalyzedExpr<'a>| {
            !e.instances.is_empty() && e.instances.iter().all(|i| driver.contains(i))
        };
        let is_lookup = |e: &AnalyzedExpr<'a>| {
            let blocks = e.queries.iter().map(|q| self.a.block_of(*q));
            blocks
                .into_iter()
                .all(|b| b.is_some_and(|b| self.inputs.iter().any(|i| i.instances == b.instances)))
        };
        let mut own = self.block.expressions().into_iter();
        inner.all(|e| is_simple(&e))
            && own.all(|e| is_of_driver(e) || is_simple(&e) && is_lookup(e))
    }
}
