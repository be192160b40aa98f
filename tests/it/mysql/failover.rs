//! Automatic failover of MySQL shards, whose replicas are provisioned with CLONE.

use crate::distributed_txn::atomic::network::namespace::enter_namespace;
use crate::ha::failover::fail_over_repeatedly;
use crate::harness::tier::count;
use std::path::PathBuf;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn writes_resume_after_each_fault() {
    if enter_namespace(module_path!(), "writes_resume_after_each_fault") {
        let root = PathBuf::from(std::env::var_os("SHARDWRIGHT_MYSQL").unwrap());
        fail_over_repeatedly(count("SHARDWRIGHT_FAILOVERS", 1, 4), Some(&root)).await;
    }
}

#[tokio::test]
async fn clone_and_replica_verify_the_primary() {
    if enter_namespace(module_path!(), "clone_and_replica_verify_the_primary") {
        let root = PathBuf::from(std::env::var_os("SHARDWRIGHT_MYSQL").unwrap());
        crate::ha::replication_tls::check_verification(Some(&root)).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn totals_resume_beside_a_frozen_proxy() {
    if enter_namespace(module_path!(), "totals_resume_beside_a_frozen_proxy") {
        let root = PathBuf::from(std::env::var_os("SHARDWRIGHT_MYSQL").unwrap());
        crate::ha::frozen_proxy::freeze_proxy(Some(&root)).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn work_continues_on_overloaded_machines() {
    if enter_namespace(module_path!(), "work_continues_on_overloaded_machines") {
        let root = PathBuf::from(std::env::var_os("SHARDWRIGHT_MYSQL").unwrap());
        crate::ha::overload::overload_machines(Some(&root)).await;
    }
}

#[tokio::test]
async fn idle_primary_gets_few_statements() {
    if enter_namespace(module_path!(), "idle_primary_gets_few_statements") {
        let root = PathBuf::from(std::env::var_os("SHARDWRIGHT_MYSQL").unwrap());
        crate::ha::background_load::measure_idle_load(Some(&root)).await;
    }
}
