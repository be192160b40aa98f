//! Formats the output of EXPLAIN SHARD. The golden plan tests use the same format.

mod ddl;
mod tree;

pub use tree::explain_tree;

use self::ddl::explain_ddl;
use crate::Refusal;
use crate::bind::context::RouteContext;
use crate::bind::gather::fetch::TableFetch;
use crate::bind::gather::{GatherRoute, GatherTableRoute};
use crate::bind::insert::global_keys::InsertKeys;
use crate::bind::insert::split::PartSql;
use crate::bind::merge::MergeRoute;
use crate::bind::operator::Operator;
use crate::bind::partial_aggregation::PartialRoute;
use crate::plan::dml::staged_write::StagedEffect;
use crate::plan::global_keys::{GlobalKeys, KeyEnforcement};
use crate::plan::{Access, InsertPlan, ListPlan, Pin, Plan, PlannedStatement, QueryPlan, Target};
use catalog::{Catalog, Placement, ShardId, TableName};

type Lines = Vec<(String, String)>;

fn put(out: &mut Lines, item: &str, value: impl Into<String>) {
    out.push((item.to_string(), value.into()));
}

fn put_error(out: &mut Lines, r: &Refusal) {
    let code = r.code();
    let (number, sqlstate) = (code.number, code.sqlstate);
    put(out, "error", format!("{number} ({sqlstate}): {r}"));
}

fn names(catalog: &Catalog, shards: &[ShardId]) -> String {
    let names = shards.iter().map(|s| catalog.shard_name(*s));
    names.collect::<Vec<_>>().join(", ")
}

/// Describes what would run with the values in `cx`, as (item, value) lines.
pub fn explain(planned: &PlannedStatement, cx: &RouteContext<'_>) -> Lines {
    let mut out = Vec::new();
    match &planned.plan {
        Plan::Refuse(r) => refused(r, &mut out),
        Plan::Insert(p) => insert(p, cx, &mut out),
        Plan::Query(f) => query(f, cx, &mut out),
        Plan::Local(local) => {
            put(&mut out, "kind", "local");
            put(&mut out, "action", local.describe());
        }
        Plan::List(list) => listing(list, cx.catalog, &mut out),
        Plan::Temporary(t) => {
            refused(&t.refusal, &mut out);
            put(
                &mut out,
                "unless",
                format!("the session has a temporary table {}", t.table),
            );
        }
        Plan::Definition(shard, _) => {
            put(&mut out, "kind", "single shard");
            put(&mut out, "shards", cx.catalog.shard_name(*shard));
            put(
                &mut out,
                "rows",
                "the table definition with its sharding rule",
            );
        }
        Plan::Routine(shard, _) | Plan::Trigger(shard) | Plan::Variables(shard) => {
            put(&mut out, "kind", "single shard");
            put(&mut out, "shards", cx.catalog.shard_name(*shard));
        }
        Plan::Databases(shard) => {
            put(&mut out, "kind", "single shard");
            put(&mut out, "shards", cx.catalog.shard_name(*shard));
            put(&mut out, "rows", "databases visible to the user");
        }
        Plan::Ddl(ddl) => match &ddl.refusal {
            Some(r) => refused(r, &mut out),
            None => explain_ddl(ddl, planned, cx.catalog, &mut out),
        },
    }
    out
}

fn refused(r: &Refusal, out: &mut Lines) {
    put(out, "kind", "refuse");
    put_error(out, r);
}

pub(super) fn tables(catalog: &Catalog, tables: &[TableName], out: &mut Lines) {
    for t in tables {
        let kind = catalog
            .tables
            .get(t)
            .map_or("unknown", |t| t.placement.kind());
        put(out, "table", format!("{t} ({kind})"));
    }
}

fn listing(list: &ListPlan, catalog: &Catalog, out: &mut Lines) {
    put(out, "kind", "list");
    put(out, "shards", names(catalog, &list.shards()));
    put(
        out,
        "merge",
        "by name; rows of the first shard take precedence",
    );
    if list.sizes_of.is_some() {
        put(out, "sizes", "summed across shards for sharded tables");
    }
}

