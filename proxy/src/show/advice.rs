//! What another sharding key would give a statement: it is planned again as if its tables had one.

use catalog::{Catalog, Function, GroupId, Placement, Sharding, Table, TableName};
use router::plan::PlanContext;
use router::{Operator, Plan, Planned, RouteContext};
use schema::key::{check_unique_keys, sharding_key};
use sql::Lexed;
use sql::ident::{name_of, quote_name, quote_qualified};
use std::sync::Arc;

/// Plans that are made to find a better one.
const TRIED_MAX: usize = 50;

/// What a statement takes, from the least to the most.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Effort {
    OneShard,
    EachShard,
    Copies,
}

impl Effort {
    fn of(planned: &Planned, cx: &RouteContext<'_>) -> Option<Effort> {
        let Plan::Forward(f) = &planned.plan else {
            return None;
        };
        Some(match f.route(cx).ok()? {
            Operator::One(_) | Operator::Any => Effort::OneShard,
            Operator::Gather(_) | Operator::Stage(_) => Effort::Copies,
            _ => Effort::EachShard,
        })
    }
}

/// A table as if its rows were sharded by one column.
struct Tried {
    name: TableName,
    column: String,
    table: Arc<Table>,
}

/// The cheaper way that other sharding keys would open, in words; `None` if there is none.
pub(super) fn advice(
    (ctx, planned): (PlanContext<'_>, &Planned),
    (text, lexed): (&[u8], &Lexed),
    cx: &RouteContext<'_>,
) -> Option<String> {
    let now = Effort::of(planned, cx)?;
    if now == Effort::OneShard {
        return None;
    }
    let (mut tried, mut best) = (0, (now, Vec::new()));
    let all: Vec<Vec<Tried>> = planned
        .tables
        .iter()
        .map(|name| keys(ctx.catalog, name, (text, lexed)))
        .collect();
    // One copy, in which tables are exchanged: there may be thousands.
    let mut catalog = Catalog::clone(ctx.catalog);
    for others in combined(&all) {
        tried += 1;
        if tried > TRIED_MAX {
            break;
        }
        let others_now = others.iter().map(|t| (&t.name, &t.table));
        exchange(&mut catalog, others_now);
        let then = {
            let ctx = PlanContext {
                catalog: &catalog,
                ..ctx
            };
            let cx = RouteContext {
                catalog: &catalog,
                ..*cx
            };
            Effort::of(&Planned::of(ctx, text, lexed), &cx)
        };
        let real = others.iter().map(|t| &t.name);
        let real = real.filter_map(|n| Some((n, ctx.catalog.tables.get(n)?)));
        exchange(&mut catalog, real);
        if let Some(then) = then.filter(|then| *then < best.0) {
            best = (then, others);
        }
    }
    let (then, others) = best;
    (then < now).then(|| advice_text(then, &others))
}

fn exchange<'t>(
    catalog: &mut Catalog,
    tables: impl Iterator<Item = (&'t TableName, &'t Arc<Table>)>,
) {
    let all = Arc::make_mut(&mut catalog.tables);
    for (name, table) in tables {
        all.insert(name.clone(), table.clone());
    }
}

/// One column or none of each table, those that change least first.
fn combined(all: &[Vec<Tried>]) -> Vec<Vec<&Tried>> {
    let mut out: Vec<Vec<&Tried>> = vec![Vec::new()];
    for of_table in all {
        let with = out.iter().flat_map(|before| {
            let one = |t| before.iter().copied().chain([t]).collect();
            of_table.iter().map(one).collect::<Vec<_>>()
        });
        let with: Vec<_> = with.take(TRIED_MAX).collect();
        out.extend(with);
    }
    out.sort_by_key(Vec::len);
    out.retain(|t| !t.is_empty());
    out
}

/// A table by each column that the statement names and that can be its sharding key.
fn keys(catalog: &Catalog, name: &TableName, (text, lexed): (&[u8], &Lexed)) -> Vec<Tried> {
    let Some(table) = catalog.tables.get(name).filter(|t| !t.is_view()) else {
        return Vec::new();
    };
    if table.placement == Placement::Reference {
        return Vec::new();
    }
    let names: Vec<String> = lexed
        .tokens
        .iter()
        .filter_map(|t| name_of(text, *t))
        .collect();
    let columns = table.definition.columns.iter().map(|c| &c.name);
    let named = columns.filter(|c| names.iter().any(|n| n.eq_ignore_ascii_case(c)));
    let shards: Vec<_> = catalog.open_shards().collect();
    let by = |column: &String| {
        let key = sharding_key(&table.definition, std::slice::from_ref(column)).ok()?;
        let ids = table.auto_increment.as_ref().map(|a| a.column.as_str());
        check_unique_keys(&table.definition, &key, ids).ok()?;
        let sharding = Sharding::new(key, Function::even_hash(&shards), GroupId(0)).ok()?;
        let is_so = |s: &Sharding| s.key == sharding.key && s.is_placed_like(&sharding);
        if table.sharding().is_some_and(is_so) {
            return None;
        }
        // Tables that are placed alike are one group.
        let mut groups = catalog.tables.values().filter_map(|t| t.sharding());
        let alike = groups.find(|s| s.is_placed_like(&sharding));
        let sharding = match alike {
            Some(s) => Sharding::in_group(sharding.key, s.group.clone()).ok()?,
            None => sharding,
        };
        let placement = Placement::Sharded(Box::new(sharding));
        let table = Table {
            placement,
            ..Table::clone(table)
        };
        Some(Tried {
            name: name.clone(),
            column: column.clone(),
            table: Arc::new(table),
        })
    };
    named.filter_map(by).collect()
}

fn advice_text(then: Effort, others: &[&Tried]) -> String {
    let what = match then {
        Effort::OneShard => "one shard would answer",
        Effort::EachShard | Effort::Copies => "no rows would be copied",
    };
    let change = |t: &&Tried| {
        let table = quote_qualified(&t.name.database, &t.name.table);
        format!(
            "ALTER TABLE {table} RESHARD BY HASH ({})",
            quote_name(&t.column)
        )
    };
    let changes: Vec<_> = others.iter().map(change).collect();
    format!(
        "{what} after {}; see what that does to other statements",
        changes.join(" and ")
    )
}
