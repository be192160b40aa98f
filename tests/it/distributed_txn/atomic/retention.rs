//! Decision records and undo logs are purged, but never while recovery may still need them. A branch whose
//! decision is gone would be undone even though its coordinator has committed.

use super::commit_faults::transaction;
use super::testbed::{FAST_RECOVERY, log_in};
use super::{FaultAction, FaultRule, RECOVERY_TIMEOUT, Testbed, wait_for};
use crate::distributed_txn::undo::fixture::Account;
use crate::harness::cluster::connect;
use crate::harness::signal::Frozen;
use crate::harness::wait::eventually;
use crate::schema_change::stored_objects::run;
use mysql_async::Conn;
use mysql_async::prelude::Queryable;
use std::time::{Duration, Instant};

/// The minimum retention time of decisions.
const RETENTION: Duration = Duration::from_secs(2);

fn short_retention() -> String {
    format!(
        "{FAST_RECOVERY}decision_retention_s = {}\n",
        RETENTION.as_secs()
    )
}

/// Builds the id of a transaction from 1970 whose coordinator is the first shard. Ids ascend with `n`.
fn gid(n: u32) -> String {
    format!("{n:012x}00000001{:012x}", 0)
}

async fn insert_decision(coordinator: &mut Conn, n: u32, state: &str, days_ago: u32) {
    let row = format!("X'{}', '{state}', NOW() - INTERVAL {days_ago} DAY", gid(n));
    run(
        coordinator,
        &[&format!(
            "INSERT INTO shardwright_sys.branch VALUES ({row})"
        )],
    )
    .await;
}

fn decisions(n: u32) -> String {
    format!(
        "SELECT COUNT(*) FROM shardwright_sys.branch WHERE gid = X'{}'",
        gid(n)
    )
}

async fn has_decision(coordinator: &mut Conn, n: u32) -> bool {
    coordinator.query_first(decisions(n)).await.unwrap() == Some(1)
}

/// Prepares a branch on the second shard. It cannot be resolved while the returned connection is open.
async fn prepared(bed: &Testbed, n: u32) -> Conn {
    let mut c = connect(bed.ports[1]).await;
    let xid = txn::Xid {
        gid: gid(n).parse().unwrap(),
        shard: catalog::ShardId(2),
    };
    let insert = format!("INSERT INTO bank.moves VALUES ({}, {n})", bed.keys[1]);
    let [start, end, prepare] = ["START", "END", "PREPARE"].map(|verb| format!("XA {verb} {xid}"));
    run(&mut c, &[&start, &insert, &end, &prepare]).await;
    c
}

async fn has_committed(bed: &mut Testbed, n: u32) -> bool {
    bed.settled().await[1].contains(&u64::from(n))
}

