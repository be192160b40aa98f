//! Streaming merges of results from several shards: they can be interrupted, never return a truncated result,
//! and leave no unread rows on connections.

use crate::harness::cluster::{Cluster, connect, database, error_of, plain, shared};
use crate::harness::configured::servers_of;
use crate::harness::wait::{IN_SLEEP, until_statements, within_deadline};
use crate::query::compare::Pair;
use crate::query::gather::wait_for_statements;
use mysql_async::Conn;
use mysql_async::prelude::Queryable;
use tokio::net::{TcpListener, TcpStream};

/// Creates sharded table `t` with rows 1 to `n`, spread over both shards.
async fn fill(c: &mut Conn, n: u32) {
    c.query_drop("CREATE TABLE t (id INT PRIMARY KEY, v INT, s VARCHAR(300)) SHARD BY HASH (id)")
        .await
        .unwrap();
    for from in (1..=n).step_by(1000) {
        let ids = from..(from + 1000).min(n + 1);
        let rows: Vec<String> = ids
            .map(|i| format!("({i}, {}, REPEAT('x', 200))", i * 7919 % 10_007))
            .collect();
        c.query_drop(format!("INSERT INTO t VALUES {}", rows.join(", ")))
            .await
            .unwrap();
    }
}

async fn plan_of(c: &mut Conn, sql: &str) -> String {
    let lines: Vec<(String, String)> = c.query(format!("EXPLAIN SHARD {sql}")).await.unwrap();
    lines[0].1.clone()
}

#[tokio::test]
async fn queries_that_a_single_server_rejects_are_not_merged() {
    let ours = connect(shared().port);
    let theirs = connect(plain().shard_port);
    let mut pair = Pair::between(ours.await, theirs.await, "regrouped").await;
    pair.file("rewritten_grouping").await;
    pair.check(200);
}

/// The statements are only run prepared: after a text execution, the cached plan would already know that they
/// cannot be merged.
#[tokio::test]
async fn added_ungrouped_columns_do_not_fail_a_prepared_statement() {
    let (mut c, _db) = database().await;
    fill(&mut c, 3).await;
    c.query_drop("SET sql_mode = 'ONLY_FULL_GROUP_BY'")
        .await
        .unwrap();
    for sql in [
        "SELECT DISTINCT id FROM t ORDER BY v",
        "SELECT COUNT(DISTINCT s) FROM t GROUP BY id ORDER BY v",
        "SELECT COUNT(*) FROM t GROUP BY v ORDER BY s",
        "SELECT SUM(id + 0e0) FROM t GROUP BY v ORDER BY s",
    ] {
        let rows: Result<Vec<mysql_async::Row>, _> = c.exec(sql, ()).await;
        assert_eq!(rows.unwrap_or_else(|e| panic!("{sql}: {e}")).len(), 3);
    }
}

#[tokio::test]
async fn merge_works_when_a_shard_is_at_max_prepared_stmt_count() {
    let cluster = Cluster::start("merge_unprepared", 2, &[]);
    let mut c = connect(cluster.port).await;
    c.query_drop("CREATE DATABASE d").await.unwrap();
    c.query_drop("USE d").await.unwrap();
    fill(&mut c, 20).await;
    let mut first = connect(cluster.shard_port).await;
    let limit = |to: &str| format!("SET GLOBAL max_prepared_stmt_count = {to}");
    first.query_drop(limit("0")).await.unwrap();
    c.query_drop("SET sql_mode = 'ONLY_FULL_GROUP_BY'")
        .await
        .unwrap();
    let valid = c.query_first("SELECT COUNT(*) AS n FROM t ORDER BY n");
    assert_eq!(valid.await.unwrap(), Some(20));
    // A statement that could not be validated is not cached as valid.
    let invalid = "SELECT COUNT(*) FROM t ORDER BY id";
    c.query_drop(invalid).await.unwrap();
    first.query_drop(limit("DEFAULT")).await.unwrap();
    assert_eq!(error_of(&mut c, invalid).await.0, 1140);
    cluster.stop();
}

#[tokio::test]
async fn kill_query_interrupts_a_merge_and_keeps_the_transaction() {
    let (mut c, db) = database().await;
    fill(&mut c, 20).await;
    let id: u64 = c
        .query_first("SELECT CONNECTION_ID()")
        .await
        .unwrap()
        .unwrap();
    c.query_drop("BEGIN").await.unwrap();
    c.query_drop("UPDATE t SET v = 5 WHERE id IN (1, 2, 3, 4)")
        .await
        .unwrap();
    let slow = "SELECT id, SLEEP(600) FROM t ORDER BY v, id";
    assert_eq!(plan_of(&mut c, slow).await, "merge");
    let task = tokio::spawn(async move {
        let (code, _) = error_of(&mut c, slow).await;
        (code, c)
    });
    until_statements(shared(), &db, IN_SLEEP, 2).await;
    let mut other = connect(shared().port).await;
    other.query_drop(format!("KILL QUERY {id}")).await.unwrap();
    let (code, mut c) = within_deadline("the killed query", task).await.unwrap();
    assert_eq!(code, 1317);
    let fives: Option<u32> = c
        .query_first("SELECT COUNT(*) FROM t WHERE v = 5")
        .await
        .unwrap();
    assert_eq!(fives, Some(4));
    c.query_drop("ROLLBACK").await.unwrap();
    let fives: Option<u32> = c
        .query_first("SELECT COUNT(*) FROM t WHERE v = 5")
        .await
        .unwrap();
    assert_eq!(fives, Some(0));
}

