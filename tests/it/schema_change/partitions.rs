//! ADD, DROP, TRUNCATE and REORGANIZE PARTITION on range and list rules, and automatic partitions.

use crate::harness::cluster::{connect, connect_as, database, error_of, plain, shared};
use crate::harness::wait::{eventually, until_row_lock_waits};
use crate::operation::shardctl::{ctl_ok, json};
use crate::schema_change::stored_objects::run;
use mysql_async::Conn;
use mysql_async::prelude::Queryable;

const TWO_RANGES: &str = "SHARD BY RANGE (k) \
    (PARTITION a VALUES LESS THAN (10) ON s1, PARTITION b VALUES LESS THAN (20) ON s2)";

async fn code_of(c: &mut Conn, sql: &str) -> u16 {
    match c.query_drop(sql).await {
        Ok(()) => 0,
        Err(mysql_async::Error::Server(e)) => e.code,
        Err(other) => panic!("{sql}: {other}"),
    }
}

async fn keys(c: &mut Conn, table: &str) -> Vec<i32> {
    c.query(format!("SELECT k FROM {table} ORDER BY k"))
        .await
        .unwrap()
}

/// Returns a table's partitions as `name@shard`.
pub async fn partitions(c: &mut Conn, table: &str) -> Vec<String> {
    let shown: Option<(String, String)> = c
        .query_first(format!("SHOW CREATE TABLE {table}"))
        .await
        .unwrap();
    let create = shown.unwrap().1;
    let rule = create.split_once("SHARD BY").unwrap().1;
    let one = |text: &str| {
        let name = text.split(' ').next().unwrap();
        let shard = text.split_once(" ON ").unwrap().1;
        format!("{name}@{}", &shard[..2])
    };
    rule.split("PARTITION ").skip(1).map(one).collect()
}

/// Each case has the key columns, the first partitions, the rows, and statements on the table `t`. `@n`
/// stands for ON sn, which the single server does not get.
const CASES: [(&str, &str, &str, &[&str]); 6] = [
    (
        "k DATE",
        "RANGE(k) (PARTITION p1 VALUES LESS THAN ('2026-02-01')@1, \
         PARTITION p2 VALUES LESS THAN ('2026-03-01')@2)",
        "(NULL), ('2026-01-31'), ('2026-02-01')",
        &[
            "INSERT INTO t VALUES ('2026-03-10')",
            "ADD PARTITION (PARTITION p3 VALUES LESS THAN ('2026-04-01'))",
            "INSERT INTO t VALUES ('2026-03-10')",
            "ADD PARTITION (PARTITION P3 VALUES LESS THAN ('2026-05-01'))",
            "ADD PARTITION (PARTITION p4 VALUES LESS THAN ('2026-04-01'))",
            "ADD PARTITION (PARTITION p4 VALUES IN ('2026-05-01'))",
            "DROP PARTITION nosuch",
            "DROP PARTITION p1, p2, p3",
            "TRUNCATE PARTITION nosuch",
            "DROP PARTITION p1",
            "INSERT INTO t VALUES ('2026-01-05'), (NULL)",
            "ADD PARTITION (PARTITION rest VALUES LESS THAN (MAXVALUE)@1)",
            "REORGANIZE PARTITION rest INTO (PARTITION p4 VALUES LESS THAN ('2026-05-01')@2, \
             PARTITION rest VALUES LESS THAN (MAXVALUE))",
            "INSERT INTO t VALUES ('2026-04-01'), ('2030-01-01')",
            "REORGANIZE PARTITION p2, p4 INTO (PARTITION x VALUES LESS THAN ('2026-05-01'))",
            "REORGANIZE PARTITION p2 INTO (PARTITION x VALUES LESS THAN ('2026-02-15'))",
            "REORGANIZE PARTITION p2, p3 INTO (PARTITION x VALUES LESS THAN ('2026-04-01'))",
            "TRUNCATE PARTITION p4",
            "DROP PARTITION rest",
            "INSERT INTO t VALUES ('2030-01-01')",
            "TRUNCATE PARTITION ALL",
        ],
    ),
    (
        "k VARCHAR(9) COLLATE utf8mb4_general_ci",
        "LIST(k) (PARTITION a VALUES IN ('north', NULL)@1, PARTITION b VALUES IN ('it''s', 'east')@1)",
        "('NORTH '), (NULL), ('it''s'), ('East')",
        &[
            "ADD PARTITION (PARTITION c VALUES IN ('EAST'))",
            "ADD PARTITION (PARTITION c VALUES IN ('west')@2)",
            "INSERT INTO t VALUES ('west')",
            "REORGANIZE PARTITION b INTO (PARTITION b VALUES IN ('it''s'), \
             PARTITION d VALUES IN ('east', 'x'))",
            "DROP PARTITION a",
            "INSERT INTO t VALUES ('north')",
            "TRUNCATE PARTITION b, c",
        ],
    ),
    (
        "k INT, j INT",
        "RANGE(k, j) (PARTITION a VALUES LESS THAN (5, 5)@1, PARTITION b VALUES LESS THAN (7, MAXVALUE)@1, \
         PARTITION c VALUES LESS THAN (MAXVALUE, MAXVALUE)@2)",
        "(NULL, 9), (5, NULL), (5, 4), (5, 5), (6, NULL), (7, 99), (8, NULL)",
        &[
            "DROP PARTITION b",
            "INSERT INTO t VALUES (6, 1)",
            "TRUNCATE PARTITION a",
        ],
    ),
    (
        "k DATETIME(3)",
        "RANGE(k) (PARTITION a VALUES LESS THAN ('2026-01-01 10:00:00.5')@1, \
         PARTITION b VALUES LESS THAN (MAXVALUE)@1)",
        "('2026-01-01 10:00:00.499'), ('2026-01-01 10:00:00.5')",
        &["DROP PARTITION a"],
    ),
    (
        "k VARBINARY(4)",
        "RANGE(k) (PARTITION a VALUES LESS THAN ('a')@1, PARTITION b VALUES LESS THAN (MAXVALUE)@1)",
        "('B'), ('a'), ('')",
        &["TRUNCATE PARTITION a"],
    ),
    (
        "k INT, j INT",
        "LIST(k, j) (PARTITION a VALUES IN ((1, NULL), (1, 2))@1, PARTITION b VALUES IN ((1, 1))@1)",
        "(1, NULL), (1, 1), (1, 2)",
        &["DROP PARTITION a"],
    ),
];

