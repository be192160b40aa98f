//! Failed metadata nodes are reported, and a proxy that is cut off from all shards is not ready.

use super::deployment::Deployment;
use super::hosts::{Host, network};
use crate::distributed_txn::atomic::network::namespace::enter_namespace;
use crate::harness::wait::eventually;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

async fn until_page_has(proxy: &Host, path: &str, text: &str) {
    eventually(&format!("{path} says: {text}"), async || {
        let address = format!("{}:8080", proxy.address);
        let mut stream = tokio::net::TcpStream::connect(&address).await.unwrap();
        let request = format!("GET {path} HTTP/1.0\r\nHost: {address}\r\n\r\n");
        stream.write_all(request.as_bytes()).await.unwrap();
        let mut page = String::new();
        stream.read_to_string(&mut page).await.unwrap();
        page.contains(text)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lost_redundancy_and_quorum_are_reported() {
    if !enter_namespace(module_path!(), "lost_redundancy_and_quorum_are_reported") {
        return;
    }
    let cluster = Deployment::with_meta_nodes("processes", [&["a"], &["a"]], None, 3).await;
    cluster
        .ctl(&["settings", "set", "alerts.pending_period_s", "0"])
        .await;
    let servers = format!(
        "{} {}",
        cluster.servers[0].address, cluster.servers[1].address
    );
    network(&["cut", &cluster.proxies[1].address, &servers]);
    until_page_has(&cluster.proxies[1], "/readyz", "reaches no shard").await;
    network(&["heal"]);
    until_page_has(&cluster.proxies[1], "/readyz", "200 OK").await;

    for (node, text, metric, status) in [
        (
            2,
            "ends all failovers",
            "shardwright_metadata_nodes_down 1",
            " down ",
        ),
        (
            0,
            "reaches no quorum",
            "shardwright_metadata_quorum 0",
            "no quorum",
        ),
    ] {
        cluster.meta[node].signal("-STOP");
        until_page_has(&cluster.proxies[0], "/metrics", metric).await;
        cluster.until_output(&["alert", "list"], text).await;
        cluster.until_output(&["inspect"], text).await;
        cluster.until_output(&["cluster", "status"], status).await;
    }
}