#[tokio::test]
async fn rows_beyond_the_limit_are_not_left_on_connections() {
    let (mut c, db) = database().await;
    fill(&mut c, 20_000).await;
    let all: Vec<(u32, u32)> = c.query("SELECT v, id FROM t ORDER BY v, id").await.unwrap();
    assert_eq!(all.len(), 20_000);
    assert!(all.is_sorted());
    let grouped: Vec<(u32, u32)> = c
        .query("SELECT v, COUNT(*) FROM t GROUP BY v ORDER BY v")
        .await
        .unwrap();
    assert_eq!(grouped.iter().map(|g| g.1).sum::<u32>(), 20_000);
    let mut tasks = Vec::new();
    for n in 0..8usize {
        let db = db.clone();
        let all = all.clone();
        tasks.push(tokio::spawn(async move {
            let mut c = connect(shared().port).await;
            c.query_drop(format!("USE {db}")).await.unwrap();
            for round in 0..10 {
                let offset = n * 1000 + round * 100;
                let sql = format!("SELECT v, id FROM t ORDER BY v, id LIMIT {offset}, 3");
                let rows: Vec<(u32, u32)> = c.query(sql).await.unwrap();
                assert_eq!(rows, all[offset..offset + 3]);
                let sql = "SELECT v, id FROM t ORDER BY v, id LIMIT ? OFFSET ?";
                let rows: Vec<(u32, u32)> = c.exec(sql, (3, offset)).await.unwrap();
                assert_eq!(rows, all[offset..offset + 3]);
                let some: Vec<(u32, String)> =
                    c.query("SELECT id, s FROM t LIMIT 5").await.unwrap();
                assert_eq!(some.len(), 5);
            }
        }));
    }
    for task in tasks {
        task.await.unwrap();
    }
}

#[tokio::test]
async fn shard_crash_during_a_merge_returns_an_error_not_a_truncated_result() {
    let cluster = Cluster::start("merge_gone", 2, &[]);
    let mut c = connect(cluster.port).await;
    c.query_drop("CREATE DATABASE gone").await.unwrap();
    c.query_drop("USE gone").await.unwrap();
    fill(&mut c, 50).await;
    let slow = "SELECT id, SLEEP(0.2) FROM t ORDER BY id";
    assert_eq!(plan_of(&mut c, slow).await, "merge");
    let task = tokio::spawn(async move {
        let read: Result<Vec<(u32, u32)>, _> = c.query(slow).await;
        (read, c)
    });
    until_statements(&cluster, "gone", IN_SLEEP, 2).await;
    cluster.kill_shard("s2");
    let (read, mut c) = task.await.unwrap();
    match read {
        Err(mysql_async::Error::Server(e)) => assert_ne!(e.code, 0, "{e}"),
        other => panic!("{other:?}"),
    }
    let count: Result<Option<u32>, _> = c.query_first("SELECT COUNT(*) FROM t").await;
    assert!(count.is_err());
    drop(c);
    cluster.stop();
}

/// Returns the id of a row on `shard`.
async fn id_on(c: &mut Conn, shard: &str) -> u32 {
    for id in 1..=50 {
        let sql = format!("EXPLAIN SHARD SELECT v FROM t WHERE id = {id}");
        let lines: Vec<(String, String)> = c.query(sql).await.unwrap();
        if lines.iter().any(|(k, v)| k == "shards" && v == shard) {
            return id;
        }
    }
    panic!("no row on {shard}")
}

