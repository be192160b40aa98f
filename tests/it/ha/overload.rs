//! On overloaded machines, statements get slower but succeed, no proxy is fenced, and the cluster says what
//! is slow and which pause a cutover needs.

use super::deployment::Deployment;
use super::frozen_proxy::{incarnations, output, until_reported, until_total};
use super::transfers::Transfers;
use crate::distributed_txn::atomic::network::namespace::enter_namespace;
use crate::harness::wait::eventually;
use crate::schema_change::stored_objects::run;
use mysql_async::Conn;
use mysql_async::prelude::Queryable;
use serde_json::Value;
use std::path::Path;
use std::time::{Duration, Instant};

/// Longer than the configured timeout of any call between proxies.
const STALL: Duration = Duration::from_millis(2_300);
const TIME_SLICE: Duration = Duration::from_millis(1_200);
/// The advised pause at least doubles each time.
const ADVICE_ROUNDS_MAX: usize = 8;

/// Lets the metadata node and the second proxy run only in short slices, until dropped.
async fn starve(cluster: &Deployment) {
    loop {
        for (signal, time) in [("-STOP", STALL), ("-CONT", TIME_SLICE)] {
            cluster.meta[0].signal(signal);
            cluster.proxies[1].signal(signal);
            tokio::time::sleep(time).await;
        }
    }
}

/// Runs the statements that need the metadata service and every proxy.
async fn run_statements(conn: &mut Conn) {
    for round in 0..4 {
        let create = format!("CREATE TABLE t{round} (id INT PRIMARY KEY) SHARD BY HASH (id)");
        for sql in ["UPDATE moving SET k = 3 - k", create.as_str()] {
            // Without this, each statement would start in the slice in which the last one ended.
            tokio::time::sleep(TIME_SLICE).await;
            run(conn, &[sql]).await;
        }
        until_total(conn).await;
    }
}

fn advised_pause_ms(job: &Value) -> Option<u64> {
    let (_, rest) = job["last_error"].as_str()?.split_once("--pause-ms-max ")?;
    rest.split('`').next()?.parse().ok()
}

/// Raises the job's pause as its status advises, until it has cut over.
async fn follow_advice(cluster: &Deployment) {
    let mut pause_ms = 1;
    for _ in 0..ADVICE_ROUNDS_MAX {
        let mut job = Value::Null;
        eventually("the job cuts over or asks for more time", async || {
            job = output(cluster, ["reshard", "status"]).await[0].clone();
            job["phase"] == "cut_over" || advised_pause_ms(&job) > Some(pause_ms)
        })
        .await;
        if job["phase"] == "cut_over" {
            return;
        }
        println!("{}", job["last_error"]);
        pause_ms = advised_pause_ms(&job).unwrap();
        let id = job["job"].to_string();
        let pause = format!("--pause-ms-max={pause_ms}");
        cluster.ctl(&["reshard", "set", &id, &pause]).await;
    }
    panic!("a pause of {pause_ms} ms is not enough");
}

/// Starves a proxy and the metadata service under transfers, schema changes and a resharding job.
pub async fn overload_machines(mysql: Option<&Path>) {
    let mut cluster = Deployment::start("overload", [&["a", "b"], &["a", "b"]], mysql).await;
    let mut conn = cluster.proxies[0].connect().await;
    let setup = [
        "USE bank",
        "CREATE TABLE small (id INT PRIMARY KEY) SHARD BY HASH (id) ON (s1)",
        "INSERT INTO small VALUES (1), (2), (3)",
        "CREATE TABLE moving (k INT PRIMARY KEY) SHARD BY LIST (k) \
         (PARTITION one VALUES IN (1) ON s1, PARTITION two VALUES IN (2) ON s2)",
        "INSERT INTO moving VALUES (1)",
        "UPDATE moving SET k = 3 - k",
        "UPDATE moving SET k = 3 - k",
    ];
    run(&mut conn, &setup).await;
    // No machine meets this pause.
    let start = [
        "reshard",
        "start",
        "--no-wait",
        "--auto",
        "--pause-ms-max=1",
        "--rule",
        "bank.small",
        "HASH (id) ON (s1, s2)",
    ];
    cluster.ctl(&start).await;
    let transfers = Transfers::start(&cluster).await;
    let registered = incarnations(&cluster).await;
    let work = async {
        run_statements(&mut conn).await;
        until_reported(&cluster, "ReshardingStuck", "--pause-ms-max").await;
        until_reported(&cluster, "ClusterOverloaded", "repeatedly delayed").await;
        let began = Instant::now();
        follow_advice(&cluster).await;
        println!("The job cut over after {:.1?}", began.elapsed());
    };
    tokio::select! {
        () = starve(&cluster) => {}
        () = work => {}
    }
    cluster.meta[0].signal("-CONT");
    cluster.proxies[1].signal("-CONT");
    cluster.repair().await;
    transfers.resume_everywhere().await;
    assert_eq!(incarnations(&cluster).await, registered);
    let ids: Vec<u32> = conn
        .query("SELECT id FROM small ORDER BY id")
        .await
        .unwrap();
    assert_eq!(ids, [1, 2, 3]);
    transfers.stop().await;
    cluster.audit("overload").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn work_continues_on_overloaded_machines() {
    if enter_namespace(module_path!(), "work_continues_on_overloaded_machines") {
        overload_machines(None).await;
    }
}
