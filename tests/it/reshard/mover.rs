//! A process without clients moves the rows, and a proxy goes on when it is gone.

use super::{finish, jobs, run, wait};
use crate::binaries::SHARDWRIGHT;
use crate::cluster::connect;
use crate::peers::{Many, signal};
use crate::shardctl::{fine, json, refused};
use crate::wait::eventually;
use mysql_async::prelude::Queryable;
use std::process::{Child, Command};

struct Mover(Child);

impl Drop for Mover {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_mover_moves_rows_for_those_with_clients() {
    let many = Many::start_over("mover", 2);
    let cluster = &many.first;
    // A mover takes the configuration file of a proxy; this one has ended.
    let configured = many.add_with("mover", "", true);
    signal("-TERM", configured.pid());
    eventually("the proxy has left", async || {
        json(cluster, &["proxy", "list"])[1].is_null()
    })
    .await;
    let file = configured.file();
    let mover = Command::new(SHARDWRIGHT)
        .args(["mover", "--config", file.to_str().unwrap()])
        .spawn();
    let mover = Mover(mover.unwrap());
    wait_for_it(&many).await;
    let incarnation = json(cluster, &["proxy", "list"])[1]["incarnation"].to_string();
    refused(
        cluster,
        &["proxy", "drain", &incarnation, "--undo"],
        "takes no clients",
    );
    assert!(fine(cluster, &["proxy", "list"]).contains("moves rows"));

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
        "--spread",
        "--auto",
        "--rows-per-second",
        "500",
    ];
    fine(cluster, &slowly);
    wait(cluster, "rows on their way", |jobs| {
        jobs[0]["driver"] == "mover" && jobs[0]["phase"] == "copying"
    });
    drop(mover);
    let job = jobs(cluster)[0]["job"].to_string();
    fine(cluster, &["reshard", "set", &job, "--rows-per-second", "0"]);
    wait(cluster, "the switch by the proxy", |jobs| {
        jobs[0]["driver"] != "mover" && jobs[0]["phase"] == "switched"
    });
    let count: Option<u64> = c
        .query_first("SELECT COUNT(*) FROM moving.t")
        .await
        .unwrap();
    assert_eq!(count, Some(20_000));
    finish(cluster);
    many.first.stop();
}

async fn wait_for_it(many: &Many) {
    eventually("the mover has registered", async || {
        json(&many.first, &["proxy", "list"])[1]["mover"] == true
    })
    .await;
}
