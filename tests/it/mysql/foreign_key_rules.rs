//! Declarations for foreign keys on MySQL, which names, indexes and lists keys differently from MariaDB.

use super::{MySql, shard};
use crate::harness::cluster::{connect, connect_as};
use crate::harness::configured::{ProxyProcess, Server};
use crate::harness::temp_dir::TestDir;
use crate::schema_change::foreign_key_rules::{
    check_colocated, check_forward_references, check_not_enforced,
};
use crate::security::logins::{PASSWORD, users};
use mysql_async::prelude::Queryable;

#[tokio::test]
async fn mysql_foreign_keys_follow_their_declarations() {
    let dir = TestDir::new("mysql-foreign-keys");
    let mut servers = Vec::new();
    for _ in 0..3 {
        servers.push(MySql::start(&dir, &[]).await);
    }
    let shards: Vec<Server> = servers[..2].iter().map(shard).collect();
    let proxy = ProxyProcess::start("mysql-foreign-keys-proxy", &shards, &users());
    let mut ours = connect_as(proxy.port, "sha2", PASSWORD).await;
    let mut theirs = connect(servers[2].port).await;
    let enter = |db: &str| format!("CREATE DATABASE {db}; USE {db}");
    ours.query_drop(enter("a")).await.unwrap();
    check_colocated(&mut ours).await;
    ours.query_drop(enter("b")).await.unwrap();
    check_forward_references(&mut ours, "b").await;
    ours.query_drop(enter("c")).await.unwrap();
    theirs.query_drop(enter("c")).await.unwrap();
    check_not_enforced(&mut ours, &mut theirs, "c").await;
}
