//! A restore onto a server whose commits hang, as they do when its disk is full.

use super::fixture::Standalone;
use crate::harness::bare_server::BareServer;
use crate::harness::binaries::shardctl;
use crate::harness::cluster::connect;
use crate::harness::wait::eventually;
use crate::schema_change::stored_objects::run;
use std::fs::File;
use std::process::{Command, Stdio};

#[tokio::test]
async fn restore_reports_a_server_that_accepts_no_writes_and_then_continues() {
    let server = BareServer::start("stalled-source");
    let source = Standalone::start(&[server.port], &[]);
    let location = source.dir.join("backups").display().to_string();
    source.ctl(&["backup", "create", "--to", &location]);
    let target = BareServer::start("stalled-target");
    let mut administrator = connect(target.port).await;
    let wait_for_replica = "SET GLOBAL rpl_semi_sync_master_timeout = 3600000, \
        GLOBAL rpl_semi_sync_master_enabled = ON";
    run(&mut administrator, &[wait_for_replica]).await;
    let log = source.dir.join("restore.log");
    let mut restore = Command::new(shardctl())
        .args(["restore", "--from", &location])
        .arg(format!("--shard=s1=127.0.0.1:{}", target.port))
        .stdout(Stdio::null())
        .stderr(File::create(&log).unwrap())
        .spawn()
        .unwrap();
    let printed = || std::fs::read_to_string(&log).unwrap();
    eventually("the restore warns", async || {
        printed().contains("disk is full")
    })
    .await;
    run(
        &mut administrator,
        &["SET GLOBAL rpl_semi_sync_master_enabled = OFF"],
    )
    .await;
    assert!(restore.wait().unwrap().success(), "{}", printed());
}
