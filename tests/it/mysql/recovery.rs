//! A proxy crashes during a distributed COMMIT on MySQL shards, and resolves the in-doubt transaction after
//! its restart. A restarted proxy may also be up before its shards.

use super::{MySql, shard};
use crate::distributed_txn::atomic::fault_injector::{FaultAction, FaultInjector, FaultRule};
use crate::distributed_txn::atomic::testbed::{in_doubt_branches, keys};
use crate::distributed_txn::atomic::wait_for;
use crate::distributed_txn::lost_locks::code_of;
use crate::harness::cluster::{connect, connect_as};
use crate::harness::configured::{ProxyProcess, Server};
use crate::harness::signal::signal;
use crate::harness::temp_dir::TestDir;
use crate::harness::wait::eventually;
use crate::schema_change::stored_objects::run;
use crate::security::logins::{PASSWORD, users};
use mysql_async::prelude::Queryable;
use mysql_async::{Conn, OptsBuilder};

/// Each case: the transaction mode, the request at which the proxy is killed, whether that request still
/// arrives, and whether the transaction commits. MySQL's prepared XA transactions survive crashes, so mode
/// `compensating` acts as `xa` there.
const CRASHES: [(&str, &str, bool, bool); 4] = [
    ("xa", "XA PREPARE", true, false),
    ("xa", "'committed', SYSDATE", false, false),
    ("auto", "'committed', SYSDATE", true, true),
    ("compensating", "XA COMMIT", false, true),
];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn in_doubt_transactions_of_a_killed_proxy_are_resolved() {
    let dir = TestDir::new("mysql-recovery");
    let servers = [MySql::start(&dir, &[]).await, MySql::start(&dir, &[]).await];
    let faults = FaultInjector::default();
    let mut shards = Vec::new();
    let mut direct = Vec::new();
    for server in &servers {
        let port = faults
            .start_relay(server.port, server.data.with_extension("pid"))
            .await;
        shards.push(Server {
            port,
            ..shard(server)
        });
        direct.push(connect(server.port).await);
    }
    let meta = format!("dir = \"{}\"\n", dir.join("meta").display());
    let start = || ProxyProcess::start_with_meta("mysql-recovery-proxy", &shards, &users(), &meta);
    let mut proxy = start();
    let mut c = connect_as(proxy.port, "sha2", PASSWORD).await;
    let table = "CREATE TABLE moves (k INT, tx BIGINT, PRIMARY KEY (k, tx)) SHARD BY HASH (k)";
    run(&mut c, &["CREATE DATABASE bank", "USE bank", table]).await;
    let keys = keys(&mut c).await;
    for (tx, (mode, text, arrives, commits)) in CRASHES.into_iter().enumerate() {
        let mut c = connect_as(proxy.port, "sha2", PASSWORD).await;
        let mode = format!("SET shardwright_transaction_mode = {mode}");
        let [a, b] = keys.map(|k| format!("INSERT INTO bank.moves VALUES ({k}, {tx})"));
        run(&mut c, &[&mode, "BEGIN", &a, &b]).await;
        let action = if arrives {
            FaultAction::KillAfter
        } else {
            FaultAction::KillBefore
        };
        faults.arm([FaultRule {
            text,
            after: 0,
            action: action(proxy.pid()),
        }]);
        assert!(c.query_drop("COMMIT").await.is_err(), "{text}");
        let mut wait_for_branches = async |count: usize| {
            eventually(
                &format!("{count} branches wait ({mode}, {text})"),
                async || in_doubt_branches(&mut direct[1], "TRUE").await.len() == count,
            )
            .await;
        };
        // No other proxy is running that could resolve the branch.
        wait_for_branches(1).await;
        drop(proxy);
        proxy = start();
        wait_for_branches(0).await;
        for shard in &mut direct {
            let rows = format!("SELECT COUNT(*) FROM bank.moves WHERE tx = {tx} FOR UPDATE");
            wait_for(shard, &rows, i64::from(commits)).await;
        }
    }
}

#[tokio::test]
async fn mysql_behaves_as_the_commit_protocol_assumes() {
    let dir = TestDir::new("mysql-facts");
    let server = MySql::start(&dir, &[]).await;
    let port = server.port;
    let mut again = None;
    let crash = || again.insert(server.kill_and_start()).port;
    crate::distributed_txn::atomic::server_assumptions::check_all(port, false, crash).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_proxy_that_starts_before_its_shards_does_not_take_them_for_mariadb() {
    let dir = TestDir::new("mysql-late-shards");
    let servers = [MySql::start(&dir, &[]).await, MySql::start(&dir, &[]).await];
    let shards = [shard(&servers[0]), shard(&servers[1])];
    let meta = format!("dir = \"{}\"\n", dir.join("meta").display());
    // No periodic health check tells the proxy what the shards are.
    let settings = format!(
        "{}[pool]\nhealth_interval_ms = 600000\n[transactions]\nmode = \"compensating\"\n",
        users()
    );
    let start = || ProxyProcess::start_with_meta("mysql-late-proxy", &shards, &settings, &meta);
    let proxy = start();
    let mut c = connect_as(proxy.port, "sha2", PASSWORD).await;
    let table = "CREATE TABLE moves (k INT, tx BIGINT, PRIMARY KEY (k, tx)) SHARD BY HASH (k)";
    run(&mut c, &["CREATE DATABASE bank", "USE bank", table]).await;
    let [a, b] = keys(&mut c).await;
    drop(proxy);
    servers
        .iter()
        .for_each(|server| signal("-STOP", server.pid));
    let proxy = start();
    // With these options, the driver logs in without a query.
    let options = OptsBuilder::default()
        .ip_or_hostname("127.0.0.1")
        .tcp_port(proxy.port)
        .user(Some("sha2"))
        .pass(Some(PASSWORD))
        .prefer_socket(false)
        .max_allowed_packet(Some(1 << 20))
        .wait_timeout(Some(600));
    let mut c = Conn::new(options).await.unwrap();
    servers
        .iter()
        .for_each(|server| signal("-CONT", server.pid));
    let insert = format!("INSERT INTO bank.moves VALUES ({a}, 1), ({b}, 1)");
    let is_inserted = async || {
        let code = code_of(&mut c, &insert).await;
        assert_ne!(code, Some(1235));
        code.is_none()
    };
    eventually("the shards accept a distributed write", is_inserted).await;
}
