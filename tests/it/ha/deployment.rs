//! A cluster in the shape of production: two shards with replicas, two proxies and metadata nodes,
//! each on a host of its own, set up with `shardctl` as the manual describes.

use super::disk::Disk;
use super::hosts::{Host, MANAGER, network};
use crate::distributed_txn::atomic::ledger::Ledger;
use crate::distributed_txn::atomic::testbed::keys_of;
use crate::harness::binaries::{SHARDWRIGHT, shardctl};
use crate::harness::configured::verifiers;
use crate::harness::temp_dir::{TestDir, secret_file};
use crate::harness::wait::{DEADLINE, eventually};
use mysql_async::Conn;
use mysql_async::prelude::Queryable;
use serde_json::Value;
use std::collections::BTreeSet;
use std::fmt::Write;
use std::path::Path;
use std::time::{Duration, Instant};

/// The shards' names.
pub const SHARDS: [&str; 2] = ["s1", "s2"];

/// A running cluster. Requires a network namespace of its own (`enter_namespace`).
pub struct Deployment {
    /// The proxies come first, so that they are killed first.
    pub proxies: Vec<Host>,
    pub servers: Vec<Host>,
    pub meta: Vec<Host>,
    /// The proxy that receives admin commands.
    pub admin: usize,
    pub ledger: Ledger,
    token: String,
    dir: TestDir,
}

impl Deployment {
    /// Starts a cluster whose shards have one instance for each of their `zones`, the primary's first. It
    /// has one metadata node, because the heartbeats of three take much of the CPU in a debug build.
    pub async fn start(name: &str, zones: [&[&str]; 2], mysql: Option<&Path>) -> Deployment {
        Self::with_meta_nodes(name, zones, mysql, 1).await
    }

    /// Like [`Self::start`], for faults that hit metadata nodes too. There can be up to three.
    pub async fn with_meta_nodes(
        name: &str,
        zones: [&[&str]; 2],
        mysql: Option<&Path>,
        meta_nodes: usize,
    ) -> Deployment {
        let server = |dir: &Path, n| Host::with_server(dir, n, mysql);
        Self::with_servers(name, zones, meta_nodes, server).await
    }

    /// Like [`Self::start`], with each server on a disk of its own.
    pub async fn with_disks(name: &str, zones: [&[&str]; 2], mysql: Option<&Path>) -> Deployment {
        let server = |dir: &Path, n| Host::with_server_on_disk(dir, n, mysql);
        Self::with_servers(name, zones, 1, server).await
    }

    async fn with_servers(
        name: &str,
        zones: [&[&str]; 2],
        meta_nodes: usize,
        server: impl Fn(&Path, usize) -> Host,
    ) -> Deployment {
        network(&["router"]);
        let dir = TestDir::new(name);
        let token = secret_file(&dir, "token", &"0123456789abcdef".repeat(4));
        let count = zones.iter().map(|z| z.len()).sum();
        let servers = Vec::from_iter((0..count).map(|n| server(&dir, 10 + n)));
        let mut meta = Vec::from_iter((1..=meta_nodes).map(|n| Host::new(&dir, n)));
        for (node, id) in meta.iter_mut().zip(1..) {
            let role = if id == 1 {
                "--init"
            } else {
                "--join 127.1.0.1:7000"
            };
            let at = node.dir.display().to_string();
            let address = node.address.clone();
            node.run(&format!(
                "{SHARDWRIGHT} meta --id {id} --dir {at} --listen {address}:7000 --token-file {token} {role}"
            ));
        }
        for server in &servers {
            server.connect().await;
        }
        let mut proxies = Vec::new();
        for n in [4, 5] {
            let primaries = [&servers[0], &servers[zones[0].len()]];
            proxies.push(start_proxy(Host::new(&dir, n), primaries, &meta, &token).await);
        }
        let ledger = create_bank(&mut proxies[0].connect().await).await;
        let mut cluster = Deployment {
            proxies,
            servers,
            meta,
            admin: 0,
            ledger,
            token,
            dir,
        };
        cluster.add_replicas(zones).await;
        cluster
    }

    /// Starts one more proxy.
    pub async fn add_proxy(&mut self) {
        let host = Host::new(&self.dir, 4 + self.proxies.len());
        let first = self.members(SHARDS[0]).await[0];
        let second = self.members(SHARDS[1]).await[0];
        let primaries = [&self.servers[first], &self.servers[second]];
        let proxy = start_proxy(host, primaries, &self.meta, &self.token).await;
        self.proxies.push(proxy);
    }

