//! Verifying MySQL replicas, and cloning one from another.

use super::installation;
use crate::ha::provisioning::{connect_to, instance};
use crate::ha::verification::differences_are_found_and_rebuilt;
use crate::harness::cluster::Cluster;
use crate::operation::shardctl::ctl_ok;
use mysql_async::prelude::Queryable;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replicas_are_verified_and_cloned_from_each_other() {
    let server = installation().join("root/bin/mysqld");
    let options = [
        "--replicas",
        "2",
        "--server",
        server.to_str().unwrap(),
        "--shard-option",
        "performance-schema=ON",
    ];
    let cluster = Cluster::start("mysql-copies", 1, &options);
    differences_are_found_and_rebuilt(&cluster).await;

    ctl_ok(
        &cluster,
        &["instance", "rebuild", "s1-3", "--force", "--yes"],
    );
    ctl_ok(&cluster, &["instance", "verify", "s1-3"]);
    let status = "SELECT SOURCE FROM performance_schema.clone_status";
    let source: Option<String> = connect_to(&cluster, "s1-3")
        .await
        .query_first(status)
        .await
        .unwrap();
    assert_eq!(
        source.as_deref(),
        instance(&cluster, "s1-2")["address"].as_str()
    );
    cluster.stop();
}
