//! Test clusters: a shared one in the production shape, one for mode `xa`, and a plain server.

use crate::harness::ports::{free_block, free_port};
use crate::harness::temp_dir::{TestDir, run_dir};
use crate::harness::wait::DEADLINE;
use mysql_async::prelude::Queryable;
use mysql_async::{Conn, OptsBuilder};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io::{BufRead, BufReader};
use std::process::{Child, Command, Stdio};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

/// The file in which a quickstart caches the machine's time zones.
const TIME_ZONES: &str = "time_zones.sql";
/// For servers that several proxies use.
const MANY_CONNECTIONS: [&str; 2] = ["--shard-option", "max-connections=300"];

/// A quickstart's process. It stops its servers and exits when its standard input is closed: on drop, or when
/// the test process exits.
struct Quickstart(Child);

impl Drop for Quickstart {
    fn drop(&mut self) {
        drop(self.0.stdin.take());
        let until = Instant::now() + DEADLINE;
        while matches!(self.0.try_wait(), Ok(None)) && Instant::now() < until {
            std::thread::sleep(Duration::from_millis(20));
        }
        // A failed test may have left it frozen.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// A running quickstart, which is stopped on drop.
pub struct Cluster {
    /// Port of the proxy.
    pub port: u16,
    /// Port of the admin endpoint.
    pub admin: u16,
    /// Port of the first shard.
    pub shard_port: u16,
    /// Dropped before the directory, in which it looks up the servers to stop.
    process: Quickstart,
    /// The quickstart's data directory.
    pub dir: TestDir,
}

impl Cluster {
    /// Starts a quickstart in a new directory; `more` holds extra command-line arguments.
    pub fn start(name: &str, shards: u16, more: &[&str]) -> Cluster {
        let cluster = Self::start_in(TestDir::new(name), shards, more);
        if let Some(mode) = transaction_mode() {
            cluster.set("transaction_mode", &mode);
        }
        cluster
    }

    /// Starts another proxy of a cluster that was started with `--meta`.
    pub fn join(&self, name: &str, more: &[&str]) -> Cluster {
        let dir = TestDir::new(name);
        // Tests look up the servers in the directory of either proxy.
        std::os::unix::fs::symlink(self.dir.join("shards"), dir.join("shards")).unwrap();
        let join = ["--join", self.dir.to_str().unwrap()];
        Self::start_in(dir, 2, &[&join[..], more].concat())
    }

    /// Changes a cluster setting.
    pub fn set(&self, name: &str, value: &str) {
        let out = Command::new(crate::harness::binaries::shardctl())
            .args(["--endpoint", &format!("127.0.0.1:{}", self.admin)])
            .args(["settings", "set", name, value])
            .output()
            .unwrap();
        assert!(out.status.success(), "{out:?}");
    }

    /// Stops the quickstart and starts it again on the same data.
    pub fn restart(self, shards: u16, more: &[&str]) -> Cluster {
        Self::start_in(self.end(), shards, more)
    }

    fn start_in(dir: TestDir, shards: u16, more: &[&str]) -> Cluster {
        let port = free_port();
        let admin = free_port();
        // The first quickstart of a test run generates the time zone file; later ones reuse it.
        let zones = run_dir().join(TIME_ZONES);
        let _ = std::fs::hard_link(&zones, dir.join(TIME_ZONES));
        let mut child = Command::new(crate::harness::binaries::SHARDWRIGHT)
            .envs(cached_install_env())
            .args(["quickstart", "--until-stdin-closes"])
            // The demo workload needs the demo database.
            .args((!more.contains(&"--load")).then_some("--no-demo"))
            .args([
                "--shards",
                &shards.to_string(),
                "--dir",
                dir.to_str().unwrap(),
            ])
            .args([
                "--mysql-port",
                &port.to_string(),
                "--admin-port",
                &admin.to_string(),
            ])
            .args(["--server-ports-from", &free_block().to_string()])
            // Many servers run at once, and none needs a production-sized redo log.
            .args(["--shard-option", "loose-innodb-log-file-size=16M"])
            // Samples would add connections and queries, at random, to those that tests count on the servers.
            .args(["--samples-per-second", "0"])
            .args(more)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let out = BufReader::new(child.stdout.take().unwrap());
        let process = Quickstart(child);
        let mut seen = Vec::new();
        for line in out.lines() {
            let line = line.unwrap();
            if line == "ready" {
                let _ = std::fs::hard_link(dir.join(TIME_ZONES), zones);
                let text = std::fs::read_to_string(dir.join("shards/s1/port")).unwrap();
                let shard_port = text.trim().parse().unwrap();
                return Cluster {
                    port,
                    admin,
                    shard_port,
                    process,
                    dir,
                };
            }
            seen.push(line);
        }
        panic!("quickstart did not become ready: {seen:?}");
    }

    /// Process id of the proxy.
    pub fn pid(&self) -> i32 {
        self.process.0.id() as i32
    }

    /// Kills the quickstart and restarts it immediately, before its death has been detected.
    pub fn kill_and_start(mut self, shards: u16) -> Cluster {
        self.process.0.kill().unwrap();
        Self::start_in(self.dir, shards, &[])
    }

    /// Kills a shard's server with `kill -9`.
    pub fn kill_shard(&self, name: &str) {
        let pid = std::fs::read_to_string(self.dir.join(format!("shards/{name}/pid"))).unwrap();
        let kill = Command::new("kill").args(["-9", pid.trim()]).status();
        assert!(kill.unwrap().success());
    }

    /// Stops the quickstart, waits for it to exit, and removes its directory.
    pub fn stop(self) {
        drop(self.end());
    }

    /// Stops the quickstart, waits for it to exit, and returns its directory.
    pub fn end(self) -> TestDir {
        drop(self.process);
        self.dir
    }
}

/// Environment variables that make `mariadb-install-db` initialize one data directory per test run and copy
/// it afterwards.
pub fn cached_install_env() -> [(&'static str, String); 2] {
    let ours = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/servers/once");
    let path = format!("{ours}:{}:/usr/sbin", std::env::var("PATH").unwrap());
    let made = run_dir().join("new-servers").display().to_string();
    [("PATH", path), ("SHARDWRIGHT_NEW_SERVERS", made)]
}

/// Returns the transaction mode that the environment selects for every cluster.
pub fn transaction_mode() -> Option<String> {
    std::env::var("SHARDWRIGHT_TRANSACTION_MODE").ok()
}

/// The cluster that most tests share: two proxies, and two shards with a replica each, hence mode
/// `compensating`. The name of the calling thread, which is that of the test, selects the proxy.
pub fn shared() -> &'static Cluster {
    static PROXIES: OnceLock<[Cluster; 2]> = OnceLock::new();
    let proxies = PROXIES.get_or_init(start_shared);
    let mut hasher = DefaultHasher::new();
    std::thread::current().name().hash(&mut hasher);
    &proxies[hasher.finish() as usize % proxies.len()]
}

fn start_shared() -> [Cluster; 2] {
    let options = [
        ["--replicas", "1"],
        ["--meta", "1"],
        MANY_CONNECTIONS,
        // Every open table holds its parsed undo triggers, also after its test has ended.
        ["--shard-option", "table-open-cache=600"],
        ["--shard-option", "table-open-cache-instances=1"],
    ];
    // Derived pools would leave too few connections for the DDL and direct logins of concurrent tests.
    let proxy = ["--tls-self-signed", "--connections", "96"];
    let first = Cluster::start("shared", 2, &[options.as_flattened(), &proxy].concat());
    // Nothing fails here, so a process that does not respond is only waiting for the CPU.
    first.set("failover_after_ms", &DEADLINE.as_millis().to_string());
    first.set("fence_after_ms", "3600000");
    first.set("lease_ms", "60000");
    // A lookup that times out falls back to a plan with more shards and locks than tests expect.
    first.set("pool.probe_wait_ms", "10000");
    let second = first.join("shared-proxy", &proxy);
    [first, second]
}

/// A shared cluster without replicas, for tests that need mode `xa`. Proxies with a catalog of their own use
/// its servers too: they would know nothing of the replicas and undo logs of [`shared`].
pub fn xa_cluster() -> &'static Cluster {
    static XA: OnceLock<Cluster> = OnceLock::new();
    XA.get_or_init(|| Cluster::start("xa", 2, &MANY_CONNECTIONS))
}

/// A plain server to compare with, reached through `shard_port`. It is the first shard of [`xa_cluster`],
/// which saves an idle cluster.
pub fn plain() -> &'static Cluster {
    xa_cluster()
}

