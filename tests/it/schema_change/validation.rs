//! A schema change that fails on one shard leaves the table unchanged on all shards.

use crate::harness::cluster::{database, error_of};
use crate::harness::wait::eventually;
use crate::schema_change::stored_objects::{run, shards};
use mysql_async::prelude::Queryable;
use mysql_async::{Conn, Row};

#[tokio::test]
async fn alter_that_fails_validation_on_one_shard_changes_nothing() {
    let (mut c, db) = database().await;
    run(
        &mut c,
        &[
            "CREATE TABLE city (id INT PRIMARY KEY) SHARD BY REFERENCE",
            "INSERT INTO city VALUES (1), (2)",
            "CREATE TABLE t (id INT PRIMARY KEY, a INT, b VARCHAR(9), c INT) SHARD BY HASH (id)",
        ],
    )
    .await;
    let mut servers = shards().await;
    let shown = async |s: &mut Conn| -> String {
        let row: Option<(String, String)> = s
            .query_first(format!("SHOW CREATE TABLE {db}.t"))
            .await
            .unwrap();
        row.unwrap().1
    };
    // Vary the invalid row so that each shard gets it.
    let fill = "INSERT INTO t (id) VALUES (1), (2), (3), (4), (5), (6), (7), (8)";
    run(&mut c, &[fill]).await;
    let mut one_per_shard: Vec<u32> = Vec::new();
    for shard in &mut servers {
        let last = shard.query_first(format!("SELECT MAX(id) FROM {db}.t"));
        one_per_shard.push(last.await.unwrap().unwrap());
    }
    for bad in one_per_shard {
        let rows: Vec<_> = (1..9)
            .map(|n| {
                if n == bad {
                    format!("({n}, -1, NULL, 9)")
                } else {
                    format!("({n}, {n}, 'b{n}', 1)")
                }
            })
            .collect();
        run(
            &mut c,
            &[
                "DELETE FROM t",
                &format!("INSERT INTO t VALUES {}", rows.join(", ")),
            ],
        )
        .await;
        let before = shown(&mut servers[0]).await;
        for (sql, code) in [
            ("ALTER TABLE t MODIFY a INT UNSIGNED", 1264),
            ("ALTER TABLE t MODIFY b VARCHAR(9) NOT NULL", 1265),
            ("ALTER TABLE t ADD CHECK (a > 0)", 4025),
            (
                "ALTER TABLE t ADD FOREIGN KEY (c) REFERENCES city (id)",
                1452,
            ),
        ] {
            assert_eq!(error_of(&mut c, sql).await.0, code, "{sql} with {bad}");
            for shard in &mut servers {
                assert_eq!(shown(shard).await, before, "{sql} with {bad}");
            }
        }
    }
    run(
        &mut c,
        &[
            "UPDATE t SET a = 1, b = 'x', c = 1",
            "ALTER TABLE t MODIFY a INT UNSIGNED NOT NULL",
        ],
    )
    .await;
    assert_eq!(
        error_of(&mut c, "INSERT INTO t VALUES (20, -1, 'x', 1)")
            .await
            .0,
        1264
    );
    // A name conflict on one shard leaves no table on the other.
    run(
        &mut servers[1],
        &[&format!("CREATE TABLE {db}.stray (x INT)")],
    )
    .await;
    let sql = "CREATE TABLE stray (id INT PRIMARY KEY) SHARD BY HASH (id)";
    assert_eq!(error_of(&mut c, sql).await.0, 1050);
    let on_first: Vec<String> = servers[0]
        .query(format!("SHOW TABLES FROM {db} LIKE 'stray'"))
        .await
        .unwrap();
    assert!(on_first.is_empty());
    run(&mut servers[1], &[&format!("DROP TABLE {db}.stray")]).await;
    run(&mut c, &[sql, "INSERT INTO stray VALUES (1), (2), (3)"]).await;
}

