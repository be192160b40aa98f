//! Proxies stay within the servers' `max_connections` and `max_prepared_stmt_count`.

use crate::client_protocol::malformed_packets::Raw;
use crate::distributed_txn::atomic::testbed::{Testbed, log_in};
use crate::distributed_txn::atomic::wait_for;
use crate::harness::cluster::{Cluster, connect, error_of};
use crate::harness::wait::eventually;
use crate::schema_change::stored_objects::run;
use mysql_async::Conn;
use mysql_async::prelude::Queryable;
use wire::framer::Expect;

#[tokio::test]
async fn one_proxy_holds_a_hundred_transactions_and_shares_the_server_with_a_second() {
    let mut bed = Testbed::without_relays("hundred", "xa", 2, &["--workers", "2"]).await;
    let mut open = Vec::new();
    for _ in 0..100 {
        let mut c = connect(bed.cluster.port).await;
        run(
            &mut c,
            &["SET autocommit = 0", "SELECT COUNT(*) FROM bank.moves"],
        )
        .await;
        open.push(c);
    }
    for c in &mut open {
        run(c, &["COMMIT"]).await;
    }
    let _second = bed.proxy();
    let shrunk =
        "SELECT @@max_connections = 151 AND COUNT(*) < 80 FROM information_schema.PROCESSLIST";
    wait_for(&mut bed.direct[0], shrunk, 1).await;
    bed.cluster.stop();
}

#[tokio::test]
async fn exhaustion_fails_the_statement_with_1040_and_leaves_room_for_recovery() {
    let small = ["--shard-option", "max-connections=40"];
    let mut bed = Testbed::without_relays("exhausted", "compensating", 2, &small).await;
    let proxy = bed.proxy_with("[pool]\nwait_ms = 200\nconnections_per_shard = 500\n");
    let [a, b] = [bed.keys[0], bed.keys[1]];
    // Undo triggers are created while no transaction holds the table.
    let both = format!("INSERT INTO moves VALUES ({a}, 0), ({b}, 0)");
    run(
        &mut log_in(proxy.port).await.unwrap(),
        &[&both, "DELETE FROM moves"],
    )
    .await;
    let mut holders = Vec::new();
    let read = format!("SELECT 1 FROM moves WHERE k = {b}");
    let mut c = loop {
        let mut c = log_in(proxy.port).await.unwrap();
        run(&mut c, &["BEGIN"]).await;
        match c.query_drop(&read).await {
            Ok(()) => holders.push(c),
            Err(_) => break c,
        }
    };
    run(&mut c, &[&format!("INSERT INTO moves VALUES ({a}, 1)")]).await;
    for sql in [
        &read,
        "SELECT COUNT(*) FROM moves",
        "SELECT 1 FROM moves x JOIN moves y ON x.k = y.tx",
        "DELETE FROM moves",
        &format!("INSERT INTO moves VALUES ({a}, 2), ({b}, 2)"),
        &format!("UPDATE moves SET k = {b} WHERE k = {a}"),
    ] {
        let (code, text) = error_of(&mut c, sql).await;
        assert!(
            code == 1040 && text.contains("pool.wait_ms"),
            "{sql}: {code} {text}"
        );
    }
    let orphan = format!(
        "INSERT INTO shardwright_sys.provisional (gid) VALUES (X'{0:012x}{0:08x}{0:012x}')",
        1
    );
    run(&mut bed.direct[1], &[&orphan]).await;
    wait_for(
        &mut bed.direct[1],
        "SELECT COUNT(*) FROM shardwright_sys.provisional",
        0,
    )
    .await;
    for holder in &mut holders {
        run(holder, &["ROLLBACK"]).await;
    }
    run(
        &mut c,
        &[&format!("INSERT INTO moves VALUES ({b}, 1)"), "COMMIT"],
    )
    .await;
    assert_eq!(bed.settled().await, [[1].into(), [1].into()]);
    drop(proxy);
    bed.cluster.stop();
}

async fn prepare_and_close(c: &mut Conn, numbers: std::ops::Range<u32>) {
    for n in numbers {
        let statement = c
            .prep(format!("SELECT COUNT(*) + {n} FROM bank.moves WHERE k = ?"))
            .await
            .unwrap();
        assert_eq!(c.exec_first(&statement, (1,)).await.unwrap(), Some(n));
        c.close(statement).await.unwrap();
    }
}

#[tokio::test]
async fn closed_statements_are_evicted_from_every_connection_and_proxy() {
    let small = ["--shard-option", "max-prepared-stmt-count=40"];
    let mut bed = Testbed::without_relays("evicted", "xa", 1, &small).await;
    let second = bed.proxy();
    let mut in_transaction = connect(bed.cluster.port).await;
    run(&mut in_transaction, &["BEGIN"]).await;
    // Each client finds the server's limit used up by the statements that an idle client has left behind.
    prepare_and_close(&mut in_transaction, 0..40).await;
    prepare_and_close(&mut log_in(second.port).await.unwrap(), 100..300).await;
    prepare_and_close(&mut connect(bed.cluster.port).await, 300..500).await;
    prepare_and_close(&mut in_transaction, 0..100).await;
    run(&mut in_transaction, &["COMMIT"]).await;
    drop(second);
    bed.cluster.stop();
}

#[tokio::test]
async fn an_eviction_spares_open_cursors_and_closed_ones_leak_nothing() {
    let cluster = Cluster::start(
        "cursor-eviction",
        1,
        &["--shard-option", "max-prepared-stmt-count=20"],
    );
    let setup = [
        "CREATE DATABASE d",
        "CREATE TABLE d.t (n INT)",
        "INSERT INTO d.t VALUES (7)",
    ];
    run(&mut connect(cluster.port).await, &setup).await;
    let mut raw = Raw::log_in_at(cluster.port);
    let prepare = |raw: &mut Raw, n: u32| {
        raw.send(0, format!("\x16SELECT n AS n{n} FROM d.t").as_bytes());
        let (_, ok) = raw.read_response(Expect::Prepare, 0).remove(0);
        assert_eq!(ok[0], 0, "{}", String::from_utf8_lossy(&ok));
        ok[1..5].to_vec()
    };
    for round in 0..4 {
        let id = prepare(&mut raw, 0);
        raw.send(0, &[&[0x17], &id[..], &[1, 1, 0, 0, 0]].concat());
        raw.read_response(Expect::Cursor, 0);
        for n in 1..30 {
            prepare(&mut raw, round * 100 + n);
        }
        raw.send(0, &[&[0x1c], &id[..], &[9, 0, 0, 0]].concat());
        assert_eq!(raw.read_response(Expect::Rows, 0)[0].1, [0, 0, 7, 0, 0, 0]);
    }
    let mut server = connect(cluster.shard_port).await;
    run(&mut server, &["SET GLOBAL max_prepared_stmt_count = 1"]).await;
    eventually("no statement is left", async || {
        server.prep("DO 1").await.is_ok()
    })
    .await;
    cluster.stop();
}