/// Returns the transaction mode that is in effect on a proxy.
pub async fn effective_mode(c: &mut Conn) -> String {
    let rows: Vec<(String, String, String)> = c.query("SHOW PROXY STATUS").await.unwrap();
    let row = rows.into_iter().find(|row| row.0 == "transaction_mode");
    row.unwrap().1
}

/// Connects to a loopback port as root without a password.
pub async fn connect(port: u16) -> Conn {
    connect_as(port, "root", "").await
}

/// Connects to a loopback port as the given user.
pub async fn connect_as(port: u16, user: &str, password: &str) -> Conn {
    try_connect(port, user, password).await.unwrap()
}

/// Like [`connect_as`], but returns the error, for ports that may not be listening yet.
pub async fn try_connect(
    port: u16,
    user: &str,
    password: &str,
) -> Result<Conn, mysql_async::Error> {
    let opts = OptsBuilder::default()
        .ip_or_hostname("127.0.0.1")
        .tcp_port(port)
        .user(Some(user))
        .pass(Some(password))
        .prefer_socket(false);
    open_session(opts).await
}

/// Returns the value of `shardwright_query_plan` with which the environment makes every session begin.
pub fn forced_plan() -> Option<String> {
    std::env::var("SHARDWRIGHT_FORCE_PLAN").ok()
}

