//! A proxy that starts on an older copy of its embedded metadata, as after a reverted disk snapshot.

use crate::backups::fixture::Standalone;
use crate::harness::bare_server::BareServer;
use crate::harness::binaries::SHARDWRIGHT;
use crate::harness::cluster::connect;
use crate::harness::signal::signal;
use crate::harness::wait::eventually;
use crate::schema_change::stored_objects::run;
use mysql_async::prelude::Queryable;
use std::path::Path;
use std::process::{Child, Command};

/// A proxy that was started again from its configuration file.
struct Restarted(Child);

impl Restarted {
    fn new(file: &Path) -> Self {
        let log = std::fs::File::create(file.with_file_name("log")).unwrap();
        let mut command = Command::new(SHARDWRIGHT);
        command.args(["proxy", "--config"]).arg(file);
        command.stdout(log.try_clone().unwrap()).stderr(log);
        Self(command.spawn().unwrap())
    }
}

impl Drop for Restarted {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

fn log(file: &Path) -> String {
    std::fs::read_to_string(file.with_file_name("log")).unwrap()
}

async fn start_ready(file: &Path) -> Restarted {
    let proxy = Restarted::new(file);
    let is_ready = async || log(file).contains("ready for clients");
    eventually("the proxy is ready", is_ready).await;
    proxy
}

async fn assert_refused(mut proxy: Restarted, file: &Path) {
    let has_exited = async || proxy.0.try_wait().unwrap().is_some();
    eventually("the proxy exits", has_exited).await;
    let log = log(file);
    assert!(log.contains("meta.dir is an older copy"), "{log}");
}

/// The copy `older` lacks only a lease of ids, right after which the proxy is killed.
#[tokio::test]
async fn older_copy_of_the_embedded_metadata_is_refused() {
    let server = BareServer::start("outdated-meta");
    let mut shard = connect(server.port).await;
    let mut first = Standalone::start(&[server.port], &[]);
    let file = first.proxy.file();
    let names = ["meta/meta.redb", "oldest", "older", "current"];
    let [in_use, oldest, older, current] = names.map(|name| file.with_file_name(name));
    let pid = first.proxy.pid();
    let take_snapshot = |copy| {
        signal("-STOP", pid);
        std::fs::copy(&in_use, copy).unwrap();
        signal("-CONT", pid);
    };
    let mut c = first.connect().await;
    take_snapshot(&oldest);
    let schema = [
        "CREATE DATABASE d",
        "CREATE TABLE d.t (id INT AUTO_INCREMENT PRIMARY KEY) SHARD BY HASH (id)",
    ];
    run(&mut c, &schema).await;
    take_snapshot(&older);
    run(&mut c, &["INSERT INTO d.t VALUES ()"]).await;
    signal("-KILL", pid);
    eventually("the proxy exits", async || first.proxy.has_exited()).await;
    std::fs::copy(&in_use, &current).unwrap();

    std::fs::copy(&older, &in_use).unwrap();
    // A service manager tries again and again.
    for _ in 0..10 {
        assert_refused(Restarted::new(&file), &file).await;
        assert!(!log(&file).contains("ready for clients"));
    }

    std::fs::copy(&oldest, &in_use).unwrap();
    // The shard does not let the proxy in until it has started.
    run(&mut shard, &["ALTER USER root@'127.0.0.1' ACCOUNT LOCK"]).await;
    let unchecked = start_ready(&file).await;
    run(&mut shard, &["ALTER USER root@'127.0.0.1' ACCOUNT UNLOCK"]).await;
    assert_refused(unchecked, &file).await;

    std::fs::copy(&current, &in_use).unwrap();
    let _proxy = start_ready(&file).await;
    let mut c = first.connect().await;
    run(&mut c, &["INSERT INTO d.t VALUES ()"]).await;
    let rows = c.query_first("SELECT COUNT(DISTINCT id) FROM d.t").await;
    assert_eq!(rows.unwrap(), Some(2));
}
