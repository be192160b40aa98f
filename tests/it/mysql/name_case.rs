//! MySQL shards with lower_case_table_names=1.

use super::{MySql, shard};
use crate::cluster::{Cluster, connect, connect_as};
use crate::compare::Pair;
use crate::configured::Configured;
use crate::logins::{PASSWORD, users};
use crate::name_case::{
    CORPUS, letters_are_folded_as_by, no_spelling_gets_around_guards,
    no_spelling_gets_around_rights, respelled,
};
use crate::shardctl::refused;

#[tokio::test]
async fn every_spelling_is_the_same_table_on_mysql() {
    let dir = crate::folder::Folder::new("mysql-name-case");
    let mut servers = Vec::new();
    for _ in 0..3 {
        servers.push(MySql::start(&dir, &["--lower-case-table-names=1"]).await);
    }
    letters_are_folded_as_by(&mut connect(servers[2].port).await).await;
    let shards = [&servers[0], &servers[1]].map(shard);
    let proxy = Configured::start("mysql-name-case-proxy", &shards, &users());
    let ours = || connect_as(proxy.port, "sha2", PASSWORD);
    let own = respelled(include_str!("../../compare/mysql.sql"));
    for (name, corpus, at_least) in [("Shop", CORPUS, 300), ("Own", &own, 50)] {
        let pair = Pair::between(ours().await, connect(servers[2].port).await, name).await;
        let mut pair = pair.in_any_order();
        pair.corpus(corpus).await;
        pair.check(at_least);
    }
    let mut root = ours().await;
    no_spelling_gets_around_rights(&mut root, proxy.port).await;
    no_spelling_gets_around_guards(&mut root).await;
}

#[tokio::test]
async fn a_mysql_guest_must_keep_names_as_the_shards_do() {
    let dir = crate::folder::Folder::new("mysql-name-case-guest");
    let guest = MySql::start(&dir, &["--lower-case-table-names=1"]).await;
    let cluster = Cluster::start("name-case-guest", 1, &[]);
    let port = guest.port.to_string();
    let add = ["shard", "add", "old", "127.0.0.1", "--port", &port];
    let add = [&add[..], &["--guest", "--yes"]].concat();
    refused(&cluster, &add, "lower_case_table_names is 1");
    cluster.stop();
}
