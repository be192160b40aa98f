//! The privileges that the proxy needs for its own steps do not reach a user's stored programs.

use crate::harness::cluster::{connect, connect_as, error_of};
use crate::harness::wait::eventually;
use crate::operation::shardctl::ctl_cluster;
use crate::schema_change::stored_objects::run;
use mysql_async::Conn;
use mysql_async::prelude::Queryable;

const SETUP: [&str; 16] = [
    "CREATE DATABASE hider_own DEFAULT SHARD s1",
    "CREATE DATABASE hidden DEFAULT SHARD s1",
    "USE hidden",
    "CREATE TABLE vault (id INT PRIMARY KEY)",
    "INSERT INTO vault VALUES (1)",
    "CREATE TABLE allowed (id INT PRIMARY KEY)",
    "CREATE PROCEDURE guarded() SELECT id FROM vault WHERE id IN (SELECT id FROM allowed)",
    "CREATE TABLE a (id INT PRIMARY KEY, v INT) SHARD BY HASH (id)",
    "CREATE TABLE b (id INT PRIMARY KEY, v INT) SHARD BY HASH (id)",
    "INSERT INTO a VALUES (1, 2), (2, 3), (3, 4), (4, 1)",
    "INSERT INTO b SELECT * FROM a",
    "CREATE USER hider IDENTIFIED BY 'p'",
    "GRANT ALL ON hider_own.* TO hider",
    "GRANT EXECUTE ON PROCEDURE hidden.guarded TO hider",
    "GRANT SELECT, UPDATE ON hidden.a TO hider",
    "GRANT SELECT ON hidden.b TO hider",
];
const HIDE: &str = "CREATE TEMPORARY TABLE hidden.allowed SELECT 1 AS id";

/// Runs a gather, a staged write and a cross-shard CREATE TABLE ... SELECT, which all need temporary tables.
async fn use_temporary_tables(c: &mut Conn, copy: &str) {
    let gather = "SELECT COUNT(*) FROM a WHERE v > (SELECT MIN(b.id) FROM b WHERE b.v <> a.v)";
    assert_eq!(c.query_first(gather).await.unwrap(), Some(2));
    run(c, &["UPDATE a JOIN b ON a.v = b.id SET a.v = b.v"]).await;
    assert_eq!(c.affected_rows(), 4);
    run(
        c,
        &[&format!("CREATE TABLE hider_own.{copy} SELECT * FROM a")],
    )
    .await;
}

/// Runs the test against the proxy at `port`, given a superuser's session there and one on the shard s1.
pub async fn check(port: u16, mut root: Conn, mut shard: Conn) {
    run(&mut root, &SETUP).await;
    let log_in = async || {
        let mut c = connect_as(port, "hider", "p").await;
        run(&mut c, &["USE hidden"]).await;
        c
    };
    for security in ["DEFINER", "INVOKER"] {
        let mut c = log_in().await;
        let name = format!("hider_own.as_{security}");
        let create = format!("CREATE PROCEDURE {name}() SQL SECURITY {security} {HIDE}");
        run(&mut c, &[&create]).await;
        use_temporary_tables(&mut c, security).await;
        assert_eq!(error_of(&mut c, &format!("CALL {name}()")).await.0, 1044);
        assert_eq!(c.query::<u32, _>("CALL guarded()").await.unwrap(), [0; 0]);
    }

    // Neither the DDL account nor the proxy's own CREATE TEMPORARY TABLE lends the privilege to a function.
    let function = format!(
        "CREATE FUNCTION hider_own.hide() RETURNS INT READS SQL DATA SQL SECURITY INVOKER \
         BEGIN {HIDE}; RETURN 1; END"
    );
    let mut c = log_in().await;
    run(&mut c, &[&function]).await;
    let local = "CREATE TABLE hider_own.t SELECT hider_own.hide() AS v";
    assert_eq!(error_of(&mut c, local).await.0, 1044);
    assert_eq!(error_of(&mut c, &format!("{local} FROM a")).await.0, 1235);

    // Definer accounts outlive an upgrade, and earlier versions gave them the privilege.
    let earlier = "GRANT CREATE TEMPORARY TABLES ON hidden.* TO hider@shardwright_user";
    run(&mut shard, &[earlier]).await;
    run(&mut root, &["CREATE USER hider_bystander"]).await;
    eventually("the definer loses the privilege", async || {
        let call = log_in()
            .await
            .query_drop("CALL hider_own.as_DEFINER()")
            .await;
        matches!(call, Err(mysql_async::Error::Server(e)) if e.code == 1044)
    })
    .await;

    run(
        &mut root,
        &["GRANT CREATE TEMPORARY TABLES ON hidden.* TO hider"],
    )
    .await;
    run(&mut log_in().await, &["CALL hider_own.as_INVOKER()"]).await;
    update_from_own_temporary_table(&mut log_in().await).await;
}

/// A user needs no privileges on their own temporary table, and gains none on the tables joined to it.
async fn update_from_own_temporary_table(c: &mut Conn) {
    let create = "CREATE TEMPORARY TABLE batch (KEY by_id (id)) SELECT id, v AS added FROM b";
    run(
        c,
        &[create, "UPDATE a JOIN batch USING (id) SET a.v = v + added"],
    )
    .await;
    assert_eq!(c.affected_rows(), 4);
    for sql in [
        "UPDATE b JOIN batch USING (id) SET v = added",
        "UPDATE b JOIN batch USING (id) SET v = added + 1",
        "UPDATE a JOIN batch USING (id) JOIN vault USING (id) SET v = added",
        "DELETE a FROM a JOIN batch USING (id)",
    ] {
        let (code, text) = error_of(c, sql).await;
        assert!(matches!(code, 1142 | 1143), "{sql}: {text}");
    }
}

#[tokio::test]
async fn only_the_proxy_creates_temporary_tables_for_a_user_without_the_privilege() {
    let cluster = ctl_cluster();
    let root = connect(cluster.port).await;
    check(cluster.port, root, connect(cluster.shard_port).await).await;
}
