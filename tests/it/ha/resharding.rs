//! Resharding survives a change of primary: the backfill continues, and the rollback window stays open.

use crate::harness::cluster::{Cluster, connect, try_connect};
use crate::harness::configured::servers_of;
use crate::harness::wait::eventually;
use crate::operation::shardctl::{ctl_ok, json};
use mysql_async::prelude::Queryable;
use serde_json::Value;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

const ROWS: usize = 4_000;

#[derive(Default)]
struct Writes {
    stop: AtomicBool,
    acknowledged: AtomicUsize,
}

impl Writes {
    async fn wait_for_more(&self) {
        let count = || self.acknowledged.load(Ordering::Relaxed);
        let before = count();
        eventually("more writes succeed", async || count() > before + 20).await;
    }
}

/// Updates rows until told to stop, repeating each update until it is acknowledged. Returns the values by id.
async fn write(port: u16, writes: Arc<Writes>) -> Vec<usize> {
    let mut values = vec![0; ROWS];
    let mut c = connect(port).await;
    let mut pace = tokio::time::interval(Duration::from_millis(25));
    pace.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let mut n = 1;
    loop {
        pace.tick().await;
        let id = n * 37 % ROWS;
        let sql = format!("UPDATE shop.item SET v = {n} WHERE id = {id}");
        if c.query_drop(sql).await.is_err() {
            c = try_connect(port, "root", "").await.unwrap_or(c);
            continue;
        }
        values[id] = n;
        n += 1;
        writes.acknowledged.fetch_add(1, Ordering::Relaxed);
        if writes.stop.load(Ordering::Relaxed) {
            return values;
        }
    }
}

fn job(cluster: &Cluster) -> Value {
    json(cluster, &["reshard", "status"])[0].clone()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn backfill_and_rollback_window_survive_new_primaries() {
    let cluster = Cluster::start("ha-resharding", 2, &["--replicas", "2"]);
    let mut c = connect(cluster.port).await;
    let rows: Vec<_> = (0..ROWS).map(|id| format!("({id}, 0)")).collect();
    for sql in [
        "CREATE DATABASE shop",
        "CREATE TABLE shop.item (id INT PRIMARY KEY, v INT) SHARD BY HASH (id)",
        &format!("INSERT INTO shop.item VALUES {}", rows.join(",")),
    ] {
        c.query_drop(sql).await.unwrap();
    }
    let mut target = connect(servers_of(&cluster, 2)[1].port).await;
    let writes = Arc::new(Writes::default());
    let writer = tokio::spawn(write(cluster.port, writes.clone()));

    // Each stream copies one small chunk, then rests.
    let slow = ["--rows-per-second", "1", "--work-percent-max", "10"];
    let start = [
        "reshard",
        "start",
        "--no-wait",
        "--auto",
        crate::reshard::LONG_PAUSE,
        "--rule",
        "shop.item",
    ];
    ctl_ok(&cluster, &[&start[..], &["SINGLE ON s2"], &slow].concat());
    let copied = || job(&cluster)["tables"][0]["copied"].as_u64();
    eventually("the backfill has begun", async || copied() >= Some(1_000)).await;
    let id = job(&cluster)["job"].to_string();
    let tables = "SELECT TABLE_ID, NAME FROM information_schema.INNODB_SYS_TABLES WHERE NAME LIKE";
    let shadow = target.query_first(format!("{tables} 'shardwright_move/%'"));
    let (shadow_id, name): (u64, String) = shadow.await.unwrap().unwrap();
    // Stands for a row that was copied from a transaction that the failover loses.
    let lost = format!("INSERT INTO {} VALUES (-1, -1)", name.replace('/', "."));
    target.query_drop(lost).await.unwrap();

    cluster.kill_shard("s1");
    writes.wait_for_more().await;
    let fast = ["--rows-per-second", "0", "--work-percent-max", "100"];
    ctl_ok(&cluster, &[&["reshard", "set", &id][..], &fast].concat());
    eventually("cutover", async || job(&cluster)["phase"] == "cut_over").await;
    let serving = target.query_first(format!("{tables} 'shop/item'"));
    let (serving_id, _): (u64, String) = serving.await.unwrap().unwrap();
    assert_eq!(serving_id, shadow_id, "the backfill restarted");

    writes.wait_for_more().await;
    ctl_ok(&cluster, &["shard", "switchover", "s2", "--yes"]);
    writes.wait_for_more().await;
    ctl_ok(&cluster, &["reshard", "rollback", "--no-wait", &id]);
    eventually("rollback", async || job(&cluster).is_null()).await;
    let history = json(&cluster, &["reshard", "history"]);
    assert_eq!(history[0]["ended"][1], "rolled_back");

    writes.stop.store(true, Ordering::Relaxed);
    let acknowledged = writer.await.unwrap();
    let sql = "SELECT v FROM shop.item ORDER BY id";
    let stored: Vec<usize> = connect(cluster.port).await.query(sql).await.unwrap();
    assert_eq!(stored, acknowledged);
    cluster.stop();
}
