//! Writes that run on copies and are applied to the shards: all or nothing, whatever stops them.

use crate::cluster::{connect, connect_as, database, error_of, plain, shared};
use crate::compare::see;
use crate::configured::{Configured, servers_of};
use crate::folder::Folder;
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
async fn a_row_that_is_refused_takes_the_statement_back() {
    let (mut c, _db) = database().await;
    run(&mut c, &TABLES).await;
    run(&mut c, &["INSERT INTO t VALUES (6, 0)"]).await;
    let copy = "INSERT INTO t SELECT id, v FROM s";
    assert_eq!(error_of(&mut c, copy).await.0, 1062);
    assert_eq!(numbers(&mut c, "SELECT id FROM t").await, [6]);
    // In a transaction what came before stays.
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
async fn what_a_write_on_copies_cannot_do_is_refused_before_it_begins() {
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
        ("DELETE FROM nokey ORDER BY id LIMIT 1", "no primary key"),
        ("UPDATE s SET id = id + 100", "foreign key"),
        (
            "UPDATE noted JOIN s USING (id) SET noted.v = 1, s.v = 1",
            "triggers",
        ),
        ("INSERT INTO computed SELECT * FROM s", "computes"),
        (
            "REPLACE INTO computed (g, id) SELECT 9, id FROM s",
            "computes",
        ),
        ("UPDATE computed SET g = 5 ORDER BY id LIMIT 1", "computes"),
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
        ("INSERT INTO ids SELECT id, v FROM s", "explicit_ids"),
        ("UPDATE ids SET id = 5 ORDER BY id LIMIT 1", "UPDATE of id"),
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
async fn parameters_stand_anywhere() {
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

/// A connection whose client sends a file.
pub async fn sender(port: u16, file: &Path) -> Conn {
    let opts = OptsBuilder::default()
        .ip_or_hostname("127.0.0.1")
        .tcp_port(port)
        .user(Some("root"))
        .prefer_socket(false)
        .local_infile_handler(Some(WhiteListFsHandler::new([file])));
    Conn::new(opts).await.unwrap()
}

#[tokio::test]
async fn files_are_loaded_as_on_one_server() {
    let dir = Folder::new("loaded");
    let file = dir.join("rows");
    let lines =
        "1,\"one, two\",5\n2,\\N,x\n3,long enough to be cut off here,1\n\n4,vier\n1,again,9\n";
    std::fs::write(&file, lines).unwrap();
    let mut ours = sender(shared().port, &file).await;
    let mut theirs = sender(plain().shard_port, &file).await;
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
async fn a_forgotten_condition_is_refused_where_that_is_wanted() {
    let settings = [("SHARDWRIGHT_PROXY__EVERY_ROW_WRITES", "false")];
    let (servers, users) = (servers_of(shared(), 2), crate::logins::users());
    let proxy = Configured::start_set("careful", &servers, &users, &settings);
    let mut c = connect_as(proxy.port, "native", crate::logins::PASSWORD).await;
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
    let meant = [
        "UPDATE s SET v = 9 WHERE TRUE",
        "DELETE FROM s WHERE id = 1",
    ];
    run(&mut c, &meant).await;
    assert_eq!(numbers(&mut c, "SELECT SUM(v) FROM s").await, [63]);
    run(&mut c, &["DROP DATABASE careful"]).await;
}

#[tokio::test]
async fn errors_and_warnings_name_the_rows_of_the_statement() {
    let (mut ours, mut theirs) = (
        connect(shared().port).await,
        connect(plain().shard_port).await,
    );
    let mut seen = Vec::new();
    for (c, rule) in [(&mut ours, " SHARD BY HASH (k)"), (&mut theirs, "")] {
        let table = format!("CREATE TABLE rn (k INT PRIMARY KEY, e ENUM('a', 'b')){rule}");
        let setup = ["CREATE DATABASE row_numbers", "USE row_numbers", &table];
        run(c, &setup).await;
        let values = "(1, 'a'), (2, 'a'), (3, 'y'), (4, 'a'), (5, 'a'), (6, 'z'), (7, 'x')";
        let mut said = vec![
            error_of(c, &format!("INSERT INTO rn VALUES {values}"))
                .await
                .1,
        ];
        run(c, &[&format!("INSERT IGNORE INTO rn VALUES {values}")]).await;
        let warnings: Vec<(String, u32, String)> = c.query("SHOW WARNINGS").await.unwrap();
        said.extend(warnings.into_iter().map(|w| w.2));
        seen.push(said);
        run(c, &["DROP DATABASE row_numbers"]).await;
    }
    assert!(seen[1][0].contains("at row 3"), "{seen:?}");
    assert_eq!(seen[0], seen[1]);
}

/// How many rows one server has looked at before depends on its plan.
#[tokio::test]
async fn rows_that_a_shard_counts_are_named_with_it() {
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
    let mut said = Vec::new();
    for sql in changes {
        said.push(error_of(&mut c, sql).await.1);
    }
    let text = error_of(&mut c, "ALTER TABLE whole MODIFY v TINYINT")
        .await
        .1;
    assert!(text.ends_with("at row 2"), "{text}");
    run(&mut c, &["SET sql_mode = ''"]).await;
    for sql in changes {
        run(&mut c, &[sql]).await;
        let warnings: Vec<(String, u32, String)> = c.query("SHOW WARNINGS").await.unwrap();
        said.extend(warnings.into_iter().map(|w| w.2));
    }
    let is_named = |text: &String| text.contains(" at row ") && text.contains(" of shard s");
    assert!(said.len() == 6 && said.iter().all(is_named), "{said:?}");
}

/// The ids of a single table are its server's, also where the rows come from other shards.
#[tokio::test]
async fn ids_of_single_tables_are_their_servers() {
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
async fn the_last_id_is_known_whatever_the_answer_says() {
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
    // Nothing was generated.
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
    let went: Vec<u32> = c.exec(delete, (5, 6, 3, 100)).await.unwrap();
    assert_eq!(went, [105, 107, 108]);
    assert_eq!(
        numbers(&mut c, "SELECT id FROM t ORDER BY id").await,
        [1, 2, 3, 4, 6, 9]
    );
    let reads_again = "DELETE FROM t ORDER BY id LIMIT 1 RETURNING (SELECT MIN(id) FROM t)";
    assert_eq!(error_of(&mut c, reads_again).await.0, 1235);
}

/// Such a table takes no savepoint, and the statement that needs one ends the transaction.
#[tokio::test]
async fn a_transaction_that_ended_says_so() {
    let (mut c, _db) = database().await;
    run(&mut c, &TABLES).await;
    let begun = [
        "CREATE TABLE m (id INT PRIMARY KEY) ENGINE=Aria",
        "BEGIN",
        "SELECT COUNT(*) FROM m",
        "INSERT INTO t VALUES (10, 1)",
    ];
    run(&mut c, &begun).await;
    if let (code @ 1.., text) = error_of(&mut c, "UPDATE t SET v = v + 1").await {
        assert_eq!(code, 1213, "{text}");
    }
}

#[tokio::test]
async fn an_upsert_from_columns_of_its_query_is_refused_and_no_mistake() {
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
async fn copies_of_tables_with_long_names_are_kept_apart() {
    let file = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/compare/long_names.sql");
    let mut pair = crate::compare::Pair::new("long_names").await;
    pair.corpus(&std::fs::read_to_string(file).unwrap()).await;
    pair.check(100);
}
