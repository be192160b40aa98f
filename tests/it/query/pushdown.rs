//! Pushdown: a gather copies and locks only the rows that the statement needs, not whole tables.

pub mod folded_aggregates;
pub mod operators;
pub mod partial_results;
pub mod predicates;
pub mod random;

use crate::harness::cluster::{Cluster, connect, connect_as, database, error_of, shared};
use crate::harness::configured::{ProxyProcess, servers_of, verifiers};
use crate::harness::wait::DEADLINE;
use mysql_async::prelude::Queryable;
use mysql_async::{Conn, Row};

/// The number of customers, and of orders. Customer `n` has order `n - 1`.
const ROWS: u32 = 4_000;

async fn create_shop(c: &mut Conn) {
    let rows = |row: fn(u32) -> String| (1..=ROWS).map(row).collect::<Vec<_>>().join(", ");
    for sql in [
        "CREATE TABLE customer (id INT PRIMARY KEY, mail VARCHAR(20), boss INT, is_active BOOL, KEY (mail)) \
         SHARD BY HASH (id)",
        "CREATE TABLE orders (id INT PRIMARY KEY, buyer INT, mail VARCHAR(20), total INT, at TIMESTAMP NULL, \
         doc JSON, KEY (buyer), KEY (mail)) SHARD BY HASH (id)",
        &format!(
            "INSERT INTO customer VALUES {}",
            rows(|i| format!("({i}, 'm{i}', {}, 1)", i / 2))
        ),
        &format!(
            "INSERT INTO orders VALUES {}",
            rows(|i| format!(
                "({i}, {0}, 'M{0}', 5, NOW() - INTERVAL {i} HOUR, '[{i}]')",
                i + 1
            ))
        ),
        "ANALYZE TABLE customer, orders",
    ] {
        c.query_drop(sql).await.unwrap();
    }
}

/// Statements with the number of rows that they return or change.
const SMALL: [(&str, u64); 28] = [
    (
        "SELECT * FROM orders o JOIN customer c ON c.id = o.buyer WHERE c.mail = 'm7'",
        1,
    ),
    (
        "SELECT * FROM customer c JOIN orders o USING (mail) WHERE c.is_active AND o.id < 9",
        8,
    ),
    (
        "SELECT * FROM orders o JOIN customer c ON c.id = o.buyer WHERE c.mail = 'none'",
        0,
    ),
    (
        "SELECT * FROM customer c JOIN customer b ON b.id = c.boss WHERE c.id < 9",
        7,
    ),
    (
        "SELECT * FROM orders WHERE buyer IN (SELECT boss FROM customer WHERE id < 9)",
        3,
    ),
    (
        "SELECT * FROM orders WHERE id < 9 AND buyer IN (SELECT boss FROM customer)",
        8,
    ),
    (
        "SELECT * FROM orders WHERE buyer = (SELECT id FROM customer WHERE mail = 'm7')",
        1,
    ),
    (
        "SELECT * FROM customer c WHERE id < 9 AND NOT EXISTS (SELECT 1 FROM orders WHERE buyer = c.id)",
        1,
    ),
    (
        "SELECT * FROM orders o LEFT JOIN customer c ON c.id = o.buyer ORDER BY o.id DESC LIMIT 5",
        5,
    ),
    (
        "SELECT * FROM (SELECT * FROM orders ORDER BY id LIMIT 5) o JOIN customer c ON c.id = o.buyer",
        5,
    ),
    (
        "SELECT * FROM customer c JOIN (SELECT buyer, SUM(total) s FROM orders GROUP BY buyer) o \
         ON o.buyer = c.id WHERE c.id < 9",
        7,
    ),
    (
        "(SELECT id FROM orders ORDER BY id LIMIT 3) UNION (SELECT id FROM customer ORDER BY id LIMIT 4)",
        4,
    ),
    ("SELECT EXISTS (SELECT 1 FROM orders WHERE total = 5)", 1),
    (
        "SELECT buyer AS customer, RANK() OVER (ORDER BY total) FROM orders WHERE id < 9",
        8,
    ),
    (
        "SELECT * FROM orders o JOIN customer c ON c.id = o.buyer WHERE c.id BETWEEN 2 AND 1201",
        1200,
    ),
    (
        "SELECT * FROM orders o JOIN customer c ON c.id = o.buyer WHERE at > NOW() - INTERVAL 1 DAY",
        23,
    ),
    (
        "SELECT * FROM orders o JOIN customer c ON c.id = o.buyer WHERE TIMESTAMPDIFF(HOUR, at, NOW()) < 4",
        3,
    ),
    (
        "SELECT * FROM orders o JOIN customer c ON c.id = o.buyer \
         WHERE DATE(at) > CURDATE() + INTERVAL 1 DAY",
        0,
    ),
    (
        "SELECT * FROM orders o JOIN customer c ON c.id = o.buyer WHERE o.id % 100 = 1 AND total + o.id > 6",
        39,
    ),
    (
        "SELECT * FROM orders o JOIN customer c ON c.id = o.buyer WHERE JSON_EXTRACT(doc, '$[0]') = 7",
        1,
    ),
    (
        "SELECT * FROM orders o JOIN customer c ON c.id = o.buyer WHERE c.boss = '7'",
        2,
    ),
    (
        "SELECT * FROM orders o LEFT JOIN customer c ON c.id = o.buyer WHERE at < NOW() ORDER BY at LIMIT 5",
        5,
    ),
    (
        "SELECT * FROM orders o JOIN customer c ON c.id = o.buyer ORDER BY o.id DESC LIMIT 20, 5",
        5,
    ),
    (
        "SELECT * FROM orders o JOIN customer c ON c.id = o.buyer AND c.boss > o.total * 20 \
         ORDER BY o.id LIMIT 5 FOR UPDATE",
        5,
    ),
    (
        "UPDATE orders o JOIN customer c ON c.id = o.buyer SET c.is_active = 2 \
         WHERE at > NOW() - INTERVAL 3 HOUR",
        2,
    ),
    (
        "DELETE FROM orders WHERE buyer IN (SELECT id FROM customer) ORDER BY id DESC LIMIT 2",
        2,
    ),
    (
        "UPDATE orders o JOIN customer c ON c.id = o.buyer SET o.total = 6 WHERE c.mail = 'm7'",
        1,
    ),
    (
        "DELETE FROM orders WHERE total = 5 ORDER BY id DESC LIMIT 10",
        10,
    ),
];

