//! Transactions that wait for each other through the metadata locks of a schema change.

use super::stored_objects::run;
use crate::harness::cluster::{Cluster, connect};
use crate::harness::wait::{IN_TABLE_LOCK_WAIT, until_statements, within_deadline};
use mysql_async::prelude::Queryable;

#[tokio::test]
async fn alter_that_waits_for_two_shards_causes_no_deadlock() {
    let cluster = Cluster::start("ddl-deadlock", 3, &[]);
    let table = "CREATE TABLE d.t (k INT PRIMARY KEY) SHARD BY LIST (k) (PARTITION a VALUES IN (1) ON s1, \
                 PARTITION b VALUES IN (2) ON s2, PARTITION c VALUES IN (3) ON s3)";
    let read = |k| format!("SELECT * FROM d.t WHERE k = {k}");
    let connect = async || connect(cluster.port).await;
    let (mut first, mut a, mut b, mut ddl) =
        tokio::join!(connect(), connect(), connect(), connect());
    run(&mut first, &["CREATE DATABASE d", table, "BEGIN", &read(1)]).await;
    let altering = tokio::spawn(async move { ddl.query_drop("ALTER TABLE d.t ADD v INT").await });
    until_statements(&cluster, "d", IN_TABLE_LOCK_WAIT, 1).await;
    run(&mut a, &["BEGIN", &read(2)]).await;
    run(&mut b, &["BEGIN", &read(3)]).await;
    run(&mut first, &["COMMIT"]).await;
    // If the ALTER were queued on s2 and s3, each transaction would now wait for the other.
    let finish = async |c: &mut mysql_async::Conn, k| run(c, &[&read(k), "COMMIT"]).await;
    let both = async { tokio::join!(finish(&mut a, 3), finish(&mut b, 2)) };
    within_deadline("a transaction", both).await;
    altering.await.unwrap().unwrap();
    cluster.stop();
}
