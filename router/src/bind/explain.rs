//! Formats the output of EXPLAIN SHARD. The golden plan tests use the same format.

mod ddl;

use self::ddl::explain_ddl;
use crate::Refusal;
use crate::analyze::context::PlanContext;
use crate::bind::context::RouteContext;
use crate::bind::filter::FilterText;
use crate::bind::insert::global_keys::InsertKeys;
use crate::bind::insert::split::PartSql;
use crate::bind::node::{Child, Node};
use crate::bind::operator::Operator;
use crate::plan::global_keys::{GlobalKeys, KeyEnforcement};
use crate::plan::select::strategy::PlanChoice;
use crate::plan::{Access, InsertPlan, ListPlan, Pin, Plan, PlannedStatement, QueryPlan, Target};
use catalog::{Catalog, Placement, ShardId, TableName};
use sql::Lexed;

type Lines = Vec<(String, String)>;

/// The row limit shown for inputs whose limit depends on the proxy's configuration or on earlier inputs.
pub(super) const SHOWN_LIMIT: usize = 10_000;

/// The lines of one statement, to which its operators add their own.
pub struct Explanation<'a> {
    cx: RouteContext<'a>,
    /// Plans the inputs of operators; without it they are left out.
    planner: Option<PlanContext<'a>>,
    /// The plan that the operators were bound from.
    pub(super) query: Option<&'a QueryPlan>,
    /// The operator that the estimates have chosen instead of the plan's own.
    chosen: Option<Operator>,
    depth: usize,
    lines: Lines,
}

impl<'a> Explanation<'a> {
    pub(super) fn put(&mut self, item: &str, value: impl Into<String>) {
        self.lines
            .push(("  ".repeat(self.depth) + item, value.into()));
    }

    pub(super) fn names(&self, shards: &[ShardId]) -> String {
        names(self.cx.catalog, shards)
    }

    /// Adds a line for each key that the proxy enforces.
    pub(super) fn global_keys(&mut self, keys: &GlobalKeys, with_ids: bool) {
        for key in keys.global() {
            let how = match key.enforcement {
                KeyEnforcement::Sequence if !with_ids => continue,
                _ if key.has_all_entries() => "global index",
                _ => "new values are searched for on the other shards",
            };
            self.put("unique key", format!("{}: {how}", key.name));
        }
    }

    fn error(&mut self, r: &Refusal) {
        let code = r.code();
        self.put("error", format!("{} ({}): {r}", code.number, code.sqlstate));
    }

    fn refusal(&mut self, r: &Refusal) {
        self.put("kind", "refuse");
        self.error(r);
    }

    fn single_shard(&mut self, shard: ShardId) {
        self.put("kind", "single shard");
        self.put("shards", self.names(&[shard]));
    }

    fn tables(&mut self, tables: &[TableName]) {
        for name in tables {
            let table = self.cx.catalog.tables.get(name);
            let kind = table.map_or("unknown", |t| t.placement.kind());
            self.put("table", format!("{name} ({kind})"));
        }
    }

    fn query(&mut self, query: &'a QueryPlan) {
        let cx = self.cx;
        let operator = self.chosen.take().map_or_else(|| query.route(&cx), Ok);
        self.query = Some(query);
        let kind = operator.as_ref().map_or("refuse", |o| o.properties().name);
        self.put("kind", kind);
        self.put("access", access(query.access));
        self.tables(&query.tables);
        match &operator {
            Ok(operator) => {
                for step in query.lock_steps(operator, &cx) {
                    let item = format!("lock first on {}", self.names(&step.shards));
                    self.put(&item, String::from_utf8_lossy(&step.text));
                }
                self.walk(operator.node(), &[]);
            }
            Err(refusal) => self.error(refusal),
        }
        remarks(query, &cx, operator.is_ok(), self);
    }

    /// Adds the details of an operator, and its children one level deeper.
    fn walk(&mut self, node: &dyn Node, parent_shards: &[ShardId]) {
        let children = node.children();
        let shards = node.properties().shards;
        // The shards of inputs depend on the rows.
        let has_inputs = children.iter().any(|c| matches!(c, Child::Input(..)));
        if !has_inputs && !shards.is_empty() && shards != parent_shards {
            self.put("shards", self.names(shards));
        }
        node.describe(self);
        self.children(children, shards);
    }

    fn children(&mut self, children: Vec<Child<'_>>, shards: &[ShardId]) {
        for child in children {
            match child {
                Child::Input(role, sql) => self.input(role, &sql),
                Child::Part(part) => {
                    part.describe(self);
                    self.depth += 1;
                    self.children(part.children(), shards);
                    self.depth -= 1;
                }
                Child::Operator(child) => {
                    self.depth += 1;
                    self.put("kind", child.properties().name);
                    self.walk(child, shards);
                    self.depth -= 1;
                }
            }
        }
    }

    fn input(&mut self, role: &str, sql: &FilterText) {
        let Some(planner) = self.planner else {
            return;
        };
        self.put(role, String::from_utf8_lossy(&sql.text));
        let Ok(lexed) = Lexed::new(&sql.text, planner.mode, planner.flavor) else {
            return;
        };
        let param = |n: &u16| self.cx.args.params.get(usize::from(*n)).copied();
        let params = Vec::from_iter(sql.params.iter().map_while(param));
        let mut cx = self.cx;
        cx.args.text = &sql.text;
        cx.args.tokens = &lexed.tokens;
        cx.args.params = &params;
        cx.session.choice = PlanChoice::default();
        let planned = PlannedStatement::of(planner, &sql.text, &lexed);
        for (item, value) in explain(&planned, &cx, Some(planner)) {
            if item != "access" && item != "table" {
                self.put(&format!("  {item}"), value);
            }
        }
    }
}

