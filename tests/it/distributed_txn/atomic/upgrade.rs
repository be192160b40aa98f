//! A starting proxy upgrades `shardwright_sys` from an earlier version, and its contents remain valid.

use super::testbed::keys;
use super::wait_for;
use crate::harness::cluster::{Cluster, connect};
use crate::harness::configured::servers_of;
use crate::schema_change::stored_objects::run;
use mysql_async::Conn;
use mysql_async::prelude::Queryable;

const GID: &str = "0000000000ff00000001000000000001";

async fn shards(cluster: &Cluster) -> [Conn; 2] {
    let servers = servers_of(cluster, 2);
    [
        connect(servers[0].port).await,
        connect(servers[1].port).await,
    ]
}

/// Returns the columns of all `shardwright_sys` tables and the recorded schema versions.
async fn system_schema(shard: &mut Conn) -> Vec<String> {
    let sql = "SELECT CONCAT_WS(' ', TABLE_NAME, COLUMN_NAME, COLUMN_TYPE, COLUMN_KEY) \
               FROM information_schema.COLUMNS WHERE TABLE_SCHEMA = 'shardwright_sys' \
               UNION SELECT version FROM shardwright_sys.version ORDER BY 1";
    shard.query(sql).await.unwrap()
}

#[tokio::test]
async fn tables_of_the_first_version_are_upgraded_with_a_transaction_in_doubt() {
    let cluster = Cluster::start("upgrade-system", 2, &[]);
    let mut c = connect(cluster.port).await;
    let table = "CREATE TABLE moves (k INT PRIMARY KEY) SHARD BY HASH (k)";
    run(&mut c, &["CREATE DATABASE bank", "USE bank", table]).await;
    let [a, b] = keys(&mut c).await;
    let [mut coordinator, mut second] = shards(&cluster).await;
    let current = system_schema(&mut coordinator).await;
    // Simulate an interrupted upgrade on the second shard: it has some of the later tables.
    for (shard, later) in [
        (
            &mut coordinator,
            "reshard, provisional, imaged, owner, place",
        ),
        (&mut second, "imaged, owner, place"),
    ] {
        let drop = format!("DROP TABLE {later}");
        run(
            shard,
            &[
                "USE shardwright_sys",
                &drop,
                "DELETE FROM version WHERE version > 1",
            ],
        )
        .await;
    }
    let decision = format!("INSERT INTO branch (gid, state) VALUES (X'{GID}', 'committed')");
    run(
        &mut coordinator,
        &[&format!("INSERT INTO bank.moves VALUES ({a})"), &decision],
    )
    .await;
    // No proxy can resolve this branch while its connection is open.
    let xid = txn::Xid {
        gid: GID.parse().unwrap(),
        shard: catalog::ShardId(2),
    };
    let [start, end, prepare] = ["START", "END", "PREPARE"].map(|verb| format!("XA {verb} {xid}"));
    let insert = format!("INSERT INTO bank.moves VALUES ({b})");
    run(&mut second, &[&start, &insert, &end, &prepare]).await;

    let cluster = cluster.restart(2, &[]);
    for shard in &mut shards(&cluster).await {
        wait_for(shard, "SELECT COUNT(*) FROM bank.moves", 1).await;
        assert_eq!(system_schema(shard).await, current);
    }
    let mut c = connect(cluster.port).await;
    let mode = "SET shardwright_transaction_mode = compensating";
    run(&mut c, &[mode, "DELETE FROM bank.moves"]).await;
    assert_eq!(c.affected_rows(), 2);
    cluster.stop();
}
