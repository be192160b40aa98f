//! The Join Order Benchmark and TPC-DS on sharded tables, compared with a standalone server. No query may be
//! refused.
//!
//! `tests/compare/benchmarks.sh` downloads the queries into the directory named by `SHARDWRIGHT_BENCHMARKS`;
//! `make soak PARTS=compare` downloads and runs them.

mod conditions;
mod rows;
mod tables;

use super::script::{Script, has_order};
use super::{ServerPair, agree};
use crate::harness::cluster::{Cluster, connect, plain};
use crate::query::compare::{Seen, see};
use crate::query::corpus::checker::assert_none;
use mysql_async::{Params, Value};
use tables::Layout;

/// A benchmark and the minimum counts that make its comparison meaningful.
struct Benchmark {
    name: &'static str,
    /// Queries that MariaDB accepts; it supports neither GROUPING() nor FULL JOIN.
    accepted_at_least: usize,
    /// Queries that return rows.
    with_rows_at_least: usize,
}

const JOB: Benchmark = Benchmark {
    name: "job",
    accepted_at_least: 113,
    with_rows_at_least: 100,
};

const TPCDS: Benchmark = Benchmark {
    name: "tpcds",
    accepted_at_least: 93,
    with_rows_at_least: 55,
};

fn lines(file: &str) -> Vec<String> {
    let dir = std::env::var("SHARDWRIGHT_BENCHMARKS").expect(
        "SHARDWRIGHT_BENCHMARKS must name the directory that tests/compare/benchmarks.sh has filled",
    );
    let text = std::fs::read_to_string(format!("{dir}/{file}"));
    let text = text.unwrap_or_else(|e| panic!("{dir}/{file}: {e}"));
    text.lines().map(str::to_string).collect()
}

/// Whether a result has rows. The single row that aggregates return for empty input does not count.
fn has_rows(seen: &Seen) -> bool {
    let is_something = |v: &Value| *v != Value::NULL && *v != Value::from("0");
    matches!(seen, Seen::Success { rows, .. } if rows.iter().flatten().any(is_something))
}

/// Appends all result columns to the ORDER BY of `sql`, which makes the row order deterministic.
fn without_ties(sql: &str, columns: usize) -> String {
    let (query, limit) = match sql.rsplit_once(" limit ") {
        Some((query, n)) if n.parse::<u32>().is_ok() => (query, format!(" limit {n}")),
        _ => (sql, String::new()),
    };
    let all: Vec<String> = (1..=columns).map(|n| n.to_string()).collect();
    if has_order(&query.to_uppercase()) {
        format!("{query}, {}{limit}", all.join(", "))
    } else {
        format!("{query} order by {}{limit}", all.join(", "))
    }
}

/// The results of one benchmark layout, counted in queries. Some queries consist of two statements.
#[derive(Debug, Default)]
struct Counts {
    accepted: usize,
    with_rows: usize,
    /// Executions that match only after ties in ORDER BY are broken.
    tied: usize,
}

/// Describes how the responses differ. The queries are downloaded and have no marks: a query that the
/// standalone server rejects does not count as accepted.
fn difference(sql: &str, ours: &Seen, theirs: &Seen) -> Option<String> {
    let both_fail = ours.error().is_some() && theirs.error().is_some();
    let agrees = both_fail || agree(sql, &ours.normalized(), &theirs.normalized());
    (!agrees).then(|| {
        format!(
            "{sql}\n  ours:   {}\n  theirs: {}",
            ours.shown(),
            theirs.shown()
        )
    })
}

impl ServerPair {
    /// Compares `sql` in the text and binary protocols, ignoring the order of ties. Returns the standalone
    /// server's text result.
    async fn compare_ignoring_ties(
        &mut self,
        sql: &str,
        different: &mut Vec<String>,
        counts: &mut Counts,
    ) -> Seen {
        let is_sorted = !has_order(&sql.to_uppercase());
        let mut results = Vec::new();
        for prepared in [false, true] {
            let theirs = see(&mut self.theirs, sql, prepared, Params::Empty, is_sorted).await;
            let ours = see(&mut self.ours, sql, prepared, Params::Empty, is_sorted).await;
            match (&ours, &theirs) {
                (Seen::Success { rows: a, .. }, Seen::Success { rows, columns, .. })
                    if a != rows && a.len() == rows.len() =>
                {
                    counts.tied += 1;
                    let sql = without_ties(sql, columns.len());
                    let theirs = see(&mut self.theirs, &sql, prepared, Params::Empty, false).await;
                    let ours = see(&mut self.ours, &sql, prepared, Params::Empty, false).await;
                    assert!(matches!(theirs, Seen::Success { .. }), "{sql}: {theirs:?}");
                    different.extend(difference(&sql, &ours, &theirs));
                }
                _ => different.extend(difference(sql, &ours, &theirs)),
            }
            results.push(theirs);
        }
        results.swap_remove(0)
    }

    async fn compare_queries(&mut self, queries: &[String], different: &mut Vec<String>) -> Counts {
        let mut counts = Counts::default();
        for (n, query) in queries.iter().enumerate() {
            let mut is_accepted = true;
            let mut finds_rows = false;
            for sql in query.split(';').map(str::trim).filter(|s| !s.is_empty()) {
                let theirs = self
                    .compare_ignoring_ties(sql, different, &mut counts)
                    .await;
                finds_rows |= has_rows(&theirs);
                if let Seen::Error(code, ..) = theirs {
                    println!(
                        "query {}: the standalone server returns error {code}",
                        n + 1
                    );
                    is_accepted = false;
                }
            }
            counts.accepted += usize::from(is_accepted);
            counts.with_rows += usize::from(is_accepted && finds_rows);
        }
        counts
    }
}

async fn compare(benchmark: &Benchmark) {
    let name = benchmark.name;
    let chosen = std::env::var("SHARDWRIGHT_COMPARE").unwrap_or("2".to_string());
    let shards: u16 = chosen.split(':').next().unwrap().parse().unwrap();
    let schema = lines(&format!("{name}.schema"));
    let queries = lines(&format!("{name}.queries"));
    let cluster = Cluster::start(name, shards, &[]);
    let mut pair = ServerPair {
        ours: connect(cluster.port).await,
        theirs: connect(plain().shard_port).await,
        on_mysql: false,
    };
    let tables = tables::read(&mut pair.theirs, name, &schema).await;
    let mut different = Vec::new();
    let mut all = Vec::new();
    for layout in [Layout::Hashed, Layout::Star] {
        let script = Script {
            name: format!("{name}_{layout:?}").to_lowercase(),
            definitions: tables.iter().map(|t| t.create(layout)).collect(),
            rows: rows::inserts(&tables, &queries),
            reads: Vec::new(),
            edits: Vec::new(),
        };
        pair.fill(&script, shards.into()).await;
        let counts = pair.compare_queries(&queries, &mut different).await;
        let of = queries.len();
        println!("{name}, {layout:?}, {shards} shards, {of} queries: {counts:?}");
        all.push(counts);
    }
    cluster.stop();
    assert_none(&different);
    for counts in all {
        assert!(counts.accepted >= benchmark.accepted_at_least, "{counts:?}");
        assert!(
            counts.with_rows >= benchmark.with_rows_at_least,
            "{counts:?}"
        );
    }
}

#[tokio::test]
async fn join_order_benchmark_matches_a_single_server() {
    compare(&JOB).await;
}

#[tokio::test]
async fn tpcds_matches_a_single_server() {
    compare(&TPCDS).await;
}
