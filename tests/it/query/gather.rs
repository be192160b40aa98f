//! Gather: statements that run on temporary tables filled from several shards are bounded, can be killed and
//! leave nothing behind.

use crate::harness::cluster::{Cluster, connect, connect_as, database, error_of, shared};
use crate::harness::configured::{ProxyProcess, servers_of, verifiers};
use crate::harness::wait::{IN_SLEEP, eventually, until_statements, within_deadline};
use mysql_async::prelude::Queryable;
use mysql_async::{Conn, OptsBuilder, WhiteListFsHandler};
use std::path::Path;
use std::time::Duration;

/// Creates table `t` with rows 1 to `n`, spread over both shards.
async fn fill(c: &mut Conn, n: u32) {
    c.query_drop("CREATE TABLE t (id INT PRIMARY KEY, v INT) SHARD BY HASH (id)")
        .await
        .unwrap();
    let rows: Vec<String> = (1..=n).map(|i| format!("({i}, {})", i % 10)).collect();
    c.query_drop(format!("INSERT INTO t VALUES {}", rows.join(", ")))
        .await
        .unwrap();
}

async fn count(c: &mut Conn) -> u32 {
    c.query_first("SELECT COUNT(DISTINCT id, v) FROM t")
        .await
        .unwrap()
        .unwrap()
}

#[tokio::test]
async fn temporary_tables_are_dropped_after_the_statement() {
    let (mut c, _db) = database().await;
    fill(&mut c, 100).await;
    for round in 1..=10 {
        assert_eq!(count(&mut c).await, 100);
        let set = format!("UPDATE t SET v = {} WHERE id = {round}", 1000 + round);
        c.query_drop(set).await.unwrap();
        // Every pooled connection must read the real table, not a leftover temporary one.
        for _ in 0..5 {
            let read = format!("SELECT v FROM t WHERE id = {round}");
            let v: Option<u32> = c.query_first(read).await.unwrap();
            assert_eq!(v, Some(1000 + round));
        }
    }
    let top: Vec<u32> = c
        .exec("SELECT v FROM t WHERE v > ? ORDER BY v DESC LIMIT 3", (5,))
        .await
        .unwrap();
    assert_eq!(top, [1010, 1009, 1008]);
}

#[tokio::test]
async fn a_transaction_reads_its_own_changes() {
    let (mut c, _db) = database().await;
    fill(&mut c, 20).await;
    c.query_drop("START TRANSACTION").await.unwrap();
    c.query_drop("DELETE FROM t WHERE id <= 5").await.unwrap();
    assert_eq!(count(&mut c).await, 15);
    c.query_drop("SAVEPOINT a").await.unwrap();
    c.query_drop("DELETE FROM t WHERE id = 6").await.unwrap();
    assert_eq!(count(&mut c).await, 14);
    c.query_drop("ROLLBACK TO a").await.unwrap();
    assert_eq!(count(&mut c).await, 15);
    c.query_drop("ROLLBACK").await.unwrap();
    assert_eq!(count(&mut c).await, 20);
    c.query_drop("START TRANSACTION READ ONLY").await.unwrap();
    assert_eq!(count(&mut c).await, 20);
    c.query_drop("COMMIT").await.unwrap();
}

#[tokio::test]
async fn gathered_rows_and_bytes_are_limited() {
    let cluster = Cluster::start("gather_bound", 2, &[]);
    let servers = servers_of(&cluster, 2);
    let [native, crypt] = verifiers("pw");
    let users = format!(
        "[[users]]\nname = \"app\"\npassword = [\"{native}\", \"{crypt}\"]\n[pool]\ngather_rows_max = 50\n\
         gather_bytes_max = 2000000\nload_bytes_max = 2000000\n"
    );
    let proxy = ProxyProcess::start("gather_bound_proxy", &servers, &users);
    let mut c = connect_as(proxy.port, "app", "pw").await;
    c.query_drop("CREATE DATABASE bound").await.unwrap();
    c.query_drop("USE bound").await.unwrap();
    fill(&mut c, 51).await;
    let (code, text) = error_of(&mut c, "SELECT COUNT(DISTINCT v, 1) FROM t").await;
    assert_eq!(code, 3170, "{text}");
    assert!(
        text.contains("50 rows") && text.contains("gather_rows_max"),
        "{text}"
    );
    insert_select_is_not_limited(&mut c).await;
    c.query_drop("DELETE FROM t WHERE id = 51").await.unwrap();
    let values: Option<u32> = c
        .query_first("SELECT COUNT(DISTINCT v, 1) FROM t")
        .await
        .unwrap();
    assert_eq!(values, Some(10));
    bytes_are_bounded(&mut c, &cluster.dir.join("rows.tsv")).await;
    drop(c);
    drop(proxy);
    cluster.stop();
}

