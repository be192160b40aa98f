//! Writes on copies that read views, have subqueries or run triggers, on MySQL.

use super::{MySql, shard};
use crate::cluster::{connect, connect_as};
use crate::configured::{Configured, Server};
use crate::logins::{PASSWORD, users};
use crate::on_copies::{corpora_agree, rows_behind_views_are_the_newest_and_locked};
use mysql_async::prelude::Queryable;

#[tokio::test]
async fn mysql_agrees_on_views_subqueries_and_triggers() {
    let dir = crate::folder::Folder::new("mysql-on-copies");
    let mut servers = Vec::new();
    for _ in 0..3 {
        servers.push(MySql::start(&dir, &[]).await);
    }
    let shards: Vec<Server> = servers[..2].iter().map(shard).collect();
    let proxy = Configured::start("mysql-on-copies-proxy", &shards, &users());
    let mut c = connect_as(proxy.port, "sha2", PASSWORD).await;
    corpora_agree(&mut c, &mut connect(servers[2].port).await, false).await;
    let mut other = connect_as(proxy.port, "sha2", PASSWORD).await;
    c.query_drop("CREATE DATABASE newest; USE newest")
        .await
        .unwrap();
    other.query_drop("USE newest").await.unwrap();
    rows_behind_views_are_the_newest_and_locked(&mut c, &mut other).await;
}
