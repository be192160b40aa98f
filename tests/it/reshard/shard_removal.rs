//! A shard is drained and removed while clients use it, and the cluster keeps working without it.

use super::bank_workload::Load;
use super::{LONG_PAUSE, run};
use crate::harness::cluster::{Cluster, connect, error_of};
use crate::harness::tier::by_tier;
use crate::harness::wait::eventually;
use crate::operation::shardctl::{ctl_at, ctl_ok, json, refused};
use mysql_async::Conn;
use mysql_async::prelude::Queryable;
use serde_json::Value;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::{Duration, Instant};
use tokio::task::JoinHandle;

fn shards(cluster: &Cluster) -> Vec<String> {
    let all = json(cluster, &["shard", "list"]);
    let all = all.as_array().unwrap().iter();
    all.map(|s| s["name"].as_str().unwrap().to_string())
        .collect()
}

/// A client that repeats its work until it is stopped, and counts the rounds that succeeded.
struct Client {
    progress: Arc<Progress>,
    task: JoinHandle<()>,
}

#[derive(Default)]
struct Progress {
    stop: AtomicBool,
    rounds: AtomicU32,
}

impl Progress {
    async fn should_continue(&self) -> bool {
        tokio::time::sleep(Duration::from_millis(by_tier(20, 0))).await;
        !self.stop.load(Ordering::Relaxed)
    }

    fn count(&self) {
        self.rounds.fetch_add(1, Ordering::Relaxed);
    }
}

impl Client {
    fn start<F>(work: impl FnOnce(Arc<Progress>) -> F) -> Self
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let progress = Arc::<Progress>::default();
        let task = tokio::spawn(work(progress.clone()));
        Self { progress, task }
    }

    async fn until_more_rounds(&self, rounds: u32) {
        let done = || self.progress.rounds.load(Ordering::Relaxed);
        let wanted = done() + rounds;
        eventually("a client makes progress", async || {
            assert!(!self.task.is_finished(), "a client has failed");
            done() >= wanted
        })
        .await;
    }

    async fn stop(self) {
        self.progress.stop.store(true, Ordering::Relaxed);
        self.task.await.unwrap();
    }
}

/// Writes to a reference table and immediately reads it in a new session, which any shard may serve.
async fn writes_and_reads(port: u16, progress: Arc<Progress>) {
    let mut writer = connect(port).await;
    let mut rows = 0;
    while progress.should_continue().await {
        rows += 1;
        let insert = format!("INSERT INTO home.log VALUES ('{rows}')");
        run(&mut writer, &[&insert]).await;
        let mut reader = connect(port).await;
        let seen: Option<u32> = reader
            .query_first("SELECT COUNT(*) FROM home.log")
            .await
            .unwrap();
        assert_eq!(seen, Some(rows));
        progress.count();
    }
}

/// Runs transactions that begin on the database's default shard and read their own writes.
async fn sees_its_own_writes(port: u16, id: u32, progress: Arc<Progress>) {
    let mut c = connect(port).await;
    run(
        &mut c,
        &["USE home", &format!("INSERT INTO city VALUES ({id}, '0')")],
    )
    .await;
    let mut n = 0;
    while progress.should_continue().await {
        n += 1;
        let update = format!("UPDATE city SET name = '{n}' WHERE id = {id}");
        let select = format!("SELECT name FROM city WHERE id = {id}");
        let mut written = true;
        for sql in ["BEGIN", "SELECT 1", &update] {
            written = written && c.query_drop(sql).await.is_ok();
        }
        // A transaction that used the removed shard may have to be retried, but then it receives an error.
        if let Ok(seen) = c.query_first::<String, _>(&select).await
            && written
        {
            assert_eq!(seen, Some(n.to_string()));
            if c.query_drop("COMMIT").await.is_ok() {
                progress.count();
            }
        }
        let ended = c.query_drop("ROLLBACK").await;
        // On a closed connection this loop would never yield.
        assert!(
            matches!(ended, Ok(()) | Err(mysql_async::Error::Server(_))),
            "{ended:?}"
        );
    }
}

/// Checks that a temporary table exists until its shard is removed, regardless of other sessions.
async fn keeps_its_temporary_table(port: u16, progress: Arc<Progress>) {
    let mut c = connect(port).await;
    let setup = [
        "USE home",
        "CREATE TEMPORARY TABLE own (n INT)",
        "INSERT INTO own VALUES (1)",
    ];
    run(&mut c, &setup).await;
    // The stop flag is ignored: the loop ends when the shard is removed.
    loop {
        progress.should_continue().await;
        match c.query_first("SELECT n FROM own").await {
            Ok(n) => assert_eq!(n, Some(1)),
            Err(mysql_async::Error::Server(e)) => {
                assert_ne!(e.code, 1146, "{e}");
                return;
            }
            Err(_) => return,
        }
        progress.count();
    }
}

