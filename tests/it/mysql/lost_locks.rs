//! Transactions and sessions that lose their locks on MySQL shards.

use super::{MySql, shard};
use crate::distributed_txn::atomic::network::namespace::enter_namespace;
use crate::distributed_txn::lost_locks::BoxOffice;
use crate::ha::lost_locks::replace_primary;
use crate::harness::cluster::{connect, connect_as};
use crate::harness::configured::ProxyProcess;
use crate::harness::temp_dir::TestDir;
use crate::security::logins::{PASSWORD, users};
use std::path::PathBuf;

#[tokio::test]
async fn commit_needs_the_locks_of_every_branch() {
    let dir = TestDir::new("mysql-lost-locks");
    let mut servers = Vec::new();
    let mut shards = Vec::new();
    for _ in 0..3 {
        let server = MySql::start(&dir, &[]).await;
        shards.push(connect(server.port).await);
        servers.push(server);
    }
    let configured = Vec::from_iter(servers.iter().map(shard));
    let proxy = ProxyProcess::start("mysql-lost-locks-proxy", &configured, &users());
    let client = connect_as(proxy.port, "sha2", PASSWORD).await;
    BoxOffice { client, shards }.check(&["xa"]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_lock_holders_lose_by_a_new_primary() {
    if enter_namespace(module_path!(), "only_lock_holders_lose_by_a_new_primary") {
        let root = PathBuf::from(std::env::var_os("SHARDWRIGHT_MYSQL").unwrap());
        replace_primary(Some(&root)).await;
    }
}