/// A server that has lost the XID of a branch shows it only as a transaction without a connection.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn decisions_are_retained_while_a_shard_may_hide_a_branch() {
    let mut bed = Testbed::new("retention-hidden", "xa").await;
    let mut coordinator = connect(bed.ports[0]).await;
    let mut c = connect(bed.ports[1]).await;
    let insert = format!("INSERT INTO bank.moves VALUES ({}, 1)", bed.keys[1]);
    let steps = ["XA START 'x'", &insert, "XA END 'x'", "XA PREPARE 'x'"];
    run(&mut c, &steps).await;
    c.disconnect().await.unwrap();
    insert_decision(&mut coordinator, 1, "committed", 1).await;
    tokio::time::sleep(RETENTION).await;
    let _proxy = bed.proxy_with(&short_retention());
    tokio::time::sleep(3 * RETENTION).await;
    assert!(has_decision(&mut coordinator, 1).await);
    run(&mut bed.direct[1], &["XA ROLLBACK 'x'"]).await;
    wait_for(&mut coordinator, &decisions(1), 0).await;
    bed.cluster.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn decisions_are_purged_when_no_branch_needs_them() {
    let mut bed = Testbed::new("retention", "xa").await;
    let proxy = bed.proxy_with(&short_retention());
    let mut coordinator = connect(bed.ports[0]).await;
    insert_decision(&mut coordinator, 5, "committed", 0).await;
    let branch = prepared(&bed, 5).await;
    // Decisions 1 and 2 are purged, which proves that the purge has run. Abort records are retained for a
    // week.
    tokio::time::sleep(2 * RETENTION).await;
    insert_decision(&mut coordinator, 3, "aborted", 6).await;
    insert_decision(&mut coordinator, 2, "aborted", 8).await;
    insert_decision(&mut coordinator, 1, "committed", 1).await;
    // The record of a barrier write, which a MySQL shard gets before every account change.
    insert_decision(&mut coordinator, 0, "aborted", 1).await;
    for n in [0, 1, 2] {
        wait_for(&mut coordinator, &decisions(n), 0).await;
    }
    assert!(has_decision(&mut coordinator, 3).await && has_decision(&mut coordinator, 5).await);

    // An unreachable shard may hold any branch.
    bed.cluster.kill_shard("s2");
    drop(branch);
    tokio::time::sleep(2 * RETENTION).await;
    assert!(has_decision(&mut coordinator, 5).await);
    purged_decision_is_not_replaced_by_an_abort(&mut coordinator, 5).await;
    bed.start_dead_servers().await;
    assert!(has_committed(&mut bed, 5).await);
    // A proxy that stalls between listing the branch and asking for its decision still records an abort.
    let commit_record = format!("{} AND state = 'committed'", decisions(5));
    wait_for(&mut coordinator, &commit_record, 0).await;

    frozen_proxy_purges_no_new_decision(&mut bed, &mut coordinator, proxy.pid()).await;
    drop(proxy);
    bed.cluster.stop();
}

/// A proxy that reaches a shard again before the others finishes its branch and purges the decision.
async fn purged_decision_is_not_replaced_by_an_abort(coordinator: &mut Conn, n: u32) {
    let purge = decisions(n).replace("SELECT COUNT(*)", "DELETE");
    run(coordinator, &[&purge]).await;
    tokio::time::sleep(RETENTION / 2).await;
    assert!(!has_decision(coordinator, n).await);
    insert_decision(coordinator, n, "committed", 1).await;
}

