//! Testbed for fault tests: shards behind fault-injecting relays, a metadata service, and proxies that can be
//! started and killed.

use super::fault_injector::{FaultAction, FaultInjector, FaultRule};
use super::{IN_FLIGHT, RECOVERY_TIMEOUT};
use crate::fault::shard_crash::ShardProcess;
use crate::harness::cluster::{Cluster, connect_as, try_connect};
use crate::harness::configured::{Netns, ProxyProcess, servers_of, verifiers};
use crate::harness::temp_dir::TestDir;
use crate::harness::wait::{DEADLINE, eventually};
use crate::operation::shardctl::json;
use mysql_async::Conn;
use mysql_async::prelude::Queryable;
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

/// Proxy settings with short recovery delays.
pub const FAST_RECOVERY: &str =
    "recovery_interval_ms = 50\nrecovery_delay_ms = 300\ndecision_wait_ms = 3000\n";

pub struct Testbed {
    pub cluster: Cluster,
    pub faults: FaultInjector,
    pub dir: TestDir,
    /// Direct connections to the shards, bypassing the proxies.
    pub direct: Vec<Conn>,
    /// A key of table `moves` on each shard.
    pub keys: Vec<u32>,
    pub proxies: u32,
    pub servers: Vec<ShardProcess>,
    pub ports: Vec<u16>,
    /// Highest transaction number allocated so far.
    pub tx: u64,
    /// Transaction mode of the proxies.
    pub mode: &'static str,
}

/// Connects to database `bank`. Returns `None` if the proxy was killed during login.
pub async fn log_in(port: u16) -> Option<Conn> {
    let mut c = try_connect(port, "app", "pw").await.ok()?;
    c.query_drop("USE bank").await.ok()?;
    Some(c)
}

impl Testbed {
    pub async fn new(name: &str, mode: &'static str) -> Testbed {
        Testbed::with(name, mode, 2, &[]).await
    }

    /// Starts a testbed with `shards` shards; `more` holds extra quickstart arguments.
    pub async fn with(name: &str, mode: &'static str, shards: u16, more: &[&str]) -> Testbed {
        let bed = Testbed::without_relays(name, mode, shards, more).await;
        for (n, server) in bed.ports.iter().enumerate() {
            let name = format!("s{}", n + 1);
            let pid_file = bed.cluster.dir.join(format!("shards/{name}/pid"));
            let port = bed.faults.start_relay(*server, pid_file).await.to_string();
            let add = ["shard", "add", &name, "127.0.0.1", "--port", &port, "--yes"];
            json(&bed.cluster, &add);
        }
        // Wait until the quickstart's proxy uses the shards' new addresses.
        bed.set_up(&["SELECT COUNT(*) FROM moves".to_string()])
            .await;
        bed
    }

    /// Like [`Self::with`], but the proxies connect to the servers directly, so no fault rule ever fires.
    pub async fn without_relays(
        name: &str,
        mode: &'static str,
        shards: u16,
        more: &[&str],
    ) -> Testbed {
        let cluster = Cluster::start(name, shards, &[&["--meta", "1"], more].concat());
        let faults = FaultInjector::default();
        let mut direct = Vec::new();
        let mut c = crate::harness::cluster::connect(cluster.port).await;
        c.query_drop("CREATE DATABASE bank").await.unwrap();
        c.query_drop("USE bank").await.unwrap();
        let table = "CREATE TABLE moves (k INT, tx BIGINT, PRIMARY KEY (k, tx)) SHARD BY HASH (k)";
        c.query_drop(table).await.unwrap();
        let keys = keys_of(&mut c, shards).await;
        for server in servers_of(&cluster, shards) {
            direct.push(connect_as(server.port, "root", "").await);
        }
        let servers = (1..=shards).map(|n| ShardProcess::of(&cluster, &format!("s{n}")));
        let servers = servers.collect();
        let ports = servers_of(&cluster, shards)
            .iter()
            .map(|s| s.port)
            .collect();
        Testbed {
            servers,
            ports,
            tx: 0,
            cluster,
            faults,
            dir: TestDir::new(&format!("{name}-proxies")),
            direct,
            keys,
            proxies: 0,
            mode,
        }
    }

