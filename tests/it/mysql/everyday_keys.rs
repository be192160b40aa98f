//! Sharding keys on MySQL, which rounds fractional seconds and has UUID_TO_BIN().

use super::{MySql, shard};
use crate::harness::cluster::{connect, connect_as};
use crate::harness::configured::{ProxyProcess, Server};
use crate::query::everyday_keys::{
    Sessions, check_fractional_seconds, check_ids, check_timestamps,
};
use crate::security::logins::{PASSWORD, users};

#[tokio::test]
async fn mysql_rounds_and_decodes_keys_as_they_are_routed() {
    let dir = crate::harness::temp_dir::TestDir::new("mysql-keys");
    let mut servers = Vec::new();
    for _ in 0..3 {
        servers.push(MySql::start(&dir, &[]).await);
    }
    let shards: Vec<Server> = servers[..2].iter().map(shard).collect();
    let proxy = ProxyProcess::start("mysql-keys-proxy", &shards, &users());
    let ours = connect_as(proxy.port, "sha2", PASSWORD).await;
    let mut both = Sessions::between(ours, connect(servers[2].port).await, "everyday").await;
    check_fractional_seconds(&mut both, "TIME_TRUNCATE_FRACTIONAL").await;
    let calls = [
        "UUID_TO_BIN(?)",
        "UUID_TO_BIN(?, 1)",
        "UNHEX(REPLACE(?, '-', ''))",
    ];
    check_ids(&mut both, &calls).await;
    check_timestamps(&mut both, &["DEFAULT", "'+05:30'", "'SYSTEM'"]).await;
}