/// Runs the cases through a proxy and on a single server, both in an empty database.
pub async fn compare_with_native_partitions(proxy: &mut Conn, single: &mut Conn) {
    let on_shards = |sql: &str| sql.replace('@', " ON s");
    let native = |sql: &str| sql.replace("@1", "").replace("@2", "");
    let rows = async |c: &mut Conn| {
        let rows: Vec<mysql_async::Row> = c.query("SELECT * FROM t").await.unwrap();
        let mut rows = Vec::from_iter(rows.into_iter().map(|row| format!("{:?}", row.unwrap())));
        rows.sort();
        rows
    };
    for (columns, rule, values, statements) in CASES {
        let create = format!("CREATE TABLE t ({columns})");
        run(proxy, &[&format!("{create} SHARD BY {}", on_shards(rule))]).await;
        let by = native(rule).replacen('(', " COLUMNS (", 1);
        run(single, &[&format!("{create} PARTITION BY {by}")]).await;
        let insert = format!("INSERT INTO t VALUES {values}");
        for statement in [&*insert].iter().chain(statements) {
            let is_insert = statement.starts_with("INSERT");
            let sql = format!(
                "{}{statement}",
                if is_insert { "" } else { "ALTER TABLE t " }
            );
            let expected = code_of(single, &native(&sql)).await;
            assert_eq!(code_of(proxy, &on_shards(&sql)).await, expected, "{sql}");
            assert_eq!(rows(proxy).await, rows(single).await, "{sql}");
        }
        run(proxy, &["DROP TABLE t"]).await;
        run(single, &["DROP TABLE t"]).await;
    }
}

/// Drops a partition of several chunks, whose rows no index finds, and one that an index finds.
pub async fn large_partitions_are_deleted_in_chunks(c: &mut Conn) {
    let create = format!(
        "CREATE TABLE big (name VARCHAR(9), id INT, k INT, PRIMARY KEY (name, id, k)) {}",
        TWO_RANGES.replace("s2", "s1")
    );
    let rows = Vec::from_iter((0..4400).map(|n| format!("('n{}', {n}, {})", n % 3, n % 2 * 10)));
    let insert = format!("INSERT INTO big VALUES {}", rows.join(", "));
    run(c, &[&create, &insert, "ALTER TABLE big DROP PARTITION a"]).await;
    assert_eq!(keys(c, "big").await, [10; 2200]);
    run(
        c,
        &[
            "CREATE INDEX by_key ON big (k)",
            "ALTER TABLE big TRUNCATE PARTITION b",
        ],
    )
    .await;
    assert!(keys(c, "big").await.is_empty());
}

