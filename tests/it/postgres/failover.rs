//! Following a failover that something else has done.

use super::{client, database, port_of, psql, psql_at, shown};
use crate::harness::cluster::Cluster;
use crate::harness::ports::free_port;
use crate::harness::wait::eventually;
use crate::operation::shardctl::{ctl_ok, refused};
use crate::schema_change::stored_objects::run;
use mysql_async::prelude::Queryable;
use std::os::unix::fs::MetadataExt;
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};

/// A streaming standby, killed when dropped.
struct Standby(Child, u16);

impl Standby {
    /// Copies the server at `primary`. It runs as the same user, and with the same program, as pg1.
    async fn of(cluster: &Cluster, program: &std::path::Path, primary: u16) -> Standby {
        let port = free_port();
        let data = cluster.dir.join(format!("standby{port}"));
        let owner = cluster.dir.join("postgres/pg1/data").metadata().unwrap();
        let copied = client(cluster, primary, "pg_basebackup")
            .args(["-R", "-c", "fast", "--no-sync", "-D"])
            .arg(&data)
            .status();
        assert!(copied.unwrap().success());
        Command::new("chown")
            .args(["-R", &owner.uid().to_string()])
            .arg(&data)
            .status()
            .unwrap();
        let mut server = Command::new(program);
        server.args([
            "--max_connections=150",
            "--max_prepared_transactions=150",
            "--unix_socket_directories=",
            "--synchronous_standby_names=",
        ]);
        server
            .arg(format!("--port={port}"))
            .arg("-D")
            .arg(data)
            .uid(owner.uid())
            .stderr(Stdio::null());
        let standby = Standby(server.spawn().unwrap(), port);
        eventually("the standby runs", async || {
            psql_at(cluster, port, "SELECT 1").is_some()
        })
        .await;
        standby
    }
}

impl Drop for Standby {
    fn drop(&mut self) {
        quit(&self.0.id().to_string());
        let _ = self.0.wait();
    }
}

/// Ends a server and all its processes without a shutdown.
pub(super) fn quit(pid: &str) {
    Command::new("kill").args(["-QUIT", pid]).status().unwrap();
}

#[tokio::test]
async fn a_new_primary_is_followed_only_after_synchronous_commits() {
    let cluster = Cluster::start("pg-failover", 1, &["--postgres", "1"]);
    let mut c = database(&cluster, "followed").await;
    let first = port_of(&cluster, "pg1");
    let pid = std::fs::read_to_string(cluster.dir.join("postgres/pg1/pid")).unwrap();
    let program = std::fs::read_to_string(format!("/proc/{pid}/cmdline")).unwrap();
    let program = std::path::Path::new(program.split('\0').next().unwrap());
    let second = Standby::of(&cluster, program, first).await;
    let hosts = format!("127.0.0.1:{},127.0.0.1:{first}", second.1);
    ctl_ok(
        &cluster,
        &[
            "shard", "add", "pg1", &hosts, "--engine", "postgres", "--yes",
        ],
    );
    psql(
        &cluster,
        "pg1",
        "ALTER SYSTEM SET synchronous_standby_names = '*'",
    );
    psql(&cluster, "pg1", "SELECT pg_reload_conf()");
    // The proxy follows a failover only once a health check has seen synchronous commits.
    eventually("synchronous commits are recorded", async || {
        ctl_ok(&cluster, &["audit", "--output", "json"]).contains("its commits are synchronous")
    })
    .await;
    run(
        &mut c,
        &[
            "CREATE TABLE t (id INT PRIMARY KEY)",
            "INSERT INTO t VALUES (1)",
        ],
    )
    .await;
    quit(&pid);
    psql_at(&cluster, second.1, "SELECT pg_promote()").unwrap();
    eventually("writes work again", async || {
        c.query_drop("REPLACE INTO t VALUES (2)").await.is_ok()
    })
    .await;
    assert_eq!(shown(&mut c, "SELECT id FROM t ORDER BY id").await, "1;2");

    let third = Standby::of(&cluster, program, second.1).await;
    drop(second);
    psql_at(&cluster, third.1, "SELECT pg_promote()").unwrap();
    let host = format!("127.0.0.1:{}", third.1);
    let add = [
        "shard",
        "add",
        "pg1",
        &host,
        "--engine",
        "postgres",
        "--yes",
        "--accept-data-loss",
    ];
    refused(&cluster, &add[..7], "--accept-data-loss");
    ctl_ok(&cluster, &add);
    eventually("writes work again", async || {
        c.query_drop("REPLACE INTO t VALUES (3)").await.is_ok()
    })
    .await;
    cluster.stop();
}