/// Gather limits that are lower than the size of a table.
pub const LIMITS: &str = "[pool]\ngather_rows_max = 3000\ngather_keys_max = 1200\n";

/// Checks that statements copy less than a whole table. `c` is a session on a proxy with [`LIMITS`].
pub async fn copies_less_than_a_table(mut c: Conn) {
    c.query_drop("CREATE DATABASE few; USE few").await.unwrap();
    create_shop(&mut c).await;
    for (sql, expected) in SMALL {
        let rows: Vec<Row> = c.query(sql).await.unwrap_or_else(|e| panic!("{sql}: {e}"));
        assert_eq!(rows.len() as u64 + c.affected_rows(), expected, "{sql}");
    }
    let bosses = "SELECT b.id FROM customer c JOIN customer b ON b.id = c.boss AND b.id > ? \
                  WHERE c.id < ? ORDER BY 1 LIMIT ?";
    assert_eq!(
        c.exec::<u32, _, _>(bosses, (2, 10, 3)).await.unwrap(),
        [3, 3, 4]
    );
    // One key more than `gather_keys_max`: a truncated key list must not be treated as complete.
    let many = "SELECT * FROM orders o JOIN customer c ON c.id = o.buyer WHERE c.id <= 1201";
    assert_eq!(c.query::<Row, _>(many).await.unwrap().len(), 1200);
    c.query_drop("SET shardwright_query_plan = 'gather'")
        .await
        .unwrap();
    assert_eq!(error_of(&mut c, many).await.0, 3170);
}

#[tokio::test]
async fn rows_without_join_matches_are_not_copied() {
    let cluster = Cluster::start("reduction", 2, &[]);
    let [native, _] = verifiers("pw");
    let users = format!("[[users]]\nname = \"app\"\npassword = [\"{native}\"]\n{LIMITS}");
    let proxy = ProxyProcess::start("reduction-proxy", &servers_of(&cluster, 2), &users);
    copies_less_than_a_table(connect_as(proxy.port, "app", "pw").await).await;
    drop(proxy);
    cluster.stop();
}

async fn session(database: &str) -> Conn {
    let mut c = connect(shared().port).await;
    c.query_drop(format!("USE {database}")).await.unwrap();
    c
}

