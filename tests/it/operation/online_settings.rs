//! Configuration keys that change without a restart: through cluster settings, and through SIGHUP.

use crate::harness::cluster::{Cluster, connect, connect_as};
use crate::harness::signal::signal;
use crate::harness::wait::eventually;
use crate::operation::admin_api::get;
use crate::operation::peers::MultiProxy;
use crate::operation::shardctl::{ctl_ok, json, refused};
use crate::schema_change::stored_objects::run;
use mysql_async::prelude::Queryable;

async fn until_metric(admin: u16, name: &str, value: u64) {
    let line = format!("\nshardwright_config_{name} {value}\n");
    eventually(&line, async || get(admin, "/metrics").contains(&line)).await;
}

async fn until_value(admin: u16, key: &str, value: u64) {
    until_metric(admin, &format!("value{{key=\"{key}\"}}"), value).await;
}

#[tokio::test]
async fn cluster_settings_override_the_file_and_sighup_reloads_it() {
    let many = MultiProxy::start("online");
    let first = &many.first;
    let second = many.add("second", "[pool]\nwait_ms = 700\n");
    let mut c = connect_as(second.port, "app", "pw").await;
    let set = |args: &[&str]| ctl_ok(first, &[&["settings", "set"], args].concat());
    until_value(second.admin, "pool.wait_ms", 700).await;
    refused(first, &["settings", "set", "pool.wait_ms", "0"], "1 to ");
    refused(
        first,
        &["settings", "set", "pool.idle_s", "5"],
        "the setting pool.idle_s",
    );
    set(&["pool.wait_ms", "50"]);
    until_value(first.admin, "pool.wait_ms", 50).await;
    until_value(second.admin, "pool.wait_ms", 50).await;

    let file = second.file();
    let text = std::fs::read_to_string(second.file()).unwrap();
    let changed = text.replace(
        "wait_ms = 700",
        "wait_ms = 800\nslow_client_ms = 77\ncommit_timeout_ms = 1",
    );
    std::fs::write(&file, &changed).unwrap();
    signal("-HUP", second.pid());
    until_value(second.admin, "pool.slow_client_ms", 77).await;
    until_value(second.admin, "pool.wait_ms", 50).await;
    until_metric(second.admin, "restart_keys", 1).await;

    std::fs::write(
        &file,
        changed.replace("slow_client_ms = 77", "slow_client_ms = 88\nmisspelt = 1"),
    )
    .unwrap();
    signal("-HUP", second.pid());
    until_metric(second.admin, "reload_failed", 1).await;
    set(&["pool.wait_ms"]);
    until_value(second.admin, "pool.wait_ms", 800).await;
    until_value(second.admin, "pool.slow_client_ms", 77).await;
    assert_eq!(
        json(first, &["settings", "describe", "pool.wait_ms"])[0]["value"],
        "file"
    );

    std::fs::write(&file, text).unwrap();
    signal("-HUP", second.pid());
    until_value(second.admin, "pool.slow_client_ms", 5_000).await;
    until_metric(second.admin, "reload_failed", 0).await;
    until_metric(second.admin, "restart_keys", 0).await;
    run(&mut c, &["DO 1"]).await;
}

#[tokio::test]
async fn a_pool_in_use_follows_its_cluster_settings() {
    let cluster = Cluster::start("online-pool", 1, &["--workers", "1"]);
    let set = |name, value| ctl_ok(&cluster, &["settings", "set", name, value]);
    let mut holder = connect(cluster.port).await;
    let mut other = connect(cluster.port).await;
    let statements = [
        "CREATE DATABASE d",
        "CREATE TABLE d.t (id INT PRIMARY KEY)",
        "BEGIN",
        "INSERT INTO d.t VALUES (1)",
    ];
    run(&mut holder, &statements).await;
    let mut write = async || match other.query_drop("REPLACE INTO d.t VALUES (2)").await {
        Err(mysql_async::Error::Server(e)) => Some(e.code),
        result => result.map(|()| None).unwrap(),
    };
    assert_eq!(write().await, None);
    set("pool.wait_ms", "50");
    set("pool.connections_per_shard", "1");
    eventually("the pool is exhausted", async || {
        write().await == Some(1040)
    })
    .await;
    set("pool.connections_per_shard", "file");
    eventually("the pool has grown", async || write().await.is_none()).await;
    run(&mut holder, &["COMMIT"]).await;
    cluster.stop();
}
