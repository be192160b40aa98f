//! Whatever one client sends, its worker serves others, the probes respond, and memory stays below 1 GiB.

use super::overload::{CAPABILITIES, PASSWORD, execute_long, log_in, send_long_data, users};
use crate::harness::cluster::{connect_as, xa_cluster};
use crate::harness::configured::{ProxyProcess, servers_of};
use crate::harness::wait::DEADLINE;
use crate::operation::admin_api::get;
use crate::security::logins;
use mysql_async::Conn;
use mysql_async::prelude::Queryable;
use std::cell::Cell;
use std::time::{Duration, Instant};
use wire::reply::ErrPacket;

/// A proxy with one worker, and a client that watches it.
struct Bystander {
    proxy: ProxyProcess,
    conn: Conn,
}

impl Bystander {
    /// Also returns a connection for the abuse, whose database has the sharded table `t`.
    async fn start(database: &str) -> (Self, Conn) {
        let users = users() + &logins::users();
        let settings = [("SHARDWRIGHT_PROXY__WORKERS", "1")];
        let proxy =
            ProxyProcess::start_with_env(database, &servers_of(xa_cluster(), 2), &users, &settings);
        let mut abuser = connect_as(proxy.port, "app", PASSWORD).await;
        let create = format!("CREATE DATABASE {database}; USE {database}");
        abuser.query_drop(create).await.unwrap();
        for statement in [
            "CREATE TABLE t (id INT PRIMARY KEY, v INT) SHARD BY HASH (id)",
            "INSERT INTO t VALUES (1, 1)",
            "INSERT INTO t VALUES (2, 2)",
        ] {
            abuser.query_drop(statement).await.unwrap();
        }
        let conn = connect_as(proxy.port, "app", PASSWORD).await;
        (Self { proxy, conn }, abuser)
    }

    /// Checks the proxy during and after `abuse`.
    async fn beside<T>(&mut self, what: &str, abuse: impl Future<Output = T>) -> T {
        let is_done = Cell::new(false);
        let abuse = async {
            let result = abuse.await;
            is_done.set(true);
            result
        };
        let watch = async {
            let mut longest = Duration::ZERO;
            while !is_done.get() {
                tokio::time::sleep(Duration::from_millis(100)).await;
                longest = longest.max(self.check(what).await);
            }
            longest
        };
        let (result, longest) = tokio::join!(abuse, watch);
        let peak = self.peak_mib();
        println!("{what}: another client waited up to {longest:?}; peak memory {peak} MiB");
        assert!(peak < 1024, "{what}: {peak} MiB");
        result
    }

    /// Returns how long a query took.
    async fn check(&mut self, what: &str) -> Duration {
        for probe in ["/healthz", "/readyz"] {
            let response = get(self.proxy.admin, probe);
            assert!(response.starts_with("HTTP/1.1 200"), "{what}: {response}");
        }
        let start = Instant::now();
        let query = self.conn.query_first::<u8, _>("SELECT 1");
        let one = tokio::time::timeout(DEADLINE * 3, query).await.expect(what);
        assert_eq!(one.unwrap(), Some(1), "{what}");
        start.elapsed()
    }

    fn peak_mib(&self) -> usize {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.proxy.pid())).unwrap();
        let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:"));
        let kib = peak.unwrap().trim_end_matches("kB").trim();
        kib.parse::<usize>().unwrap() >> 10
    }

    /// Runs a statement on `abuser`, and returns its error code if it fails.
    async fn error_code(&mut self, abuser: &mut Conn, statement: &str) -> Option<u16> {
        let what = &statement[..statement.len().min(60)];
        code_of(self.beside(what, abuser.query_drop(statement)).await)
    }
}

fn code_of<T>(result: mysql_async::Result<T>) -> Option<u16> {
    match result {
        Ok(_) => None,
        Err(mysql_async::Error::Server(error)) => Some(error.code),
        Err(error) => panic!("{error}"),
    }
}

fn list(item: &str, count: usize) -> String {
    vec![item; count].join(",")
}

#[tokio::test]
async fn costly_statements_are_refused() {
    let (mut bystander, mut c) = Bystander::start("costly_statements").await;
    for statement in [
        format!("SELECT v FROM t WHERE id IN ({})", list("1", 600_000)),
        format!("SELECT 1 FROM {}", list("t", 15_000)),
    ] {
        assert_eq!(bystander.error_code(&mut c, &statement).await, Some(3170));
    }
    // The unknown database spares the servers; privileges are derived all the same.
    let union = "SELECT v FROM t UNION ".repeat(20_000) + "SELECT v FROM missing.t";
    assert_eq!(bystander.error_code(&mut c, &union).await, Some(1146));
    for statement in [
        format!(
            "DELETE FROM t WHERE {}1{}",
            "POSITION(".repeat(30),
            ")".repeat(30)
        ),
        format!("DELETE t FROM t{}", " JOIN t".repeat(5_000)),
    ] {
        assert!(bystander.error_code(&mut c, &statement).await.is_some());
    }
}

