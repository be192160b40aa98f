//! Tables in two databases whose constraints have the same names are resharded together.

use super::{JOB_TIMEOUT, run};
use mysql_async::Conn;
use mysql_async::prelude::Queryable;
use serde_json::Value;
use std::time::{Duration, Instant};

/// Runs a subcommand of `shardctl reshard`. Returns its exit code and output.
pub type Ctl<'c> = &'c dyn Fn(&[&str]) -> (i32, String);

/// Waits until the only resharding job meets `condition`, and returns its id.
pub fn job_when(ctl: Ctl<'_>, condition: impl Fn(&Value) -> bool) -> String {
    let until = Instant::now() + JOB_TIMEOUT;
    loop {
        let all: Value = serde_json::from_str(&ctl(&["status", "--output", "json"]).1).unwrap();
        if condition(&all[0]) {
            return all[0]["job"].to_string();
        }
        assert!(Instant::now() < until, "{all:#}");
        std::thread::sleep(Duration::from_millis(100));
    }
}

async fn constraints(c: &mut Conn) -> Vec<String> {
    let mut all = Vec::new();
    for table in ["e1.t", "e2.t"] {
        let shown = c.query_first(format!("SHOW CREATE TABLE {table}")).await;
        let (_, create): (String, String) = shown.unwrap().unwrap();
        all.extend(
            create
                .lines()
                .filter(|l| l.contains("CONSTRAINT"))
                .map(String::from),
        );
    }
    all
}

/// Checks that constraints survive cutover, rollback and finish. Requires shards s1 and s2, and no other
/// table with the same sharding rule.
pub async fn check_constraint_names_survive(c: &mut Conn, ctl: Ctl<'_>) {
    for database in ["e1", "e2"] {
        let statements = [
            &format!("CREATE DATABASE {database}; USE {database}"),
            "CREATE TABLE p (k BIGINT PRIMARY KEY) SHARD BY HASH (k) ON (s1)",
            "CREATE TABLE t (k BIGINT PRIMARY KEY, v INT, CHECK (v > 0), CHECK (v < 9), \
             FOREIGN KEY (k) REFERENCES p (k), CONSTRAINT parent FOREIGN KEY (k) REFERENCES p (k)) \
             SHARD BY HASH (k) ON (s1)",
            "INSERT INTO p VALUES (1), (2), (3), (4)",
            "INSERT INTO t VALUES (1, 1), (2, 2), (3, 3), (4, 4)",
        ];
        run(c, &statements).await;
    }
    let before = constraints(c).await;
    assert_eq!(before.len(), 8, "{before:?}");
    for end in ["rollback", "finish"] {
        let start = [
            "start",
            "--no-wait",
            "--auto",
            "--pause-ms-max",
            "5000",
            "--rule",
            "e1.t",
            "HASH (k) ON (s1, s2)",
        ];
        let (code, output) = ctl(&start);
        assert_eq!(code, 0, "{output}");
        let job = job_when(ctl, |j| j["phase"] == "cut_over");
        assert_eq!(constraints(c).await, before);
        assert_eq!(ctl(&[end, "--no-wait", &job, "--yes"]).0, 0);
        job_when(ctl, Value::is_null);
        assert_eq!(constraints(c).await, before);
    }
}