    async fn add_replicas(&mut self, zones: [&[&str]; 2]) {
        let has_voters = async || {
            let status = self
                .try_json(&["cluster", "status"])
                .await
                .unwrap_or_default();
            let members = status["members"].as_array().into_iter().flatten();
            members.filter(|m| m["role"] != "learner").count() == self.meta.len()
        };
        eventually("all metadata nodes vote", has_voters).await;
        self.ctl(&["settings", "set", "failover_interval_s", "0"])
            .await;
        let mut servers = self.servers.iter();
        for (shard, zones) in SHARDS.into_iter().zip(zones) {
            for (n, (zone, server)) in zones.iter().zip(&mut servers).enumerate() {
                let first = format!("{shard}-1");
                let command = match n {
                    0 => vec!["instance", "set", &first],
                    _ => vec!["instance", "add", shard, &server.address, "--no-wait"],
                };
                self.ctl(&[&command[..], &["--zone", zone]].concat()).await;
            }
        }
        self.repair().await;
    }

    /// Runs shardctl, confirming any change. Returns its output, as an error if it fails.
    pub async fn try_ctl(&self, args: &[&str]) -> Result<String, String> {
        let endpoint = format!("{}:8080", self.proxies[self.admin].address);
        let mut command = tokio::process::Command::new(shardctl());
        command.args(["--endpoint", &endpoint, "--token-file", &self.token]);
        let is_change = args
            .get(1)
            .is_some_and(|verb| !["list", "status", "--limit"].contains(verb));
        let out = command
            .args(args)
            .args(is_change.then_some("--yes"))
            .output()
            .await
            .unwrap();
        let text = |bytes: Vec<u8>| String::from_utf8(bytes).unwrap();
        if out.status.success() {
            Ok(text(out.stdout))
        } else {
            Err(text([out.stdout, out.stderr].concat()))
        }
    }

    /// Runs shardctl, which must succeed.
    pub async fn ctl(&self, args: &[&str]) -> String {
        self.try_ctl(args)
            .await
            .unwrap_or_else(|why| panic!("{args:?}: {why}"))
    }

    /// Waits until the output of a shardctl command contains `text`.
    pub async fn until_output(&self, command: &[&str], text: &str) {
        let has_text = async || {
            tokio::time::sleep(Duration::from_millis(200)).await;
            self.try_ctl(command)
                .await
                .unwrap_or_else(|out| out)
                .contains(text)
        };
        eventually(&format!("{command:?} says: {text}"), has_text).await;
    }

    /// Cuts a server off from all other servers and the proxies.
    pub fn isolate(&self, server: usize) {
        let alone = &self.servers[server].address;
        let hosts = self.servers.iter().chain(&self.proxies);
        let others = Vec::from_iter(hosts.map(|h| h.address.as_str()).filter(|a| a != alone));
        network(&["cut", alone, &others.join(" ")]);
    }

    /// Runs shardctl with `--output json`; `None` if it fails.
    pub async fn try_json(&self, args: &[&str]) -> Option<Value> {
        let text = self.try_ctl(&[args, &["--output", "json"]].concat()).await;
        serde_json::from_str(&text.ok()?).ok()
    }

    /// Returns `shardctl instance list`; empty while the proxy is starting.
    pub async fn instances(&self) -> Vec<Value> {
        let list = self
            .try_json(&["instance", "list"])
            .await
            .unwrap_or_default();
        list.as_array().cloned().unwrap_or_default()
    }

    /// Waits until a shard's instances, the primary first, meet a condition.
    pub async fn until(
        &self,
        shard: &str,
        what: &str,
        holds: impl Fn(&[Value]) -> bool,
    ) -> Vec<Value> {
        let mut instances = Vec::new();
        let check = async || {
            instances = self.instances().await;
            instances.retain(|i| i["shard"] == shard);
            instances.sort_by_key(|i| i["role"] != "primary");
            tokio::time::sleep(Duration::from_millis(100)).await;
            !instances.is_empty() && holds(&instances)
        };
        eventually(what, check).await;
        instances
    }

    /// Returns the indexes in `servers` of a shard's instances, the primary first.
    pub async fn members(&self, shard: &str) -> Vec<usize> {
        let index = |i: &Value| {
            self.servers
                .iter()
                .position(|s| i["address"] == format!("{}:3306", s.address))
        };
        let instances = self.until(shard, "the proxy responds", |_| true).await;
        instances.iter().map(|i| index(i).unwrap()).collect()
    }

