//! DDL on tables with global indexes, on MySQL.

use super::{MySql, shard};
use crate::harness::cluster::{connect_as, error_of};
use crate::harness::configured::{ProxyProcess, Server};
use crate::harness::temp_dir::TestDir;
use crate::harness::wait::eventually;
use crate::schema_change::global_indexes::{MEMBERS, assert_taken, indexes};
use crate::schema_change::stored_objects::run;
use crate::security::logins::{PASSWORD, users};
use mysql_async::prelude::Queryable;

#[tokio::test]
async fn global_indexes_follow_ddl_on_mysql() {
    let dir = TestDir::new("mysql-index-ddl");
    let servers = [MySql::start(&dir, &[]).await, MySql::start(&dir, &[]).await];
    let shards: Vec<Server> = servers.iter().map(shard).collect();
    let proxy = ProxyProcess::start("mysql-index-ddl-proxy", &shards, &users());
    let mut c = connect_as(proxy.port, "sha2", PASSWORD).await;
    run(&mut c, &["CREATE DATABASE d", "USE d"]).await;
    run(&mut c, &MEMBERS).await;
    let changes = [
        "ALTER TABLE m ADD UNIQUE (email)",
        "ALTER TABLE m MODIFY email VARCHAR(150)",
        "ALTER TABLE m ADD at TIMESTAMP(3) NULL, ADD kind ENUM('a', 'b'), ADD UNIQUE u (at, kind)",
    ];
    run(&mut c, &changes).await;
    let all = ["m.email(email) public", "m.u(at, kind) public"];
    assert_eq!(indexes(&mut c, "d").await, all);
    assert_taken(&mut c, "INSERT INTO m (id, email) VALUES (?, 'A')").await;
    let tables: Vec<String> = c.query("SHOW TABLES").await.unwrap();
    assert_eq!(tables, ["m"]);
    let on_expression = "ALTER TABLE m ADD UNIQUE ((n + 1))";
    assert_eq!(error_of(&mut c, on_expression).await.0, 1235);

    // Each shard is left with one row, so neither has a duplicate of its own.
    run(&mut c, &["TRUNCATE m"]).await;
    for (server, id) in servers.iter().zip(1..) {
        let mut direct = crate::harness::cluster::connect(server.port).await;
        let insert = format!("INSERT INTO d.m (id, n) VALUES ({id}, 7)");
        run(&mut direct, &[&insert]).await;
    }
    let (code, text) = error_of(&mut c, "CREATE UNIQUE INDEX number ON m (n)").await;
    assert!(code == 1062 && text.ends_with("key 'm.number'"), "{text}");
    eventually("the indexes are rebuilt", async || {
        indexes(&mut c, "d").await == all
    })
    .await;
}
