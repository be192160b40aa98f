//! `reshard advise` finds hot and large partitions, and one command moves them to other shards.

use super::{counts, finish, run};
use crate::harness::cluster::{Cluster, connect};
use crate::operation::shardctl::{ctl_ok, json};
use mysql_async::prelude::Queryable;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn hot_partitions_are_found_and_moved() {
    let cluster = Cluster::start("reshard-advice", 2, &[]);
    let mut c = connect(cluster.port).await;
    run(
        &mut c,
        &[
            "CREATE DATABASE m",
            "USE m",
            "CREATE TABLE t (id INT PRIMARY KEY, v INT) SHARD BY LIST (id) (PARTITION a VALUES IN (1) ON s1, \
             PARTITION b VALUES IN (2) ON s1, PARTITION c VALUES IN (3) ON s2, PARTITION d DEFAULT ON s2)",
            "INSERT INTO t VALUES (1, 1), (2, 2), (3, 3)",
        ],
    )
    .await;
    let advice = json(&cluster, &["reshard", "advise"]);
    assert!(
        advice[0]["note"].as_str().unwrap().contains("too few"),
        "{advice}"
    );
    for n in 0..4_000 {
        let sql = format!("SELECT v FROM t WHERE id = {}", 1 + n % 2);
        c.query_drop(sql).await.unwrap();
    }
    let advice = json(&cluster, &["reshard", "advise"]);
    let moves = &advice[0]["moves"];
    let shards = &advice[0]["shards"];
    assert_eq!(moves.as_array().unwrap().len(), 1, "{advice}");
    let partition = moves[0]["partition"].as_str().unwrap();
    assert!(
        ["a", "b"].contains(&partition) && moves[0]["shard"] == "s2",
        "{advice}"
    );
    assert_eq!(
        (
            &shards[0]["shard"],
            &shards[1]["statements_after"]
                .as_u64()
                .is_some_and(|n| n > 500)
        ),
        (&"s1".into(), &true)
    );
    // The shards are already balanced by partition count.
    crate::operation::shardctl::refused(
        &cluster,
        &["reshard", "start", "--spread", "m.t"],
        "nothing to move",
    );
    ctl_ok(
        &cluster,
        &["reshard", "start", "--spread", "m.t", "--by-load", "--auto"],
    );
    assert_eq!(counts(&cluster, 2, "m.t").await, [1, 2]);
    finish(&cluster);
    let text = ctl_ok(&cluster, &["reshard", "advise"]);
    assert!(text.contains("m.t") && !text.contains("--by-"), "{text}");
    cluster.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn large_partitions_are_found_and_moved() {
    let cluster = Cluster::start("reshard-by-size", 2, &[]);
    let statements = [
        "CREATE DATABASE m",
        "USE m",
        "CREATE TABLE t (id INT, k VARCHAR(9), v VARCHAR(200), PRIMARY KEY (id, k)) SHARD BY LIST (k) \
         (PARTITION a VALUES IN ('a') ON s1, PARTITION b VALUES IN ('b') ON s1, \
         PARTITION c VALUES IN ('c') ON s2, PARTITION d DEFAULT ON s2)",
        // Under the column's collation, 'B' belongs to partition b.
        "INSERT INTO t SELECT seq, IF(seq % 3 = 0, 'B', 'a'), REPEAT('x', 200) FROM seq_1_to_6000",
        "INSERT INTO t VALUES (1, 'c', ''), (1, 'é', '')",
        "ANALYZE TABLE t",
    ];
    run(&mut connect(cluster.port).await, &statements).await;
    let advice = json(&cluster, &["reshard", "advise"]);
    let [s1, s2] = [0, 1].map(|n| advice[0]["shards"][n]["bytes"].as_u64().unwrap());
    assert!(s1 > 1 << 20 && s2 < 1 << 16, "{advice}");
    let text = ctl_ok(&cluster, &["reshard", "advise"]);
    assert!(text.contains("plan --spread m.t --by-size"), "{text}");
    let plan = ctl_ok(&cluster, &["reshard", "plan", "--spread", "--by-size"]);
    assert!(
        plan.contains("partition b of m.t, about 1 MiB, moves to s2"),
        "{plan}"
    );
    super::start(&cluster, &["--spread", "m.t", "--by-size"]);
    assert_eq!(counts(&cluster, 2, "m.t").await, [4_000, 2_002]);
    cluster.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_advised_move_of_a_hot_key_runs() {
    let cluster = Cluster::start("reshard-hot-key", 2, &[]);
    cluster.set("slow_log.samples_per_second_max", "10");
    let mut c = connect(cluster.port).await;
    run(&mut c, &["CREATE DATABASE m", "USE m"]).await;
    let range = "RANGE (k) (PARTITION a VALUES LESS THAN (MAXVALUE) ON s1)";
    for (kind, rule) in [
        ("INT", "HASH (k) ON (s1)"),
        ("BINARY(4)", "HASH (k) ON (s1)"),
        ("INT", range),
        ("VARCHAR(9)", "LIST (k) (PARTITION a DEFAULT ON s1)"),
    ] {
        let create =
            format!("CREATE TABLE t (k {kind}, n INT, PRIMARY KEY (k, n)) SHARD BY {rule}");
        run(&mut c, &[create.as_str(), "BEGIN"]).await;
        for n in 0..120 {
            let key = if n % 10 == 0 { n } else { 4711 };
            c.exec_drop("INSERT INTO t VALUES (?, ?)", (key.to_string(), n))
                .await
                .unwrap();
            c.query_drop(format!("SELECT n FROM t WHERE k = '{n}'"))
                .await
                .unwrap();
        }
        run(&mut c, &["COMMIT"]).await;
        let advice = json(&cluster, &["reshard", "advise"]);
        let hot = &advice[0]["hot_keys"][0];
        assert!(
            hot["statements_percent"] == 90 && hot["access"] == "writes",
            "{advice}"
        );
        let command = hot["command"].as_str().unwrap();
        ctl_ok(&cluster, &Vec::from_iter(command.split(' ').skip(1)));
        assert_eq!(counts(&cluster, 2, "m.t").await, [12, 108], "{command}");
        finish(&cluster);
        let text = ctl_ok(&cluster, &["reshard", "advise"]);
        assert!(!text.contains("hot key"), "{text}");
        run(&mut c, &["DROP TABLE t"]).await;
    }
    cluster.stop();
}
