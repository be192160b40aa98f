//! Views on sharded tables. They are created on all shards, read per shard or through temporary tables, and
//! updatable if each shard can apply the change on its own.

use crate::harness::cluster::{Cluster, connect, database, error_of};
use crate::operation::shardctl::{ctl_cluster, ctl_ok};
use crate::security::users::{add, column, databases, log_in};
use mysql_async::Conn;
use mysql_async::prelude::Queryable;

async fn run(c: &mut Conn, list: &[&str]) {
    for sql in list {
        let done = c.query_drop(*sql).await;
        done.unwrap_or_else(|e| panic!("{sql}: {e}"));
    }
}

async fn tables(c: &mut Conn) {
    run(
        c,
        &[
            "CREATE TABLE t (id INT PRIMARY KEY, v INT) SHARD BY HASH (id)",
            "CREATE TABLE r (id INT PRIMARY KEY, v INT) SHARD BY REFERENCE",
            "CREATE TABLE s (id INT PRIMARY KEY, v INT)",
            "INSERT INTO t VALUES (1, 1), (2, 2), (3, 3), (4, 4), (5, 5)",
            "INSERT INTO r VALUES (1, 10), (2, 20)",
            "INSERT INTO s VALUES (1, 100)",
        ],
    )
    .await;
}

async fn numbers(c: &mut Conn, sql: &str) -> Vec<i64> {
    let rows = c.query(sql).await;
    rows.unwrap_or_else(|e| panic!("{sql}: {e}"))
}

#[tokio::test]
async fn view_query_is_routed_by_the_sharding_key() {
    let (mut c, _db) = database().await;
    tables(&mut c).await;
    run(
        &mut c,
        &["CREATE VIEW w (nr, x) AS SELECT id, v * 2 FROM t"],
    )
    .await;
    let plan = column(&mut c, "EXPLAIN SHARD SELECT x FROM w WHERE nr = 3", 1).await;
    assert!(plan.iter().any(|l| l == "single shard"), "{plan:?}");
    assert_eq!(numbers(&mut c, "SELECT x FROM w WHERE nr = 3").await, [6]);
    assert_eq!(numbers(&mut c, "SELECT SUM(x) FROM w").await, [30]);
    // Replace the view's query.
    run(
        &mut c,
        &["CREATE OR REPLACE VIEW w AS SELECT COUNT(*) AS x FROM t"],
    )
    .await;
    assert_eq!(numbers(&mut c, "SELECT x FROM w").await, [5]);
    run(
        &mut c,
        &["CREATE OR REPLACE VIEW w AS SELECT v AS x FROM s"],
    )
    .await;
    assert_eq!(numbers(&mut c, "SELECT x FROM w").await, [100]);
    run(
        &mut c,
        &["CREATE OR REPLACE VIEW w AS SELECT v AS x FROM r"],
    )
    .await;
    assert_eq!(
        numbers(&mut c, "SELECT x FROM w ORDER BY x").await,
        [10, 20]
    );
    run(
        &mut c,
        &[
            "DROP VIEW w",
            "CREATE VIEW w AS SELECT id FROM t WHERE v > 3",
        ],
    )
    .await;
    assert_eq!(
        numbers(&mut c, "SELECT id FROM w ORDER BY id").await,
        [4, 5]
    );
    let shown = column(&mut c, "SHOW CREATE VIEW w", 1).await;
    assert!(shown[0].contains("VIEW `w` AS select"), "{shown:?}");
    let kinds = column(&mut c, "SHOW FULL TABLES", 1).await;
    assert_eq!(
        kinds.iter().filter(|k| *k == "VIEW").count(),
        1,
        "{kinds:?}"
    );
}

#[tokio::test]
async fn writes_through_single_table_views_match_a_single_server() {
    let mut pair = crate::query::compare::Pair::new("through_views").await;
    pair.file("updatable_views").await;
    pair.check(150);
}

