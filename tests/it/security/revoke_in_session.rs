//! A privilege ends at once, also for a session whose shard connection cannot change its account.

use crate::harness::cluster::{connect, connect_as, error_of};
use crate::harness::wait::eventually;
use crate::operation::shardctl::ctl_cluster;
use crate::schema_change::stored_objects::run;
use mysql_async::Conn;
use mysql_async::prelude::Queryable;

const SETUP: [&str; 14] = [
    "CREATE DATABASE held",
    "USE held",
    "CREATE TABLE secret (id INT PRIMARY KEY)",
    "INSERT INTO secret VALUES (7)",
    "CREATE TABLE other (id INT PRIMARY KEY)",
    "CREATE TABLE indexed (id INT PRIMARY KEY, v INT, UNIQUE (v)) SHARD BY HASH (id)",
    "CREATE PROCEDURE as_definer() SELECT id FROM secret",
    "CREATE PROCEDURE as_invoker() SQL SECURITY INVOKER SELECT id FROM secret",
    "CREATE FUNCTION peek() RETURNS INT READS SQL DATA SQL SECURITY INVOKER RETURN (SELECT id FROM secret)",
    "CREATE SQL SECURITY INVOKER VIEW window_on AS SELECT id FROM secret",
    "CREATE USER holder IDENTIFIED BY 'p'",
    "GRANT EXECUTE, CREATE TEMPORARY TABLES ON held.* TO holder",
    "GRANT SELECT ON held.window_on TO holder",
    "GRANT INSERT ON held.indexed TO holder",
];
const AS_INVOKER: [&str; 3] = [
    "CALL as_invoker()",
    "SELECT peek()",
    "SELECT id FROM window_on",
];

async fn assert_reads(c: &mut Conn, sql: &str) {
    assert_eq!(c.query::<u32, _>(sql).await.expect(sql), [7]);
}

/// Runs the test against the proxy at `port`, given a superuser's session.
pub async fn check(port: u16, mut root: Conn) {
    let mut run = async |sql: &str| root.query_drop(sql).await.expect(sql);
    for sql in SETUP {
        run(sql).await;
    }
    for (n, holding) in ["BEGIN", "CREATE TEMPORARY TABLE pin (id INT)"]
        .iter()
        .enumerate()
    {
        run("GRANT SELECT ON held.secret TO holder").await;
        let mut c = connect_as(port, "holder", "p").await;
        c.query_drop(format!("USE held; {holding}")).await.unwrap();
        assert_reads(&mut c, "SELECT id FROM secret").await;

        run("GRANT SELECT ON held.other TO holder").await;
        for sql in AS_INVOKER {
            assert_reads(&mut c, sql).await;
        }
        // An unrelated GRANT does not take away the access to the global index.
        let insert = format!("INSERT INTO indexed VALUES ({n}, {n}), (1{n}, 1{n}), (2{n}, 2{n})");
        c.query_drop(insert).await.unwrap();

        run("REVOKE SELECT ON held.other FROM holder").await;
        run("REVOKE SELECT ON held.secret FROM holder").await;
        for sql in AS_INVOKER {
            assert_eq!(error_of(&mut c, sql).await.0, 1227, "{sql} after {holding}");
        }
        assert_reads(&mut c, "CALL as_definer()").await;
    }
}

#[tokio::test]
async fn invoker_code_loses_revoked_privileges_on_a_held_connection() {
    let port = ctl_cluster().port;
    check(port, connect(port).await).await;
}

/// Checks that routines lose a privilege with their definer, at every level, given a superuser's session.
pub async fn check_definers(mut root: Conn) {
    let setup = [
        "CREATE DATABASE lapsed",
        "USE lapsed",
        "CREATE TABLE t (id INT PRIMARY KEY)",
        "CREATE USER lapser IDENTIFIED BY 'p'",
        "CREATE PROCEDURE callee() DO 1",
        "CREATE DEFINER = lapser PROCEDURE on_table() UPDATE t SET id = 1",
        "CREATE DEFINER = lapser PROCEDURE on_database() DELETE FROM t",
        "CREATE DEFINER = lapser PROCEDURE on_routine() CALL callee()",
        "GRANT SELECT, UPDATE ON t TO lapser",
        "GRANT INSERT, DELETE ON lapsed.* TO lapser",
    ];
    run(&mut root, &setup).await;
    for procedure in ["callee", "on_table", "on_database", "on_routine"] {
        let grant = format!("GRANT EXECUTE ON PROCEDURE {procedure} TO lapser");
        run(&mut root, &[&grant]).await;
    }
    for (procedure, privilege, code) in [
        ("on_table", "UPDATE ON t", 1142),
        ("on_database", "DELETE ON lapsed.*", 1142),
        ("on_routine", "EXECUTE ON PROCEDURE callee", 1370),
    ] {
        let call = format!("CALL {procedure}()");
        eventually(&format!("the definer has {privilege}"), async || {
            root.query_drop(&call).await.is_ok()
        })
        .await;
        run(&mut root, &[&format!("REVOKE {privilege} FROM lapser")]).await;
        eventually(&format!("the definer loses {privilege}"), async || {
            let called = root.query_drop(&call).await;
            matches!(called, Err(mysql_async::Error::Server(e)) if e.code == code)
        })
        .await;
    }
}

#[tokio::test]
async fn routines_lose_the_revoked_privileges_of_their_definer() {
    check_definers(connect(ctl_cluster().port).await).await;
}
