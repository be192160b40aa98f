//! A cutover waits for every session that holds a table claim, regardless of its locks on the servers.

use super::{counts, finish, jobs, run, wait};
use crate::harness::cluster::{Cluster, connect};
use crate::operation::shardctl::ctl_ok;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cutover_waits_for_a_session_that_only_mentioned_the_table_name() {
    let cluster = Cluster::start("reshard-claims", 2, &[]);
    let mut c = connect(cluster.port).await;
    let setup = [
        "CREATE DATABASE m",
        "USE m",
        "CREATE TABLE t (id INT PRIMARY KEY) SHARD BY HASH (id) ON (s1)",
        "CREATE TABLE o (id INT PRIMARY KEY) SHARD BY SINGLE ON s2",
    ];
    run(&mut c, &setup).await;
    let named = "SELECT id AS t FROM o";
    let cases: [(&str, &[&str], &[&str], _); 2] = [
        (
            "s2",
            &["BEGIN", named],
            &["INSERT INTO t VALUES (1)", "COMMIT"],
            [0, 1],
        ),
        (
            "s1",
            &["LOCK TABLES o READ", named],
            &["UNLOCK TABLES"],
            [1, 0],
        ),
    ];
    for (to, before, after, rows) in cases {
        let rule = format!("HASH (id) ON ({to})");
        ctl_ok(&cluster, &["reshard", "start", "--rule", "m.t", &rule]);
        run(&mut c, before).await;
        let job = jobs(&cluster)[0]["job"].to_string();
        ctl_ok(&cluster, &["reshard", "cutover", "--no-wait", &job]);
        wait(&cluster, "an aborted cutover attempt", |jobs| {
            assert_ne!(jobs[0]["phase"], "cut_over", "{before:?}");
            jobs[0]["last_error"]
                .as_str()
                .is_some_and(|t| t.contains("still uses the tables"))
        });
        run(&mut c, after).await;
        wait(&cluster, "cutover", |jobs| jobs[0]["phase"] == "cut_over");
        finish(&cluster);
        assert_eq!(counts(&cluster, 2, "m.t").await, rows);
    }
    // The cutover does not wait for a transaction that the server has timed out, even though its client is
    // still connected.
    ctl_ok(
        &cluster,
        &["reshard", "start", "--rule", "m.t", "HASH (id) ON (s2)"],
    );
    run(
        &mut c,
        &["SET idle_transaction_timeout = 2; BEGIN; DELETE FROM t"],
    )
    .await;
    let job = jobs(&cluster)[0]["job"].to_string();
    ctl_ok(&cluster, &["reshard", "cutover", "--no-wait", &job]);
    wait(&cluster, "cutover", |jobs| jobs[0]["phase"] == "cut_over");
    finish(&cluster);
    assert_eq!(counts(&cluster, 2, "m.t").await, [0, 1]);
    cluster.stop();
}
