//! More users with different privileges than the pool has connections: users share connections, but never
//! privileges.

use crate::harness::cluster::{Cluster, connect, connect_as, error_of};
use crate::harness::wait::DEADLINE;
use crate::session::pipelines::counter;
use mysql_async::Conn;
use mysql_async::prelude::Queryable;
use std::time::{Duration, Instant};

const USERS: u32 = 8;
/// One worker with fewer connections than there are users.
const SMALL_POOL: [&str; 4] = ["--workers", "1", "--connections", "4"];
const PIPELINED: &str = "shardwright_statements_total{path=\"pipelined\"}";

/// Creates the users and returns one session for each. A user can read `everybodys` and has all privileges on
/// a database of their own.
pub async fn users(root: &mut Conn, port: u16) -> Vec<Conn> {
    let all = "CREATE DATABASE everybodys; CREATE TABLE everybodys.t (id INT PRIMARY KEY); \
               INSERT INTO everybodys.t VALUES (7)";
    root.query_drop(all).await.unwrap();
    for n in 0..USERS {
        let own = format!(
            "CREATE DATABASE own{n}; CREATE TABLE own{n}.t (id INT PRIMARY KEY, v INT); \
             INSERT INTO own{n}.t VALUES (7, 0); CREATE USER u{n} IDENTIFIED BY 'p'; \
             GRANT SELECT ON everybodys.* TO u{n}; GRANT ALL ON own{n}.* TO u{n}"
        );
        root.query_drop(own).await.unwrap();
    }
    let mut sessions = Vec::new();
    for n in 0..USERS {
        let mut c = connect_as(port, &format!("u{n}"), "p").await;
        c.query_drop(format!("USE own{n}")).await.unwrap();
        sessions.push(c);
    }
    sessions
}

/// Checks that connections are reused across accounts: each write runs with its own user's privileges,
/// database and settings, and few TCP connections carry all of them.
pub async fn check_connection_reuse(sessions: &mut [Conn], shard: &mut Conn) {
    let connections = async |shard: &mut Conn| {
        let status = shard.query_first("SHOW GLOBAL STATUS LIKE 'Connections'");
        let (_, count): (String, u32) = status.await.unwrap().unwrap();
        count
    };
    for (n, c) in sessions.iter_mut().enumerate().step_by(2) {
        let set = format!("SET time_zone = '+0{}:00'", n + 1);
        c.query_drop(set).await.unwrap();
    }
    let before = connections(shard).await;
    let rounds = 40;
    for _ in 0..rounds {
        for c in sessions.iter_mut() {
            let add =
                "UPDATE t SET v = v + 1 + IF(@@time_zone = 'SYSTEM', 0, HOUR(FROM_UNIXTIME(0)))";
            c.query_drop(add).await.unwrap();
        }
    }
    // A new TCP connection for each login would mean at least four per round.
    let opened = connections(shard).await - before;
    assert!(opened < rounds * 2, "{opened} connections were opened");
    for (n, c) in (0..).zip(sessions) {
        let v: Option<u32> = c.query_first("SELECT v FROM t").await.unwrap();
        let step = if n % 2 == 0 { n + 2 } else { 1 };
        assert_eq!(v, Some(rounds * step), "u{n}");
    }
}

#[tokio::test]
async fn users_with_different_privileges_share_pipelines_and_connections() {
    let cluster = Cluster::start("many-users", 1, &SMALL_POOL);
    let mut root = connect(cluster.port).await;
    let mut shard = connect(cluster.shard_port).await;
    let mut sessions = users(&mut root, cluster.port).await;
    check_connection_reuse(&mut sessions, &mut shard).await;

    // The server's general log shows which connections and accounts ran the reads.
    let log = "SET GLOBAL log_output = 'TABLE', general_log = ON";
    shard.query_drop(log).await.unwrap();
    let read = "SELECT id FROM everybodys.t WHERE id = 7";
    let ran_as =
        format!("SELECT DISTINCT user_host FROM mysql.general_log WHERE argument = '{read}'");
    let until = Instant::now() + DEADLINE;
    let account = loop {
        let clear = "TRUNCATE mysql.general_log";
        shard.query_drop(clear).await.unwrap();
        let before = counter(cluster.admin, PIPELINED).await;
        for c in &mut sessions {
            assert_eq!(c.query_first(read).await.unwrap(), Some(7));
        }
        let pipelined = counter(cluster.admin, PIPELINED).await - before;
        let accounts: Vec<String> = shard.query(&ran_as).await.unwrap();
        match &accounts[..] {
            [one] if pipelined == u64::from(USERS) => {
                break one.split('[').next().unwrap().to_string();
            }
            _ => assert!(
                Instant::now() < until,
                "{pipelined} pipelined: {accounts:?}"
            ),
        }
    };
    let privileges = format!(
        "SELECT CONCAT(Db, ' ', Select_priv, Insert_priv, Update_priv, Delete_priv, Execute_priv) \
         FROM mysql.db WHERE User = '{account}'"
    );
    let privileges: Vec<String> = shard.query(privileges).await.unwrap();
    assert_eq!(privileges, ["everybodys YNNNN"]);

    // Statements that need the session's own database or privileges still get them.
    let both = "SELECT e.id, DATABASE() FROM everybodys.t e JOIN t USING (id)";
    let named = "SELECT id, DATABASE() FROM everybodys.t WHERE id = 7";
    for sql in [both, named].repeat(5) {
        let row = sessions[0].query_first(sql).await.unwrap();
        assert_eq!(row, Some((7, "own0".to_string())), "{sql}");
    }
    let revoke = "REVOKE SELECT ON everybodys.* FROM u0";
    root.query_drop(revoke).await.unwrap();
    assert_eq!(error_of(&mut sessions[0], read).await.0, 1142);
    assert_eq!(sessions[1].query_first(read).await.unwrap(), Some(7));
    drop((root, sessions));
    cluster.stop();
}

