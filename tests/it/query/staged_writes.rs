//! Staged writes, which run on temporary tables and are then applied to the shards. They are atomic whatever
//! interrupts them.

use crate::harness::cluster::{connect, connect_as, database, error_of, plain, shared, xa_cluster};
use crate::harness::configured::{ProxyProcess, servers_of};
use crate::harness::temp_dir::TestDir;
use crate::query::compare::see;
use mysql_async::prelude::Queryable;
use mysql_async::{Conn, OptsBuilder, Params, WhiteListFsHandler};
use std::path::Path;

async fn run(c: &mut Conn, list: &[&str]) {
    for sql in list {
        let done = c.query_drop(*sql).await;
        done.unwrap_or_else(|e| panic!("{sql}: {e}"));
    }
}

async fn numbers(c: &mut Conn, sql: &str) -> Vec<i64> {
    c.query(sql).await.unwrap()
}

const TABLES: [&str; 3] = [
    "CREATE TABLE t (id INT PRIMARY KEY, v INT, CHECK (v < 100)) SHARD BY HASH (id)",
    "CREATE TABLE s (id INT PRIMARY KEY, v INT) SHARD BY HASH (id)",
    "INSERT INTO s VALUES (1, 1), (2, 2), (3, 3), (4, 4), (5, 5), (6, 6), (7, 7), (8, 8)",
];

#[tokio::test]
async fn rejected_row_rolls_back_the_whole_statement() {
    let (mut c, _db) = database().await;
    run(&mut c, &TABLES).await;
    run(&mut c, &["INSERT INTO t VALUES (6, 0)"]).await;
    let copy = "INSERT INTO t SELECT id, v FROM s";
    assert_eq!(error_of(&mut c, copy).await.0, 1062);
    assert_eq!(numbers(&mut c, "SELECT id FROM t").await, [6]);
    // In a transaction, the earlier statements are preserved.
    run(
        &mut c,
        &[
            "START TRANSACTION",
            "INSERT INTO t VALUES (60, 1), (61, 1), (62, 1)",
        ],
    )
    .await;
    assert_eq!(error_of(&mut c, copy).await.0, 1062);
    let moved = "UPDATE t SET id = id - 54 WHERE id = 60";
    assert_eq!(error_of(&mut c, moved).await.0, 1062);
    assert_eq!(
        error_of(&mut c, "UPDATE t SET v = id + 50 ORDER BY id")
            .await
            .0,
        4025
    );
    run(
        &mut c,
        &["UPDATE t SET id = id + 100 WHERE id = 60", "COMMIT"],
    )
    .await;
    assert_eq!(
        numbers(&mut c, "SELECT id FROM t ORDER BY id").await,
        [6, 61, 62, 160]
    );
}

#[tokio::test]
async fn unsupported_staged_writes_are_refused_before_any_change() {
    let (mut c, _db) = database().await;
    run(&mut c, &TABLES).await;
    run(
        &mut c,
        &[
            "CREATE TABLE nokey (id INT, v INT) SHARD BY HASH (id)",
            "INSERT INTO nokey VALUES (1, 1), (2, 2), (3, 3)",
            "CREATE TABLE child (id INT, n INT, PRIMARY KEY (id, n), FOREIGN KEY (id) REFERENCES s (id) \
             ON DELETE CASCADE) SHARD BY HASH (id)",
            "INSERT INTO child VALUES (1, 1), (2, 2)",
            "CREATE TABLE noted (id INT PRIMARY KEY, v INT)",
            "CREATE TRIGGER g BEFORE INSERT ON noted FOR EACH ROW SET NEW.v = 7",
            "CREATE TABLE ids (id BIGINT AUTO_INCREMENT PRIMARY KEY, tenant INT) SHARD BY HASH (tenant)",
            "CREATE TABLE computed (id INT PRIMARY KEY, g INT AS (id * 2) STORED) SHARD BY HASH (id)",
        ],
    )
    .await;
    for (sql, part) in [
        (
            "DELETE nokey FROM nokey JOIN s ON s.id = nokey.v",
            "no primary key",
        ),
        ("UPDATE s SET id = id + 100", "foreign key"),
        (
            "UPDATE noted JOIN s USING (id) SET noted.v = 1, s.v = 1",
            "triggers",
        ),
        ("INSERT INTO computed SELECT * FROM s", "generated column"),
        (
            "REPLACE INTO computed (g, id) SELECT 9, id FROM s",
            "generated column",
        ),
        (
            "UPDATE computed SET g = 5 ORDER BY id LIMIT 1",
            "generated column",
        ),
        (
            "INSERT INTO t SELECT id, 1 FROM s ON DUPLICATE KEY UPDATE v = s.v",
            "s.v",
        ),
        (
            "INSERT IGNORE INTO t SELECT id, v FROM s ON DUPLICATE KEY UPDATE id = 5",
            "sharding key",
        ),
        (
            "INSERT IGNORE INTO t SELECT id, v FROM s RETURNING id",
            "RETURNING",
        ),
    ] {
        let (code, text) = error_of(&mut c, sql).await;
        assert!(code == 1235 && text.contains(part), "{sql}: {code} {text}");
    }
    assert_eq!(numbers(&mut c, "SELECT COUNT(*) FROM child").await, [2]);
    assert_eq!(
        numbers(&mut c, "SELECT COUNT(*) FROM s WHERE id < 9").await,
        [8]
    );
    run(&mut c, &["INSERT INTO noted SELECT * FROM s"]).await;
    assert_eq!(numbers(&mut c, "SELECT SUM(v) FROM noted").await, [56]);
    run(&mut c, &["INSERT INTO ids (tenant) SELECT id FROM s"]).await;
    assert_eq!(
        numbers(&mut c, "SELECT COUNT(DISTINCT id) FROM ids").await,
        [8]
    );
}

