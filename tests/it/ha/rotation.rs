//! Rotates the tokens and the management account under transfers, as `docs/guides/rotate-secrets.md` says.

use super::deployment::{Deployment, SHARDS};
use super::hosts::{MANAGER, try_connect};
use super::transfers::Transfers;
use crate::distributed_txn::atomic::network::namespace::enter_namespace;
use crate::harness::management_account::grant;
use crate::harness::wait::eventually;
use mysql_async::prelude::Queryable;
use mysql_async::{Conn, OptsBuilder};
use std::net::TcpStream;
use std::path::Path;
use std::time::Instant;

const NEW_TOKEN: &str = "the-token-after-the-rotation";

async fn on_primaries(cluster: &Deployment, sql: &str) {
    for shard in SHARDS {
        let primary = &cluster.servers[cluster.members(shard).await[0]];
        primary.connect().await.query_drop(sql).await.unwrap();
    }
}

/// Waits until the account `successor` has its privileges and this password on every server.
async fn until_replicated(cluster: &Deployment, password: &str) {
    for server in &cluster.servers {
        let options = OptsBuilder::default()
            .ip_or_hostname(server.address.as_str())
            .prefer_socket(false)
            .user(Some("successor"))
            .pass(Some(password))
            .db_name(Some("mysql"));
        let logs_in = async || Conn::new(options.clone()).await.is_ok();
        eventually("the account has replicated", logs_in).await;
    }
}

fn reconfigure(cluster: &Deployment, key: &str, old: &str, new: &str) {
    for proxy in &cluster.proxies {
        let file = proxy.dir.join("shardwright.toml");
        let before = std::fs::read_to_string(&file).unwrap();
        let after = before.replace(&format!("{key} = '{old}'"), &format!("{key} = '{new}'"));
        assert_ne!(before, after);
        std::fs::write(file, after).unwrap();
    }
}

/// Restarts each metadata node and proxy. While it is down, the others must do its work.
async fn restart_in_turn(cluster: &mut Deployment, transfers: &Transfers) {
    for node in [0, 1, 2] {
        cluster.meta[node].kill();
        let change = ["settings", "set", "failover_interval_s", "0"];
        eventually("the other nodes accept a change", async || {
            cluster.try_ctl(&change).await.is_ok()
        })
        .await;
        cluster.meta[node].revive();
        let address = format!("{}:7000", cluster.meta[node].address);
        eventually("the node listens", async || {
            TcpStream::connect(&address).is_ok()
        })
        .await;
    }
    for (index, proxy) in cluster.proxies.iter_mut().enumerate() {
        proxy.signal("-TERM");
        eventually("the proxy stops", async || {
            try_connect(&proxy.address).await.is_err()
        })
        .await;
        let pause = transfers.resume(Instant::now(), Some(1 - index)).await;
        println!("the other proxy committed after {pause:?}");
        eventually("the proxy starts", async || {
            proxy.revive();
            try_connect(&proxy.address).await.is_ok()
        })
        .await;
        transfers.resume_everywhere().await;
    }
}

/// Runs the scenario on the MySQL installation in a directory, or else on MariaDB.
pub async fn rotate_everything(mysql: Option<&Path>) {
    let mut cluster =
        Deployment::with_meta_nodes("rotation", [&["a", "a"], &["a"]], mysql, 3).await;
    let transfers = Transfers::start(&cluster).await;
    // One file has the cluster token and the admin token.
    let command = &cluster.meta[0].command;
    let option = command.iter().position(|word| word == "--token-file");
    let token_file = command[option.unwrap() + 1].clone();
    let old_token = std::fs::read_to_string(&token_file).unwrap();

    std::fs::write(&token_file, format!("{old_token}\n{NEW_TOKEN}\n")).unwrap();
    on_primaries(&cluster, "CREATE USER successor IDENTIFIED BY 'old'").await;
    on_primaries(&cluster, &grant(mysql, "successor")).await;
    until_replicated(&cluster, "old").await;
    reconfigure(&cluster, "manager_user", MANAGER.0, "successor");
    reconfigure(&cluster, "manager_password", MANAGER.1, "old");
    restart_in_turn(&mut cluster, &transfers).await;

    std::fs::write(&token_file, format!("{NEW_TOKEN}\n{old_token}\n")).unwrap();
    let add_password = if mysql.is_some() {
        "ALTER USER successor IDENTIFIED BY 'new' RETAIN CURRENT PASSWORD"
    } else {
        "ALTER USER successor IDENTIFIED VIA mysql_native_password USING PASSWORD('old') \
         OR mysql_native_password USING PASSWORD('new')"
    };
    on_primaries(&cluster, add_password).await;
    until_replicated(&cluster, "new").await;
    reconfigure(&cluster, "manager_password", "old", "new");
    restart_in_turn(&mut cluster, &transfers).await;

    // The last round creates the proxies' accounts on another primary.
    assert_eq!(cluster.repair().await, 0);
    cluster.ctl(&["shard", "switchover", "s1"]).await;
    transfers.resume_everywhere().await;
    std::fs::write(&token_file, NEW_TOKEN).unwrap();
    let remove_password = if mysql.is_some() {
        "ALTER USER successor DISCARD OLD PASSWORD"
    } else {
        "ALTER USER successor IDENTIFIED VIA mysql_native_password USING PASSWORD('new')"
    };
    on_primaries(&cluster, remove_password).await;
    restart_in_turn(&mut cluster, &transfers).await;

    assert_eq!(cluster.repair().await, 0);
    transfers.stop().await;
    cluster.audit("after the rotation").await;
    std::fs::write(&token_file, old_token).unwrap();
    let refusal = cluster.try_ctl(&["shard", "list"]).await.unwrap_err();
    assert!(refusal.contains("token is missing or invalid"), "{refusal}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn secrets_are_rotated_under_load() {
    if enter_namespace(module_path!(), "secrets_are_rotated_under_load") {
        rotate_everything(None).await;
    }
}
