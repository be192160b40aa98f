//! MySQL values whose text form loses information: resharding never cuts over to a shadow table that differs
//! in such a value.

use mysql_async::Conn;
use mysql_async::prelude::Queryable;
use serde_json::Value;
use std::time::{Duration, Instant};

const TIMEOUT: Duration = Duration::from_secs(60);

/// `ctl` runs a subcommand of `shardctl reshard`.
pub(super) async fn verification_detects_hidden_differences(
    c: &mut Conn,
    ctl: impl Fn(&[&str]) -> (i32, String),
) {
    for sql in [
        "CREATE TABLE m.fine (id INT PRIMARY KEY, d DOUBLE(255,30), j JSON) SHARD BY SINGLE ON s1",
        // A value selected from a column is stored with digits that are not displayed, and that the shadow
        // table does not receive.
        "INSERT INTO m.fine (id, d) SELECT * FROM (SELECT 7, 1e-100 UNION SELECT 8, 1e0) AS two",
        // No expression reproduces this TIMESTAMP in every time zone.
        "CREATE TABLE m.early (ts TIMESTAMP) SHARD BY SINGLE ON s1",
        "INSERT INTO m.early VALUES (FROM_UNIXTIME(1))",
        "UPDATE m.fine SET j = JSON_ARRAY((SELECT ts FROM m.early)) WHERE id = 8",
        "DROP TABLE m.early",
    ] {
        c.query_drop(sql).await.unwrap();
    }
    let wait = |what: &str, is_reached: &dyn Fn(&Value) -> bool| {
        let until = Instant::now() + TIMEOUT;
        loop {
            let all: Value = serde_json::from_str(&ctl(&["status", "--output", "json"]).1).unwrap();
            if is_reached(&all[0]) {
                return all[0]["job"].to_string();
            }
            let can_retry = all[0]["phase"] != "cut_over" || what == "the end";
            let can_retry = can_retry && Instant::now() < until;
            assert!(can_retry, "{what}: {all:#}");
            std::thread::sleep(Duration::from_millis(100));
        }
    };
    wait("the end of the previous job", &Value::is_null);
    let start = [
        "start",
        "--no-wait",
        "--auto",
        "--rule",
        "m.fine",
        "SINGLE ON s2",
    ];
    assert_eq!(ctl(&start).0, 0);
    let job = wait("the job", &|j| !j.is_null());
    for id in [7, 8] {
        let row = format!("differ in the row (`id` = {id})");
        wait(&row, &|j| {
            j["last_error"].as_str().is_some_and(|t| t.contains(&row))
        });
        if id == 7 {
            c.query_drop("DELETE FROM m.fine WHERE id = 7")
                .await
                .unwrap();
        }
    }
    assert_eq!(ctl(&["cancel", "--no-wait", &job]).0, 0);
    wait("the end", &Value::is_null);
    c.query_drop("DROP TABLE m.fine").await.unwrap();

    let create = "CREATE TABLE m.checked (id INT PRIMARY KEY, CHECK (id < 9)) \
                  SHARD BY SINGLE ON s1";
    c.query_drop(create).await.unwrap();
    let start = [
        "start",
        "--auto",
        "--rule",
        "m.checked",
        "HASH (id) ON (s1, s2)",
    ];
    let (code, output) = ctl(&start);
    assert_eq!(code, 0, "{output}");
    let job = wait("the rollback window", &|j| !j.is_null());
    assert_eq!(ctl(&["finish", "--no-wait", &job, "--yes"]).0, 0);
    wait("the end", &Value::is_null);
    let refused = c.query_drop("INSERT INTO m.checked VALUES (9)").await;
    assert!(refused.unwrap_err().to_string().contains("3819"));
    c.query_drop("DROP TABLE m.checked").await.unwrap();
}
