//! MySQL shards lock the same rows as a single MySQL server.

use super::{MySql, shard};
use crate::cluster::{connect, connect_as};
use crate::configured::{ProxyProcess, Server};
use crate::locked_rows::{self, Probe, Site};
use crate::logins::{PASSWORD, users};
use crate::objects::run;
use crate::{job_queue, locked_changes, locked_joins, locked_references};

#[tokio::test]
async fn mysql_shards_lock_the_same_rows_as_a_single_server() {
    let dir = crate::folder::TestDir::new("mysql-locks");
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
        locked_rows::fill(&mut site.session().await).await;
    }
    crate::locked_by_id::no_gaps_are_locked(&sites[0]).await;
    job_queue::check_workers(&sites).await;
    job_queue::check_unordered_limit(&sites[0]).await;
    job_queue::check_string_and_date_keys(&sites[0]).await;
    locked_changes::check_temporary_table_waits(&sites).await;
    locked_changes::check_updating_workers(&sites).await;
    let mut both = Probe::of_both(&sites).await;
    locked_rows::check_gap_locks(&mut both).await;
    locked_rows::check_dml_and_gather(&mut both).await;
    locked_joins::reverse_matches(&sites).await;
    locked_joins::with_limit(&mut both).await;
    locked_joins::without_limit(&mut both).await;
    locked_joins::by_other_clauses(&mut both).await;
    job_queue::check_joining_workers(&sites).await;
    for site in &sites {
        locked_references::fill(site).await;
    }
    locked_references::check_lock_conflicts(&sites).await;
    locked_references::rows_with_shared_locks_are_skipped(&sites).await;
}
