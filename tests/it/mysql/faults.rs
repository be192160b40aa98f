//! Self-healing of MySQL shards.

use crate::distributed_txn::atomic::network::namespace::enter_namespace;
use std::path::PathBuf;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn random_faults_need_no_operator() {
    if enter_namespace(module_path!(), "random_faults_need_no_operator") {
        let root = PathBuf::from(std::env::var_os("SHARDWRIGHT_MYSQL").unwrap());
        crate::ha::faults::survive_random_faults(Some(&root)).await;
    }
}
