//! A dedicated resharding worker moves the rows, and a proxy takes over when the worker is killed.

use super::{finish, jobs, run, wait};
use crate::harness::binaries::SHARDWRIGHT;
use crate::harness::cluster::connect;
use crate::harness::signal::signal;
use crate::harness::wait::eventually;
use crate::operation::peers::MultiProxy;
use crate::operation::shardctl::{ctl_ok, json, refused};
use mysql_async::prelude::Queryable;
use std::process::{Child, Command};

struct WorkerProcess(Child);

impl Drop for WorkerProcess {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn worker_runs_the_job_and_a_proxy_takes_over() {
    let many = MultiProxy::with_shards("mover", 2);
    let cluster = &many.first;
    // A resharding worker uses a proxy's configuration file. Start a proxy to get one, then stop it.
    let configured = many.add_with("mover", "", true);
    signal("-TERM", configured.pid());
    eventually("the proxy has left", async || {
        json(cluster, &["proxy", "list"])[1].is_null()
    })
    .await;
    let file = configured.file();
    let worker = Command::new(SHARDWRIGHT)
        .args(["reshard-worker", "--config", file.to_str().unwrap()])
        .spawn();
    let worker = WorkerProcess(worker.unwrap());
    wait_for_worker(&many).await;
    let incarnation = json(cluster, &["proxy", "list"])[1]["incarnation"].to_string();
    refused(
        cluster,
        &["proxy", "drain", &incarnation, "--undo"],
        "accepts no clients",
    );
    assert!(ctl_ok(cluster, &["proxy", "list"]).contains("resharding worker"));

    let mut c = connect(cluster.port).await;
    let statements = [
        "CREATE DATABASE moving",
        "USE moving",
        "CREATE TABLE moving.t (id INT PRIMARY KEY) SHARD BY HASH (id) ON (s1)",
        "INSERT INTO moving.t SELECT seq FROM seq_1_to_20000",
    ];
    run(&mut c, &statements).await;
    let slowly = [
        "reshard",
        "start",
        "--no-wait",
        "--spread",
        "--auto",
        "--rows-per-second",
        "500",
    ];
    ctl_ok(cluster, &slowly);
    wait(cluster, "the worker is copying rows", |jobs| {
        jobs[0]["driver"] == "mover" && jobs[0]["phase"] == "copying"
    });
    drop(worker);
    let job = jobs(cluster)[0]["job"].to_string();
    ctl_ok(cluster, &["reshard", "set", &job, "--rows-per-second", "0"]);
    wait(cluster, "cutover by the proxy", |jobs| {
        jobs[0]["driver"] != "mover" && jobs[0]["phase"] == "cut_over"
    });
    let count: Option<u64> = c
        .query_first("SELECT COUNT(*) FROM moving.t")
        .await
        .unwrap();
    assert_eq!(count, Some(20_000));
    finish(cluster);
    many.first.stop();
}

async fn wait_for_worker(many: &MultiProxy) {
    eventually("the worker has registered", async || {
        json(&many.first, &["proxy", "list"])[1]["resharding_worker"] == true
    })
    .await;
}
