//! Everyday joins and reports get the operator that suits them, and never copy their large table.

use crate::harness::cluster::{Cluster, connect, connect_as, database, error_of, plain};
use crate::harness::configured::{ProxyProcess, servers_of, verifiers};
use crate::query::compare::see;
use mysql_async::prelude::Queryable;
use mysql_async::{Conn, Params};

/// A gather limit below the size of `orders`, and above that of the other tables.
pub const LIMITS: &str = "[pool]\ngather_rows_max = 2000\n";

const OFF_KEY: &str = "FROM orders o JOIN products p ON p.id = o.product_id";

/// Statements, where `@` stands for [`OFF_KEY`], with their operators under autocommit and in a transaction.
const STATEMENTS: [(&str, &str, &str); 19] = [
    (
        "SELECT o.id, p.name @ WHERE o.user_id = 7 ORDER BY o.id",
        "lookup join",
        "lookup join",
    ),
    (
        "SELECT o.id, p.* @ WHERE p.id = 7 ORDER BY o.day DESC, o.id",
        "lookup join",
        "lookup join",
    ),
    (
        "SELECT o.id, p.name @ WHERE o.id < 900 AND p.category = 3 ORDER BY o.id DESC LIMIT 5, 20",
        "lookup join",
        "lookup join",
    ),
    (
        "SELECT o.id, u.city, p.name FROM orders o JOIN users u ON u.id = o.user_id \
         LEFT JOIN products p ON p.id = o.product_id WHERE o.id = 77",
        "lookup join",
        "lookup join",
    ),
    (
        "SELECT id FROM products p WHERE id = 5 AND EXISTS (SELECT 1 FROM orders WHERE product_id = p.id)",
        "lookup join",
        "lookup join",
    ),
    (
        "SELECT id, name FROM products WHERE id IN (SELECT product_id FROM orders WHERE user_id = 7) \
         ORDER BY id",
        "subqueries first",
        "subqueries first",
    ),
    (
        "SELECT u.city, SUM(o.total) FROM orders o JOIN users u ON u.id = o.user_id GROUP BY 1 ORDER BY 1",
        "merge",
        "merge",
    ),
    (
        "SELECT u.city, SUM(o.total) FROM orders o JOIN users u ON u.id = o.user_id GROUP BY 1 ORDER BY 2",
        "merge",
        "merge",
    ),
    (
        "SELECT u.city, SUM(o.total) / COUNT(*) FROM orders o JOIN users u ON u.id = o.user_id \
         GROUP BY u.city ORDER BY 1",
        "partial aggregation",
        "partial aggregation",
    ),
    (
        "SELECT MONTH(day) m, SUM(total) / COUNT(*) FROM orders GROUP BY m ORDER BY m",
        "partial aggregation",
        "partial aggregation",
    ),
    (
        "SELECT state, MONTH(day) m, SUM(total) FROM orders GROUP BY state, m WITH ROLLUP",
        "partial aggregation",
        "partial aggregation",
    ),
    (
        "SELECT p.category, SUM(o.total) @ GROUP BY p.category ORDER BY 1",
        "broadcast join",
        "partial aggregation",
    ),
    (
        "SELECT p.category, COALESCE(SUM(o.total), 0) @ GROUP BY p.category ORDER BY 1",
        "broadcast join",
        "partial aggregation",
    ),
    (
        "SELECT COUNT(*) FROM orders o LEFT JOIN products p ON p.id = o.product_id WHERE p.category < 4",
        "broadcast join",
        "partial aggregation",
    ),
    (
        "SELECT COUNT(*) FROM products p WHERE NOT EXISTS (SELECT 1 FROM orders o WHERE o.product_id = p.id)",
        "partial aggregation",
        "partial aggregation",
    ),
    (
        "SELECT p.id, COUNT(o.id) FROM products p LEFT JOIN orders o ON o.product_id = p.id \
         GROUP BY p.id ORDER BY 1",
        "partial aggregation",
        "partial aggregation",
    ),
    (
        "SELECT * FROM sales WHERE product_id = 7",
        "gather",
        "gather",
    ),
    ("SELECT * FROM spending WHERE id = 7", "gather", "gather"),
    (
        "SELECT o.id + p.id AS v @ WHERE (o.user_id = 1 AND p.category < 9) \
         OR (o.user_id = 2 AND p.id > 5) ORDER BY v",
        "gather",
        "gather",
    ),
];

