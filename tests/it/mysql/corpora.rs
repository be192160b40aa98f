//! The SQL corpora in the shape of production: two MySQL shards with a replica each, and default settings.

use crate::distributed_txn::atomic::network::namespace::enter_namespace;
use crate::ha::deployment::Deployment;
use crate::ha::hosts::Host;
use crate::harness::cluster::error_of;
use crate::harness::temp_dir::TestDir;
use crate::query::compare::Pair;
use crate::query::corpus::Corpus;
use crate::query::corpus::checker::assert_none;
use crate::query::staged_subqueries;
use crate::security::{column_grants, passwords};
use mysql_async::Conn;
use mysql_async::prelude::Queryable;
use std::cell::RefCell;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Instant;

/// Runs one corpus in a database of its name, and returns the violations.
async fn compare(name: &str, proxy: &Host, reference: &Host) -> Vec<String> {
    let ours = proxy.connect().await;
    let theirs = reference.connect().await;
    if let Some(staged) = staged_subqueries::CORPORA.iter().find(|c| c.name == name) {
        return staged.compare(&ours, &theirs).await;
    }
    // The server has a database named `mysql`.
    let database = if name == "mysql" { "own" } else { name };
    let pair = Pair::between(ours, theirs, database).await;
    let mut pair = pair.in_any_order().without_repeated_reads();
    pair.file(name).await;
    pair.violations()
}

/// Drops the databases of a corpus, because every schema change takes longer in a large catalog.
async fn drop_databases(name: &str, proxy: &Host) {
    // Its tables are used later, and a server has a database named `mysql`.
    if ["cross_shard", "mysql"].contains(&name) {
        return;
    }
    let mut c = proxy.connect().await;
    let databases: Vec<String> = c.query("SHOW DATABASES").await.unwrap();
    let is_own = |database: &&String| {
        let suffix = database.strip_prefix(name);
        suffix.is_some_and(|suffix| ["", "_false", "_true"].contains(&suffix))
    };
    for database in databases.iter().filter(is_own) {
        // Only an optimization: a corpus may leave objects that prevent it.
        let _ = c.query_drop(format!("DROP DATABASE {database}")).await;
    }
}

/// Loads the one named time zone that the corpora use.
async fn load_time_zone(root: &Path, server: &Host) {
    let out = Command::new(root.join("root/bin/mysql_tzinfo_to_sql"))
        .args(["/usr/share/zoneinfo/Europe/Berlin", "Europe/Berlin"])
        .output();
    let sql = [b"USE mysql;".to_vec(), out.unwrap().stdout].concat();
    let mut c = server.connect().await;
    c.query_drop(sql).await.unwrap();
}

/// Needs the tables of `cross_shard.sql`.
async fn check_tables_that_are_read_twice(ours: &mut Conn, theirs: &mut Conn) {
    // A server that lacks a built-in function treats the name as a stored function.
    let sql = "SELECT a.id FROM u a JOIN u b ON b.id = a.id + 1 WHERE MD5(a.id) > ''";
    let mut errors = Vec::new();
    for c in [&mut *ours, theirs] {
        c.query_drop("USE cross_shard").await.unwrap();
        errors.push(c.query_drop(sql).await.map_err(|e| e.to_string()));
    }
    assert_eq!(errors[0], errors[1]);
    // Parameters keep their values.
    let sql = "SELECT a.id, b.id, ? FROM u a JOIN u b ON b.id = a.id + 1 \
        WHERE a.id > ? AND b.id IN (SELECT id FROM u WHERE id < ?) ORDER BY 1";
    let pairs: Vec<(u32, u32, String)> = ours.exec(sql, ("x", 2, 6)).await.unwrap();
    assert_eq!(pairs, [(3, 4, "x".to_string()), (4, 5, "x".to_string())]);
    let sql = "WITH c AS (SELECT RAND() FROM u) SELECT COUNT(*) FROM c a JOIN c b";
    let (code, text) = error_of(ours, sql).await;
    assert!(code == 1235 && text.contains("used twice"), "{text}");
}

#[tokio::test]
async fn shards_with_replicas_match_a_single_server() {
    if !enter_namespace(module_path!(), "shards_with_replicas_match_a_single_server") {
        return;
    }
    let root = PathBuf::from(std::env::var_os("SHARDWRIGHT_MYSQL").unwrap());
    let zones: &[&str] = &["a", "b"];
    let mut cluster = Deployment::start("mysql-corpora", [zones, zones], Some(&root)).await;
    let dir = TestDir::new("mysql-corpora-reference");
    let reference = Host::with_server(&dir, 30, Some(&root));
    // The replicas receive it from their primaries.
    for server in [&cluster.servers[0], &cluster.servers[2], &reference] {
        load_time_zone(&root, server).await;
    }
    let queue = RefCell::new(Corpus::names());
    let next = || queue.borrow_mut().pop();
    let work = async |proxy: &Host| {
        let mut violations = Vec::new();
        while let Some(name) = next() {
            let started = Instant::now();
            violations.extend(compare(&name, proxy, &reference).await);
            drop_databases(&name, proxy).await;
            println!("{name}: {:.1?}", started.elapsed());
        }
        violations
    };
    let proxies = &cluster.proxies;
    // A schema change mostly waits, so each proxy runs two corpora at a time.
    let found = tokio::join!(
        work(&proxies[0]),
        work(&proxies[0]),
        work(&proxies[1]),
        work(&proxies[1])
    );
    assert_none(&<[_; 4]>::from(found).concat());
    if Corpus::names().contains(&"cross_shard".to_string()) {
        let mut ours = proxies[0].connect().await;
        check_tables_that_are_read_twice(&mut ours, &mut reference.connect().await).await;
    }
    passwords::check_with_mysql(proxies[0].connect().await, reference.connect().await).await;
    column_grants::compare([proxies[1].connect().await, reference.connect().await]).await;
    assert_eq!(cluster.repair().await, 0, "a replica had to be rebuilt");
}
