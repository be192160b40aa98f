//! Migrations on MySQL, through two proxies.

use crate::distributed_txn::atomic::network::namespace::enter_namespace;
use crate::ha::deployment::Deployment;
use crate::schema_change::migrations::{LONG_PAUSE, check_migrations};
use std::path::PathBuf;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn migrations_leave_correct_results() {
    if !enter_namespace(module_path!(), "migrations_leave_correct_results") {
        return;
    }
    let root = PathBuf::from(std::env::var_os("SHARDWRIGHT_MYSQL").unwrap());
    let cluster = Deployment::start("migrations", [&["a"]; 2], Some(&root)).await;
    cluster
        .ctl(&["settings", "set", LONG_PAUSE[0], LONG_PAUSE[1]])
        .await;
    check_migrations(async |proxy: usize| cluster.proxies[proxy].connect().await).await;
}
