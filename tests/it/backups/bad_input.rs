//! Damaged repositories, wrong requests, interruptions, gaps and retention.

use super::fixture::{archived_now, restore};
use crate::harness::bare_server::BareServer;
use crate::harness::cluster::{Cluster, connect};
use crate::harness::temp_dir::secret_file;
use crate::harness::wait::eventually;
use crate::operation::shardctl::{ctl_ok, json, refused};
use crate::schema_change::stored_objects::run;
use mysql_async::Conn;
use mysql_async::prelude::Queryable;
use std::path::{Path, PathBuf};

async fn cluster_with_table(name: &str) -> (Cluster, Conn, String) {
    let cluster = Cluster::start(name, 1, &[]);
    let mut c = connect(cluster.port).await;
    let table = "CREATE TABLE d.t (v INT PRIMARY KEY, pad MEDIUMTEXT)";
    run(
        &mut c,
        &[
            "CREATE DATABASE d",
            table,
            "INSERT INTO d.t VALUES (1, REPEAT('x', 200000))",
        ],
    )
    .await;
    let location = cluster.dir.join("backups").display().to_string();
    (cluster, c, location)
}

fn entries(dir: impl AsRef<Path>) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(dir).into_iter().flatten().flatten();
    let mut paths = Vec::from_iter(entries.map(|entry| entry.path()));
    paths.sort();
    paths
}

fn names(cluster: &Cluster) -> Vec<String> {
    let backups = json(cluster, &["backup", "list"])["backups"]
        .as_array()
        .cloned()
        .unwrap();
    Vec::from_iter(
        backups
            .iter()
            .map(|backup| backup["name"].as_str().unwrap().to_string()),
    )
}

async fn refuses_statement_logging(cluster: &Cluster) {
    run(
        &mut connect(cluster.shard_port).await,
        &["SET GLOBAL binlog_format = MIXED"],
    )
    .await;
    refused(cluster, &["backup", "create"], "set binlog_format to ROW");
}

#[tokio::test]
async fn bad_requests_and_damaged_files_get_clear_errors() {
    let (cluster, mut c, location) = cluster_with_table("backup-errors").await;
    let [key, wrong] =
        ["11", "22"].map(|digits| secret_file(&cluster.dir, digits, &digits.repeat(32)));
    refused(&cluster, &["backup", "create"], "no backup location");
    ctl_ok(
        &cluster,
        &["backup", "create", "--to", &location, "--dry-run"],
    );
    assert!(!Path::new(&location).exists());
    // At this rate it would take minutes.
    ctl_ok(
        &cluster,
        &[
            "backup",
            "create",
            "--no-wait",
            "--to",
            &location,
            "--key-file",
            &key,
            "--max-rate",
            "0.001",
        ],
    );
    refused(&cluster, &["backup", "create"], "already taking a backup");
    let job = json(&cluster, &["job", "list"])[0]["job"].to_string();
    ctl_ok(&cluster, &["job", "cancel", &job]);
    assert!(names(&cluster).is_empty());

    ctl_ok(&cluster, &["backup", "create"]);
    run(&mut c, &["INSERT INTO d.t VALUES (2, '')"]).await;
    ctl_ok(&cluster, &["backup", "create"]);
    let target = BareServer::start("backup-errors-target");
    let fails = |port: u16, more: &[&str], why: &[&str]| {
        let (code, text) = restore(&location, &[port], more);
        assert!(
            code == 1 && why.iter().all(|part| text.contains(part)),
            "{more:?}: {text}"
        );
    };
    let with_key = ["--key-file", &*key];
    let nearest = "nearest usable restore point is 20";
    fails(target.port, &[], &["encrypted"]);
    fails(target.port, &["--key-file", &wrong], &["wrong key"]);
    fails(
        target.port,
        &["--key-file", &key, "--to-time", "2020-01-01 00:00:00"],
        &["outside", nearest],
    );
    fails(cluster.shard_port, &with_key, &["not empty"]);

    let is_dump = |path: &PathBuf| path.to_str().unwrap().contains(".sql.");
    let last = Path::new(&location)
        .join("data")
        .join(names(&cluster).pop().unwrap());
    let dump = entries(last).into_iter().find(is_dump).unwrap();
    let mut bytes = std::fs::read(&dump).unwrap();
    let name = dump.file_name().unwrap().to_str().unwrap();
    bytes[40] ^= 1;
    std::fs::write(&dump, bytes).unwrap();
    refused(&cluster, &["backup", "verify"], name);
    refused(
        &cluster,
        &["backup", "verify", "--from", &location],
        "checksum",
    );
    fails(target.port, &with_key, &[name, "checksum", nearest]);
    std::fs::remove_file(&dump).unwrap();
    fails(target.port, &with_key, &[name, "missing", nearest]);
    // The failed restore has left its marker on the target, which does not count as data.
    let (code, text) = restore(
        &location,
        &[target.port],
        &["--key-file", &key, "--backup", &names(&cluster)[0]],
    );
    assert_eq!(code, 0, "{text}");
    assert_eq!(
        connect(target.port)
            .await
            .query::<u8, _>("SELECT v FROM d.t")
            .await
            .unwrap(),
        [1]
    );

    refuses_statement_logging(&cluster).await;
    ctl_ok(
        &cluster,
        &["backup", "delete", &names(&cluster)[1], "--yes"],
    );
    assert_eq!(entries(format!("{location}/data")).len(), 1);
    cluster.stop();
}

