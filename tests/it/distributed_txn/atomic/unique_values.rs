//! Writers on two proxies race for a few unique values and explicit ids, while proxies and shards are killed
//! during COMMIT, an index build and resharding. No value may exist twice, or without its index entry.

use super::testbed::log_in;
use super::{FaultAction, FaultRule, Testbed, rounds};
use crate::harness::cluster::{connect, connect_as, error_of};
use crate::harness::signal::signal;
use crate::harness::tier::by_tier;
use crate::harness::wait::eventually;
use crate::operation::shardctl::{ctl_ok, json};
use crate::query::global_keys::check_emails;
use crate::query::random::Rng;
use mysql_async::prelude::Queryable;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

const TABLE: &str = "CREATE TABLE member (id INT AUTO_INCREMENT PRIMARY KEY, k INT NOT NULL, \
                     email VARCHAR(20), UNIQUE KEY uq_email (email)) SHARD BY HASH (k)";

fn statement(rng: &mut Rng) -> String {
    let id = 1 + rng.below(30);
    let k = rng.below(12);
    let email = format!("'{}{}'", rng.pick(&["m", "M"]), rng.below(25));
    match rng.below(12) {
        0 | 1 => format!("INSERT INTO member (k, email) VALUES ({k}, {email})"),
        2 => format!("INSERT INTO member VALUES ({id}, {k}, {email})"),
        3 => format!("INSERT IGNORE INTO member VALUES ({id}, {k}, {email})"),
        4 => format!("REPLACE INTO member VALUES ({id}, {k}, {email})"),
        5 => format!(
            "INSERT INTO member VALUES ({id}, {k}, {email}) ON DUPLICATE KEY UPDATE email = {email}"
        ),
        6 => format!("UPDATE member SET email = {email} WHERE id = {id}"),
        7 => format!("UPDATE member SET k = {k} WHERE email = {email}"),
        8 => format!("DELETE FROM member WHERE id = {id}"),
        9 => format!("DELETE FROM member WHERE email = {email}"),
        _ => format!("DELETE FROM member WHERE k = {k} AND id < 1000000"),
    }
}

/// Runs transactions of one or two statements until `goes_on` says no, or its proxy dies.
async fn client(port: u16, seed: u64, mut goes_on: impl FnMut() -> bool) {
    let (Some(mut c), mut rng) = (log_in(port).await, Rng::new(seed)) else {
        return;
    };
    while goes_on() {
        let mut all = vec![statement(&mut rng)];
        if rng.chance(30) {
            all = vec![
                "BEGIN".into(),
                all.remove(0),
                statement(&mut rng),
                "COMMIT".into(),
            ];
        }
        for sql in all {
            match c.query_drop(&sql).await {
                Ok(()) => {}
                Err(mysql_async::Error::Server(e)) => {
                    assert!(e.code != 1054 && e.code != 1146, "{sql}: {e}");
                    let _ = c.query_drop("ROLLBACK").await;
                    break;
                }
                Err(_) => return,
            }
        }
    }
}

async fn check(bed: &mut Testbed) {
    bed.settled().await;
    check_emails(&mut bed.direct, "bank", &["member"]).await;
    let mut ids = BTreeSet::new();
    for shard in &mut bed.direct {
        for id in shard
            .query::<u64, _>("SELECT id FROM bank.member FOR UPDATE")
            .await
            .unwrap()
        {
            assert!(ids.insert(id), "id {id} exists twice");
        }
    }
}

