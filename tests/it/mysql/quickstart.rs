//! `quickstart --server` with MySQL.

use crate::harness::binaries::SHARDWRIGHT;
use crate::harness::cluster::{Cluster, connect};
use crate::harness::temp_dir::TestDir;
use crate::operation::shardctl::{ctl_ok, json};
use mysql_async::prelude::Queryable;
use std::path::Path;
use std::process::{Command, Output};

fn quickstart(dir: &Path, args: &[&str]) -> Output {
    let mut command = Command::new(SHARDWRIGHT);
    command
        .args(["quickstart", "--until-stdin-closes", "--dir"])
        .arg(dir);
    command.args(args).output().unwrap()
}

fn assert_refused(dir: &Path, args: &[&str], reason: &str) {
    let output = quickstart(dir, args);
    assert!(!output.status.success(), "{output:?}");
    assert!(
        String::from_utf8_lossy(&output.stderr).contains(reason),
        "{output:?}"
    );
}

async fn assert_has_rows(cluster: &Cluster) {
    let mut conn = connect(cluster.port).await;
    let sql = "SELECT HOUR(CONVERT_TZ(noon, 'UTC', 'Europe/Berlin')) FROM d.t ORDER BY id";
    let hours: Vec<u8> = conn.query(sql).await.unwrap();
    assert_eq!(hours, [13, 14]);
}

#[tokio::test]
async fn cluster_with_replicas_restarts_grows_and_is_restored() {
    let mysqld = format!(
        "{}/root/bin/mysqld",
        std::env::var("SHARDWRIGHT_MYSQL").unwrap()
    );
    let cluster = Cluster::start(
        "mysql-quickstart",
        1,
        &["--server", &mysqld, "--replicas", "1"],
    );
    let sql = "CREATE DATABASE d; CREATE TABLE d.t (id INT PRIMARY KEY, noon DATETIME) SHARD BY HASH (id); \
        INSERT INTO d.t VALUES (1, '2020-01-01 12:00'), (2, '2020-07-01 12:00')";
    connect(cluster.port).await.query_drop(sql).await.unwrap();

    let cluster = cluster.restart(1, &[]);
    let added = quickstart(&cluster.dir, &["--add-shards", "1", "--spread"]);
    assert!(added.status.success(), "{added:?}");
    assert_eq!(
        json(&cluster, &["instance", "list"])
            .as_array()
            .unwrap()
            .len(),
        4
    );
    assert_has_rows(&cluster).await;

    let dir = TestDir::new("mysql-quickstart-backups");
    let location = dir.join("backups").display().to_string();
    ctl_ok(&cluster, &["backup", "create", "--to", &location]);
    let stopped = cluster.end();
    assert_refused(
        &stopped,
        &["--fresh", "--server", "true"],
        "not a MySQL or MariaDB server",
    );
    assert_refused(&stopped, &["--server", "mariadbd"], "has MySQL shards");
    assert_refused(&dir, &["--restore", &location], "name a MySQL server");

    let restored = Cluster::start(
        "mysql-restored",
        1,
        &["--server", &mysqld, "--restore", &location],
    );
    assert_has_rows(&restored).await;
}