fn insert(p: &InsertPlan, cx: &RouteContext<'_>, out: &mut Lines) {
    if let Some(staged) = p.staged_for_keys(&cx.args) {
        return query(staged, cx, out);
    }
    put(out, "kind", "insert");
    tables(cx.catalog, std::slice::from_ref(&p.table.name), out);
    let ids = match p.row_ids(&cx.args, false) {
        Err(r) => return put_error(out, &r),
        Ok(ids) => ids,
    };
    match p.global_values(&cx.args, &ids) {
        Err(r) => return put_error(out, &r),
        Ok(InsertKeys::Local) => {}
        Ok(InsertKeys::Known(global, _)) => {
            global_keys(&global.keys, ids.explicit_max.is_some(), out)
        }
        Ok(InsertKeys::Staged(staged)) => {
            out.clear();
            return query(staged, cx, out);
        }
    }
    let id = p.table.auto_increment.as_ref().zip(p.table.sharding());
    if ids.generate > 0 && id.is_some_and(|(id, s)| s.key_index(&id.column).is_some()) {
        // Ids are generated at execution, and they may determine the shards.
        put(out, "rows", p.row_count().to_string());
        return put(
            out,
            "shards",
            "determined by the ids generated at execution",
        );
    }
    let generated: Vec<u64> = (1..=ids.generate).collect();
    let route = match p.route(cx, &ids, &generated) {
        Err(r) => return put_error(out, &r),
        Ok(route) => route,
    };
    if route.replicated {
        put(
            out,
            "effect",
            "the same rows are inserted on every shard and counted once",
        );
    }
    for part in &route.parts {
        let shard = cx.catalog.shard_name(part.shard);
        put(
            out,
            &format!("rows on {shard}"),
            part.rows.len().to_string(),
        );
        // Ids are generated at execution.
        if let (PartSql::Changed { text, .. }, false) =
            (&part.sql, ids.generate > 0 && !route.replicated)
        {
            put(
                out,
                &format!("sql on {shard}"),
                String::from_utf8_lossy(text),
            );
        }
    }
}

/// Appends a line for each key that the proxy enforces.
fn global_keys(keys: &GlobalKeys, with_ids: bool, out: &mut Lines) {
    for key in keys.global() {
        let how = match key.enforcement {
            KeyEnforcement::Sequence if !with_ids => continue,
            _ if key.has_all_entries() => "global index",
            _ => "new values are searched for on the other shards",
        };
        put(out, "unique key", format!("{}: {how}", key.name));
    }
}

fn query(f: &QueryPlan, cx: &RouteContext<'_>, out: &mut Lines) {
    let operator = f.route(cx);
    if let Err(r) = &operator {
        put(out, "kind", "refuse");
        put(out, "access", access(f.access));
        tables(cx.catalog, &f.tables, out);
        put_error(out, r);
        if f.flags.stored_code {
            let allowed = "its stored functions depend only on their arguments";
            put(out, "unless", allowed);
        }
    }
    if let Ok(operator) = &operator {
        let (kind, shards) = kind_and_shards(operator);
        put(out, "kind", kind);
        put(out, "access", access(f.access));
        tables(cx.catalog, &f.tables, out);
        if !shards.is_empty() {
            put(out, "shards", names(cx.catalog, shards));
        }
        details(f, operator, cx, out);
    }
    remarks(f, cx, operator.is_ok(), out);
}

/// The name of an operator, and the shards that it runs on if they are known beforehand.
pub fn kind_and_shards(operator: &Operator) -> (&'static str, &[ShardId]) {
    match operator {
        Operator::One(shard) => ("single shard", std::slice::from_ref(shard)),
        Operator::Any => ("any shard", &[]),
        Operator::Scatter(shards) => ("scatter", shards),
        Operator::Track(shards) if shards.len() == 1 => ("single shard", shards),
        Operator::Write(shards) | Operator::Track(shards) => ("write", shards),
        Operator::Replicate(shards) => ("replicate", shards),
        Operator::LockAllShards(shards) => ("lock all shards", shards),
        Operator::LockByKeys(route) => ("lock by primary key", &route.shards),
        Operator::Merge(route) if route.fold.is_some() => ("fold", &route.shards),
        Operator::Merge(route) => ("merge", &route.shards),
        Operator::Partial(route) => ("partial aggregation", &route.shards),
        Operator::Subqueries(_) => ("subqueries first", &[]),
        Operator::LookupJoin(_) => ("lookup join", &[]),
        Operator::Broadcast(route) => ("broadcast join", &route.shards),
        Operator::Lookup(both) if both.0.entry.is_some() => ("global index lookup", &[]),
        Operator::Lookup(both) => ("lookup by id", &both.0.shards),
        Operator::Gather(_) => ("gather", &[]),
        Operator::Stage(_) => ("staged write", &[]),
    }
}

