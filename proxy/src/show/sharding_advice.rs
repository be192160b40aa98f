//! Sharding key advice for EXPLAIN SHARD: replans the statement with hypothetical sharding keys to find a
//! cheaper plan.

use catalog::{Catalog, Function, GroupId, Placement, Sharding, Table, TableName};
use router::plan::PlanContext;
use router::{Operator, Plan, PlannedStatement, RouteContext};
use schema::key::{check_unique_keys, sharding_key};
use sql::Lexed;
use sql::ident::{name_of, quote_name, quote_qualified};
use std::sync::Arc;

/// The maximum number of alternative plans to try.
const CANDIDATES_MAX: usize = 50;

/// The cost class of a plan, from cheapest to most expensive.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum PlanCost {
    OneShard,
    Scatter,
    Gather,
}

impl PlanCost {
    fn of(planned: &PlannedStatement, cx: &RouteContext<'_>) -> Option<PlanCost> {
        let Plan::Query(f) = &planned.plan else {
            return None;
        };
        Some(match f.route(cx).ok()? {
            Operator::One(_) | Operator::Any => PlanCost::OneShard,
            Operator::Gather(_) | Operator::Stage(_) => PlanCost::Gather,
            _ => PlanCost::Scatter,
        })
    }
}

/// A table as it would be if sharded by `column`.
struct Candidate {
    name: TableName,
    column: String,
    table: Arc<Table>,
}

/// Describes the sharding keys that would give the statement a cheaper plan; `None` if there are none.
pub(super) fn advice(
    (ctx, planned): (PlanContext<'_>, &PlannedStatement),
    (text, lexed): (&[u8], &Lexed),
    cx: &RouteContext<'_>,
) -> Option<String> {
    let current = PlanCost::of(planned, cx)?;
    if current == PlanCost::OneShard {
        return None;
    }
    let (mut tried, mut best) = (0, (current, Vec::new()));
    let all: Vec<Vec<Candidate>> = planned
        .tables
        .iter()
        .map(|name| candidate_keys(ctx.catalog, name, (text, lexed)))
        .collect();
    // Clone the catalog once and swap tables in and out: it may have thousands of tables.
    let mut catalog = Catalog::clone(ctx.catalog);
    for candidates in combinations(&all) {
        tried += 1;
        if tried > CANDIDATES_MAX {
            break;
        }
        let replacements = candidates.iter().map(|t| (&t.name, &t.table));
        replace_tables(&mut catalog, replacements);
        let cost = {
            let ctx = PlanContext {
                catalog: &catalog,
                ..ctx
            };
            let cx = RouteContext {
                catalog: &catalog,
                ..*cx
            };
            PlanCost::of(&PlannedStatement::of(ctx, text, lexed), &cx)
        };
        let real = candidates.iter().map(|t| &t.name);
        let real = real.filter_map(|n| Some((n, ctx.catalog.tables.get(n)?)));
        replace_tables(&mut catalog, real);
        if let Some(cost) = cost.filter(|cost| *cost < best.0) {
            best = (cost, candidates);
        }
    }
    let (cost, candidates) = best;
    (cost < current).then(|| advice_text(cost, &candidates))
}

fn replace_tables<'t>(
    catalog: &mut Catalog,
    tables: impl Iterator<Item = (&'t TableName, &'t Arc<Table>)>,
) {
    let all = Arc::make_mut(&mut catalog.tables);
    for (name, table) in tables {
        all.insert(name.clone(), table.clone());
    }
}

/// Returns combinations of at most one candidate per table, those with the fewest changes first.
fn combinations(all: &[Vec<Candidate>]) -> Vec<Vec<&Candidate>> {
    let mut out: Vec<Vec<&Candidate>> = vec![Vec::new()];
    for of_table in all {
        let with = out.iter().flat_map(|before| {
            let one = |t| before.iter().copied().chain([t]).collect();
            of_table.iter().map(one).collect::<Vec<_>>()
        });
        let with: Vec<_> = with.take(CANDIDATES_MAX).collect();
        out.extend(with);
    }
    out.sort_by_key(Vec::len);
    out.retain(|t| !t.is_empty());
    out
}

/// Returns a candidate for each column that the statement mentions and that is a valid sharding key.
fn candidate_keys(
    catalog: &Catalog,
    name: &TableName,
    (text, lexed): (&[u8], &Lexed),
) -> Vec<Candidate> {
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
        let is_same = |s: &Sharding| s.key == sharding.key && s.is_placed_like(&sharding);
        if table.sharding().is_some_and(is_same) {
            return None;
        }
        // Tables with the same placement belong to one table group.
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
        Some(Candidate {
            name: name.clone(),
            column: column.clone(),
            table: Arc::new(table),
        })
    };
    named.filter_map(by).collect()
}

fn advice_text(cost: PlanCost, candidates: &[&Candidate]) -> String {
    let what = match cost {
        PlanCost::OneShard => "the statement would run on a single shard",
        PlanCost::Scatter | PlanCost::Gather => "no rows would be copied between shards",
    };
    let change = |t: &&Candidate| {
        let table = quote_qualified(&t.name.database, &t.name.table);
        format!(
            "ALTER TABLE {table} RESHARD BY HASH ({})",
            quote_name(&t.column)
        )
    };
    let changes: Vec<_> = candidates.iter().map(change).collect();
    format!(
        "{what} after {}; check the effect on other statements first",
        changes.join(" and ")
    )
}