#[tokio::test]
async fn writes_through_views_that_need_other_shards_are_refused() {
    let (mut c, db) = database().await;
    tables(&mut c).await;
    run(
        &mut c,
        &[
            "CREATE VIEW parts AS SELECT id, v FROM t",
            "CREATE VIEW copies AS SELECT id, v FROM r",
            "CREATE VIEW top AS SELECT id, v FROM t ORDER BY v LIMIT 3",
            "CREATE VIEW mixed AS SELECT r.id, r.v, s.v AS w FROM r JOIN s ON s.id = r.id",
            "CREATE VIEW own AS SELECT id, v FROM s",
            "CREATE VIEW joined AS SELECT t.id, r.v FROM t JOIN r ON r.id = t.id",
            "CREATE VIEW nested AS SELECT id, v FROM parts",
            &format!("CREATE DATABASE {db}_other"),
            &format!("CREATE TABLE {db}_other.o (id INT PRIMARY KEY, v INT) SHARD BY HASH (id)"),
            &format!("CREATE VIEW elsewhere AS SELECT id, v FROM {db}_other.o"),
            "CREATE TABLE g (id INT PRIMARY KEY, v INT) SHARD BY HASH (id)",
            "CREATE VIEW triggered AS SELECT id, v FROM g",
            "CREATE TRIGGER g BEFORE UPDATE ON g FOR EACH ROW SET NEW.v = 1",
            "CREATE TABLE a (id INT AUTO_INCREMENT PRIMARY KEY, k CHAR(3), v INT) SHARD BY HASH (k)",
            "CREATE VIEW ids (nr, owner, x) AS SELECT id, k, v FROM a",
            "CREATE VIEW no_id AS SELECT k, v FROM a",
            "CREATE VIEW no_key AS SELECT id, v FROM a",
            "CREATE VIEW twice AS SELECT id, k, k AS again FROM a",
            "CREATE VIEW collated AS SELECT id, k COLLATE utf8mb4_bin AS k FROM a",
        ],
    )
    .await;
    for view in ["top", "mixed", "joined", "nested", "elsewhere", "triggered"] {
        for change in [
            format!("UPDATE {view} SET v = 0"),
            format!("UPDATE {view} SET v = 0 WHERE id = 1"),
            format!("DELETE FROM {view} WHERE id = 1"),
            format!("INSERT INTO {view} (id, v) VALUES (9, 9)"),
        ] {
            let (code, text) = error_of(&mut c, &change).await;
            assert!(code == 1235 && text.contains(view), "{change}: {text}");
        }
    }
    for change in [
        "UPDATE parts SET id = 9 WHERE id = 1",
        "UPDATE parts SET `İd` = 9 WHERE id = 1",
        "INSERT INTO parts VALUES (1, 1) ON DUPLICATE KEY UPDATE `İd` = 9",
        "UPDATE parts SET v = 0 ORDER BY v LIMIT 1",
        "UPDATE parts JOIN r USING (id) SET parts.v = 0",
        "DELETE FROM parts LIMIT 1",
        "DELETE FROM parts WHERE id = 1 AND v < (SELECT MAX(v) FROM t)",
        "INSERT INTO parts SELECT id + 10, v FROM t",
        "INSERT INTO parts VALUES (5 + 5, 1)",
        "INSERT INTO parts VALUES (1, 1) ON DUPLICATE KEY UPDATE id = 9",
        "LOAD DATA LOCAL INFILE 'rows' INTO TABLE parts",
        "UPDATE copies SET v = RAND() * 100",
        "INSERT INTO copies VALUES (9, RAND() * 100)",
        "UPDATE ids SET nr = 9",
        "UPDATE ids SET owner = 'b'",
        "INSERT INTO ids VALUES (9, 'a', 1)",
        "INSERT IGNORE INTO ids (owner) VALUES ('a')",
        "INSERT INTO ids VALUES ()",
        "INSERT INTO no_id VALUES ('a', 1)",
        "INSERT INTO no_key (v) VALUES (1)",
        "INSERT INTO twice (again) VALUES ('a')",
        "UPDATE twice SET again = 'b'",
        "UPDATE collated SET k = 'b'",
    ] {
        assert_eq!(error_of(&mut c, change).await.0, 1235, "{change}");
    }
    run(
        &mut c,
        &["UPDATE own SET v = 7", "INSERT INTO own VALUES (2, 3)"],
    )
    .await;
    assert_eq!(numbers(&mut c, "SELECT v FROM s ORDER BY id").await, [7, 3]);
    assert_eq!(numbers(&mut c, "SELECT SUM(v) FROM t").await, [15]);
    assert_eq!(numbers(&mut c, "SELECT SUM(v) FROM r").await, [30]);
}

