//! Partition management on MySQL.

use super::{MySql, shard};
use crate::distributed_txn::atomic::network::namespace::enter_namespace;
use crate::ha::deployment::Deployment;
use crate::ha::partitions::{BLOCK, DROP, changes_under_load};
use crate::harness::cluster::{connect, connect_as};
use crate::harness::configured::{ProxyProcess, Server};
use crate::harness::temp_dir::TestDir;
use crate::harness::wait::eventually;
use crate::schema_change::partitions::{
    compare_with_native_partitions, large_partitions_are_deleted_in_chunks, partitions,
};
use crate::schema_change::stored_objects::run;
use crate::security::logins::{PASSWORD, users};
use mysql_async::prelude::Queryable;
use std::path::PathBuf;

#[tokio::test]
async fn partitions_are_managed_as_on_mysql() {
    let dir = TestDir::new("mysql-partitions");
    let servers = [MySql::start(&dir, &[]).await, MySql::start(&dir, &[]).await];
    let shards: Vec<Server> = servers.iter().map(shard).collect();
    let proxy = ProxyProcess::start("mysql-partitions-proxy", &shards, &users());
    let mut c = connect_as(proxy.port, "sha2", PASSWORD).await;
    let mut single = connect(servers[0].port).await;
    run(&mut c, &["CREATE DATABASE sharded", "USE sharded"]).await;
    run(&mut single, &["CREATE DATABASE single", "USE single"]).await;
    compare_with_native_partitions(&mut c, &mut single).await;
    large_partitions_are_deleted_in_chunks(&mut c).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn partitions_change_under_xa_with_replicas() {
    if !enter_namespace(module_path!(), "partitions_change_under_xa_with_replicas") {
        return;
    }
    let root = PathBuf::from(std::env::var_os("SHARDWRIGHT_MYSQL").unwrap());
    let mut cluster = Deployment::start("partitions", [&["a"; 2]; 2], Some(&root)).await;
    let mut dba = cluster.proxies[0].connect().await;
    let app = cluster.proxies[1].connect().await;
    changes_under_load(&mut dba, app, cluster.proxies[0].connect().await).await;

    let primary = cluster.members("s2").await[0];
    let mut blocker = cluster.servers[primary].connect().await;
    run(&mut blocker, &BLOCK).await;
    tokio::spawn(async move { dba.query_drop(DROP).await });
    let deleting =
        "SELECT COUNT(*) FROM information_schema.PROCESSLIST WHERE INFO LIKE 'DELETE FROM `d`%'";
    eventually("the DELETE waits", async || {
        blocker.query_first(deleting).await.unwrap() == Some(1)
    })
    .await;
    cluster.servers[primary].kill();
    let mut c = cluster.proxies[1].connect().await;
    eventually("the job has ended", async || {
        c.query_drop("REPLACE INTO d.t VALUES (-1, -1)")
            .await
            .is_ok()
    })
    .await;
    let sql = "SELECT k, id FROM d.t WHERE id <= 0";
    assert_eq!(c.query::<(i32, i32), _>(sql).await.unwrap(), [(-1, -1)]);
    assert_eq!(partitions(&mut c, "d.t").await[0], "p0@s1");
}
