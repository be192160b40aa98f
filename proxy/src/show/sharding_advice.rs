//! Sharding key advice for EXPLAIN SHARD: replans the statement with hypothetical sharding keys to find a
//! cheaper plan.

use catalog::{Catalog, Placement, Table, TableName};
use router::{Plan, PlanContext, PlannedStatement, RouteContext};
use schema::global_index::check_indexed_keys;
use schema::hypothetical::{PlanCost, sharded_by};
use sql::Lexed;
use sql::ident::{name_of, quote_name, quote_qualified};
use std::sync::Arc;

/// The maximum number of alternative plans to try.
const CANDIDATES_MAX: usize = 50;

fn plan_cost(planned: &PlannedStatement, cx: &RouteContext<'_>) -> Option<PlanCost> {
    let Plan::Query(query) = &planned.plan else {
        return None;
    };
    Some(PlanCost::of(&query.route(cx).ok()?))
}

/// A table as it would be if sharded by `column`.
struct Candidate {
    name: TableName,
    column: String,
    table: Arc<Table>,
}

/// Describes the sharding keys that would give the statement a cheaper plan; `None` if there are none.
pub(crate) fn advice(
    ctx: PlanContext<'_>,
    planned: &PlannedStatement,
    text: &[u8],
    lexed: &Lexed,
    cx: &RouteContext<'_>,
) -> Option<String> {
    let current = plan_cost(planned, cx)?;
    if current == PlanCost::OneShard {
        return None;
    }
    let mut tried = 0;
    let mut best = (current, Vec::new());
    let all: Vec<Vec<Candidate>> = planned
        .tables
        .iter()
        .map(|name| candidate_keys(ctx.catalog, name, text, lexed))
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
            plan_cost(&PlannedStatement::of(ctx, text, lexed), &cx)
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
    text: &[u8],
    lexed: &Lexed,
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
    let by = |column: &String| {
        let now = table.sharding();
        let table = sharded_by(catalog, table, column)?;
        let mut both = now.into_iter().zip(table.sharding());
        if both.any(|(now, then)| now.key == then.key && now.is_placed_like(then)) {
            return None;
        }
        check_indexed_keys(catalog, &table).ok()?;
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
