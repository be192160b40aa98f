//! DDL: sharding rules, refused statements, DDL jobs that reach every shard, and persistence across a
//! restart.

use crate::harness::cluster::{Cluster, connect, database, error_of};
use crate::operation::shardctl::json;
use mysql_async::prelude::Queryable;

#[tokio::test]
async fn insert_without_a_column_list_is_routed_by_the_catalogs_column_order() {
    let (mut c, db) = database().await;
    c.query_drop("CREATE TABLE t (id INT PRIMARY KEY, v INT) SHARD BY HASH (id)")
        .await
        .unwrap();
    // Simulates an ALTER TABLE that finishes while a statement waits: the shards now have a different column
    // order.
    for shard in ["s1", "s2"] {
        let path = crate::harness::cluster::shared()
            .dir
            .join(format!("shards/{shard}/port"));
        let port = std::fs::read_to_string(path)
            .unwrap()
            .trim()
            .parse()
            .unwrap();
        let mut server = connect(port).await;
        server
            .query_drop(format!("ALTER TABLE {db}.t MODIFY v INT FIRST"))
            .await
            .unwrap();
    }
    c.query_drop("INSERT INTO t VALUES (1, 100), (2, 200), (3, 300)")
        .await
        .unwrap();
    c.query_drop("INSERT INTO t VALUE (4, 400)").await.unwrap();
    c.exec_drop("INSERT INTO t VALUES (?, ?)", (5, 500))
        .await
        .unwrap();
    c.exec_drop("REPLACE INTO t VALUES (?, ?), (6, ?)", (5, 501, 600))
        .await
        .unwrap();
    for (id, v) in [(1, 100), (2, 200), (3, 300), (4, 400), (5, 501), (6, 600)] {
        let found: Option<u32> = c
            .exec_first("SELECT v FROM t WHERE id = ?", (id,))
            .await
            .unwrap();
        assert_eq!(found, Some(v), "{id}");
    }
}

#[tokio::test]
async fn invalid_sharding_rules_are_refused_and_create_nothing() {
    let (mut c, db) = database().await;
    let bad = [
        (
            "CREATE TABLE x (id INT PRIMARY KEY, u FLOAT UNIQUE) SHARD BY HASH (id)",
            "unique key u",
        ),
        (
            "CREATE TABLE x (n VARCHAR(9) NOT NULL, UNIQUE KEY u (n(3))) SHARD BY HASH (n)",
            "the prefix n(3) needs a primary key",
        ),
        (
            "CREATE TABLE x (id INT PRIMARY KEY) SHARD BY HASH (nope)",
            "unknown column nope",
        ),
        (
            "CREATE TABLE x (id FLOAT PRIMARY KEY) SHARD BY HASH (id)",
            "type float",
        ),
        (
            "CREATE TABLE x (id INT PRIMARY KEY) SHARD BY HASH (id) ON (s9)",
            "no shard s9",
        ),
        (
            "CREATE TABLE x (id INT PRIMARY KEY) SHARD BY RANGE (id) (PARTITION a VALUES LESS THAN \
             (5) ON s1, PARTITION b VALUES LESS THAN (5) ON s2)",
            "bounds must ascend",
        ),
        (
            "CREATE TABLE x (id INT PRIMARY KEY) SHARD BY LIST (id) (PARTITION a VALUES IN (1) ON \
             s1, PARTITION b VALUES IN (1) ON s2)",
            "partition a and again in b",
        ),
        (
            "CREATE TABLE x (id INT PRIMARY KEY) SHARD BY MAGIC (id)",
            "HASH, RANGE, LIST",
        ),
        (
            "CREATE TABLE x (n VARCHAR(9) COLLATE utf8mb4_german2_ci PRIMARY KEY) SHARD BY HASH (n)",
            "utf8mb4_german2_ci",
        ),
    ];
    for (sql, part) in bad {
        let (_, message) = error_of(&mut c, sql).await;
        assert!(message.contains(part), "{sql}: {message}");
        assert!(
            c.query::<String, _>("SHOW TABLES")
                .await
                .unwrap()
                .is_empty(),
            "{sql}"
        );
    }
    let jobs: Vec<(String, String, String, String, String)> =
        c.query("SHOW DDL JOBS").await.unwrap();
    assert!(
        !jobs.iter().any(|j| j.1.contains(&format!("{db}."))),
        "{jobs:?}"
    );
}

#[tokio::test]
async fn alter_cannot_break_the_sharding_key() {
    let (mut c, _) = database().await;
    c.query_drop("CREATE TABLE t (id INT PRIMARY KEY, v INT) SHARD BY HASH (id)")
        .await
        .unwrap();
    for sql in [
        "ALTER TABLE t DROP COLUMN id",
        "ALTER TABLE t MODIFY id FLOAT",
    ] {
        assert_eq!(error_of(&mut c, sql).await.0, 1235, "{sql}");
    }
    c.query_drop("ALTER TABLE t ADD COLUMN w INT DEFAULT 1")
        .await
        .unwrap();
    c.query_drop("CREATE UNIQUE INDEX u ON t (v, id)")
        .await
        .unwrap();
    c.query_drop("INSERT INTO t VALUES (1, 2, 3), (2, 3, 4)")
        .await
        .unwrap();
}

