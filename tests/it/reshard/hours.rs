//! Rows are moved in the hours that are given for it.

use super::{finish, jobs, run, wait};
use crate::cluster::{Cluster, connect};
use crate::shardctl::fine;
use std::time::{SystemTime, UNIX_EPOCH};

/// Two hours of the day that begin in so many.
pub(super) fn hours_in(hours: u64) -> String {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
    let hour = now.as_secs() / 3600 + hours;
    format!("{:02}:00-{:02}:00", hour % 24, (hour + 2) % 24)
}

#[tokio::test]
async fn rows_move_at_their_time() {
    let cluster = Cluster::start("hours", 2, &[]);
    let mut c = connect(cluster.port).await;
    let statements = [
        "CREATE DATABASE h",
        "CREATE TABLE h.t (id INT PRIMARY KEY) SHARD BY HASH (id) ON (s1)",
        "INSERT INTO h.t VALUES (1), (2), (3)",
    ];
    run(&mut c, &statements).await;
    let spread = ["reshard", "start", "--spread", "--auto", "--between"];
    let later = hours_in(3);
    fine(&cluster, &[&spread[..], &[&later]].concat());
    let waits = format!("waiting until {} UTC", &later[..5]);
    wait(&cluster, &waits, |jobs| {
        jobs.iter().any(|j| j["stage"] == waits.as_str())
    });
    assert_eq!(jobs(&cluster)[0]["phase"], "copying");

    let job = jobs(&cluster)[0]["job"].to_string();
    fine(
        &cluster,
        &["reshard", "set", &job, "--between", &hours_in(0)],
    );
    wait(&cluster, "the switch", |jobs| {
        jobs[0]["phase"] == "switched"
    });
    finish(&cluster);
    cluster.stop();
}