    /// Runs statements on the quickstart's proxy, retrying because it may still be switching to new shard
    /// addresses.
    pub async fn set_up(&self, statements: &[String]) {
        let until = Instant::now() + RECOVERY_TIMEOUT;
        let mut c = loop {
            match try_connect(self.cluster.port, "root", "").await {
                Ok(c) => break c,
                Err(e) => assert!(Instant::now() < until, "{e}"),
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        };
        for sql in ["USE bank".to_string()].iter().chain(statements) {
            while let Err(e) = c.query_drop(sql).await {
                assert!(Instant::now() < until, "{sql}: {e}");
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
        }
    }

    /// Starts another proxy, with short recovery delays.
    pub fn proxy(&mut self) -> ProxyProcess {
        self.proxy_with(FAST_RECOVERY)
    }

    /// Starts another proxy with `settings` as lines of its `[transactions]` section.
    pub fn proxy_with(&mut self, settings: &str) -> ProxyProcess {
        self.proxy_at(&Netns::LOCAL, settings)
    }

    /// Like [`Self::proxy_with`], in the given network namespace. `settings` may end with further sections.
    pub fn proxy_at(&mut self, netns: &Netns, settings: &str) -> ProxyProcess {
        self.proxies += 1;
        let name = format!("p{}", self.proxies);
        let node = std::fs::read_to_string(self.cluster.dir.join("meta/n1/port")).unwrap();
        let dir = self.dir.join(&name);
        let token = self.cluster.dir.join("token");
        std::fs::create_dir_all(&dir).unwrap();
        let meta = format!(
            "endpoints = [\"127.0.0.1:{}\"]\ntoken_file = \"{}\"\ndir = \"{}\"\n",
            node.trim(),
            token.display(),
            dir.display()
        );
        let [native, _] = verifiers("pw");
        let users = format!("[[users]]\nname = \"app\"\npassword = [\"{native}\"]\n");
        let settings = format!("[transactions]\nmode = \"{}\"\n{settings}", self.mode);
        let mut servers = servers_of(&self.cluster, self.ports.len() as u16);
        servers.iter_mut().for_each(|s| s.manages = true);
        let text = format!("{settings}{users}");
        ProxyProcess::start_at(netns, &name, &servers, &text, &meta, &[])
    }

    /// Substrings that identify the request of each COMMIT step.
    pub fn steps(&self) -> [&'static str; 3] {
        match self.mode {
            "xa" => ["XA PREPARE", "'committed'", "XA COMMIT"],
            _ => [
                "shardwright_sys.provisional (gid",
                "'committed'",
                "DELETE FROM shardwright_sys.provisional",
            ],
        }
    }

    /// Selects by number one of the six faults that close a connection or kill a process. `proxy` is the
    /// proxy that may be killed.
    pub fn fault(n: u32, proxy: &ProxyProcess) -> FaultAction {
        match n % 6 {
            0 => FaultAction::KillBefore(proxy.pid()),
            1 => FaultAction::KillAfter(proxy.pid()),
            2 => FaultAction::LoseRequest,
            3 => FaultAction::LoseResponse,
            4 => FaultAction::KillServerBefore,
            _ => FaultAction::KillServerAfter,
        }
    }

    /// Runs clients until the fault has fired and all have finished, and returns their results. Restarts a
    /// server that the fault kills.
    pub async fn run<T: Send + 'static>(
        &mut self,
        rule: FaultRule,
        clients: impl Iterator<Item = impl Future<Output = T> + Send + 'static>,
    ) -> Vec<T> {
        let what = format!("{rule:?}");
        let action = rule.action;
        self.faults.arm([rule]);
        let clients: Vec<_> = clients.map(tokio::spawn).collect();
        // A fault that never fires would test nothing.
        assert!(
            self.faults.fired(RECOVERY_TIMEOUT).await,
            "{what} did not fire"
        );
        if action.kills_server() {
            self.start_dead_servers().await;
        }
        let mut results = Vec::new();
        for client in clients {
            results.push(client.await.unwrap());
        }
        results
    }

    /// Waits until no branch is in doubt and no row is locked. Returns the transactions present on each
    /// shard.
    pub async fn settled(&mut self) -> Vec<BTreeSet<u64>> {
        self.wait_for_branches("TRUE").await;
        let mut present = Vec::new();
        for shard in &mut self.direct {
            // FOR UPDATE waits for the locks of connections that are being rolled back.
            let sql = "SELECT tx FROM bank.moves FOR UPDATE";
            present.push(BTreeSet::from_iter(
                shard.query::<u64, _>(sql).await.unwrap(),
            ));
        }
        present
    }

    /// Waits until the only branches left are those that need manual resolution.
    pub async fn settled_or_blocked(&mut self) {
        self.wait_for_branches("obstacle IS NULL").await;
    }

    async fn wait_for_branches(&mut self, provisional: &str) {
        let until = Instant::now() + RECOVERY_TIMEOUT;
        let mut quiet_since = Instant::now();
        // A request from a dead proxy may still be in flight.
        while quiet_since.elapsed() < IN_FLIGHT {
            for shard in &mut self.direct {
                let left = in_doubt_branches(shard, provisional).await;
                if !left.is_empty() {
                    assert!(
                        Instant::now() < until,
                        "branches are still in doubt: {left:?}"
                    );
                    quiet_since = Instant::now();
                }
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    /// Returns the `(k, v)` rows of a table from all shards, once no branch is in doubt.
    pub async fn rows(&mut self, table: &str) -> Vec<(u32, String)> {
        self.wait_for_branches("TRUE").await;
        let mut rows = Vec::new();
        for shard in &mut self.direct {
            // FOR UPDATE waits for connections that are being rolled back.
            let all = format!("SELECT k, v FROM bank.{table} FOR UPDATE");
            rows.extend(shard.query::<(u32, String), _>(all).await.unwrap());
        }
        rows
    }

    /// Restarts the servers that a fault has killed, and waits until they accept connections.
    #[allow(clippy::zombie_processes)] // the quickstart stops them
    pub async fn start_dead_servers(&mut self) {
        eventually("a server has died", async || {
            !self.servers.iter().all(ShardProcess::is_alive)
        })
        .await;
        for n in 0..self.servers.len() {
            let server = &self.servers[n];
            if server.is_alive() {
                continue;
            }
            let mut child = server.spawn();
            let until = Instant::now() + DEADLINE;
            self.direct[n] = loop {
                match try_connect(self.ports[n], "root", "").await {
                    Ok(conn) => break conn,
                    Err(e) => assert!(Instant::now() < until, "the shard did not restart: {e}"),
                }
                if child.try_wait().unwrap().is_some() {
                    child = server.spawn();
                }
                tokio::time::sleep(Duration::from_millis(50)).await;
            };
            let data: Option<String> = self.direct[n]
                .query_first("SELECT @@datadir")
                .await
                .unwrap();
            let is_ours = std::path::Path::new(data.as_ref().unwrap())
                .starts_with(self.cluster.dir.join("shards"));
            assert!(
                is_ours,
                "another process has taken the port of the killed server: {data:?}"
            );
            self.servers[n] = ShardProcess::of(&self.cluster, &format!("s{}", n + 1));
        }
    }
}

/// Lists a shard's in-doubt branches: the prepared ones, and the provisionally committed ones that match the
/// SQL condition `provisional`.
pub async fn in_doubt_branches(shard: &mut Conn, provisional: &str) -> Vec<mysql_async::Row> {
    let mut branches: Vec<mysql_async::Row> = shard.query("XA RECOVER").await.unwrap();
    let sql =
        format!("SELECT HEX(gid), obstacle FROM shardwright_sys.provisional WHERE {provisional}");
    branches.extend(shard.query(sql).await.unwrap());
    branches
}

/// A key of table `moves` on each of two shards.
pub async fn keys(c: &mut Conn) -> [u32; 2] {
    keys_of(c, 2).await.try_into().unwrap()
}

pub async fn keys_of(c: &mut Conn, shards: u16) -> Vec<u32> {
    let mut out = vec![0; usize::from(shards)];
    for k in 1..50 {
        let sql = format!("EXPLAIN SHARD SELECT * FROM moves WHERE k = {k}");
        let lines: Vec<(String, String)> = c.query(sql).await.unwrap();
        let (_, shard) = lines.iter().find(|(name, _)| name == "shards").unwrap();
        out[shard[1..].parse::<usize>().unwrap() - 1] = k;
    }
    assert!(out.iter().all(|k| *k > 0));
    out
}
