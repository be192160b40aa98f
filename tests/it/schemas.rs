//! The compare suite: whole schemas with their reads, on proxies over different numbers of shards and on one
//! plain server. Answers agree in everything that a client sees, or the proxy refuses; refusals are counted.
//!
//! An ordinary run takes two shards (TPC-H and TPC-C four too) and a part of the statements that templates
//! make; `make soak PARTS=compare` runs all of them.
//! SHARDWRIGHT_COMPARE=SHARDS[:SCHEMA] chooses, e.g. `4:tpch`, and then all statements run.

#[cfg(feature = "benchmark-queries")]
mod benchmarks;
pub mod script;

use crate::cluster::{Cluster, connect, plain};
use crate::compare::{Seen, see};
use mysql_async::prelude::Queryable;
use mysql_async::{Conn, Params, Row, Value};
use script::Script;
use std::collections::{BTreeMap, HashSet};

/// Statements that templates make of one line, unless all are asked for.
fn of_each_template() -> usize {
    crate::tier::by_tier(1, 3)
}

/// Rows of an INSERT that fills a table.
const ROWS_EACH: usize = 200;
/// Lists the tables that have rows.
const TABLES: &str = "SELECT table_name FROM information_schema.tables \
                      WHERE table_schema = DATABASE() AND table_type = 'BASE TABLE'";
/// Of the statements that a plain server answers, at most one in so many may be refused; on MySQL, which
/// cannot read copies twice, twice as many.
const REFUSED_AT_MOST_ONE_IN: usize = 100;

/// What comparing gave.
#[derive(Default)]
struct Tally {
    statements: HashSet<String>,
    compared: usize,
    /// Statements by the reason of their refusal.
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

/// A proxy and a plain server with the same tables.
struct Both {
    ours: Conn,
    theirs: Conn,
    on_mysql: bool,
}

impl Both {
    /// Makes the tables on both, fills them on the plain server, and copies the rows.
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
        let numbers = match self.on_mysql {
            true => script.numbers(),
            false => Vec::new(),
        };
        let make = numbers.iter().map(|(name, first, last)| {
            format!(
                "CREATE TABLE {name} WITH RECURSIVE n AS (SELECT {first} AS seq UNION ALL \
                 SELECT seq + 1 FROM n WHERE seq < {last}) SELECT seq FROM n"
            )
        });
        let drop = numbers
            .iter()
            .map(|(name, ..)| format!("DROP TABLE {name}"));
        let (make, drop): (Vec<String>, Vec<String>) = (make.collect(), drop.collect());
        if self.on_mysql {
            let deep = "SET cte_max_recursion_depth = 1000000";
            self.theirs.query_drop(deep).await.unwrap();
        }
        for sql in make.iter().chain(&script.rows).chain(&drop) {
            let done = self.theirs.query_drop(sql).await;
            done.unwrap_or_else(|e| panic!("{sql}: {e}"));
        }
        let tables: Vec<String> = self.theirs.query(TABLES).await.unwrap();
        for table in tables {
            self.copy(&table).await;
        }
    }

    async fn run(&mut self, sql: &str) {
        let sql = &self.of_its_kind(sql);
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
        for some in rows.chunks(ROWS_EACH) {
            let sql = format!("INSERT INTO {table} VALUES {}", some.join(","));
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
            (Seen::Error(1235, _, why), Seen::Answer { .. }) => {
                let list = tally.refused.entry(why.clone()).or_default();
                list.push(sql.to_string());
            }
            (Seen::Error(..), Seen::Error(..)) => tally.compared += 1,
            _ if self.agree(ours, theirs) => tally.compared += 1,
            _ => {
                let how = if prepared { "prepared" } else { "text" };
                let (ours, theirs) = (ours.shown(), theirs.shown());
                let lines = format!("{sql} ({how})\n  ours:   {ours}\n  theirs: {theirs}");
                tally.different.push(lines);
            }
        }
    }
}

impl Both {
    /// The statement with what its servers know instead of what MariaDB does.
    fn of_its_kind(&self, sql: &str) -> String {
        match self.on_mysql {
            true => sql.replace("utf8mb4_nopad_bin", "utf8mb4_0900_bin"),
            false => sql.to_string(),
        }
    }

    fn agree(&self, ours: &Seen, theirs: &Seen) -> bool {
        match self.on_mysql {
            true => ours.without_chance_on_mysql() == theirs.without_chance_on_mysql(),
            false => ours.without_chance() == theirs.without_chance(),
        }
    }

    /// The edits of a script, as text and prepared by turns: none may fail, and all tables agree afterwards.
    async fn edit(&mut self, script: &Script, tally: &mut Tally) {
        if script.edits.is_empty() {
            return;
        }
        // MySQL prepares none of these.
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

    /// The reads and edits of these scripts; of all, if none is named.
    async fn all(mut self, shards: usize, of_each: usize, only: &[&str]) {
        let mut tally = Tally::default();
        for script in Script::all(shards) {
            if !only.is_empty() && !only.contains(&script.name.as_str()) {
                continue;
            }
            self.fill(&script, shards).await;
            for template in &script.reads {
                for sql in script::some(script::expand(template), of_each) {
                    for prepared in [false, true] {
                        self.compare(&sql, prepared, &mut tally).await;
                    }
                }
            }
            self.edit(&script, &mut tally).await;
        }
        tally.check(match self.on_mysql {
            true => REFUSED_AT_MOST_ONE_IN / 2,
            false => REFUSED_AT_MOST_ONE_IN,
        });
    }
}

/// A part of the suite between a proxy over two MySQL servers and another one.
#[cfg(feature = "mysql-server")]
pub async fn on_mysql(ours: Conn, theirs: Conn) {
    let on_mysql = true;
    let both = Both {
        ours,
        theirs,
        on_mysql,
    };
    both.all(2, of_each_template(), &[]).await;
}

async fn compare(shards: usize, of_each: usize, only: &[&str]) {
    let cluster = Cluster::start(&format!("schemas_{shards}"), shards as u16, &[]);
    let both = Both {
        ours: connect(cluster.port).await,
        theirs: connect(plain().shard_port).await,
        on_mysql: false,
    };
    both.all(shards, of_each, only).await;
    cluster.stop();
}

#[tokio::test]
async fn reads_of_whole_schemas_agree() {
    let Ok(chosen) = std::env::var("SHARDWRIGHT_COMPARE") else {
        return compare(2, of_each_template(), &[]).await;
    };
    let (shards, schema) = match chosen.split_once(':') {
        Some((shards, schema)) => (shards, Some(schema)),
        None => (chosen.as_str(), None),
    };
    compare(shards.parse().unwrap(), usize::MAX, schema.as_slice()).await;
}

#[tokio::test]
async fn tpch_and_tpcc_agree_over_four_shards() {
    // What is chosen runs by itself.
    if std::env::var_os("SHARDWRIGHT_COMPARE").is_none() {
        compare(4, of_each_template(), &["tpch", "tpcc"]).await;
    }
}
