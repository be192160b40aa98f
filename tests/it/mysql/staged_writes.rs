//! Staged writes on MySQL that read views, contain subqueries or fire triggers.

use super::{MySql, shard};
use crate::harness::cluster::connect_as;
use crate::harness::configured::{ProxyProcess, Server};
use crate::query::staged_subqueries::check_views_lock_latest_rows;
use crate::security::logins::{PASSWORD, users};
use mysql_async::prelude::Queryable;

#[tokio::test]
async fn mysql_agrees_on_views_subqueries_and_triggers() {
    let dir = crate::harness::temp_dir::TestDir::new("mysql-staged");
    let mut servers = Vec::new();
    for _ in 0..2 {
        servers.push(MySql::start(&dir, &[]).await);
    }
    let shards: Vec<Server> = servers.iter().map(shard).collect();
    let proxy = ProxyProcess::start("mysql-staged-proxy", &shards, &users());
    let mut c = connect_as(proxy.port, "sha2", PASSWORD).await;
    let mut other = connect_as(proxy.port, "sha2", PASSWORD).await;
    c.query_drop("CREATE DATABASE newest; USE newest")
        .await
        .unwrap();
    other.query_drop("USE newest").await.unwrap();
    check_views_lock_latest_rows(&mut c, &mut other).await;
    // A non-merged view is locked inside a CTE too, and subqueries can refer to the aliases of the new row.
    c.query_drop("BEGIN; SELECT * FROM o").await.unwrap();
    other.query_drop("UPDATE o SET w = 5").await.unwrap();
    let changes = [
        "WITH c AS (SELECT SUM(w) AS s FROM grouped) UPDATE t SET v = (SELECT s FROM c)",
        "COMMIT",
        "INSERT INTO t VALUES (1, 2), (5, 9) AS new \
         ON DUPLICATE KEY UPDATE v = new.v + (SELECT SUM(w) FROM o WHERE o.id <= new.v)",
        "CREATE TABLE r (id INT PRIMARY KEY, x INT) COMMENT 'shard by reference'",
        "INSERT INTO r VALUES (1, 100), (2, 200)",
        "INSERT INTO t VALUES (2, 1), (3, 2) AS new (a, b) \
         ON DUPLICATE KEY UPDATE v = a + (SELECT x FROM r WHERE r.id = b)",
        "WITH c AS (SELECT MAX(id) AS id FROM o) UPDATE t JOIN c ON t.id > c.id SET t.v = t.v + 1",
        "CREATE TRIGGER adds BEFORE UPDATE ON t FOR EACH ROW SET NEW.v = NEW.v + 1000",
        "UPDATE t SET v = v ORDER BY id DESC LIMIT 1",
    ];
    for sql in changes {
        let done = c.query_drop(sql).await;
        done.unwrap_or_else(|e| panic!("{sql}: {e}"));
    }
    let stored = c.query::<u32, _>("SELECT v FROM t ORDER BY id").await;
    assert_eq!(stored.unwrap(), [12, 102, 203, 20, 1010]);
}