const NAMES: &str = "SELECT GROUP_CONCAT(name ORDER BY id) FROM city";

/// Asserts that everything the removed shard used to serve still works.
async fn assert_works_without_shard(cluster: &Cluster, c: &mut Conn) {
    run(c, &["INSERT INTO city VALUES (3, 'Oslo')"]).await;
    for _ in 0..4 {
        let mut c = connect(cluster.port).await;
        run(&mut c, &["USE home"]).await;
        let names: Option<String> = c.query_first(NAMES).await.unwrap();
        assert_eq!(names.as_deref(), Some("Riga,Roma,Oslo"));
    }
    let moved: Option<u32> = c.query_first("CALL count_one()").await.unwrap();
    assert_eq!(moved, Some(3));
    // The database whose default shard was removed has a new one.
    run(
        c,
        &[
            "CREATE TABLE two (id INT PRIMARY KEY)",
            "INSERT INTO two VALUES (1)",
            "CREATE PROCEDURE both_of() SELECT COUNT(*) FROM one, two",
        ],
    )
    .await;
    let both: Option<u32> = c.query_first("CALL both_of()").await.unwrap();
    assert_eq!(both, Some(3));
    let two: Option<u32> = c.query_first("SELECT plus_one(1)").await.unwrap();
    assert_eq!(two, Some(2));
    let sharded = "CREATE TABLE three (id INT PRIMARY KEY) SHARD BY HASH (id) ON (s1, s3)";
    assert!(error_of(c, sharded).await.1.contains("s3"));
}

const DRAIN: [&str; 6] = ["shard", "remove", "s3", "--drain", "--yes", LONG_PAUSE];

