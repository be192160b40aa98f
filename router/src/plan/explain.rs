//! The text of EXPLAIN SHARD; golden plan tests print the same.

use crate::Refusal;
use crate::plan::gather::fetch::TableFetch;
use crate::plan::gather::{Copied, GatherRoute};
use crate::plan::insert::{InsertPlan, PartSql};
use crate::plan::merge::{MergeRoute, PartialRoute};
use crate::plan::staged::StagedEffect;
use crate::plan::{Access, Forward, List, Operator, Pin, Plan, Planned, RouteContext, Target};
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

/// Lines of (item, value): what would run with these values.
pub fn explain(planned: &Planned, cx: &RouteContext<'_>) -> Lines {
    let mut out = Vec::new();
    match &planned.plan {
        Plan::Refuse(r) => refused(r, &mut out),
        Plan::Insert(p) => insert(p, cx, &mut out),
        Plan::Forward(f) => forward(f, cx, &mut out),
        Plan::Local(local) => {
            put(&mut out, "kind", "local");
            put(&mut out, "does", local.describe());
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
            put(&mut out, "kind", "one shard");
            put(&mut out, "shards", cx.catalog.shard_name(*shard));
            put(&mut out, "rows", "the definition, with its sharding rule");
        }
        Plan::Routine(shard, _) | Plan::Variables(shard) => {
            put(&mut out, "kind", "one shard");
            put(&mut out, "shards", cx.catalog.shard_name(*shard));
        }
        Plan::Databases(shard) => {
            put(&mut out, "kind", "one shard");
            put(&mut out, "shards", cx.catalog.shard_name(*shard));
            put(&mut out, "rows", "databases that the user may see");
        }
        Plan::Ddl(ddl) => match &ddl.refusal {
            Some(r) => refused(r, &mut out),
            None => super::ddl::explain(ddl, planned, cx.catalog, &mut out),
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

fn listing(list: &List, catalog: &Catalog, out: &mut Lines) {
    put(out, "kind", "list");
    put(out, "shards", names(catalog, &list.shards()));
    put(
        out,
        "merge",
        "by name; what the first shard has comes from there",
    );
    if list.sizes_of.is_some() {
        put(out, "sizes", "those of sharded tables are added up");
    }
}

fn insert(p: &InsertPlan, cx: &RouteContext<'_>, out: &mut Lines) {
    put(out, "kind", "insert");
    tables(cx.catalog, std::slice::from_ref(&p.table.name), out);
    let ids = match p.row_ids(&cx.args, false) {
        Err(r) => return put_error(out, &r),
        Ok(ids) => ids,
    };
    let id = p.table.auto_increment.as_ref().zip(p.table.sharding());
    if ids.generate > 0 && id.is_some_and(|(id, s)| s.key_index(&id.column).is_some()) {
        // The ids are drawn when it runs, and where rows go may depend on them.
        put(out, "rows", p.row_count().to_string());
        return put(out, "shards", "by ids that are generated when it runs");
    }
    let generated: Vec<u64> = (1..=ids.generate).collect();
    let route = match p.route(cx, &ids, &generated) {
        Err(r) => return put_error(out, &r),
        Ok(route) => route,
    };
    if route.replicated {
        put(out, "effect", "the same rows on every shard, counted once");
    }
    for rows in &route.existing {
        let shard = cx.catalog.shard_name(rows.shard);
        put(out, &format!("must be on {shard}"), rows.locking.as_str());
    }
    for part in &route.parts {
        let shard = cx.catalog.shard_name(part.shard);
        put(
            out,
            &format!("rows on {shard}"),
            part.rows.len().to_string(),
        );
        // Ids are drawn when it runs.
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

fn forward(f: &Forward, cx: &RouteContext<'_>, out: &mut Lines) {
    let operator = f.route(cx);
    if let Err(r) = &operator {
        put(out, "kind", "refuse");
        put(out, "access", access(f.access));
        tables(cx.catalog, &f.tables, out);
        put_error(out, r);
        if f.traits.stored_code {
            let allowed = "the stored functions that it calls use their arguments alone";
            put(out, "unless", allowed);
        }
    }
    if let Ok(operator) = &operator {
        let (kind, shards) = match operator {
            Operator::One(shard) => ("one shard", std::slice::from_ref(shard)),
            Operator::Any => ("any shard", &[][..]),
            Operator::Scatter(shards) => ("scatter", &shards[..]),
            Operator::Write(shards) => ("write", &shards[..]),
            Operator::Replicate(shards) => ("replicate", &shards[..]),
            Operator::LockEverywhere(shards) => ("lock on every shard", &shards[..]),
            Operator::LockByKeys(route) => ("lock by primary key", &route.shards[..]),
            Operator::Merge(route) if route.fold.is_some() => ("fold", &route.shards[..]),
            Operator::Merge(route) => ("merge", &route.shards[..]),
            Operator::Partial(route) => ("aggregates", &route.shards[..]),
            Operator::Resolve(both) => ("subqueries first", &both.0.shards[..]),
            Operator::Find(both) => ("find by id", &both.0.shards[..]),
            Operator::Gather(_) => ("gather", &[][..]),
            Operator::Stage(_) => ("write on copies", &[][..]),
        };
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

/// What an operator does on its shards.
fn details(f: &Forward, operator: &Operator, cx: &RouteContext<'_>, out: &mut Lines) {
    match operator {
        Operator::Scatter(_) => put(out, "merge", "rows of one shard after the other"),
        Operator::Write(_) => put(out, "effect", "each shard its rows, all or none"),
        Operator::Replicate(_) => put(out, "effect", "the same on every shard, counted once"),
        Operator::Merge(route) => merged(route, out),
        Operator::Partial(route) => aggregated(route, cx.catalog, out),
        Operator::Resolve(both) => {
            for subquery in &both.0.subqueries {
                put(out, "sql", String::from_utf8_lossy(&subquery.select));
            }
            put(out, "then", "the statement with their values as constants");
        }
        Operator::Find(both) => {
            put(out, "sql", both.0.select.as_str());
            put(
                out,
                "then",
                "the shard that has them locks them, and runs it alone",
            );
        }
        Operator::Gather(route) => gathered(f, route, cx.catalog, out),
        Operator::Stage(route) => {
            gathered(f, &route.copies, cx.catalog, out);
            let names = route.staged.targets.iter().map(|t| t.name.to_string());
            let what = match route.staged.effect {
                StagedEffect::Changed => "rows that changed there are then changed in",
                StagedEffect::Added(_) => "new rows go from there to",
            };
            let names: Vec<_> = names.collect();
            put(out, "effect", format!("{what} {}", names.join(", ")));
        }
        Operator::LockByKeys(_) => put(out, "locks", "its reference rows on every shard"),
        Operator::One(_) | Operator::Any | Operator::LockEverywhere(_) => {}
    }
}

/// What holds whatever its operator is; `runs` unless it is refused.
fn remarks(f: &Forward, cx: &RouteContext<'_>, runs: bool, out: &mut Lines) {
    if runs && !f.sized(cx.catalog, &cx.args).is_empty() {
        put(out, "sizes", "those of sharded tables are added up");
    }
    if f.traits.of_session() && runs {
        put(
            out,
            "sql",
            "with the session's values in place of its functions",
        );
    }
    if let Some(pin) = f.pin {
        put(out, "connection", pinned(pin));
    }
    if let Target::Keyed {
        obstacle: Some(why),
        ..
    } = &f.target
        && f.together.is_none()
    {
        put(out, "one shard only", why.to_string());
    }
}

fn merged(route: &MergeRoute, out: &mut Lines) {
    put(out, "sql", String::from_utf8_lossy(&route.text));
    let columns = |n: usize| match n {
        1 => "1 column".to_string(),
        n => format!("{n} columns"),
    };
    let mut how = Vec::new();
    if let Some(text) = route.fold.as_ref().and_then(|f| f.description.as_ref()) {
        put(out, "one describes", String::from_utf8_lossy(text));
    }
    match &route.groups {
        Some(groups) if route.fold.is_some() => {
            how.push(match groups.keys {
                0 => "one row".to_string(),
                n => format!("groups that are equal in {}", columns(n)),
            });
            let order = columns(route.keys.len().saturating_sub(groups.keys));
            how.push(format!("folded in the order of {order}"));
        }
        Some(groups) if groups.keys == 0 => how.push("one row, made of a row of each".to_string()),
        Some(groups) => how.push(format!("groups that are equal in {}", columns(groups.keys))),
        None if route.keys.is_empty() => how.push("rows of one shard after the other".to_string()),
        None => how.push(format!("by the order of {}", columns(route.keys.len()))),
    }
    if !route.leave.is_empty() {
        how.push(format!("then sorted by {}", columns(route.leave.len())));
    }
    if route.offset > 0 {
        how.push(format!("without the first {}", route.offset));
    }
    if let Some(limit) = route.limit {
        how.push(format!("at most {limit} rows"));
    }
    put(out, "merge", how.join(", "));
    if route.first_locked.is_some() {
        put(
            out,
            "locks",
            "a read without locks says how many rows on each shard",
        );
    }
}

fn aggregated(route: &PartialRoute, catalog: &Catalog, out: &mut Lines) {
    for part in &route.parts {
        put(out, "sql", String::from_utf8_lossy(&part.select));
    }
    if let Some(rest) = &route.copies {
        copies(rest, catalog, out);
    }
    put(out, "one finishes", String::from_utf8_lossy(&route.finish));
}

fn copies(route: &GatherRoute, catalog: &Catalog, out: &mut Lines) {
    for copied in &route.tables {
        if copied.table.computed().is_some() {
            let view = format!("the view {}, from these copies", copied.table.name);
            put(out, "computes", view);
            continue;
        }
        let from = names(catalog, &copied.shards);
        for fetch in &copied.fetches {
            let what = fetched(route, copied, fetch);
            put(
                out,
                "copies",
                format!("{} from {from}: {what}", copied.table.name),
            );
        }
        if !copied.also_locked_on.is_empty() && !copied.fetches.is_empty() {
            let others = names(catalog, &copied.also_locked_on);
            put(out, "locks", format!("these rows on {others} too"));
        }
    }
}

fn gathered(f: &Forward, route: &GatherRoute, catalog: &Catalog, out: &mut Lines) {
    copies(route, catalog, out);
    put(out, "runs on", catalog.shard_name(route.scratch));
    if let Some(Ok(gather)) = f.together.as_ref().map(|t| &t.gather) {
        put(out, "because", gather.why.as_str());
    }
}

fn fetched(route: &GatherRoute, copied: &Copied, fetch: &TableFetch) -> String {
    let mut what = copied.table.columns_text().to_string();
    if !copied.partitions.is_empty() {
        what += &format!(" of {}", copied.partitions);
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
        what += &format!("; the first ones that give {wanted} of the statement's rows");
    }
    for link in &fetch.links {
        let has_values = |t: &&Copied| t.fetches.iter().any(|f| f.serves.contains(&link.from.0));
        if let Some(source) = route.tables.iter().find(has_values) {
            let (to, table, from) = (&link.to.1, &source.table.name.table, &link.from.1);
            what += &format!("; {to} may be looked up by {table}.{from}");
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
        Pin::LockedTables => "stays with the session until UNLOCK TABLES",
        Pin::Handler => "stays with the session (HANDLER)",
        Pin::TemporaryTables => "stays with the session (temporary table)",
    }
}

/// One line about a table's placement, as SHOW SHARDED TABLES prints it.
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
