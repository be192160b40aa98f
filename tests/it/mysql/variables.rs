//! What stored functions assign follows a session from shard to shard, though its accounts there cannot
//! read performance_schema.

use crate::cluster::connect;
use crate::compare::Pair;
use mysql_async::prelude::Queryable;

/// `port` is that of a shard.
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