#[tokio::test]
async fn ddl_job_that_fails_on_one_shard_is_reported_and_resumes_on_retry() {
    let cluster = Cluster::start("jobs", 2, &[]);
    let mut c = connect(cluster.port).await;
    c.query_drop("CREATE DATABASE d").await.unwrap();
    c.query_drop("USE d").await.unwrap();
    let epoch = || json(&cluster, &["version"])["epoch"].as_u64().unwrap();
    let before = epoch();
    c.query_drop("CREATE TABLE t (id INT PRIMARY KEY, v INT, KEY i (v)) SHARD BY HASH (id)")
        .await
        .unwrap();
    assert_eq!(epoch() - before, 3, "start, all shards, finish");
    let text = std::fs::read_to_string(cluster.dir.join("shards/s2/port")).unwrap();
    let mut s2 = connect(text.trim().parse().unwrap()).await;
    s2.query_drop("ALTER TABLE d.t DROP INDEX i").await.unwrap();
    let (_, message) = error_of(&mut c, "DROP INDEX i ON t").await;
    assert!(message.contains("s2"), "{message}");
    // The first shard has not dropped it either.
    s2.query_drop("ALTER TABLE d.t ADD INDEX i (v)")
        .await
        .unwrap();
    // Only the second shard has a table that needs the index, so the job fails after its point of no return.
    s2.query_drop("CREATE TABLE d.child (v INT, FOREIGN KEY (v) REFERENCES t (v))")
        .await
        .unwrap();
    let sql = "DROP INDEX i ON t";
    let (_, message) = error_of(&mut c, sql).await;
    assert!(
        message.contains("s1: done") && message.contains("s2: "),
        "{message}"
    );
    let jobs: Vec<mysql_async::Row> = c.query("SHOW DDL JOBS").await.unwrap();
    assert_eq!(jobs.len(), 2);
    s2.query_drop("DROP TABLE d.child").await.unwrap();
    c.query_drop(sql).await.unwrap();
    c.query_drop("INSERT INTO t (id) VALUES (1), (2), (3)")
        .await
        .unwrap();
    drop((c, s2));
    // The catalog and the rows survive a restart.
    let again = cluster.restart(2, &[]);
    let mut c = connect(again.port).await;
    let rows: Vec<u32> = c.query("SELECT id FROM d.t").await.unwrap();
    assert_eq!(rows.len(), 3);
    let jobs: Vec<mysql_async::Row> = c.query("SHOW DDL JOBS").await.unwrap();
    assert!(jobs.is_empty());
    drop(c);
    again.stop();
}

#[tokio::test]
async fn refusals_name_the_unsupported_feature() {
    let (mut c, _) = database().await;
    c.query_drop("CREATE TABLE t (id INT PRIMARY KEY, v INT) SHARD BY HASH (id)")
        .await
        .unwrap();
    c.query_drop("INSERT INTO t VALUES (1, 1), (2, 2), (3, 3), (4, 4)")
        .await
        .unwrap();
    for (sql, part) in [
        ("SELECT my_function(v) FROM t ORDER BY v", "my_function"),
        (
            "INSERT IGNORE INTO t SELECT id + 100, v FROM t RETURNING id",
            "RETURNING",
        ),
        ("SET GLOBAL sql_mode = ''", "SET GLOBAL"),
        ("XA START 'x'", "XA"),
        ("CREATE USER x REQUIRE X509", "client certificates"),
        ("FLUSH LOGS", "FLUSH"),
        ("CREATE VIEW v AS SELECT id, USER() FROM t", "view"),
        (
            "CREATE TRIGGER g AFTER INSERT ON t FOR EACH ROW SET @a = 1",
            "does more than compute columns",
        ),
        ("SELECT * FROM t INTO OUTFILE '/tmp/x'", "OUTFILE"),
    ] {
        let (code, message) = error_of(&mut c, sql).await;
        assert!(
            code == 1235 && message.contains(part),
            "{sql}: {code} {message}"
        );
    }
    assert_eq!(
        c.query::<u32, _>("SELECT id FROM t").await.unwrap().len(),
        4
    );
}

