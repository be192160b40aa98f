//! With autocommit off, a statement that fails or begins no transaction leaves no metadata lock behind.

use super::{MySql, shard};
use crate::harness::cluster::connect_as;
use crate::harness::configured::ProxyProcess;
use crate::harness::temp_dir::TestDir;
use crate::schema_change::stored_objects::run;
use crate::security::logins::{PASSWORD, users};
use mysql_async::prelude::Queryable;

/// Statements that fail after the server has locked the table's name, mostly before a transaction begins.
const FAILING: [&str; 9] = [
    "DESCRIBE version",
    "SHOW COLUMNS FROM version",
    "SHOW INDEX FROM version",
    "SHOW CREATE TABLE version",
    "SELECT missing FROM unsharded",
    "UPDATE unsharded SET missing = 1",
    "SELECT missing FROM sharded",
    "SELECT missing FROM sharded ORDER BY id LIMIT 1",
    "INSERT INTO sharded (id, missing) VALUES (1, 1)",
];

/// Each creates an object, uses it without reaching InnoDB, and drops it.
const LOCKING_WITHOUT_TRANSACTION: [&str; 4] = [
    "CREATE TABLE m (n INT) ENGINE = MyISAM; SELECT * FROM m; COMMIT; DROP TABLE m",
    "CREATE VIEW v AS SELECT 1 AS n; SELECT * FROM v; COMMIT; DROP VIEW v",
    "CREATE PROCEDURE p() SELECT 1; CALL p(); COMMIT; DROP PROCEDURE p",
    "CREATE FUNCTION f() RETURNS INT DETERMINISTIC RETURN 1; SELECT f(); SHOW CREATE FUNCTION f; COMMIT; \
     DROP FUNCTION f",
];

#[tokio::test]
async fn statements_outside_a_transaction_leave_no_lock() {
    let dir = TestDir::new("mysql-metadata-locks");
    let start = || MySql::start(&dir, &["--performance-schema=ON"]);
    let servers = [start().await, start().await];
    let shards = servers.each_ref().map(shard);
    let proxy = ProxyProcess::start("mysql-metadata-locks-proxy", &shards, &users());
    let mut c = connect_as(proxy.port, "sha2", PASSWORD).await;
    let setup = "CREATE DATABASE migrated; USE migrated; CREATE TABLE unsharded (id INT PRIMARY KEY); \
        CREATE TABLE sharded (id INT PRIMARY KEY) SHARD BY HASH (id); \
        SET lock_wait_timeout = 5, autocommit = 0";
    c.query_drop(setup).await.unwrap();
    run(
        &mut c,
        &["CREATE FUNCTION g(n INT) RETURNS INT DETERMINISTIC RETURN n"],
    )
    .await;
    let mut other = connect_as(proxy.port, "sha2", PASSWORD).await;
    run(
        &mut other,
        &["SET autocommit = 0", "SET @a = migrated.g(1)", "COMMIT"],
    )
    .await;
    run(&mut c, &["DROP FUNCTION g"]).await;
    let schema_changes = "COMMIT; CREATE TABLE version (id INT PRIMARY KEY); DROP TABLE version; \
        TRUNCATE unsharded; TRUNCATE sharded";
    // With a temporary table, the session keeps its connection instead of returning it to the pool.
    for state in ["DO 0", "CREATE TEMPORARY TABLE own (n INT)"] {
        c.query_drop(state).await.unwrap();
        for sql in FAILING {
            c.query_drop(sql).await.expect_err(sql);
            let changed = c.query_drop(schema_changes).await;
            changed.unwrap_or_else(|e| panic!("{state}; {sql}: {e}"));
        }
        for sql in FAILING {
            c.exec_drop(sql, ()).await.expect_err(sql);
        }
        let changed = c.query_drop(schema_changes).await;
        changed.unwrap_or_else(|e| panic!("{state}; prepared statements: {e}"));
    }
    c.query_drop("SELECT * FROM own; COMMIT").await.unwrap();
    for sql in LOCKING_WITHOUT_TRANSACTION
        .iter()
        .flat_map(|all| all.split("; "))
    {
        c.query_drop(sql)
            .await
            .unwrap_or_else(|e| panic!("{sql}: {e}"));
    }
}