async fn survives_unmounted_storage(cluster: &Cluster, c: &mut Conn, location: &str) {
    let list = async || json(cluster, &["backup", "list"]);
    refused(
        cluster,
        &["backup", "schedule", "--method", "physical"],
        "physical_command",
    );
    ctl_ok(cluster, &["backup", "schedule", "--keep", "30d"]);
    assert_eq!(list().await["schedule"]["point_interval_ms"], 300);
    archived_now(list).await;
    let away = format!("{location}.away");
    std::fs::rename(location, &away).unwrap();
    run(c, &["UPDATE d.t SET v = v WHERE v = 2"]).await;
    let is_reported = async || {
        json(cluster, &["job", "list"])
            .to_string()
            .contains("must be mounted")
    };
    eventually("the schedule reports the storage", is_reported).await;
    refused(cluster, &["backup", "list"], "must be mounted");
    // A write that was under way may have created it again.
    let _ = std::fs::remove_dir_all(location);
    std::fs::rename(&away, location).unwrap();
    archived_now(list).await;
}

#[tokio::test]
async fn schedule_closes_a_gap_with_a_backup_and_deletes_what_has_expired() {
    let (cluster, mut c, location) = cluster_with_table("backup-schedule").await;
    let schedule = |more: &[&str]| {
        ctl_ok(
            &cluster,
            &[
                &[
                    "backup",
                    "schedule",
                    "--to",
                    &location,
                    "--point-interval",
                    "300ms",
                ],
                more,
            ]
            .concat(),
        );
    };
    let list = async || json(&cluster, &["backup", "list"]);
    schedule(&[]);
    archived_now(list).await;
    run(&mut c, &["INSERT INTO d.t VALUES (2, '')"]).await;
    archived_now(list).await;
    survives_unmounted_storage(&cluster, &mut c, &location).await;
    let first = names(&cluster).remove(0);
    refused(
        &cluster,
        &["backup", "delete", &first, "--yes"],
        "archived restore points need",
    );

    ctl_ok(&cluster, &["backup", "schedule", "--off", "--yes"]);
    run(&mut c, &["INSERT INTO d.t VALUES (3, '')"]).await;
    let mut server = connect(cluster.shard_port).await;
    run(&mut server, &["FLUSH BINARY LOGS"]).await;
    let is_purged = async || {
        run(
            &mut server,
            &["PURGE BINARY LOGS BEFORE NOW() + INTERVAL 1 DAY"],
        )
        .await;
        server
            .query::<(String, u64), _>("SHOW BINARY LOGS")
            .await
            .unwrap()
            .len()
            == 1
    };
    eventually("the binlog is purged", is_purged).await;
    schedule(&[]);
    eventually("a second backup is taken", async || {
        names(&cluster).len() > 1
    })
    .await;
    run(&mut c, &["INSERT INTO d.t VALUES (4, '')"]).await;
    archived_now(list).await;

    schedule(&["--every", "2s", "--keep", "1s"]);
    eventually("the first backup expires", async || {
        !names(&cluster).contains(&first)
    })
    .await;
    run(&mut c, &["INSERT INTO d.t VALUES (5, '')"]).await;
    archived_now(list).await;
    ctl_ok(&cluster, &["backup", "schedule", "--off", "--yes"]);
    let target = BareServer::start("backup-schedule-target");
    let (code, text) = restore(&location, &[target.port], &[]);
    assert_eq!(code, 0, "{text}");
    assert_eq!(
        connect(target.port)
            .await
            .query::<u8, _>("SELECT v FROM d.t")
            .await
            .unwrap(),
        [1, 2, 3, 4, 5]
    );
    cluster.stop();
}
