//! Transactions on MySQL shards are isolated as on a single MySQL server.

use super::{MySql, shard};
use crate::distributed_txn::{anomalies, reads_after_locks};
use crate::harness::cluster::connect_as;
use crate::harness::configured::ProxyProcess;
use crate::harness::temp_dir::TestDir;
use crate::locking::locking_reads::Site;
use crate::schema_change::stored_objects::run;
use crate::security::logins::{PASSWORD, users};

async fn site(port: u16, user: &'static str, password: &'static str) -> Site {
    let database = format!("of_{user}");
    let mut c = connect_as(port, user, password).await;
    run(&mut c, &[&format!("CREATE DATABASE {database}")]).await;
    Site {
        port,
        login: (user, password),
        database,
        is_mysql: true,
    }
}

#[tokio::test]
async fn locks_and_snapshots_protect_what_they_do_on_a_single_server() {
    let dir = TestDir::new("mysql-isolation");
    let servers = [MySql::start(&dir, &[]).await, MySql::start(&dir, &[]).await];
    let proxy = ProxyProcess::start(
        "mysql-isolation-proxy",
        &servers.each_ref().map(shard),
        &users(),
    );
    let sites = [
        site(proxy.port, "sha2", PASSWORD).await,
        site(servers[0].port, "root", "").await,
    ];
    reads_after_locks::check_payments(&sites[0]).await;
    reads_after_locks::check_snapshot_starts(&sites).await;
    anomalies::check_manual(&sites, &[]).await;
}
