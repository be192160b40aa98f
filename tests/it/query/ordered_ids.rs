//! AUTO_INCREMENT values ascend across proxies, also when the holder of a sequence fails.

use crate::harness::cluster::{connect, connect_as, error_of};
use crate::harness::configured::ProxyProcess;
use crate::harness::signal::signal;
use crate::harness::wait::{eventually, within_deadline};
use crate::operation::peers::MultiProxy;
use crate::operation::shardctl::{ctl_ok, json};
use mysql_async::Conn;
use mysql_async::prelude::Queryable;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

async fn session(proxy: &ProxyProcess) -> Conn {
    let mut c = connect_as(proxy.port, "app", "pw").await;
    c.query_drop("USE d").await.unwrap();
    c
}

/// Starts two proxies with table `o`, and returns a session on each.
async fn start(name: &str, shards: u16) -> (MultiProxy, ProxyProcess, Conn, Conn) {
    let many = MultiProxy::with_shards(name, shards);
    let mut a = connect(many.first.port).await;
    a.query_drop("CREATE DATABASE d; USE d").await.unwrap();
    create(&mut a, "o", "BIGINT", "HASH (u)").await;
    let second = many.add("second", "");
    let b = session(&second).await;
    (many, second, a, b)
}

async fn create(c: &mut Conn, table: &str, id: &str, rule: &str) {
    let columns = format!("id {id} AUTO_INCREMENT PRIMARY KEY, u INT NOT NULL");
    let sql = format!("CREATE TABLE {table} ({columns}) SHARD BY {rule}");
    c.query_drop(sql).await.unwrap();
}

async fn insert(c: &mut Conn, table: &str) -> u64 {
    let sql = format!("INSERT INTO {table} (u) VALUES (1)");
    let done = within_deadline("an INSERT", c.query_drop(sql)).await;
    done.unwrap();
    c.last_insert_id().unwrap()
}

/// Inserts `pairs` rows through each session in turn.
async fn alternate(a: &mut Conn, b: &mut Conn, table: &str, pairs: usize) -> Vec<u64> {
    let mut ids = Vec::new();
    for _ in 0..pairs {
        ids.extend([insert(a, table).await, insert(b, table).await]);
    }
    ids
}

