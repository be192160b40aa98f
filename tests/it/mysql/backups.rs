//! Backups and restores of MySQL shards.

use super::{MySql, installation, json, shard};
use crate::backups::fixture::{
    Standalone, assert_replay_is_not_annotated, assert_restores, restore,
};
use crate::backups::point_in_time::restore_repeatedly;
use crate::backups::tables::undo_mistakes;
use crate::distributed_txn::atomic::network::namespace::enter_namespace;
use crate::harness::binaries::shardctl;
use crate::harness::cluster::{Cluster, connect};
use crate::harness::ports::free_port;
use crate::harness::temp_dir::TestDir;
use crate::harness::tier::count;
use crate::harness::wait::eventually;
use crate::schema_change::stored_objects::run;
use mysql_async::Row;
use mysql_async::prelude::Queryable;
use std::path::Path;
use std::process::Command;

const OPTIONS: [&str; 5] = [
    "--binlog-rows-query-log-events=ON",
    "--gtid-mode=ON",
    "--enforce-gtid-consistency=ON",
    "--plugin-load-add=mysql_clone.so",
    "--skip-replica-start",
];

async fn two_servers(dir: &Path) -> [MySql; 2] {
    [
        MySql::start(dir, &OPTIONS).await,
        MySql::start(dir, &OPTIONS).await,
    ]
}

/// Stores JSON documents with every type of value, in a database that only this server has.
async fn store_documents(server: &MySql) {
    let mut conn = connect(server.port).await;
    run(
        &mut conn,
        &[
            "SET NAMES utf8mb4",
            "CREATE DATABASE documents",
            "USE documents",
        ],
    )
    .await;
    let setup = json::SETUP
        .trim()
        .lines()
        .filter(|line| !line.contains("VIEW"));
    run(&mut conn, &Vec::from_iter(setup)).await;
    for (id, value) in json::VALUES.iter().enumerate() {
        let whole = format!("INSERT INTO js SELECT {id}, CAST({value} AS JSON), 0 FROM typed");
        let member = format!(
            "INSERT INTO js SELECT 100 + {id}, JSON_OBJECT('p', {value}, '?', 1), 0 FROM typed"
        );
        run(&mut conn, &[&whole, &member]).await;
    }
}

