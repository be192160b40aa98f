//! Real applications, installed from their own migrations with nothing but a rules file.
//!
//! The drivers and rules are in `tests/applications`. They need downloads, so only
//! `make soak PARTS=applications` runs these tests.

use crate::harness::cluster::{Cluster, connect};
use crate::harness::ports::free_port;
use crate::harness::temp_dir::TestDir;
use crate::operation::admin_api::get;
use crate::operation::shardctl::json;
use mysql_async::prelude::Queryable;
use std::process::Command;

const DRIVERS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/applications");
const SHARDS: u16 = 3;

/// Starts a cluster, declares the rules of the application `name`, and runs its driver. `options` are
/// further quickstart arguments.
async fn drive(name: &str, options: &[&str]) -> Cluster {
    let cluster = Cluster::start(name, SHARDS, options);
    let rules = std::fs::read_to_string(format!("{DRIVERS}/{name}/rules.sql")).unwrap();
    let mut c = connect(cluster.port).await;
    let create = format!("CREATE DATABASE {name}");
    c.query_drop(create).await.unwrap();
    c.query_drop(&rules).await.unwrap();
    run_driver(&cluster, name, &[]);
    let words = rules.split_whitespace();
    let tables = Vec::from_iter(words.filter(|w| w.starts_with(&format!("{name}."))));
    assert!(tables.len() >= 3, "{tables:?}");
    for table in tables {
        assert_spread(&cluster, table).await;
    }
    cluster
}

/// Runs a driver with the environment variables `flags` set.
fn run_driver(cluster: &Cluster, name: &str, flags: &[&str]) {
    let installed = std::env::var("SHARDWRIGHT_APPLICATIONS");
    let installed = installed.expect("run make soak PARTS=applications");
    let work = TestDir::new(name);
    let out = Command::new("python3")
        .arg(format!("{DRIVERS}/{name}/driver.py"))
        .envs([("PYTHONPATH", DRIVERS), ("APPLICATIONS", &installed)])
        .envs(flags.iter().map(|flag| (flag, "1")))
        .env("WORK", work.as_os_str())
        .env("PORT", cluster.port.to_string())
        .env("HTTP_PORT", free_port().to_string())
        .output()
        .unwrap();
    let text = String::from_utf8_lossy(&out.stdout);
    let errors = String::from_utf8_lossy(&out.stderr);
    assert!(
        out.status.success() && text.contains("all fine"),
        "{name}:\n{text}\n{errors}"
    );
}

/// Checks on the servers themselves that several of them store rows of `table`, and that no row is on two.
async fn assert_spread(cluster: &Cluster, table: &str) {
    let count = async |port: u16| {
        let mut c = connect(port).await;
        let rows = c.query_first(format!("SELECT COUNT(*) FROM {table}"));
        rows.await.unwrap().unwrap()
    };
    let mut counts: Vec<u64> = Vec::new();
    for shard in 1..=SHARDS {
        let port = std::fs::read_to_string(cluster.dir.join(format!("shards/s{shard}/port")));
        counts.push(count(port.unwrap().trim().parse().unwrap()).await);
    }
    let used = counts.iter().filter(|rows| **rows > 0).count();
    assert!(used > 1, "{table}: {counts:?}");
    let total: u64 = counts.iter().sum();
    assert_eq!(total, count(cluster.port).await, "{table}");
}

async fn runs_without_refusals(name: &str, options: &[&str]) {
    let cluster = drive(name, options).await;
    assert_no_refusals(&cluster);
    cluster.stop();
}

