//! Catch-up identifies rows in the binlog by primary keys of every type.

use super::{finish, run};
use crate::harness::cluster::{Cluster, connect};
use crate::operation::shardctl::{ctl_ok, json};
use mysql_async::prelude::Queryable;

const TABLES: [&str; 4] = [
    "CREATE TABLE many (u UUID, a INET6, b INET4, d DECIMAL(14,3), e ENUM('z','é','a'), y YEAR, id INT, \
     v INT, PRIMARY KEY (e, y, d, b, a, u, id))",
    "INSERT INTO many SELECT UUID(), CONCAT('fe80::', HEX(seq)), CONCAT('10.0.0.', seq % 256), \
     (CAST(seq AS SIGNED) - 900) * 1234.567, 1 + seq % 3, IF(seq % 5, 1950 + seq % 100, 0), seq, 0 \
     FROM seq_1_to_2000",
    "CREATE TABLE uuids (u UUID PRIMARY KEY, v INT)",
    // UUIDs of versions 1, 4 and 7 and non-standard values are stored in different byte orders.
    "INSERT INTO uuids SELECT IF(seq % 4, CONCAT(SUBSTR(MD5(seq), 1, 8), '-aaaa-', ELT(seq % 4, 1, 4, 7), \
     'bcd-8bcd-', SUBSTR(MD5(seq), 9, 12)), CONCAT(HEX(10000 + seq), \
     '0000-0000-0000-0000-000000000000')), 0 FROM seq_1_to_2000",
];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn catch_up_handles_primary_keys_of_every_type() {
    let cluster = Cluster::start("reshard-keys", 2, &[]);
    let mut c = connect(cluster.port).await;
    run(&mut c, &["CREATE DATABASE k", "USE k"]).await;
    run(&mut c, &TABLES).await;
    for (table, rule) in [("k.many", "HASH (id)"), ("k.uuids", "HASH (u)")] {
        ctl_ok(&cluster, &["reshard", "start", "--rule", table, rule]);
        // The backfill is complete, so only the binlog reveals these changes.
        let changes = [
            format!("UPDATE {table} SET v = v + 1"),
            format!("DELETE FROM {table} WHERE CRC32(u) % 7 = 1"),
            format!("UPDATE {table} SET v = v + 1 WHERE CRC32(u) % 3 = 1"),
        ];
        let changes: Vec<&str> = changes.iter().map(String::as_str).collect();
        run(&mut c, &changes).await;
        let sum = format!("SELECT COUNT(*), SUM(v), BIT_XOR(CRC32(u) * v) FROM {table}");
        let before: Option<(u64, u64, u64)> = c.query_first(&sum).await.unwrap();
        let job = json(&cluster, &["reshard", "status"])[0]["job"].to_string();
        ctl_ok(&cluster, &["reshard", "cutover", &job]);
        assert_eq!(c.query_first(&sum).await.unwrap(), before, "{table}");
        assert!(before.is_some_and(|(n, ..)| (1_500..1_990).contains(&n)));
        finish(&cluster);
    }
    cluster.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn catch_up_distinguishes_table_names_that_differ_in_case() {
    let cluster = Cluster::start("reshard-case", 2, &[]);
    let mut c = connect(cluster.port).await;
    let tables = [
        "CREATE DATABASE k",
        "USE k",
        "CREATE TABLE t (id INT PRIMARY KEY, v INT) SHARD BY HASH (id)",
        "CREATE TABLE T (id INT PRIMARY KEY, v INT) SHARD BY HASH (id)",
        "INSERT INTO t SELECT seq, 0 FROM seq_1_to_20",
        "INSERT INTO T SELECT seq, 0 FROM seq_101_to_120",
    ];
    run(&mut c, &tables).await;
    ctl_ok(&cluster, &["reshard", "start", "--drain", "s2"]);
    run(&mut c, &["UPDATE t SET v = 1", "UPDATE T SET v = 2"]).await;
    let jobs = super::jobs(&cluster);
    assert_eq!(jobs.len(), 1, "both move in one job");
    let job = jobs[0]["job"].to_string();
    ctl_ok(&cluster, &["reshard", "cutover", &job]);
    for (table, sum) in [("t", 20), ("T", 40)] {
        let found = c.query_first(format!("SELECT SUM(v) FROM {table}")).await;
        assert_eq!(found.unwrap(), Some(sum), "{table}");
    }
    cluster.stop();
}
