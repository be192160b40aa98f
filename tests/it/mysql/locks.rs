//! MySQL shards lock what one MySQL server locks.

use super::{MySql, shard};
use crate::cluster::{connect, connect_as};
use crate::configured::{Configured, Server};
use crate::locked_rows::{self, Probe, Site};
use crate::logins::{PASSWORD, users};
use crate::objects::run;
use crate::{job_queue, locked_changes, locked_joins, locked_references};

#[tokio::test]
async fn mysql_shards_lock_the_rows_of_one_server() {
    let dir = crate::folder::Folder::new("mysql-locks");
    let mut servers = Vec::new();
    for _ in 0..3 {
        servers.push(MySql::start(&dir, &[]).await);
    }
    let shards: Vec<Server> = servers[..2].iter().map(shard).collect();
    let proxy = Configured::start("mysql-locks-proxy", &shards, &users());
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
    job_queue::workers_lock_their_rows(&sites).await;
    job_queue::shards_give_what_is_missing(&sites[0]).await;
    job_queue::keys_of_texts_and_dates(&sites[0]).await;
    locked_changes::temporary_tables_wait(&sites).await;
    locked_changes::workers_change_their_jobs(&sites).await;
    let mut both = Probe::of_both(&sites).await;
    locked_rows::gaps_alone(&mut both).await;
    locked_rows::changes_and_copies(&mut both).await;
    locked_joins::cross(&sites).await;
    locked_joins::with_limit(&mut both).await;
    locked_joins::without_limit(&mut both).await;
    locked_joins::by_other_clauses(&mut both).await;
    job_queue::workers_join_their_jobs(&sites).await;
    for site in &sites {
        locked_references::fill(site).await;
    }
    locked_references::exclude_each_other(&sites).await;
    locked_references::rows_with_shared_locks_are_skipped(&sites).await;
}
