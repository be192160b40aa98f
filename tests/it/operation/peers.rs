//! Proxies that share a metadata service can list and KILL each other's sessions.

use crate::client_protocol::malformed_packets::Raw;
use crate::harness::cluster::{Cluster, connect, connect_as, error_of};
use crate::harness::configured::{Netns, ProxyProcess, servers_of, verifiers};
use crate::harness::signal::signal;
use crate::harness::temp_dir::TestDir;
use crate::harness::wait::{
    DEADLINE, eventually, processlist, until_disconnected, until_executing, within_deadline,
};
use crate::operation::shardctl::{ctl_ok, json};
use crate::query::gather::wait_for_statements;
use mysql_async::prelude::Queryable;
use mysql_async::{Conn, Row};
use std::time::{Duration, Instant};

/// The command byte of `COM_PROCESS_KILL`.
const COM_PROCESS_KILL: u8 = 0x0c;

/// A quickstart cluster whose metadata node additional proxies can join.
pub struct MultiProxy {
    pub first: Cluster,
    shards: u16,
    dir: TestDir,
}

impl MultiProxy {
    pub fn start(name: &str) -> Self {
        Self::with_shards(name, 1)
    }

    /// Starts a cluster with `shards` shards.
    pub fn with_shards(name: &str, shards: u16) -> Self {
        Self::with_options(name, shards, &[])
    }

    /// Like `with_shards`; `more` holds extra arguments of the quickstart.
    pub fn with_options(name: &str, shards: u16, more: &[&str]) -> Self {
        Self {
            first: Cluster::start(name, shards, &[&["--meta", "1"], more].concat()),
            shards,
            dir: TestDir::new(&format!("{name}-more")),
        }
    }

    /// Starts another proxy. `settings` is appended to its configuration.
    pub fn add(&self, name: &str, settings: &str) -> ProxyProcess {
        self.add_with(name, settings, false)
    }

    /// Like `add`. If `manages` is true, the proxy manages its own accounts on the shards.
    pub fn add_with(&self, name: &str, settings: &str, manages: bool) -> ProxyProcess {
        self.add_via_port(name, settings, self.node_port(), manages)
    }

    /// Returns the port of the metadata node.
    pub fn node_port(&self) -> u16 {
        let port = std::fs::read_to_string(self.first.dir.join("meta/n1/port")).unwrap();
        port.trim().parse().unwrap()
    }

    /// Like `add_with`, but the proxy reaches the metadata node through port `node`.
    pub fn add_via_port(
        &self,
        name: &str,
        settings: &str,
        node: u16,
        manages: bool,
    ) -> ProxyProcess {
        let dir = self.dir.join(name);
        std::fs::create_dir_all(&dir).unwrap();
        let meta = format!(
            "endpoints = [\"127.0.0.1:{node}\"]\ntoken_file = \"{}\"\ndir = \"{}\"\n",
            self.first.dir.join("token").display(),
            dir.display()
        );
        let [native, _] = verifiers("pw");
        let users = format!("[[users]]\nname = \"app\"\npassword = [\"{native}\"]\n");
        let mut servers = servers_of(&self.first, self.shards);
        servers.iter_mut().for_each(|s| s.manages = manages);
        let token = self.admin_token_file();
        let env = [("SHARDWRIGHT_ADMIN__TOKEN_FILE", &*token)];
        let settings = format!("{users}{settings}");
        ProxyProcess::start_at(&Netns::LOCAL, name, &servers, &settings, &meta, &env)
    }

    /// Returns the path of the token for the admin ports of the additional proxies.
    pub fn admin_token_file(&self) -> String {
        self.first.dir.join("token").display().to_string()
    }
}

/// Returns one column of a result, with NULL as the empty string.
async fn column(c: &mut Conn, sql: &str, name: &str) -> Vec<String> {
    let get = |r: Row| r.get::<Option<String>, _>(name).unwrap();
    let all: Vec<Option<String>> = c.query_map(sql, get).await.unwrap();
    all.into_iter().map(Option::unwrap_or_default).collect()
}

