//! `reshard start --key` moves the rows of one sharding key value, in all tables of the table group, to a
//! dedicated shard.

use super::{counts, finish, run, start};
use crate::harness::cluster::{Cluster, connect};
use crate::operation::shardctl::refused;
use mysql_async::Conn;
use mysql_async::prelude::Queryable;

async fn shard_of(c: &mut Conn, table: &str, id: u32) -> String {
    let sql = format!("EXPLAIN SHARD SELECT * FROM {table} WHERE customer = {id}");
    let lines: Vec<(String, String)> = c.query(sql).await.unwrap();
    let shards = lines.into_iter().find(|(name, _)| name == "shards");
    shards.unwrap().1
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_customer_moves_to_a_dedicated_shard() {
    let cluster = Cluster::start("reshard-key", 3, &[]);
    cluster.set("row_move_rows_max", "0");
    let mut c = connect(cluster.port).await;
    let ids: Vec<String> = (1..=200).map(|n| format!("({n}, {n})")).collect();
    let ids = ids.join(", ");
    run(
        &mut c,
        &[
            "CREATE DATABASE shop",
            "USE shop",
            "CREATE TABLE orders (customer INT, id INT, PRIMARY KEY (customer, id)) \
             SHARD BY HASH (customer) ON (s1, s2)",
            "CREATE TABLE item (customer INT, id INT, PRIMARY KEY (customer, id)) \
             SHARD BY HASH (customer) ON (s1, s2)",
            "CREATE TABLE tenant (customer INT PRIMARY KEY, v INT) SHARD BY RANGE (customer) \
             (PARTITION low VALUES LESS THAN (100) ON s1, PARTITION high VALUES LESS THAN MAXVALUE ON s2)",
            "CREATE TABLE note (customer VARCHAR(20), v INT, PRIMARY KEY (customer, v)) \
             SHARD BY HASH (customer) ON (s1, s2)",
            &format!("INSERT INTO orders VALUES {ids}"),
            &format!("INSERT INTO item VALUES {ids}"),
            &format!("INSERT INTO tenant VALUES {ids}"),
            "INSERT INTO note VALUES ('acme', 1), ('acme', 2), ('other', 3)",
        ],
    )
    .await;
    let key = |table, key, shard| ["reshard", "start", "--key", table, key, shard];
    refused(&cluster, &key("shop.orders", "7, 8", "s3"), "7, 8");
    refused(&cluster, &key("shop.orders", "7", "s9"), "s9");
    refused(&cluster, &key("shop.nothing", "7", "s3"), "no table");
    let original_shard = shard_of(&mut c, "orders", 7).await;
    refused(
        &cluster,
        &key("shop.orders", "7", &original_shard),
        "nothing to move",
    );

    start(&cluster, &["--key", "shop.orders", "42", "s3"]);
    for table in ["shop.orders", "shop.item"] {
        assert_eq!(counts(&cluster, 3, table).await[2], 1, "{table}");
        assert_eq!(shard_of(&mut c, table, 42).await, "s3");
    }
    assert_eq!(shard_of(&mut c, "orders", 7).await, original_shard);
    finish(&cluster);

    start(&cluster, &["--key", "shop.tenant", "42", "s3"]);
    assert_eq!(counts(&cluster, 3, "shop.tenant").await, [98, 101, 1]);
    finish(&cluster);
    start(&cluster, &["--key", "shop.note", "acme", "s3"]);
    assert_eq!(counts(&cluster, 3, "shop.note").await[2], 2);
    finish(&cluster);
    for table in ["orders", "item", "tenant"] {
        let sql = format!("SELECT COUNT(*) FROM {table} WHERE customer BETWEEN 1 AND 200");
        assert_eq!(c.query_first(sql).await.unwrap(), Some(200), "{table}");
    }
    cluster.stop();
}