/// Appends the lines that describe what an operator does on its shards.
fn details(f: &QueryPlan, operator: &Operator, cx: &RouteContext<'_>, out: &mut Lines) {
    match operator {
        Operator::Scatter(_) => put(out, "merge", "concatenate the shards' rows"),
        Operator::Write(_) => put(out, "effect", "each shard writes its own rows, atomically"),
        Operator::Track(_) => {
            if let Some(change) = f.tracked_change() {
                global_keys(&change.keys, !change.deletes, out);
            }
        }
        Operator::Replicate(_) => put(out, "effect", "the same write on every shard, counted once"),
        Operator::Merge(route) => merged(route, out),
        Operator::Partial(route) => aggregated(route, cx.catalog, out),
        Operator::Subqueries(_) => put(
            out,
            "then",
            "replan the statement with the subquery results as constants",
        ),
        Operator::LookupJoin(route) => tree::joined(route, out),
        Operator::Broadcast(route) => {
            fetches(&route.gather, cx.catalog, out);
            for operator in route.then.iter().take(1) {
                let mut lines = vec![("kind".to_string(), kind_and_shards(operator).0.to_string())];
                details(f, operator, cx, &mut lines);
                put(
                    out,
                    "then",
                    "copy the fetched tables to the shards, and run the statement there",
                );
                out.extend(tree::indented(lines));
            }
        }
        Operator::Lookup(both) => {
            if let Some((shard, sql)) = &both.0.entry {
                put(
                    out,
                    &format!("sql on {}", cx.catalog.shard_name(*shard)),
                    sql.as_str(),
                );
            }
            put(out, "sql", both.0.select.as_str());
            let then = match both.0.locking {
                Some(_) => "lock the rows and run the statement on their shard only",
                None => {
                    "run the statement on the row's shard, or on all shards if there is no such row"
                }
            };
            put(out, "then", then);
        }
        Operator::Gather(route) => gathered(f, route, cx.catalog, out),
        Operator::Stage(route) => {
            gathered(f, &route.gather, cx.catalog, out);
            let names = route.staged.targets.iter().map(|t| t.name.to_string());
            let what = match route.staged.effect {
                StagedEffect::Changed => "changes to the temporary tables are applied to",
                StagedEffect::Added(_) => "new rows in the temporary table are inserted into",
            };
            let names: Vec<_> = names.collect();
            put(out, "effect", format!("{what} {}", names.join(", ")));
        }
        Operator::LockByKeys(_) => put(
            out,
            "locks",
            "the reference table rows that it uses, on every shard",
        ),
        Operator::One(_) | Operator::Any | Operator::LockAllShards(_) => {}
    }
}

/// Appends the lines that apply to every operator. `runs` is false if the statement is refused.
fn remarks(f: &QueryPlan, cx: &RouteContext<'_>, runs: bool, out: &mut Lines) {
    let edits = f.schema_edits(cx.catalog, &cx.args);
    if runs && edits.iter().any(|edit| !edit.sized.is_empty()) {
        put(out, "sizes", "summed across shards for sharded tables");
    }
    if f.flags.uses_session_values() && runs {
        put(out, "sql", "session functions are replaced by their values");
    }
    if let Some(pin) = f.pin {
        put(out, "connection", pinned(pin));
    }
    if let Target::Keyed {
        obstacle: Some(why),
        ..
    } = &f.target
        && f.cross_shard.is_none()
    {
        put(out, "single shard only", why.to_string());
    }
}

fn merged(route: &MergeRoute, out: &mut Lines) {
    put(out, "sql", String::from_utf8_lossy(&route.text));
    let columns = |n: usize| match n {
        1 => "1 column".to_string(),
        n => format!("{n} columns"),
    };
    let mut how = Vec::new();
    if let Some(text) = route.fold.as_ref().and_then(|f| f.metadata_sql.as_ref()) {
        put(out, "metadata sql", String::from_utf8_lossy(text));
    }
    match &route.groups {
        Some(groups) if route.fold.is_some() => {
            how.push(match groups.keys {
                0 => "aggregate into one row".to_string(),
                n => format!("group by {}", columns(n)),
            });
            let order = columns(route.keys.len().saturating_sub(groups.keys));
            how.push(format!("fold in the order of {order}"));
        }
        Some(groups) if groups.keys == 0 => how.push("aggregate one row per shard".to_string()),
        Some(groups) => how.push(format!("group by {}", columns(groups.keys))),
        None if route.keys.is_empty() => how.push("concatenate the shards' rows".to_string()),
        None => how.push(format!("merge sort on {}", columns(route.keys.len()))),
    }
    if !route.output_order.is_empty() {
        how.push(format!(
            "then sort by {}",
            columns(route.output_order.len())
        ));
    }
    if route.offset > 0 {
        how.push(format!("offset {}", route.offset));
    }
    if let Some(limit) = route.limit {
        how.push(format!("limit {limit}"));
    }
    put(out, "merge", how.join(", "));
    if route.first_locked.is_some() {
        put(
            out,
            "locks",
            "a non-locking read determines how many rows each shard locks",
        );
    }
}