async fn documents(server: &MySql) -> Vec<String> {
    let query = format!("SELECT {} FROM documents.js ORDER BY id", json::SHOWN);
    let shown =
        |row: Row| Vec::from_iter(row.unwrap().iter().map(|value| value.as_sql(false))).join(", ");
    connect(server.port)
        .await
        .query_map(query, shown)
        .await
        .unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn dump_and_binlog_restore_every_kind_of_object() {
    let dir = TestDir::new("mysql-backup");
    let servers = two_servers(&dir).await;
    let source = Standalone::on(&servers.each_ref().map(shard), &[]);
    store_documents(&servers[0]).await;
    let stored = documents(&servers[0]).await;
    let (location, rows) = source.back_up("logical").await;
    let inexact = "UPDATE documents.js SET j = JSON_ARRAY(TIME '-100:00:00.5') WHERE id = 0";
    source.ctl(&["backup", "schedule", "--off", "--yes"]);
    run(&mut connect(servers[0].port).await, &[inexact]).await;
    let elsewhere = format!("{location}-inexact");
    let (code, refusal) = source.try_ctl(&["backup", "create", "--to", &elsewhere]);
    drop((source.proxy, servers));
    let targets = two_servers(&dir).await;
    assert_restores(&location, &targets.each_ref().map(shard), &rows).await;
    assert_eq!(documents(&targets[0]).await, stored);
    assert!(
        code == 1 && refusal.contains("column j of `documents`.`js`"),
        "{refusal}"
    );
    assert_replay_is_not_annotated(targets[0].port).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn clone_is_extracted_and_rolled_forward() {
    let dir = TestDir::new("mysql-clone-backup");
    let servers = two_servers(&dir).await;
    let script = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/deploy/backup/stream-server.sh"
    );
    let command = format!(
        "PATH={}/root/bin:$PATH TMPDIR={} {script} --no-defaults --user=root --host=$HOST --port=$PORT",
        installation().display(),
        dir.display()
    );
    let source = Standalone::on(
        &servers.each_ref().map(shard),
        &[("SHARDWRIGHT_BACKUP__PHYSICAL_COMMAND", &command)],
    );
    let (location, rows) = source.back_up("physical").await;
    let name = source.ctl(&["backup", "show"])["name"]
        .as_str()
        .unwrap()
        .to_string();
    drop((source.proxy, servers));
    let targets = ["s1", "s2"].map(|shard| {
        let data = dir.join(shard);
        let shardctl = shardctl().display().to_string();
        let at = data.display();
        let extract = format!(
            "mkdir {at} && {shardctl} backup extract {name} {shard} --from {location} \
             | tar -x -C {at}"
        );
        assert!(
            Command::new("sh")
                .args(["-c", &extract])
                .status()
                .unwrap()
                .success()
        );
        MySql::run(data, free_port(), &OPTIONS)
    });
    assert_restores(&location, &targets.each_ref().map(shard), &rows).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restores_hold_the_transfers_of_their_point() {
    if enter_namespace(module_path!(), "restores_hold_the_transfers_of_their_point") {
        restore_repeatedly(count("SHARDWRIGHT_RESTORES", 1, 10), Some(&installation())).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tables_that_are_swapped_and_swapped_back_keep_their_rows() {
    let dir = TestDir::new("mysql-swapped");
    let [server, target] = two_servers(&dir).await;
    let source = Standalone::on(&[shard(&server)], &[]);
    let mut c = source.connect().await;
    let setup = [
        "CREATE DATABASE d",
        "USE d",
        "CREATE TABLE a (id INT PRIMARY KEY)",
        "CREATE TABLE b LIKE a",
        "INSERT INTO a VALUES (1)",
    ];
    run(&mut c, &setup).await;
    // They occupy all readers, and one of them until after `a` and `b` are read.
    for (table, megabytes) in [3, 3, 3, 15].into_iter().enumerate() {
        run(
            &mut c,
            &[&format!("CREATE TABLE keyless{table} (v LONGTEXT)")],
        )
        .await;
        let row = format!("INSERT INTO keyless{table} VALUES (REPEAT('x', 1 << 20))");
        run(&mut c, &vec![row.as_str(); megabytes]).await;
    }
    let location = source.dir.join("backups").display().to_string();
    source.ctl(&[
        "backup",
        "create",
        "--to",
        &location,
        "--max-rate",
        "2",
        "--no-wait",
    ]);
    let job = || source.ctl(&["job", "list"])[0].clone();
    let mut direct = connect(server.port).await;
    let swap = ["USE d", "RENAME TABLE a TO t, b TO a, t TO b"];
    for megabytes in [1, 18] {
        eventually("the backup advances or fails", async || {
            let job = job();
            job["bytes"][0].as_u64() >= Some(megabytes << 20)
                || job["last_error"] != ""
                || job["state"] != "running"
        })
        .await;
        run(&mut direct, &swap).await;
    }
    eventually("the backup completes", async || {
        job()["state"] == "completed"
    })
    .await;
    let (code, text) = restore(&location, &[target.port], &[]);
    assert_eq!(code, 0, "{text}");
    let mut restored = connect(target.port).await;
    assert_eq!(
        restored.query_first("SELECT id FROM d.a").await.unwrap(),
        Some(1)
    );
}

/// The server resolves the cycle between a backup's two locks and waiting DDL by aborting the DDL.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn schema_changes_wait_for_the_locks_of_a_backup() {
    const WAITING: &str =
        "SELECT 1 FROM information_schema.PROCESSLIST WHERE STATE = 'Waiting for backup lock'";
    let dir = TestDir::new("mysql-backup-locks");
    let servers = two_servers(&dir).await;
    let source = Standalone::on(&servers.each_ref().map(shard), &[]);
    let mut client = source.connect().await;
    let mut backup = connect(servers[0].port).await;
    run(&mut backup, &["SET lock_wait_timeout = 1"]).await;
    for sql in [
        "CREATE DATABASE d",
        "CREATE TABLE d.t (id INT PRIMARY KEY) SHARD BY HASH (id)",
        "ALTER TABLE d.t ADD COLUMN n INT",
        "RENAME TABLE d.t TO d.u",
        "DROP TABLE d.u",
        "DROP DATABASE d",
    ] {
        run(&mut backup, &["LOCK INSTANCE FOR BACKUP"]).await;
        let take_snapshot = async {
            eventually("the DDL waits", async || {
                let waiting: Option<u8> = backup.query_first(WAITING).await.unwrap();
                waiting.is_some()
            })
            .await;
            // Table locks of the DDL may make it time out.
            let _ = backup.query_drop("FLUSH TABLES WITH READ LOCK").await;
            run(&mut backup, &["UNLOCK TABLES", "UNLOCK INSTANCE"]).await;
        };
        let (changed, ()) = tokio::join!(client.query_drop(sql), take_snapshot);
        changed.unwrap_or_else(|error| panic!("{sql}: {error}"));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_delete_and_a_drop_are_undone_in_the_running_cluster() {
    let dir = TestDir::new("mysql-table-restore-scratch");
    let scratch = MySql::start(&dir, &OPTIONS).await;
    let mysqld = installation().join("root/bin/mysqld").display().to_string();
    let cluster = Cluster::start(
        "mysql-table-restore",
        2,
        &["--server", &mysqld, "--replicas", "1"],
    );
    undo_mistakes(&cluster, scratch.port).await;
    cluster.stop();
}