    /// Ends all faults, and waits until every shard is fully protected again, without any command. Returns
    /// the number of instances that were seen in quarantine or being rebuilt.
    pub async fn repair(&mut self) -> usize {
        network(&["heal"]);
        for host in self.servers.iter().chain(&self.proxies) {
            host.disk.iter().for_each(Disk::repair);
            host.signal("-CONT");
        }
        let until = Instant::now() + DEADLINE * 2;
        let mut rebuilt = BTreeSet::new();
        let mut healthy_polls = 0;
        // The first reports may be from before the repair.
        while healthy_polls < 3 {
            let hosts = [&mut self.meta, &mut self.servers, &mut self.proxies];
            hosts.into_iter().flatten().for_each(Host::revive);
            let instances = self.instances().await;
            let inactive = instances.iter().filter(|i| i["state"] != "active");
            rebuilt.extend(inactive.map(|i| i["name"].to_string()));
            let is_healthy =
                !instances.is_empty() && instances.iter().all(|i| is_healthy(i, &instances));
            healthy_polls = if is_healthy { healthy_polls + 1 } else { 0 };
            assert!(
                Instant::now() < until,
                "the cluster does not recover: {instances:#?}"
            );
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
        rebuilt.len()
    }

    /// Asserts that the primaries have every acknowledged transfer, and none in part.
    pub async fn audit(&self, what: &str) -> usize {
        let mut primaries = Vec::new();
        for shard in SHARDS {
            primaries.push(self.servers[self.members(shard).await[0]].connect().await);
        }
        self.ledger.audit_servers(&mut primaries, what).await.len()
    }

    /// Returns the index of the proxy that became the failover leader last.
    pub fn leader(&self) -> usize {
        let took_over = |n: &usize| {
            let log = self.proxies[*n].log();
            log.lines()
                .rfind(|line| line.contains("changed the failover leader"))
                .map(String::from)
        };
        (0..self.proxies.len()).max_by_key(took_over).unwrap()
    }
}

fn is_healthy(instance: &Value, all: &[Value]) -> bool {
    if instance["role"] == "primary" {
        return instance["reachable"] == true;
    }
    let is_primary = |i: &&Value| i["shard"] == instance["shard"] && i["role"] == "primary";
    let zone = &all.iter().find(is_primary).unwrap()["zone"];
    let has_zones = all.iter().any(|i| i["zone"] != *zone);
    let acknowledges = !has_zones || instance["zone"] != *zone;
    instance["state"] == "active"
        && instance["replicating"] == true
        && instance["acknowledges"] == acknowledges
        && instance["confirmed"] == acknowledges
}

async fn start_proxy(mut proxy: Host, primaries: [&Host; 2], meta: &[Host], token: &str) -> Host {
    let file = proxy.dir.join("shardwright.toml");
    std::fs::write(&file, proxy_config(&proxy, primaries, meta, token)).unwrap();
    proxy.run(&format!("{SHARDWRIGHT} proxy --config {}", file.display()));
    proxy.connect().await;
    proxy
}

fn proxy_config(proxy: &Host, primaries: [&Host; 2], meta: &[Host], token: &str) -> String {
    let endpoints = Vec::from_iter(meta.iter().map(|node| format!("{}:7000", node.address)));
    let (user, password) = MANAGER;
    let at = proxy.dir.display();
    let address = &proxy.address;
    let mut text = format!(
        "[proxy]\nlisten = '{address}:3306'\n[admin]\nlisten = '{address}:8080'\ntoken_file = '{token}'\n\
         [meta]\nendpoints = {endpoints:?}\n\
         token_file = '{token}'\ndir = '{at}'\n[[users]]\nname = '{user}'\npassword = {:?}\n",
        verifiers(password)
    );
    for (name, Host { address, .. }) in SHARDS.into_iter().zip(primaries) {
        let account = format!("manager_user = '{user}'\nmanager_password = '{password}'");
        writeln!(
            text,
            "[[shards]]\nname = '{name}'\nhost = '{address}'\n{account}"
        )
        .unwrap();
    }
    text
}

async fn create_bank(c: &mut Conn) -> Ledger {
    let moves = "CREATE TABLE moves (k INT, tx BIGINT, PRIMARY KEY (k, tx)) SHARD BY HASH (k)";
    c.query_drop(format!("CREATE DATABASE bank; USE bank; {moves}"))
        .await
        .unwrap();
    let (ledger, statements) = Ledger::on_keys(&keys_of(c, 2).await, "auto");
    for sql in statements {
        c.query_drop(sql).await.unwrap();
    }
    ledger
}
