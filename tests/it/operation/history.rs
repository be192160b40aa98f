//! The statement history counts what was sent, over all proxies and across restarts.

use crate::harness::cluster::{connect, connect_as};
use crate::harness::configured::ProxyProcess;
use crate::harness::signal::signal;
use crate::harness::temp_dir::TestDir;
use crate::harness::wait::eventually;
use crate::operation::admin_api::get;
use crate::operation::peers::MultiProxy;
use crate::operation::shardctl::json;
use mysql_async::Conn;
use mysql_async::prelude::Queryable;
use serde_json::Value;

async fn send(mut c: Conn, count: u32) {
    for n in 0..count {
        c.query_drop(format!("SELECT {n} AS counted"))
            .await
            .unwrap();
    }
}

async fn stop(mut proxy: ProxyProcess) {
    signal("-TERM", proxy.pid());
    eventually("the proxy exits", async || proxy.has_exited()).await;
}

/// The count of the statements in a time range, and the reasons why some may be missing.
fn counted(cluster: &MultiProxy, range: &[&str]) -> (u64, String) {
    let history = &json(
        &cluster.first,
        &[&["top", "--limit", "100"], range].concat(),
    )["history"];
    let is_counted = |d: &&Value| d["text"] == "SELECT ? AS counted";
    let digest = history["digests"]
        .as_array()
        .unwrap()
        .iter()
        .find(is_counted);
    let count = digest.map_or(0, |d| d["totals"]["count"].as_u64().unwrap());
    (count, history["coverage"]["errors"].to_string())
}

/// Waits until the count is right and the errors contain `error`: a busy proxy may miss a call's timeout.
async fn until_counted(cluster: &MultiProxy, count: u64, error: &str) {
    eventually(
        &format!("{count} statements are counted, with {error}"),
        async || {
            let (found, errors) = counted(cluster, &["--since", "30d"]);
            assert!(found <= count, "{found} instead of {count}");
            found == count && errors.contains(error)
        },
    )
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn counts_survive_a_restart_and_a_damaged_store_costs_only_history() {
    let cluster = MultiProxy::start("history");
    let dir = TestDir::new("history-store");
    let settings = format!("[history]\ndir = \"{}\"\n", dir.display());
    let start = || cluster.add("second", &settings);
    let second = start();
    send(connect(cluster.first.port).await, 30).await;
    send(connect_as(second.port, "app", "pw").await, 200).await;
    until_counted(&cluster, 230, "[]").await;
    // These are not collected by any query before the proxy exits.
    send(connect_as(second.port, "app", "pw").await, 4).await;
    stop(second).await;
    until_counted(&cluster, 30, "no longer running are missing: second").await;
    let page = get(cluster.first.admin, "/statements");
    assert!(
        page.contains("Incomplete data") && page.contains("missing: second"),
        "{page}"
    );

    let second = start();
    send(connect_as(second.port, "app", "pw").await, 1_000).await;
    until_counted(&cluster, 1_234, "[]").await;
    let page = get(cluster.first.admin, "/statements?from=now-1h&text=counted");
    assert!(page.contains(">1,234<"), "{page}");
    assert_eq!(counted(&cluster, &["--since", "3h", "--until", "1h"]).0, 0);

    stop(second).await;
    for store in std::fs::read_dir(&*dir).unwrap().flatten() {
        for file in ["db", "conf"] {
            std::fs::write(store.path().join(file), [0x55; 5_000]).unwrap();
        }
    }
    let second = start();
    send(connect_as(second.port, "app", "pw").await, 5).await;
    until_counted(&cluster, 35, "has been set aside").await;
    drop(second);
    cluster.first.stop();
}