/// The branches that a proxy listed before it was frozen say nothing about branches prepared since.
async fn frozen_proxy_purges_no_new_decision(
    bed: &mut Testbed,
    coordinator: &mut Conn,
    proxy: i32,
) {
    let text = "DELETE FROM shardwright_sys.branch";
    let after = 0;
    let action = FaultAction::Freeze(proxy, 3 * RETENTION);
    bed.faults.arm([FaultRule {
        text,
        after,
        action,
    }]);
    assert!(bed.faults.fired(RECOVERY_TIMEOUT).await);
    insert_decision(coordinator, 7, "committed", 0).await;
    let branch = prepared(bed, 7).await;
    insert_decision(coordinator, 6, "committed", 1).await;
    wait_for(coordinator, &decisions(6), 0).await;
    assert!(has_decision(coordinator, 7).await);
    drop(branch);
    assert!(has_committed(bed, 7).await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn undo_logs_and_decisions_are_purged_without_xa() {
    let mut bed = Testbed::new("forgetting", "compensating").await;
    let other = bed.proxy_with(&short_retention());
    let proxy = bed.proxy_with(&short_retention());
    let mut c = log_in(proxy.port).await.unwrap();
    transaction(&mut c, &bed.keys, 1).await.unwrap();
    abandoned_undo_records_are_purged(&mut bed).await;
    blocked_branch_retains_no_other_decision(&mut bed).await;

    // The coordinator commits, but its response is lost. The proxy's follow-up query arrives after the other
    // proxy has completed the transaction and purged its decision, so a missing decision must not be read as
    // "rolled back".
    let rule = |text, action| FaultRule {
        text,
        after: 0,
        action,
    };
    bed.faults.arm([
        rule("'committed', SYSDATE", FaultAction::LoseResponse),
        rule(
            "'aborted', SYSDATE",
            FaultAction::Freeze(proxy.pid(), 4 * RETENTION),
        ),
    ]);
    match transaction(&mut c, &bed.keys, 2).await {
        Ok(()) => {}
        Err(mysql_async::Error::Server(e)) => assert!(e.message.contains("Check the data"), "{e}"),
        Err(e) => panic!("{e}"),
    }
    assert!(bed.settled().await.iter().all(|there| there.contains(&2)));
    drop((c, proxy, other));
    bed.cluster.stop();
}

/// A blocked branch may wait for days, and its own decision already exists.
async fn blocked_branch_retains_no_other_decision(bed: &mut Testbed) {
    let blocked = gid(21);
    let all = [
        &format!("SET @shardwright_gid = X'{blocked}'"),
        "BEGIN",
        &format!("INSERT INTO bank.moves VALUES ({}, 21)", bed.keys[1]),
        &format!("INSERT INTO shardwright_sys.provisional (gid) VALUES (X'{blocked}')"),
        "SET @shardwright_gid = NULL, @shardwright_undoing = 1",
        // This delete is neither undo-logged nor lock-checked, so the undo sees it as another transaction's
        // change.
        "DELETE FROM bank.moves WHERE tx = 21",
        "SET @shardwright_undoing = NULL",
        "COMMIT",
    ];
    run(&mut bed.direct[1], &all).await;
    bed.settled_or_blocked().await;
    insert_decision(&mut bed.direct[0], 22, "committed", 1).await;
    wait_for(&mut bed.direct[0], &decisions(22), 0).await;
    let mut dba = connect(bed.cluster.port).await;
    run(
        &mut dba,
        &[&format!("RESOLVE TRANSACTION '{blocked}' UNDO")],
    )
    .await;
}

/// The undo records of a transaction that committed on only one shard are left behind if its proxy dies.
async fn abandoned_undo_records_are_purged(bed: &mut Testbed) {
    let key = bed.keys[1];
    let port = bed.ports[1];
    let mut open = connect(port).await;
    let second = &mut bed.direct[1];
    let change = async |c: &mut Conn, gid: &str, tx: u32| {
        let set = format!("SET @shardwright_gid = X'{gid}'");
        let insert = format!("INSERT INTO bank.moves VALUES ({key}, {tx})");
        run(c, &[&set, "BEGIN", &insert, "SET @shardwright_gid = NULL"]).await;
    };
    // The coordinator in this id is not a shard, so the branch stays in doubt.
    let in_doubt = format!("{:012x}{:08x}{:012x}", 11, 99, 0);
    let provisional =
        format!("INSERT INTO shardwright_sys.provisional (gid) VALUES (X'{in_doubt}')");
    change(second, &in_doubt, 11).await;
    run(second, &[&provisional, "COMMIT"]).await;
    for n in [12, 15] {
        change(second, &gid(n), n).await;
        run(second, &["COMMIT"]).await;
    }
    change(&mut open, &gid(13), 13).await;
    let mut manager = Account {
        port,
        user: "root",
        password: "",
    }
    .manager()
    .await;
    let before: txn::Gid = gid(14).parse().unwrap();
    txn::undo::log_purge::purge_abandoned(&mut manager, before.bytes())
        .await
        .unwrap();
    run(&mut open, &["COMMIT"]).await;
    let undo_table = undo_table_of_moves(second).await;
    let left = format!("SELECT tx FROM {undo_table} WHERE tx > 10 ORDER BY tx");
    // Remaining: 11 is in doubt, 13 was uncommitted during the purge, and 15 is too recent.
    assert_eq!(second.query::<u32, _>(left).await.unwrap(), [11, 13, 15]);
    let mut dba = connect(bed.cluster.port).await;
    run(
        &mut dba,
        &[&format!("RESOLVE TRANSACTION '{in_doubt}' UNDO")],
    )
    .await;
}

async fn undo_table_of_moves(shard: &mut Conn) -> String {
    let find = "SELECT CONCAT(TABLE_SCHEMA, '.', TABLE_NAME) FROM information_schema.TABLES \
        WHERE TABLE_COMMENT LIKE '% bank.moves'";
    shard.query_first(find).await.unwrap().unwrap()
}

/// A schema change holds back writers while it waits for the purge of recent commits.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn purge_of_a_large_transaction_delays_no_later_purge() {
    /// A row beyond the first batch of a purge.
    const LAST: u32 = 11_000;
    let mut bed = Testbed::without_relays("backlog", "compensating", 2, &[]).await;
    let proxy = bed.proxy_with("recovery_delay_ms = 3600000\n");
    let mut c = log_in(proxy.port).await.unwrap();
    transaction(&mut c, &bed.keys, 1).await.unwrap();
    // Otherwise its recovery would do the purges.
    let other_proxy = Frozen::process(bed.cluster.pid());
    let participant = &mut bed.direct[1];
    let undo_table = undo_table_of_moves(participant).await;
    let gate = format!(
        "CREATE TRIGGER shardwright_sys.gate BEFORE DELETE ON {undo_table} FOR EACH ROW \
         DO IF(OLD.tx = {LAST}, GET_LOCK('gate', 3600), 0)"
    );
    run(participant, &["DO GET_LOCK('gate', 0)", &gate]).await;
    let rows = Vec::from_iter((10..=LAST).map(|tx| format!("({}, {tx})", bed.keys[1])));
    let large = [
        "BEGIN",
        &format!("INSERT INTO moves VALUES ({}, {LAST})", bed.keys[0]),
        &format!("INSERT INTO moves VALUES {}", rows.join(", ")),
        "COMMIT",
    ];
    run(&mut c, &large).await;
    let at_gate = "SELECT COUNT(*) FROM information_schema.PROCESSLIST WHERE STATE = 'User lock'";
    wait_for(participant, at_gate, 1).await;

    transaction(&mut c, &bed.keys, 2).await.unwrap();
    let entries = format!("SELECT COUNT(*) FROM {undo_table}");
    wait_for(participant, &format!("{entries} WHERE tx = 2"), 0).await;

    run(participant, &["DO RELEASE_LOCK('gate')"]).await;
    wait_for(participant, &entries, 0).await;
    let lock_records = "SELECT COUNT(*) FROM shardwright_sys.row_lock WHERE gid IS NOT NULL";
    wait_for(participant, lock_records, 0).await;
    drop((c, proxy, other_proxy));
    bed.cluster.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unused_triggers_are_dropped_and_recreated_on_demand() {
    let mut bed = Testbed::without_relays("unneeded", "compensating", 2, &[]).await;
    // The minimum allowed retention.
    let proxy = bed.proxy_with("undo_log_retention_s = 20\n");
    let mut c = log_in(proxy.port).await.unwrap();
    let made = "SELECT (SELECT COUNT(*) FROM information_schema.TRIGGERS WHERE TRIGGER_SCHEMA = 'bank') + \
                (SELECT COUNT(*) FROM information_schema.TABLES \
                WHERE TABLE_SCHEMA = 'shardwright_sys' AND TABLE_NAME REGEXP '^(undo|guard)_')";
    let has_any = async |shard: &mut Conn| shard.query_first(made).await.unwrap() != Some(0);
    transaction(&mut c, &bed.keys, 1).await.unwrap();
    assert!(has_any(&mut bed.direct[1]).await);
    eventually("the triggers are dropped", async || {
        !has_any(&mut bed.direct[1]).await
    })
    .await;
    let needed = "SELECT COUNT(*) FROM shardwright_sys.imaged WHERE needed_until > NOW()";
    assert_eq!(bed.direct[1].query_first(needed).await.unwrap(), Some(0));
    // This runs on the same worker, which must not rely on the triggers that it found earlier.
    let until = Instant::now() + RECOVERY_TIMEOUT;
    while let Err(e) = transaction(&mut c, &bed.keys, 2).await {
        assert!(Instant::now() < until, "{e}");
        run(&mut c, &["ROLLBACK"]).await;
    }
    assert!(has_any(&mut bed.direct[1]).await);
    assert!(has_committed(&mut bed, 2).await);
    drop((c, proxy));
    bed.cluster.stop();
}
