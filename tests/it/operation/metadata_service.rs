//! A cluster with separate metadata nodes: clients see no errors when the nodes are killed or frozen under
//! load, even all at once.

use crate::harness::cluster::{Cluster, connect, error_of};
use crate::harness::signal::signal;
use crate::harness::temp_dir::TestDir;
use crate::harness::wait::eventually;
use mysql_async::prelude::Queryable;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

fn pid(cluster: &Cluster, node: u16) -> i32 {
    let path = cluster.dir.join(format!("meta/n{node}/pid"));
    std::fs::read_to_string(path)
        .unwrap()
        .trim()
        .parse()
        .unwrap()
}

/// Runs point writes and reads on one connection until `stop` is set. Any error fails the test.
async fn load(port: u16, stop: Arc<AtomicBool>, done: Arc<AtomicU64>) {
    let mut c = connect(port).await;
    c.query_drop("USE k").await.unwrap();
    while !stop.load(Ordering::Relaxed) {
        let id = done.fetch_add(1, Ordering::Relaxed);
        c.exec_drop("INSERT INTO t (id, v) VALUES (?, ?)", (id, id))
            .await
            .unwrap();
        let v: Option<u64> = c
            .exec_first("SELECT v FROM t WHERE id = ?", (id,))
            .await
            .unwrap();
        assert_eq!(v, Some(id));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn killing_and_freezing_metadata_nodes_causes_no_client_errors() {
    let cluster = Cluster::start("meta3", 2, &["--meta", "3"]);
    let mut c = connect(cluster.port).await;
    c.query_drop("CREATE DATABASE k").await.unwrap();
    c.query_drop("USE k").await.unwrap();
    c.query_drop("CREATE TABLE t (id BIGINT PRIMARY KEY, v BIGINT) SHARD BY HASH (id)")
        .await
        .unwrap();
    let stop = Arc::new(AtomicBool::new(false));
    let done = Arc::new(AtomicU64::new(1));
    let tasks: Vec<_> = (0..2)
        .map(|_| tokio::spawn(load(cluster.port, stop.clone(), done.clone())))
        .collect();
    for (round, node) in [1, 2, 3, 1].into_iter().enumerate() {
        let killed = pid(&cluster, node);
        if round == 2 {
            // Freeze the node for longer than an election takes: it neither responds nor closes its
            // connections.
            signal("-STOP", killed);
        } else {
            signal("-KILL", killed);
        }
        c.query_drop(format!(
            "CREATE TABLE r{round} (id INT PRIMARY KEY) SHARD BY HASH (id)"
        ))
        .await
        .unwrap();
        if round == 2 {
            signal("-CONT", killed);
        }
        eventually(&format!("node {node} has restarted"), async || {
            round == 2 || pid(&cluster, node) != killed
        })
        .await;
        let port = std::fs::read_to_string(cluster.dir.join(format!("meta/n{node}/port"))).unwrap();
        let address = format!("127.0.0.1:{}", port.trim());
        eventually(&format!("node {node} listens"), async || {
            std::net::TcpStream::connect(&address).is_ok()
        })
        .await;
    }
    // Freeze all nodes at once. Queries and DML continue; DDL waits, and then succeeds or reports why it
    // failed.
    let before = done.load(Ordering::Relaxed);
    let pids = [1, 2, 3].map(|n| pid(&cluster, n));
    pids.iter().for_each(|p| signal("-STOP", *p));
    tokio::time::sleep(Duration::from_millis(1500)).await;
    eventually("statements run without the metadata service", async || {
        done.load(Ordering::Relaxed) > before + 50
    })
    .await;
    pids.iter().for_each(|p| signal("-CONT", *p));
    c.query_drop("CREATE TABLE last (id INT PRIMARY KEY) SHARD BY HASH (id)")
        .await
        .unwrap();
    stop.store(true, Ordering::Relaxed);
    for t in tasks {
        t.await.unwrap();
    }
    let tables: Vec<String> = c.query("SHOW TABLES").await.unwrap();
    assert_eq!(tables, ["last", "r0", "r1", "r2", "r3", "t"]);
    drop(c);
    cluster.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ddl_reaches_all_proxies_before_it_returns() {
    let cluster = Cluster::start("two", 2, &["--meta", "1"]);
    // Timeouts grow on a busy machine, and a silent proxy must stay registered until they expire.
    cluster.set("fence_after_ms", "3600000");
    let node = std::fs::read_to_string(cluster.dir.join("meta/n1/port")).unwrap();
    let own = TestDir::new("second");
    let more = format!(
        "endpoints = [\"127.0.0.1:{}\"]\ntoken_file = \"{}\"\ndir = \"{}\"\n",
        node.trim(),
        cluster.dir.join("token").display(),
        own.display()
    );
    let servers = crate::harness::configured::servers_of(&cluster, 2);
    let [native, _] = crate::harness::configured::verifiers("pw");
    let users = format!("[[users]]\nname = \"app\"\npassword = [\"{native}\"]\n");
    let second = crate::harness::configured::ProxyProcess::start_with_meta(
        "second", &servers, &users, &more,
    );
    let mut c = connect(cluster.port).await;
    let mut d = crate::harness::cluster::connect_as(second.port, "app", "pw").await;
    c.query_drop("CREATE DATABASE two").await.unwrap();
    for n in 0..10 {
        let (one, other) = if n % 2 == 0 {
            (&mut c, &mut d)
        } else {
            (&mut d, &mut c)
        };
        let sql = format!("CREATE TABLE two.t{n} (id INT PRIMARY KEY) SHARD BY HASH (id)");
        one.query_drop(sql).await.unwrap();
        other
            .query_drop(format!("INSERT INTO two.t{n} VALUES (1), (2), (3)"))
            .await
            .unwrap();
        let rows: Vec<u32> = one.query(format!("SELECT id FROM two.t{n}")).await.unwrap();
        assert_eq!(rows.len(), 3);
    }
    // While a proxy is unresponsive, schema changes fail instead of happening without its knowledge.
    signal("-STOP", second.pid());
    let (code, text) = error_of(&mut c, "ALTER TABLE two.t0 ADD COLUMN v INT").await;
    assert!(code == 1105 && text.contains("second"), "{code}: {text}");
    signal("-CONT", second.pid());
    c.query_drop("ALTER TABLE two.t0 ADD COLUMN v INT")
        .await
        .unwrap();
    d.query_drop("INSERT INTO two.t0 VALUES (9, 9)")
        .await
        .unwrap();
    drop((c, d));
    drop(second);
    cluster.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn proxy_starts_from_its_cached_catalog_without_the_service() {
    let cluster = Cluster::start("cached", 1, &["--meta", "1"]);
    let mut c = connect(cluster.port).await;
    c.query_drop("CREATE DATABASE k").await.unwrap();
    c.query_drop("CREATE TABLE k.t (id INT PRIMARY KEY) SHARD BY HASH (id)")
        .await
        .unwrap();
    c.query_drop("INSERT INTO k.t VALUES (1)").await.unwrap();
    let token = cluster.dir.join("token");
    let own = TestDir::new("second");
    // The first proxy has written its catalog cache. A second proxy with a copy of it starts without any
    // metadata node.
    std::fs::copy(
        cluster.dir.join("meta/catalog.cache"),
        own.join("catalog.cache"),
    )
    .unwrap();
    let more = format!(
        "endpoints = [\"127.0.0.1:9\"]\ntoken_file = \"{}\"\ndir = \"{}\"\n",
        token.display(),
        own.display()
    );
    let servers = crate::harness::configured::servers_of(&cluster, 1);
    let [native, _] = crate::harness::configured::verifiers("pw");
    let users = format!("[[users]]\nname = \"app\"\npassword = [\"{native}\"]\n");
    let second = crate::harness::configured::ProxyProcess::start_with_meta(
        "second", &servers, &users, &more,
    );
    let mut d = crate::harness::cluster::connect_as(second.port, "app", "pw").await;
    let id: Option<u32> = d
        .query_first("SELECT id FROM k.t WHERE id = 1")
        .await
        .unwrap();
    assert_eq!(id, Some(1));
    d.query_drop("INSERT INTO k.t VALUES (2)").await.unwrap();
    let (code, text) = error_of(&mut d, "CREATE TABLE k.u (id INT PRIMARY KEY)").await;
    assert_eq!(code, 1105, "{text}");
    assert!(
        text.contains("metadata service") && text.contains("127.0.0.1:9"),
        "{text}"
    );
    drop((c, d));
    cluster.stop();
}

/// A metadata service restored from a backup has an older catalog than this proxy's cache, so the proxy would
/// route to other shards than its peers do.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn proxy_with_a_newer_catalog_than_the_service_does_not_start() {
    let before = Cluster::start("before", 1, &["--meta", "1"]);
    let after = Cluster::start("restored", 1, &["--meta", "1"]);
    let mut c = connect(before.port).await;
    for n in 0..5 {
        let sql = format!("CREATE DATABASE later{n}");
        c.query_drop(sql).await.unwrap();
    }
    drop(c);
    let own = TestDir::new("knows-more");
    let cache = before.dir.join("meta/catalog.cache");
    let node = std::fs::read_to_string(after.dir.join("meta/n1/port")).unwrap();
    std::fs::copy(cache, own.join("catalog.cache")).unwrap();
    let port = crate::harness::ports::free_port();
    let admin = crate::harness::ports::free_port();
    let config = format!(
        "[proxy]\nlisten = \"127.0.0.1:{port}\"\n[admin]\nlisten = \"127.0.0.1:{admin}\"\n\
         [meta]\nendpoints = [\"127.0.0.1:{}\"]\ntoken_file = \"{}\"\ndir = \"{}\"\n\
         [[shards]]\nname = \"s1\"\nhost = \"127.0.0.1\"\nport = {}\nuser = \"root\"\n",
        node.trim(),
        after.dir.join("token").display(),
        own.display(),
        after.shard_port,
    );
    let file = own.join("shardwright.toml");
    std::fs::write(&file, config).unwrap();
    let out = Command::new(crate::harness::binaries::SHARDWRIGHT)
        .args(["proxy", "--config", file.to_str().unwrap()])
        .output()
        .unwrap();
    let text = String::from_utf8([out.stdout, out.stderr].concat()).unwrap();
    assert!(
        !out.status.success() && text.contains("restored from a backup"),
        "{text}"
    );
    before.stop();
    after.stop();
}
