//! MySQL shards lock the same rows as a single MySQL server.

use super::{MySql, shard};
use crate::harness::cluster::{connect, connect_as};
use crate::harness::configured::{ProxyProcess, Server};
use crate::locking::locking_reads;
use crate::locking::locking_reads::{Probe, Site};
use crate::locking::{dml_subqueries, joins, reference_rows, skip_locked};
use crate::schema_change::stored_objects::run;
use crate::security::logins::{PASSWORD, users};

#[tokio::test]
async fn mysql_shards_lock_the_same_rows_as_a_single_server() {
    let dir = crate::harness::temp_dir::TestDir::new("mysql-locks");
    let mut servers = Vec::new();
    for _ in 0..3 {
        servers.push(MySql::start(&dir, &[]).await);
    }
    let shards: Vec<Server> = servers[..2].iter().map(shard).collect();
    let proxy = ProxyProcess::start("mysql-locks-proxy", &shards, &users());
    let create = ["CREATE DATABASE locks"];
    run(&mut connect_as(proxy.port, "sha2", PASSWORD).await, &create).await;
    run(&mut connect(servers[2].port).await, &create).await;
    let places = [
        (proxy.port, ("sha2", PASSWORD)),
        (servers[2].port, ("root", "")),
    ];
    let sites = places.map(|(port, login)| Site {
        port,
        login,
        database: "locks".to_string(),
        is_mysql: true,
    });
    for site in &sites {
        locking_reads::fill(&mut site.session().await).await;
    }
    crate::locking::by_id::no_gaps_are_locked(&sites[0]).await;
    crate::locking::key_order::check(&sites[0]).await;
    crate::locking::view_sources::check_latest_rows(&sites).await;
    skip_locked::check_workers(&sites).await;
    skip_locked::check_unordered_limit(&sites[0]).await;
    skip_locked::check_string_and_date_keys(&sites[0]).await;
    dml_subqueries::check_temporary_table_waits(&sites).await;
    dml_subqueries::check_updating_workers(&sites).await;
    let mut both = Probe::of_both(&sites).await;
    locking_reads::check_gap_locks(&mut both).await;
    locking_reads::check_dml_and_gather(&mut both).await;
    joins::reverse_matches(&sites).await;
    joins::with_limit(&mut both).await;
    joins::without_limit(&mut both).await;
    joins::by_other_clauses(&mut both).await;
    skip_locked::check_joining_workers(&sites).await;
    for site in &sites {
        reference_rows::fill(site).await;
    }
    reference_rows::check_lock_conflicts(&sites).await;
    reference_rows::rows_with_shared_locks_are_skipped(&sites).await;
}
