//! Rows move to other shards while clients read and write them: none is lost, doubled or changed, and
//! nobody is told of it.

mod advice;
mod checks;
mod claims;
mod counters;
mod family;
mod faults;
mod forgotten;
mod growth;
mod hours;
mod inexact;
mod keys;
mod late;
mod leaving;
mod ledger;
mod load;
mod mover;
pub mod namesakes;
mod newcomer;
mod one_key;
mod orders;
mod prerequisites;
mod status;
mod trapped;
pub mod undisturbed;
mod unlogged;
pub mod unshown;

use crate::cluster::{Cluster, connect, error_of, try_connect};
use crate::configured::servers_of;
use crate::peers::{Many, signal};
use crate::shardctl::{fine, json, refused};
use crate::wait::eventually;
use load::Load;
use mysql_async::Conn;
use mysql_async::prelude::Queryable;
use serde_json::Value;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// Until a redistribution is where it is to be.
const PATIENCE: Duration = crate::wait::DEADLINE;

async fn run(c: &mut Conn, statements: &[&str]) {
    for sql in statements {
        let done = c.query_drop(*sql).await;
        done.unwrap_or_else(|e| panic!("{sql}: {e}"));
    }
}

fn jobs(cluster: &Cluster) -> Vec<Value> {
    let all = json(cluster, &["reshard", "status"]);
    all.as_array().unwrap().clone()
}

/// Waits until the only redistribution is as wanted.
fn wait(cluster: &Cluster, what: &str, is_there: impl Fn(&[Value]) -> bool) {
    let until = Instant::now() + PATIENCE;
    loop {
        let now = jobs(cluster);
        if is_there(&now) {
            return;
        }
        assert!(Instant::now() < until, "{what}: {now:#?}");
        std::thread::sleep(Duration::from_millis(200));
    }
}

fn start(cluster: &Cluster, what: &[&str]) {
    let mut args = vec!["reshard", "start", "--auto", "--wait"];
    args.extend(what);
    fine(cluster, &args);
}

/// Ends everything that is under way.
fn finish(cluster: &Cluster) {
    for job in jobs(cluster) {
        let job = job["job"].to_string();
        // One that is ending already may be gone by now.
        crate::shardctl::at(cluster.admin, &["reshard", "finish", &job, "--yes"]);
    }
    wait(cluster, "the end", |jobs| jobs.is_empty());
}

