//! What a DBA orders while rows move holds, and a command that waits reports what became of them.

use super::hours::hours_in;
use super::{counts, finish, jobs, run, start, wait};
use crate::cluster::{Cluster, connect, error_of};
use crate::shardctl::{at, fine, json, refused};
use mysql_async::Conn;
use mysql_async::prelude::Queryable;
use std::thread::JoinHandle;
use std::time::Duration;

const TO_S2: [&str; 3] = ["--rule", "m.t", "HASH (id) ON (s2)"];

async fn with_table(name: &str) -> (Cluster, Conn) {
    let cluster = Cluster::start(name, 2, &[]);
    let mut c = connect(cluster.port).await;
    let statements = [
        "CREATE DATABASE m",
        "USE m",
        "CREATE TABLE t (id INT PRIMARY KEY) SHARD BY HASH (id) ON (s1)",
        "INSERT INTO t SELECT seq FROM seq_1_to_400",
    ];
    run(&mut c, &statements).await;
    (cluster, c)
}

/// Runs a command that starts a redistribution and waits for it; the number of that, too.
fn waiting(cluster: &Cluster, args: Vec<&'static str>) -> (JoinHandle<(i32, String)>, String) {
    let admin = cluster.admin;
    let command = std::thread::spawn(move || at(admin, &args));
    wait(cluster, "its start", |jobs| !jobs.is_empty());
    (command, jobs(cluster)[0]["job"].to_string())
}

fn attempts_held(cluster: &Cluster) -> usize {
    let audit = fine(cluster, &["audit", "--limit", "1000"]);
    audit.matches("has given up an attempt to switch").count()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_switch_waits_for_the_end_of_a_pause_and_of_a_transaction() {
    let (cluster, mut c) = with_table("reshard-paused").await;
    let ready = ["reshard", "start", "--wait", "--pause-ms-max", "20000"];
    fine(&cluster, &[&ready[..], &TO_S2].concat());
    let job = jobs(&cluster)[0]["job"].to_string();
    // All is copied and compared, and in the end only the pause keeps it from switching.
    fine(
        &cluster,
        &["reshard", "set", &job, "--between", &hours_in(3)],
    );
    fine(&cluster, &["reshard", "cutover", &job]);
    fine(&cluster, &["reshard", "pause", &job]);
    fine(&cluster, &["reshard", "set", &job, "--between", "always"]);
    // Time to do what it must not.
    tokio::time::sleep(Duration::from_secs(1)).await;
    wait(&cluster, "the pause", |jobs| {
        assert_eq!(jobs[0]["phase"], "copying");
        jobs[0]["stage"] == "paused"
    });
    refused(&cluster, &["reshard", "cutover", &job], "resume");

    run(&mut c, &["BEGIN", "SELECT * FROM t"]).await;
    fine(&cluster, &["reshard", "resume", &job]);
    wait(&cluster, "two attempts", |jobs| {
        jobs[0]["attempts_given_up"].as_u64() > Some(1)
    });
    assert_eq!(attempts_held(&cluster), 1, "one transaction, one wait");
    run(&mut c, &["COMMIT"]).await;
    wait(&cluster, "the switch", |jobs| {
        jobs[0]["phase"] == "switched"
    });
    fine(&cluster, &["reshard", "pause", &job]);
    refused(&cluster, &["reshard", "rollback", &job], "resume");
    finish(&cluster);
    assert_eq!(counts(&cluster, 2, "m.t").await, [0, 400]);
    cluster.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn who_waits_for_a_cancelled_redistribution_fails() {
    let (cluster, mut c) = with_table("reshard-cancelled").await;
    run(&mut c, &["BEGIN", "SELECT * FROM t"]).await;
    for args in [
        [&["reshard", "start", "--auto", "--wait"][..], &TO_S2].concat(),
        vec!["shard", "remove", "s1", "--drain", "--yes"],
    ] {
        let (command, job) = waiting(&cluster, args);
        fine(&cluster, &["reshard", "cancel", &job]);
        let (code, text) = command.join().unwrap();
        assert!(
            code == 1 && text.contains("was cancelled"),
            "{code}: {text}"
        );
        refused(
            &cluster,
            &["reshard", "status", &job, "--watch"],
            "was cancelled",
        );
    }
    refused(
        &cluster,
        &["reshard", "status", "999", "--watch"],
        "no redistribution 999",
    );
    run(&mut c, &["COMMIT"]).await;
    assert_eq!(counts(&cluster, 2, "m.t").await[0], 400);
    cluster.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn slots_move_as_they_are_named_and_not_by_an_old_plan() {
    let (cluster, mut c) = with_table("reshard-slots").await;
    let epoch = || {
        let plan = json(&cluster, &["reshard", "plan", "--drain", "s1"]);
        let answer = plan["answer"].to_string();
        answer.replace(|c: char| !c.is_ascii_digit(), "")
    };
    let old = epoch();
    run(&mut c, &["ALTER TABLE t ADD COLUMN v INT"]).await;
    let late = [
        "reshard",
        "start",
        "--drain",
        "s1",
        "--expected-epoch",
        &old,
    ];
    refused(&cluster, &late, "epoch");
    assert!(jobs(&cluster).is_empty());

    for (slots, why) in [("9-3", "no slots"), ("0-16384", "to 16383"), ("a", "0-99")] {
        refused(
            &cluster,
            &["reshard", "start", "--slots", "m.t", slots, "s2"],
            why,
        );
    }
    start(&cluster, &["--slots", "m.t", "4096-8191", "s2"]);
    let quarter = counts(&cluster, 2, "m.t").await;
    assert!((60..140).contains(&quarter[1]), "{quarter:?}");
    start(
        &cluster,
        &[
            "--slots",
            "m.t",
            "0-12287",
            "s2",
            "--streams-max",
            "1",
            "--yes",
        ],
    );
    let more = counts(&cluster, 2, "m.t").await;
    assert!(
        (260..340).contains(&more[1]) && more[0] + more[1] == 400,
        "{more:?}"
    );
    finish(&cluster);
    // The epoch is that before its first step, which changes it.
    let remove = [
        "shard",
        "remove",
        "s1",
        "--drain",
        "--yes",
        "--expected-epoch",
    ];
    fine(&cluster, &[&remove[..], &[&epoch()]].concat());
    cluster.stop();
}

#[tokio::test]
async fn force_ends_the_way_back_and_no_redistribution_that_has_not_switched() {
    let (cluster, mut c) = with_table("reshard-force").await;
    let alter = "ALTER TABLE t ADD w INT, FORCE";
    fine(&cluster, &[&["reshard", "start"], &TO_S2[..]].concat());
    assert_eq!(error_of(&mut c, alter).await.0, 1205);
    let job = jobs(&cluster)[0]["job"].to_string();
    fine(&cluster, &["reshard", "cutover", &job, "--wait"]);
    let plain = error_of(&mut c, "ALTER TABLE t ADD w INT").await;
    assert_eq!(plain.0, 1205);
    run(&mut c, &[alter]).await;
    assert!(jobs(&cluster).is_empty());
    let rows = c
        .query_first("SELECT COUNT(*) FROM t WHERE w IS NULL")
        .await;
    assert_eq!(rows.unwrap(), Some(400));
    cluster.stop();
}
