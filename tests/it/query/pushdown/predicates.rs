//! Predicate pushdown under the session's settings, limit pushdown for joins, and PARTITION clauses.

use crate::harness::cluster::{connect, database, error_of, plain, shared};
use crate::query::compare::Pair;
use crate::schema_change::stored_objects::run;
use mysql_async::prelude::Queryable;

/// Returns the generated rows of the corpus: more than the first pass of a join with LIMIT fetches.
pub fn rows() -> Vec<String> {
    Vec::from_iter((1..=300).map(|n| format!("({n}, {}, {})", 301 - n, n % 7)))
}

async fn pair(database: &str) -> Pair {
    let ours = connect(shared().port);
    let theirs = connect(plain().shard_port);
    Pair::between(ours.await, theirs.await, database).await
}

#[tokio::test]
async fn pushed_down_predicates_agree() {
    let mut p = pair("pushdown").await;
    p.file("predicate_pushdown").await;
    p.check(500);
}

#[tokio::test]
async fn repeated_dst_hour_compares_as_on_a_single_server() {
    let mut p = pair("repeated_hour").await;
    p.file("repeated_hour").await;
    p.check(50);
}

#[tokio::test]
async fn binary_and_not_operators_bind_to_one_operand() {
    let mut p = pair("prefix_operators").await;
    p.file("prefix_operators").await;
    p.check(300);
}

#[tokio::test]
async fn shards_and_gather_use_the_same_statement_time() {
    let (mut c, _db) = database().await;
    for table in ["a", "b"] {
        let create = format!("CREATE TABLE {table} (id INT PRIMARY KEY, v INT) SHARD BY HASH (id)");
        run(
            &mut c,
            &[
                &create,
                &format!("INSERT INTO {table} SELECT seq, seq FROM seq_1_to_20"),
            ],
        )
        .await;
    }
    // The condition matches every other row, and which ones changes with the clock.
    let half = "a JOIN b ON b.v = a.id WHERE a.id % 2 = MICROSECOND(NOW(6)) % 2";
    for _ in 0..12 {
        let rows: Vec<u32> = c.query(format!("SELECT a.id FROM {half}")).await.unwrap();
        assert_eq!(rows.len(), 10);
        let first = format!("SELECT a.id FROM {half} ORDER BY a.id LIMIT 3 FOR UPDATE");
        let rows: Vec<u32> = c.query(first).await.unwrap();
        assert!(rows == [1, 3, 5] || rows == [2, 4, 6], "{rows:?}");
        run(
            &mut c,
            &[&format!(
                "UPDATE {}",
                half.replace("WHERE", "SET a.v = a.v + 1 WHERE")
            )],
        )
        .await;
        assert_eq!(c.affected_rows(), 10);
    }
}

#[tokio::test]
async fn gather_with_a_partition_clause_is_refused() {
    let (mut c, _db) = database().await;
    let create = "CREATE TABLE p (id INT PRIMARY KEY, v INT) COMMENT 'shard by hash(id)' \
                  PARTITION BY HASH (id) PARTITIONS 2";
    let view = "CREATE VIEW sums AS SELECT v, COUNT(*) AS n FROM p PARTITION (p0) GROUP BY v";
    run(&mut c, &[create]).await;
    for sql in [
        "SELECT 1 FROM p PARTITION (p0) a JOIN p b ON b.id = a.v",
        "UPDATE p PARTITION (p0) SET id = id + 1",
        "INSERT INTO p PARTITION (p0) SELECT id + 2, v FROM p",
        "REPLACE INTO p PARTITION (p0) SELECT id + 1, v FROM p PARTITION (p0)",
        "INSERT INTO p PARTITION (p0) VALUES (2, 0) ON DUPLICATE KEY UPDATE id = id + 2",
        "LOAD DATA LOCAL INFILE 'rows' INTO TABLE p PARTITION (p0)",
        "CREATE TABLE made SELECT * FROM p PARTITION (p0)",
        "CREATE TABLE made PARTITION BY HASH (id) PARTITIONS 2 SELECT * FROM p",
        view,
    ] {
        let (code, text) = error_of(&mut c, sql).await;
        assert!(
            code == 1235 && text.to_lowercase().contains("partition"),
            "{sql}: {text}"
        );
    }
}