/// Drains a shard while clients use the reference tables on it.
async fn drain_under_load(cluster: &Cluster) {
    let port = cluster.port;
    let mut clients = vec![Client::start(|p| writes_and_reads(port, p))];
    clients.extend((100..116).map(|id| Client::start(|p| sees_its_own_writes(port, id, p))));
    let temporary = Client::start(|p| keeps_its_temporary_table(port, p));
    for client in clients.iter().chain([&temporary]) {
        client.until_more_rounds(10).await;
    }

    let mut idle = connect(port).await;
    run(
        &mut idle,
        &["USE home", "CREATE TEMPORARY TABLE own (id INT)"],
    )
    .await;

    // The removal waits for a transaction that has written to a reference table.
    let mut writer = connect(port).await;
    let change = ["BEGIN", "UPDATE home.city SET name = 'Roma' WHERE id = 2"];
    run(&mut writer, &change).await;
    let admin = cluster.admin;
    let removal = tokio::task::spawn_blocking(move || ctl_at(admin, &DRAIN));
    eventually("the removal waits for the transaction", async || {
        assert!(!removal.is_finished(), "the removal has not waited");
        let waits = |job: &Value| job["stage"] == "waiting for sessions that use the shard";
        let jobs = json(cluster, &["reshard", "status"]);
        let mut jobs = jobs.as_array().unwrap().iter();
        jobs.any(|job| waits(job) && job["last_error"] != "")
    })
    .await;
    run(&mut writer, &["COMMIT"]).await;
    let (code, text) = removal.await.unwrap();
    assert_eq!(code, 0, "{text}");

    // A session that was idle during the removal must not go on without its temporary table.
    assert!(idle.query_drop("SELECT 1").await.is_err());
    temporary.stop().await;
    for client in clients {
        client.until_more_rounds(3).await;
        client.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn shard_is_removed_under_load_and_stays_removed_after_restart() {
    let cluster = Cluster::start("leaving", 3, &[]);
    let mut c = connect(cluster.port).await;
    run(
        &mut c,
        &[
            "CREATE DATABASE bank",
            "CREATE DATABASE home DEFAULT SHARD s3",
            "USE home",
            "CREATE TABLE city (id INT PRIMARY KEY, name VARCHAR(20)) SHARD BY REFERENCE",
            // A reference table without a primary key does not prevent the removal.
            "CREATE TABLE log (what VARCHAR(20)) SHARD BY REFERENCE",
            "INSERT INTO city VALUES (1, 'Riga'), (2, 'Rome')",
            "CREATE TABLE one (id INT PRIMARY KEY)",
            "INSERT INTO one VALUES (1), (2), (3)",
            "CREATE PROCEDURE count_one() SELECT COUNT(*) FROM one",
            "CREATE FUNCTION plus_one(n INT) RETURNS INT DETERMINISTIC RETURN n + 1",
        ],
    )
    .await;
    let load = Load::start(&cluster, 2_000).await;
    refused(
        &cluster,
        &["shard", "remove", "s3", "--yes"],
        "still has rows of",
    );
    // Unlike count_one, it uses no table that it could follow.
    run(&mut c, &["CREATE PROCEDURE alone() SELECT 1"]).await;
    refused(&cluster, &DRAIN, "procedure home.alone");
    run(&mut c, &["DROP PROCEDURE alone"]).await;

    drain_under_load(&cluster).await;
    run(&mut c, &["DELETE FROM city WHERE id > 99"]).await;
    assert_eq!(shards(&cluster), ["s1", "s2"]);
    load.check().await;

    assert_works_without_shard(&cluster, &mut c).await;
    load.stop_and_verify().await;

    // The removed server is still in the quickstart configuration.
    drop(c);
    let cluster = cluster.restart(3, &[]);
    assert_eq!(shards(&cluster), ["s1", "s2"]);
    let mut c = connect(cluster.port).await;
    run(&mut c, &["USE home"]).await;
    let names: Option<String> = c.query_first(NAMES).await.unwrap();
    assert_eq!(names.as_deref(), Some("Riga,Roma,Oslo"));
    cluster.stop();
}

/// The interval during which a session held the named lock. Recorded only if the session released the lock
/// itself.
type HoldInterval = (Instant, Instant);

/// Acquires and releases a named lock until `stop` is set. Returns the intervals in which it was held.
async fn cycle_named_lock(
    port: u16,
    stop: Arc<AtomicBool>,
    count: Arc<AtomicU32>,
) -> Vec<HoldInterval> {
    let mut c = connect(port).await;
    let mut held = Vec::new();
    while !stop.load(Ordering::Relaxed) {
        let got: Result<Option<u8>, _> = c.query_first("SELECT GET_LOCK('one at a time', 5)").await;
        let from = Instant::now();
        match got {
            Ok(Some(1)) => {}
            Ok(_) => continue,
            // The session held the lock when the shard was removed, and receives an error.
            Err(_) => {
                c = connect(port).await;
                continue;
            }
        }
        tokio::time::sleep(Duration::from_millis(2)).await;
        let until = Instant::now();
        let released: Result<Option<Option<u8>>, _> =
            c.query_first("SELECT RELEASE_LOCK('one at a time')").await;
        if matches!(released, Ok(Some(Some(1)))) {
            held.push((from, until));
            count.fetch_add(1, Ordering::Relaxed);
        }
    }
    held
}

/// The first shard holds the named locks of all sessions. When it is removed another shard takes over, and no
/// lock is granted twice.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn named_locks_stay_exclusive_when_the_first_shard_is_removed() {
    let cluster = Cluster::start("first-leaves", 2, &[]);
    let mut c = connect(cluster.port).await;
    let setup = [
        "CREATE DATABASE home DEFAULT SHARD s1",
        "USE home",
        "CREATE TABLE one (id INT PRIMARY KEY)",
        "INSERT INTO one VALUES (1), (2)",
        "CREATE TABLE many (id INT PRIMARY KEY) SHARD BY HASH (id)",
        "INSERT INTO many VALUES (1), (2), (3), (4), (5), (6)",
    ];
    run(&mut c, &setup).await;
    let stop = Arc::new(AtomicBool::new(false));
    let count = Arc::new(AtomicU32::new(0));
    let all =
        (0..6).map(|_| tokio::spawn(cycle_named_lock(cluster.port, stop.clone(), count.clone())));
    let all: Vec<_> = all.collect();
    let more_locks = async || {
        let before = count.load(Ordering::Relaxed);
        eventually("the lock is acquired repeatedly", async || {
            count.load(Ordering::Relaxed) > before + 100
        })
        .await;
    };
    more_locks().await;
    ctl_ok(&cluster, &["shard", "remove", "s1", "--drain", "--yes"]);
    let left = Instant::now();
    more_locks().await;
    stop.store(true, Ordering::Relaxed);
    let mut held = Vec::new();
    for session in all {
        held.extend(session.await.unwrap());
    }
    held.sort();
    let after = held.iter().filter(|(from, _)| *from > left).count();
    assert!(
        held.len() > after + 20 && after > 20,
        "{} {after}",
        held.len()
    );
    for two in held.windows(2) {
        assert!(
            two[0].1 <= two[1].0,
            "two sessions held the lock at once: {two:?}"
        );
    }
    assert_eq!(shards(&cluster), ["s2"]);
    let rows = "SELECT (SELECT COUNT(*) FROM one) + (SELECT COUNT(*) FROM many)";
    let mut c = connect(cluster.port).await;
    run(&mut c, &["USE home"]).await;
    assert_eq!(c.query_first(rows).await.unwrap(), Some(8));
    cluster.stop();
}
