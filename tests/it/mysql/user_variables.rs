//! User variables that stored functions assign follow a session from shard to shard, although its shard
//! accounts cannot read `performance_schema`.

use super::{MySql, shard};
use crate::harness::cluster::{connect, connect_as, error_of};
use crate::harness::configured::{ProxyProcess, Server};
use crate::query::compare::Pair;
use crate::security::logins::{PASSWORD, users};
use mysql_async::prelude::Queryable;

/// `port` is the port of a shard.
pub(super) async fn follow_the_session(mut pair: Pair, port: u16) {
    pair.corpus(
        "CREATE TABLE t (id INT PRIMARY KEY) COMMENT 'shard by hash(id)'
         INSERT INTO t VALUES (1), (2), (3), (4), (5), (6), (7), (8)
         CREATE FUNCTION pure(x INT) RETURNS INT DETERMINISTIC RETURN x + 1
         CREATE FUNCTION counted(x INT) RETURNS INT DETERMINISTIC RETURN @sum := IFNULL(@sum, 0) + x",
    )
    .await;
    for id in 1..=8 {
        pair.corpus(&format!("SELECT pure(id) FROM t WHERE id = {id}"))
            .await;
    }
    pair.corpus("BEGIN").await;
    for id in 1..=8 {
        pair.corpus(&format!("SELECT counted(id) FROM t WHERE id = {id}"))
            .await;
    }
    pair.corpus("SELECT CURRENT_ROLE(), @sum\nCOMMIT").await;
    pair.check(160);
    let opened = "SELECT GRANTEE FROM information_schema.TABLE_PRIVILEGES \
                  WHERE TABLE_NAME IN ('threads', 'user_variables_by_thread', 'own_variables')";
    let opened: Vec<String> = connect(port).await.query(opened).await.unwrap();
    assert_eq!(opened, ["'shardwright_commit'@'%'"]);
}

/// The only shard account may read `performance_schema`, but that is disabled and lists no variables.
#[tokio::test]
async fn unlisted_mysql_user_variables_are_not_treated_as_null() {
    let dir = crate::harness::temp_dir::TestDir::new("mysql-unlisted");
    let servers = [MySql::start(&dir, &[]).await, MySql::start(&dir, &[]).await];
    let shards = servers.each_ref().map(|server| Server {
        manages: false,
        ..shard(server)
    });
    let proxy = ProxyProcess::start("mysql-unlisted-proxy", &shards, &users());
    let mut c = connect_as(proxy.port, "sha2", PASSWORD).await;
    for sql in [
        "CREATE DATABASE u",
        "CREATE TABLE u.here (id INT PRIMARY KEY) SHARD BY SINGLE ON s1",
        "CREATE TABLE u.there (id INT PRIMARY KEY) SHARD BY SINGLE ON s2",
        "INSERT INTO u.here VALUES (7)",
        "INSERT INTO u.there VALUES (1)",
        "CREATE FUNCTION u.kept(x INT) RETURNS INT DETERMINISTIC RETURN @kept := x",
        "SELECT u.kept(id) FROM u.here",
    ] {
        c.query_drop(sql).await.unwrap();
    }
    let here = c.query_first("SELECT @kept FROM u.here").await;
    assert_eq!(here.unwrap(), Some(7));
    let (code, text) = error_of(&mut c, "SELECT @kept FROM u.there").await;
    assert_eq!(code, 1235, "{text}");
}
