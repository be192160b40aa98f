//! Adding, listing and removing replicas, and the quickstart with replicas.

use crate::harness::bare_server::BareServer;
use crate::harness::cluster::{Cluster, connect};
use crate::harness::replica::Replica;
use crate::harness::wait::eventually;
use crate::operation::admin_api::get;
use crate::operation::shardctl::{ctl_at, ctl_ok, json, refused};
use mysql_async::Row;
use mysql_async::prelude::Queryable;

/// Returns one field of each instance of s1.
fn listed(cluster: &Cluster, field: &str) -> Vec<String> {
    let list = json(cluster, &["instance", "list", "s1"]);
    let text = |i: &serde_json::Value| i[field].to_string().replace('"', "");
    list.as_array().unwrap().iter().map(text).collect()
}

#[tokio::test]
async fn unsuitable_servers_are_refused_with_all_reasons() {
    let cluster = Cluster::start("instance-checks", 2, &[]);
    let server = BareServer::start("misconfigured");
    let wrong = "SET GLOBAL server_id = 1, GLOBAL binlog_format = MIXED, GLOBAL replicate_do_db = 'a', \
        GLOBAL div_precision_increment = 7";
    connect(server.port).await.query_drop(wrong).await.unwrap();
    let port = server.port.to_string();
    let (code, text) = ctl_at(
        cluster.admin,
        &["instance", "add", "s1", "127.0.0.1", "--port", &port],
    );
    assert_eq!(code, 1, "{text}");
    for reason in [
        "server_id 1 is also that of s1-1",
        "binlog_format is MIXED",
        "log_slave_updates is OFF",
        "replicate_do_db",
        "div_precision_increment",
    ] {
        assert!(text.contains(reason), "{reason}: {text}");
    }

    let mut replica = Replica::of(cluster.shard_port).await;
    replica
        .catch_up(&mut connect(cluster.shard_port).await)
        .await;
    let port = replica.port.to_string();
    let add = ["instance", "add", "s2", "127.0.0.1", "--port", &port];
    refused(&cluster, &add, "holds the data of shard s1");
    let (_, report) = ctl_at(cluster.admin, &["inspect"]);
    assert!(report.contains("is not an instance"), "{report}");
    assert_eq!(
        json(&cluster, &["instance", "list"])
            .as_array()
            .unwrap()
            .len(),
        2
    );
    cluster.stop();
}

#[tokio::test]
async fn a_replica_is_listed_removed_and_adopted_again() {
    let cluster = Cluster::start("instance-members", 1, &["--replicas", "1"]);
    assert_eq!(listed(&cluster, "name"), ["s1-1", "s1-2"]);
    assert_eq!(listed(&cluster, "confirmed"), ["false", "true"]);
    let mut c = connect(cluster.port).await;
    let rows: Vec<Row> = c.query("SHOW INSTANCES").await.unwrap();
    let roles = Vec::from_iter(rows.iter().map(|r| r.get::<String, _>("Role").unwrap()));
    assert_eq!(roles, ["primary", "replica"]);
    assert_eq!(c.query::<Row, _>("SHOW SHARDS").await.unwrap().len(), 1);

    refused(&cluster, &["instance", "remove", "s1-1"], "is the primary");
    refused(&cluster, &["instance", "remove", "s1-2"], "last replica");
    refused(
        &cluster,
        &["instance", "rebuild", "s1-2"],
        "deletes all data",
    );
    ctl_ok(&cluster, &["instance", "remove", "s1-2", "--force"]);
    assert_eq!(listed(&cluster, "name"), ["s1-1"]);
    c.query_drop("CREATE DATABASE d").await.unwrap();
    let versioned = "CREATE TABLE d.history (id INT PRIMARY KEY) WITH SYSTEM VERSIONING";
    c.query_drop(versioned).await.unwrap();
    assert_eq!(c.get_warnings(), 0);

    let port = std::fs::read_to_string(cluster.dir.join("replicas/s1-2/port")).unwrap();
    let add = [
        "instance",
        "add",
        "s1",
        "127.0.0.1",
        "--port",
        &port,
        "--zone",
        "east",
    ];
    let planned = ctl_ok(&cluster, &[&add[..], &["--dry-run"]].concat());
    assert!(planned.contains("keeps its data"), "{planned}");
    assert!(planned.contains("system-versioned"), "{planned}");
    assert_eq!(listed(&cluster, "name"), ["s1-1"]);
    ctl_ok(&cluster, &add);
    assert_eq!(listed(&cluster, "zone"), ["", "east"]);
    assert_eq!(listed(&cluster, "confirmed"), ["false", "true"]);
    refused(&cluster, &add, "is already instance s1-2");
    cluster.stop();
}

