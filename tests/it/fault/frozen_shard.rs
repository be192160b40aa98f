//! A shard frozen with SIGSTOP: its TCP connections stay open but never respond. Waits for it end within the
//! configured timeouts, and sessions that do not use it are unaffected.

use crate::harness::cluster::{Cluster, connect, connect_as};
use crate::harness::configured::{ProxyProcess, servers_of};
use crate::harness::signal::Frozen;
use crate::harness::wait::{DEADLINE, eventually, until_executing, within_deadline};
use crate::query::gather::{WAITING, poll_number};
use crate::schema_change::stored_objects::run;
use crate::security::logins::{PASSWORD, users};
use crate::session::pipelines::counter;
use mysql_async::prelude::Queryable;
use mysql_async::{Conn, Error};
use std::time::{Duration, Instant};

struct Fixture {
    cluster: Cluster,
    proxy: ProxyProcess,
    /// A key on each shard.
    keys: [u32; 2],
}

impl Fixture {
    /// Starts two shards behind a proxy whose `[pool]` section contains `pool`.
    async fn new(name: &str, pool: &str) -> Fixture {
        let cluster = Cluster::start(name, 2, &[]);
        let more = format!("{}\n[pool]\n{pool}\n", users());
        let proxy = ProxyProcess::start(name, &servers_of(&cluster, 2), &more);
        let mut env = Fixture {
            cluster,
            proxy,
            keys: [0, 0],
        };
        let mut c = env.client().await;
        for sql in [
            "CREATE DATABASE IF NOT EXISTS f",
            "USE f",
            "CREATE TABLE t (id INT PRIMARY KEY, v INT) SHARD BY HASH (id)",
        ] {
            c.query_drop(sql).await.unwrap();
        }
        for id in 1..100 {
            let sql = format!("EXPLAIN SHARD SELECT * FROM t WHERE id = {id}");
            let lines: Vec<(String, String)> = c.query(sql).await.unwrap();
            let shard = lines.iter().find(|(k, _)| k == "shards").unwrap();
            env.keys[if shard.1 == "s1" { 0 } else { 1 }] = id;
        }
        let [one, two] = env.keys;
        c.query_drop(format!("INSERT INTO t VALUES ({one}, 0), ({two}, 0)"))
            .await
            .unwrap();
        env
    }

    async fn client(&self) -> Conn {
        self.client_via(self.proxy.port).await
    }

    /// Connects a client through `port`, which may be a relay to the proxy.
    async fn client_via(&self, port: u16) -> Conn {
        let mut c = connect_as(port, "both", PASSWORD).await;
        if self.keys != [0, 0] {
            c.query_drop("USE f").await.unwrap();
        }
        c
    }

    fn freeze(&self) -> Frozen {
        Frozen::server_in(&self.cluster.dir.join("shards/s2"))
    }

    /// Asserts that the healthy shard serves both an existing and a new session.
    async fn assert_healthy_shard_serves(&self, c: &mut Conn) {
        let one = self.keys[0];
        let served = async {
            for c in [c, &mut self.client().await] {
                c.query_drop(format!("UPDATE t SET v = v WHERE id = {one}"))
                    .await
                    .unwrap();
                let sql = format!("SELECT id FROM t WHERE id = {one}");
                assert_eq!(c.query_first(sql).await.unwrap(), Some(one));
            }
        };
        within_deadline("a statement on the healthy shard", served).await;
    }