#[tokio::test]
async fn long_lists_of_applications_work() {
    let (mut bystander, mut c) = Bystander::start("long_lists").await;
    let cases = "WHEN (t.id = 1) THEN 1 ".repeat(3_000);
    for statement in [
        format!("SELECT {} FROM t WHERE id = 1", list("t.v AS a", 2_000)),
        format!(
            "SELECT v FROM t WHERE v IN ({}) ORDER BY v",
            list("ABS(1)", 5_000)
        ),
        format!("UPDATE t SET v = CASE {cases} END WHERE id = 1"),
    ] {
        assert_eq!(bystander.error_code(&mut c, &statement).await, None);
    }
    // Only the shorter list is used for routing.
    for count in [10_000, 60_000] {
        let query = format!(
            "SELECT v FROM t WHERE id IN ({}) ORDER BY v",
            list("?", count)
        );
        let rows = c.exec::<u8, _, _>(query, Vec::from_iter(0..count));
        assert_eq!(bystander.beside("parameters", rows).await.unwrap(), [1, 2]);
    }
}

#[tokio::test]
async fn session_memory_is_limited() {
    let (mut bystander, mut c) = Bystander::start("session_memory").await;
    let comment = "x".repeat(3 << 20);
    let text = |n: usize| format!("SELECT {n} AS n /* {comment} */");
    let prepare = async {
        let first = c.prep(text(0)).await.unwrap();
        // The driver caches 32 statements.
        for n in 1..28 {
            c.prep(text(n)).await.unwrap();
        }
        assert_eq!(code_of(c.prep(text(28)).await), Some(1461));
        c.close(first).await.unwrap();
        c.prep(text(28)).await.unwrap();
    };
    bystander.beside("prepared statements", prepare).await;
    let port = bystander.proxy.port;
    let send = tokio::task::spawn_blocking(move || {
        let mut raw = log_in(port, CAPABILITIES);
        let ids = [1, 60, 60, 10].map(|mib| send_long_data(&mut raw, mib));
        assert_eq!(execute_long(&mut raw, ids[3]), Err(1041));
        assert_eq!(execute_long(&mut raw, ids[0]), Ok((1 << 20) + 1));
    });
    bystander.beside("long data", send).await.unwrap();
}

#[tokio::test]
async fn largest_statements_stay_within_memory() {
    let (mut bystander, mut c) = Bystander::start("largest_statements").await;
    let in_list =
        |item: &str, count| format!("SELECT v FROM t WHERE id IN ({})", list(item, count));
    for statement in [
        in_list("1", 4_000_000),
        in_list("(SELECT 1)", 100_000),
        format!("SELECT {} 1", "STRAIGHT_JOIN ".repeat(50_000)),
    ] {
        assert_eq!(bystander.error_code(&mut c, &statement).await, Some(3170));
    }
    let rows = Vec::from_iter((3..500_000).map(|id| format!("({id},NULL)")));
    for statement in [
        in_list("1", 490_000),
        format!("INSERT INTO t VALUES {}", rows.join(",")),
    ] {
        assert_eq!(bystander.error_code(&mut c, &statement).await, None);
    }
}

#[tokio::test]
async fn long_patterns_and_passwords_are_refused() {
    let (mut bystander, mut c) = Bystander::start("long_patterns").await;
    // With few wildcards, so that a failure of this test does not crash the shared servers.
    let long = "x".repeat(65_000);
    for statement in [
        format!("SHOW VARIABLES LIKE '{long}'"),
        format!("SHOW TABLES LIKE '{long}'"),
        "SHOW TABLES LIKE '%%%%%%#'".to_string(),
        format!("DESCRIBE t `{long}`"),
        format!("PREPARE s FROM 'SHOW STATUS LIKE ''{long}'' '"),
        format!("CREATE PROCEDURE p() BEGIN SHOW STATUS LIKE '{long}'; END"),
    ] {
        assert_eq!(bystander.error_code(&mut c, &statement).await, Some(1210));
    }
    let query = format!("EXPLAIN SELECT '{long}' LIKE '{long}'");
    assert_eq!(bystander.error_code(&mut c, &query).await, None);
    let port = bystander.proxy.port;
    let mut raw = log_in(port, CAPABILITIES);
    raw.send(0, format!("\x04t\0{long}").as_bytes());
    assert_eq!(ErrPacket::decode(&raw.read().unwrap()).unwrap().code, 1210);

    let create = format!("CREATE USER wordy IDENTIFIED BY '{long}'");
    assert_eq!(bystander.error_code(&mut c, &create).await, Some(1819));
    let login = logins::log_in(port, "sha2", &long, true);
    assert_eq!(bystander.beside("login", login).await, Err(1045));
}
