//! Backups and restores of MySQL shards.

use super::MySql;
use crate::backups::fixture::{Standalone, assert_restores};
use crate::backups::point_in_time::restore_repeatedly;
use crate::distributed_txn::atomic::network::namespace::enter_namespace;
use crate::harness::binaries::shardctl;
use crate::harness::ports::free_port;
use crate::harness::temp_dir::TestDir;
use crate::harness::tier::count;
use std::path::{Path, PathBuf};
use std::process::Command;

const OPTIONS: [&str; 4] = [
    "--gtid-mode=ON",
    "--enforce-gtid-consistency=ON",
    "--plugin-load-add=mysql_clone.so",
    "--skip-replica-start",
];

fn installation() -> PathBuf {
    PathBuf::from(std::env::var_os("SHARDWRIGHT_MYSQL").unwrap())
}

async fn two_servers(dir: &Path) -> [MySql; 2] {
    [
        MySql::start(dir, &OPTIONS).await,
        MySql::start(dir, &OPTIONS).await,
    ]
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn dump_and_binlog_restore_every_kind_of_object() {
    let dir = TestDir::new("mysql-backup");
    let servers = two_servers(&dir).await;
    let source = Standalone::start(&servers.each_ref().map(|server| server.port), &[]);
    let (location, rows) = source.back_up("logical").await;
    drop((source.proxy, servers));
    let targets = two_servers(&dir).await;
    assert_restores(
        &location,
        &targets.each_ref().map(|server| server.port),
        &rows,
    )
    .await;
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
    let ports = servers.each_ref().map(|server| server.port);
    let source = Standalone::start(
        &ports,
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
        let (shardctl, at) = (shardctl().display().to_string(), data.display());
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
    assert_restores(
        &location,
        &targets.each_ref().map(|server| server.port),
        &rows,
    )
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restores_hold_the_transfers_of_their_point() {
    if enter_namespace(module_path!(), "restores_hold_the_transfers_of_their_point") {
        restore_repeatedly(count("SHARDWRIGHT_RESTORES", 1, 10), Some(&installation())).await;
    }
}