#[tokio::test]
async fn cross_shard_aggregate_view_works_in_any_statement() {
    let (mut c, _db) = database().await;
    tables(&mut c).await;
    run(
        &mut c,
        &[
            "CREATE VIEW odd AS SELECT v MOD 2 AS g, SUM(v) AS x FROM t GROUP BY g",
            "CREATE VIEW above AS SELECT MAX(x) AS x FROM odd",
        ],
    )
    .await;
    assert_eq!(
        numbers(&mut c, "SELECT x FROM odd ORDER BY x").await,
        [6, 9]
    );
    assert_eq!(numbers(&mut c, "SELECT x FROM above").await, [9]);
    let join = "SELECT t.id FROM t JOIN odd ON t.v < odd.x AND odd.g = 0 \
                JOIN above ON above.x > t.id ORDER BY t.id";
    assert_eq!(numbers(&mut c, join).await, [1, 2, 3, 4, 5]);
    // The view sees uncommitted rows of the session's own transaction.
    run(&mut c, &["BEGIN", "INSERT INTO t VALUES (6, 100)"]).await;
    assert_eq!(numbers(&mut c, "SELECT x FROM above").await, [106]);
    run(&mut c, &["ROLLBACK"]).await;
    assert_eq!(numbers(&mut c, "SELECT x FROM above").await, [9]);
    let plan = column(&mut c, "EXPLAIN SHARD SELECT x FROM above", 1).await;
    assert!(plan.iter().any(|l| l.starts_with("view ")), "{plan:?}");
}

#[tokio::test]
async fn view_is_read_with_definer_privileges() {
    let ctl = ctl_cluster();
    let mut root = databases(&["vw_mine", "vw_bank"]).await;
    run(
        &mut root,
        &[
            "CREATE TABLE vw_bank.many (id INT PRIMARY KEY, v INT) SHARD BY HASH (id)",
            "INSERT INTO vw_bank.many VALUES (1, 1), (2, 2), (3, 3)",
            "CREATE VIEW vw_mine.seen AS SELECT id FROM vw_bank.many WHERE v < 3",
            "CREATE VIEW vw_mine.total AS SELECT SUM(v) AS x FROM vw_bank.many",
        ],
    )
    .await;
    add(ctl, "reader", "p");
    ctl_ok(
        ctl,
        &["user", "grant", "reader", "vw_mine", "read,write,ddl"],
    );
    let mut c = log_in("reader", "p", "vw_mine").await.unwrap();
    assert_eq!(
        numbers(&mut c, "SELECT id FROM seen ORDER BY id").await,
        [1, 2]
    );
    // The view's base tables are gathered with the privileges of the reader.
    for sql in [
        "SELECT x FROM total",
        "SELECT id FROM vw_bank.many",
        "CREATE VIEW mine AS SELECT id FROM vw_bank.many",
        "CREATE VIEW mine AS SELECT SUM(v) AS x FROM vw_bank.many",
    ] {
        let (code, text) = error_of(&mut c, sql).await;
        assert!([1044, 1142].contains(&code), "{sql}: {code} {text}");
    }
}

#[tokio::test]
async fn connections_are_reused_after_gathering_a_view() {
    const ROUNDS: usize = 20;
    let cluster = Cluster::start("view-copies", 2, &["--workers", "1"]);
    let mut c = connect(cluster.port).await;
    let statements = [
        "CREATE DATABASE w",
        "CREATE DATABASE elsewhere",
        "CREATE TABLE w.t (id INT PRIMARY KEY, v VARCHAR(9) COLLATE utf8mb4_bin) SHARD BY HASH (id)",
        "CREATE TABLE w.u (id INT PRIMARY KEY, v VARCHAR(9) CHARSET latin1) SHARD BY HASH (id)",
        "INSERT INTO w.t VALUES (1, 'a'), (2, 'b'), (3, 'a'), (4, 'c')",
        "INSERT INTO w.u VALUES (5, 'a'), (6, 'b')",
        "CREATE VIEW w.seen AS SELECT id, v FROM w.t",
    ];
    run(&mut c, &statements).await;
    let mut shard = connect(cluster.shard_port).await;
    let log = "SET GLOBAL log_output = 'TABLE', GLOBAL general_log = 1";
    run(&mut shard, &[log]).await;
    let join = "SELECT s.id FROM w.seen s JOIN w.u ON s.v = u.v ORDER BY s.id";
    for (before, after) in [("DO 1", "DO 1"), ("BEGIN", "COMMIT")] {
        run(&mut shard, &["TRUNCATE mysql.general_log"]).await;
        for _ in 0..ROUNDS {
            let mut c = connect(cluster.port).await;
            run(&mut c, &["USE elsewhere", before]).await;
            assert_eq!(c.query::<u32, _>(join).await.unwrap(), [1, 2, 3]);
            run(&mut c, &[after]).await;
        }
        let readers = "SELECT COUNT(DISTINCT thread_id) FROM mysql.general_log \
                       WHERE command_type = 'Execute' AND argument LIKE 'SELECT%FROM `w`.`seen`%'";
        let readers: usize = shard.query_first(readers).await.unwrap().unwrap();
        assert!(
            (1..ROUNDS / 2).contains(&readers),
            "{before}: {readers} connections"
        );
    }
    cluster.stop();
}