#[tokio::test]
async fn sharded_table_can_be_created_like_an_unsharded_one() {
    let (mut c, _db) = database().await;
    for sql in [
        "CREATE TABLE model (id INT AUTO_INCREMENT PRIMARY KEY, v VARCHAR(9) DEFAULT 'x')",
        "INSERT INTO model (v) VALUES ('a'), ('b')",
        "CREATE TABLE d LIKE model SHARD BY HASH (id)",
        "INSERT INTO d () VALUES ()",
    ] {
        c.query_drop(sql).await.unwrap();
    }
    // The new table has its own AUTO_INCREMENT counter.
    let row: Option<(u32, String)> = c.query_first("SELECT id, v FROM d").await.unwrap();
    assert_eq!(row, Some((1, "x".to_string())));
}

#[tokio::test]
async fn rename_table_is_atomic_across_shards() {
    const SWAPS: u32 = 20;
    let (mut c, db) = database().await;
    let tables = [
        "CREATE TABLE ra (b INT, id INT, PRIMARY KEY (id, b)) SHARD BY HASH (id)",
        "CREATE TABLE rb (b INT, id INT, PRIMARY KEY (id, b)) SHARD BY HASH (id)",
        "CREATE TABLE other (b INT, id INT, PRIMARY KEY (id, b)) SHARD BY HASH (b)",
    ];
    for sql in tables {
        c.query_drop(sql).await.unwrap();
    }
    let port = crate::harness::cluster::shared().port;
    let mut writer = connect(port).await;
    writer.query_drop(format!("USE {db}")).await.unwrap();
    let (written, mut progress) = tokio::sync::watch::channel(0);
    let writing = async {
        while !written.is_closed() {
            let n = *written.borrow() + 1;
            let rows: Vec<_> = (1..7).map(|id| format!("({n}, {id})")).collect();
            let insert = format!("INSERT INTO ra (b, id) VALUES {}", rows.join(", "));
            writer.query_drop(insert).await.unwrap();
            written.send_replace(n);
        }
    };
    let renaming = async {
        for _ in 0..SWAPS {
            let swap = "RENAME TABLE ra TO rtmp, rb TO ra, rtmp TO rb";
            c.query_drop(swap).await.unwrap();
            // The second insert from now is certain to have started after the swap.
            let before = *progress.borrow();
            progress.wait_for(|n| *n >= before + 2).await.unwrap();
        }
        drop(progress);
    };
    tokio::join!(writing, renaming);
    let counts = "SELECT (SELECT COUNT(*) FROM ra), (SELECT COUNT(*) FROM rb)";
    let (a, b): (u32, u32) = c.query_first(counts).await.unwrap().unwrap();
    assert_eq!(a + b, 6 * *written.borrow());
    assert!(a.min(b) >= 6 * SWAPS / 2, "{a} and {b} rows");
    let split = "SELECT b FROM (SELECT b, 1 t FROM ra UNION ALL SELECT b, 2 FROM rb) u \
                 GROUP BY b HAVING COUNT(DISTINCT t) > 1 OR COUNT(*) <> 6";
    let split: Vec<u32> = c.query(split).await.unwrap();
    assert!(split.is_empty(), "{split:?}");

    let family = [
        "CREATE TABLE parent (id INT PRIMARY KEY) SHARD BY HASH (id)",
        "CREATE TABLE child (id INT PRIMARY KEY, FOREIGN KEY (id) REFERENCES parent (id)) SHARD BY HASH (id)",
        "RENAME TABLE parent TO p2, child TO c2",
        "INSERT INTO p2 VALUES (1), (2)",
        "INSERT INTO c2 VALUES (1), (2)",
    ];
    for sql in family {
        c.query_drop(sql).await.unwrap();
    }

    // `other` has a different sharding rule, so a statement waiting for `ra` would be routed to the wrong
    // shards.
    let swap = "RENAME TABLE ra TO old, other TO ra";
    let (code, text) = error_of(&mut c, swap).await;
    assert!(code == 1235 && text.contains("sharding rule"), "{text}");
    for sql in [
        "CREATE TABLE here (id INT) SHARD BY SINGLE ON s1",
        "CREATE TABLE there (id INT) SHARD BY SINGLE ON s2",
    ] {
        c.query_drop(sql).await.unwrap();
    }
    let taken = error_of(&mut c, "ALTER TABLE here RENAME TO there").await;
    assert_eq!(taken.0, 1050);
    let elsewhere = "CREATE OR REPLACE TABLE here (id INT) SHARD BY SINGLE ON s2";
    assert_eq!(error_of(&mut c, elsewhere).await.0, 1235);
    let in_place = "CREATE OR REPLACE TABLE there (id INT) SHARD BY SINGLE ON s2";
    c.query_drop(in_place).await.unwrap();
    for sql in ["RENAME TABLE ra TO old", "RENAME TABLE other TO ra"] {
        c.query_drop(sql).await.unwrap();
    }
    let (code, text) = error_of(&mut c, "CREATE TABLE v (id INT, x INT DEFAULT (@a))").await;
    assert!(code == 1235 && text.contains("@a"), "{text}");
}