    /// Waits until both shards accept writes again.
    async fn until_recovered(&self) {
        let until = Instant::now() + DEADLINE;
        let [one, two] = self.keys;
        loop {
            let mut c = self.client().await;
            let sql = format!("UPDATE t SET v = v + 1 WHERE id IN ({one}, {two})");
            let done = c.query_drop(sql).await;
            if done.is_ok() {
                break;
            }
            assert!(Instant::now() < until, "{done:?}");
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }

    /// Waits until no pooled connection is leased.
    async fn until_pools_idle(&self) {
        for shard in ["s1", "s2"] {
            let name =
                format!("shardwright_pool_connections{{shard=\"{shard}\",state=\"leased\"}}");
            eventually(&format!("no connection to {shard} is leased"), async || {
                counter(self.proxy.admin, &name).await == 0
            })
            .await;
        }
    }

    fn stop(self) {
        drop(self.proxy);
        self.cluster.stop();
    }
}

/// Starts a TCP relay to the proxy. Aborting the task disconnects the client without COM_QUIT.
async fn relay_to(port: u16) -> (u16, tokio::task::JoinHandle<()>) {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let own = listener.local_addr().unwrap().port();
    let task = tokio::spawn(async move {
        let (mut client, _) = listener.accept().await.unwrap();
        let mut proxy = tokio::net::TcpStream::connect(("127.0.0.1", port))
            .await
            .unwrap();
        let _ = tokio::io::copy_bidirectional(&mut client, &mut proxy).await;
    });
    (own, task)
}

/// Runs a statement that must finish within the deadline. Returns its error code, or 0 for a connection
/// error.
async fn error_code(c: &mut Conn, sql: String) -> Option<u16> {
    let done = tokio::time::timeout(DEADLINE, c.query_drop(sql.as_str())).await;
    match done.unwrap_or_else(|_| panic!("{sql} hangs")) {
        Ok(()) => None,
        Err(Error::Server(e)) => Some(e.code),
        Err(_) => Some(0),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn waits_end_when_a_frozen_shard_is_marked_down() {
    let env = Fixture::new(
        "given-up",
        "down_after_ms = 3000\nconnect_timeout_ms = 1000",
    )
    .await;
    let [one, two] = env.keys;
    let mut healthy = env.client().await;
    // Run statements on existing connections: pipelined, leased and in a transaction.
    let mut clients = Vec::new();
    for n in 0..12 {
        let mut c = env.client().await;
        for _ in 0..4 {
            c.query_drop(format!("SELECT v FROM t WHERE id = {two}"))
                .await
                .unwrap();
        }
        if n % 3 == 0 {
            c.query_drop("BEGIN").await.unwrap();
            c.query_drop(format!(
                "INSERT INTO t VALUES ({}, 0)",
                two + 1000 * (n + 1)
            ))
            .await
            .unwrap();
        }
        clients.push(c);
    }
    let frozen = env.freeze();
    let tasks: Vec<_> = clients
        .into_iter()
        .enumerate()
        .map(|(n, mut c)| {
            let sql = match n % 3 {
                0 => format!("UPDATE t SET v = 1 WHERE id = {two}"),
                1 => format!("SELECT v FROM t WHERE id = {two}"),
                _ => "SELECT v FROM t".to_string(),
            };
            tokio::spawn(async move {
                let code = error_code(&mut c, sql).await;
                (c, code)
            })
        })
        .collect();
    env.assert_healthy_shard_serves(&mut healthy).await;
    let mut clients = Vec::new();
    for t in tasks {
        let (c, code) = t.await.unwrap();
        assert!([2013, 1213, 1429].contains(&code.unwrap()), "{code:?}");
        clients.push(c);
    }
    // The shard is now marked down, so statements fail immediately and say why.
    for c in &mut clients {
        let sql = format!("SELECT v FROM t WHERE id = {two}");
        let (code, text) = within_deadline(&sql, crate::harness::cluster::error_of(c, &sql)).await;
        assert!([1429, 1213].contains(&code), "{code}: {text}");
        assert!(text.contains("s2 is down"), "{text}");
    }
    let shards: Vec<mysql_async::Row> = healthy.query("SHOW SHARDS").await.unwrap();
    let state: String = shards[1].get("State").unwrap();
    assert!(state.starts_with("down"), "{state}");
    env.assert_healthy_shard_serves(&mut healthy).await;
    drop(frozen);
    env.until_recovered().await;
    for mut c in clients {
        let code = error_code(
            &mut c,
            format!("SELECT v FROM t WHERE id IN ({one}, {two})"),
        )
        .await;
        assert_eq!(code, None, "the session is still usable");
    }
    env.until_pools_idle().await;
    env.stop();
}

/// Short timeouts for every wait, with health checks that never mark the shard down, so that each timeout is
/// tested alone.
const LIMITS: &str = "down_after_ms = 600000\nconnect_timeout_ms = 1500\n\
                      commit_timeout_ms = 1500\ninternal_statement_timeout_ms = 1500";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_wait_for_a_frozen_shard_has_a_timeout() {
    let env = Fixture::new("limits", LIMITS).await;
    let [one, two] = env.keys;
    let update = |id| format!("UPDATE t SET v = 7 WHERE id = {id}");
    let mut healthy = env.client().await;

    // A single-shard COMMIT has an unknown outcome.
    let mut c = env.client().await;
    c.query_drop("BEGIN").await.unwrap();
    c.query_drop(update(two)).await.unwrap();
    let frozen = env.freeze();
    assert_eq!(error_code(&mut c, "COMMIT".to_string()).await, Some(1180));
    drop(frozen);
    env.until_recovered().await;

    // A two-shard COMMIT fails its pre-commit check and rolls back, releasing the healthy shard's locks.
    c.query_drop("BEGIN").await.unwrap();
    c.query_drop(update(one)).await.unwrap();
    c.query_drop(update(two)).await.unwrap();
    let frozen = env.freeze();
    assert_eq!(error_code(&mut c, "COMMIT".to_string()).await, Some(1213));
    env.assert_healthy_shard_serves(&mut healthy).await;
    drop(frozen);
    env.until_recovered().await;

    // ROLLBACK succeeds and releases the healthy shard's locks.
    c.query_drop("BEGIN").await.unwrap();
    c.query_drop(update(one)).await.unwrap();
    c.query_drop(update(two)).await.unwrap();
    let frozen = env.freeze();
    assert_eq!(error_code(&mut c, "ROLLBACK".to_string()).await, None);
    env.assert_healthy_shard_serves(&mut healthy).await;
    drop(frozen);
    env.until_recovered().await;

    // New connections: the port accepts them, but the server sends no greeting.
    let frozen = env.freeze();
    let mut clients = Vec::new();
    for _ in 0..40 {
        clients.push(env.client().await);
    }
    let mut tasks = tokio::task::JoinSet::new();
    for mut c in clients {
        tasks.spawn(async move { error_code(&mut c, update(two)).await });
    }
    while tasks.join_next().await.expect("error 1429").unwrap() != Some(1429) {}
    env.assert_healthy_shard_serves(&mut healthy).await;
    // Statements on connections that already existed have no timeout.
    drop(frozen);
    tasks.join_all().await;
    env.until_recovered().await;
    env.until_pools_idle().await;
    env.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn kill_and_disconnect_end_waits_for_a_frozen_shard() {
    // Disable the timeouts, so that a statement or COMMIT would wait forever.
    let pool = "down_after_ms = 600000\ncommit_timeout_ms = 600000\n\
                connect_timeout_ms = 1000";
    let env = Fixture::new("let-go", pool).await;
    let [one, two] = env.keys;
    let mut healthy = env.client().await;
    for (transaction, sql) in [
        (false, format!("SELECT v FROM t WHERE id = {two}")),
        (false, "SELECT v FROM t".to_string()),
        (
            false,
            format!("UPDATE t SET v = 3 WHERE id IN ({one}, {two})"),
        ),
        (true, format!("UPDATE t SET v = 3 WHERE id = {two}")),
        (true, "COMMIT".to_string()),
    ] {
        for kill in ["KILL QUERY", "KILL", "leave"] {
            let (port, relay) = relay_to(env.proxy.port).await;
            let mut c = env.client_via(port).await;
            c.query_drop(format!("SELECT v FROM t WHERE id IN ({one}, {two})"))
                .await
                .unwrap();
            if transaction {
                c.query_drop("BEGIN").await.unwrap();
                c.query_drop(format!("UPDATE t SET v = 2 WHERE id = {two}"))
                    .await
                    .unwrap();
            }
            let id = c.id();
            let frozen = env.freeze();
            let text = sql.clone();
            let task = tokio::spawn(async move { error_code(&mut c, text).await });
            until_executing(&mut healthy, id, &sql).await;
            if task.is_finished() {
                panic!("{sql} did not wait ({kill}): {:?}", task.await);
            }
            match kill {
                "leave" => relay.abort(),
                _ => healthy.query_drop(format!("{kill} {id}")).await.unwrap(),
            }
            let code = task.await.unwrap();
            assert!(code.is_some(), "{sql}, {kill}");
            env.assert_healthy_shard_serves(&mut healthy).await;
            eventually(&format!("{sql} has ended ({kill})"), async || {
                !is_busy(&mut healthy, id).await
            })
            .await;
            drop(frozen);
            env.until_recovered().await;
        }
    }
    env.until_pools_idle().await;
    env.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn interrupted_two_shard_commit_stays_rolled_back_after_the_shard_resumes() {
    let pool = "down_after_ms = 600000\ncommit_timeout_ms = 600000\n\
                connect_timeout_ms = 1000";
    let env = Fixture::new("two-shards", pool).await;
    let mut healthy = env.client().await;
    for kill in ["KILL QUERY", "KILL", "leave"] {
        let (port, relay) = relay_to(env.proxy.port).await;
        let mut c = env.client_via(port).await;
        c.query_drop("BEGIN").await.unwrap();
        for key in env.keys {
            c.query_drop(format!("UPDATE t SET v = -100 WHERE id = {key}"))
                .await
                .unwrap();
        }
        let id = c.id();
        let frozen = env.freeze();
        let task = tokio::spawn(async move { error_code(&mut c, "COMMIT".to_string()).await });
        until_executing(&mut healthy, id, "COMMIT").await;
        assert!(!task.is_finished(), "{kill}");
        match kill {
            "leave" => relay.abort(),
            _ => healthy.query_drop(format!("{kill} {id}")).await.unwrap(),
        }
        assert!(task.await.unwrap().is_some(), "{kill}");
        // This waits for the transaction's row lock on the healthy shard.
        let update = format!("UPDATE t SET v = v WHERE id = {}", env.keys[0]);
        assert_eq!(error_code(&mut healthy, update).await, None, "{kill}");
        drop(frozen);
        env.until_recovered().await;
        let values: Vec<i32> = healthy.query("SELECT v FROM t").await.unwrap();
        assert!(
            values[0] > 0 && values[0] == values[1],
            "{kill}: {values:?}"
        );
    }
    env.until_pools_idle().await;
    env.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn gather_ends_when_a_shard_freezes_midway() {
    let pool = "down_after_ms = 6000\nconnect_timeout_ms = 1000";
    let env = Fixture::new("frozen-copies", pool).await;
    let mut c = env.client().await;
    let mut healthy = env.client().await;
    let create = "CREATE TABLE e (id INT PRIMARY KEY, v ENUM('?', 'a')) SHARD BY SINGLE ON s2";
    let mut writer = env.client().await;
    // Otherwise the statement would first wait for row estimates, on another connection.
    let plan = "SET shardwright_query_plan = gather";
    run(&mut writer, &[create, plan, "BEGIN", "UPDATE t SET v = -7"]).await;
    let kill = format!("KILL QUERY {}", writer.id());
    let mut shard = connect(servers_of(&env.cluster, 2)[1].port).await;
    // A locking read runs on the transaction's own connections, whichever plan is chosen.
    let gather = "SELECT t.id FROM t JOIN e ON e.id = t.v FOR UPDATE".to_string();
    run(&mut shard, &["LOCK TABLES f.e WRITE"]).await;
    let killed = tokio::spawn(async move { error_code(&mut writer, gather).await });
    poll_number(&mut shard, WAITING, |n| n > 0).await;
    // This looks up what the ENUM's '?' stands for, on a connection outside the pools.
    let lookup = "SELECT e.v FROM t JOIN e ON e.id = t.v";
    let lookup_task = tokio::spawn(async move { error_code(&mut c, lookup.to_string()).await });
    poll_number(&mut shard, WAITING, |n| n > 1).await;
    let frozen = env.freeze();
    run(&mut healthy, &[&kill]).await;
    // The shard does not stop the statement within the grace period, so its connection and transaction are
    // dropped.
    assert_eq!(killed.await.unwrap(), Some(1213));
    assert!(lookup_task.await.unwrap().is_some());
    drop(frozen);
    run(&mut shard, &["UNLOCK TABLES"]).await;
    env.until_recovered().await;
    let values: Vec<i32> = healthy.query("SELECT v FROM t").await.unwrap();
    assert_eq!(values, [1, 1]);
    run(&mut healthy, &[lookup]).await;
    env.until_pools_idle().await;
    env.stop();
}

/// Returns true if session `id` is running a statement.
async fn is_busy(c: &mut Conn, id: u32) -> bool {
    let list: Vec<mysql_async::Row> = c.query("SHOW PROCESSLIST").await.unwrap();
    let session = list.iter().find(|r| r.get::<u32, _>("Id") == Some(id));
    let statement = session.map(|r| r.get::<Option<String>, _>("Info").flatten());
    statement.flatten().is_some()
}
