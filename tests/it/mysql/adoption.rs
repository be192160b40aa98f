//! What an application meets when its MySQL server is adopted: its migrations, and forgotten direct clients.

use super::metadata_locks::check_no_lock_is_left;
use super::{MySql, shard};
use crate::harness::cluster::connect_as;
use crate::harness::configured::ProxyProcess;
use crate::harness::temp_dir::TestDir;
use crate::operation::shardctl::ctl_at;
use crate::reshard::direct_clients::Adoption;
use crate::security::logins::{PASSWORD, users};
use mysql_async::prelude::Queryable;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn direct_inserts_are_not_lost_and_failed_statements_leave_no_lock() {
    let dir = TestDir::new("mysql-adoption");
    let servers = [MySql::start(&dir, &[]).await, MySql::start(&dir, &[]).await];
    let token = dir.join("token");
    meta_client::token::read_or_create(&token).unwrap();
    let token = token.to_str().unwrap();
    let proxy = ProxyProcess::start_with_env(
        "mysql-adoption-proxy",
        &servers.each_ref().map(shard),
        &users(),
        &[("SHARDWRIGHT_ADMIN__TOKEN_FILE", token)],
    );
    let mut c = connect_as(proxy.port, "sha2", PASSWORD).await;
    c.query_drop("CREATE DATABASE migrated; USE migrated")
        .await
        .unwrap();
    check_no_lock_is_left(&mut c).await;
    c.query_drop("DROP DATABASE migrated").await.unwrap();
    let adoption = Adoption {
        proxy: connect_as(proxy.port, "sha2", PASSWORD).await,
        shard_ports: servers.each_ref().map(|server| server.port),
        ctl: &|args| ctl_at(proxy.admin, &[args, &["--token-file", token]].concat()),
    };
    adoption.check().await;
}
