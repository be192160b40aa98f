//! Resharding runs only within the time window given by `--between`.

use super::{finish, jobs, run, wait};
use crate::harness::cluster::{Cluster, connect};
use crate::operation::shardctl::ctl_ok;
use std::time::{SystemTime, UNIX_EPOCH};

/// Returns a two-hour `--between` window that starts `hours` after the current full hour (UTC).
pub(super) fn hours_in(hours: u64) -> String {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
    let hour = now.as_secs() / 3600 + hours;
    format!("{:02}:00-{:02}:00", hour % 24, (hour + 2) % 24)
}

#[tokio::test]
async fn job_waits_for_its_time_window() {
    let cluster = Cluster::start("hours", 2, &[]);
    let mut c = connect(cluster.port).await;
    let statements = [
        "CREATE DATABASE h",
        "CREATE TABLE h.t (id INT PRIMARY KEY) SHARD BY HASH (id) ON (s1)",
        "INSERT INTO h.t VALUES (1), (2), (3)",
    ];
    run(&mut c, &statements).await;
    let spread = [
        "reshard",
        "start",
        "--no-wait",
        "--spread",
        "--auto",
        "--between",
    ];
    let later = hours_in(3);
    ctl_ok(&cluster, &[&spread[..], &[&later]].concat());
    let waits = format!("waiting until {} UTC", &later[..5]);
    wait(&cluster, &waits, |jobs| {
        jobs.iter().any(|j| j["stage"] == waits.as_str())
    });
    assert_eq!(jobs(&cluster)[0]["phase"], "copying");

    let job = jobs(&cluster)[0]["job"].to_string();
    ctl_ok(
        &cluster,
        &["reshard", "set", &job, "--between", &hours_in(0)],
    );
    wait(&cluster, "cutover", |jobs| jobs[0]["phase"] == "cut_over");
    finish(&cluster);
    cluster.stop();
}
