//! The comparison suite: whole schemas and their queries run on proxies with different shard counts and on a
//! standalone server. Results must be identical in everything a client can observe, unless a statement is
//! marked.
//!
//! A normal run uses two shards (and also four for TPC-H and TPC-C) and a sample of the statements that
//! templates expand to; `make soak PARTS=compare` runs all of them. `SHARDWRIGHT_COMPARE=SHARDS[:SCHEMA]`,
//! for example `4:tpch`, selects a configuration and runs all its statements.

#[cfg(feature = "benchmark-queries")]
mod benchmarks;
pub mod script;

use crate::harness::cluster::{Cluster, connect, plain, shared};
use crate::query::compare::Seen;
use crate::query::corpus::checker::{Checker, Execution};
use crate::query::corpus::{Condition, Line};
use mysql_async::prelude::Queryable;
use mysql_async::{Conn, Params, Row, Value};
use script::Script;

/// How many statements to sample from each template, unless all are requested.
fn samples_per_template() -> usize {
    crate::harness::tier::by_tier(1, 3)
}

/// Rows per INSERT when loading a table.
const ROWS_PER_INSERT: usize = 200;
/// Lists the base tables of the current database.
const TABLES: &str = "SELECT table_name FROM information_schema.tables \
                      WHERE table_schema = DATABASE() AND table_type = 'BASE TABLE'";

/// Connections to a proxy (`ours`) and a standalone server (`theirs`) with the same tables.
struct ServerPair {
    ours: Conn,
    theirs: Conn,
    on_mysql: bool,
}

impl ServerPair {
    /// Creates the tables on both sides, loads them on the standalone server, and copies the rows to the
    /// proxy.
    async fn fill(&mut self, script: &Script, shards: usize) {
        let database = format!("{}_{shards}", script.name);
        for sql in [
            format!("CREATE DATABASE {database}"),
            format!("USE {database}"),
        ] {
            self.run(&sql).await;
        }
        for sql in &script.definitions {
            self.run(sql).await;
        }
        let mut sequences = script::sequence_tables(script.rows.iter());
        sequences.retain(|_| self.on_mysql);
        let create = sequences
            .iter()
            .flat_map(|table| [&table.create, &table.insert]);
        let drop = Vec::from_iter(
            sequences
                .iter()
                .map(|table| format!("DROP TABLE {}", table.name)),
        );
        for sql in create.chain(&script.rows).chain(&drop) {
            let done = self.theirs.query_drop(sql).await;
            done.unwrap_or_else(|e| panic!("{sql}: {e}"));
        }
        let tables: Vec<String> = self.theirs.query(TABLES).await.unwrap();
        for table in tables {
            self.copy(&table).await;
        }
    }

    async fn run(&mut self, sql: &str) {
        let sql = &self.for_engine(sql);
        for conn in [&mut self.theirs, &mut self.ours] {
            let done = conn.query_drop(sql).await;
            done.unwrap_or_else(|e| panic!("{sql}: {e}"));
        }
    }

    async fn copy(&mut self, table: &str) {
        let rows: Vec<Row> = self
            .theirs
            .query(format!("SELECT * FROM {table}"))
            .await
            .unwrap();
        let rows: Vec<String> = rows
            .into_iter()
            .map(|row| {
                let values = row.unwrap();
                let values: Vec<_> = values.iter().map(|v: &Value| v.as_sql(false)).collect();
                format!("({})", values.join(","))
            })
            .collect();
        for chunk in rows.chunks(ROWS_PER_INSERT) {
            let sql = format!("INSERT INTO {table} VALUES {}", chunk.join(","));
            let done = self.ours.query_drop(&sql).await;
            done.unwrap_or_else(|e| panic!("{table}: {e}"));
        }
    }

    async fn compare(&mut self, line: &Line, prepared: bool, checker: &mut Checker) {
        let normalized = if self.on_mysql {
            Seen::normalized_for_mysql
        } else {
            Seen::normalized
        };
        let execution = Execution {
            ours: &mut self.ours,
            theirs: &mut self.theirs,
            params: prepared.then_some(Params::Empty),
            in_any_order: !script::has_order(&line.sql),
        };
        let agree =
            |ours: &Seen, theirs: &Seen| agree(&line.sql, &normalized(ours), &normalized(theirs));
        checker.compare(line, execution, agree).await;
    }
}

