//! Replica promotion: a shard is pointed to a replica while its former primary is still running.

use super::testbed::{Testbed, log_in};
use super::{FaultAction, FaultRule, wait_for};
use crate::harness::cluster::{connect, error_of};
use crate::harness::replica::{Replica, position};
use crate::harness::wait::eventually;
use crate::operation::shardctl::ctl_at;
use crate::schema_change::stored_objects::run;
use mysql_async::Conn;
use mysql_async::prelude::Queryable;

fn point_s1_to(bed: &Testbed, port: u16, more: &[&str]) -> (i32, String) {
    let port = port.to_string();
    let add = ["shard", "add", "s1", "127.0.0.1", "--port", &port, "--yes"];
    ctl_at(bed.cluster.admin, &[&add, more].concat())
}

/// Begins a transaction that writes on the first `shards` shards. s1 is its coordinator.
async fn begin(c: &mut Conn, bed: &Testbed, shards: usize, tx: u64) {
    run(c, &["BEGIN"]).await;
    for k in &bed.keys[..shards] {
        run(c, &[&format!("INSERT INTO bank.moves VALUES ({k}, {tx})")]).await;
    }
}

async fn the_former_primary_is_cut_off(mode: &'static str) {
    let mut bed = Testbed::without_relays("promotion", mode, 2, &[]).await;
    let survivor = bed.proxy();
    let mut replica = Replica::of(bed.ports[0]).await;
    let mut open = log_in(survivor.port).await.unwrap();
    begin(&mut open, &bed, 1, 1).await;
    let before = replica.catch_up(&mut bed.direct[0]).await;
    let relay = bed.faults.start_relay(replica.port, "".into()).await;
    let (code, text) = point_s1_to(&bed, relay, &[]);
    assert_eq!(code, 0, "{text}");
    run(&mut replica.conn, &["STOP SLAVE"]).await;
    let mut former = std::mem::replace(&mut bed.direct[0], connect(replica.port).await);

    // This proxy dies between the decision and the commit on s2.
    let victim = bed.proxy();
    let mut c = log_in(victim.port).await.unwrap();
    begin(&mut c, &bed, 2, 2).await;
    bed.faults.await_full_responses();
    bed.faults.arm([FaultRule {
        text: "'committed', SYSDATE",
        after: 0,
        action: FaultAction::KillAfter(victim.pid()),
    }]);
    c.query_drop("COMMIT").await.unwrap_err();
    assert_eq!(bed.settled().await, [[2].into(), [2].into()]);
    let term = "SELECT HEX(SUBSTRING(gid, 7, 2)) FROM shardwright_sys.branch";
    assert_eq!(
        replica.conn.query::<String, _>(term).await.unwrap(),
        ["0001"]
    );

    error_of(&mut open, "COMMIT").await;
    assert_eq!(position(&mut former).await, before, "errant transactions");
    assert!(text.contains("still accepts writes"), "{text}");
    drop((survivor, victim, replica));
    bed.cluster.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn recovery_queries_the_new_primary_with_xa() {
    the_former_primary_is_cut_off("xa").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn recovery_queries_the_new_primary_without_xa() {
    the_former_primary_is_cut_off("compensating").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_proxy_with_an_outdated_catalog_decides_nothing_on_the_former_primary() {
    let mut bed = Testbed::without_relays("outdated", "compensating", 2, &[]).await;
    // Each id holds a time, a term and a coordinator shard. Recovery reaches the first id first.
    let gids = [(1, 1, 1), (2, 0, 2)]
        .map(|(ms, term, shard)| format!("(X'{ms:012x}{term:04x}{shard:04x}{:012x}')", 0));
    let branches = format!(
        "INSERT INTO shardwright_sys.provisional (gid) VALUES {}",
        gids.join(",")
    );
    run(&mut bed.direct[1], &[&branches]).await;
    let in_doubt = "SELECT COUNT(*) FROM shardwright_sys.provisional";
    wait_for(&mut bed.direct[1], in_doubt, 1).await;
    let decisions = "SELECT COUNT(*) FROM shardwright_sys.branch";
    assert_eq!(bed.direct[0].query_first(decisions).await.unwrap(), Some(0));
    let relay = bed.faults.start_relay(bed.ports[0], "".into()).await;
    assert_eq!(point_s1_to(&bed, relay, &[]).0, 0);
    wait_for(&mut bed.direct[1], in_doubt, 0).await;
    bed.cluster.stop();
}

#[tokio::test]
async fn a_read_only_primary_gets_no_errant_transactions() {
    let mut bed = Testbed::without_relays("read-only", "compensating", 2, &[]).await;
    let proxy = bed.proxy();
    let mut c = log_in(proxy.port).await.unwrap();
    let mut root = connect(bed.cluster.port).await;
    // s1 stays writable as the coordinator; s2 has no undo triggers yet.
    run(&mut bed.direct[1], &["SET GLOBAL read_only = 1"]).await;
    let before = position(&mut bed.direct[1]).await;
    begin(&mut c, &bed, 1, 1).await;
    error_of(
        &mut c,
        &format!("INSERT INTO moves VALUES ({}, 1)", bed.keys[1]),
    )
    .await;
    error_of(&mut root, "CREATE DATABASE more").await;
    assert_eq!(position(&mut bed.direct[1]).await, before);
    drop(proxy);
    bed.cluster.stop();
}

#[tokio::test]
async fn a_replica_that_lags_is_refused_unless_forced() {
    let mut bed = Testbed::without_relays("lagging", "xa", 1, &[]).await;
    let mut replica = Replica::of(bed.ports[0]).await;
    replica.catch_up(&mut bed.direct[0]).await;
    let (_, report) = ctl_at(bed.cluster.admin, &["inspect", "--output", "json"]);
    assert!(
        report.contains("connected replicas: 1") && report.contains("semi-sync is off"),
        "{report}"
    );
    run(&mut replica.conn, &["STOP SLAVE", "RESET SLAVE ALL"]).await;
    let mut c = connect(bed.cluster.port).await;
    run(&mut c, &["INSERT INTO bank.moves VALUES (1, 1)"]).await;
    let lacking = format!("lacks GTID {}", position(&mut bed.direct[0]).await);
    let is_refused = |bed: &Testbed| {
        let (code, text) = point_s1_to(bed, replica.port, &[]);
        assert!(code == 1 && text.contains(&lacking), "{text}");
    };
    is_refused(&bed);
    // Once the second health check has started, the first has recorded the GTID position.
    let primary = &mut bed.direct[0];
    run(
        primary,
        &["SET GLOBAL log_output = 'TABLE', GLOBAL general_log = 1"],
    )
    .await;
    let checks =
        "SELECT COUNT(*) >= 2 FROM mysql.general_log WHERE argument LIKE 'SELECT VERSION()%gtid%'";
    wait_for(primary, checks, 1).await;
    bed.cluster.kill_shard("s1");
    is_refused(&bed);
    assert_eq!(point_s1_to(&bed, replica.port, &["--force"]).0, 0);
    let rows = "SELECT COUNT(*) FROM bank.moves";
    eventually("the replica serves", async || {
        c.query_first(rows).await.ok() == Some(Some(0))
    })
    .await;
    bed.cluster.stop();
}
