//! Global indexes follow their tables through resharding and import, and are verified and rebuilt online.

use super::{counts, finish, jobs, run, start, wait};
use crate::harness::cluster::{Cluster, connect, error_of};
use crate::harness::configured::servers_of;
use crate::harness::wait::{eventually, within_deadline};
use crate::operation::shardctl::{ctl_at, ctl_ok, json, refused};
use mysql_async::Conn;
use mysql_async::prelude::Queryable;
use serde_json::Value;

/// Returns `key:state` for each key in `shardctl index list`.
pub(super) fn states(cluster: &Cluster) -> Vec<String> {
    let state = |i: &Value| {
        format!(
            "{}:{}",
            i["key"].as_str().unwrap(),
            i["state"].as_str().unwrap()
        )
    };
    let all = json(cluster, &["index", "list"]);
    all.as_array().unwrap().iter().map(state).collect()
}

/// Returns the qualified name of the index table of a key.
fn index_table(cluster: &Cluster, key: &str) -> String {
    let all = json(cluster, &["index", "list"]);
    let index = all
        .as_array()
        .unwrap()
        .iter()
        .find(|i| i["key"] == key)
        .unwrap();
    format!(
        "{}.{}",
        index["database"].as_str().unwrap(),
        index["index_table"].as_str().unwrap()
    )
}

async fn direct(cluster: &Cluster, shards: u16) -> Vec<Conn> {
    let mut all = Vec::new();
    for server in servers_of(cluster, shards) {
        all.push(connect(server.port).await);
    }
    all
}

async fn index_tables_on(shard: &mut Conn) -> Vec<String> {
    shard
        .query("SHOW TABLES FROM g LIKE '%shardwright_index%'")
        .await
        .unwrap()
}

/// Returns the inspection's findings about tables.
fn table_findings(cluster: &Cluster) -> String {
    let report = json(cluster, &["inspect"]);
    let all = report["findings"].as_array().unwrap().iter();
    let of_tables = all.filter(|f| f["subject"].as_str().unwrap().starts_with("table "));
    of_tables.map(Value::to_string).collect()
}

/// An inspection stops sampling after a few seconds, so it may miss a table on a busy machine.
async fn inspection_reports(cluster: &Cluster, texts: &[&str]) {
    eventually(&format!("inspect reports {texts:?}"), async || {
        let found = table_findings(cluster);
        texts.iter().all(|text| found.contains(text))
    })
    .await;
}

async fn assert_duplicate(c: &mut Conn, sql: &str, key: &str) {
    let (code, text) = error_of(c, sql).await;
    assert!(code == 1062 && text.contains(key), "{sql}: {code} {text}");
}

