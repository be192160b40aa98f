//! Views over tables with rows on several shards.
//!
//! If the rows of a view are those of its parts, shard by shard, it is a table to the planner: sharded like
//! its tables, or the same everywhere. Each shard has the view, with its definer, and reads its own part.
//! A view that needs rows together (groups, an order, a join off the key) is on one shard only by its
//! definition; what it shows is computed from copies, wherever a statement names it.

mod lost;
pub(crate) mod updatable;

pub(crate) use lost::Lost;

use self::updatable::UpdatableView;
use crate::Refusal;
use crate::analyze::block::{Body, ItemKind, Meaning};
use crate::analyze::calls::Call;
use crate::analyze::dml::changed_instances;
use crate::analyze::{Analysis, merging_clause};
use crate::names::{Common, Named, named};
use crate::plan::{Plan, PlanContext, Planned, Read, Target};
use catalog::SameName;
use catalog::{Catalog, KeyColumn, Placement, Sharding, Table, TableDefinition, TableName};
use errors::DdlError;
use sql::{Flavor, LexMode, Lexed, Statement};
use std::sync::Arc;

/// Where the rows of a query are that is to become a view.
#[derive(Debug, Clone)]
pub enum ViewRows {
    /// Each shard has a part of them, like this table.
    Parts(Arc<Table>),
    /// Each shard has all.
    Anywhere,
    /// They have to be computed from the rows of several shards.
    Together,
}

impl ViewRows {
    /// Those of a query on tables that are not all on one shard, or why it can be no view.
    pub fn of(ctx: PlanContext<'_>, query: &[u8]) -> Result<Self, Refusal> {
        let lexed = Lexed::new(query, ctx.mode, ctx.flavor).map_err(Refusal::syntax)?;
        let planned = Planned::of(ctx, query, &lexed);
        let table = planned.tables.first().map(ToString::to_string);
        let unfit = || DdlError::ViewOfSeveral {
            table: table.unwrap_or_default(),
        };
        let f = match planned.plan {
            Plan::Forward(f) if !f.traits.of_session() => f,
            Plan::Temporary(t) => return Err(t.refusal),
            Plan::Refuse(refusal) => return Err(refusal),
            _ => return Err(unfit().into()),
        };
        match (f.target, f.together) {
            // Each shard would have its own UUID().
            (Target::Any, _) if f.traits.non_deterministic => Ok(Self::Together),
            (Target::Any, _) => Ok(Self::Anywhere),
            (
                Target::Keyed {
                    tables,
                    home: None,
                    obstacle: None,
                    ..
                },
                _,
            ) => {
                let like = tables.into_iter().next().ok_or_else(unfit)?;
                Ok(Self::Parts(like.table))
            }
            (_, Some(together)) => together.gather.map(|_| Self::Together),
            _ => Err(unfit().into()),
        }
    }
}

/// How a view is sharded whose rows are parted like those of a table: by the columns that show the key of
/// one of its tables. If it shows none, no condition can name a shard.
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

