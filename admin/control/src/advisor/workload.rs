//! Plans recorded statement digests against a hypothetical catalog, to see which would stay on one shard.

use admin_types::advice::{
    ADVICE_DIGESTS_MAX, RecordedDigest, StatementForecast, WorkloadForecast,
};
use catalog::{Catalog, TableName};
use router::bind::args::collation_weights::TextKeyCache;
use router::bind::args::{ParamRef, StringEncoding};
use router::bind::scatter::ScatterEffect;
use router::{
    Args, Operator, Plan, PlanContext, PlannedStatement, QueryPlan, RouteContext, SessionFacts,
    Target,
};
use schema::hypothetical::PlanCost;
use sql::insert::InsertSource;
use sql::{Flavor, LexMode, Lexed, Statement, TokenKind};
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// Number of statements that a forecast lists.
const BUSIEST_MAX: usize = 10;
/// Digests have no values, so routing tries one for each family of key types.
const SAMPLE_VALUES: [ParamRef<'static>; 4] = [
    ParamRef::Int(1),
    ParamRef::Bytes(b"2026-01-01"),
    ParamRef::Bytes(b"123e4567-e89b-42d3-a456-426614174000"),
    ParamRef::Binary(b"0123456789abcdef"),
];

/// The executions that write to a table.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct WriteCounts {
    pub inserts: u64,
    pub updates: u64,
    pub deletes: u64,
}

impl WriteCounts {
    pub(super) fn total(&self) -> u64 {
        self.inserts + self.updates + self.deletes
    }
}