#[tokio::test]
async fn statements_behave_as_on_a_partitioned_table() {
    let (mut c, _) = database().await;
    let mut single = connect(plain().shard_port).await;
    run(
        &mut single,
        &["CREATE DATABASE partitioned", "USE partitioned"],
    )
    .await;
    compare_with_native_partitions(&mut c, &mut single).await;
    large_partitions_are_deleted_in_chunks(&mut c).await;
}

#[tokio::test]
async fn default_partitions_global_indexes_and_native_partitions() {
    let (mut c, name) = database().await;
    let list = [
        "CREATE TABLE l (k INT PRIMARY KEY, u INT UNIQUE) SHARD BY LIST (k) \
         (PARTITION a VALUES IN (1) ON s1, PARTITION b VALUES IN (2) ON s2, PARTITION o DEFAULT ON s2)",
        "INSERT INTO l VALUES (1, 1), (2, 2), (3, 3)",
        "ALTER TABLE l DROP PARTITION IF EXISTS a, nosuch",
        "INSERT INTO l VALUES (1, 1)",
        "BEGIN",
        "INSERT INTO l VALUES (4, 4)",
        "ALTER TABLE l REORGANIZE PARTITION o INTO (PARTITION c VALUES IN (7) ON s1, PARTITION o DEFAULT)",
        "INSERT INTO l VALUES (7, 7)",
    ];
    run(&mut c, &list).await;
    assert_eq!(
        code_of(
            &mut c,
            "ALTER TABLE l ADD PARTITION (PARTITION d VALUES IN (8))"
        )
        .await,
        4030
    );
    let uncovered = "ALTER TABLE l REORGANIZE PARTITION o INTO (PARTITION o VALUES IN (3))";
    assert_eq!(code_of(&mut c, uncovered).await, 1526);
    run(
        &mut c,
        &[
            "ALTER TABLE l DROP PARTITION o",
            "INSERT INTO l VALUES (2, 0) ON DUPLICATE KEY UPDATE u = 3",
        ],
    )
    .await;
    assert_eq!(keys(&mut c, "l").await, [2, 7]);
    assert_eq!(
        code_of(&mut c, "UPDATE l SET u = 3 WHERE k = 7").await,
        1062
    );
    let shown = ctl_ok(shared(), &["table", "show", &format!("{name}.l")]);
    let last = Vec::from_iter(shown.lines().last().unwrap().split_whitespace());
    assert_eq!(last, ["c", "s1", "in", "(7)"], "{shown}");

    let both = [
        "CREATE TABLE n (k INT PRIMARY KEY) PARTITION BY RANGE (k) (PARTITION low VALUES LESS THAN (5), \
         PARTITION b VALUES LESS THAN (50))",
        TWO_RANGES,
    ];
    let changes = [
        &*both.join(" "),
        "ALTER TABLE n ADD PARTITION (PARTITION high VALUES LESS THAN (99))",
        "ALTER TABLE n ADD PARTITION (PARTITION c VALUES LESS THAN (99) ON s1)",
        "INSERT INTO n VALUES (1), (7), (15), (70)",
        "ALTER TABLE n DROP PARTITION low",
    ];
    run(&mut c, &changes).await;
    assert_eq!(keys(&mut c, "n").await, [7, 15, 70]);
    assert_eq!(
        code_of(&mut c, "ALTER TABLE n DROP PARTITION b").await,
        1235
    );
    run(&mut c, &["ALTER TABLE n DROP PARTITION a"]).await;
    assert_eq!(keys(&mut c, "n").await, [15, 70]);
}