async fn create_shop(c: &mut Conn, database: &str) {
    let rows = |count: u32, row: fn(u32) -> String| Vec::from_iter((1..=count).map(row)).join(", ");
    let order = |i| {
        format!(
            "({i}, {}, {}, {}, {}.25, '2026-0{}-1{}')",
            i % 300,
            i * 7 % 190,
            i % 5,
            i % 997,
            1 + i % 9,
            i % 4
        )
    };
    for sql in [
        &format!("CREATE DATABASE {database}; USE {database}"),
        "CREATE TABLE users (id INT PRIMARY KEY, city VARCHAR(20)) COMMENT 'shard by hash(id)'",
        "CREATE TABLE products (id INT PRIMARY KEY, name VARCHAR(20), category INT) \
         COMMENT 'shard by hash(id)'",
        "CREATE TABLE orders (id INT, user_id INT, product_id INT, state TINYINT, total DECIMAL(10,2), \
         day DATE, PRIMARY KEY (id, user_id), KEY (user_id), KEY (product_id)) \
         COMMENT 'shard by hash(user_id)'",
        &format!(
            "INSERT INTO users VALUES {}",
            rows(300, |i| format!("({i}, 'city{}')", i % 7))
        ),
        &format!(
            "INSERT INTO products VALUES {}",
            rows(200, |i| format!("({i}, 'p{i}', {})", i % 6))
        ),
        &format!("INSERT INTO orders VALUES {}", rows(6_000, order)),
        "CREATE VIEW spending AS SELECT u.id, SUM(o.total) AS total FROM users u \
         JOIN orders o ON o.user_id = u.id GROUP BY u.id",
        "CREATE VIEW sales AS SELECT product_id, COUNT(*) AS n FROM orders GROUP BY product_id",
        "ANALYZE TABLE users, products, orders",
    ] {
        c.query_drop(sql).await.unwrap();
    }
}

type Profile = Vec<(String, String, String, String, String, String)>;

/// Checks how many rows statements load into temporary tables.
async fn only_needed_rows_are_copied(ours: &mut Conn, theirs: &mut Conn) {
    ours.query_drop("SET shardwright_query_plan = 'broadcast'")
        .await
        .unwrap();
    for (from, rows_max) in [
        // WHERE filters the nullable side.
        (
            "orders o LEFT JOIN products p ON p.id = o.product_id WHERE p.category < 4",
            135,
        ),
        // The shards evaluate a condition of ON, instead of grouping by its column.
        (
            "(SELECT COUNT(o.id) n FROM products p LEFT JOIN orders o ON o.product_id = p.id AND o.id > 999 \
             GROUP BY p.id) t WHERE n < 27",
            1_000,
        ),
        // A key that several shards have is loaded once.
        (
            "products p WHERE NOT EXISTS (SELECT 1 FROM orders o WHERE o.product_id = p.id)",
            200 + 190,
        ),
        // The products select the users, although they are joined only through the orders.
        (
            "orders o, products p, users u WHERE p.id = o.product_id AND u.id = o.product_id AND p.id < 51",
            50 + 50,
        ),
    ] {
        let sql = format!("SELECT COUNT(*) FROM {from}");
        let profile: Profile = ours
            .query(format!("EXPLAIN ANALYZE SHARD {sql}"))
            .await
            .unwrap();
        let fetches = profile.iter().filter(|row| row.0.trim() == "fetch");
        let copied: u32 = fetches.map(|row| row.2.parse::<u32>().unwrap()).sum();
        assert!(copied <= rows_max, "{sql}: {profile:#?}");
        let count: Vec<u32> = ours.query(&sql).await.unwrap();
        assert_eq!(count, theirs.query::<u32, _>(&sql).await.unwrap(), "{sql}");
    }
    ours.query_drop("SET shardwright_query_plan = 'auto'")
        .await
        .unwrap();
}

/// Checks the plans and results of [`STATEMENTS`]. `ours` is a session on a proxy with [`LIMITS`].
pub async fn everyday_statements_get_their_operators(mut ours: Conn, mut theirs: Conn) {
    create_shop(&mut ours, "operators").await;
    create_shop(&mut theirs, "operators").await;
    for (sql, under_autocommit, in_transaction) in STATEMENTS {
        let sql = sql.replace('@', OFF_KEY);
        for (begin, kind) in [
            ("DO 0", under_autocommit),
            ("START TRANSACTION READ ONLY", in_transaction),
        ] {
            ours.query_drop(begin).await.unwrap();
            let plan: Vec<(String, String)> =
                ours.query(format!("EXPLAIN SHARD {sql}")).await.unwrap();
            let profile: Profile = ours
                .query(format!("EXPLAIN ANALYZE SHARD {sql}"))
                .await
                .unwrap();
            let declined = profile.iter().any(|row| row.5.starts_with("declined"));
            assert!(
                plan[0].1 == kind && profile[1].0.trim() == kind && !declined,
                "{sql}: {plan:?} {profile:#?}"
            );
            if ["lookup join", "subqueries first"].contains(&kind) {
                assert!(
                    profile.iter().all(|row| row.0.trim() != "fetch"),
                    "{sql}: {profile:#?}"
                );
            }
            for prepared in [false, true] {
                let seen = see(&mut ours, &sql, prepared, Params::Empty, false).await;
                let expected = see(&mut theirs, &sql, prepared, Params::Empty, false).await;
                assert_eq!(
                    seen.normalized_for_mysql(),
                    expected.normalized_for_mysql(),
                    "{begin}; {sql}"
                );
            }
            ours.query_drop("ROLLBACK").await.unwrap();
        }
    }
    only_needed_rows_are_copied(&mut ours, &mut theirs).await;
    let all_rows = format!("SELECT o.id, RANK() OVER (ORDER BY p.name) {OFF_KEY}");
    let (code, text) = error_of(&mut ours, &all_rows).await;
    assert!(
        code == 3170 && text.contains("shard operators.orders by (product_id)"),
        "{text}"
    );
    // No temporary table is left to hide the real one.
    let products = ours.query("SELECT COUNT(*) FROM products").await;
    assert_eq!(products.ok(), Some(vec![200]));
    assert_eq!(
        error_of(&mut ours, "EXPLAIN ANALYZE SHARD DELETE FROM users")
            .await
            .0,
        1235
    );
}

