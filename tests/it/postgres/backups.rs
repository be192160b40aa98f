//! Backups of a cluster with a PostgreSQL shard.

use super::{database, shown};
use crate::harness::cluster::{Cluster, connect};
use crate::operation::shardctl::{ctl_ok, refused};
use crate::schema_change::stored_objects::run;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backup_has_both_engines_at_one_cut() {
    let cluster = Cluster::start("pg-backup", 1, &["--postgres", "1"]);
    let mut c = database(&cluster, "kept").await;
    let tables = [
        "CREATE TABLE p (id INT AUTO_INCREMENT PRIMARY KEY, k VARCHAR(9) UNIQUE)",
        "CREATE TABLE m (id INT) SHARD BY SINGLE ON s1",
    ];
    run(
        &mut c,
        &[
            tables[0],
            tables[1],
            "INSERT INTO p (k) VALUES ('a')",
            "INSERT INTO m VALUES (1)",
        ],
    )
    .await;
    let stop = Arc::new(AtomicBool::new(false));
    let stopped = stop.clone();
    let writer = tokio::spawn(async move {
        while !stopped.load(Ordering::Relaxed) {
            run(
                &mut c,
                &[
                    "BEGIN",
                    "INSERT INTO m VALUES (1)",
                    "INSERT INTO p () VALUES ()",
                    "COMMIT",
                ],
            )
            .await;
        }
    });
    let location = cluster.dir.join("backups").display().to_string();
    let restored = tokio::task::block_in_place(|| {
        ctl_ok(&cluster, &["backup", "create", "--to", &location]);
        stop.store(true, Ordering::Relaxed);
        refused(
            &cluster,
            &["backup", "schedule"],
            "would leave out the PostgreSQL shard pg1",
        );
        Cluster::start("pg-restored", 1, &["--restore", &location])
    });
    writer.await.unwrap();
    cluster.stop();
    let mut c = connect(restored.port).await;
    assert_eq!(
        shown(&mut c, "SELECT COUNT(*) FROM kept.p").await,
        shown(&mut c, "SELECT COUNT(*) FROM kept.m").await
    );
    run(
        &mut c,
        &[
            "USE kept",
            "BEGIN",
            "INSERT INTO p (k) VALUES ('b')",
            "DELETE FROM m",
            "COMMIT",
            "ALTER TABLE p ADD n INT",
        ],
    )
    .await;
    assert_eq!(shown(&mut c, "SELECT id FROM p WHERE k = 'A'").await, "1");
    restored.stop();
}