#[tokio::test]
async fn tables_of_a_group_share_partitions_but_not_the_loss_of_rows() {
    let (mut c, name) = database().await;
    let (mut elsewhere, _) = database().await;
    let table = |name: &str, more: &str| {
        format!("CREATE TABLE {name} (k INT PRIMARY KEY{more}) {TWO_RANGES}")
    };
    run(&mut elsewhere, &[&table("t", "")]).await;
    let setup = [
        &*table("t", ""),
        &table(
            "child",
            ", FOREIGN KEY (k) REFERENCES t (k) ON DELETE CASCADE",
        ),
        "CREATE VIEW v AS SELECT t.k FROM t JOIN child USING (k)",
        "ALTER TABLE t ADD PARTITION (PARTITION c VALUES LESS THAN (30) ON s1)",
        "ALTER TABLE child ADD PARTITION (PARTITION c VALUES LESS THAN (30))",
        "INSERT INTO t VALUES (1), (11), (21)",
        "INSERT INTO child VALUES (1), (21)",
    ];
    run(&mut c, &setup).await;
    assert_eq!(keys(&mut c, "v").await, [1, 21]);
    assert_eq!(partitions(&mut elsewhere, "t").await, ["a@s1", "b@s2"]);
    assert_eq!(
        code_of(&mut c, "ALTER TABLE t DROP PARTITION a").await,
        1701
    );

    let user = format!("{name}_dev");
    let grant = |what: &str| format!("GRANT {what} TO {user}");
    run(
        &mut c,
        &[
            &format!("CREATE USER {user} IDENTIFIED BY 'x'"),
            &grant("ALTER ON child"),
        ],
    )
    .await;
    let mut dev = connect_as(shared().port, &user, "x").await;
    let drop = format!("ALTER TABLE {name}.child DROP PARTITION a");
    for missing in ["DROP ON child", "ALTER ON t"] {
        assert_eq!(code_of(&mut dev, &drop).await, 1142);
        run(&mut c, &[&grant(missing)]).await;
    }
    let moves = format!(
        "ALTER TABLE {name}.t REORGANIZE PARTITION c INTO (PARTITION c VALUES LESS THAN (30) ON s2)"
    );
    assert_eq!(code_of(&mut dev, &moves).await, 1227);
    run(&mut dev, &[&drop]).await;
    assert_eq!(dev.get_warnings(), 1);
    assert_eq!(keys(&mut c, "t").await, [1, 11, 21]);
    assert_eq!(partitions(&mut c, "child").await, ["a@s1", "b@s2", "c@s1"]);
    run(
        &mut c,
        &[
            "ALTER TABLE t DROP PARTITION a",
            "INSERT INTO t VALUES (2)",
            "INSERT INTO child VALUES (2)",
        ],
    )
    .await;
    assert_eq!(partitions(&mut c, "child").await, ["b@s2", "c@s1"]);
    assert_eq!(keys(&mut c, "v").await, [2, 21]);

    run(
        &mut c,
        &["CREATE TRIGGER g BEFORE DELETE ON child FOR EACH ROW SIGNAL SQLSTATE '45000'"],
    )
    .await;
    let (code, text) = error_of(&mut c, "ALTER TABLE child TRUNCATE PARTITION b").await;
    assert!(code == 1235 && text.contains("trigger g"), "{text}");
}

#[tokio::test]
async fn drop_waits_for_writers_of_the_partition_and_fences_only_its_keys() {
    let (mut c, name) = database().await;
    let create = format!("CREATE TABLE t (k INT PRIMARY KEY, v INT) {TWO_RANGES}");
    let indexed = format!("CREATE TABLE u (k INT PRIMARY KEY, v INT UNIQUE) {TWO_RANGES}");
    let routine = "CREATE PROCEDURE put(x INT) INSERT INTO t VALUES (x, 0)";
    run(
        &mut c,
        &[
            &create,
            &indexed,
            routine,
            "BEGIN",
            "INSERT INTO t VALUES (1, 0)",
        ],
    )
    .await;
    let mut dba = connect(shared().port).await;
    let mut other = connect(shared().port).await;
    let drop = format!("ALTER TABLE {name}.t DROP PARTITION a");
    let dropping = tokio::spawn(async move { dba.query_drop(drop).await });
    until_row_lock_waits(shared(), &name, 1).await;
    run(
        &mut other,
        &[&format!("USE {name}"), "INSERT INTO t VALUES (11, 0)"],
    )
    .await;
    let fenced = [
        "INSERT INTO t VALUES (2, 0)",
        "INSERT INTO t SELECT k - 9, 0 FROM t WHERE k = 11",
        "UPDATE t SET k = 2 WHERE k = 11",
        "CALL put(2)",
        "INSERT INTO u VALUES (2, 0)",
        "INSERT IGNORE INTO u SELECT k - 9, 0 FROM t WHERE k = 11",
    ];
    for sql in fenced {
        let (code, text) = error_of(&mut other, sql).await;
        assert!(code == 1205 && text.contains("partition"), "{sql}: {text}");
    }
    run(&mut c, &["INSERT INTO t VALUES (12, 0)", "COMMIT"]).await;
    dropping.await.unwrap().unwrap();
    run(&mut other, &["CALL put(2)"]).await;
    assert_eq!(keys(&mut c, "t").await, [2, 11, 12]);
    let mut first = connect(shared().shard_port).await;
    assert!(keys(&mut first, &format!("{name}.t")).await.is_empty());
}