#[tokio::test]
async fn the_quickstart_restarts_after_a_switchover() {
    let cluster = Cluster::start("instance-restart", 1, &["--replicas", "1"]);
    let text = ctl_ok(&cluster, &["shard", "switchover", "s1"]);
    assert!(text.contains("The primary of shard s1 is s1-2"), "{text}");
    assert_eq!(listed(&cluster, "ready"), ["true", "true"]);
    let again = ["shard", "switchover", "s1", "--to", "s1-2"];
    refused(&cluster, &again, "it is already the primary");
    let create =
        "CREATE DATABASE d; CREATE TABLE d.t (id INT PRIMARY KEY); INSERT INTO d.t VALUES (1)";
    connect(cluster.port)
        .await
        .query_drop(create)
        .await
        .unwrap();

    let cluster = cluster.restart(1, &[]);
    assert_eq!(listed(&cluster, "name"), ["s1-2", "s1-1"]);
    assert_eq!(listed(&cluster, "confirmed"), ["false", "true"]);
    let mut c = connect(cluster.port).await;
    c.query_drop("INSERT INTO d.t VALUES (2)").await.unwrap();
    let ids: Vec<u32> = c.query("SELECT id FROM d.t ORDER BY id").await.unwrap();
    assert_eq!(ids, [1, 2]);

    // The server that began as the primary is now the replica.
    cluster.kill_shard("s1");
    let is_named = async || get(cluster.admin, "/").contains("replica s1-1: unreachable");
    eventually("the Overview names the replica", is_named).await;
    cluster.stop();
}

#[tokio::test]
async fn a_blocked_failover_is_explained_and_the_quickstart_starts_a_killed_server() {
    let cluster = Cluster::start("instance-killed", 1, &["--replicas", "1"]);
    ctl_ok(&cluster, &["shard", "set", "s1", "--failover", "manual"]);
    cluster.kill_shard("s1");
    let is_explained = async || listed(&cluster, "error")[0].contains("automatic failover is off");
    eventually("the list says why nothing is promoted", is_explained).await;

    let started = std::process::Command::new(crate::harness::binaries::SHARDWRIGHT)
        .args(["quickstart", "--start-servers", "--dir"])
        .arg(&*cluster.dir)
        .args(["--shard-option", "innodb-log-file-size=16M"])
        .status();
    assert!(started.unwrap().success());
    let is_ready = async || listed(&cluster, "ready") == ["true", "true"];
    eventually("the shard is protected again", is_ready).await;
    let text = ctl_ok(&cluster, &["shard", "set", "s1", "--failover", "external"]);
    assert!(text.contains("commits wait indefinitely"), "{text}");
    cluster.stop();
}

#[tokio::test]
async fn status_names_the_client_that_blocks_a_replica() {
    let cluster = Cluster::start("instance-status", 1, &["--replicas", "1"]);
    let mut client = connect(cluster.port).await;
    for statement in [
        "CREATE DATABASE held",
        "CREATE TABLE held.t (id INT PRIMARY KEY, n INT)",
        "INSERT INTO held.t VALUES (1, 0)",
    ] {
        client.query_drop(statement).await.unwrap();
    }
    let address = listed(&cluster, "address").remove(1);
    let port = address.rsplit(':').next().unwrap().parse().unwrap();
    let locks = [
        ("BEGIN; SELECT * FROM t LOCK IN SHARE MODE", "row lock"),
        ("LOCK TABLES t READ", "table metadata lock"),
        ("FLUSH TABLES WITH READ LOCK", "global read lock"),
    ];
    for (round, (statement, lock)) in locks.into_iter().enumerate() {
        let mut holder = connect(port).await;
        eventually("the replica catches up", async || {
            holder.query_first("SELECT n FROM held.t").await.ok() == Some(Some(round))
        })
        .await;
        holder
            .query_drop(format!("USE held; {statement}"))
            .await
            .unwrap();
        client
            .query_drop("UPDATE held.t SET n = n + 1")
            .await
            .unwrap();
        let named = format!("held by server thread {} ", holder.id());
        eventually(lock, async || {
            let applier = json(&cluster, &["instance", "status"])[1]["applier"].to_string();
            applier.contains(lock) && applier.contains(&named)
        })
        .await;
        holder.disconnect().await.unwrap();
    }
    for instance in json(&cluster, &["instance", "status"]).as_array().unwrap() {
        assert!(
            instance["values"]["history_list_length"].is_number(),
            "{instance}"
        );
    }
    let mut replica = connect(port).await;
    let mut counter = async |name: &str| {
        let sql = format!("SHOW GLOBAL STATUS LIKE '{name}'");
        let row: Option<(String, u64)> = replica.query_first(sql).await.unwrap();
        row.unwrap().1
    };
    eventually("a reading ends without an aborted connection", async || {
        let aborted = counter("Aborted_clients").await;
        let readings = counter("Com_show_processlist").await;
        json(&cluster, &["instance", "status"]);
        counter("Com_show_processlist").await > readings
            && counter("Aborted_clients").await == aborted
    })
    .await;
    client.query_drop("BEGIN").await.unwrap();
    client
        .query_drop("UPDATE held.t SET n = 4711")
        .await
        .unwrap();
    let sessions = json(&cluster, &["session", "list"]).to_string();
    assert!(sessions.contains("SET n = ?"), "{sessions}");
    drop(client);
    cluster.stop();
}