#[tokio::test]
async fn parameters_work_in_every_clause() {
    let (mut c, _db) = database().await;
    run(&mut c, &TABLES).await;
    let copy =
        "INSERT INTO t SELECT id + ?, v FROM s WHERE id > ? ON DUPLICATE KEY UPDATE v = t.v + ?";
    c.exec_drop(copy, (10, 5, 7)).await.unwrap();
    assert_eq!(c.affected_rows(), 3);
    c.exec_drop(copy, (10, 6, 7)).await.unwrap();
    assert_eq!(c.affected_rows(), 4);
    let rows: Vec<(i64, i64)> = c.query("SELECT id, v FROM t ORDER BY id").await.unwrap();
    assert_eq!(rows, [(16, 6), (17, 14), (18, 15)]);
    c.exec_drop("UPDATE t SET id = ? WHERE id = ?", (1, 16))
        .await
        .unwrap();
    let limited = "DELETE FROM t WHERE v > ? ORDER BY id DESC LIMIT 1";
    c.exec_drop(limited, (1,)).await.unwrap();
    assert_eq!(
        numbers(&mut c, "SELECT id FROM t ORDER BY id").await,
        [1, 17]
    );
    c.exec_drop("INSERT INTO t VALUES (? + 1, ABS(?))", (40, -3))
        .await
        .unwrap();
    assert_eq!(numbers(&mut c, "SELECT v FROM t WHERE id = 41").await, [3]);
}

/// Opens a connection that may send `file` for LOAD DATA LOCAL.
pub async fn connect_with_infile(port: u16, file: &Path) -> Conn {
    let opts = OptsBuilder::default()
        .ip_or_hostname("127.0.0.1")
        .tcp_port(port)
        .user(Some("root"))
        .prefer_socket(false)
        .local_infile_handler(Some(WhiteListFsHandler::new([file])));
    Conn::new(opts).await.unwrap()
}

#[tokio::test]
async fn load_data_matches_a_single_server() {
    let dir = TestDir::new("loaded");
    let file = dir.join("rows");
    let lines =
        "1,\"one, two\",5\n2,\\N,x\n3,long enough to be cut off here,1\n\n4,vier\n1,again,9\n";
    std::fs::write(&file, lines).unwrap();
    let mut ours = connect_with_infile(shared().port, &file).await;
    let mut theirs = connect_with_infile(plain().shard_port, &file).await;
    let options = "FIELDS TERMINATED BY ',' ENCLOSED BY '\"' LINES TERMINATED BY '\\n'";
    let load = |how: &str, what: &str| {
        let file = file.display();
        format!("LOAD DATA LOCAL INFILE '{file}' {how} INTO TABLE {what}")
    };
    let steps = [
        load("", &format!("f {options} (id, v, n)")),
        load(
            "REPLACE",
            &format!("f {options} IGNORE 1 LINES (id, v, @n) SET n = @n + id, at = '2026-01-01'"),
        ),
        load("IGNORE", &format!("r {options} (id, v)")),
        load("", &format!("ids {options} (@id, v)")),
        load("", &format!("f {options} (id, nothing)")),
    ];
    for c in [&mut ours, &mut theirs] {
        run(
            c,
            &[
                "CREATE DATABASE loaded",
                "USE loaded",
                "CREATE TABLE f (id INT NOT NULL PRIMARY KEY, v VARCHAR(12), n INT, at DATE) \
                 COMMENT 'shard by hash(id)'",
                "CREATE TABLE r (id INT NOT NULL PRIMARY KEY, v VARCHAR(12)) COMMENT 'shard by reference'",
                "CREATE TABLE ids (id BIGINT NOT NULL AUTO_INCREMENT PRIMARY KEY, v VARCHAR(12)) \
                 COMMENT 'shard by hash(id)'",
            ],
        )
        .await;
    }
    for step in &steps {
        for sql in [
            step.as_str(),
            "SHOW WARNINGS",
            "SELECT LAST_INSERT_ID()",
            "SELECT * FROM f",
            "SELECT * FROM r",
            "SELECT * FROM ids",
        ] {
            let mut seen = Vec::new();
            for c in [&mut ours, &mut theirs] {
                seen.push(see(c, sql, false, Params::Empty, true).await);
            }
            assert_eq!(seen[0], seen[1], "{sql} after {step}");
        }
    }
    for c in [&mut ours, &mut theirs] {
        run(c, &["DROP DATABASE loaded"]).await;
    }
}