#[tokio::test]
async fn cancelled_drop_deletes_nothing_afterwards() {
    let (mut c, name) = database().await;
    let create = format!("CREATE TABLE t (k INT PRIMARY KEY) {TWO_RANGES}");
    run(&mut c, &[&create, "BEGIN", "INSERT INTO t VALUES (1)"]).await;
    let mut dba = connect(shared().port).await;
    let drop = format!("ALTER TABLE {name}.t DROP PARTITION a");
    let dropping = tokio::spawn(async move { dba.query_drop(drop).await });
    until_row_lock_waits(shared(), &name, 1).await;
    let jobs: Vec<mysql_async::Row> = c.query("SHOW DDL JOBS").await.unwrap();
    let is_ours = |job: &&mysql_async::Row| job.get(1) == Some(format!("{name}.t"));
    let id: String = jobs.iter().find(is_ours).unwrap().get(0).unwrap();
    ctl_ok(shared(), &["job", "cancel", &id, "--force", "--yes"]);
    dropping.await.unwrap().unwrap_err();
    run(&mut c, &["INSERT INTO t VALUES (2)", "COMMIT"]).await;
    let locked = "SELECT k FROM t WHERE k < 9 ORDER BY k FOR UPDATE";
    assert_eq!(c.query::<i32, _>(locked).await.unwrap(), [1, 2]);
    assert_eq!(partitions(&mut c, "t").await, ["a@s1", "b@s2"]);
}

#[tokio::test]
async fn interval_creates_and_expires_partitions() {
    let (mut c, name) = database().await;
    let old: Option<String> = c
        .query_first("SELECT CAST(UTC_DATE() - INTERVAL 5 DAY AS CHAR)")
        .await
        .unwrap();
    let rule = format!(
        "SHARD BY RANGE (d) (PARTITION first VALUES LESS THAN ('{}') ON s1)",
        old.unwrap()
    );
    let table = |name: &str, more: &str| {
        format!("CREATE TABLE {name} (d TIMESTAMP NOT NULL, k INT) {rule} {more}")
    };
    let open = "CREATE TABLE x (d DATE) SHARD BY RANGE (d) (PARTITION a VALUES LESS THAN (MAXVALUE) ON s1)";
    assert_eq!(
        code_of(&mut c, &format!("{open} INTERVAL (1 DAY)")).await,
        1235
    );
    let setup = [
        &*table("t", "INTERVAL (1 DAY) PRECREATE 2"),
        &table("archive", "WITH t"),
        "SET time_zone = '+00:00'",
        "INSERT INTO t VALUES (NOW() - INTERVAL 9 DAY, 1), (NOW() - INTERVAL 5 DAY, 2), \
         (NOW() + INTERVAL 1 DAY, 3)",
        "INSERT INTO archive VALUES (NOW() - INTERVAL 9 DAY, 1)",
        "ALTER TABLE t SET INTERVAL (1 DAY) STORE IN (s2) PRECREATE 4 EXPIRE AFTER 3 DAY",
        "INSERT INTO t VALUES (NOW() + INTERVAL 3 DAY, 4)",
    ];
    run(&mut c, &setup).await;
    eventually("old rows expire", async || {
        keys(&mut c, "t").await == [3, 4]
    })
    .await;
    assert_eq!(keys(&mut c, "archive").await, [1]);
    run(
        &mut c,
        &["ALTER TABLE archive SET INTERVAL (1 DAY) PRECREATE 1 EXPIRE AFTER 4 DAY"],
    )
    .await;
    eventually("the first partition is dropped", async || {
        partitions(&mut c, "t").await[0] != "first@s1"
    })
    .await;
    assert!(keys(&mut c, "archive").await.is_empty());
    let shown = json(shared(), &["table", "show", &format!("{name}.t")]);
    assert_eq!(
        shown["interval"],
        "1 day, precreate 4, expire after 3 day, store in s2"
    );
    run(
        &mut c,
        &["ALTER TABLE t SET INTERVAL ()", "DROP TABLE archive"],
    )
    .await;
    assert!(json(shared(), &["table", "show", &format!("{name}.t")])["interval"].is_null());
}
