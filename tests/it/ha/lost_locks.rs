//! What becomes of a session's locks and state on a primary that is replaced.

use super::deployment::Deployment;
use super::hosts::network;
use crate::distributed_txn::atomic::network::namespace::enter_namespace;
use crate::distributed_txn::lost_locks::{BOOK, LOCK, SCHEMA, TOUCH, code_of};
use crate::harness::wait::eventually;
use crate::schema_change::stored_objects::run;
use mysql_async::prelude::Queryable;
use std::path::Path;

/// Sessions that hold nothing afterwards.
const HOLD_NOTHING: [&str; 5] = [
    "CALL assigns()",
    "SELECT COUNT(*) FROM shows s JOIN booking b ON s.id < b.id; CALL assigns()",
    "SELECT GET_LOCK('a', 0); SELECT RELEASE_LOCK('a')",
    "SELECT IS_FREE_LOCK('b')",
    // An earlier session holds this lock.
    "SELECT GET_LOCK('held', 0)",
];
/// Sessions that cannot continue on another primary.
const HOLD_STATE: [&str; 6] = [
    "SELECT GET_LOCK('held', 0)",
    "DO GET_LOCK('twice', 0), GET_LOCK('twice', 0); DO RELEASE_LOCK('twice')",
    "DO GET_LOCK(CONCAT('com', 'puted'), 0); DO RELEASE_LOCK('other')",
    "PREPARE p FROM 'DO GET_LOCK(''prepared'', 0)'; EXECUTE p; DO RELEASE_LOCK('other')",
    "CALL creates()",
    "CALL assigns(); CALL creates()",
];

/// A switchover closes exactly the sessions that hold locks or temporary tables. Returns the exceptions.
async fn switch_over(cluster: &mut Deployment) -> Vec<String> {
    let proxy = &cluster.proxies[0];
    let routines = [
        "CREATE PROCEDURE assigns() SET @assigned = 1, time_zone = '+01:00'",
        "CREATE PROCEDURE creates() CREATE TEMPORARY TABLE scratch (id INT)",
    ];
    let mut prepared = proxy.connect().await;
    run(&mut prepared, &["USE seats", routines[0], routines[1]]).await;
    for sql in ["SELECT GET_LOCK(?, 0)", "SELECT RELEASE_LOCK(?)"] {
        prepared.exec_drop(sql, ("bound",)).await.unwrap();
    }
    let mut sessions = vec![("a lock name in a parameter", prepared)];
    for sql in HOLD_STATE.into_iter().chain(HOLD_NOTHING) {
        let mut session = proxy.connect().await;
        run(&mut session, &["USE seats"]).await;
        run(&mut session, &Vec::from_iter(sql.split("; "))).await;
        sessions.push((sql, session));
    }
    cluster.ctl(&["shard", "switchover", "s1"]).await;
    let mut failures = Vec::new();
    for (n, (what, mut session)) in sessions.into_iter().enumerate() {
        let expected = (1..=HOLD_STATE.len()).contains(&n).then_some(1053);
        let code = code_of(&mut session, "SELECT * FROM shows").await;
        if code != expected {
            failures.push(format!("after a switchover, {what}: {code:?}"));
        }
    }
    cluster.repair().await;
    failures
}

/// A proxy is cut off together with a primary, and so never hears that it was replaced. Returns the
/// transactions that commit although their locks are on that primary.
async fn isolate_primary(cluster: &mut Deployment) -> Vec<String> {
    cluster
        .ctl(&["settings", "set", "failover_buffer_ms", "1000"])
        .await;
    cluster.admin = cluster.leader();
    let members = cluster.members("s1").await;
    let proxy = &cluster.proxies[1 - cluster.admin];
    let mut reader = proxy.connect().await;
    run(
        &mut reader,
        &["USE seats", "INSERT INTO shows VALUES (2, 1)"],
    )
    .await;
    let mut sessions = Vec::new();
    for transaction in [
        format!("{LOCK}; {BOOK}"),
        format!("{BOOK}; {TOUCH}").replace('1', "2"),
    ] {
        let mut session = proxy.connect().await;
        run(&mut session, &["USE seats", "BEGIN"]).await;
        run(&mut session, &Vec::from_iter(transaction.split("; "))).await;
        sessions.push((transaction, session));
    }
    let isolated = format!("{} {}", proxy.address, cluster.servers[members[0]].address);
    let others = [
        &cluster.proxies[cluster.admin],
        &cluster.servers[members[1]],
    ];
    let others = Vec::from_iter(
        others
            .into_iter()
            .chain(&cluster.meta)
            .map(|h| h.address.as_str()),
    );
    network(&["cut", &isolated, &others.join(" ")]);
    let is_replaced = async || cluster.members("s1").await[0] != members[0];
    eventually("the primary is replaced", is_replaced).await;
    let is_refused = async || code_of(&mut reader, "SELECT * FROM shows").await.is_some();
    eventually("the proxy doubts its primary", is_refused).await;
    let mut failures = Vec::new();
    for (transaction, mut session) in sessions {
        let code = code_of(&mut session, "COMMIT").await;
        if code != Some(1213) {
            failures.push(format!("on a replaced primary, {transaction}: {code:?}"));
        }
    }
    failures
}

/// Replaces a primary by a switchover and then by a failover.
pub async fn replace_primary(mysql: Option<&Path>) {
    let mut cluster = Deployment::start("lost-locks", [&["a", "a"], &["a"]], mysql).await;
    run(&mut cluster.proxies[0].connect().await, &[SCHEMA]).await;
    let mut failures = switch_over(&mut cluster).await;
    failures.extend(isolate_primary(&mut cluster).await);
    assert!(failures.is_empty(), "{failures:#?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_lock_holders_lose_by_a_new_primary() {
    if enter_namespace(module_path!(), "only_lock_holders_lose_by_a_new_primary") {
        replace_primary(None).await;
    }
}