async fn kills_during_commit(mut bed: Testbed) {
    bed.cluster.set("fence_after_ms", "5000");
    bed.cluster.set(
        "undo_log_setup",
        if bed.mode == "xa" { "auto" } else { "ahead" },
    );
    bed.set_up(&[TABLE.to_string()]).await;
    let survivor = bed.proxy();
    let mut seed = 0;
    for round in 0..rounds() {
        for text in &bed.steps()[..2] {
            for which in by_tier(&[1, 5][..], &[0, 1, 2, 3, 4, 5]) {
                let victim = bed.proxy();
                let action = Testbed::fault(*which, &victim);
                let after = 2 + (round + which) % 5;
                seed += 4;
                let clients = (0..4).map(|n| {
                    let mut left = 0..25;
                    client(
                        [victim.port, survivor.port][n % 2],
                        seed + n as u64,
                        move || left.next().is_some(),
                    )
                });
                bed.run(
                    FaultRule {
                        text,
                        after,
                        action,
                    },
                    clients,
                )
                .await;
                check(&mut bed).await;
            }
        }
    }
    drop(survivor);
    bed.cluster.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn values_stay_unique_despite_kills_during_commit_with_xa() {
    kills_during_commit(Testbed::with("unique-xa", "xa", 3, &[]).await).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn values_stay_unique_despite_kills_during_commit_without_xa() {
    kills_during_commit(Testbed::with("unique-undo", "compensating", 3, &[]).await).await;
}

/// The proxy's INSERT outlives its registration, blocked on a shard, and must not take effect later.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn id_that_a_fenced_proxy_was_inserting_is_not_duplicated() {
    let mut bed = Testbed::without_relays("unique-fenced", "xa", 2, &[]).await;
    let [first, second] = bed.keys[..].try_into().unwrap();
    let table = "CREATE TABLE o (id INT AUTO_INCREMENT PRIMARY KEY, k INT) SHARD BY HASH (k)";
    let insert = format!("INSERT INTO o (k) VALUES ({first})");
    bed.set_up(&[table.to_string(), insert.clone()]).await;
    let victim = bed.proxy();
    let mut blocked = log_in(victim.port).await.unwrap();
    let mut c = connect(bed.cluster.port).await;
    let mut locker = connect(bed.cluster.port).await;
    c.query_drop("USE bank").await.unwrap();
    locker.query_drop("USE bank").await.unwrap();
    blocked.query_drop(&insert).await.unwrap();
    let id = blocked.last_insert_id().unwrap() + 1;
    let lock = format!("BEGIN; SELECT * FROM o WHERE k = {first} AND id >= {id} FOR UPDATE");
    locker.query_drop(lock).await.unwrap();
    tokio::spawn(async move { blocked.query_drop(insert).await });
    let mut shard = connect(bed.ports[0]).await;
    let mut other_shard = connect(bed.ports[1]).await;
    let mut is_inserting = async || {
        let sql = "SELECT 1 FROM information_schema.PROCESSLIST \
                   WHERE INFO LIKE '%INSERT INTO o %' AND ID <> CONNECTION_ID()";
        let here: Option<u8> = shard.query_first(sql).await.unwrap();
        here.or(other_shard.query_first(sql).await.unwrap())
            .is_some()
    };
    eventually("the INSERT waits", &mut is_inserting).await;
    bed.cluster.set("fence_after_ms", "5000");
    signal("-STOP", victim.pid());
    let explicit = format!("INSERT INTO o VALUES ({id}, {second})");
    eventually("the id is confirmed", async || {
        c.query_drop(&explicit).await.is_ok()
    })
    .await;
    assert!(!is_inserting().await);
    locker.query_drop("COMMIT").await.unwrap();
    let owners = c.query::<u32, _>(format!("SELECT k FROM o WHERE id = {id}"));
    assert_eq!(owners.await.unwrap(), [second]);
    signal("-KILL", victim.pid());
    bed.cluster.stop();
}

/// A generated id has no entry whose global row lock could protect it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn id_of_a_provisionally_deleted_row_is_not_free() {
    let mut bed = Testbed::with("unique-in-doubt", "compensating", 3, &[]).await;
    bed.cluster.set("undo_log_setup", "ahead");
    let [first, second, third] = bed.keys[..].try_into().unwrap();
    let table = "CREATE TABLE o (id INT AUTO_INCREMENT PRIMARY KEY, k INT) SHARD BY HASH (k)";
    bed.set_up(&[table.to_string()]).await;
    let victim = bed.proxy();
    let survivor = bed.proxy();
    let mut c = log_in(victim.port).await.unwrap();
    let mut other = log_in(survivor.port).await.unwrap();
    // The survivor then holds the sequence, and need not wait for the victim's lease.
    other
        .query_drop(format!("INSERT INTO o (k) VALUES ({second})"))
        .await
        .unwrap();
    let id: u32 = c.query_first("SELECT id FROM o").await.unwrap().unwrap();
    let change =
        format!("BEGIN; INSERT INTO moves VALUES ({first}, 1); DELETE FROM o WHERE k = {second}");
    eventually("the undo log is set up", async || {
        c.query_drop(&change).await.is_ok() && c.ping().await.is_ok()
    })
    .await;
    // The delete stays provisional until recovery undoes it.
    let action = FaultAction::KillBefore(victim.pid());
    bed.faults.arm([FaultRule {
        text: "'committed'",
        after: 0,
        action,
    }]);
    assert!(c.query_drop("COMMIT").await.is_err());
    let (code, text) = error_of(&mut other, &format!("INSERT INTO o VALUES ({id}, {third})")).await;
    assert!([1062, 1213].contains(&code), "{text}");
    bed.settled().await;
    assert_eq!(
        other.query::<u32, _>("SELECT k FROM o").await.unwrap(),
        [second]
    );
    drop(survivor);
    bed.cluster.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_of_racing_writers_gets_a_prefix_or_a_generated_value() {
    let mut bed = Testbed::without_relays("unique-parts", "compensating", 2, &[]).await;
    let table = "CREATE TABLE page (id INT PRIMARY KEY, url TEXT, n INT, tens INT AS (n DIV 10) VIRTUAL, \
                 UNIQUE (url(3)), UNIQUE (tens)) SHARD BY HASH (id)";
    bed.set_up(&[table.to_string()]).await;
    let proxies = [bed.proxy(), bed.proxy()];
    let write = async |writer: usize| {
        let mut c = log_in(proxies[writer % 2].port).await.unwrap();
        let mut inserted = 0u32;
        for value in 10..30 {
            let keys = match value % 2 {
                0 => format!("'{value}\\t{writer}', NULL"),
                _ => format!("NULL, {value}{writer}"),
            };
            let sql = format!("INSERT INTO page (id, url, n) VALUES ({value}{writer}, {keys})");
            eventually("the race is decided", async || {
                match c.query_drop(&sql).await {
                    Ok(()) => {
                        inserted += 1;
                        true
                    }
                    Err(error) => matches!(error, mysql_async::Error::Server(e) if e.code == 1062),
                }
            })
            .await;
        }
        inserted
    };
    let inserted: [u32; 4] = tokio::join!(write(0), write(1), write(4), write(5)).into();
    assert_eq!(inserted.iter().sum::<u32>(), 20);
    drop(proxies);
    bed.cluster.stop();
}

/// Runs `work` while writers race on two proxies, one of which is killed meanwhile.
async fn under_load(bed: &mut Testbed, seed: u64, work: impl AsyncFnOnce(&mut Testbed, u16, i32)) {
    let victim = bed.proxy();
    let survivor = bed.proxy();
    let stops = Arc::new(AtomicBool::new(false));
    let clients = Vec::from_iter((0..4).map(|n| {
        let port = [victim.port, survivor.port][n % 2];
        let stops = stops.clone();
        tokio::spawn(client(port, seed + n as u64, move || {
            !stops.load(Ordering::Relaxed)
        }))
    }));
    work(bed, victim.port, victim.pid()).await;
    stops.store(true, Ordering::Relaxed);
    for client in clients {
        client.await.unwrap();
    }
    check(bed).await;
}

async fn has_index(bed: &Testbed, key: &str, state: &str) -> bool {
    let indexes = "SHOW GLOBAL INDEXES FROM bank";
    let rows: Vec<mysql_async::Row> = connect(bed.cluster.port)
        .await
        .query(indexes)
        .await
        .unwrap();
    let mut rows = rows
        .into_iter()
        .map(|row| format!("{:?}", row.unwrap()).to_lowercase());
    rows.any(|row| row.contains(key) && row.contains(state))
}

async fn kills_during_build_and_resharding(mode: &'static str) {
    let mut bed = Testbed::without_relays(&format!("unique-moves-{mode}"), mode, 3, &[]).await;
    bed.cluster.set("fence_after_ms", "5000");
    bed.cluster.set("transaction_mode", mode);
    // Any proxy may continue this user's schema change; `app` is only in the configuration of some.
    bed.set_up(
        &[
            "CREATE USER dba IDENTIFIED BY 'pw'",
            "GRANT ALL ON *.* TO dba",
        ]
        .map(String::from),
    )
    .await;
    // The first resharding job creates the index, and the second changes the owners of its entries.
    let fill = "INSERT INTO member (id, k, email) \
                WITH RECURSIVE n (i) AS (SELECT 0 UNION ALL SELECT i + 1 FROM n WHERE i < 69) \
                SELECT 1000000 + a.i * 70 + b.i, 100 + a.i, CONCAT('old', a.i, '.', b.i) FROM n a, n b";
    bed.set_up(&[TABLE.replace("HASH (k)", "HASH (email)"), fill.to_string()])
        .await;
    for (seed, rule) in [(0, "HASH (k)"), (10, "HASH (id)")] {
        under_load(&mut bed, seed, async |bed, _, victim| {
            let start = [
                "reshard",
                "start",
                "--no-wait",
                "--auto",
                crate::reshard::LONG_PAUSE,
            ];
            ctl_ok(
                &bed.cluster,
                &[&start[..], &["--rule", "bank.member", rule]].concat(),
            );
            signal("-9", victim);
            let phase = || json(&bed.cluster, &["reshard", "status"])[0]["phase"].clone();
            eventually("the cutover is done", async || phase() == "cut_over").await;
            crate::reshard::finish(&bed.cluster);
            eventually("the index is built", async || {
                has_index(bed, "uq_email", "public").await
            })
            .await;
        })
        .await;
    }
    // Changing the column rebuilds the index, and its proxy dies in the middle.
    under_load(&mut bed, 20, async |bed, port, victim| {
        let mut c = connect_as(port, "dba", "pw").await;
        let alter = "ALTER TABLE bank.member MODIFY email VARCHAR(40)";
        let altering = tokio::spawn(async move { c.query_drop(alter).await });
        let is_building =
            async || altering.is_finished() || has_index(bed, "uq_email", "building").await;
        eventually("the index is being built", is_building).await;
        signal("-9", victim);
        // The old index is public too, until the job's next owner replaces it.
        let mut observer = connect(bed.cluster.port).await;
        eventually("the job has ended", async || {
            let jobs: Vec<mysql_async::Row> = observer.query("SHOW DDL JOBS").await.unwrap();
            jobs.is_empty()
        })
        .await;
        eventually("the index is built", async || {
            has_index(bed, "uq_email", "public").await
        })
        .await;
    })
    .await;
    let mut c = connect(bed.cluster.port).await;
    for k in 0..6 {
        let insert = format!("INSERT INTO bank.member (k, email) VALUES ({k}, 'old7.7')");
        assert_eq!(error_of(&mut c, &insert).await.0, 1062);
    }
    bed.cluster.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn values_stay_unique_despite_kills_during_index_builds_and_resharding() {
    for mode in by_tier(&["compensating"][..], &["xa", "compensating"]) {
        kills_during_build_and_resharding(mode).await;
    }
}