#[tokio::test]
async fn more_gathers_than_connections_all_complete() {
    let cluster = Cluster::start("gather_pool", 2, &[]);
    let [native, _] = verifiers("pw");
    let users = format!(
        "[[users]]\nname = \"app\"\npassword = [\"{native}\"]\n[pool]\nconnections_per_shard = 6\n\
         wait_ms = 60000\n"
    );
    let one_worker = [("SHARDWRIGHT_PROXY__WORKERS", "1")];
    let servers = servers_of(&cluster, 2);
    let proxy = ProxyProcess::start_with_env("gather_pool_proxy", &servers, &users, &one_worker);
    let mut c = connect_as(proxy.port, "app", "pw").await;
    c.query_drop("CREATE DATABASE crowd; USE crowd")
        .await
        .unwrap();
    fill(&mut c, 20).await;
    for sql in [
        "SELECT id, RANK() OVER (ORDER BY v) FROM crowd.t",
        "SELECT v, COUNT(*) FROM crowd.t GROUP BY v WITH ROLLUP",
        "SELECT a.id FROM crowd.t a JOIN crowd.t b ON a.v < b.v",
    ] {
        let mut clients = Vec::new();
        for _ in 0..16 {
            clients.push(connect_as(proxy.port, "app", "pw").await);
        }
        let running = clients
            .into_iter()
            .map(|mut c| tokio::spawn(async move { c.query_drop(sql).await }));
        for client in Vec::from_iter(running) {
            client.await.unwrap().unwrap();
        }
    }
    drop(c);
    drop(proxy);
    cluster.stop();
}

#[tokio::test]
async fn gather_has_a_timeout() {
    let cluster = Cluster::start("gather_time", 2, &[]);
    let [native, _] = verifiers("pw");
    let users = format!(
        "[[users]]\nname = \"app\"\npassword = [\"{native}\"]\n[pool]\ngather_timeout_ms = 2000\n"
    );
    let proxy = ProxyProcess::start("gather_time_proxy", &servers_of(&cluster, 2), &users);
    let mut c = connect_as(proxy.port, "app", "pw").await;
    c.query_drop("CREATE DATABASE timed; USE timed")
        .await
        .unwrap();
    fill(&mut c, 20).await;
    let mut other = connect_as(proxy.port, "app", "pw").await;
    other
        .query_drop("BEGIN; UPDATE timed.t SET v = 0 WHERE id = 9")
        .await
        .unwrap();
    for sql in [
        "SELECT RANK() OVER (ORDER BY v) FROM t FOR UPDATE",
        "DELETE IGNORE FROM t ORDER BY v LIMIT 1",
    ] {
        let (code, text) = error_of(&mut c, sql).await;
        assert!(code == 3170 && text.contains("gather_timeout_ms"), "{text}");
    }
    other.query_drop("ROLLBACK").await.unwrap();
    let rows: Option<u32> = c
        .query_first("SELECT COUNT(*) FROM t FOR UPDATE")
        .await
        .unwrap();
    assert_eq!(rows, Some(20));
    drop((c, other, proxy));
    cluster.stop();
}

/// Copies `t`, whose 51 rows are more than the proxy may gather.
async fn insert_select_is_not_limited(c: &mut Conn) {
    let create =
        "CREATE TABLE archive (id INT, v INT, pad TEXT, PRIMARY KEY (v, id)) SHARD BY HASH (v)";
    c.query_drop(create).await.unwrap();
    for (sql, rows) in [
        (
            "INSERT INTO archive SELECT id, v, REPEAT('x', 50000) FROM t",
            51,
        ),
        (
            "INSERT INTO archive SELECT id + 100, v, '' FROM archive",
            51,
        ),
        (
            "INSERT INTO archive SELECT SUM(id), v + 10, NULL FROM t GROUP BY v",
            10,
        ),
        ("CREATE TABLE copied SELECT * FROM t", 51),
        ("CREATE TEMPORARY TABLE own SELECT * FROM t", 51),
        (
            "SELECT COUNT(*) FROM t WHERE id NOT IN (SELECT id FROM own)",
            0,
        ),
        ("DROP TEMPORARY TABLE own", 0),
        ("SET shardwright_query_plan = gather", 0),
    ] {
        c.query_drop(sql).await.expect(sql);
        assert_eq!(c.affected_rows(), rows, "{sql}");
    }
    assert_eq!(
        error_of(c, "INSERT INTO copied SELECT * FROM t").await.0,
        3170
    );
    c.query_drop("SET shardwright_query_plan = auto")
        .await
        .unwrap();
}

