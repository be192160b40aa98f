//! Views over sharded and reference tables.
//!
//! If a view's rows are the union of its rows on each shard, the planner treats it as a table: sharded like
//! its base tables, or the same on all shards. Each shard then has the view, with its definer, and reads its
//! own part. A view that combines rows of several shards (grouping, ordering, a join that is not on the
//! sharding key) is defined on one shard only, and is computed by a gather whenever a statement references
//! it.

mod type_loss;
pub(crate) mod updatable;

pub(crate) use type_loss::TypeLoss;

use super::{Analysis, merging_clause};
use crate::analyze::block::{Binding, Body};
use crate::analyze::calls::Call;
use crate::analyze::context::PlanContext;
use crate::analyze::table_references::{CommonPlacement, ReferencedTables, referenced_tables};
use catalog::{
    Capability, Catalog, KeyColumn, Placement, SameName, Sharding, Table, TableDefinition,
    TableName,
};
use sql::{Flavor, LexMode, Lexed, Op, TokenKind};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The sharding of a view that is distributed like the table `like`. Its key is the view columns that expose
/// the sharding key of one base table. If there are none, no condition can prune shards.
pub fn sharding(ctx: PlanContext<'_>, view: &TableDefinition, like: &Table) -> Option<Sharding> {
    let own = like.sharding()?;
    let key = analyzed(ctx, view, |a| shown_key(a, view, own)).unwrap_or_else(|| {
        let hidden = |k: &KeyColumn| KeyColumn {
            name: String::new(),
            kind: k.kind.clone(),
        };
        own.key.iter().map(hidden).collect()
    });
    Sharding::in_group(key, own.group.clone()).ok()
}

