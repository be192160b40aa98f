//! Online resharding to PostgreSQL, between its shards, and back.

use super::{psql, shown};
use crate::harness::cluster::{Cluster, connect};
use crate::operation::shardctl::{ctl_ok, refused};
use crate::schema_change::stored_objects::run;
use mysql_async::prelude::Queryable;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

const ROWS: u32 = 2_000;
const CHECKSUM: &str = "SELECT COUNT(*), BIT_XOR(CRC32(CONCAT_WS(',', id, k, d, f, HEX(b), e, j))) FROM t \
    WHERE id > 0";

/// Inserts, updates and deletes the rows with negative ids until `stop`. Returns those that must exist.
async fn write(port: u16, stop: Arc<AtomicBool>) -> BTreeMap<i64, i64> {
    let mut c = connect(port).await;
    let mut rows = BTreeMap::new();
    for n in (1..).take_while(|_| !stop.load(Ordering::Relaxed)) {
        let id = -1 - n * 7 % 50;
        let sql = if n % 3 == 0 {
            rows.remove(&id);
            format!("DELETE FROM moved.t WHERE id = {id}")
        } else {
            *rows.entry(id).or_default() += n;
            format!(
                "INSERT INTO moved.t (id, k, n) VALUES ({id}, 'w', {n}) ON DUPLICATE KEY UPDATE n = n + {n}"
            )
        };
        c.query_drop(&sql)
            .await
            .unwrap_or_else(|e| panic!("{sql}: {e}"));
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    rows
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_table_moves_to_postgresql_and_back_under_load() {
    let cluster = Cluster::start("pg-reshard", 1, &["--postgres", "2"]);
    cluster.set("proxy.cutover_wait_ms", "60000");
    let mut c = connect(cluster.port).await;
    let table = "CREATE TABLE t (id INT, k VARCHAR(9), n BIGINT, d DATETIME(3), f DOUBLE, b BLOB, e \
        ENUM('x', 'y'), j JSON, PRIMARY KEY (id, k))";
    let fill = format!(
        "INSERT INTO t SELECT seq, CONCAT('é', seq MOD 7), 0, FROM_UNIXTIME(seq * 1000.001), seq / 7e0, \
         UNHEX(MD5(seq)), 1 + seq MOD 2, JSON_ARRAY(seq) FROM seq_1_to_{ROWS}"
    );
    run(
        &mut c,
        &[
            "CREATE DATABASE moved",
            "USE moved",
            table,
            &fill,
            "UPDATE t SET d = 0 WHERE id = 1",
        ],
    )
    .await;
    refused(
        &cluster,
        &[
            "reshard",
            "start",
            "--rule",
            "moved.t",
            "SINGLE ON pg1",
            "--yes",
        ],
        "the rows on s1 whose d has a zero",
    );
    run(&mut c, &["UPDATE t SET d = NULL WHERE id = 1"]).await;
    let checksum = shown(&mut c, CHECKSUM).await;
    let stop = Arc::new(AtomicBool::new(false));
    let writer = tokio::spawn(write(cluster.port, stop.clone()));
    let ctl = |args: &[&str]| tokio::task::block_in_place(|| ctl_ok(&cluster, args));
    for (rule, on_pg1) in [
        ("SINGLE ON pg1", ROWS..ROWS + 1),
        ("HASH (id) ON (pg1, pg2)", 1..ROWS),
        ("SINGLE ON s1", 0..0),
    ] {
        ctl(&[
            "reshard", "start", "--rule", "moved.t", rule, "--auto", "--yes",
        ]);
        assert_eq!(shown(&mut c, CHECKSUM).await, checksum, "{rule}");
        if !on_pg1.is_empty() {
            assert!(
                on_pg1.contains(
                    &psql(&cluster, "pg1", "SELECT count(*) FROM moved.t WHERE id > 0")
                        .parse()
                        .unwrap()
                ),
                "{rule}"
            );
        }
    }
    stop.store(true, Ordering::Relaxed);
    let expected = Vec::from_iter(writer.await.unwrap());
    assert_eq!(
        c.query::<(i64, i64), _>("SELECT id, n FROM t WHERE id < 0 ORDER BY id")
            .await
            .unwrap(),
        expected
    );
    assert_eq!(psql(&cluster, "pg1", "SELECT to_regclass('moved.t')"), "");
    cluster.stop();
}
