//! A database's stored objects and users move between plain MySQL servers and MySQL shards with replicas.

use super::MySql;
use crate::harness::cluster::Cluster;
use crate::harness::temp_dir::TestDir;
use crate::reshard::stored_objects::move_in_and_leave;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stored_objects_follow_their_database_in_and_out() {
    let dir = TestDir::new("mysql-objects");
    let with_gtids = ["--gtid-mode=ON", "--enforce-gtid-consistency=ON"];
    let source = MySql::start(&dir, &with_gtids).await;
    let target = MySql::start(&dir, &with_gtids).await;
    let mysqld = format!(
        "{}/root/bin/mysqld",
        std::env::var("SHARDWRIGHT_MYSQL").unwrap()
    );
    let cluster = Cluster::start(
        "mysql-objects-cluster",
        2,
        &["--server", &mysqld, "--replicas", "1", "--meta", "1"],
    );
    let second = cluster.join("mysql-objects-proxy", &[]);
    move_in_and_leave(&cluster, source.port, target.port).await;
    second.stop();
    cluster.stop();
}
