//! Servers with unusual global settings: the proxy either adopts them or stops using the server.

use crate::harness::cluster::{Cluster, connect, error_of};
use crate::query::compare::Pair;
use crate::schema_change::stored_objects::run;
use mysql_async::Conn;
use mysql_async::prelude::Queryable;
use std::time::{Duration, Instant};

const TIMEOUT: Duration = Duration::from_secs(60);

const CORPUS: &str = "\
CREATE TABLE t (id INT AUTO_INCREMENT PRIMARY KEY, s VARCHAR(900), n INT) COMMENT 'shard by hash(id)'
INSERT INTO t (n) VALUES (1), (2), (3), (4), (5), (6), (7), (8), (9), (10), (11), (12)
SELECT id, n FROM t ORDER BY n
UPDATE t SET s = CONCAT(REPEAT('x', 700), LPAD(50 - n DIV 2, 3, 0)) ORDER BY n LIMIT 20
SELECT n FROM t ORDER BY s, n LIMIT 5
SELECT MIN(n), COUNT(*) FROM t GROUP BY s ORDER BY 1
SELECT n, RANK() OVER (ORDER BY s) FROM t ORDER BY n
INSERT INTO t (s, n) SELECT s, n + 20 FROM t ORDER BY n LIMIT 3
SELECT id % 3, n FROM t ORDER BY n";

#[tokio::test]
async fn auto_increment_step_and_max_sort_length_follow_the_servers() {
    let options = [
        "auto-increment-increment=3",
        "auto-increment-offset=2",
        "max-sort-length=4096",
    ];
    let options = options.map(|o| ["--shard-option", o]).concat();
    let cluster = Cluster::start("server-settings", 2, &options);
    let plain = Cluster::start("server-settings-plain", 1, &options);
    let ours = connect(cluster.port).await;
    let theirs = connect(plain.shard_port).await;
    let mut pair = Pair::between(ours, theirs, "d").await;
    pair.corpus(CORPUS).await;
    pair.check(10);
    cluster.stop();
    plain.stop();
}

#[tokio::test]
async fn server_with_incompatible_settings_is_not_used() {
    let cluster = Cluster::start("server-unfit", 2, &[]);
    let mut c = connect(cluster.port).await;
    let mut server = connect(cluster.shard_port).await;
    let table = "CREATE TABLE d.t (id INT PRIMARY KEY) SHARD BY HASH (id)";
    run(&mut c, &["CREATE DATABASE d", table]).await;
    for (name, value) in [
        ("autocommit", "0"),
        ("completion_type", "CHAIN"),
        ("sql_select_limit", "0"),
        ("init_connect", "'SET sql_mode=ANSI'"),
        ("time_zone", "'+05:17'"),
        ("sql_mode", "NO_BACKSLASH_ESCAPES"),
    ] {
        run(&mut server, &[&format!("SET GLOBAL {name} = {value}")]).await;
        wait_for(&mut c, |state| state.contains(name)).await;
        let (_, text) = error_of(&mut c, "SELECT COUNT(*) FROM d.t").await;
        assert!(text.contains(name), "{text}");
        run(&mut server, &[&format!("SET GLOBAL {name} = DEFAULT")]).await;
        wait_for(&mut c, |state| state == "up").await;
        run(&mut c, &["SELECT COUNT(*) FROM d.t"]).await;
    }
    cluster.stop();
}

/// Waits until the state of the first shard in SHOW SHARDS meets `condition`.
/// Waits until the state of the first shard in SHOW SHARDS meets a condition.
pub async fn wait_for(c: &mut Conn, condition: impl Fn(&str) -> bool) {
    let until = Instant::now() + TIMEOUT;
    loop {
        let shown: Vec<mysql_async::Row> = c.query("SHOW SHARDS").await.unwrap();
        let state: String = shown[0].get("State").unwrap();
        if condition(&state) {
            return;
        }
        assert!(Instant::now() < until, "{state}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}
