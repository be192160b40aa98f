//! Forgotten direct clients of an adopted MySQL server.

use super::{MySql, shard};
use crate::harness::cluster::connect_as;
use crate::harness::configured::ProxyProcess;
use crate::harness::temp_dir::TestDir;
use crate::operation::shardctl::ctl_at;
use crate::reshard::direct_clients::Adoption;
use crate::security::logins::{PASSWORD, users};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn direct_inserts_are_not_lost() {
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
    let adoption = Adoption {
        proxy: connect_as(proxy.port, "sha2", PASSWORD).await,
        shard_ports: servers.each_ref().map(|server| server.port),
        ctl: &|args| ctl_at(proxy.admin, &[args, &["--token-file", token]].concat()),
    };
    adoption.check().await;
}