/// Checks that concurrent inserts get greater ids than all that have returned before.
async fn check_concurrent(sessions: Vec<Conn>) {
    let returned = Arc::new(AtomicU64::new(0));
    let mut clients = tokio::task::JoinSet::new();
    for mut c in sessions {
        let returned = returned.clone();
        clients.spawn(async move {
            for _ in 0..40 {
                let before = returned.load(Ordering::SeqCst);
                let id = insert(&mut c, "o").await;
                assert!(id > before, "{id} after {before}");
                returned.fetch_max(id, Ordering::SeqCst);
            }
        });
    }
    clients.join_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ids_are_ordered_and_dense_across_proxies() {
    let (many, mut second, mut a, mut b) = start("ids-ordered", 2).await;
    assert_eq!(alternate(&mut b, &mut a, "o", 3).await, [1, 2, 3, 4, 5, 6]);
    let mut sessions = Vec::new();
    for _ in 0..3 {
        let mut c = connect(many.first.port).await;
        c.query_drop("USE d").await.unwrap();
        sessions.extend([c, session(&second).await]);
    }
    check_concurrent(sessions).await;

    let alter = "ALTER TABLE o AUTO_INCREMENT = 500";
    a.query_drop(alter).await.unwrap();
    assert_eq!(alternate(&mut b, &mut a, "o", 1).await, [500, 501]);
    ctl_ok(&many.first, &["sequence", "set", "d.o", "90000", "--yes"]);
    assert_eq!(alternate(&mut b, &mut a, "o", 1).await, [90_000, 90_001]);

    create(&mut a, "tiny", "TINYINT", "REFERENCE").await;
    let explicit = "INSERT INTO tiny VALUES (107, 1)";
    b.query_drop(explicit).await.unwrap();
    let ids = alternate(&mut a, &mut b, "tiny", 10).await;
    assert_eq!(ids, Vec::from_iter(108..=127));
    for c in [&mut a, &mut b] {
        assert_eq!(error_of(c, "INSERT INTO tiny (u) VALUES (1)").await.0, 1467);
    }

    create(&mut a, "k", "INT", "HASH (id)").await;
    create(&mut a, "p", "INT", "HASH (id) AUTO_INCREMENT PER PROXY").await;
    let shown: Option<(String, String)> = b.query_first("SHOW CREATE TABLE p").await.unwrap();
    assert!(shown.unwrap().1.contains("AUTO_INCREMENT PER PROXY"));
    assert_eq!(alternate(&mut b, &mut a, "p", 2).await, [1, 101, 2, 102]);
    assert_eq!(alternate(&mut b, &mut a, "k", 2).await, [1, 2, 3, 4]);
    for table in ["p", "k"] {
        let explicit = format!("INSERT INTO {table} VALUES (5000, 1)");
        a.query_drop(explicit).await.unwrap();
        assert!(insert(&mut b, table).await > 5000, "{table}");
    }

    // A holder that shuts down returns the rest of its block.
    let last = insert(&mut b, "k").await;
    drop(b);
    signal("-TERM", second.pid());
    eventually("the proxy exits", async || second.has_exited()).await;
    assert_eq!(insert(&mut a, "k").await, last + 1);
    drop((a, second));
    many.first.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ids_stay_ordered_when_the_holder_is_frozen_or_killed() {
    let (many, second, mut a, mut b) = start("ids-holder", 1).await;
    let mut ids = alternate(&mut b, &mut a, "o", 1).await;
    signal("-STOP", second.pid());
    ids.push(insert(&mut a, "o").await);
    // The statement is waiting in the socket when the former holder resumes.
    let (id, ()) = tokio::join!(insert(&mut b, "o"), async { signal("-CONT", second.pid()) });
    ids.push(id);
    ids.extend(alternate(&mut a, &mut b, "o", 2).await);
    assert!(ids.is_sorted(), "{ids:?}");

    create(&mut a, "k", "INT", "HASH (u)").await;
    let mut ids = alternate(&mut b, &mut a, "k", 1).await;
    drop(second);
    ids.push(insert(&mut a, "k").await);
    assert!(ids.is_sorted(), "{ids:?}");
    drop((a, b));
    many.first.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn explicit_id_needs_every_proxy_that_may_generate_it() {
    let (many, second, mut a, mut b) = start("ids-explicit", 2).await;
    assert_eq!(alternate(&mut a, &mut b, "o", 1).await, [1, 2]);
    let explicit = |id: u64| format!("INSERT INTO o VALUES ({id}, 2)");
    b.query_drop(explicit(3)).await.unwrap();
    assert_eq!(insert(&mut a, "o").await, 4);

    drop(second);
    let (code, text) = error_of(&mut a, &explicit(1050)).await;
    assert!(code == 1205 && text.contains("second"), "{code}: {text}");
    let proxies = json(&many.first, &["proxy", "list"]);
    let mut proxies = proxies.as_array().unwrap().iter();
    if let Some(dead) = proxies.find(|p| p["name"] == "second") {
        let incarnation = dead["incarnation"].to_string();
        ctl_ok(&many.first, &["proxy", "fence", &incarnation, "--yes"]);
    }
    a.query_drop(explicit(1050)).await.unwrap();
    drop((a, b));
    many.first.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn inserts_continue_without_the_metadata_service_and_the_holder() {
    let (many, second, mut a, mut b) = start("ids-outage", 1).await;
    assert_eq!(alternate(&mut b, &mut a, "o", 1).await, [1, 2]);
    let node = std::fs::read_to_string(many.first.dir.join("meta/n1/pid")).unwrap();
    let node = node.trim().parse().unwrap();
    signal("-STOP", node);
    assert_eq!(alternate(&mut b, &mut a, "o", 1).await, [3, 4]);
    signal("-STOP", second.pid());
    let reserved = [insert(&mut a, "o").await, insert(&mut a, "o").await];
    assert_eq!(reserved, [1001, 1002]);

    signal("-CONT", second.pid());
    signal("-CONT", node);
    eventually("ids are ordered again", async || {
        let ids = alternate(&mut a, &mut b, "o", 2).await;
        ids.is_sorted() && ids[0] > 1002
    })
    .await;
    eventually("the alert fires", async || {
        let alerts = json(&many.first, &["alert", "list"]);
        alerts.to_string().contains("IdsUnordered")
    })
    .await;
    drop((a, b, second));
    many.first.stop();
}