/// A table with keys of several types, one of which cannot be hashed.
const USERS: [&str; 4] = [
    "CREATE DATABASE g CHARACTER SET utf8mb4",
    "USE g",
    "CREATE TABLE u (id INT PRIMARY KEY, email VARCHAR(40), kind ENUM('z', 'a') NOT NULL, \
     at DATETIME(3) NOT NULL, UNIQUE KEY uq_email (email), UNIQUE KEY uq_at (kind, at))",
    "INSERT INTO u SELECT seq, IF(seq % 100, CONCAT(IF(seq % 7, 'u', 'é'), seq), NULL), 1 + seq % 2, \
     '2026-01-01' + INTERVAL seq SECOND FROM seq_1_to_4500",
];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn indexes_are_built_moved_and_dropped_by_resharding() {
    let cluster = Cluster::start("reshard-indexes", 2, &[]);
    let mut c = connect(cluster.port).await;
    let mut shards = direct(&cluster, 2).await;
    run(&mut c, &USERS).await;
    start(&cluster, &["--rule", "g.u", "HASH (id)"]);
    assert_eq!(states(&cluster), ["uq_at:public", "uq_email:public"]);
    let entries = counts(&cluster, 2, &index_table(&cluster, "uq_email")).await;
    assert_eq!(entries.iter().sum::<u64>(), 4_455);
    for id in 5_001..5_005 {
        let sql = format!("INSERT INTO u VALUES ({id}, 'E7', 'a', '2030-01-01')");
        assert_duplicate(&mut c, &sql, "uq_email").await;
    }
    assert_eq!(table_findings(&cluster), "");

    let job = jobs(&cluster)[0]["job"].to_string();
    ctl_ok(&cluster, &["reshard", "rollback", "--no-wait", &job]);
    wait(&cluster, "rollback", |jobs| jobs.is_empty());
    eventually("the index tables are dropped", async || {
        index_tables_on(&mut shards[0]).await.is_empty()
            && index_tables_on(&mut shards[1]).await.is_empty()
    })
    .await;

    start(
        &cluster,
        &["--rule", "g.u", "HASH (id) TRUST UNIQUE (email)"],
    );
    assert_eq!(states(&cluster), ["uq_at:public", "uq_email:trusted"]);
    finish(&cluster);
    // Only the options change.
    start(&cluster, &["--rule", "g.u", "HASH (id)"]);
    assert_eq!(states(&cluster), ["uq_at:public", "uq_email:public"]);
    finish(&cluster);
    start(&cluster, &["--rule", "g.u", "HASH (email)"]);
    assert_eq!(states(&cluster), ["PRIMARY:public", "uq_at:public"]);
    finish(&cluster);

    // The entries written during the move reach the shadow tables.
    ctl_ok(&cluster, &["reshard", "start", "--drain", "s1"]);
    run(
        &mut c,
        &["INSERT INTO u VALUES (6000, 'new', 'z', '2031-01-01')"],
    )
    .await;
    for job in jobs(&cluster) {
        ctl_ok(&cluster, &["reshard", "cutover", &job["job"].to_string()]);
    }
    finish(&cluster);
    assert_eq!(
        counts(&cluster, 2, &index_table(&cluster, "PRIMARY")).await,
        [0, 4_501]
    );
    assert_duplicate(
        &mut c,
        "INSERT INTO u VALUES (6000, 'x', 'z', NOW())",
        "PRIMARY",
    )
    .await;
    ctl_ok(&cluster, &["shard", "remove", "s1", "--yes"]);
    for key in json(&cluster, &["index", "verify"]).as_array().unwrap() {
        let is_exact = key["rows"] == 4_501 && key["stale_entries"] == 0;
        assert!(is_exact && key["missing_entries"][0].is_null(), "{key}");
    }
    cluster.stop();
}

const BY_RANGE: &str = "RANGE (shop) (PARTITION a VALUES LESS THAN (10) ON s1, \
     PARTITION b VALUES LESS THAN (MAXVALUE) ON s2)";