fn names(catalog: &Catalog, shards: &[ShardId]) -> String {
    let names = shards.iter().map(|s| catalog.shard_name(*s));
    names.collect::<Vec<_>>().join(", ")
}

/// Describes what would run with the values in `cx`, as (item, value) lines. The items of a child are
/// indented by two spaces. The inputs of operators are shown only if there is a `planner` for them.
pub fn explain(
    planned: &PlannedStatement,
    cx: &RouteContext<'_>,
    planner: Option<PlanContext<'_>>,
) -> Lines {
    explain_chosen(planned, cx, planner, None)
}

/// Like [`explain`], with the operator that the estimates have chosen, if any.
pub fn explain_chosen(
    planned: &PlannedStatement,
    cx: &RouteContext<'_>,
    planner: Option<PlanContext<'_>>,
    chosen: Option<Operator>,
) -> Lines {
    let mut out = Explanation {
        cx: *cx,
        planner,
        query: None,
        chosen,
        depth: 0,
        lines: Vec::new(),
    };
    match &planned.plan {
        Plan::Refuse(r) => out.refusal(r),
        Plan::Insert(p) => insert(p, cx, &mut out),
        Plan::Query(f) => out.query(f),
        Plan::Local(local) => {
            out.put("kind", "local");
            out.put("action", local.describe());
        }
        Plan::List(list) => listing(list, cx.catalog, &mut out),
        Plan::Temporary(t) => {
            out.refusal(&t.refusal);
            out.put(
                "unless",
                format!("the session has a temporary table {}", t.table),
            );
        }
        Plan::Definition(shard, _) => {
            out.single_shard(*shard);
            out.put("rows", "the table definition with its sharding rule");
        }
        Plan::Routine(shard, _) | Plan::Trigger(shard) | Plan::Variables(shard) => {
            out.single_shard(*shard);
        }
        Plan::Databases(shard) => {
            out.single_shard(*shard);
            out.put("rows", "databases visible to the user");
        }
        Plan::Ddl(ddl) => match &ddl.refusal {
            Some(r) => out.refusal(r),
            None => explain_ddl(ddl, planned, &mut out),
        },
    }
    out.lines
}

fn listing(list: &ListPlan, catalog: &Catalog, out: &mut Explanation<'_>) {
    out.put("kind", "list");
    out.put("shards", names(catalog, &list.shards()));
    out.put("merge", "by name; rows of the first shard take precedence");
    if list.sizes_of.is_some() {
        out.put("sizes", "summed across shards for sharded tables");
    }
}

fn insert<'a>(plan: &'a InsertPlan, cx: &RouteContext<'_>, out: &mut Explanation<'a>) {
    if let Some(staged) = plan.staged_for_keys(&cx.args) {
        return out.query(staged);
    }
    out.put("kind", "insert");
    out.tables(std::slice::from_ref(&plan.table.name));
    let zero_is_value = false;
    let ids = match plan.row_ids(&cx.args, zero_is_value) {
        Err(r) => return out.error(&r),
        Ok(ids) => ids,
    };
    match plan.global_values(&cx.args, &ids) {
        Err(r) => return out.error(&r),
        Ok(InsertKeys::Local) => {}
        Ok(InsertKeys::Known(global, _)) => {
            out.global_keys(&global.keys, ids.explicit_max.is_some())
        }
        Ok(InsertKeys::Staged(staged)) => {
            out.lines.clear();
            return out.query(staged);
        }
    }
    let id = plan
        .table
        .auto_increment
        .as_ref()
        .zip(plan.table.sharding());
    if ids.generate > 0 && id.is_some_and(|(id, s)| s.key_index(&id.column).is_some()) {
        // Ids are generated at execution, and they may determine the shards.
        out.put("rows", plan.row_count().to_string());
        return out.put("shards", "determined by the ids generated at execution");
    }
    let generated: Vec<u64> = (1..=ids.generate).collect();
    let route = match plan.route(cx, &ids, &generated) {
        Err(r) => return out.error(&r),
        Ok(route) => route,
    };
    if route.replicated {
        out.put(
            "effect",
            "the same rows are inserted on every shard and counted once",
        );
    }
    for part in &route.parts {
        let shard = cx.catalog.shard_name(part.shard);
        out.put(&format!("rows on {shard}"), part.rows.len().to_string());
        // Ids are generated at execution.
        if let (PartSql::Changed { text, .. }, false) =
            (&part.sql, ids.generate > 0 && !route.replicated)
        {
            out.put(&format!("sql on {shard}"), String::from_utf8_lossy(text));
        }
    }
}

/// Appends the lines that apply to every operator. `runs` is false if the statement is refused.
fn remarks(query: &QueryPlan, cx: &RouteContext<'_>, runs: bool, out: &mut Explanation<'_>) {
    if !runs && query.flags.stored_code {
        let allowed = "its stored functions depend only on their arguments";
        out.put("unless", allowed);
    }
    let edits = query.schema_edits(cx.catalog, &cx.args);
    if runs && edits.iter().any(|edit| !edit.sized.is_empty()) {
        out.put("sizes", "summed across shards for sharded tables");
    }
    if query.flags.uses_session_values() && runs {
        out.put("sql", "session functions are replaced by their values");
    }
    if let Some(pin) = query.pin {
        out.put("connection", pinned(pin));
    }
    if let Target::Keyed {
        obstacle: Some(why),
        ..
    } = &query.target
        && query.cross_shard.is_none()
    {
        out.put("single shard only", why.to_string());
    }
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