async fn is_locked(c: &mut Conn, table: &str, id: u32) -> bool {
    let sql = format!("SELECT id FROM {table} WHERE id = {id} FOR UPDATE NOWAIT");
    match c.query_drop(sql).await {
        Err(mysql_async::Error::Server(e)) if e.code == 1205 => true,
        other => other.map(|()| false).unwrap(),
    }
}

const JOIN: &str = "SELECT * FROM orders o JOIN customer c ON c.id = o.buyer WHERE c.mail =";

#[tokio::test]
async fn a_join_locks_its_rows_and_no_others() {
    let (mut c, db) = database().await;
    create_shop(&mut c).await;
    let mut other = session(&db).await;
    let subquery =
        "SELECT * FROM orders WHERE buyer IN (SELECT id FROM customer WHERE mail = 'm7')";
    let change =
        "UPDATE orders o JOIN customer c ON c.id = o.buyer SET total = boss WHERE c.mail = 'm7'";
    for (sql, locked) in [
        (format!("BEGIN; {JOIN} 'm7' FOR UPDATE"), [true, true]),
        (
            format!("BEGIN; {JOIN} 'm7' LOCK IN SHARE MODE"),
            [true, true],
        ),
        (format!("BEGIN; {subquery} FOR UPDATE"), [true, false]),
        (format!("BEGIN; {change}"), [true, true]),
        (format!("{JOIN} 'm7' FOR UPDATE"), [false, false]),
    ] {
        c.query_drop(&sql).await.unwrap();
        for ((table, id), locked) in [("orders", 6), ("customer", 7)].into_iter().zip(locked) {
            assert_eq!(
                is_locked(&mut other, table, id).await,
                locked,
                "{sql}: {table}"
            );
            assert!(!is_locked(&mut other, table, 500).await, "{sql}: {table}");
        }
        c.query_drop("ROLLBACK").await.unwrap();
    }
    let skips = format!("{JOIN} 'm7' FOR UPDATE SKIP LOCKED");
    c.query_drop("BEGIN").await.unwrap();
    assert!(!c.query::<Row, _>(&skips).await.unwrap().is_empty());
    assert!(other.query::<Row, _>(&skips).await.unwrap().is_empty());
}

#[tokio::test]
async fn joins_that_wait_for_each_other_end_as_a_deadlock() {
    let (mut c, db) = database().await;
    create_shop(&mut c).await;
    let mut other = session(&db).await;
    for second in ["m100", "m200", "m304", "m405"] {
        let lock = |mail: &str| format!("{JOIN} '{mail}' FOR UPDATE");
        c.query_drop(format!("BEGIN; {}", lock("m7")))
            .await
            .unwrap();
        other
            .query_drop(format!("BEGIN; {}", lock(second)))
            .await
            .unwrap();
        assert_eq!(error_of(&mut c, &(lock(second) + " NOWAIT")).await.0, 1205);
        let both = async { tokio::join!(c.query_drop(lock(second)), other.query_drop(lock("m7"))) };
        match tokio::time::timeout(DEADLINE, both).await.unwrap() {
            (Ok(()), Err(e)) | (Err(e), Ok(())) => assert!(e.to_string().contains("1213"), "{e}"),
            both => panic!("{both:?}"),
        }
        c.query_drop("ROLLBACK").await.unwrap();
        other.query_drop("ROLLBACK").await.unwrap();
    }
}

#[tokio::test]
async fn a_row_of_a_reference_table_is_locked_for_all_sessions() {
    let (mut c, db) = database().await;
    for sql in [
        "CREATE TABLE r (id INT PRIMARY KEY) SHARD BY REFERENCE",
        "CREATE TABLE t (id INT PRIMARY KEY) SHARD BY HASH (id)",
        "INSERT INTO r VALUES (1)",
        "BEGIN",
        "SELECT * FROM r WHERE id = 1 FOR UPDATE",
    ] {
        c.query_drop(sql).await.unwrap();
    }
    let mut other = session(&db).await;
    for key in 0..8 {
        // The lock is visible whichever shard the other transaction started on.
        other
            .query_drop(format!("BEGIN; SELECT * FROM t WHERE id = {key}"))
            .await
            .unwrap();
        assert!(is_locked(&mut other, "r", 1).await, "{key}");
    }
}