#[tokio::test]
async fn writes_without_where_are_refused_if_configured() {
    let settings = [("SHARDWRIGHT_PROXY__ALLOW_WRITES_WITHOUT_WHERE", "false")];
    let servers = servers_of(xa_cluster(), 2);
    let users = crate::security::logins::users();
    let proxy = ProxyProcess::start_with_env("careful", &servers, &users, &settings);
    let mut c = connect_as(proxy.port, "native", crate::security::logins::PASSWORD).await;
    run(&mut c, &["CREATE DATABASE careful", "USE careful"]).await;
    run(&mut c, &TABLES).await;
    let others = [
        "CREATE TABLE single (id INT PRIMARY KEY)",
        "PREPARE all_of_it FROM 'DELETE FROM single'",
    ];
    run(&mut c, &others).await;
    for sql in [
        "UPDATE s SET v = 0",
        "DELETE FROM s",
        "DELETE s FROM s JOIN t ON s.id = t.id",
        "ANALYZE DELETE FROM single",
        "SET STATEMENT max_statement_time = 9 FOR DELETE FROM single",
        "EXECUTE all_of_it",
    ] {
        assert_eq!(error_of(&mut c, sql).await.0, 1175, "{sql}");
    }
    assert!(c.exec_drop("UPDATE s SET v = ?", (0,)).await.is_err());
    let with_where = [
        "UPDATE s SET v = 9 WHERE TRUE",
        "DELETE FROM s WHERE id = 1",
    ];
    run(&mut c, &with_where).await;
    assert_eq!(numbers(&mut c, "SELECT SUM(v) FROM s").await, [63]);
    run(&mut c, &["DROP DATABASE careful"]).await;
}

#[tokio::test]
async fn errors_and_warnings_use_the_row_numbers_of_the_statement() {
    let mut ours = connect(shared().port).await;
    let mut theirs = connect(plain().shard_port).await;
    let mut seen = Vec::new();
    for (c, rule) in [(&mut ours, " SHARD BY HASH (k)"), (&mut theirs, "")] {
        let table = format!("CREATE TABLE rn (k INT PRIMARY KEY, e ENUM('a', 'b')){rule}");
        let setup = ["CREATE DATABASE row_numbers", "USE row_numbers", &table];
        run(c, &setup).await;
        let values = "(1, 'a'), (2, 'a'), (3, 'y'), (4, 'a'), (5, 'a'), (6, 'z'), (7, 'x')";
        let mut messages = vec![
            error_of(c, &format!("INSERT INTO rn VALUES {values}"))
                .await
                .1,
        ];
        run(c, &[&format!("INSERT IGNORE INTO rn VALUES {values}")]).await;
        let warnings: Vec<(String, u32, String)> = c.query("SHOW WARNINGS").await.unwrap();
        messages.extend(warnings.into_iter().map(|w| w.2));
        seen.push(messages);
        run(c, &["DROP DATABASE row_numbers"]).await;
    }
    assert!(seen[1][0].contains("at row 3"), "{seen:?}");
    assert_eq!(seen[0], seen[1]);
}