#[tokio::test]
async fn everyday_statements_do_not_copy_their_large_table() {
    let cluster = Cluster::start("operators", 2, &[]);
    let [native, _] = verifiers("pw");
    let users = format!("[[users]]\nname = \"app\"\npassword = [\"{native}\"]\n{LIMITS}");
    let proxy = ProxyProcess::start("operators-proxy", &servers_of(&cluster, 2), &users);
    let ours = connect_as(proxy.port, "app", "pw");
    let theirs = connect(plain().shard_port);
    everyday_statements_get_their_operators(ours.await, theirs.await).await;
    drop(proxy);
    cluster.stop();
}

#[tokio::test]
async fn pages_of_a_join_neither_repeat_nor_lose_rows() {
    let (mut c, _) = database().await;
    for sql in [
        "CREATE TABLE s (id INT PRIMARY KEY, n INT)",
        "INSERT INTO s SELECT seq, 1 FROM seq_0_to_19",
        "CREATE TABLE t (id INT PRIMARY KEY, st INT, day DATE, KEY (day, st)) SHARD BY HASH (id)",
        "INSERT INTO t SELECT seq, 1, '2026-01-01' FROM seq_1_to_12",
    ] {
        c.query_drop(sql).await.unwrap();
    }
    for (plan, join) in [
        ("auto", "LEFT JOIN"),
        ("auto", "JOIN"),
        ("gather", "LEFT JOIN"),
        ("gather", "JOIN"),
    ] {
        c.query_drop(format!("SET shardwright_query_plan = '{plan}'"))
            .await
            .unwrap();
        let mut ids = Vec::new();
        for offset in (0..12).step_by(2) {
            let page = format!(
                "SELECT t.id FROM t {join} s ON s.id = st ORDER BY day DESC LIMIT {offset}, 2"
            );
            ids.extend(c.query::<u32, _>(page).await.unwrap());
        }
        assert_eq!(ids, Vec::from_iter((1..=12).rev()), "{plan} {join}");
    }
}

#[tokio::test]
async fn cached_inputs_follow_the_database_the_sql_mode_ordinals_and_ddl() {
    async fn create(c: &mut Conn, key: &str, shift: u32) {
        for sql in [
            format!(
                "CREATE TABLE t (id INT, a INT, b INT, PRIMARY KEY ({key})) SHARD BY HASH ({key})"
            ),
            format!("INSERT INTO t SELECT seq, seq + {shift}, 99 - seq FROM seq_1_to_30"),
        ] {
            c.query_drop(sql).await.unwrap();
        }
    }
    async fn check(c: &mut Conn, shift: u32) {
        for id in 1..=8 {
            for (ordinal, first) in [(1, id + shift), (2, 20 + shift)] {
                let sql = format!(
                    "SELECT id, b FROM t WHERE id IN (SELECT a FROM t WHERE id IN ({id}, 20)) \
                     ORDER BY {ordinal} LIMIT 1"
                );
                let row: Option<(u32, u32)> = c.query_first(&sql).await.unwrap();
                assert_eq!(row, Some((first, 99 - first)), "{sql}");
            }
            let sql = "SELECT y.a FROM t x JOIN t y ON y.id = x.a WHERE x.id = ?";
            let rows: Vec<u32> = c.exec(sql, (id,)).await.unwrap();
            assert_eq!(rows, [id + 2 * shift]);
        }
    }
    let (mut c, _) = database().await;
    let (mut other, _) = database().await;
    create(&mut c, "id", 1).await;
    create(&mut other, "a", 2).await;
    check(&mut c, 1).await;
    check(&mut other, 2).await;
    for (mode, id) in [("", 2), ("PIPES_AS_CONCAT", 11)] {
        c.query_drop(format!("SET sql_mode = '{mode}'"))
            .await
            .unwrap();
        let sql = "SELECT id FROM t WHERE id IN (SELECT a FROM t WHERE id = 1 || 0)";
        assert_eq!(c.query::<u32, _>(sql).await.unwrap(), [id], "{mode}");
    }
    c.query_drop("SET sql_mode = DEFAULT").await.unwrap();
    c.query_drop("DROP TABLE t").await.unwrap();
    create(&mut c, "a", 3).await;
    check(&mut c, 3).await;
}