/// Rows of a table on each shard, asked behind the proxy.
async fn counts(cluster: &Cluster, shards: u16, table: &str) -> Vec<u64> {
    let mut out = Vec::new();
    for server in servers_of(cluster, shards) {
        let mut c = connect(server.port).await;
        let count = c.query_first(format!("SELECT COUNT(*) FROM {table}")).await;
        out.push(count.unwrap().unwrap());
    }
    out
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rows_move_there_and_back_under_load() {
    let cluster = Cluster::start("reshard", 2, &[]);
    let mut c = connect(cluster.port).await;
    run(
        &mut c,
        &[
            "CREATE DATABASE bank",
            "USE bank",
            "CREATE TABLE city (id INT PRIMARY KEY, name VARCHAR(20)) SHARD BY REFERENCE",
            "INSERT INTO city VALUES (1, 'Riga'), (2, 'Rome')",
        ],
    )
    .await;
    let accounts = crate::tier::by_tier(6_000, 20_000);
    let load = Load::start(&cluster, accounts).await;
    let grow = ["quickstart", "--add-shards", "1", "--admin-port"];
    let grown = std::process::Command::new(crate::binaries::SHARDWRIGHT)
        .args(grow)
        .arg(cluster.admin.to_string())
        .args(["--shard-option", "innodb-log-file-size=16M", "--dir"])
        .arg(cluster.dir.to_str().unwrap())
        .output()
        .unwrap();
    assert!(grown.status.success(), "{grown:?}");
    assert_eq!(counts(&cluster, 3, "bank.city").await, [2, 2, 2]);

    start(&cluster, &["--spread"]);
    load.check().await;
    let spread = counts(&cluster, 3, "bank.account").await;
    assert!(spread.iter().all(|n| *n > accounts / 4), "{spread:?}");
    let all: u64 = c
        .query_first("SELECT COUNT(*) FROM account")
        .await
        .unwrap()
        .unwrap();
    assert_eq!(all, spread.iter().sum::<u64>());
    for job in jobs(&cluster) {
        println!("statements waited {} ms", job["pause_ms"]);
        let job = job["job"].to_string();
        fine(&cluster, &["reshard", "rollback", &job]);
    }
    // The way back ends the job.
    wait(&cluster, "the way back", |jobs| jobs.is_empty());
    load.check().await;
    let back = counts(&cluster, 3, "bank.account").await;
    assert_eq!(back[2], 0, "{back:?}");
    let last = &json(&cluster, &["reshard", "history"])[0];
    let has_all = last["ended"][1] == "taken_back" && last["rows"].as_u64() > Some(1_000);
    assert!(has_all, "{last}");

    start(&cluster, &["--spread"]);
    finish(&cluster);
    load.check().await;
    start(&cluster, &["--drain", "s1"]);
    finish(&cluster);
    assert_eq!(counts(&cluster, 3, "bank.account").await[0], 0);
    let left: Option<String> = connect(cluster.shard_port)
        .await
        .query_first("SHOW TABLES FROM shardwright_move")
        .await
        .unwrap();
    assert_eq!(left, None);
    load.end().await;
    cluster.stop();
}

/// A column of most types, and rows that are hard to copy: zeros, empty texts, what other character sets
/// have.
const TYPES: [&str; 3] = [
    "CREATE TABLE types (k VARCHAR(20) CHARACTER SET latin1 NOT NULL, n MEDIUMINT NOT NULL, \
     b BINARY(4), f FLOAT, d DOUBLE, m DECIMAL(30,10), t TIME(2), s TIMESTAMP(6) NULL, y YEAR, \
     e ENUM('x','é'), z SET('a','b'), i BIT(11), j JSON, l LONGTEXT, u BIGINT UNSIGNED, \
     g INT GENERATED ALWAYS AS (n * 2) VIRTUAL, h INT AS (n + 1) STORED, \
     PRIMARY KEY (n, k)) SHARD BY HASH (k) ON (s1, s2)",
    "INSERT INTO types (k, n, b, f, d, m, t, s, y, e, z, i, j, l, u) VALUES \
     ('é', -5, 'a', 1.1, 0.1, 12345678901234567890.0123456789, '-01:02:03.45', \
      '2026-01-02 03:04:05.678901', 2026, 'é', 'a,b', b'10000000001', '{\"a\": [1]}', REPEAT('ü', 70000), \
      18446744073709551615), \
     ('E', 0, '', -0.0, 1e300, -0.5, '838:59:59', NULL, 1901, 'x', '', 0, NULL, '', 0), \
     ('', 8388607, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL)",
    "INSERT INTO types (k, n, f) SELECT CONCAT('ä', id), id, id / 3 FROM numbers",
];

async fn checksum(c: &mut Conn, table: &str) -> String {
    let sql = format!(
        "SELECT MD5(GROUP_CONCAT(MD5(CONCAT_WS('|', k, n, HEX(b), f + 0e0, d, m, t, s, y, e, z, i + 0, j, \
         MD5(l), u, g, h)) ORDER BY n, k)) FROM {table}"
    );
    c.query_drop("SET group_concat_max_len = 100000000")
        .await
        .unwrap();
    c.query_first(sql).await.unwrap().unwrap()
}

#[tokio::test]
async fn every_placement_becomes_every_other() {
    let cluster = Cluster::start("reshard-kinds", 3, &[]);
    let mut c = connect(cluster.port).await;
    let numbers = (1..=300).map(|n| format!("({n})")).collect::<Vec<_>>();
    let numbers = format!("INSERT INTO numbers VALUES {}", numbers.join(","));
    let own = "CREATE TABLE own (id INT AUTO_INCREMENT PRIMARY KEY, v VARCHAR(9))";
    run(
        &mut c,
        &[
            "CREATE DATABASE m",
            "USE m",
            "CREATE TABLE numbers (id INT PRIMARY KEY)",
        ],
    )
    .await;
    run(&mut c, &[&numbers]).await;
    run(&mut c, &TYPES).await;
    run(&mut c, &[own, "INSERT INTO own (v) VALUES ('a'), ('b')"]).await;
    let view = "CREATE VIEW seen AS SELECT k, n FROM types";
    run(&mut c, &[view]).await;
    let before = checksum(&mut c, "types").await;
    for (rule, on) in [
        ("HASH (k) ON (s2, s3)", [false, true, true]),
        (
            "RANGE (n) (PARTITION a VALUES LESS THAN (100) ON s1, \
             PARTITION b VALUES LESS THAN (MAXVALUE) ON s3)",
            [true, false, true],
        ),
        (
            "RANGE (n) (PARTITION a VALUES LESS THAN (100) ON s1, PARTITION c VALUES LESS THAN (200) ON s2, \
             PARTITION b VALUES LESS THAN (MAXVALUE) ON s3)",
            [true, true, true],
        ),
        (
            "LIST (n) (PARTITION a VALUES IN (1, 2, 3) ON s2, PARTITION b DEFAULT ON s1)",
            [true, true, false],
        ),
        ("REFERENCE", [true, true, true]),
        ("SINGLE ON s3", [false, false, true]),
        ("HASH (n, k)", [true, true, true]),
    ] {
        if rule.starts_with("SINGLE") {
            refused(
                &cluster,
                &["reshard", "start", "--rule", "m.types", rule],
                "m.seen",
            );
            run(&mut c, &["DROP VIEW seen", "CREATE TABLE seen (n INT)"]).await;
        }
        start(&cluster, &["--rule", "m.types", rule]);
        assert_eq!(checksum(&mut c, "types").await, before, "{rule}");
        let seen: u64 = c
            .query_first("SELECT COUNT(*) FROM seen")
            .await
            .unwrap()
            .unwrap();
        let is_view = !rule.starts_with("SINGLE") && rule != "HASH (n, k)";
        assert_eq!(seen, if is_view { 303 } else { 0 }, "{rule}");
        finish(&cluster);
        for (server, has) in servers_of(&cluster, 3).iter().zip(on) {
            let mut shard = connect(server.port).await;
            let rows: Result<Option<u64>, _> =
                shard.query_first("SELECT COUNT(*) FROM m.types").await;
            assert_eq!(
                rows.is_ok_and(|n| n > Some(0)),
                has,
                "{rule} on {}",
                server.port
            );
        }
    }
    // The same as SQL.
    let (code, text) = error_of(&mut c, "ALTER TABLE own RESHARD BY HASH (w)").await;
    assert!(code != 0 && text.contains("w"), "{code} {text}");
    run(&mut c, &["ALTER TABLE own RESHARD BY HASH (id)"]).await;
    assert!(c.info().contains("redistribution"), "{}", c.info());
    wait(&cluster, "the switch", |jobs| {
        jobs.iter().all(|j| j["phase"] == "switched")
    });
    run(&mut c, &["INSERT INTO own (v) VALUES ('c')"]).await;
    let ids: Vec<u32> = c.query("SELECT id FROM own ORDER BY id").await.unwrap();
    assert!(
        ids[..2] == [1, 2] && ids.len() == 3 && ids[2] > 2,
        "{ids:?}"
    );
    cluster.stop();
}

#[tokio::test]
async fn what_cannot_move_says_why_and_what_moves_stays_as_it_is() {
    let cluster = Cluster::start("reshard-refused", 2, &[]);
    let mut c = connect(cluster.port).await;
    run(
        &mut c,
        &[
            "CREATE DATABASE m",
            "USE m",
            "CREATE TABLE parent (id INT PRIMARY KEY)",
            "CREATE TABLE child (id INT, p INT, FOREIGN KEY (p) REFERENCES parent (id))",
            "CREATE TABLE t (id INT PRIMARY KEY, v INT) SHARD BY HASH (id)",
            "INSERT INTO t VALUES (1, 1), (2, 2), (3, 3), (4, 4)",
        ],
    )
    .await;
    let rule = |table: &str| {
        vec!["reshard", "start", "--rule", table, "HASH (id)"]
            .into_iter()
            .map(str::to_string)
            .collect::<Vec<_>>()
    };
    for (table, why) in [
        ("m.parent", "foreign key"),
        ("m.child", "primary key"),
        ("m.nothing", "there is no table m.nothing"),
        ("m.t", "nothing to move"),
    ] {
        let args = rule(table);
        refused(
            &cluster,
            &args.iter().map(String::as_str).collect::<Vec<_>>(),
            why,
        );
    }
    refused(&cluster, &["reshard", "start", "--drain", "s9"], "s9");
    refused(&cluster, &["reshard", "cutover", "99"], "99");
    run(&mut c, &["DROP TABLE child", "DROP TABLE parent"]).await;
    fine(&cluster, &["reshard", "plan", "--drain", "s1"]);
    assert!(jobs(&cluster).is_empty(), "a plan does nothing");

    // Copied at a snail's pace, so that there is time to be in the way.
    let slow = [
        "reshard",
        "start",
        "--drain",
        "s1",
        "--rows-per-second",
        "1",
    ];
    fine(&cluster, &slow);
    let (code, text) = error_of(&mut c, "ALTER TABLE t ADD COLUMN w INT").await;
    assert!(
        code == 1205 && text.contains("redistribution"),
        "{code} {text}"
    );
    refused(
        &cluster,
        &["reshard", "start", "--drain", "s2"],
        "redistribution",
    );
    let all = jobs(&cluster);
    let job = all
        .iter()
        .find(|j| j["text"].as_str().unwrap().contains("m.t"))
        .unwrap();
    let job = job["job"].to_string();
    refused(&cluster, &["reshard", "rollback", &job], "not switched yet");
    let shown: Vec<mysql_async::Row> = c.query("SHOW RESHARD JOBS").await.unwrap();
    assert!(
        shown
            .iter()
            .any(|r| r.get::<String, _>("Job").unwrap() == job)
    );
    fine(&cluster, &["reshard", "cancel", &job]);
    finish(&cluster);
    let past = json(&cluster, &["reshard", "history"]);
    let number: u64 = job.parse().unwrap();
    let of = |r: &&Value| r["job"] == number;
    let cancelled = past.as_array().unwrap().iter().find(of).unwrap();
    assert_eq!(cancelled["ended"][1], "cancelled");
    run(&mut c, &["ALTER TABLE t ADD COLUMN w INT"]).await;
    cluster.stop();
}

/// A proxy that sleeps through the switch wakes up with statements for the old places.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_proxy_that_sleeps_through_the_switch_loses_nothing_and_writes_nothing_to_the_old_place()
{
    let many = Many::start_over("reshard-sleeper", 2);
    let (first, shared) = (&many.first, many.add("shared", ""));
    fine(first, &["settings", "set", "fence_after_ms", "5000"]);
    let mut c = connect(first.port).await;
    run(
        &mut c,
        &[
            "CREATE DATABASE m",
            "CREATE TABLE m.t (id INT PRIMARY KEY, v INT) SHARD BY HASH (id) ON (s1)",
            "INSERT INTO m.t VALUES (1, 0), (2, 0)",
        ],
    )
    .await;
    let rule = ["reshard", "start", "--rule", "m.t", "HASH (id) ON (s2)"];
    // Nothing could end what it does after its time.
    refused(first, &rule, "proxy shared has no account of its own");
    drop(shared);
    fine(first, &["proxy", "fence", "2", "--yes"]);
    let second = many.add_with("second", "", true);
    let (port, stop) = (second.port, Arc::new(AtomicBool::new(false)));
    let stopped = stop.clone();
    let writer = tokio::spawn(async move {
        let (mut acknowledged, mut unknown) = (0, 0);
        while !stopped.load(Ordering::Relaxed) {
            let Ok(mut c) = try_connect(port, "app", "pw").await else {
                tokio::time::sleep(Duration::from_millis(50)).await;
                continue;
            };
            while !stopped.load(Ordering::Relaxed) {
                match c.query_drop("UPDATE m.t SET v = v + 1 WHERE id = 1").await {
                    Ok(()) => acknowledged += 1,
                    Err(_) => {
                        unknown += 1;
                        break;
                    }
                }
            }
        }
        (acknowledged, unknown)
    });
    let mut more_updates = async || {
        let sql = "SELECT v FROM m.t WHERE id = 1";
        let before: u32 = c.query_first(sql).await.unwrap().unwrap();
        eventually("the second proxy writes", async || {
            c.query_first(sql).await.unwrap() > Some(before + 20)
        })
        .await;
    };
    more_updates().await;
    signal("-STOP", second.pid());
    start(first, &["--rule", "m.t", "HASH (id) ON (s2)"]);
    let jobs = jobs(first);
    let waited = jobs[0]["attempts_given_up"].as_u64();
    assert!(waited > Some(0), "nobody waited for it: {jobs:?}");
    signal("-CONT", second.pid());
    more_updates().await;
    stop.store(true, Ordering::Relaxed);
    let (acknowledged, unknown): (u32, u32) = writer.await.unwrap();
    let v: u32 = c
        .query_first("SELECT v FROM m.t WHERE id = 1")
        .await
        .unwrap()
        .unwrap();
    println!("{v}: {acknowledged} acknowledged, {unknown} without an answer");
    assert!((acknowledged..=acknowledged + unknown).contains(&v));
    let mut old = connect(first.shard_port).await;
    let left = old.query_first("SELECT COUNT(*) FROM m.t").await.unwrap();
    assert_eq!(left, Some(0));
    drop((c, second));
    many.first.stop();
}
