//! Transactions that wait for each other through the metadata locks of a schema change.

use super::stored_objects::run;
use crate::harness::cluster::{Cluster, connect};
use crate::harness::wait::{IN_TABLE_LOCK_WAIT, ShardMonitor, eventually, within_deadline};
use mysql_async::Error;
use mysql_async::prelude::Queryable;

#[tokio::test]
async fn alter_that_waits_on_two_shards_does_not_block_its_table_forever() {
    let cluster = Cluster::start("ddl-deadlock", 3, &[]);
    let table = "CREATE TABLE d.t (k INT PRIMARY KEY) SHARD BY LIST (k) (PARTITION a VALUES IN (1) ON s1, \
                 PARTITION b VALUES IN (2) ON s2, PARTITION c VALUES IN (3) ON s3)";
    let read = |k| format!("SELECT * FROM d.t WHERE k = {k}");
    let connect = async || connect(cluster.port).await;
    let (mut first, mut a, mut b, mut ddl) =
        tokio::join!(connect(), connect(), connect(), connect());
    run(&mut first, &["CREATE DATABASE d", table, "BEGIN", &read(1)]).await;
    let altering = tokio::spawn(async move { ddl.query_drop("ALTER TABLE d.t ADD v INT").await });
    let mut monitor = ShardMonitor::new(&cluster, "d").await;
    let is_waiting = format!("{IN_TABLE_LOCK_WAIT} AND INFO LIKE 'ALTER%'");
    let mut waits_on = async |shards: &[usize]| {
        let waiting = monitor.statements(&is_waiting).await;
        waiting.iter().map(|(shard, _)| shard).eq(shards)
    };
    eventually("the ALTER waits on s1", async || waits_on(&[0]).await).await;
    run(&mut a, &["BEGIN", &read(2)]).await;
    run(&mut b, &["BEGIN", &read(3)]).await;
    run(&mut first, &["COMMIT"]).await;
    eventually("the ALTER waits on s2 and s3", async || {
        waits_on(&[1, 2]).await
    })
    .await;

    let finish = async |c: &mut mysql_async::Conn, k| match c.query_drop(read(k)).await {
        Err(Error::Server(e)) => Some(e.code),
        result => result
            .and(c.query_drop("COMMIT").await)
            .map(|()| None)
            .unwrap(),
    };
    let both = async { tokio::join!(finish(&mut a, 3), finish(&mut b, 2)) };
    let (of_a, of_b) = within_deadline("a transaction", both).await;
    assert_eq!(of_a.xor(of_b), Some(1213));
    altering.await.unwrap().unwrap();
    cluster.stop();
}
