//! Statements that the proxy parses itself.

use crate::harness::cluster::{connect, database, shared};
use crate::harness::wait::DEADLINE;
use crate::schema_change::stored_objects::run;
use mysql_async::prelude::Queryable;
use mysql_async::{Conn, Error};

/// Asserts that every statement fails with `code`, and lists all that do not.
pub async fn all_fail_with(c: &mut Conn, code: u16, statements: &[&str]) {
    let mut wrong = Vec::new();
    for sql in statements {
        match c.query_drop(*sql).await {
            Err(Error::Server(e)) if e.code == code => {}
            other => wrong.push(format!("{sql}: {other:?}")),
        }
    }
    assert!(wrong.is_empty(), "expected {code}: {wrong:#?}");
}

#[tokio::test]
async fn no_token_is_ignored() {
    let (mut c, db) = database().await;
    let setup = [
        "CREATE TABLE t (id INT PRIMARY KEY, v INT) SHARD BY HASH (id)",
        "CREATE TRIGGER g BEFORE INSERT ON t FOR EACH ROW SET NEW.v = 1",
        "CREATE VIEW w AS SELECT 1",
        "PREPARE s FROM 'SHOW SHARDS'",
    ];
    run(&mut c, &setup).await;
    let malformed = [
        "CREATE TABLE a (id INT) SHARD BY LIST (id % 3) (PARTITION p VALUES IN (0) ON s1)",
        "CREATE TABLE b (id INT) COMMENT 'shard by hash(id DIV 2)'",
        "CREATE TABLE c (id INT) COMMENT 'shard by hash(`id)'",
        "CREATE SHARDING RULE FOR r HASH (name(4))",
        "CREATE SHARDING RULE FOR r HASH (id) ON (s1 s2)",
        "CREATE SHARDING RULE FOR r LIST (id) (PARTITION p VALUES IN x (0)) ON s1)",
        "CREATE SHARDING RULE FOR r SINGLE WITH t",
        "ALTER TABLE missing RESHARD BY HASH (id + 1)",
        "CANCEL DDL JOB 999998, 999999",
        "SHOW SHARDS LIKE 's1'",
        "SHOW SHARDED TABLES FROM other",
        "SHOW PROCESSLIST WHERE Id = 1",
        "SHOW GLOBAL PROCESSLIST",
        "SHOW GRANTS FOR CURRENT_USER x",
        "SHOW WARNINGS WHERE Code = 1",
        "SHOW WARNINGS LIMIT 1, 2, 3",
        "SHOW COUNT(*) TABLES",
        "SHOW TABLES FROM shardwright LIMIT 1",
        "PREPARE p 'SHOW SHARDS'",
        "DEALLOCATE PREPARE s, p",
        "UNLOCK",
        "LOCK UNLOCK TABLES",
        "SET TRANSACTION READ ONLY, READ WRITE",
        "START TRANSACTION READ WRITE,",
        "DROP TRIGGER g, h",
        "DROP TEMPORARY VIEW w",
        &format!("DROP TEMPORARY DATABASE {db}"),
    ];
    all_fail_with(&mut c, 1064, &malformed).await;
    let unsupported = [
        "GRANT INSERT, FLY ON * TO nobody",
        "ALTER TABLE t COMMENT 'shard  by hash(v)'",
    ];
    all_fail_with(&mut c, 1235, &unsupported).await;
    let valid = [
        "SHOW WARNINGS LIMIT 1, 2;",
        "SHOW GRANTS FOR CURRENT_USER()",
        "DROP PREPARE s",
        "DROP TRIGGER g;",
    ];
    run(&mut c, &valid).await;
}

#[tokio::test]
async fn a_sharding_rule_survives_drop_database() {
    let (mut c, db) = database().await;
    run(&mut c, &["CREATE SHARDING RULE FOR t HASH (id)"]).await;
    let script = [
        &format!("DROP DATABASE {db}"),
        &format!("CREATE DATABASE {db}"),
        &format!("USE {db}"),
        "CREATE TABLE t (id INT PRIMARY KEY)",
    ];
    for _ in 0..2 {
        run(&mut c, &script).await;
        let shown: Vec<(String, String)> = c.query("SHOW CREATE TABLE t").await.unwrap();
        assert!(shown[0].1.contains("SHARD BY HASH (id)"), "{shown:?}");
    }
}

#[tokio::test]
async fn alter_database_without_a_name_alters_the_current_one() {
    let (mut c, db) = database().await;
    let read = format!("SHOW CREATE DATABASE {db}");
    for (options, expected) in [
        ("CHARACTER SET latin2", "latin2"),
        ("DEFAULT CHARSET = ascii", "ascii"),
        ("collate utf8mb4_bin", "utf8mb4_bin"),
        ("COMMENT 'remark'", "remark"),
    ] {
        run(&mut c, &[&format!("ALTER DATABASE {options}")]).await;
        for mut shard in crate::schema_change::stored_objects::shards().await {
            let shown: Vec<(String, String)> = shard.query(&read).await.unwrap();
            assert!(shown[0].1.contains(expected), "{options}: {shown:?}");
        }
    }
    // Privileges are checked on the current database too.
    crate::security::users::databases(&["unnamed"])
        .await
        .query_drop("CREATE USER unnamed IDENTIFIED BY 'p'; GRANT ALL ON unnamed.* TO unnamed")
        .await
        .unwrap();
    let mut owner = crate::security::users::log_in("unnamed", "p", "unnamed")
        .await
        .unwrap();
    run(&mut owner, &["ALTER DATABASE CHARACTER SET latin2"]).await;
}

#[tokio::test]
async fn drop_and_truncate_honour_nowait() {
    let (mut c, db) = database().await;
    run(
        &mut c,
        &[
            "CREATE TABLE t (id INT) SHARD BY HASH (id)",
            "CREATE TABLE u (id INT)",
        ],
    )
    .await;
    let mut reader = connect(shared().port).await;
    run(
        &mut reader,
        &[
            &format!("USE {db}"),
            "BEGIN",
            "SELECT * FROM t",
            "SELECT * FROM u",
        ],
    )
    .await;
    let refused = all_fail_with(&mut c, 1205, &["TRUNCATE t NOWAIT", "DROP TABLE u WAIT 1"]);
    tokio::time::timeout(DEADLINE, refused).await.unwrap();
    run(&mut reader, &["COMMIT"]).await;
    run(&mut c, &["DROP TABLE t, u"]).await;
}
