//! The comparison suite: whole schemas and their queries run on proxies with different shard counts and on a
//! standalone server. Results must be identical in everything a client can observe, unless the proxy refuses
//! the statement; refusals are counted.
//!
//! A normal run uses two shards (and also four for TPC-H and TPC-C) and a sample of the statements that
//! templates expand to; `make soak PARTS=compare` runs all of them. `SHARDWRIGHT_COMPARE=SHARDS[:SCHEMA]`,
//! for example `4:tpch`, selects a configuration and runs all its statements.

#[cfg(feature = "benchmark-queries")]
mod benchmarks;
pub mod script;

use crate::harness::cluster::{Cluster, connect, plain};
use crate::query::compare::{Seen, see};
use mysql_async::prelude::Queryable;
use mysql_async::{Conn, Params, Row, Value};
use script::Script;
use std::collections::{BTreeMap, HashSet};

/// How many statements to sample from each template, unless all are requested.
fn samples_per_template() -> usize {
    crate::harness::tier::by_tier(1, 3)
}

/// Rows per INSERT when loading a table.
const ROWS_PER_INSERT: usize = 200;
/// Lists the base tables of the current database.
const TABLES: &str = "SELECT table_name FROM information_schema.tables \
                      WHERE table_schema = DATABASE() AND table_type = 'BASE TABLE'";
/// At most one in this many statements that succeed on the standalone server may be refused. Twice as many
/// are allowed on MySQL, which cannot open a temporary table twice in one statement.
const REFUSED_AT_MOST_ONE_IN: usize = 100;

/// The results of a comparison run.
#[derive(Default)]
struct Tally {
    statements: HashSet<String>,
    compared: usize,
    /// Refused statements, grouped by the reason.
    refused: BTreeMap<String, Vec<String>>,
    different: Vec<String>,
}

impl Tally {
    fn refusals(&self) -> usize {
        self.refused.values().map(Vec::len).sum()
    }

    fn check(&self, refused_at_most_one_in: usize) {
        for (why, statements) in &self.refused {
            println!("refused {}: {why}\n  {}", statements.len(), statements[0]);
        }
        let (all, refused) = (self.compared + self.refusals(), self.refusals());
        println!(
            "{} distinct statements, {all} executions, {refused} refused, {} differ",
            self.statements.len(),
            self.different.len()
        );
        let list = self.different.join("\n");
        assert!(list.is_empty(), "{} differ:\n{list}", self.different.len());
        assert!(
            refused * refused_at_most_one_in <= all,
            "{refused} of {all} are refused"
        );
    }
}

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
        let numbers = if self.on_mysql {
            script.numbers()
        } else {
            Vec::new()
        };
        let create = numbers.iter().map(|(name, first, last)| {
            format!(
                "CREATE TABLE {name} WITH RECURSIVE n AS (SELECT {first} AS seq UNION ALL \
                 SELECT seq + 1 FROM n WHERE seq < {last}) SELECT seq FROM n"
            )
        });
        let drop = numbers
            .iter()
            .map(|(name, ..)| format!("DROP TABLE {name}"));
        let (create, drop): (Vec<String>, Vec<String>) = (create.collect(), drop.collect());
        if self.on_mysql {
            let deep = "SET cte_max_recursion_depth = 1000000";
            self.theirs.query_drop(deep).await.unwrap();
        }
        for sql in create.iter().chain(&script.rows).chain(&drop) {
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

    async fn compare(&mut self, sql: &str, prepared: bool, tally: &mut Tally) {
        let is_sorted = !script::has_order(sql);
        let theirs = see(&mut self.theirs, sql, prepared, Params::Empty, is_sorted).await;
        let ours = see(&mut self.ours, sql, prepared, Params::Empty, is_sorted).await;
        self.count(sql, prepared, (&ours, &theirs), tally);
    }

    fn count(&self, sql: &str, prepared: bool, (ours, theirs): (&Seen, &Seen), tally: &mut Tally) {
        tally.statements.insert(sql.to_string());
        match (ours, theirs) {
            (Seen::Error(1235, _, why), Seen::Success { .. }) => {
                let list = tally.refused.entry(why.clone()).or_default();
                list.push(sql.to_string());
            }
            (Seen::Error(..), Seen::Error(..)) => tally.compared += 1,
            _ if self.agree(ours, theirs) => tally.compared += 1,
            // MariaDB reports a CHAR column of a ROLLUP as VARCHAR only if it sorts in a temporary table.
            _ if sql.contains("with rollup")
                && self.agree(&ours.with_varchars(), &theirs.with_varchars()) =>
            {
                tally.compared += 1
            }
            _ => {
                let how = if prepared { "prepared" } else { "text" };
                let (ours, theirs) = (ours.shown(), theirs.shown());
                let lines = format!("{sql} ({how})\n  ours:   {ours}\n  theirs: {theirs}");
                tally.different.push(lines);
            }
        }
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

    fn agree(&self, ours: &Seen, theirs: &Seen) -> bool {
        if self.on_mysql {
            ours.normalized_for_mysql() == theirs.normalized_for_mysql()
        } else {
            ours.normalized() == theirs.normalized()
        }
    }

    /// Runs the writes of a script, alternating between the text and binary protocols. None may fail, and all
    /// tables must match afterwards.
    async fn edit(&mut self, script: &Script, tally: &mut Tally) {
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
            let (prepared, is_sorted) = (n % 2 == 1 && !is_control(sql), !script::has_order(sql));
            let theirs = see(&mut self.theirs, sql, prepared, Params::Empty, is_sorted).await;
            let ours = see(&mut self.ours, sql, prepared, Params::Empty, is_sorted).await;
            tally.statements.insert(sql.clone());
            tally.compared += 1;
            if matches!(theirs, Seen::Error(..)) || !self.agree(&ours, &theirs) {
                tally
                    .different
                    .push(format!("{sql}\n  ours:   {ours:?}\n  theirs: {theirs:?}"));
            }
        }
    }

    /// Compares the reads and writes of the scripts named in `only`, or of all scripts if it is empty.
    async fn compare_scripts(mut self, shards: usize, samples: usize, only: &[&str]) {
        let mut tally = Tally::default();
        for script in Script::all(shards) {
            if !only.is_empty() && !only.contains(&script.name.as_str()) {
                continue;
            }
            self.fill(&script, shards).await;
            for template in &script.reads {
                for sql in script::sample(script::expand(template), samples) {
                    for prepared in [false, true] {
                        self.compare(&sql, prepared, &mut tally).await;
                    }
                }
            }
            self.edit(&script, &mut tally).await;
        }
        tally.check(if self.on_mysql {
            REFUSED_AT_MOST_ONE_IN / 2
        } else {
            REFUSED_AT_MOST_ONE_IN
        });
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
    let cluster = Cluster::start(&format!("schemas_{shards}"), shards as u16, &[]);
    let pair = ServerPair {
        ours: connect(cluster.port).await,
        theirs: connect(plain().shard_port).await,
        on_mysql: false,
    };
    pair.compare_scripts(shards, samples, only).await;
    cluster.stop();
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
