//! A session whose statements go on during a switch is waited for, whatever locks it has on the servers.

use super::{counts, finish, jobs, run, wait};
use crate::cluster::{Cluster, connect};
use crate::shardctl::fine;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_session_that_has_only_named_the_table_is_waited_for() {
    let cluster = Cluster::start("reshard-claims", 2, &[]);
    let mut c = connect(cluster.port).await;
    let make = [
        "CREATE DATABASE m",
        "USE m",
        "CREATE TABLE t (id INT PRIMARY KEY) SHARD BY HASH (id) ON (s1)",
        "CREATE TABLE o (id INT PRIMARY KEY) SHARD BY SINGLE ON s2",
    ];
    run(&mut c, &make).await;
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
    for (to, before, behind, rows) in cases {
        let rule = format!("HASH (id) ON ({to})");
        fine(
            &cluster,
            &["reshard", "start", "--wait", "--rule", "m.t", &rule],
        );
        run(&mut c, before).await;
        let job = jobs(&cluster)[0]["job"].to_string();
        fine(&cluster, &["reshard", "cutover", &job]);
        wait(&cluster, "an attempt", |jobs| {
            assert_ne!(jobs[0]["phase"], "switched", "{before:?}");
            jobs[0]["trouble"]
                .as_str()
                .is_some_and(|t| t.contains("still uses the tables"))
        });
        run(&mut c, behind).await;
        wait(&cluster, "the switch", |jobs| {
            jobs[0]["phase"] == "switched"
        });
        finish(&cluster);
        assert_eq!(counts(&cluster, 2, "m.t").await, rows);
    }
    // A transaction that its server has ended is not waited for, though its client stays.
    fine(
        &cluster,
        &[
            "reshard",
            "start",
            "--wait",
            "--rule",
            "m.t",
            "HASH (id) ON (s2)",
        ],
    );
    run(
        &mut c,
        &["SET idle_transaction_timeout = 2; BEGIN; DELETE FROM t"],
    )
    .await;
    let job = jobs(&cluster)[0]["job"].to_string();
    fine(&cluster, &["reshard", "cutover", &job]);
    wait(&cluster, "the switch", |jobs| {
        jobs[0]["phase"] == "switched"
    });
    finish(&cluster);
    assert_eq!(counts(&cluster, 2, "m.t").await, [0, 1]);
    cluster.stop();
}
