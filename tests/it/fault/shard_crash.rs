//! Shard crashes under load, and silent clients: acknowledged writes survive, nothing is partially applied,
//! and other sessions are unaffected.

use crate::client_protocol::malformed_packets::Raw;
use crate::harness::cluster::{Cluster, connect, xa_cluster};
use crate::harness::configured::{ProxyProcess, servers_of};
use crate::harness::wait::{DEADLINE, eventually, within_deadline};
use mysql_async::Conn;
use mysql_async::prelude::Queryable;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// A shard's server process, which a test can kill and restart.
pub struct ShardProcess {
    pub pid: i32,
    command: Vec<String>,
}

impl ShardProcess {
    pub fn of(cluster: &Cluster, shard: &str) -> ShardProcess {
        let path = cluster.dir.join(format!("shards/{shard}/pid"));
        let pid: i32 = std::fs::read_to_string(path)
            .unwrap()
            .trim()
            .parse()
            .unwrap();
        let line = std::fs::read(format!("/proc/{pid}/cmdline")).unwrap();
        let words = line.split(|b| *b == 0).filter(|w| !w.is_empty());
        let command = words
            .map(|w| String::from_utf8(w.to_vec()).unwrap())
            .collect();
        ShardProcess { pid, command }
    }

    fn kill(&self) {
        let done = Command::new("kill")
            .args(["-9", &self.pid.to_string()])
            .status()
            .unwrap();
        assert!(done.success());
        self.wait_for_exit();
    }

    /// Adds command-line options that apply from the next start.
    pub fn with(mut self, options: &[&str]) -> ShardProcess {
        self.command.extend(options.iter().map(|o| o.to_string()));
        self
    }

    /// Kills and restarts the server. The quickstart stops it at the end of the test.
    pub fn kill_and_start(&self) {
        self.kill();
        self.restart();
    }

    /// Restarts a server that has died, and waits until it accepts connections.
    #[allow(clippy::zombie_processes)]
    pub fn restart(&self) {
        let port = self.command.iter().find_map(|w| w.strip_prefix("--port="));
        let address = format!("127.0.0.1:{}", port.unwrap());
        let mut child = self.spawn();
        let until = Instant::now() + DEADLINE;
        while std::net::TcpStream::connect(&address).is_err() {
            if child.try_wait().unwrap().is_some() {
                child = self.spawn();
            }
            assert!(Instant::now() < until, "the shard did not restart");
            std::thread::sleep(Duration::from_millis(20));
        }
    }

    /// Returns false once the process has exited or is a zombie, so that its files are released.
    pub fn is_alive(&self) -> bool {
        let stat = std::fs::read_to_string(format!("/proc/{}/stat", self.pid));
        let stat = stat.unwrap_or_default();
        let state = stat.rsplit(") ").next().and_then(|s| s.chars().next());
        !matches!(state, None | Some('Z'))
    }

    fn wait_for_exit(&self) {
        let until = Instant::now() + DEADLINE;
        while self.is_alive() {
            assert!(Instant::now() < until, "the shard did not exit");
            std::thread::sleep(Duration::from_millis(10));
        }
    }

    pub fn spawn(&self) -> std::process::Child {
        Command::new(&self.command[0])
            .args(&self.command[1..])
            .env("PATH", "/usr/sbin:/usr/bin:/sbin:/bin")
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .unwrap()
    }