/// A temporary table could not validate these changes: it has no FULLTEXT index and no partitions.
#[tokio::test]
async fn alter_that_fails_on_the_last_shard_changes_nothing() {
    let (mut c, db) = database().await;
    let create = "CREATE TABLE t (id INT PRIMARY KEY, a INT, b VARCHAR(9) COMMENT 'é''s', w TEXT, \
                  FULLTEXT (w), KEY k (b)) SHARD BY RANGE (id) \
                  (PARTITION p VALUES LESS THAN (5) ON s1, PARTITION q VALUES LESS THAN (MAXVALUE) ON s2)";
    let fill = "INSERT INTO t (id, a, b) VALUES (1, 1, 'a'), (7, 1000, 'long'), (8, 2, 'long')";
    run(&mut c, &[create, fill]).await;
    let mut servers = shards().await;
    let shown = async |s: &mut Conn| -> Option<(String, String)> {
        s.query_first(format!("SHOW CREATE TABLE {db}.t"))
            .await
            .unwrap()
    };
    let before = shown(&mut servers[0]).await;
    for (change, code) in [
        ("ADD g TINYINT DEFAULT (a) AFTER id, ADD KEY (g)", 1264),
        ("MODIFY b VARCHAR(2) NOT NULL", 1265),
        ("CHANGE a a TINYINT", 1264),
        ("ADD CONSTRAINT small CHECK (a < 9)", 4025),
    ] {
        let sql = format!("ALTER TABLE t {change}, ALTER INDEX k NOT IGNORED");
        assert_eq!(error_of(&mut c, &sql).await.0, code, "{sql}");
        for shard in &mut servers {
            assert_eq!(shown(shard).await, before, "{sql}");
        }
    }
    let create = "CREATE TABLE u (id INT PRIMARY KEY) SHARD BY RANGE (id) \
                  (PARTITION p VALUES LESS THAN (5) ON s1, PARTITION q VALUES LESS THAN (MAXVALUE) ON s2)";
    run(&mut c, &[create, "INSERT INTO u VALUES (1), (7)"]).await;
    let sql = "ALTER TABLE u PARTITION BY RANGE (id) (PARTITION low VALUES LESS THAN (3))";
    assert_eq!(error_of(&mut c, sql).await.0, 1526);
    run(
        &mut c,
        &["INSERT INTO u VALUES (4)", "ALTER TABLE u ADD n INT"],
    )
    .await;
    // With warnings suppressed, values may have been truncated unnoticed, so no shard may begin.
    let truncating =
        "ALTER TABLE u MODIFY n TINYINT, ADD CHECK (id < 7), ALTER INDEX w NOT IGNORED";
    run(
        &mut c,
        &[
            "UPDATE u SET n = 999",
            "ALTER TABLE u ADD w TEXT, ADD FULLTEXT (w)",
        ],
    )
    .await;
    run(&mut c, &["SET sql_mode = '', max_error_count = 0"]).await;
    assert_eq!(error_of(&mut c, truncating).await.0, 4025);
    assert_eq!(
        c.query_first("SELECT MIN(n) FROM u").await.unwrap(),
        Some(999)
    );
    run(
        &mut c,
        &[
            "DELETE FROM u WHERE id = 7",
            truncating,
            "SET sql_mode = DEFAULT, max_error_count = DEFAULT",
        ],
    )
    .await;
    // Dropped values could not be restored.
    let (code, text) = error_of(
        &mut c,
        "ALTER TABLE t DROP KEY k, DROP b, ADD b TINYINT DEFAULT (a)",
    )
    .await;
    assert_eq!(code, 1264, "{text}");
    let kept = c.query_first("SELECT b FROM t WHERE id = 1").await.unwrap();
    assert_eq!(kept, Some("a".to_string()));
    run(
        &mut c,
        &[
            "DELETE FROM t WHERE id = 7",
            "ALTER TABLE t DROP KEY k, DROP b, ADD b TINYINT DEFAULT (a)",
        ],
    )
    .await;
}

#[tokio::test]
async fn rows_without_an_id_that_commit_during_the_alter_are_not_numbered_by_each_shard() {
    let (mut c, db) = database().await;
    let mut writer = Conn::new(c.opts().clone()).await.unwrap();
    let mut observer = Conn::new(c.opts().clone()).await.unwrap();
    let statements = [
        &format!("USE {db}"),
        "CREATE TABLE t (k INT PRIMARY KEY, id INT, KEY (id)) SHARD BY HASH (k)",
        "BEGIN",
        "INSERT INTO t (k) VALUES (1), (4)",
    ];
    run(&mut writer, &statements).await;
    let alter = format!("ALTER TABLE {db}.t MODIFY id INT AUTO_INCREMENT");
    let commit = async {
        eventually("the ALTER TABLE has a job", async || {
            let jobs: Vec<Row> = observer.query("SHOW DDL JOBS").await.unwrap();
            let mut cells = jobs.into_iter().flat_map(Row::unwrap);
            cells.any(|cell| cell == alter.as_str().into())
        })
        .await;
        run(&mut writer, &["COMMIT"]).await;
    };
    let ((code, text), ()) = tokio::join!(error_of(&mut c, &alter), commit);
    assert_eq!(code, 1235, "{text}");
    run(
        &mut c,
        &[
            "UPDATE t SET id = k",
            &alter,
            "INSERT INTO t (k) VALUES (2)",
        ],
    )
    .await;
    assert!(c.last_insert_id() > Some(4));
}
