//! COMMIT under LOCK TABLES, which cannot prepare its branches, when a shard connection is lost.

use super::atomic::fault_injector::{FaultAction, FaultInjector, FaultRule};
use crate::harness::cluster::{connect, connect_as, error_of, xa_cluster};
use crate::harness::configured::{ProxyProcess, servers_of};
use crate::harness::temp_dir::TestDir;
use crate::harness::wait::eventually;
use crate::operation::shardctl::ctl_at;
use crate::schema_change::stored_objects::run;
use crate::security::logins::{PASSWORD, users};
use mysql_async::prelude::Queryable;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn commit_is_atomic_or_names_the_shards_that_committed() {
    let mut servers = servers_of(xa_cluster(), 2);
    let mut second = connect(servers[1].port).await;
    let faults = FaultInjector::default();
    servers[1].port = faults
        .start_relay(servers[1].port, Default::default())
        .await;
    let dir = TestDir::new("locked-commit-token");
    let token = dir.join("token").display().to_string();
    meta_client::token::read_or_create(token.as_ref()).unwrap();
    let settings = [
        ("SHARDWRIGHT_ALERTS__PENDING_PERIOD_S", "1"),
        ("SHARDWRIGHT_ADMIN__TOKEN_FILE", &*token),
    ];
    let proxy = ProxyProcess::start_with_env("locked-commit", &servers, &users(), &settings);
    let mut observer = connect_as(proxy.port, "both", PASSWORD).await;
    let table = "CREATE TABLE t (id INT PRIMARY KEY, v INT) SHARD BY LIST (id) \
        (PARTITION one VALUES IN (1) ON s1, PARTITION two VALUES IN (2) ON s2)";
    run(
        &mut observer,
        &[
            "CREATE DATABASE locked_commit",
            "USE locked_commit",
            table,
            "INSERT INTO t VALUES (1, 0), (2, 0)",
        ],
    )
    .await;
    let begin = async |write: &str| {
        let mut c = connect_as(proxy.port, "both", PASSWORD).await;
        run(
            &mut c,
            &[
                "USE locked_commit",
                "SET autocommit = 0",
                "LOCK TABLES t WRITE",
                "SELECT v FROM t",
                write,
            ],
        )
        .await;
        c
    };
    let lose_commit = || {
        faults.arm([FaultRule {
            text: "\x03COMMIT",
            after: 0,
            action: FaultAction::LoseRequest,
        }])
    };
    let values = async || {
        let mut c = connect_as(proxy.port, "both", PASSWORD).await;
        c.query::<u32, _>("SELECT v FROM locked_commit.t ORDER BY id")
            .await
            .unwrap()
    };

    // The connection is lost before COMMIT.
    let mut c = begin("UPDATE t SET v = 1").await;
    let threads = "SELECT ID FROM information_schema.PROCESSLIST WHERE DB = 'locked_commit'";
    for id in second.query::<u64, _>(threads).await.unwrap() {
        run(&mut second, &[&format!("KILL {id}")]).await;
    }
    assert!(c.query_drop("COMMIT").await.is_err());
    assert_eq!(values().await, [0, 0]);

    let mut c = begin("UPDATE t SET v = 3").await;
    lose_commit();
    let outcome = "committed on s1; not committed on none; unknown on s2";
    let (code, text) = error_of(&mut c, "UNLOCK TABLES").await;
    assert!(code == 1180 && text.contains(outcome), "{text}");
    assert_eq!(values().await, [3, 0]);
    eventually("the alert names the shards", async || {
        ctl_at(
            proxy.admin,
            &["alert", "list", "--output", "json", "--token-file", &token],
        )
        .1
        .contains(outcome)
    })
    .await;
    run(&mut observer, &["DROP DATABASE locked_commit"]).await;
}
