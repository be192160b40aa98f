//! The error of a single-shard COMMIT whose response is lost.

use crate::harness::cluster::{Cluster, connect, error_of};
use crate::harness::wait::eventually;
use crate::schema_change::stored_objects::run;
use mysql_async::prelude::Queryable;

#[tokio::test]
async fn a_lost_single_shard_commit_has_an_unknown_outcome() {
    let cluster = Cluster::start("lost-commit", 1, &[]);
    let mut c = connect(cluster.port).await;
    let mut shard = connect(cluster.shard_port).await;
    run(&mut c, &["CREATE DATABASE d", "CREATE TABLE d.t (id INT)"]).await;
    run(&mut c, &["BEGIN", "INSERT INTO d.t VALUES (1)"]).await;
    run(&mut shard, &["FLUSH TABLES WITH READ LOCK"]).await;
    let crash = async {
        let sql = "SELECT 1 FROM information_schema.PROCESSLIST WHERE INFO LIKE 'COMMIT%' AND USER <> 'root'";
        let is_blocked = async || shard.query_first::<u8, _>(sql).await.unwrap().is_some();
        eventually("COMMIT is blocked", is_blocked).await;
        cluster.kill_shard("s1");
    };
    let ((code, text), ()) = tokio::join!(error_of(&mut c, "COMMIT"), crash);
    assert_eq!(code, 1180, "{text}");
    assert!(text.contains("on shard s1 may or may not"), "{text}");
    cluster.stop();
}