/// What `read` finds in the query of a view, if that is one SELECT with an item for each column.
fn analyzed<T>(
    ctx: PlanContext<'_>,
    view: &TableDefinition,
    read: impl FnOnce(&Analysis<'_>) -> Option<T>,
) -> Option<T> {
    let text = view.view.as_ref()?.as_bytes();
    // It has the whole names of all tables.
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

fn shown_key(a: &Analysis<'_>, view: &TableDefinition, like: &Sharding) -> Option<Vec<KeyColumn>> {
    let block = a.blocks.first()?;
    let shown = |i: usize, column: &str| {
        let items = block.items.iter().zip(&view.columns);
        let mut items = items.filter_map(|(item, shown)| match &item.kind {
            ItemKind::Value(piece) => Some((piece.plain_column()?, shown)),
            _ => None,
        });
        items.find_map(|(c, shown)| {
            let same = c.name.last()?.value.is_name(column);
            (same && c.meaning == Meaning::Instance(i)).then_some(&shown.name)
        })
    };
    a.sharded().into_iter().find_map(|i| {
        let own = a.instances[i].sharding()?;
        if own.group.id != like.group.id || a.instances[i].block != 0 || a.may_be_missing(i) {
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

/// Tables that the query of a view names, and where its servers' names are read.
fn named_in(catalog: &Catalog, view: &Table) -> Option<(Named, Lexed)> {
    let text = view.definition.view.as_ref()?.as_bytes();
    let flavor = Flavor::default().with_lower_case_names(catalog.lower_case_names);
    let lexed = Lexed::new(text, LexMode::default(), flavor).ok()?;
    let names = named(catalog, None, text, &lexed.tokens);
    Some((names, lexed))
}

/// The views of a catalog with the tables that they name: read once, and asked for many tables.
#[derive(Debug)]
pub struct Views(Vec<(TableName, Vec<TableName>)>);

impl Views {
    /// Those of a catalog.
    pub fn of(catalog: &Catalog) -> Views {
        let views = catalog.tables.values().filter(|t| t.is_view());
        let views = views.filter_map(|v| {
            let tables = named_in(catalog, v)?.0.tables;
            let tables = tables.iter().map(|t| t.name.clone());
            Some((v.name.clone(), tables.collect()))
        });
        Views(views.collect())
    }

    /// Views that show rows of any of these tables, through other views too; each behind those that it names.
    pub fn over(&self, tables: &[TableName]) -> Vec<TableName> {
        type View = (TableName, Vec<TableName>);
        let (mut over, mut left): (Vec<&View>, Vec<&View>) = (Vec::new(), self.0.iter().collect());
        loop {
            let is_over =
                |t: &TableName| tables.contains(t) || over.iter().any(|(view, _)| view == t);
            let (more, others): (Vec<_>, Vec<_>) = left
                .into_iter()
                .partition(|(_, named)| named.iter().any(is_over));
            if more.is_empty() {
                break;
            }
            over.extend(more);
            left = others;
        }
        let names_other =
            |(_, named): &View, over: &[&View]| over.iter().any(|(view, _)| named.contains(view));
        let mut out = Vec::new();
        while let Some(next) = over.iter().position(|v| !names_other(v, &over)) {
            out.push(over.remove(next).0.clone());
        }
        out
    }
}

/// True for a view that is defined on one shard and needs rows of others.
pub(crate) fn is_of_several(catalog: &Catalog, table: &Table) -> bool {
    let Placement::View(home) = table.placement else {
        return false;
    };
    let Some((names, _)) = named_in(catalog, table) else {
        return false;
    };
    match names.common() {
        Common::OneShard(shard) => shard != home,
        Common::Nothing | Common::Reference => false,
        Common::Sharded(_) | Common::Apart(..) => true,
    }
}

/// A table that a view needs, and the names in the view's query: any of them may be a column of it.
pub(crate) struct Needed {
    pub table: Arc<Table>,
    pub columns: Vec<String>,
}

/// Everything that a view needs which is computed from copies; what depends on others stands behind them.
pub(crate) fn needed(
    catalog: &Catalog,
    view: &Table,
    is_computed: &dyn Fn(&Table) -> bool,
    out: &mut Vec<Needed>,
) {
    let (Some((names, lexed)), Some(text)) = (named_in(catalog, view), &view.definition.view)
    else {
        return;
    };
    let columns = lexed.tokens.iter();
    let columns = columns.filter_map(|t| sql::ident::name_of(text.as_bytes(), *t));
    let columns: Vec<String> = columns.map(|c| c.to_lowercase()).collect();
    for table in names.tables {
        if table.id != view.id && is_computed(&table) {
            needed(catalog, &table, is_computed, out);
        }
        let columns = columns.clone();
        out.push(Needed { table, columns });
    }
}

/// The tables and views that a view reads, through other views too; none for a table.
pub(crate) fn read_by(catalog: &Catalog, view: &Table) -> Vec<Arc<Table>> {
    let mut all = Vec::new();
    needed(catalog, view, &Table::is_view, &mut all);
    all.into_iter().map(|n| n.table).collect()
}

/// True for a view of one SELECT that joins and filters tables: a server reads these in its place, unless it
/// was made with ALGORITHM = TEMPTABLE.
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

/// True for a view that no server merges into a statement: its rows are computed first.
pub(crate) fn is_materialized(ctx: PlanContext<'_>, view: &Table) -> bool {
    let judged = analyzed(ctx, &view.definition, |a| {
        let (query, block) = (a.queries.first()?, a.blocks.first()?);
        let aggregates = block.pieces().iter().any(|p| a.class(p).has_aggregate);
        let is_limited = query.ast.limit_clause.is_some();
        Some(aggregates || is_limited || block.is_distinct() || !block.group_by.is_empty())
    });
    judged == Some(true)
}

/// True for a view over a table that is on several shards.
pub(crate) fn is_spread(catalog: &Catalog, table: &Table) -> bool {
    match table.placement {
        _ if table.definition.view.is_none() => false,
        Placement::Single(_) => false,
        Placement::Reference | Placement::Sharded(_) => true,
        // A reference table changes on every shard or on none.
        Placement::View(_) => shows_spread(catalog, table),
    }
}

/// True if a view shows a table that is on several shards, itself or by others.
fn shows_spread(catalog: &Catalog, view: &Table) -> bool {
    named_in(catalog, view).is_some_and(|(names, _)| {
        names.tables.iter().any(|t| match t.placement {
            Placement::Single(_) => false,
            Placement::View(_) => t.id != view.id && shows_spread(catalog, t),
            Placement::Reference | Placement::Sharded(_) => true,
        })
    })
}

/// True for a reference table, and for a view that shows one, itself or by others.
pub(crate) fn shows_reference(catalog: &Catalog, table: &Table) -> bool {
    table.placement == Placement::Reference
        || named_in(catalog, table).is_some_and(|(names, _)| {
            let mut others = names.tables.iter().filter(|t| t.id != table.id);
            others.any(|t| shows_reference(catalog, t))
        })
}

/// True if a view divides, itself or by others: its columns have more digits than they show.
pub(crate) fn divides(catalog: &Catalog, view: &Table) -> bool {
    let query = view.definition.view.as_deref().unwrap_or_default();
    let own = query.contains('/') || query.contains("avg(");
    own || named_in(catalog, view).is_some_and(|(names, _)| {
        let mut views = names
            .tables
            .iter()
            .filter(|t| t.is_view() && t.id != view.id);
        views.any(|t| divides(catalog, t))
    })
}

/// The view over tables of several shards that a statement may change rows through, if there is one.
pub(crate) fn changed_through(
    read: Read<'_>,
    statement: &Statement,
) -> Result<Option<UpdatableView>, Refusal> {
    let (ctx, named) = (read.ctx, &read.names.tables);
    let is_it = |t: &&Arc<Table>| is_spread(ctx.catalog, t);
    let is_known = |name: &sql::ObjectName| {
        let database = name.database.as_deref().or(ctx.database);
        database.is_some_and(|d| ctx.catalog.table(d, &name.name).is_some())
    };
    let view = match statement {
        // A temporary table is not among the named ones.
        Statement::Insert(Some(insert)) if !is_known(&insert.table) => None,
        // What it fills is named first; others are read.
        Statement::Insert(_) | Statement::Load(_) => named.first().filter(is_it).cloned(),
        Statement::Update | Statement::Delete if named.iter().any(|t| is_it(&t)) => {
            let changed = changed_tables(read).unwrap_or_else(|| named.to_vec());
            changed.iter().find(is_it).cloned()
        }
        _ => None,
    };
    view.map(|view| UpdatableView::of(ctx, &view)).transpose()
}

/// Those of an UPDATE or DELETE; `None` if any that it names may be among them.
fn changed_tables(read: Read<'_>) -> Option<Vec<Arc<Table>>> {
    let parsed = sql::parse::parse(read.text, read.tokens, read.ctx.mode).ok()?;
    let a = Analysis::of(read.ctx, read.text, read.tokens, &parsed);
    let changed = changed_instances(&a)?.into_iter();
    changed.map(|i| i.table().cloned()).collect()
}
