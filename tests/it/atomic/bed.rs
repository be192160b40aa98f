//! Shards behind lines that a test can stop, a metadata service, and proxies that come and go.

use super::line::{Act, Trap, Traps};
use super::{ON_ITS_WAY, SETTLED};
use crate::cluster::{Cluster, connect_as, try_connect};
use crate::configured::{Configured, Site, servers_of, verifiers};
use crate::failures::Victim;
use crate::folder::Folder;
use crate::shardctl::json;
use crate::wait::{DEADLINE, eventually};
use mysql_async::Conn;
use mysql_async::prelude::Queryable;
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

/// Settings of a proxy that recovers without much patience.
pub const QUICK: &str =
    "recovery_interval_ms = 50\nrecovery_patience_ms = 300\ndecision_wait_ms = 3000\n";

pub struct Bed {
    pub cluster: Cluster,
    pub traps: Traps,
    pub dir: Folder,
    /// Past the proxies.
    pub behind: Vec<Conn>,
    /// A key of table `moves` on each shard.
    pub keys: Vec<u32>,
    pub proxies: u32,
    pub servers: Vec<Victim>,
    pub ports: Vec<u16>,
    /// Transactions so far.
    pub tx: u64,
    /// How the proxies' transactions end.
    pub mode: &'static str,
}

/// A client of the bank; `None` if its proxy was killed before it got in.
pub async fn log_in(port: u16) -> Option<Conn> {
    let mut c = try_connect(port, "app", "pw").await.ok()?;
    c.query_drop("USE bank").await.ok()?;
    Some(c)
}

impl Bed {
    pub async fn new(name: &str, mode: &'static str) -> Bed {
        Bed::with(name, mode, 2, &[]).await
    }

    /// With so many shards, and more arguments of the quickstart.
    pub async fn with(name: &str, mode: &'static str, shards: u16, more: &[&str]) -> Bed {
        let bed = Bed::without_lines(name, mode, shards, more).await;
        for (n, server) in bed.ports.iter().enumerate() {
            let name = format!("s{}", n + 1);
            let pid_file = bed.cluster.dir.join(format!("shards/{name}/pid"));
            let port = bed.traps.line_to(*server, pid_file).await.to_string();
            let add = ["shard", "add", &name, "127.0.0.1", "--port", &port, "--yes"];
            json(&bed.cluster, &add);
        }
        // The cluster's own proxy follows the shards to their new addresses.
        bed.set_up(&["SELECT COUNT(*) FROM moves".to_string()])
            .await;
        bed
    }

    /// The same with proxies that reach the servers themselves, so that no trap springs.
    pub async fn without_lines(name: &str, mode: &'static str, shards: u16, more: &[&str]) -> Bed {
        let cluster = Cluster::start(name, shards, &[&["--meta", "1"], more].concat());
        let (traps, mut behind) = (Traps::default(), Vec::new());
        let mut c = crate::cluster::connect(cluster.port).await;
        c.query_drop("CREATE DATABASE bank").await.unwrap();
        c.query_drop("USE bank").await.unwrap();
        let table = "CREATE TABLE moves (k INT, tx BIGINT, PRIMARY KEY (k, tx)) SHARD BY HASH (k)";
        c.query_drop(table).await.unwrap();
        let keys = keys_of(&mut c, shards).await;
        for server in servers_of(&cluster, shards) {
            behind.push(connect_as(server.port, "root", "").await);
        }
        let servers = (1..=shards).map(|n| Victim::of(&cluster, &format!("s{n}")));
        let servers = servers.collect();
        let ports = servers_of(&cluster, shards)
            .iter()
            .map(|s| s.port)
            .collect();
        Bed {
            servers,
            ports,
            tx: 0,
            cluster,
            traps,
            dir: Folder::new(&format!("{name}-proxies")),
            behind,
            keys,
            proxies: 0,
            mode,
        }
    }