fn aggregated(route: &PartialRoute, catalog: &Catalog, out: &mut Lines) {
    for part in &route.parts {
        put(out, "sql", String::from_utf8_lossy(&part.select));
    }
    if let Some(rest) = &route.gather {
        fetches(rest, catalog, out);
    }
    put(out, "final sql", String::from_utf8_lossy(&route.finish));
}

fn fetches(route: &GatherRoute, catalog: &Catalog, out: &mut Lines) {
    for copied in &route.tables {
        if copied.table.computed().is_some() {
            let view = format!("view {}, from the temporary tables", copied.table.name);
            put(out, "materialize", view);
            continue;
        }
        let from = names(catalog, &copied.shards);
        for fetch in &copied.fetches {
            let what = fetched(route, copied, fetch);
            put(
                out,
                "fetch",
                format!("{} from {from}: {what}", copied.table.name),
            );
        }
        if !copied.also_locked_on.is_empty() && !copied.fetches.is_empty() {
            let others = names(catalog, &copied.also_locked_on);
            put(out, "locks", format!("the same rows on {others}"));
        }
    }
}

fn gathered(f: &QueryPlan, route: &GatherRoute, catalog: &Catalog, out: &mut Lines) {
    fetches(route, catalog, out);
    put(out, "gather shard", catalog.shard_name(route.gather_shard));
    if let Some(Ok(gather)) = f.cross_shard.as_ref().map(|t| &t.gather) {
        put(out, "reason", gather.why.as_str());
    }
}

fn fetched(route: &GatherRoute, copied: &GatherTableRoute, fetch: &TableFetch) -> String {
    let mut what = copied.table.columns_text().to_string();
    if copied.relevance.is_some() {
        what += " and relevance";
    }
    if let Some(filter) = &fetch.filter {
        what += &format!(" where {}", String::from_utf8_lossy(&filter.text).trim());
    }
    if let Some(first) = &fetch.first {
        what += &format!(" {first}");
    }
    if !copied.lock.is_empty() {
        what += &format!(" {}", String::from_utf8_lossy(&copied.lock));
    }
    let leading = route.leading.as_ref();
    if let Some(leading) = leading.filter(|l| *l.table() == copied.table.name) {
        let wanted = leading.wanted;
        what += &format!("; only the first rows, until the join yields {wanted}");
    }
    for link in &fetch.links {
        let has_values =
            |t: &&GatherTableRoute| t.fetches.iter().any(|f| f.serves.contains(&link.from.0));
        if let Some(source) = route.tables.iter().find(has_values) {
            let (to, table, from) = (&link.to.1, &source.table.name.table, &link.from.1);
            what += &format!("; semi-join possible on {to} = {table}.{from}");
        }
    }
    what
}

fn access(access: Access) -> &'static str {
    match access {
        Access::Read => "read",
        Access::LockingRead => "locking read",
        Access::Write => "write",
        Access::Describe => "describe",
    }
}

fn pinned(pin: Pin) -> &'static str {
    match pin {
        Pin::LockedTables => "pinned until UNLOCK TABLES",
        Pin::Handler => "pinned (HANDLER)",
        Pin::TemporaryTables => "pinned (temporary table)",
    }
}

/// A table's placement as SHOW SHARDED TABLES prints it: (kind, sharding key, shards).
pub fn placement_text(catalog: &Catalog, placement: &Placement) -> (String, String, String) {
    let kind = placement.kind().to_string();
    match placement {
        Placement::Single(s) | Placement::View(s) => (kind, String::new(), names(catalog, &[*s])),
        Placement::Reference => (kind, String::new(), names(catalog, &catalog.shard_ids())),
        Placement::Sharded(s) => {
            let key: Vec<_> = s.key.iter().map(|k| k.name.as_str()).collect();
            (kind, key.join(", "), names(catalog, s.shards()))
        }
    }
}