/// Returns true if the environment makes every session on a proxy use the general fallback plan.
pub fn is_gather_forced() -> bool {
    forced_plan().is_some_and(|plan| plan == "gather")
}

/// Connects to a server, or to a proxy with the plan that the environment selects.
pub async fn open_session(options: OptsBuilder) -> Result<Conn, mysql_async::Error> {
    const UNKNOWN_VARIABLE: u16 = 1193;
    if let Some(plan) = forced_plan() {
        let statements = vec![format!("SET shardwright_query_plan = '{plan}'")];
        match Conn::new(options.clone().init(statements)).await {
            // Only a proxy has the variable.
            Err(mysql_async::Error::Server(e)) if e.code == UNKNOWN_VARIABLE => {}
            session => return session,
        }
    }
    Conn::new(options).await
}

/// Connects to the shared proxy, then creates and selects a new database. Returns the connection and the
/// database name.
pub async fn database() -> (Conn, String) {
    new_database(shared()).await
}

/// Like [`database`], on [`xa_cluster`].
pub async fn xa_database() -> (Conn, String) {
    new_database(xa_cluster()).await
}

async fn new_database(cluster: &Cluster) -> (Conn, String) {
    static NEXT: AtomicU32 = AtomicU32::new(1);
    let name = format!("db{}", NEXT.fetch_add(1, Ordering::Relaxed));
    let mut c = connect(cluster.port).await;
    c.query_drop(format!("CREATE DATABASE {name}"))
        .await
        .unwrap();
    c.query_drop(format!("USE {name}")).await.unwrap();
    (c, name)
}

/// Runs a statement that must fail with a server error, and returns the error code and message.
pub async fn error_of(c: &mut Conn, sql: &str) -> (u16, String) {
    match c.query_drop(sql).await {
        Err(mysql_async::Error::Server(e)) => (e.code, e.message),
        other => panic!("{sql}: {other:?}"),
    }
}

/// Starts a cluster whose servers accept packets above the protocol's 16 MiB frame size, and connects to a
/// new database in it.
pub async fn with_large_packets() -> (Cluster, Conn) {
    let cluster = Cluster::start(
        "large-packets",
        2,
        &["--shard-option", "max-allowed-packet=64M"],
    );
    let mut c = connect(cluster.port).await;
    c.query_drop("CREATE DATABASE d; USE d").await.unwrap();
    (cluster, c)
}