/// Row numbers count examined rows, which on a single server depend on its plan.
#[tokio::test]
async fn shard_local_row_numbers_are_reported_with_the_shard() {
    let (mut c, _db) = database().await;
    let setup = [
        "CREATE TABLE counted (k INT PRIMARY KEY, v INT, n TINYINT) SHARD BY HASH (k)",
        "INSERT INTO counted SELECT seq, IF(seq = 20, 999, 1), 0 FROM seq_1_to_20",
        "CREATE TABLE whole (k INT PRIMARY KEY, v INT) COMMENT 'shard by reference'",
        "INSERT INTO whole VALUES (1, 1), (2, 999)",
    ];
    run(&mut c, &setup).await;
    let changes = [
        "UPDATE counted SET n = v",
        "INSERT INTO counted (k) SELECT k FROM counted c ON DUPLICATE KEY UPDATE n = counted.v",
        "ALTER TABLE counted MODIFY v TINYINT",
    ];
    let mut messages = Vec::new();
    for sql in changes {
        messages.push(error_of(&mut c, sql).await.1);
    }
    let text = error_of(&mut c, "ALTER TABLE whole MODIFY v TINYINT")
        .await
        .1;
    assert!(text.ends_with("at row 2"), "{text}");
    run(&mut c, &["SET sql_mode = ''"]).await;
    for sql in changes {
        run(&mut c, &[sql]).await;
        let warnings: Vec<(String, u32, String)> = c.query("SHOW WARNINGS").await.unwrap();
        messages.extend(warnings.into_iter().map(|w| w.2));
    }
    let is_named = |text: &String| text.contains(" at row ") && text.contains(" of shard s");
    assert!(
        messages.len() == 6 && messages.iter().all(is_named),
        "{messages:?}"
    );
}

/// The server of an unsharded table generates its AUTO_INCREMENT values, even if the rows come from other
/// shards.
#[tokio::test]
async fn unsharded_tables_use_the_auto_increment_of_their_server() {
    let (mut c, _db) = database().await;
    run(
        &mut c,
        &[
            "CREATE TABLE a (id INT AUTO_INCREMENT PRIMARY KEY, v VARCHAR(20))",
            "CREATE TABLE t (id INT PRIMARY KEY, v VARCHAR(20)) SHARD BY HASH (id)",
            "INSERT INTO a (v) VALUES ('old1'), ('old2'), ('old3')",
            "INSERT INTO t VALUES (1, 'new'), (2, 'new')",
            "REPLACE INTO a (v) SELECT v FROM t",
            "INSERT INTO a SELECT NULL, v FROM t ON DUPLICATE KEY UPDATE v = 'overwritten'",
            "INSERT IGNORE INTO a SELECT NULL, v FROM t",
            "INSERT INTO a (id, v) VALUES (NULL, (SELECT MAX(v) FROM t))",
        ],
    )
    .await;
    let old = "SELECT COUNT(*) FROM a WHERE v LIKE 'old%'";
    assert_eq!(numbers(&mut c, old).await, [3]);
    let new = "SELECT COUNT(*) FROM a WHERE v = 'new' AND id > 3";
    assert_eq!(numbers(&mut c, new).await, [7]);
}

#[tokio::test]
async fn last_insert_id_is_tracked_with_returning() {
    let (mut c, _db) = database().await;
    run(
        &mut c,
        &[
            "CREATE TABLE s (id INT AUTO_INCREMENT PRIMARY KEY, v INT)",
            "INSERT INTO s VALUES (10, 0)",
            "INSERT INTO s (v) VALUES (1)",
        ],
    )
    .await;
    let last = "SELECT LAST_INSERT_ID()";
    assert_eq!(numbers(&mut c, last).await, [11]);
    assert_eq!(
        numbers(&mut c, "INSERT INTO s (v) VALUES (2) RETURNING id").await,
        [12]
    );
    assert_eq!(numbers(&mut c, last).await, [12]);
    // No id was generated.
    assert_eq!(
        numbers(&mut c, "INSERT INTO s VALUES (20, 2) RETURNING id").await,
        [20]
    );
    assert_eq!(numbers(&mut c, last).await, [12]);
    assert_eq!(
        numbers(&mut c, "DELETE FROM s WHERE id = 20 RETURNING id").await,
        [20]
    );
    assert_eq!(numbers(&mut c, last).await, [12]);
}