/// Analyzes a view's query and applies `read`, if the query is one SELECT with one item per view column.
pub(crate) fn analyzed<T>(
    ctx: PlanContext<'_>,
    view: &TableDefinition,
    read: impl FnOnce(&Analysis<'_>) -> Option<T>,
) -> Option<T> {
    let text = view.view.as_ref()?.as_bytes();
    // The stored query has fully qualified table names.
    let ctx = PlanContext {
        database: None,
        mode: LexMode::default(),
        ..ctx
    };
    let lexed = Lexed::new(text, ctx.mode, ctx.flavor).ok()?;
    let parsed = sql::parse::parse(text, &lexed.tokens, ctx.mode).ok()?;
    let a = Analysis::of(ctx, text, &lexed.tokens, &parsed);
    let (Body::Block(0), block) = (&a.queries.first()?.body, a.blocks.first()?) else {
        return None;
    };
    if a.doubt.is_some() || !a.is_understood || block.items.len() != view.columns.len() {
        return None;
    }
    read(&a)
}

fn shown_key(
    analysis: &Analysis<'_>,
    view: &TableDefinition,
    like: &Sharding,
) -> Option<Vec<KeyColumn>> {
    let block = analysis.blocks.first()?;
    let shown = |i: usize, column: &str| {
        let mut items = block.items.iter().zip(&view.columns);
        items.find_map(|(item, shown)| {
            let c = item.value()?.plain_column()?;
            let same = c.name.last()?.value.is_name(column);
            (same && c.binding == Binding::Instance(i)).then_some(&shown.name)
        })
    };
    analysis.sharded().into_iter().find_map(|i| {
        let own = analysis.instances[i].sharding()?;
        if own.group.id != like.group.id
            || analysis.instances[i].block != 0
            || analysis.is_on_nullable_side(i)
        {
            return None;
        }
        let key = own.key.iter().map(|k| {
            Some(KeyColumn {
                name: shown(i, &k.name)?.clone(),
                kind: k.kind.clone(),
            })
        });
        key.collect()
    })
}

/// The tables that a view's query references, and the query's tokens.
fn view_references(catalog: &Catalog, view: &Table) -> Option<(ReferencedTables, Lexed)> {
    let text = view.definition.view.as_ref()?.as_bytes();
    let flavor = Flavor::default().with_lower_case_names(catalog.lower_case_names);
    let lexed = Lexed::new(text, LexMode::default(), flavor).ok()?;
    let names = referenced_tables(catalog, None, text, &lexed.tokens);
    Some((names, lexed))
}

/// The qualified names in a view's stored query, which include all its tables, whether or not they exist.
fn qualified_names(catalog: &Catalog, view: &TableName) -> Option<BTreeSet<TableName>> {
    let definition = &catalog.tables.get(view)?.definition;
    let text = definition.view.as_ref()?.as_bytes();
    let flavor = Flavor::default().with_lower_case_names(catalog.lower_case_names);
    let lexed = Lexed::new(text, LexMode::default(), flavor).ok()?;
    let name = |token| sql::ident::name_of(text, token);
    let dotted = lexed
        .tokens
        .windows(3)
        .filter(|w| w[1].kind == TokenKind::Op(Op::Dot));
    let names = dotted.filter_map(|w| Some(TableName::new(name(w[0])?, name(w[2])?)));
    Some(names.collect())
}

/// The views of a catalog, each with the tables that it references. Built once and queried for many tables.
#[derive(Debug, Clone, Default)]
pub struct Views {
    tables_by_view: BTreeMap<TableName, BTreeSet<TableName>>,
    views_by_table: BTreeMap<TableName, BTreeSet<TableName>>,
}

impl Views {
    /// Collects the views of a catalog.
    pub fn of(catalog: &Catalog) -> Views {
        let mut views = Views::default();
        for view in catalog.tables.values().filter(|t| t.is_view()) {
            views.update(catalog, &view.name);
        }
        views
    }

    /// Follows the creation, change or removal of the catalog's entry `name`, which need not be a view.
    pub fn update(&mut self, catalog: &Catalog, name: &TableName) {
        for table in self.tables_by_view.remove(name).unwrap_or_default() {
            let mut views = self.views_by_table.remove(&table).unwrap_or_default();
            views.remove(name);
            if !views.is_empty() {
                self.views_by_table.insert(table, views);
            }
        }
        let Some(tables) = qualified_names(catalog, name) else {
            return;
        };
        for table in &tables {
            let views = self.views_by_table.entry(table.clone()).or_default();
            views.insert(name.clone());
        }
        self.tables_by_view.insert(name.clone(), tables);
    }

    /// The views that depend on any of `tables`, directly or through other views, in dependency order.
    pub fn over(&self, tables: &[TableName]) -> Vec<TableName> {
        let mut over: Vec<&TableName> = Vec::new();
        let mut level = BTreeSet::from_iter(tables);
        while !level.is_empty() {
            let views = level
                .into_iter()
                .filter_map(|table| self.views_by_table.get(table));
            level = views
                .flatten()
                .filter(|view| !over.contains(view))
                .collect();
            over.extend(level.iter().copied());
        }
        let names_other = |view: &TableName, over: &[&TableName]| {
            let named = self.tables_by_view.get(view);
            named.is_some_and(|named| over.iter().any(|other| named.contains(*other)))
        };
        let mut out = Vec::new();
        while let Some(next) = over.iter().position(|v| !names_other(v, &over)) {
            out.push(over.remove(next).clone());
        }
        out
    }
}

/// The views that use `name`, directly or through other views. The table need not exist.
pub fn views_naming(catalog: &Catalog, name: &TableName) -> Vec<Arc<Table>> {
    // A stored query qualifies and quotes every table.
    let quoted = name.quoted().to_lowercase();
    let names_it = |t: &&Arc<Table>| {
        let query = t.definition.view.as_ref();
        query.is_some_and(|q| q.to_lowercase().contains(&quoted))
    };
    let direct = catalog.tables.values().filter(names_it);
    let mut names = Vec::from_iter(direct.map(|t| t.name.clone()));
    if !names.is_empty() {
        let indirect = Views::of(catalog).over(&names);
        names.retain(|name| !indirect.contains(name));
        names.extend(indirect);
    }
    Vec::from_iter(names.iter().filter_map(|n| catalog.tables.get(n).cloned()))
}

/// True for a view that is defined on one shard but needs rows of other shards.
pub fn needs_gather(catalog: &Catalog, table: &Table) -> bool {
    let Placement::View(defined_on) = table.placement else {
        return false;
    };
    let Some((names, _)) = view_references(catalog, table) else {
        return false;
    };
    match names.common_placement() {
        CommonPlacement::OneShard(shard) => shard != defined_on,
        CommonPlacement::NoTables | CommonPlacement::Reference => false,
        CommonPlacement::Sharded(_) | CommonPlacement::DifferentShards(..) => true,
    }
}

/// A table that a view depends on, with the identifiers of the view's query, any of which may be one of its
/// columns.
pub(crate) struct ViewDependency {
    pub table: Arc<Table>,
    pub columns: Vec<String>,
}

/// Collects all dependencies of a view that is computed by a gather, in dependency order.
pub(crate) fn dependencies(
    catalog: &Catalog,
    view: &Table,
    is_computed: &dyn Fn(&Table) -> bool,
    out: &mut Vec<ViewDependency>,
) {
    let (Some((names, lexed)), Some(text)) =
        (view_references(catalog, view), &view.definition.view)
    else {
        return;
    };
    let columns = lexed.tokens.iter();
    let columns = columns.filter_map(|t| sql::ident::name_of(text.as_bytes(), *t));
    let columns: Vec<String> = columns.map(|c| c.to_lowercase()).collect();
    for table in names.tables {
        if table.id != view.id && is_computed(&table) {
            dependencies(catalog, &table, is_computed, out);
        }
        let columns = columns.clone();
        out.push(ViewDependency { table, columns });
    }
}

/// The tables and views that a view reads, directly or through other views; empty for a base table.
pub fn read_by(catalog: &Catalog, view: &Table) -> Vec<Arc<Table>> {
    let mut all = Vec::new();
    dependencies(catalog, view, &Table::is_view, &mut all);
    all.into_iter().map(|n| n.table).collect()
}

/// True for a view of one SELECT that only joins and filters tables. A server merges such a view into the
/// statement, unless it was created with ALGORITHM = TEMPTABLE.
pub(crate) fn is_mergeable(ctx: PlanContext<'_>, view: &Table) -> bool {
    let judged = analyzed(ctx, &view.definition, |a| {
        let mut tables = a.instances.iter().map(|i| i.table());
        let is_random = |c: &Call| {
            c.function
                .is_none_or(|f| f.effects.random || f.effects.counter)
        };
        let is_plain = a.blocks.len() == 1
            && !a.instances.is_empty()
            && tables.all(|t| t.is_some_and(|t| !t.is_view()))
            && merging_clause(a.queries.first()?.ast).is_none()
            && !a.calls.iter().any(|c| c.combines_rows() || is_random(c));
        Some(is_plain)
    });
    judged == Some(true)
}

/// True for a view that servers never merge into a statement, but always materialize.
pub(crate) fn is_materialized(ctx: PlanContext<'_>, view: &Table) -> bool {
    let judged = analyzed(ctx, &view.definition, |a| {
        let query = a.queries.first()?;
        let block = a.blocks.first()?;
        let aggregates = block
            .expressions()
            .iter()
            .any(|p| a.properties(p).has_aggregate);
        let is_limited = query.ast.limit_clause.is_some();
        Some(aggregates || is_limited || block.is_distinct() || !block.group_by.is_empty())
    });
    judged == Some(true)
}

/// True for a view over a sharded or reference table, or over a table on PostgreSQL.
pub(crate) fn is_cross_shard_view(catalog: &Catalog, table: &Table) -> bool {
    match table.placement {
        _ if table.definition.view.is_none() => false,
        Placement::Single(_) => false,
        Placement::Reference | Placement::Sharded(_) => true,
        // A reference table must be modified on all shards or on none.
        Placement::View(_) => reads_distributed_table(catalog, table),
    }
}

/// True if a view reads a sharded, reference or PostgreSQL table, directly or through other views.
fn reads_distributed_table(catalog: &Catalog, view: &Table) -> bool {
    view_references(catalog, view).is_some_and(|(names, _)| {
        names.tables.iter().any(|t| match t.placement {
            Placement::Single(shard) => !catalog.shard_has(shard, Capability::StoredObjects),
            Placement::View(_) => t.id != view.id && reads_distributed_table(catalog, t),
            Placement::Reference | Placement::Sharded(_) => true,
        })
    })
}

/// True for a reference table, and for a view that reads one directly or through other views.
pub(crate) fn reads_reference_table(catalog: &Catalog, table: &Table) -> bool {
    table.placement == Placement::Reference
        || view_references(catalog, table).is_some_and(|(names, _)| {
            let mut others = names.tables.iter().filter(|t| t.id != table.id);
            others.any(|t| reads_reference_table(catalog, t))
        })
}

/// True if a view uses division, directly or through other views. Its columns then have more digits than they
/// display.
pub(crate) fn divides(catalog: &Catalog, view: &Table) -> bool {
    let query = view.definition.view.as_deref().unwrap_or_default();
    let own = query.contains('/') || query.contains("avg(");
    own || view_references(catalog, view).is_some_and(|(names, _)| {
        let mut views = names
            .tables
            .iter()
            .filter(|t| t.is_view() && t.id != view.id);
        views.any(|t| divides(catalog, t))
    })
}
