//! Rotation of the management account and its password on MySQL.

use crate::distributed_txn::atomic::network::namespace::enter_namespace;
use crate::ha::rotation::rotate_everything;
use std::path::PathBuf;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn secrets_are_rotated_under_load() {
    if enter_namespace(module_path!(), "secrets_are_rotated_under_load") {
        let root = PathBuf::from(std::env::var_os("SHARDWRIGHT_MYSQL").unwrap());
        rotate_everything(Some(&root)).await;
    }
}