/// Installs an application on one shard to get advice for `tables`, and then in a new cluster with the rules.
async fn runs_with_advised_rules(name: &str, tables: &[&str], options: &[&str]) {
    let create = format!("CREATE DATABASE {name} CHARACTER SET utf8");
    let trial = Cluster::start(&format!("{name}-trial"), 1, &[]);
    connect(trial.port).await.query_drop(&create).await.unwrap();
    run_driver(&trial, name, &["INSTALL_ONLY"]);
    let advice = json(&trial, &["advise", name, "--tables", &tables.join(",")]);
    trial.stop();
    let rules = advice["rules_file"].as_str().unwrap();
    assert!(
        rules.contains("Obstacles: none") && !rules.contains("NOT ENFORCED"),
        "{rules}"
    );
    println!("{rules}");
    let cluster = Cluster::start(name, SHARDS, options);
    let mut c = connect(cluster.port).await;
    c.query_drop(&create).await.unwrap();
    c.query_drop(rules).await.unwrap();
    run_driver(&cluster, name, &[]);
    for table in tables {
        assert_spread(&cluster, &format!("{name}.{table}")).await;
    }
    assert_no_refusals(&cluster);
    cluster.stop();
}

/// An application may hide failed statements from its driver.
fn assert_no_refusals(cluster: &Cluster) {
    let metrics = get(cluster.admin, "/metrics");
    let is_counter = |line: &&str| line.starts_with("shardwright_statements_refused_total");
    // A single server also reports mistakes, such as the duplicate names.
    let counters = metrics.lines().filter(is_counter);
    let counters = Vec::from_iter(counters.filter(|line| !line.contains("mistake")));
    assert!(
        !counters.is_empty() && counters.iter().all(|line| line.ends_with(" 0")),
        "{counters:#?}"
    );
}

#[tokio::test]
async fn gitea_installs_and_works() {
    runs_without_refusals("gitea", &[]).await;
}

#[tokio::test]
async fn mediawiki_installs_and_works() {
    runs_without_refusals("mediawiki", &[]).await;
}

#[tokio::test]
async fn django_auth_installs_and_works() {
    runs_without_refusals("django", &[]).await;
}

#[tokio::test]
async fn django_auth_installs_and_works_on_postgresql() {
    let rules = std::fs::read_to_string(format!("{DRIVERS}/django/rules.sql")).unwrap();
    // Unsharded, and then sharded.
    for rules in ["", &rules] {
        let cluster = Cluster::start("django-postgres", 1, &["--postgres", "2"]);
        let mut c = connect(cluster.port).await;
        for sql in ["CREATE DATABASE django"]
            .into_iter()
            .chain(rules.lines().filter(|line| !line.starts_with("--")))
        {
            c.query_drop(crate::postgres::placed(sql)).await.unwrap();
        }
        run_driver(&cluster, "django", &[]);
        c.query_drop("USE django").await.unwrap();
        crate::postgres::assert_default_is_postgres(&mut c).await;
        cluster.stop();
    }
}

#[tokio::test]
async fn spring_batch_runs_jobs_on_shards_with_replicas() {
    runs_without_refusals("spring_batch", &["--replicas", "1"]).await;
}

const FLOWABLE_HISTORY: [&str; 3] = ["ACT_HI_PROCINST", "ACT_HI_ACTINST", "ACT_HI_VARINST"];

#[tokio::test]
async fn flowable_works_with_advised_rules_on_mariadb() {
    runs_with_advised_rules("flowable", &FLOWABLE_HISTORY, &["--replicas", "1"]).await;
}

#[tokio::test]
async fn flowable_works_with_advised_rules_on_mysql() {
    let mysql = std::env::var("SHARDWRIGHT_MYSQL").expect("run make soak PARTS=applications");
    let server = format!("{mysql}/root/bin/mysqld");
    let options = ["--server", &server, "--replicas", "1"];
    runs_with_advised_rules("flowable", &FLOWABLE_HISTORY, &options).await;
}

#[tokio::test]
async fn keystone_works_with_advised_rules() {
    let tables = ["assignment", "revocation_event"];
    runs_with_advised_rules("keystone", &tables, &["--replicas", "1"]).await;
}

/// These tools also try statements for a single server, and continue when they are refused.
#[tokio::test]
async fn dump_and_archive_tools_copy_rows_with_their_ids() {
    let cluster = drive("tools", &[]).await;
    for table in ["restored.purchase", "loaded.purchase"] {
        assert_spread(&cluster, table).await;
    }
    cluster.stop();
}