/// Returns the shard's login count: logins on existing connections plus new connections.
async fn logins(shard: &mut Conn) -> u64 {
    let sql = "SELECT CAST(SUM(VARIABLE_VALUE) AS UNSIGNED) FROM information_schema.GLOBAL_STATUS \
               WHERE VARIABLE_NAME IN ('COM_ADMIN_COMMANDS', 'CONNECTIONS')";
    shard.query_first(sql).await.unwrap().unwrap()
}

/// The start and end time of each statement of a session.
type Times = Vec<(Instant, Instant)>;

/// Returns the number of logins that the pool may make because of one account's statement timings: when the
/// account paused for too long to count as busy, and when a statement waited for the maximum time.
fn logins_explained_by_timing(mut times: Times) -> usize {
    const BUSY: Duration = Duration::from_millis(20);
    const WAIT_MAX: Duration = Duration::from_millis(50);
    times.sort_by_key(|(_, finished)| *finished);
    let pauses = times.windows(2).filter(|t| t[1].1 - t[0].1 >= BUSY);
    let long_waits = times
        .iter()
        .filter(|(sent, finished)| *finished - *sent >= WAIT_MAX);
    // During a pause, another account logs in on this account's connection.
    2 * pauses.count() + long_waits.count()
}

/// Makes all sessions write concurrently without pausing. The sessions belong to `accounts` accounts in
/// round-robin order. Returns the logins per 100 statements, excluding those that a slow machine explains.
async fn logins_percent(sessions: &mut Vec<Conn>, accounts: usize, shard: &mut Conn) -> usize {
    const EACH: usize = 400;
    let before = logins(shard).await;
    let write = |mut c: Conn| async move {
        let mut times = Times::new();
        for _ in 0..EACH {
            let sent = Instant::now();
            // No row changes, so disk speed does not affect the duration.
            c.query_drop("UPDATE t SET v = 1 WHERE id = 0")
                .await
                .unwrap();
            times.push((sent, Instant::now()));
        }
        (c, times)
    };
    let writers: Vec<_> = sessions.drain(..).map(write).map(tokio::spawn).collect();
    let mut by_account = vec![Times::new(); accounts];
    for (n, writer) in writers.into_iter().enumerate() {
        let (c, times) = writer.await.unwrap();
        sessions.push(c);
        by_account[n % accounts].extend(times);
    }
    let all = (logins(shard).await - before) as usize;
    let explained: usize = by_account.into_iter().map(logins_explained_by_timing).sum();
    all.saturating_sub(explained) * 100 / (EACH * sessions.len())
}

#[tokio::test]
async fn busy_writers_keep_their_connections() {
    let cluster = Cluster::start("busy-writers", 1, &["--workers", "1", "--connections", "8"]);
    let mut root = connect(cluster.port).await;
    let mut shard = connect(cluster.shard_port).await;
    let mut sessions = users(&mut root, cluster.port).await;
    // Let pipelines take half of the pool; they are not used again.
    for c in &mut sessions {
        for _ in 0..3 {
            c.query_drop("SELECT v FROM t WHERE id = 7").await.unwrap();
        }
    }
    tokio::time::sleep(Duration::from_millis(1100)).await;
    let as_many = logins_percent(&mut sessions, USERS as usize, &mut shard).await;
    assert!(as_many < 10, "{as_many} of 100 statements logged in");

    // When many sessions share few accounts, they wait for a connection of their own account.
    let mut few = Vec::new();
    for n in (0..3).cycle().take(18) {
        let mut c = connect_as(cluster.port, &format!("u{n}"), "p").await;
        c.query_drop(format!("USE own{n}")).await.unwrap();
        few.push(c);
    }
    let of_few = logins_percent(&mut few, 3, &mut shard).await;
    assert!(of_few < 20, "{of_few} of 100 statements logged in");
    drop((root, sessions, few));
    cluster.stop();
}