    /// Runs statements at the cluster's own proxy, which may still follow the shards to their addresses.
    pub async fn set_up(&self, statements: &[String]) {
        let until = Instant::now() + SETTLED;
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

    /// One more proxy, quick to recover what others leave.
    pub fn proxy(&mut self) -> Configured {
        self.proxy_with(QUICK)
    }

    /// One more proxy with these lines in `[transactions]`.
    pub fn proxy_with(&mut self, settings: &str) -> Configured {
        self.proxy_at(&Site::HERE, settings)
    }

    /// The same in any network; other sections may follow the lines.
    pub fn proxy_at(&mut self, site: &Site, settings: &str) -> Configured {
        self.proxies += 1;
        let name = format!("p{}", self.proxies);
        let node = std::fs::read_to_string(self.cluster.dir.join("meta/n1/port")).unwrap();
        let (dir, token) = (self.dir.join(&name), self.cluster.dir.join("token"));
        std::fs::create_dir_all(&dir).unwrap();
        let meta = format!(
            "endpoints = [\"127.0.0.1:{}\"]\ntoken_file = \"{}\"\ndir = \"{}\"\nname = \"{name}\"\n",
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
        Configured::start_at(site, &name, &servers, &text, &meta, &[])
    }

    /// What a proxy sends at each step of COMMIT.
    pub fn steps(&self) -> [&'static str; 3] {
        match self.mode {
            "xa" => ["XA PREPARE", "'committed'", "XA COMMIT"],
            _ => [
                "shardwright_sys.provisional (gid)",
                "'committed'",
                "DELETE FROM shardwright_sys.provisional",
            ],
        }
    }

    /// One of the faults that end a connection or a process, by a number; `proxy` is the one that may die.
    pub fn fault(n: u32, proxy: &Configured) -> Act {
        match n % 6 {
            0 => Act::KillBefore(proxy.pid()),
            1 => Act::KillAfter(proxy.pid()),
            2 => Act::LoseRequest,
            3 => Act::LoseAnswer,
            4 => Act::KillServerBefore,
            _ => Act::KillServerAfter,
        }
    }

    /// Runs clients until the trap has sprung and all are done; what each returns. A server that the trap
    /// kills is started again.
    pub async fn run<T: Send + 'static>(
        &mut self,
        trap: Trap,
        clients: impl Iterator<Item = impl Future<Output = T> + Send + 'static>,
    ) -> Vec<T> {
        let (what, act) = (format!("{trap:?}"), trap.act);
        self.traps.arm([trap]);
        let clients: Vec<_> = clients.map(tokio::spawn).collect();
        // One that never springs tests nothing.
        assert!(self.traps.sprung(SETTLED).await, "{what} did not spring");
        if act.kills_server() {
            self.start_dead_servers().await;
        }
        let mut results = Vec::new();
        for client in clients {
            results.push(client.await.unwrap());
        }
        results
    }

    /// Waits until no branch is prepared and no row locked; the transactions that each shard has.
    pub async fn settled(&mut self) -> Vec<BTreeSet<u64>> {
        self.wait_for_branches("TRUE").await;
        let mut there = Vec::new();
        for shard in &mut self.behind {
            // Behind the locks of connections that are being rolled back.
            let sql = "SELECT tx FROM bank.moves FOR UPDATE";
            there.push(BTreeSet::from_iter(
                shard.query::<u64, _>(sql).await.unwrap(),
            ));
        }
        there
    }

    /// Waits until no branch is left but those that wait for a person.
    pub async fn settled_or_blocked(&mut self) {
        self.wait_for_branches("obstacle IS NULL").await;
    }

    async fn wait_for_branches(&mut self, provisional: &str) {
        let (until, mut quiet_since) = (Instant::now() + SETTLED, Instant::now());
        // What a dead proxy has sent may be on its way to its server still.
        while quiet_since.elapsed() < ON_ITS_WAY {
            for shard in &mut self.behind {
                let left = waiting(shard, provisional).await;
                if !left.is_empty() {
                    assert!(Instant::now() < until, "branches still wait: {left:?}");
                    quiet_since = Instant::now();
                }
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    /// The rows `(k, v)` of a table on all shards, once no branch waits.
    pub async fn rows(&mut self, table: &str) -> Vec<(u32, String)> {
        self.wait_for_branches("TRUE").await;
        let mut rows = Vec::new();
        for shard in &mut self.behind {
            // Waits for connections that are being rolled back.
            let all = format!("SELECT k, v FROM bank.{table} FOR UPDATE");
            rows.extend(shard.query::<(u32, String), _>(all).await.unwrap());
        }
        rows
    }

    /// Servers that a trap has killed run again when this returns.
    #[allow(clippy::zombie_processes)] // the quickstart ends them
    pub async fn start_dead_servers(&mut self) {
        eventually("a server has died", async || {
            !self.servers.iter().all(Victim::is_alive)
        })
        .await;
        for n in 0..self.servers.len() {
            let server = &self.servers[n];
            if server.is_alive() {
                continue;
            }
            let mut child = server.spawn();
            let until = Instant::now() + DEADLINE;
            self.behind[n] = loop {
                match try_connect(self.ports[n], "root", "").await {
                    Ok(conn) => break conn,
                    Err(e) => assert!(Instant::now() < until, "the shard does not come back: {e}"),
                }
                if child.try_wait().unwrap().is_some() {
                    child = server.spawn();
                }
                tokio::time::sleep(Duration::from_millis(50)).await;
            };
            let data: Option<String> = self.behind[n]
                .query_first("SELECT @@datadir")
                .await
                .unwrap();
            let is_ours = std::path::Path::new(data.as_ref().unwrap())
                .starts_with(self.cluster.dir.join("shards"));
            assert!(
                is_ours,
                "another process has taken the port of the killed server: {data:?}"
            );
            self.servers[n] = Victim::of(&self.cluster, &format!("s{}", n + 1));
        }
    }
}

/// Branches that wait for their home: prepared ones, and provisional ones that meet a condition.
pub async fn waiting(shard: &mut Conn, provisional: &str) -> Vec<mysql_async::Row> {
    let mut waiting: Vec<mysql_async::Row> = shard.query("XA RECOVER").await.unwrap();
    let sql =
        format!("SELECT HEX(gid), obstacle FROM shardwright_sys.provisional WHERE {provisional}");
    waiting.extend(shard.query(sql).await.unwrap());
    waiting
}

/// A key of table `moves` on each of two shards.
pub async fn keys(c: &mut Conn) -> [u32; 2] {
    keys_of(c, 2).await.try_into().unwrap()
}

async fn keys_of(c: &mut Conn, shards: u16) -> Vec<u32> {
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
