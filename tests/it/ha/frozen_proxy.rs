//! A frozen proxy is fenced so that totals resume, and rejoins by itself. A frozen metadata service gets no
//! proxy fenced.

use super::deployment::{Deployment, SHARDS};
use super::transfers::Transfers;
use crate::distributed_txn::atomic::network::namespace::enter_namespace;
use crate::harness::wait::eventually;
use mysql_async::Conn;
use mysql_async::prelude::Queryable;
use serde_json::Value;
use std::path::Path;
use std::time::{Duration, Instant};

/// Returns the JSON output of a shardctl command whatever its exit code, or null if there is none.
pub(super) async fn output(cluster: &Deployment, command: [&str; 2]) -> Value {
    let args = [command[0], command[1], "--output", "json"];
    let (Ok(text) | Err(text)) = cluster.try_ctl(&args).await;
    // Leaves CPU time for the cluster when this is polled.
    tokio::time::sleep(Duration::from_millis(300)).await;
    serde_json::from_str(&text).unwrap_or_default()
}

/// Returns the incarnations of the registered proxies.
pub(super) async fn incarnations(cluster: &Deployment) -> Vec<u64> {
    let list = output(cluster, ["proxy", "list"]).await;
    let proxies = list.as_array().unwrap().iter();
    proxies
        .map(|p| p["incarnation"].as_u64().unwrap())
        .collect()
}

/// Waits until the inspection and a firing alert of this name both contain `text`.
pub(super) async fn until_reported(cluster: &Deployment, alert: &str, text: &str) {
    eventually(&format!("inspect reports {text}"), async || {
        let (Ok(report) | Err(report)) = cluster.try_ctl(&["inspect"]).await;
        report.contains(text)
    })
    .await;
    eventually(&format!("{alert} fires"), async || {
        let alerts = output(cluster, ["alert", "list"]).await;
        let mut firing = alerts["firing"].as_array().into_iter().flatten();
        firing.any(|a| a["name"] == alert && a["text"].as_str().unwrap().contains(text))
    })
    .await;
}

/// Waits until the total of all accounts can be read, and checks it.
pub(super) async fn until_total(conn: &mut Conn) {
    eventually("the total can be read", async || {
        let sql = "SELECT SUM(money) FROM bank.accounts_auto";
        let Ok(total) = conn.query_first::<i64, _>(sql).await else {
            return false;
        };
        assert_eq!(total, Some(0));
        true
    })
    .await;
}

/// Freezes one of two proxies under transfers, and then the metadata service.
pub async fn freeze_proxy(mysql: Option<&Path>) {
    let mut cluster = Deployment::start("frozen-proxy", [&["a", "b"], &["a", "b"]], mysql).await;
    let transfers = Transfers::start(&cluster).await;
    let mut reader = cluster.proxies[0].connect().await;
    until_total(&mut reader).await;
    // This transaction is open during the freeze, and must not be able to commit afterwards.
    let mut stale = cluster.proxies[1].connect().await;
    for sql in ["BEGIN", "INSERT INTO bank.moves VALUES (1, -1)"] {
        stale.query_drop(sql).await.unwrap();
    }

    cluster.proxies[1].signal("-STOP");
    let frozen = Instant::now();
    until_total(&mut reader).await;
    println!("Totals resumed after {:.1?}", frozen.elapsed());
    let from_frozen = format!(
        "SELECT COUNT(*) FROM information_schema.PROCESSLIST WHERE HOST LIKE '{}:%' AND USER <> '{}' \
         AND DB = 'bank'",
        cluster.proxies[1].address,
        super::hosts::MANAGER.0
    );
    for shard in SHARDS {
        let primary = cluster.members(shard).await[0];
        let mut server = cluster.servers[primary].connect().await;
        let connections: Option<u64> = server.query_first(&from_frozen).await.unwrap();
        assert_eq!(connections, Some(0), "{shard}");
    }
    assert!(
        cluster.proxies[0]
            .log()
            .contains("blocks consistent reads, replies to no call")
    );
    until_reported(&cluster, "ProxySilent", "stopped responding and was fenced").await;

    cluster.proxies[1].signal("-CONT");
    let outage = transfers.resume(Instant::now(), Some(1)).await;
    println!("The fenced proxy committed again after {outage:.1?}");
    assert!(stale.query_drop("COMMIT").await.is_err());
    until_total(&mut cluster.proxies[1].connect().await).await;
    eventually("the alert is resolved", async || {
        let alerts = output(&cluster, ["alert", "list"]).await;
        let firing = alerts["firing"].as_array();
        firing.is_some_and(|all| all.iter().all(|a| a["name"] != "ProxySilent"))
    })
    .await;

    let registered = incarnations(&cluster).await;
    cluster.meta[0].signal("-STOP");
    // The fault must outlast fence_after_ms.
    tokio::time::sleep(Duration::from_secs(33)).await;
    until_total(&mut reader).await;
    cluster.meta[0].signal("-CONT");
    cluster.repair().await;
    transfers.resume_everywhere().await;
    assert_eq!(incarnations(&cluster).await, registered);
    transfers.stop().await;
    cluster.audit("a frozen proxy").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn totals_resume_beside_a_frozen_proxy() {
    if enter_namespace(module_path!(), "totals_resume_beside_a_frozen_proxy") {
        freeze_proxy(None).await;
    }
}
