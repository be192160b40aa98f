//! Automatic failover of MySQL shards, whose replicas are provisioned with CLONE.

use crate::distributed_txn::atomic::network::namespace::enter_namespace;
use crate::ha::deployment::Deployment;
use crate::ha::failover::fail_over_repeatedly;
use crate::ha::switchover::DROPPED_ROUTINE;
use crate::harness::tier::count;
use crate::schema_change::stored_objects::run;
use std::path::PathBuf;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn writes_resume_after_each_fault() {
    if enter_namespace(module_path!(), "writes_resume_after_each_fault") {
        let root = PathBuf::from(std::env::var_os("SHARDWRIGHT_MYSQL").unwrap());
        fail_over_repeatedly(count("SHARDWRIGHT_FAILOVERS", 1, 4), Some(&root)).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn definer_updates_do_not_stop_replication() {
    if !enter_namespace(module_path!(), "definer_updates_do_not_stop_replication") {
        return;
    }
    let root = PathBuf::from(std::env::var_os("SHARDWRIGHT_MYSQL").unwrap());
    let cluster = Deployment::start("definers", [&["a"; 2], &["a"]], Some(&root)).await;
    let mut c = cluster.proxies[0].connect().await;
    run(&mut c, &DROPPED_ROUTINE).await;
    // Each switchover needs a replica that has applied everything.
    for _ in 0..2 {
        cluster.ctl(&["shard", "switchover", "s1"]).await;
        run(&mut c, &["CREATE USER passing", "DROP USER passing"]).await;
    }
}