/// Checks the byte limits of a proxy that may gather and load at most 2 MB.
async fn bytes_are_bounded(c: &mut Conn, file: &Path) {
    let make = "CREATE TABLE wide (id INT PRIMARY KEY, b LONGTEXT) SHARD BY HASH (id)";
    c.query_drop(make).await.unwrap();
    for id in 1..=6 {
        let row = format!("INSERT INTO wide VALUES ({id}, REPEAT('x', 500000))");
        c.query_drop(row).await.unwrap();
    }
    let (code, text) = error_of(c, "SELECT COUNT(DISTINCT b, id) FROM wide").await;
    assert!(code == 3170 && text.contains("gather_bytes_max"), "{text}");
    let lines = (10..40).map(|id| format!("{id}\t{}\n", "y".repeat(100_000)));
    std::fs::write(file, lines.collect::<String>()).unwrap();
    let handler = WhiteListFsHandler::new([file]);
    let opts = OptsBuilder::from_opts(c.opts().clone()).local_infile_handler(Some(handler));
    let mut loader = Conn::new(opts).await.unwrap();
    let load = format!(
        "LOAD DATA LOCAL INFILE '{}' INTO TABLE bound.wide",
        file.display()
    );
    let (_, text) = error_of(&mut loader, &load).await;
    assert!(text.contains("load_bytes_max"), "{text}");
    let rows = c
        .query_first("SELECT COUNT(DISTINCT id, 1) FROM wide")
        .await;
    assert_eq!(rows.unwrap(), Some(6));
}

/// Waits until the shard runs exactly `count` statements that contain `like`.
pub async fn wait_for_statements(shard: &mut Conn, like: &str, count: u32) {
    let running = format!(
        "SELECT COUNT(*) FROM information_schema.PROCESSLIST WHERE INFO LIKE '%{like}%' AND ID <> \
         CONNECTION_ID()"
    );
    eventually(&format!("{count} statements contain {like}"), async || {
        shard.query_first(&running).await.unwrap() == Some(count)
    })
    .await;
}

pub const WAITING: &str =
    "SELECT COUNT(*) FROM information_schema.PROCESSLIST WHERE STATE LIKE 'Waiting for table%'";

