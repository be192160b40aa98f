//! A shard is pointed to a replica while its former primary still runs.

use super::bed::{Bed, log_in};
use super::{Act, Trap, comes_to};
use crate::cluster::{connect, error_of};
use crate::objects::run;
use crate::replica::{Replica, position};
use crate::shardctl::at;
use crate::wait::eventually;
use mysql_async::Conn;
use mysql_async::prelude::Queryable;

fn point_s1_to(bed: &Bed, port: u16, more: &[&str]) -> (i32, String) {
    let port = port.to_string();
    let add = ["shard", "add", "s1", "127.0.0.1", "--port", &port, "--yes"];
    at(bed.cluster.admin, &[&add, more].concat())
}

/// Begins a transaction that writes on the first `shards` shards. s1 is its coordinator.
async fn begin(c: &mut Conn, bed: &Bed, shards: usize, tx: u64) {
    run(c, &["BEGIN"]).await;
    for k in &bed.keys[..shards] {
        run(c, &[&format!("INSERT INTO bank.moves VALUES ({k}, {tx})")]).await;
    }
}

async fn the_former_primary_is_cut_off(mode: &'static str) {
    let mut bed = Bed::without_lines("promotion", mode, 2, &[]).await;
    let survivor = bed.proxy();
    let mut replica = Replica::of(bed.ports[0]).await;
    let mut open = log_in(survivor.port).await.unwrap();
    begin(&mut open, &bed, 1, 1).await;
    let before = replica.catch_up(&mut bed.behind[0]).await;
    let line = bed.traps.line_to(replica.port, "".into()).await;
    let (code, text) = point_s1_to(&bed, line, &[]);
    assert_eq!(code, 0, "{text}");
    run(&mut replica.conn, &["STOP SLAVE"]).await;
    let mut former = std::mem::replace(&mut bed.behind[0], connect(replica.port).await);

    // This proxy dies between the decision and the commit on s2.
    let victim = bed.proxy();
    let mut c = log_in(victim.port).await.unwrap();
    begin(&mut c, &bed, 2, 2).await;
    bed.traps.await_whole_answers();
    bed.traps.arm([Trap {
        text: "'committed', SYSDATE",
        after: 0,
        act: Act::KillAfter(victim.pid()),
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
    assert!(text.contains("still takes writes"), "{text}");
    drop((survivor, victim, replica));
    bed.cluster.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn recovery_asks_the_new_primary_with_xa() {
    the_former_primary_is_cut_off("xa").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn recovery_asks_the_new_primary_without_xa() {
    the_former_primary_is_cut_off("compensating").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_proxy_with_an_outdated_catalog_decides_nothing_on_the_former_primary() {
    let mut bed = Bed::without_lines("outdated", "compensating", 2, &[]).await;
    // Time, term, coordinator shard. Recovery comes to the first one first.
    let gids = [(1, 1, 1), (2, 0, 2)]
        .map(|(ms, term, shard)| format!("(X'{ms:012x}{term:04x}{shard:04x}{:012x}')", 0));
    let branches = format!(
        "INSERT INTO shardwright_sys.provisional (gid) VALUES {}",
        gids.join(",")
    );
    run(&mut bed.behind[1], &[&branches]).await;
    let in_doubt = "SELECT COUNT(*) FROM shardwright_sys.provisional";
    comes_to(&mut bed.behind[1], in_doubt, 1).await;
    let decisions = "SELECT COUNT(*) FROM shardwright_sys.branch";
    assert_eq!(bed.behind[0].query_first(decisions).await.unwrap(), Some(0));
    let line = bed.traps.line_to(bed.ports[0], "".into()).await;
    assert_eq!(point_s1_to(&bed, line, &[]).0, 0);
    comes_to(&mut bed.behind[1], in_doubt, 0).await;
    bed.cluster.stop();
}

#[tokio::test]
async fn a_read_only_primary_gets_no_errant_transactions() {
    let mut bed = Bed::without_lines("read-only", "compensating", 2, &[]).await;
    let proxy = bed.proxy();
    let mut c = log_in(proxy.port).await.unwrap();
    let mut root = connect(bed.cluster.port).await;
    // s1 stays writable as the coordinator; s2 has no undo triggers yet.
    run(&mut bed.behind[1], &["SET GLOBAL read_only = 1"]).await;
    let before = position(&mut bed.behind[1]).await;
    begin(&mut c, &bed, 1, 1).await;
    error_of(
        &mut c,
        &format!("INSERT INTO moves VALUES ({}, 1)", bed.keys[1]),
    )
    .await;
    error_of(&mut root, "CREATE DATABASE more").await;
    assert_eq!(position(&mut bed.behind[1]).await, before);
    drop(proxy);
    bed.cluster.stop();
}

#[tokio::test]
async fn a_replica_that_lags_is_refused_unless_forced() {
    let mut bed = Bed::without_lines("lagging", "xa", 1, &[]).await;
    let mut replica = Replica::of(bed.ports[0]).await;
    replica.catch_up(&mut bed.behind[0]).await;
    let (_, report) = at(bed.cluster.admin, &["inspect", "--output", "json"]);
    assert!(
        report.contains("1 replicas follow") && report.contains("semi-sync is off"),
        "{report}"
    );
    run(&mut replica.conn, &["STOP SLAVE", "RESET SLAVE ALL"]).await;
    let mut c = connect(bed.cluster.port).await;
    run(&mut c, &["INSERT INTO bank.moves VALUES (1, 1)"]).await;
    let lacking = format!("lacks GTID {}", position(&mut bed.behind[0]).await);
    let is_refused = |bed: &Bed| {
        let (code, text) = point_s1_to(bed, replica.port, &[]);
        assert!(code == 1 && text.contains(&lacking), "{text}");
    };
    is_refused(&bed);
    // When the second health check has begun, the first has noted the position.
    let primary = &mut bed.behind[0];
    run(
        primary,
        &["SET GLOBAL log_output = 'TABLE', GLOBAL general_log = 1"],
    )
    .await;
    let checks =
        "SELECT COUNT(*) >= 2 FROM mysql.general_log WHERE argument LIKE 'SELECT @@global.gtid%'";
    comes_to(primary, checks, 1).await;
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
