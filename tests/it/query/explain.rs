//! EXPLAIN of cross-shard statements, and the advice of EXPLAIN SHARD.

use crate::harness::cluster::{database, error_of};
use mysql_async::prelude::Queryable;
use mysql_async::{Conn, Row};

async fn plan(c: &mut Conn, sql: &str) -> Vec<(String, String)> {
    let rows: Vec<Row> = c.query(sql).await.unwrap_or_else(|e| panic!("{sql}: {e}"));
    named(&rows)
}

/// Returns the table and shard of each EXPLAIN row.
fn named(rows: &[Row]) -> Vec<(String, String)> {
    let named = |r: &Row| Some((r.get("table")?, r.get("shard")?));
    rows.iter().filter_map(named).collect()
}

#[tokio::test]
async fn explain_shows_the_plan_of_every_shard_involved() {
    let (mut c, _) = database().await;
    for sql in [
        "CREATE TABLE t (id INT PRIMARY KEY, c INT, KEY (c)) SHARD BY HASH (id)",
        "CREATE TABLE o (id INT, t_id INT, PRIMARY KEY (t_id, id)) SHARD BY HASH (id)",
        "INSERT INTO t VALUES (1, 1), (2, 1), (3, 2), (4, 2)",
        "INSERT INTO o VALUES (1, 1), (2, 1), (3, 2), (4, 2)",
    ] {
        c.query_drop(sql).await.unwrap();
    }
    let on = |table: &str, shard: &str| (table.to_string(), shard.to_string());
    let both = [on("t", "s1"), on("t", "s2")];
    for sql in [
        "EXPLAIN SELECT * FROM t ORDER BY c LIMIT 2",
        "EXPLAIN SELECT c, COUNT(*) FROM t GROUP BY c",
        "EXPLAIN SELECT RANK() OVER (ORDER BY c) FROM t",
        "EXPLAIN UPDATE t SET c = 3 WHERE c = 1",
        "ANALYZE SELECT COUNT(*) FROM t",
        "DESCRIBE SELECT * FROM t",
    ] {
        assert_eq!(plan(&mut c, sql).await, both, "{sql}");
    }
    let joined = "EXPLAIN SELECT * FROM t JOIN o ON o.t_id = t.id";
    let all = [&both[..], &[on("o", "s1"), on("o", "s2")]].concat();
    assert_eq!(plan(&mut c, joined).await, all);
    for sql in [
        "EXPLAIN SELECT ? FROM t WHERE c > ?",
        "EXPLAIN EXTENDED SELECT id FROM t WHERE c > ? ORDER BY c + ? LIMIT 2",
        "EXPLAIN SELECT ? + SUM(c) FROM t WHERE c > ?",
        "EXPLAIN SELECT ?, RANK() OVER (ORDER BY c) FROM t WHERE c > ?",
        "EXPLAIN UPDATE t SET c = ? WHERE c > ?",
    ] {
        let rows: Vec<Row> = c.exec(sql, (0, 0)).await.unwrap();
        assert_eq!(named(&rows), both, "{sql}");
        assert_eq!(rows[0].get("id"), Some(1), "{sql}");
    }
    let insert = "EXPLAIN INSERT INTO t VALUES (11, 1), (12, 1), (13, 1), (14, 1)";
    let rows: Vec<Row> = c.query(insert).await.unwrap();
    let kinds = Vec::from_iter(
        rows.iter()
            .filter_map(|r| r.get::<String, _>("select_type")),
    );
    assert_eq!(kinds, ["INSERT"]);
    assert_eq!(
        c.query_first("SELECT COUNT(*) FROM t").await.unwrap(),
        Some(4)
    );
    // A single-shard plan has no `shard` column.
    let rows: Vec<Row> = c
        .query("EXPLAIN SELECT * FROM t WHERE id = 1")
        .await
        .unwrap();
    assert!(
        rows[0]
            .columns_ref()
            .iter()
            .all(|c| c.name_str() != "shard")
    );

    c.query_drop("LOCK TABLES t WRITE").await.unwrap();
    for sql in [
        "EXPLAIN SELECT * FROM t ORDER BY c LIMIT 2",
        "EXPLAIN SELECT RANK() OVER (ORDER BY c) FROM t",
        "EXPLAIN UPDATE t SET c = 3 WHERE c = 1",
        "ANALYZE SELECT COUNT(*) FROM t",
    ] {
        assert_eq!(plan(&mut c, sql).await, both, "{sql}");
    }
    let rows: Vec<Row> = c.exec("EXPLAIN SELECT ? FROM t", (0,)).await.unwrap();
    assert_eq!(named(&rows), both);
    assert_eq!(error_of(&mut c, "EXPLAIN SELECT * FROM o").await.0, 1100);
    assert_eq!(
        error_of(&mut c, "ANALYZE SELECT @a := c FROM t").await.0,
        1235
    );
    c.query_drop("UNLOCK TABLES").await.unwrap();

    let advice = async |c: &mut Conn, sql: &str| -> String {
        let lines: Vec<(String, String)> = c.query(format!("EXPLAIN SHARD {sql}")).await.unwrap();
        let line = lines.into_iter().find(|(item, _)| item == "advice");
        line.map(|(_, advice)| advice).unwrap_or_default()
    };
    let join = advice(&mut c, "SELECT * FROM t JOIN o ON o.t_id = t.id").await;
    assert!(join.contains("no rows would be copied"), "{join}");
    assert!(
        join.contains("`o` RESHARD BY HASH (`t_id`)") && !join.contains(" and "),
        "{join}"
    );
    assert_eq!(advice(&mut c, "SELECT * FROM t WHERE id = 1").await, "");
    assert_eq!(advice(&mut c, "SELECT COUNT(*) FROM t").await, "");
}
