//! MySQL shards with `lower_case_table_names=1`.

use super::{MySql, shard};
use crate::harness::cluster::{Cluster, connect, connect_as};
use crate::harness::configured::ProxyProcess;
use crate::operation::shardctl::refused;
use crate::query::compare::Pair;
use crate::query::corpus::Corpus;
use crate::query::name_case::{
    check_case_folding, privileges_ignore_case, refusals_ignore_case, respelled,
};
use crate::security::logins::{PASSWORD, users};

#[tokio::test]
async fn table_names_are_case_insensitive_on_mysql() {
    let dir = crate::harness::temp_dir::TestDir::new("mysql-name-case");
    let mut servers = Vec::new();
    for _ in 0..3 {
        servers.push(MySql::start(&dir, &["--lower-case-table-names=1"]).await);
    }
    check_case_folding(&mut connect(servers[2].port).await).await;
    let shards = [&servers[0], &servers[1]].map(shard);
    let proxy = ProxyProcess::start("mysql-name-case-proxy", &shards, &users());
    let ours = || connect_as(proxy.port, "sha2", PASSWORD);
    let own = respelled(Corpus::file("mysql"));
    for (name, corpus, at_least) in [("Shop", Corpus::file("name_case"), 300), ("Own", own, 50)] {
        let pair = Pair::between(ours().await, connect(servers[2].port).await, name).await;
        let mut pair = pair.in_any_order();
        pair.run(&corpus).await;
        pair.check(at_least);
    }
    let mut root = ours().await;
    privileges_ignore_case(&mut root, proxy.port).await;
    refusals_ignore_case(&mut root).await;
}

#[tokio::test]
async fn external_server_must_match_the_shards_lower_case_table_names() {
    let dir = crate::harness::temp_dir::TestDir::new("mysql-name-case-external");
    let external = MySql::start(&dir, &["--lower-case-table-names=1"]).await;
    let cluster = Cluster::start("name-case-external", 1, &[]);
    let port = external.port.to_string();
    let add = ["shard", "add", "old", "127.0.0.1", "--port", &port];
    let add = [&add[..], &["--external", "--yes"]].concat();
    refused(&cluster, &add, "lower_case_table_names is 1");
    cluster.stop();
}