/// How far a statement reaches, from best to worst.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Reach {
    SingleShard,
    /// One shard has the rows, but a lookup or a global index involves others.
    WithIndex(&'static str),
    CrossShard(&'static str),
    Refused(String),
}

/// A digest in a form that can be planned.
#[derive(Debug)]
pub(super) struct SampleStatement {
    pub digest: RecordedDigest,
    pub tables: Vec<TableName>,
    sql: String,
    lexed: Lexed,
}

/// The queries and DML statements that use the tables of one database.
#[derive(Debug)]
pub(super) struct Workload {
    /// The most frequent first.
    pub statements: Vec<SampleStatement>,
    pub writes: BTreeMap<TableName, WriteCounts>,
    flavor: Flavor,
    truncated: u64,
}

impl Workload {
    /// Selects the digests that use the tables of `database`.
    pub(super) fn of(
        catalog: &Catalog,
        flavor: Flavor,
        database: &str,
        mut digests: Vec<RecordedDigest>,
    ) -> Workload {
        digests.sort_by_cached_key(|d| (Reverse(d.count), d.text.clone(), d.database.clone()));
        digests.truncate(ADVICE_DIGESTS_MAX);
        let mut out = Workload {
            statements: Vec::new(),
            writes: BTreeMap::new(),
            flavor,
            truncated: 0,
        };
        for digest in digests.into_iter().filter(|d| d.count > 0) {
            // A truncated digest may end within a quoted name, but still tells which table it writes.
            let head = digest.text.rsplit_once(',').filter(|_| digest.is_truncated);
            let text = head.map_or(digest.text.as_str(), |(head, _)| head);
            // A digest shows only the first item of a list.
            let sql = text.replace("/*+ ... */", "");
            let sql = sql.replace("?, ...", "?, ?").replace("), ...", "), (?, ?)");
            // The sample values are meant for keys.
            let sql = sql
                .replace("LIMIT ?, ?", "LIMIT ?")
                .replace(" OFFSET ?", "");
            let sql = sql.replace("LIMIT ?", "LIMIT 10");
            let Ok(lexed) = Lexed::new(sql.as_bytes(), LexMode::default(), flavor) else {
                let is_ours = digest.database == database;
                out.truncated += if is_ours { digest.count } else { 0 };
                continue;
            };
            let mut sample = SampleStatement {
                digest,
                tables: Vec::new(),
                sql,
                lexed,
            };
            let planned = out.plan(catalog, &sample);
            let is_dml = matches!(
                planned.statement,
                Statement::Query | Statement::Insert(_) | Statement::Update | Statement::Delete
            );
            let is_ours = planned.tables.iter().any(|t| t.database == database);
            if let Some(target) = planned.tables.first().filter(|t| t.database == database) {
                let writes = out.writes.entry(target.clone()).or_default();
                match planned.statement {
                    Statement::Insert(_) => writes.inserts += sample.digest.count,
                    Statement::Update => writes.updates += sample.digest.count,
                    Statement::Delete => writes.deletes += sample.digest.count,
                    _ => {}
                }
            }
            let is_truncated = sample.digest.is_truncated;
            if is_dml && is_truncated && (is_ours || sample.digest.database == database) {
                out.truncated += sample.digest.count;
            } else if is_dml && is_ours {
                sample.tables = planned.tables.to_vec();
                out.statements.push(sample);
            }
        }
        out
    }

    /// Returns the number of executions that can be evaluated.
    pub(super) fn executions(&self) -> u64 {
        self.statements.iter().map(|s| s.digest.count).sum()
    }

    fn plan(&self, catalog: &Catalog, sample: &SampleStatement) -> PlannedStatement {
        let ctx = PlanContext {
            catalog,
            database: Some(sample.digest.database.as_str()).filter(|d| !d.is_empty()),
            in_virtual_database: false,
            mode: LexMode::default(),
            flavor: self.flavor,
        };
        PlannedStatement::of(ctx, sample.sql.as_bytes(), &sample.lexed)
    }

    /// Returns how a statement would run if the tables were placed as in `catalog`.
    pub(super) fn reach(&self, catalog: &Catalog, sample: &SampleStatement) -> Reach {
        let planned = self.plan(catalog, sample);
        let table = planned.tables.first().and_then(|t| catalog.tables.get(t));
        let reach = match (&planned.plan, &planned.statement) {
            (Plan::Refuse(refusal), _) => Reach::Refused(refusal.to_string()),
            (Plan::Query(query), _) => query_reach(catalog, sample, query),
            (Plan::Insert(_), _) if table.is_some_and(|t| t.sharding().is_none()) => {
                Reach::CrossShard(REFERENCE_WRITE)
            }
            (Plan::Insert(_), Statement::Insert(Some(insert))) => match &insert.source {
                InsertSource::Values(rows) if rows.len() > 1 => {
                    Reach::CrossShard("inserts several rows, whose keys may differ")
                }
                _ => Reach::SingleShard,
            },
            _ => Reach::SingleShard,
        };
        let changes_entries = matches!(planned.statement, Statement::Insert(_))
            && table.is_some_and(|t| t.indexed_keys().next().is_some());
        if changes_entries {
            reach.max(Reach::WithIndex(INDEX_WRITE))
        } else {
            reach
        }
    }

    /// Counts the executions by how they would run if the tables were placed as in `catalog`.
    pub(super) fn forecast(&self, catalog: &Catalog) -> WorkloadForecast {
        let mut out = WorkloadForecast {
            statements: self.executions(),
            not_evaluated: self.truncated,
            ..WorkloadForecast::default()
        };
        let mut refused = Vec::new();
        let mut others = Vec::new();
        for sample in &self.statements {
            let text = sample.digest.text.clone();
            let count = sample.digest.count;
            let (sum, list, plan) = match self.reach(catalog, sample) {
                Reach::SingleShard => {
                    out.single_shard += count;
                    continue;
                }
                Reach::WithIndex(how) => (&mut out.with_index, &mut others, how.to_string()),
                Reach::CrossShard(how) => (&mut out.cross_shard, &mut others, how.to_string()),
                Reach::Refused(why) => (&mut out.refused, &mut refused, format!("refused: {why}")),
            };
            *sum += count;
            list.push(StatementForecast { text, count, plan });
        }
        others.truncate(BUSIEST_MAX);
        out.busiest = refused.into_iter().chain(others).collect();
        out
    }
}

const REFERENCE_WRITE: &str = "writes a reference table on all shards";
const INDEX_WRITE: &str = "also writes a global index";
const SCATTER: &str = "runs on several shards";

fn query_reach(catalog: &Catalog, sample: &SampleStatement, query: &QueryPlan) -> Reach {
    let tokens = &sample.lexed.tokens;
    let text_keys = TextKeyCache::default();
    let count = tokens.iter().filter(|t| t.kind == TokenKind::Param).count();
    let with_value = |value: ParamRef<'static>| {
        let params = vec![value; count];
        let args = Args {
            text: sample.sql.as_bytes(),
            tokens,
            mode: LexMode::default(),
            strings: StringEncoding::Utf8mb4,
            params: &params,
            text_keys: &text_keys,
            context: Default::default(),
        };
        let session = SessionFacts::default();
        let cx = RouteContext {
            catalog,
            args,
            session,
        };
        match query.route(&cx) {
            Err(refusal) => Reach::Refused(refusal.to_string()),
            Ok(Operator::Lookup(_)) => Reach::WithIndex("looks up the shard of its rows first"),
            Ok(tracked @ Operator::Scatter(_))
                if tracked.only_shard().is_some() && !is_coincidence(&query.target) =>
            {
                Reach::WithIndex(INDEX_WRITE)
            }
            Ok(Operator::Scatter(route)) if route.effect == ScatterEffect::Replicate => {
                Reach::CrossShard(REFERENCE_WRITE)
            }
            Ok(operator) => match PlanCost::of(&operator) {
                PlanCost::OneShard if !is_coincidence(&query.target) => Reach::SingleShard,
                PlanCost::OneShard | PlanCost::Scatter => Reach::CrossShard(SCATTER),
                PlanCost::Gather => Reach::CrossShard("copies rows between shards"),
            },
        }
    };
    let all = SAMPLE_VALUES.into_iter().map(with_value);
    all.min().unwrap_or(Reach::CrossShard(SCATTER))
}

/// True if a statement was routed to one shard only because all its sample values are equal, or because the
/// cluster has few shards.
fn is_coincidence(target: &Target) -> bool {
    let Target::Keyed {
        tables,
        unsharded_on,
        ..
    } = target
    else {
        return false;
    };
    let is_one_key = |t: &router::plan::KeyedTable| t.points.as_ref().is_some_and(|p| p.len() == 1);
    let mut shardings = tables.iter().filter_map(|t| t.table.sharding());
    let first = shardings.next();
    unsharded_on.is_some()
        || !tables.iter().all(is_one_key)
        || first.is_some_and(|first| shardings.any(|s| !s.is_placed_like(first)))
}