async fn warnings(c: &mut Conn) -> Vec<String> {
    column(c, "SHOW WARNINGS", "Message").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn any_proxy_lists_and_kills_the_sessions_of_all_proxies() {
    let cluster = MultiProxy::start("peers");
    let second = cluster.add("second", "");
    let mut c = connect(cluster.first.port).await;
    let mut d = connect_as(second.port, "app", "pw").await;
    assert_ne!(c.id() >> 22, d.id() >> 22, "{} and {}", c.id(), d.id());
    for asking in [&mut c, &mut d] {
        let ids = column(asking, "SHOW PROCESSLIST", "Id").await;
        assert_eq!(ids.len(), 2, "{ids:?}");
        let rows: Vec<Row> = asking.query("SHOW PROXY SESSIONS").await.unwrap();
        let proxies = rows.iter().map(|r| r.get::<String, _>("Proxy").unwrap());
        assert!(proxies.into_iter().any(|p| p == "second"));
        assert_eq!(warnings(asking).await, [] as [String; 0]);
    }
    let asked: Option<u32> = d.query_first("SELECT CONNECTION_ID()").await.unwrap();
    assert_eq!(asked, Some(d.id()));

    let listed = json(&cluster.first, &["session", "list"]);
    let ids: Vec<u64> = (0..2)
        .map(|n| listed["sessions"][n]["id"].as_u64().unwrap())
        .collect();
    assert!(ids.contains(&u64::from(d.id())) && listed["sessions"].as_array().unwrap().len() == 2);
    let counters = json(&cluster.first, &["proxy", "counters"]);
    assert_eq!(counters["proxies"][1]["proxy"], "second");
    assert!(counters["proxies"][1]["counts"]["commands"].as_u64() > Some(2));
    assert!(ctl_ok(&cluster.first, &["session", "list"]).contains("second"));

    // Kill a statement on the second proxy from the first. The session survives.
    let id = d.id();
    let mut shard = connect(cluster.first.shard_port).await;
    let slow = within_deadline("the killed query", d.query::<u32, _>("SELECT SLEEP(600)"));
    let (slow, ()) = tokio::join!(slow, async {
        wait_for_statements(&mut shard, "SLEEP(600)", 1).await;
        c.query_drop(format!("KILL QUERY {id}")).await.unwrap();
    });
    if let Ok(rows) = slow {
        assert_eq!(rows, [1], "SLEEP returns 1 when it is interrupted");
    }
    // KILL QUERY on an idle session does not affect later statements.
    c.query_drop(format!("KILL QUERY {id}")).await.unwrap();
    let seven: Option<u32> = d.query_first("SELECT 7").await.unwrap();
    assert_eq!(seven, Some(7));

    // Kill a session on the first proxy from the second, while it runs a statement.
    let mut e = connect(cluster.first.port).await;
    let id = e.id();
    let slow = within_deadline("the killed session", e.query_drop("SELECT SLEEP(601)"));
    let (slow, ()) = tokio::join!(slow, async {
        wait_for_statements(&mut shard, "SLEEP(601)", 1).await;
        d.query_drop(format!("KILL {id}")).await.unwrap();
    });
    assert!(slow.is_err());
    assert_eq!(error_of(&mut d, &format!("KILL {id}")).await.0, 1094);

    // Kill a session with `COM_PROCESS_KILL`.
    let mut e = connect_as(second.port, "app", "pw").await;
    let mut raw = Raw::log_in_at(cluster.first.port);
    let kill = [&[COM_PROCESS_KILL][..], &e.id().to_le_bytes()].concat();
    raw.send(0, &kill);
    assert_eq!(raw.read().unwrap()[0], 0);
    assert!(e.query_drop("SELECT 1").await.is_err());
    raw.send(0, &kill);
    assert_eq!(raw.error(), 1094);
    let unknown_id = 900u32 << 22 | 1;
    assert_eq!(
        error_of(&mut d, &format!("KILL {unknown_id}")).await.0,
        1094
    );
    drop((c, d, e, second));
    cluster.first.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn frozen_proxy_is_reported_and_blocks_no_session() {
    let cluster = MultiProxy::start("peers-frozen");
    let second = cluster.add("second", "[peers]\ncall_timeout_ms = 600000\n");
    let third = cluster.add("third", "");
    let mut c = connect(cluster.first.port).await;
    let mut patient = connect_as(second.port, "app", "pw").await;
    let theirs = connect_as(third.port, "app", "pw").await;
    assert_eq!(column(&mut c, "SHOW PROCESSLIST", "Id").await.len(), 3);
    // Timeouts grow on a busy machine, and the frozen proxy must stay registered until they expire.
    cluster.first.set("fence_after_ms", "3600000");
    signal("-STOP", third.pid());

    let rows = column(&mut c, "SHOW PROXY SESSIONS", "Command");
    let rows = within_deadline("SHOW PROXY SESSIONS", rows).await;
    let silent = rows.iter().filter(|r| r.contains("no response"));
    assert_eq!(silent.count(), 1, "{rows:?}");
    let messages = warnings(&mut c).await;
    assert!(
        messages.len() == 1 && messages[0].contains("proxy third"),
        "{messages:?}"
    );
    column(&mut c, "SELECT db FROM shardwright.digests", "db").await;
    let messages = warnings(&mut c).await;
    assert!(messages.concat().contains("proxy third"), "{messages:?}");
    let states = column(&mut c, "SHOW FULL PROCESSLIST", "Info").await;
    assert!(
        states.iter().any(|s| s.contains("proxy third")),
        "{states:?}"
    );
    let listed = json(&cluster.first, &["session", "list"]);
    assert_eq!(listed["unreachable"][0]["proxy"], "third");
    let kill = format!("KILL QUERY {}", theirs.id());
    let (code, text) = error_of(&mut c, &kill).await;
    assert!(code == 1105 && text.contains("third"), "{code}: {text}");

    // A session that waits for the frozen proxy can be killed, and ends when its client disconnects.
    let id = patient.id();
    let waiting = within_deadline("the killed session", patient.query_drop("SHOW PROCESSLIST"));
    let (ended, ()) = tokio::join!(waiting, async {
        until_executing(&mut c, id, "SHOW PROCESSLIST").await;
        c.query_drop(format!("KILL {id}")).await.unwrap();
    });
    assert!(ended.is_err());
    let mut leaving = connect_as(second.port, "app", "pw").await;
    let id = leaving.id();
    let client = tokio::spawn(async move { leaving.query_drop("SHOW PROCESSLIST").await });
    until_executing(&mut c, id, "SHOW PROCESSLIST").await;
    client.abort();
    until_disconnected(&mut c, id).await;

    signal("-CONT", third.pid());
    eventually("the third proxy responds again", async || {
        processlist(&mut c).await.iter().any(|s| s.0 == theirs.id())
    })
    .await;
    drop((c, theirs, patient, second, third));
    cluster.first.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn users_list_and_kill_only_their_own_sessions_on_every_proxy() {
    let cluster = MultiProxy::start("peers-users");
    let second = cluster.add("second", "");
    let password = cluster.dir.join("password");
    std::fs::write(&password, "pw\n").unwrap();
    let password = password.to_str().unwrap();
    for name in ["clerk", "other", "app"] {
        ctl_ok(
            &cluster.first,
            &["user", "add", name, "--password-file", password],
        );
    }
    let mut here = connect_as(cluster.first.port, "clerk", "pw").await;
    let mut there = connect_as(second.port, "clerk", "pw").await;
    let other = connect_as(second.port, "other", "pw").await;
    let users = column(&mut here, "SHOW PROCESSLIST", "User").await;
    assert_eq!(users, ["clerk", "clerk"]);
    let kill = |c: &Conn| format!("KILL {}", c.id());
    assert_eq!(error_of(&mut here, &kill(&other)).await.0, 1095);
    here.query_drop(kill(&there)).await.unwrap();
    assert!(there.query_drop("SELECT 1").await.is_err());
    // The second proxy defines a user of this name in its configuration file, who is not the cluster's user.
    let of_file = connect_as(second.port, "app", "pw").await;
    let mut of_cluster = connect_as(cluster.first.port, "app", "pw").await;
    let seen = column(&mut of_cluster, "SHOW PROCESSLIST", "Id").await;
    assert_eq!(seen, [of_cluster.id().to_string()]);
    assert_eq!(error_of(&mut of_cluster, &kill(&of_file)).await.0, 1095);
    drop((here, there, other, of_file, of_cluster, second));
    cluster.first.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn fenced_proxy_keeps_its_ids_and_stopped_proxy_deregisters() {
    let cluster = MultiProxy::start("peers-fenced");
    let second = cluster.add("second", "");
    let third = cluster.add("third", "");
    let mut c = connect(cluster.first.port).await;
    let mut d = connect_as(second.port, "app", "pw").await;
    let proxies = || json(&cluster.first, &["proxy", "list"]);
    let of = |list: &serde_json::Value, name: &str| {
        let list = list.as_array().unwrap();
        list.iter().find(|p| p["name"] == name).cloned()
    };
    let before = of(&proxies(), "second").unwrap();
    let fenced = before["incarnation"].to_string();
    ctl_ok(&cluster.first, &["proxy", "fence", &fenced, "--yes"]);
    let until = Instant::now() + DEADLINE;
    let after = loop {
        match of(&proxies(), "second") {
            Some(p) if p["incarnation"] != before["incarnation"] => break p,
            _ => assert!(Instant::now() < until, "second did not register again"),
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    };
    assert_eq!(after["number"], before["number"]);
    assert_eq!(column(&mut d, "SHOW PROCESSLIST", "Id").await.len(), 2);
    c.query_drop(format!("KILL {}", d.id())).await.unwrap();
    assert!(d.query_drop("SELECT 1").await.is_err());

    // A proxy that shuts down gracefully is no longer called or waited for.
    signal("-TERM", third.pid());
    let until = Instant::now() + DEADLINE;
    while of(&proxies(), "third").is_some() {
        assert!(Instant::now() < until, "third did not deregister");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    assert_eq!(column(&mut c, "SHOW PROXY SESSIONS", "Id").await.len(), 1);
    assert_eq!(warnings(&mut c).await, [] as [String; 0]);
    let again = cluster.add("fourth", "");
    let e = connect_as(again.port, "app", "pw").await;
    assert_eq!(e.id() >> 22, 3, "the number of the stopped proxy is reused");
    drop((c, d, e, second, third, again));
    cluster.first.stop();
}
