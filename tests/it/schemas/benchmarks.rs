//! The Join Order Benchmark and TPC-DS over sharded tables, beside one plain server. Nothing may be refused.
//!
//! `tests/compare/benchmarks.sh` fetches their text into the folder that SHARDWRIGHT_BENCHMARKS names;
//! `make soak PARTS=compare` does both.

mod conditions;
mod rows;
mod tables;

use super::script::{Script, has_order};
use super::{Both, Tally};
use crate::cluster::{Cluster, connect, plain};
use crate::compare::{Seen, see};
use mysql_async::{Params, Value};
use tables::Layout;

/// A benchmark, and what it must reach for its comparison to mean something.
struct Benchmark {
    name: &'static str,
    /// Queries that MariaDB accepts: it knows neither GROUPING() nor FULL JOIN.
    accepted_at_least: usize,
    /// Queries that find rows.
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
    let folder = std::env::var("SHARDWRIGHT_BENCHMARKS").expect(
        "SHARDWRIGHT_BENCHMARKS names the folder that tests/compare/benchmarks.sh has filled",
    );
    let text = std::fs::read_to_string(format!("{folder}/{file}"));
    let text = text.unwrap_or_else(|e| panic!("{folder}/{file}: {e}"));
    text.lines().map(str::to_string).collect()
}

/// False also for the one row that aggregates make of nothing.
fn has_rows(seen: &Seen) -> bool {
    let is_something = |v: &Value| *v != Value::NULL && *v != Value::from("0");
    matches!(seen, Seen::Answer { rows, .. } if rows.iter().flatten().any(is_something))
}

/// The statement with all its columns at the end of ORDER BY, so that rows have one order only.
fn without_ties(sql: &str, columns: usize) -> String {
    let (query, limit) = match sql.rsplit_once(" limit ") {
        Some((query, n)) if n.parse::<u32>().is_ok() => (query, format!(" limit {n}")),
        _ => (sql, String::new()),
    };
    let all: Vec<String> = (1..=columns).map(|n| n.to_string()).collect();
    match has_order(&query.to_uppercase()) {
        true => format!("{query}, {}{limit}", all.join(", ")),
        false => format!("{query} order by {}{limit}", all.join(", ")),
    }
}

/// What one layout of a benchmark gave, in queries; some consist of two statements.
#[derive(Debug, Default)]
struct Counts {
    accepted: usize,
    with_rows: usize,
    /// Executions that agree only once ties in their order are broken.
    tied: usize,
}

impl Both {
    /// The plain server's answer as text, after comparing it as text and prepared.
    async fn compare_but_ties(
        &mut self,
        sql: &str,
        tally: &mut Tally,
        counts: &mut Counts,
    ) -> Seen {
        let is_sorted = !has_order(&sql.to_uppercase());
        let mut answers = Vec::new();
        for prepared in [false, true] {
            let theirs = see(&mut self.theirs, sql, prepared, Params::Empty, is_sorted).await;
            let ours = see(&mut self.ours, sql, prepared, Params::Empty, is_sorted).await;
            match (&ours, &theirs) {
                (Seen::Answer { rows: a, .. }, Seen::Answer { rows, columns, .. })
                    if a != rows && a.len() == rows.len() =>
                {
                    counts.tied += 1;
                    let sql = without_ties(sql, columns.len());
                    let theirs = see(&mut self.theirs, &sql, prepared, Params::Empty, false).await;
                    let ours = see(&mut self.ours, &sql, prepared, Params::Empty, false).await;
                    assert!(matches!(theirs, Seen::Answer { .. }), "{sql}: {theirs:?}");
                    self.count(&sql, prepared, (&ours, &theirs), tally);
                }
                _ => self.count(sql, prepared, (&ours, &theirs), tally),
            }
            answers.push(theirs);
        }
        answers.swap_remove(0)
    }

    async fn compare_queries(&mut self, queries: &[String], tally: &mut Tally) -> Counts {
        let mut counts = Counts::default();
        for (n, query) in queries.iter().enumerate() {
            let (mut is_accepted, mut finds_rows) = (true, false);
            for sql in query.split(';').map(str::trim).filter(|s| !s.is_empty()) {
                let theirs = self.compare_but_ties(sql, tally, &mut counts).await;
                finds_rows |= has_rows(&theirs);
                if let Seen::Error(code, ..) = theirs {
                    println!("query {}: the plain server gives error {code}", n + 1);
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
    let (schema, queries) = (
        lines(&format!("{name}.schema")),
        lines(&format!("{name}.queries")),
    );
    let cluster = Cluster::start(name, shards, &[]);
    let mut both = Both {
        ours: connect(cluster.port).await,
        theirs: connect(plain().shard_port).await,
        on_mysql: false,
    };
    let tables = tables::read(&mut both.theirs, name, &schema).await;
    let (mut tally, mut all) = (Tally::default(), Vec::new());
    for layout in [Layout::Hashed, Layout::Star] {
        let script = Script {
            name: format!("{name}_{layout:?}").to_lowercase(),
            definitions: tables.iter().map(|t| t.create(layout)).collect(),
            rows: rows::inserts(&tables, &queries),
            reads: Vec::new(),
            edits: Vec::new(),
        };
        both.fill(&script, shards.into()).await;
        let counts = both.compare_queries(&queries, &mut tally).await;
        let of = queries.len();
        println!("{name}, {layout:?}, {shards} shards, {of} queries: {counts:?}");
        all.push(counts);
    }
    cluster.stop();
    tally.check(1);
    assert_eq!(tally.refusals(), 0);
    for counts in all {
        assert!(counts.accepted >= benchmark.accepted_at_least, "{counts:?}");
        assert!(
            counts.with_rows >= benchmark.with_rows_at_least,
            "{counts:?}"
        );
    }
}

#[tokio::test]
async fn the_join_order_benchmark_agrees() {
    compare(&JOB).await;
}

#[tokio::test]
async fn tpcds_agrees() {
    compare(&TPCDS).await;
}