    /// Restarts the server and waits until the proxy reaches it. The quickstart stops it later.
    #[allow(clippy::zombie_processes)]
    async fn start(&self, c: &mut Conn, table: &str) {
        let mut child = self.spawn();
        let until = Instant::now() + DEADLINE;
        while let Err(e) = c.query_drop(format!("SELECT * FROM {table}")).await {
            if child.try_wait().unwrap().is_some() {
                child = self.spawn();
            }
            assert!(Instant::now() < until, "the shard did not restart: {e}");
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }
}

const TABLE: &str = "CREATE TABLE t (id INT PRIMARY KEY, v INT) SHARD BY HASH (id)";

/// Finds a key on each shard with EXPLAIN SHARD.
async fn keys(c: &mut Conn) -> [u32; 2] {
    let mut out = [0, 0];
    for id in 1..100 {
        let sql = format!("EXPLAIN SHARD SELECT * FROM t WHERE id = {id}");
        let lines: Vec<(String, String)> = c.query(sql).await.unwrap();
        let shard = lines.iter().find(|(k, _)| k == "shards").unwrap();
        out[if shard.1 == "s1" { 0 } else { 1 }] = id;
    }
    out
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn shard_crash_fails_open_results_and_transactions() {
    let cluster = Cluster::start("dies", 2, &[]);
    let mut c = connect(cluster.port).await;
    c.query_drop("CREATE DATABASE f").await.unwrap();
    c.query_drop("USE f").await.unwrap();
    c.query_drop(TABLE).await.unwrap();
    let [one, two] = keys(&mut c).await;
    let sql = format!("INSERT INTO t VALUES ({one}, 0), ({two}, 0)");
    c.query_drop(sql).await.unwrap();

    // A crash in the middle of a result set must give an error, never a truncated result.
    let mut reader = connect(cluster.port).await;
    reader.query_drop("USE f").await.unwrap();
    let victim = ShardProcess::of(&cluster, "s1");
    // Reads gigabytes from the database's default shard, s1.
    let sql = "CREATE TABLE big (id INT PRIMARY KEY, v LONGTEXT)";
    reader.query_drop(sql).await.unwrap();
    for id in 0..40 {
        let sql = format!("INSERT INTO big VALUES ({id}, REPEAT('x', 100000))");
        reader.query_drop(sql).await.unwrap();
    }
    let sql = "SELECT a.v FROM big a, big b, big c";
    let mut rows = reader.query_iter(sql).await.unwrap();
    assert!(rows.next().await.unwrap().is_some());
    // A distributed transaction is also open during the crash.
    let mut writer = connect(cluster.port).await;
    writer.query_drop("USE f").await.unwrap();
    writer.query_drop("BEGIN").await.unwrap();
    writer
        .query_drop(format!("UPDATE t SET v = 1 WHERE id IN ({one}, {two})"))
        .await
        .unwrap();
    victim.kill();
    let mut end = Ok(());
    while end.is_ok() {
        match rows.next().await {
            Ok(Some(_)) => {}
            Ok(None) => panic!("the result from a crashed shard ended without an error"),
            Err(e) => end = Err(e),
        }
    }
    let committed = writer.query_drop("COMMIT").await;
    assert!(
        committed.is_err(),
        "COMMIT succeeded without one of its branches"
    );
    drop(rows);
    drop((reader, writer));
    // The other shard keeps serving, and nothing waits for the crashed one.
    let v: Option<u32> = c
        .query_first(format!("SELECT v FROM t WHERE id = {two}"))
        .await
        .unwrap();
    assert_eq!(v, Some(0), "the transaction was partially committed");
    let read = c.query_drop(format!("SELECT v FROM t WHERE id = {one}"));
    assert!(
        within_deadline("a read of the dead shard", read)
            .await
            .is_err()
    );
    victim.start(&mut c, "t").await;
    let v: Vec<u32> = c.query("SELECT v FROM t").await.unwrap();
    assert_eq!(v, [0, 0]);
    drop(c);
    cluster.stop();
}

/// Inserts rows until `stop` is set, and records the acknowledged ids in `done`.
async fn insert(port: u16, from: u32, stop: Arc<AtomicBool>, done: Arc<Mutex<Vec<u32>>>) {
    let mut c = connect(port).await;
    c.query_drop("USE f").await.unwrap();
    for id in from.. {
        if stop.load(Ordering::Relaxed) {
            return;
        }
        match c.exec_drop("INSERT INTO t VALUES (?, ?)", (id, id)).await {
            Ok(()) => done.lock().unwrap().push(id),
            Err(mysql_async::Error::Server(_)) => {}
            Err(e) => panic!("the client connection failed: {e}"),
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn acknowledged_writes_survive_a_shard_crash() {
    let cluster = Cluster::start("acked", 2, &[]);
    let mut c = connect(cluster.port).await;
    c.query_drop("CREATE DATABASE f").await.unwrap();
    c.query_drop("USE f").await.unwrap();
    c.query_drop(TABLE).await.unwrap();
    let stop = Arc::new(AtomicBool::new(false));
    let done = Arc::new(Mutex::new(Vec::new()));
    let tasks: Vec<_> = (0..4)
        .map(|n| {
            tokio::spawn(insert(
                cluster.port,
                n * 1_000_000,
                stop.clone(),
                done.clone(),
            ))
        })
        .collect();
    let more_inserts = async || {
        let count = || done.lock().unwrap().len();
        let before = count();
        eventually("more inserts are acknowledged", async || {
            count() > before + 200
        })
        .await;
    };
    for shard in ["s1", "s2"] {
        more_inserts().await;
        let victim = ShardProcess::of(&cluster, shard);
        victim.kill();
        tokio::time::sleep(Duration::from_millis(300)).await;
        victim.start(&mut c, "t").await;
    }
    more_inserts().await;
    stop.store(true, Ordering::Relaxed);
    for t in tasks {
        t.await.unwrap();
    }
    let stored: std::collections::HashSet<u32> = c
        .query("SELECT id FROM t")
        .await
        .unwrap()
        .into_iter()
        .collect();
    let acknowledged = done.lock().unwrap().clone();
    assert!(acknowledged.len() > 100, "{}", acknowledged.len());
    let lost: Vec<_> = acknowledged
        .iter()
        .filter(|id| !stored.contains(id))
        .collect();
    assert!(
        lost.is_empty(),
        "{} of {} lost",
        lost.len(),
        acknowledged.len()
    );
    drop(c);
    cluster.stop();
}

#[test]
fn silent_client_is_disconnected_after_the_handshake_timeout() {
    let timeout = [("SHARDWRIGHT_PROXY__HANDSHAKE_TIMEOUT_MS", "500")];
    let own = ProxyProcess::start_with_env(
        "silent",
        &servers_of(xa_cluster(), 1),
        &crate::security::logins::users(),
        &timeout,
    );
    let mut raw = Raw::connect(own.port);
    assert!(raw.read().is_some(), "expected the server greeting");
    // An error packet is optional, but the connection must close.
    while raw.read().is_some() {}
}