#[tokio::test]
async fn a_delete_with_a_subquery_returns_its_rows_and_keeps_its_parameters() {
    let (mut c, _db) = database().await;
    c.query_drop("CREATE TABLE t (id INT PRIMARY KEY) SHARD BY HASH (id)")
        .await
        .unwrap();
    c.query_drop("INSERT INTO t SELECT seq FROM seq_1_to_9")
        .await
        .unwrap();
    let delete = "DELETE FROM t WHERE id > (SELECT MAX(id) - ? FROM t) AND id <> ? \
                  ORDER BY id LIMIT ? RETURNING id + ?";
    let deleted: Vec<u32> = c.exec(delete, (5, 6, 3, 100)).await.unwrap();
    assert_eq!(deleted, [105, 107, 108]);
    assert_eq!(
        numbers(&mut c, "SELECT id FROM t ORDER BY id").await,
        [1, 2, 3, 4, 6, 9]
    );
    let reads_again = "DELETE FROM t ORDER BY id LIMIT 1 RETURNING (SELECT MIN(id) FROM t)";
    assert_eq!(error_of(&mut c, reads_again).await.0, 1235);
}

/// An Aria table does not support savepoints, so a statement that needs one rolls back the transaction.
#[tokio::test]
async fn transaction_rolled_back_for_a_missing_savepoint_reports_1213() {
    let (mut c, _db) = database().await;
    run(&mut c, &TABLES).await;
    let setup = [
        "CREATE TABLE m (id INT PRIMARY KEY) ENGINE=Aria",
        "BEGIN",
        "SELECT COUNT(*) FROM m",
        "INSERT INTO t VALUES (10, 1)",
    ];
    run(&mut c, &setup).await;
    if let (code @ 1.., text) = error_of(&mut c, "UPDATE t SET v = v + 1").await {
        assert_eq!(code, 1213, "{text}");
    }
}

#[tokio::test]
async fn upsert_from_select_columns_is_refused_as_unsupported_not_as_unknown_column() {
    let (mut c, _db) = database().await;
    for sql in [
        "CREATE TABLE t (id INT PRIMARY KEY, v INT, day INT) SHARD BY HASH (id)",
        "CREATE TABLE u (id INT PRIMARY KEY, w INT, at DATE) SHARD BY HASH (id)",
        "INSERT INTO t SELECT seq, seq, 1 FROM seq_1_to_6",
        "INSERT INTO u SELECT id, v, NULL FROM t ON DUPLICATE KEY UPDATE w = VALUES(w), at = at + \
         INTERVAL 1 DAY",
    ] {
        c.query_drop(sql).await.unwrap();
    }
    for (from, value, code) in [
        ("t", "v", 1235),
        ("(SELECT id, v + 1 AS n FROM t) d", "w + `n`", 1235),
        ("t", "nowhere", 1054),
    ] {
        let sql = format!(
            "INSERT INTO u SELECT id, 1, NULL FROM {from} ON DUPLICATE KEY UPDATE w = {value}"
        );
        assert_eq!(error_of(&mut c, &sql).await.0, code, "{sql}");
    }
}

#[tokio::test]
async fn temporary_tables_for_long_table_names_do_not_collide() {
    let mut pair = crate::query::compare::Pair::new("long_names").await;
    pair.file("long_names").await;
    pair.check(100);
}

#[tokio::test]
async fn insert_select_from_another_shard_writes_atomic_batches() {
    let (mut c, _db) = database().await;
    let setup = [
        "CREATE TABLE src (id INT PRIMARY KEY) SHARD BY SINGLE ON s1",
        "CREATE TABLE dst (id INT AUTO_INCREMENT PRIMARY KEY, n SMALLINT) SHARD BY SINGLE ON s2",
        &format!(
            "INSERT INTO src VALUES {}",
            Vec::from_iter((1..=20_000).map(|n| format!("({n})"))).join(",")
        ),
        "BEGIN",
        "INSERT INTO dst (n) SELECT id FROM src",
    ];
    run(&mut c, &setup).await;
    assert_eq!(c.info(), "Records: 20000  Duplicates: 0  Warnings: 0");
    assert_eq!(c.last_insert_id(), Some(1));
    // The first batch fails while the query still returns rows.
    let duplicates = "INSERT INTO dst SELECT id, 0 FROM src";
    assert_eq!(error_of(&mut c, duplicates).await.0, 1062);
    // The second batch raises a warning, so the statement starts again as a gather.
    run(
        &mut c,
        &["INSERT IGNORE INTO dst (n) SELECT IF(id = 15000, 99999, 0) FROM src"],
    )
    .await;
    assert_eq!(c.get_warnings(), 1);
    assert!(c.last_insert_id() > Some(30_000), "no batch was written");
    run(&mut c, &["COMMIT"]).await;
    let too_large = "INSERT INTO dst (n) SELECT id * 2 FROM src";
    assert_eq!(error_of(&mut c, too_large).await.0, 1264);
    assert_eq!(numbers(&mut c, "SELECT COUNT(*) FROM dst").await, [40_000]);
}
