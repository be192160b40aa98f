//! A proxy or a primary that dies in any phase of an ALTER TABLE leaves the change on all shards or on none.

use super::{job_when, set_up, spawn, types_on_shards};
use crate::distributed_txn::atomic::fault_injector::{FaultAction, FaultRule};
use crate::distributed_txn::atomic::testbed::Testbed;
use crate::harness::cluster::{Cluster, connect, connect_as, try_connect};
use crate::harness::tier::by_tier;
use crate::harness::wait::{DEADLINE, eventually};
use crate::operation::shardctl::ctl_ok;
use crate::schema_change::stored_objects::run;
use mysql_async::prelude::Queryable;

const TABLE: [&str; 2] = [
    "CREATE TABLE d.t (id INT PRIMARY KEY, v INT) SHARD BY HASH (id)",
    "INSERT INTO d.t VALUES (1, 1), (2, 2), (3, 3), (4, 4)",
];

/// Waits until a cross-shard write succeeds, and then checks the rows.
async fn until_writable(cluster: &Cluster) {
    let write = async || {
        let mut c = try_connect(cluster.port, "root", "").await?;
        c.query_drop("UPDATE d.t SET v = -v WHERE id > 0").await?;
        c.query::<i64, _>("SELECT CAST(ABS(v) AS SIGNED) FROM d.t ORDER BY id")
            .await
    };
    let mut rows = Vec::new();
    eventually("the table is writable", async || {
        write().await.map(|read| rows = read).is_ok()
    })
    .await;
    assert_eq!(rows, [1, 2, 3, 4]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn another_proxy_completes_the_change_of_a_killed_one() {
    let mut bed = Testbed::new("online-proxy-kill", "compensating").await;
    let mut c = set_up(&bed.cluster).await;
    bed.cluster.set("transaction_mode", "compensating");
    bed.cluster.set("fence_after_ms", "5000");
    run(&mut c, &TABLE).await;
    run(
        &mut c,
        &[
            "CREATE USER dev IDENTIFIED BY 'secret'",
            "GRANT ALL ON d.* TO dev",
        ],
    )
    .await;
    // The statement whose response kills the proxy, and how many such statements precede it.
    let steps = [
        ("ADD c0 INT", 2),
        ("DROP TRIGGER", 1),
        ("LOCK TABLES `d`", 0),
    ];
    for (n, (text, after)) in steps.into_iter().enumerate().take(by_tier(1, steps.len())) {
        let proxy = bed.proxy();
        let column = format!("c{n}");
        let action = FaultAction::KillAfter(proxy.pid());
        let mut client = connect_as(proxy.port, "dev", "secret").await;
        bed.faults.arm([FaultRule {
            text,
            after,
            action,
        }]);
        let lost = client
            .query_drop(format!("ALTER TABLE d.t ADD {column} INT"))
            .await;
        assert!(lost.is_err() && bed.faults.fired(DEADLINE).await, "{text}");
        eventually("the job is complete", async || {
            c.query::<mysql_async::Row, _>("SHOW DDL JOBS")
                .await
                .unwrap()
                .is_empty()
        })
        .await;
        assert_eq!(
            types_on_shards(&bed.cluster, "t", &column).await,
            ["int", "int"]
        );
        until_writable(&bed.cluster).await;
    }
    bed.cluster.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rebuild_survives_a_failover() {
    let cluster = Cluster::start("online-failover", 2, &["--replicas", "1"]);
    run(&mut set_up(&cluster).await, &TABLE).await;
    cluster.set("fence_after_ms", "5000");
    let postponed = [
        "SET shardwright_online_ddl = postpone",
        "ALTER TABLE d.t MODIFY v DECIMAL(9,1)",
    ];
    let alter = spawn(cluster.port, &postponed);
    let job = job_when(&cluster, "the job is ready", |j| {
        j["stage"] == "ready for cutover"
    })
    .await;
    // Stands for a row that was copied from a transaction that the failover loses.
    let mut s2 = connect(crate::harness::configured::servers_of(&cluster, 2)[1].port).await;
    let shadow: String = s2
        .query_first("SHOW TABLES FROM shardwright_move")
        .await
        .unwrap()
        .unwrap();
    run(
        &mut s2,
        &[&format!("UPDATE shardwright_move.{shadow} SET v = v + 0.1")],
    )
    .await;
    cluster.kill_shard("s1");
    until_writable(&cluster).await;
    let mut c = connect(cluster.port).await;
    let sessions = crate::harness::wait::processlist(&mut c).await;
    assert!(
        sessions
            .iter()
            .any(|s| s.1.as_deref() == Some(postponed[1]))
    );
    ctl_ok(&cluster, &["reshard", "cutover", "--no-wait", &job]);
    assert_eq!(alter.await.unwrap(), Ok(()));
    until_writable(&cluster).await;
    let shown: Vec<String> = c.query("SELECT ABS(v) FROM d.t ORDER BY id").await.unwrap();
    assert_eq!(shown, ["1.0", "2.0", "3.0", "4.0"]);
    cluster.stop();
}
