//! A newly added shard receives the databases, tables and routines that every shard must have.

use crate::harness::cluster::{Cluster, connect};
use crate::schema_change::stored_objects::run;
use mysql_async::prelude::Queryable;

#[tokio::test]
async fn new_shard_receives_the_shared_schema() {
    let cluster = Cluster::start("joins", 1, &[]);
    let mut c = connect(cluster.port).await;
    run(&mut c, &[
        "CREATE DATABASE joins",
        "USE joins",
        "CREATE TABLE users (id INT PRIMARY KEY, v INT) SHARD BY HASH (id)",
        "CREATE TABLE a_orders (id INT, u INT, PRIMARY KEY (u, id), FOREIGN KEY (u) REFERENCES users (id)) \
         SHARD BY HASH (u)",
        "CREATE TABLE lone (id INT PRIMARY KEY)",
        "CREATE PROCEDURE next_of(INOUT x INT) SET x = x + 1",
        "CREATE FUNCTION f(x INT) RETURNS INT DETERMINISTIC BEGIN CALL next_of(x); RETURN x; END",
    ])
    .await;
    let server = Cluster::start("joining", 1, &[]);
    let port = server.shard_port.to_string();
    let add = [
        "shard",
        "add",
        "s2",
        "127.0.0.1",
        "--port",
        &port,
        "--force",
    ];
    crate::operation::shardctl::ctl_ok(&cluster, &add);
    run(
        &mut c,
        &[
            "ALTER TABLE users ADD w INT",
            "ALTER TABLE a_orders ADD w INT",
            "CREATE TABLE new (id INT PRIMARY KEY, v INT) SHARD BY HASH (id)",
            "INSERT INTO new VALUES (1, 1), (2, 2), (3, 3), (4, 4), (5, 5), (6, 6)",
            "INSERT INTO users VALUES (1, 1, 1), (2, 2, 2)",
        ],
    )
    .await;
    for id in 1..7 {
        let sql = format!("SELECT f(v) FROM new WHERE id = {id}");
        assert_eq!(c.query_first::<u8, _>(sql).await.unwrap(), Some(id + 1));
    }
    let mut shard = connect(server.shard_port).await;
    let tables: Vec<String> = shard.query("SHOW TABLES FROM joins").await.unwrap();
    assert_eq!(tables, ["a_orders", "new", "users"]);
    run(
        &mut c,
        &[
            "DROP TABLE a_orders",
            "DROP TABLE users",
            "DROP DATABASE joins",
        ],
    )
    .await;
    cluster.stop();
    server.stop();
}