/// Imports a table that was sharded by hand, after removing its duplicates.
async fn import(cluster: &Cluster, shards: &mut [Conn]) {
    let create =
        "CREATE TABLE t (id INT AUTO_INCREMENT PRIMARY KEY, shop INT, code CHAR(9), UNIQUE (code))";
    for (shard, rows) in shards
        .iter_mut()
        .zip(["(1, 1, 'a'), (2, 1, 'b')", "(2, 11, 'c'), (3, 11, 'A')"])
    {
        run(
            shard,
            &["USE g", create, &format!("INSERT INTO t VALUES {rows}")],
        )
        .await;
    }
    let import = ["table", "import", "g.t", BY_RANGE];
    refused(cluster, &import, "'2' of the unique key PRIMARY");
    run(&mut shards[1], &["UPDATE t SET id = 4 WHERE id = 2"]).await;
    refused(cluster, &import, "'A' of the unique key code");
    run(&mut shards[1], &["UPDATE t SET code = 'd' WHERE id = 3"]).await;
    ctl_ok(cluster, &import);
    let is_built = async || states(cluster) == ["PRIMARY:sequence", "code:public"];
    eventually("the index is built", is_built).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn direct_writes_are_found_and_repaired() {
    let cluster = Cluster::start("index-repair", 2, &[]);
    let mut c = connect(cluster.port).await;
    let mut shards = direct(&cluster, 2).await;
    run(&mut c, &USERS[..2]).await;
    import(&cluster, &mut shards).await;
    assert_duplicate(&mut c, "INSERT INTO t (shop, code) VALUES (1, 'c')", "code").await;

    let damage = [
        "DELETE FROM t WHERE id = 4",
        "INSERT INTO t VALUES (55, 11, 'e'), (66, 11, 'b')",
        "CREATE TABLE __shardwright_index_left (k0 INT)",
    ];
    run(&mut shards[1], &damage).await;
    let damage = [
        "unique key code: 'b'",
        "no entry",
        "'e'",
        "belongs to no index",
    ];
    inspection_reports(&cluster, &damage).await;
    assert_eq!(ctl_at(cluster.admin, &["index", "verify", "g.t"]).0, 20);
    assert_eq!(json(&cluster, &["index", "verify"])[1]["stale_entries"], 1);
    refused(
        &cluster,
        &["index", "rebuild", "g.t"],
        "Duplicate entry 'b' for key 'code'",
    );
    assert!(table_findings(&cluster).contains("could not be built"));
    assert_eq!(json(&cluster, &["job", "list"])[0]["state"], "failed");
    assert_duplicate(&mut c, "INSERT INTO t (shop, code) VALUES (1, 'e')", "code").await;

    // The build waits for a transaction that is older than it, and indexes its row.
    let repair = [
        "DROP TABLE __shardwright_index_left",
        "DELETE FROM t WHERE id = 66",
    ];
    run(&mut shards[1], &repair).await;
    run(
        &mut shards[1],
        &["BEGIN", "INSERT INTO t VALUES (77, 11, 'z')"],
    )
    .await;
    ctl_ok(&cluster, &["index", "rebuild", "g.t", "--no-wait"]);
    let is_waiting = async || {
        let progress = json(&cluster, &["job", "list"])[0]["progress"].to_string();
        progress.contains("building a global index") && progress.contains(", 0 rows/s")
    };
    eventually("the build waits", is_waiting).await;
    run(&mut shards[1], &["COMMIT"]).await;
    // DDL waits for the build.
    within_deadline("DDL", run(&mut c, &["ALTER TABLE t ADD note INT"])).await;
    assert_eq!(states(&cluster), ["PRIMARY:sequence", "code:public"]);
    let entries = counts(&cluster, 2, &index_table(&cluster, "code")).await;
    assert_eq!(entries.iter().sum::<u64>(), 5);
    assert_eq!(table_findings(&cluster), "");
    ctl_ok(&cluster, &["index", "verify"]);

    // Both rows with a trusted value would move to one shard.
    let trusting = format!("{BY_RANGE} TRUST UNIQUE (code)");
    start(&cluster, &["--rule", "g.t", &trusting]);
    finish(&cluster);
    run(&mut c, &["INSERT INTO t (shop, code) VALUES (11, 'a')"]).await;
    inspection_reports(&cluster, &["unique key code: 'a'"]).await;
    ctl_ok(
        &cluster,
        &[
            "reshard",
            "start",
            "--no-wait",
            "--auto",
            "--rule",
            "g.t",
            "SINGLE ON s1",
        ],
    );
    wait(&cluster, "the cutover is refused", |jobs| {
        jobs[0]["last_error"]
            .as_str()
            .unwrap()
            .contains("index verify g.t")
    });
    let rows: Option<u32> = c.query_first("SELECT COUNT(*) FROM t").await.unwrap();
    assert_eq!(rows, Some(6));
    cluster.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn resharding_takes_control_characters_prefixes_and_generated_columns() {
    let cluster = Cluster::start("reshard-key-parts", 2, &[]);
    let mut c = connect(cluster.port).await;
    let setup = [
        "CREATE DATABASE g COLLATE utf8mb4_unicode_ci",
        "USE g",
        "CREATE TABLE u (name VARCHAR(20) PRIMARY KEY, url TEXT, n INT, half INT AS (n DIV 2) VIRTUAL, \
         UNIQUE KEY uq_url (url(6)), UNIQUE KEY uq_half (half))",
        "INSERT INTO u (name, url, n) SELECT CONCAT(seq, CHAR(seq % 32 USING utf8mb4)), \
         IF(seq % 9, CONCAT(seq, '\\tpage'), NULL), 2 * seq FROM seq_1_to_4500",
    ];
    run(&mut c, &setup).await;
    start(&cluster, &["--rule", "g.u", "HASH (name)"]);
    assert_eq!(states(&cluster), ["uq_half:public", "uq_url:public"]);
    let entries = counts(&cluster, 2, &index_table(&cluster, "uq_url")).await;
    assert_eq!(entries.iter().sum::<u64>(), 4_000);
    for n in 1..=8 {
        let insert = "INSERT INTO u (name, url, n) VALUES";
        assert_duplicate(&mut c, &format!("{insert} ('{n}', NULL, NULL)"), "PRIMARY").await;
        assert_duplicate(
            &mut c,
            &format!("{insert} ('x{n}', '1000\\tPost', NULL)"),
            "uq_url",
        )
        .await;
        assert_duplicate(&mut c, &format!("{insert} ('x{n}', NULL, 15)"), "uq_half").await;
    }
    ctl_ok(&cluster, &["index", "verify", "g.u"]);
    cluster.stop();
}
