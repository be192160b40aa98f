//! Cross-shard aggregates see whole transactions by default, also while proxies or the metadata service fail.

use crate::distributed_txn::coordinator_abort::MODES;
use crate::harness::cluster::{connect, connect_as, error_of};
use crate::harness::configured::ProxyProcess;
use crate::harness::signal::signal;
use crate::harness::tier::by_tier;
use crate::harness::wait::eventually;
use crate::operation::peers::MultiProxy;
use crate::operation::shardctl::ctl_ok;
use crate::schema_change::stored_objects::run;
use mysql_async::Conn;
use mysql_async::prelude::Queryable;
use std::cell::Cell;

const TOTAL: i64 = 2_000;
const SUM: &str = "SELECT SUM(balance) FROM account";

/// Creates the tables `account` and `other`, whose ids up to 10 are on the first shard, and the rest on the
/// second.
async fn bank(cluster: &MultiProxy) -> Conn {
    let mut c = connect(cluster.first.port).await;
    run(&mut c, &["CREATE DATABASE bank", "USE bank"]).await;
    let rows: Vec<_> = (1..=20).map(|id| format!("({id}, 100)")).collect();
    for table in ["account", "other"] {
        let create = format!(
            "CREATE TABLE {table} (id INT PRIMARY KEY, balance BIGINT) SHARD BY RANGE (id) \
             (PARTITION low VALUES LESS THAN (11) ON s1, PARTITION high VALUES LESS THAN (21) ON s2)"
        );
        run(
            &mut c,
            &[
                &create,
                &format!("INSERT INTO {table} VALUES {}", rows.join(", ")),
            ],
        )
        .await;
    }
    run(
        &mut c,
        &["CREATE VIEW total AS SELECT SUM(balance) AS amount FROM account"],
    )
    .await;
    c
}

async fn session(proxy: &ProxyProcess) -> Conn {
    let mut c = connect_as(proxy.port, "app", "pw").await;
    run(&mut c, &["USE bank"]).await;
    c
}

async fn transfer(c: &mut Conn, table: &str, id: usize) {
    let from = format!("UPDATE {table} SET balance = balance - 1 WHERE id = {id}");
    let to = format!("UPDATE {table} SET balance = balance + 1 WHERE id = {id} + 10");
    run(c, &["BEGIN", &from, &to, "COMMIT"]).await;
}

async fn number(c: &mut Conn, sql: &str) -> i64 {
    c.query_first(sql).await.expect(sql).expect(sql)
}

/// Reads the total with each kind of aggregate in turn, under autocommit and in transactions.
async fn read_totals(c: &mut Conn, rounds: usize) {
    let others = [
        "SELECT COALESCE(SUM(balance), 0) FROM account",
        "SELECT SUM(balance) OVER () FROM account LIMIT 1",
        "SELECT amount FROM total",
        "SELECT (SELECT SUM(balance) FROM account) FROM account WHERE id = 1",
        "SELECT SUM(part) FROM (SELECT SUM(balance) AS part FROM account GROUP BY id % 3) AS parts",
    ];
    for round in 0..rounds {
        assert_eq!(number(c, SUM).await, TOTAL, "round {round}");
        let sql = others[round % others.len()];
        let (before, after): (&[&str], &[&str]) = match round % 4 {
            0 => (&[], &[]),
            2 => (
                &["BEGIN", "SELECT @@version", "SET @a = 1 + 1"],
                &["COMMIT"],
            ),
            1 => (&["BEGIN"], &["COMMIT"]),
            _ => (&["SET autocommit = 0"], &["SET autocommit = 1"]),
        };
        run(c, before).await;
        assert_eq!(number(c, sql).await, TOTAL, "{before:?} {sql}");
        run(c, after).await;
    }
}