/// Polls `query` on a shard until its value satisfies `passes`, and returns that value.
pub async fn poll_number(shard: &mut Conn, query: &str, passes: impl Fn(u32) -> bool) -> u32 {
    for _ in 0..3000 {
        let number = shard.query_first(query).await.unwrap().unwrap();
        if passes(number) {
            return number;
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    panic!("timed out polling: {query}");
}

#[tokio::test]
async fn kill_reaches_auxiliary_connections() {
    const KILLS: &str = "SELECT CAST(VARIABLE_VALUE AS UNSIGNED) FROM information_schema.GLOBAL_STATUS \
                         WHERE VARIABLE_NAME = 'COM_KILL'";
    let cluster = Cluster::start("kill_beside", 2, &[]);
    let mut other = connect(cluster.port).await;
    other.query_drop("CREATE DATABASE d").await.unwrap();
    other.query_drop("USE d").await.unwrap();
    fill(&mut other, 20).await;
    let mut shard = connect(cluster.shard_port).await;
    for (begin, sql) in [
        ("DO 0", "SELECT COALESCE(SUM(v), 0) FROM d.t"),
        ("DO 0", "SELECT 1 FROM d.t a JOIN d.t b ON b.id = a.v"),
        ("BEGIN", "SELECT id FROM d.t ORDER BY id LIMIT 2 FOR UPDATE"),
    ] {
        let mut c = connect(cluster.port).await;
        let id: Option<u64> = c.query_first("SELECT CONNECTION_ID()").await.unwrap();
        c.query_drop(begin).await.unwrap();
        shard.query_drop("LOCK TABLES d.t WRITE").await.unwrap();
        let before = poll_number(&mut shard, KILLS, |_| true).await;
        let waiting = tokio::spawn(async move { error_of(&mut c, sql).await });
        poll_number(&mut shard, WAITING, |n| n > 0).await;
        let kill = format!("KILL QUERY {}", id.unwrap());
        other.query_drop(kill).await.unwrap();
        assert_eq!(waiting.await.unwrap().0, 1317, "{sql}");
        // Without a KILL, the server would continue until it notices the closed connection.
        poll_number(&mut shard, KILLS, |n| n > before).await;
        poll_number(&mut shard, WAITING, |n| n == 0).await;
        shard.query_drop("UNLOCK TABLES").await.unwrap();
    }
    cluster.stop();
}

#[tokio::test]
async fn a_killed_subquery_ends_on_its_shard() {
    let cluster = Cluster::start("kill_subquery", 2, &[]);
    let mut other = connect(cluster.port).await;
    other.query_drop("CREATE DATABASE d").await.unwrap();
    other.query_drop("USE d").await.unwrap();
    fill(&mut other, 20).await;
    let create = "CREATE TABLE u (id INT PRIMARY KEY) SHARD BY HASH (id)";
    other.query_drop(create).await.unwrap();
    let mut shard = connect(servers_of(&cluster, 2)[1].port).await;
    let write = "INSERT INTO d.u VALUES (1), (2), (3), (4), (5), (6)";
    for before in [&[][..], &["BEGIN", write]] {
        let mut c = connect(cluster.port).await;
        let id: Option<u64> = c.query_first("SELECT CONNECTION_ID()").await.unwrap();
        crate::schema_change::stored_objects::run(&mut c, before).await;
        shard.query_drop("LOCK TABLES d.t WRITE").await.unwrap();
        let sql = "SELECT id FROM d.t WHERE v > (SELECT MIN(v) FROM d.t)";
        let waiting = tokio::spawn(async move { error_of(&mut c, sql).await });
        poll_number(&mut shard, WAITING, |n| n > 0).await;
        let kill = format!("KILL QUERY {}", id.unwrap());
        other.query_drop(kill).await.unwrap();
        assert_eq!(waiting.await.unwrap().0, 1317);
        poll_number(&mut shard, WAITING, |n| n == 0).await;
        shard.query_drop("UNLOCK TABLES").await.unwrap();
    }
    cluster.stop();
}

/// Definition lookups use connections outside the pools, so they need their own limit.
#[tokio::test]
async fn definition_lookups_are_limited_to_four_per_worker_and_shard() {
    let cluster = Cluster::start("few-ask", 2, &[]);
    let one = [("SHARDWRIGHT_PROXY__WORKERS", "1")];
    let servers = servers_of(&cluster, 2);
    let users = crate::security::logins::users();
    let proxy = ProxyProcess::start_with_env("few-ask", &servers, &users, &one);
    let client = || connect_as(proxy.port, "both", crate::security::logins::PASSWORD);
    let create = "CREATE TABLE d.e (id INT PRIMARY KEY, v ENUM('?', 'a')) SHARD BY HASH (id)";
    let mut c = client().await;
    crate::schema_change::stored_objects::run(&mut c, &["CREATE DATABASE d", create]).await;
    let mut shard = connect(servers[0].port).await;
    shard.query_drop("LOCK TABLES d.e WRITE").await.unwrap();
    let sql = "SELECT RANK() OVER (ORDER BY v) FROM d.e";
    let mut tasks = Vec::new();
    for _ in 0..7 {
        let mut c = client().await;
        // Otherwise the statements would first wait for row estimates.
        c.query_drop("SET shardwright_query_plan = gather")
            .await
            .unwrap();
        tasks.push(tokio::spawn(async move { error_of(&mut c, sql).await }));
    }
    let mut most = 0;
    while !tasks.iter().all(|t| t.is_finished()) {
        most = most.max(poll_number(&mut shard, WAITING, |_| true).await);
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    assert!((1..=4).contains(&most), "{most} concurrent lookups");
    for task in tasks {
        let (_, text) = task.await.unwrap();
        assert!(text.contains("may replace another character"), "{text}");
    }
    shard.query_drop("UNLOCK TABLES").await.unwrap();
    c.query_drop(sql).await.unwrap();
    drop(proxy);
    cluster.stop();
}

#[tokio::test]
async fn kill_query_interrupts_a_gather() {
    let (mut c, db) = database().await;
    fill(&mut c, 20).await;
    let id: u64 = c
        .query_first("SELECT CONNECTION_ID()")
        .await
        .unwrap()
        .unwrap();
    let slow = tokio::spawn(async move {
        let (code, _) = error_of(&mut c, "SELECT SUM(SLEEP(600)) FROM t").await;
        (code, c)
    });
    until_statements(shared(), &db, IN_SLEEP, 1).await;
    let mut other = connect(shared().port).await;
    other.query_drop(format!("KILL QUERY {id}")).await.unwrap();
    let (code, mut c) = within_deadline("the killed query", slow).await.unwrap();
    assert_eq!(code, 1317);
    assert_eq!(count(&mut c).await, 20);
    assert_eq!(
        c.query_first::<String, _>("SELECT DATABASE()")
            .await
            .unwrap(),
        Some(db)
    );
}

#[tokio::test]
async fn many_sessions_gather_at_once() {
    let (mut c, db) = database().await;
    fill(&mut c, 200).await;
    let mut tasks = Vec::new();
    for n in 0..16u32 {
        let db = db.clone();
        tasks.push(tokio::spawn(async move {
            let mut c = connect(shared().port).await;
            c.query_drop(format!("USE {db}")).await.unwrap();
            for _ in 0..5 {
                let sql = format!("SELECT v, COUNT(*) FROM t WHERE v = {} GROUP BY v", n % 10);
                let rows: Vec<(u32, u32)> = c.query(sql).await.unwrap();
                assert_eq!(rows, [(n % 10, 20)]);
            }
        }));
    }
    for task in tasks {
        task.await.unwrap();
    }
}

#[tokio::test]
async fn shard_crash_gives_an_error_instead_of_a_partial_result() {
    let cluster = Cluster::start("gather_gone", 2, &[]);
    let mut c = connect(cluster.port).await;
    c.query_drop("CREATE DATABASE gone").await.unwrap();
    c.query_drop("USE gone").await.unwrap();
    fill(&mut c, 50).await;
    assert_eq!(count(&mut c).await, 50);
    // One shard has sent its rows, and the other is about to.
    let port = servers_of(&cluster, 2)[1].port;
    let mut locker = connect(port).await;
    let mut shard = connect(port).await;
    locker.query_drop("LOCK TABLES gone.t WRITE").await.unwrap();
    let dies = async {
        wait_for_statements(&mut shard, "FROM `gone`.`t`", 1).await;
        cluster.kill_shard("s2");
    };
    let copied = error_of(&mut c, "SELECT COUNT(DISTINCT id, v) FROM t");
    let ((_, text), ()) = tokio::join!(copied, dies);
    assert!(text.contains("s2"), "{text}");
    for _ in 0..5 {
        let read: Result<Option<u32>, _> = c.query_first("SELECT COUNT(*) FROM t").await;
        match read {
            Err(mysql_async::Error::Server(e)) => assert_ne!(e.code, 0, "{e}"),
            other => panic!("{other:?}"),
        }
    }
    drop(c);
    cluster.stop();
}

#[tokio::test]
async fn temporary_tables_stay_out_of_a_statement_based_binlog() {
    let log = ["log-bin=log", "binlog-format=MIXED"];
    let options = log.map(|o| ["--shard-option", o]).concat();
    let cluster = Cluster::start("gather_log", 2, &options);
    let mut c = connect(cluster.port).await;
    c.query_drop("CREATE DATABASE logged").await.unwrap();
    c.query_drop("USE logged").await.unwrap();
    fill(&mut c, 20).await;
    let read = "SELECT COUNT(DISTINCT v, 1) FROM t";
    let (code, text) = error_of(&mut c, read).await;
    assert!(code == 1235 && text.contains("binlog_format"), "{text}");
    // Here a gather would only lock fewer rows, so the query runs without it.
    let create = "CREATE TABLE u (id INT PRIMARY KEY) SHARD BY HASH (id)";
    c.query_drop(create).await.unwrap();
    c.query_drop("INSERT INTO u VALUES (3), (4), (5)")
        .await
        .unwrap();
    let jobs =
        "SELECT t.id FROM t JOIN u ON u.id = t.id ORDER BY t.id LIMIT 2 FOR UPDATE SKIP LOCKED";
    assert_eq!(c.query::<u32, _>(jobs).await.unwrap(), [3, 4]);
    let (_, found) = crate::operation::shardctl::ctl_at(cluster.admin, &["inspect"]);
    assert!(found.contains("copy rows between shards"), "{found}");
    // DDL validation also uses temporary tables, which must not reach this binlog.
    let change = "ALTER TABLE t MODIFY v BIGINT";
    c.query_drop(change).await.unwrap();
    let mut shard = connect(cluster.shard_port).await;
    let events: Vec<mysql_async::Row> = shard.query("SHOW BINLOG EVENTS").await.unwrap();
    let events: Vec<String> = events.iter().map(|e| e.get("Info").unwrap()).collect();
    assert!(events.iter().any(|e| e.contains(change)), "{events:?}");
    assert!(
        !events.iter().any(|e| e.contains("TEMPORARY TABLE `")),
        "{events:?}"
    );
    drop((c, shard));
    cluster.stop();
}

/// An error from one shard does not abandon the responses of the others, so the transaction survives.
#[tokio::test]
async fn error_during_gather_rolls_back_only_the_statement() {
    let (mut c, db) = database().await;
    let rows: Vec<String> = (1..=12).map(|k| format!("({k}, {k}, 'a')")).collect();
    for sql in [
        "CREATE TABLE t (k INT PRIMARY KEY, v INT, a VARCHAR(9) CHARACTER SET latin1) SHARD BY HASH \
         (k)".to_string(),
        "CREATE TABLE u LIKE t".to_string(),
        format!("INSERT INTO t VALUES {}", rows.join(", ")),
        format!("INSERT INTO u VALUES {}", rows.join(", ")),
    ] {
        c.query_drop(sql).await.unwrap();
    }
    let mut other = connect(shared().port).await;
    for sql in [
        &format!("USE {db}"),
        "BEGIN",
        "UPDATE t SET v = 50 WHERE k > 1",
    ] {
        other.query_drop(sql).await.unwrap();
    }
    c.query_drop("SET innodb_lock_wait_timeout = 1")
        .await
        .unwrap();
    for (sql, code) in [
        ("UPDATE t SET v = v + 1 ORDER BY v LIMIT 3", 1205),
        ("DELETE FROM t WHERE v IN (SELECT v FROM u)", 1205),
        (
            "SELECT t.k FROM t JOIN u ON t.v = u.k WHERE t.a = '日'",
            1267,
        ),
    ] {
        c.query_drop("BEGIN").await.unwrap();
        c.query_drop("UPDATE t SET v = 77 WHERE k = 1")
            .await
            .unwrap();
        assert_eq!(error_of(&mut c, sql).await.0, code, "{sql}");
        let v: Option<u32> = c.query_first("SELECT v FROM t WHERE k = 1").await.unwrap();
        assert_eq!(v, Some(77), "{sql}");
        c.query_drop("ROLLBACK").await.unwrap();
    }
    other.query_drop("ROLLBACK").await.unwrap();
    c.query_drop(format!("DROP DATABASE {db}")).await.unwrap();
}

/// A rewritten statement can need one more packet than the client's.
#[tokio::test]
async fn rewritten_insert_may_exceed_one_packet() {
    let (cluster, mut c) = crate::harness::cluster::with_large_packets().await;
    let make = "CREATE TABLE e (tenant INT, id BIGINT AUTO_INCREMENT PRIMARY KEY, v VARCHAR(200), KEY \
                (tenant)) SHARD BY HASH (tenant)";
    c.query_drop(make).await.unwrap();
    let row = format!("(1,'{}')", "x".repeat(150));
    let rows = vec![row.as_str(); 106_500].join(",");
    let insert = format!("INSERT INTO e (tenant, v) VALUES {rows}");
    assert!(insert.len() < (1 << 24) - 1 && insert.len() + 106_500 > 1 << 24);
    c.query_drop(insert).await.unwrap();
    let rows: Option<u32> = c.query_first("SELECT COUNT(*) FROM e").await.unwrap();
    assert_eq!(rows, Some(106_500));
    cluster.stop();
}
