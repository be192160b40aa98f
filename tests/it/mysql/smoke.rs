//! Smoke test of the common paths on MySQL shards, quick enough to run on every supported version.

use super::{MySql, shard};
use crate::harness::cluster::{connect, connect_as};
use crate::harness::configured::ProxyProcess;
use crate::harness::temp_dir::TestDir;
use crate::query::compare::Pair;
use crate::query::corpus::Corpus;
use crate::schema_change::stored_objects::run;
use crate::security::logins::{PASSWORD, users};
use mysql_async::Conn;
use mysql_async::prelude::Queryable;

/// Each of these statements deactivates the commit role, which makes MySQL 8.0 forget the grants on the
/// current database.
async fn privileges_survive_the_commit_role(c: &mut Conn) {
    let table = "CREATE TABLE t (id INT PRIMARY KEY) SHARD BY HASH (id)";
    let function = "CREATE FUNCTION f() RETURNS INT DETERMINISTIC RETURN @v := 1";
    run(c, &["CREATE DATABASE k", "USE k", table, function]).await;
    for sql in [
        "INSERT INTO t VALUES (1), (2), (3), (4), (5), (6), (7)",
        "START TRANSACTION WITH CONSISTENT SNAPSHOT",
        "SELECT f() FROM t WHERE id = 1",
        "COMMIT",
    ] {
        run(c, &[sql]).await;
        let count = "SELECT COUNT(*) FROM t";
        assert_eq!(c.query_first(count).await.expect(sql), Some(7));
        assert_eq!(c.exec_first(count, ()).await.expect(sql), Some(7));
    }
}

#[tokio::test]
async fn commits_reads_and_writes_match_a_single_server() {
    let dir = TestDir::new("mysql-smoke");
    let mut servers = Vec::new();
    for _ in 0..3 {
        servers.push(MySql::start(&dir, &["--performance-schema=ON"]).await);
    }
    let shards = [shard(&servers[0]), shard(&servers[1])];
    let proxy = ProxyProcess::start("mysql-smoke-proxy", &shards, &users());
    let ours = || connect_as(proxy.port, "sha2", PASSWORD);
    privileges_survive_the_commit_role(&mut ours().await).await;
    for (name, corpus, at_least) in [
        ("several", Corpus::file("cross_shard"), 700),
        ("writes", Corpus::file("writes"), 150),
        (
            "routines",
            Corpus::parse("routines", crate::schema_change::routed_routines::CORPUS),
            60,
        ),
        ("global_keys", Corpus::file("global_keys"), 100),
    ] {
        let theirs = connect(servers[2].port).await;
        let mut pair = Pair::between(ours().await, theirs, name)
            .await
            .in_any_order();
        pair.run(&corpus).await;
        pair.check(at_least);
    }
    let theirs = connect(servers[2].port).await;
    let count = crate::harness::tier::by_tier(150, 2_000);
    crate::query::global_keys::random::compare(7, count, "random_keys", ours().await, theirs).await;
}