#[tokio::test]
async fn default_totals_are_right_beside_writers_at_two_proxies() {
    let cluster = MultiProxy::with_shards("totals", 2);
    let mut c = bank(&cluster).await;
    assert_eq!(
        c.query_first("SELECT @@shardwright_consistent_read")
            .await
            .unwrap(),
        Some("AUTO".to_string())
    );
    let proxies = ["second", "third"].map(|name| cluster.add_with(name, "", true));
    for mode in MODES {
        let mut writers = Vec::new();
        for (n, table) in ["account", "account", "account", "other"]
            .into_iter()
            .enumerate()
        {
            let mut writer = session(&proxies[n % 2]).await;
            run(
                &mut writer,
                &[&format!("SET shardwright_transaction_mode = {mode}")],
            )
            .await;
            // Undo triggers are created while no transaction uses the table.
            transfer(&mut writer, table, n + 1).await;
            writers.push((writer, table, n + 1));
        }
        let is_done = &Cell::new(false);
        let transfers = &Cell::new(0);
        let write = async |(mut writer, table, id): (Conn, &str, usize)| {
            while !is_done.get() {
                transfer(&mut writer, table, id).await;
                transfers.set(transfers.get() + 1);
            }
        };
        let [w1, w2, w3, w4] = [(); 4].map(|()| write(writers.pop().unwrap()));
        let mut d = session(&proxies[0]).await;
        let mut e = session(&proxies[1]).await;
        let rounds = by_tier(15, 500);
        let reading = async {
            tokio::join!(read_totals(&mut d, rounds), read_totals(&mut e, rounds));
            // Without the snapshot the anomaly must appear, or the test proves nothing.
            run(&mut d, &["SET shardwright_consistent_read = OFF"]).await;
            eventually("a total is wrong", async || {
                let mut is_wrong = false;
                for _ in 0..50 {
                    is_wrong |= number(&mut d, SUM).await != TOTAL;
                }
                is_wrong
            })
            .await;
            is_done.set(true);
        };
        tokio::join!(reading, w1, w2, w3, w4);
        assert!(transfers.get() > rounds / 2, "{mode}: {transfers:?}");
    }
    drop(proxies);
    cluster.first.stop();
}

#[tokio::test]
async fn a_silent_proxy_is_skipped_only_once_it_is_fenced() {
    let cluster = MultiProxy::with_shards("cut-faults", 2);
    ctl_ok(
        &cluster.first,
        &["settings", "set", "fence_after_ms", "3600000"],
    );
    let mut patient = bank(&cluster).await;
    let hasty = cluster.add_with("hasty", "[transactions]\nsnapshot_wait_ms = 0\n", true);
    let victim = cluster.add_with("victim", "", true);
    let mut c = session(&hasty).await;
    let mut writer = session(&victim).await;
    transfer(&mut writer, "account", 1).await;
    transfer(&mut c, "account", 2).await;

    signal("-STOP", victim.pid());
    run(&mut c, &["BEGIN"]).await;
    let (code, text) = error_of(&mut c, SUM).await;
    assert!(
        code == 1205 && text.contains("proxy victim"),
        "{code} {text}"
    );
    // The transaction is still open, as after any error 1205.
    run(
        &mut c,
        &["UPDATE account SET balance = 0 WHERE id = 5", "ROLLBACK"],
    )
    .await;
    assert_eq!(number(&mut c, &format!("{SUM} WHERE id = 5")).await, 100);
    transfer(&mut c, "account", 2).await;
    run(&mut c, &["SET shardwright_consistent_read = OFF"]).await;
    assert_eq!(number(&mut c, SUM).await, TOTAL);

    // A dead proxy is fenced long before fence_after_ms.
    signal("-KILL", victim.pid());
    eventually("the total can be read", async || {
        patient.query_drop(SUM).await.is_ok()
    })
    .await;
    assert_eq!(number(&mut patient, SUM).await, TOTAL);

    // The accounts on the shards show that no other proxy has joined.
    let node = std::fs::read_to_string(cluster.first.dir.join("meta/n1/pid")).unwrap();
    let node = node.trim().parse().unwrap();
    run(&mut c, &["SET shardwright_consistent_read = DEFAULT"]).await;
    eventually("the second proxy reads the total", async || {
        c.query_drop(SUM).await.is_ok()
    })
    .await;
    signal("-STOP", node);
    eventually("the proxy list is stale", async || {
        patient.query_drop("SHOW PROCESSLIST").await.unwrap();
        patient.get_warnings() > 0
    })
    .await;
    transfer(&mut c, "account", 2).await;
    let total = patient.query_first(SUM).await;
    signal("-CONT", node);
    assert_eq!(total.unwrap(), Some(TOTAL));
    drop(hasty);
    cluster.first.stop();
}
