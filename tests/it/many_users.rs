//! More users with different rights than there are connections: they share what they can, and no rights.

use crate::cluster::{Cluster, connect, connect_as, error_of};
use crate::pipelines::counter;
use crate::wait::DEADLINE;
use mysql_async::Conn;
use mysql_async::prelude::Queryable;
use std::time::{Duration, Instant};

const USERS: u32 = 8;
/// One worker with fewer connections than there are users.
const SMALL_POOL: [&str; 4] = ["--workers", "1", "--connections", "4"];
const PIPELINED: &str = "shardwright_statements_total{path=\"pipelined\"}";

/// A session of each user, who may read `everybodys` and do everything in a database of their own.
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

/// Connections go from account to account: each write has its own user's rights, database and settings, and
/// few streams carry them all.
pub async fn writes_take_turns(sessions: &mut [Conn], shard: &mut Conn) {
    let connections = async |shard: &mut Conn| {
        let status = shard.query_first("SHOW GLOBAL STATUS LIKE 'Connections'");
        let (_, count): (String, u32) = status.await.unwrap().unwrap();
        count
    };
    for (n, c) in sessions.iter_mut().enumerate().step_by(2) {
        let set = format!("SET time_zone = '+0{}:00'", n + 1);
        c.query_drop(set).await.unwrap();
    }
    let (before, rounds) = (connections(shard).await, 40);
    for _ in 0..rounds {
        for c in sessions.iter_mut() {
            let add =
                "UPDATE t SET v = v + 1 + IF(@@time_zone = 'SYSTEM', 0, HOUR(FROM_UNIXTIME(0)))";
            c.query_drop(add).await.unwrap();
        }
    }
    // A stream for each login would be four in every round at least.
    let opened = connections(shard).await - before;
    assert!(opened < rounds * 2, "{opened} connections were opened");
    for (n, c) in (0..).zip(sessions) {
        let v: Option<u32> = c.query_first("SELECT v FROM t").await.unwrap();
        let step = if n % 2 == 0 { n + 2 } else { 1 };
        assert_eq!(v, Some(rounds * step), "u{n}");
    }
}

#[tokio::test]
async fn users_with_different_rights_share_pipelines_and_streams() {
    let cluster = Cluster::start("many-users", 1, &SMALL_POOL);
    let mut root = connect(cluster.port).await;
    let mut shard = connect(cluster.shard_port).await;
    let mut sessions = users(&mut root, cluster.port).await;
    writes_take_turns(&mut sessions, &mut shard).await;

    // The server's log says on which connections the reads ran, and as whom.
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
    let rights = format!(
        "SELECT CONCAT(Db, ' ', Select_priv, Insert_priv, Update_priv, Delete_priv, Execute_priv) \
         FROM mysql.db WHERE User = '{account}'"
    );
    let rights: Vec<String> = shard.query(rights).await.unwrap();
    assert_eq!(rights, ["everybodys YNNNN"]);

    // What needs the session's own database or rights still has them.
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

/// Logins over a stream that is there, and new streams.
async fn logins(shard: &mut Conn) -> u64 {
    let sql = "SELECT CAST(SUM(VARIABLE_VALUE) AS UNSIGNED) FROM information_schema.GLOBAL_STATUS \
               WHERE VARIABLE_NAME IN ('COM_ADMIN_COMMANDS', 'CONNECTIONS')";
    shard.query_first(sql).await.unwrap().unwrap()
}

/// When each statement of a session was sent, and when it was answered.
type Times = Vec<(Instant, Instant)>;

/// Logins that a pool allows itself for the time that the statements of one account took: where it was away
/// too long to count as busy, and where one of them has sat out as long as any does.
fn logins_by_time(mut times: Times) -> usize {
    const BUSY: Duration = Duration::from_millis(20);
    const TURN: Duration = Duration::from_millis(50);
    times.sort_by_key(|(_, answered)| *answered);
    let away = times.windows(2).filter(|t| t[1].1 - t[0].1 >= BUSY);
    let sat_out = times
        .iter()
        .filter(|(sent, answered)| *answered - *sent >= TURN);
    // Another account logs in on its connection meanwhile.
    2 * away.count() + sat_out.count()
}

/// All sessions, which are those of `accounts` in turn, write at once and without a pause. Gives the logins
/// for each hundred statements, but for those that a slow machine explains.
async fn logins_percent(sessions: &mut Vec<Conn>, accounts: usize, shard: &mut Conn) -> usize {
    const EACH: usize = 400;
    let before = logins(shard).await;
    let write = |mut c: Conn| async move {
        let mut times = Times::new();
        for _ in 0..EACH {
            let sent = Instant::now();
            // No row changes: the disk has no say in how long it takes.
            c.query_drop("UPDATE t SET v = 1 WHERE id = 0")
                .await
                .unwrap();
            times.push((sent, Instant::now()));
        }
        (c, times)
    };
    let writers: Vec<_> = sessions.drain(..).map(write).map(tokio::spawn).collect();
    let mut of_accounts = vec![Times::new(); accounts];
    for (n, writer) in writers.into_iter().enumerate() {
        let (c, times) = writer.await.unwrap();
        sessions.push(c);
        of_accounts[n % accounts].extend(times);
    }
    let all = (logins(shard).await - before) as usize;
    let explained: usize = of_accounts.into_iter().map(logins_by_time).sum();
    all.saturating_sub(explained) * 100 / (EACH * sessions.len())
}

#[tokio::test]
async fn busy_writers_keep_their_connections() {
    let cluster = Cluster::start("busy-writers", 1, &["--workers", "1", "--connections", "8"]);
    let mut root = connect(cluster.port).await;
    let mut shard = connect(cluster.shard_port).await;
    let mut sessions = users(&mut root, cluster.port).await;
    // Pipelines take half of the pool, and are not used again.
    for c in &mut sessions {
        for _ in 0..3 {
            c.query_drop("SELECT v FROM t WHERE id = 7").await.unwrap();
        }
    }
    tokio::time::sleep(Duration::from_millis(1100)).await;
    let as_many = logins_percent(&mut sessions, USERS as usize, &mut shard).await;
    assert!(as_many < 10, "{as_many} of 100 statements logged in");

    // Many sessions of few accounts wait for a connection of their own.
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