#[tokio::test]
async fn deadlock_between_two_locking_merges_is_detected() {
    let (mut a, db) = database().await;
    fill(&mut a, 50).await;
    let mut b = connect(shared().port).await;
    b.query_drop(format!("USE {db}")).await.unwrap();
    let first = id_on(&mut a, "s1").await;
    let second = id_on(&mut a, "s2").await;
    for (c, id) in [(&mut a, first), (&mut b, second)] {
        c.query_drop("BEGIN").await.unwrap();
        let lock = format!("UPDATE t SET v = -1 WHERE id = {id}");
        c.query_drop(lock).await.unwrap();
    }
    let locking = "SELECT id FROM t ORDER BY v, id FOR UPDATE";
    assert_eq!(plan_of(&mut a, locking).await, "merge");
    let run = |mut c: Conn| async move {
        let read: Result<Vec<u32>, _> = c.query(locking).await;
        let end = if read.is_ok() { "COMMIT" } else { "ROLLBACK" };
        c.query_drop(end).await.unwrap();
        read
    };
    let (x, y) = tokio::join!(run(a), run(b));
    let code = |r: &Result<Vec<u32>, mysql_async::Error>| match r {
        Ok(rows) => {
            assert_eq!(rows.len(), 50);
            0
        }
        Err(mysql_async::Error::Server(e)) => e.code,
        Err(e) => panic!("{e}"),
    };
    let codes = [code(&x), code(&y)];
    assert!(codes.contains(&1213), "{codes:?}");
    assert!(codes.iter().all(|c| [0, 1213].contains(c)), "{codes:?}");
}

#[tokio::test]
async fn skip_locked_gives_each_client_a_different_row() {
    let (mut a, db) = database().await;
    fill(&mut a, 20).await;
    let mut b = connect(shared().port).await;
    b.query_drop(format!("USE {db}")).await.unwrap();
    a.query_drop("ALTER TABLE t ADD KEY by_v (v)")
        .await
        .unwrap();
    for next in [
        "SELECT id FROM t ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED",
        // If the shards were asked to sort these rows by id, they would lock all of them for the first
        // client.
        "SELECT id FROM t FORCE INDEX (by_v) WHERE v > 0 LIMIT 1 FOR UPDATE SKIP LOCKED",
    ] {
        assert_eq!(plan_of(&mut a, next).await, "merge");
        a.query_drop("BEGIN").await.unwrap();
        b.query_drop("BEGIN").await.unwrap();
        let first: u32 = a.query_first(next).await.unwrap().unwrap();
        let second: Option<u32> = b.query_first(next).await.unwrap();
        assert!(second.is_some_and(|s| s != first), "{next}: {second:?}");
        for c in [&mut a, &mut b] {
            c.query_drop("ROLLBACK").await.unwrap();
        }
    }
    let count = "SELECT COUNT(*) FROM t FOR UPDATE";
    assert_eq!(a.query_first(count).await.unwrap(), Some(20));
}

/// A string longer than the prefix that servers sort by arrives after rows have already been sent to the
/// client.
#[tokio::test]
async fn group_by_long_strings_falls_back_to_gather_on_retry() {
    let (mut c, _db) = crate::harness::cluster::database().await;
    for sql in [
        "CREATE TABLE hits (id INT PRIMARY KEY, url VARCHAR(250) COLLATE utf8mb4_unicode_ci) \
         SHARD BY HASH (id)",
        "INSERT INTO hits SELECT seq, CONCAT(REPEAT('a', 200), seq) FROM seq_1_to_2000",
        "INSERT INTO hits SELECT 5000 + seq, REPEAT('…', 240) FROM seq_1_to_9",
    ] {
        c.query_drop(sql).await.unwrap();
    }
    // A plan with a quoted alias like this one is rebuilt for every execution.
    let groups = "SELECT url, COUNT(*) AS 'hits' FROM hits GROUP BY url ORDER BY url DESC";
    assert_eq!(
        crate::harness::cluster::error_of(&mut c, groups).await.0,
        1105
    );
    let rows: Vec<(String, u32)> = c.query(groups).await.unwrap();
    assert_eq!(rows.len(), 2001);
    assert!(rows.iter().any(|(_, count)| *count == 9));
}

#[tokio::test]
async fn client_disconnect_kills_the_query_on_all_shards() {
    let (mut c, db) = database().await;
    fill(&mut c, 20).await;
    // A driver would send COM_QUIT first, so connect through a relay that can be cut.
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    let relay = tokio::spawn(async move {
        let (mut client, _) = listener.accept().await.unwrap();
        let mut proxy = TcpStream::connect(("127.0.0.1", shared().port))
            .await
            .unwrap();
        tokio::io::copy_bidirectional(&mut client, &mut proxy).await
    });
    let mut leaves = connect(port).await;
    let slow = format!("SELECT id, SLEEP(600) AS left_by_client FROM {db}.t ORDER BY id");
    assert_eq!(plan_of(&mut c, &slow).await, "merge");
    let read = tokio::spawn(async move { leaves.query_drop(slow).await });
    let mut shards = Vec::new();
    for server in servers_of(shared(), 2) {
        let mut shard = connect(server.port).await;
        wait_for_statements(&mut shard, "left_by_client", 1).await;
        shards.push(shard);
    }
    relay.abort();
    assert!(read.await.unwrap().is_err());
    for shard in &mut shards {
        wait_for_statements(shard, "left_by_client", 0).await;
    }
}