/// Compares two normalized responses to `sql`.
fn agree(sql: &str, ours: &Seen, theirs: &Seen) -> bool {
    match theirs.error() {
        Some(code) => ours.error() == Some(code),
        // MariaDB reports a CHAR column of a ROLLUP as VARCHAR only if it sorts in a temporary table.
        None if sql.contains("with rollup") => ours.with_varchars() == theirs.with_varchars(),
        None => ours == theirs,
    }
}

impl ServerPair {
    /// Replaces MariaDB-only collations in `sql` when the servers are MySQL.
    fn for_engine(&self, sql: &str) -> String {
        if self.on_mysql {
            sql.replace("utf8mb4_nopad_bin", "utf8mb4_0900_bin")
        } else {
            sql.to_string()
        }
    }

    /// Runs the writes of a script, alternating between the text and binary protocols. All tables
    /// must match afterwards.
    async fn edit(&mut self, script: &Script, checker: &mut Checker) {
        if script.edits.is_empty() {
            return;
        }
        // MySQL cannot prepare transaction control statements.
        let is_control = |sql: &str| !sql.contains(' ') || sql.starts_with("START");
        let tables: Vec<String> = self.theirs.query(TABLES).await.unwrap();
        let rows: Vec<String> = tables
            .iter()
            .map(|t| format!("SELECT * FROM {t}"))
            .collect();
        for (n, sql) in script.edits.iter().chain(&rows).enumerate() {
            let line = Line::parse(&script.name, sql);
            let prepared = n % 2 == 1 && !is_control(&line.sql);
            self.compare(&line, prepared, checker).await;
        }
    }

    /// Compares the reads and writes of the scripts named in `only`, or of all scripts if it is empty.
    async fn compare_scripts(mut self, shards: usize, samples: usize, only: &[&str]) {
        let mut checker = Checker::new(&self.ours, &self.theirs).await;
        checker.add(Condition::Shards(shards));
        for script in Script::all(shards) {
            if !only.is_empty() && !only.contains(&script.name.as_str()) {
                continue;
            }
            self.fill(&script, shards).await;
            for template in &script.reads {
                for sql in script::sample(script::expand(template), samples) {
                    let line = Line::parse(&script.name, &sql);
                    for prepared in [false, true] {
                        self.compare(&line, prepared, &mut checker).await;
                    }
                }
            }
            self.edit(&script, &mut checker).await;
        }
        println!("{} executions compared", checker.compared);
        checker.check(20);
    }
}

/// Runs a sample of the suite on a proxy with two MySQL shards and on a standalone MySQL server.
#[cfg(feature = "mysql-server")]
pub async fn on_mysql(ours: Conn, theirs: Conn) {
    let on_mysql = true;
    let pair = ServerPair {
        ours,
        theirs,
        on_mysql,
    };
    pair.compare_scripts(2, samples_per_template(), &[]).await;
}

async fn compare(shards: usize, samples: usize, only: &[&str]) {
    let own;
    let cluster = if shards == 2 {
        shared()
    } else {
        own = Cluster::start(&format!("schemas_{shards}"), shards as u16, &[]);
        &own
    };
    let pair = ServerPair {
        ours: connect(cluster.port).await,
        theirs: connect(plain().shard_port).await,
        on_mysql: false,
    };
    pair.compare_scripts(shards, samples, only).await;
}

#[tokio::test]
async fn queries_on_whole_schemas_match_a_single_server() {
    let Ok(chosen) = std::env::var("SHARDWRIGHT_COMPARE") else {
        return compare(2, samples_per_template(), &[]).await;
    };
    let (shards, schema) = match chosen.split_once(':') {
        Some((shards, schema)) => (shards, Some(schema)),
        None => (chosen.as_str(), None),
    };
    compare(shards.parse().unwrap(), usize::MAX, schema.as_slice()).await;
}

#[tokio::test]
async fn tpch_and_tpcc_match_on_four_shards() {
    // If a configuration is selected, only that one runs.
    if std::env::var_os("SHARDWRIGHT_COMPARE").is_none() {
        compare(4, samples_per_template(), &["tpch", "tpcc"]).await;
    }
}
