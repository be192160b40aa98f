//! What is backed up comes back: onto a quickstart, and as the metadata of the original shards.

use super::fixture::{
    Standalone, archived_now, assert_replay_is_not_annotated, assert_works, change, contents, fill,
    restore,
};
use crate::harness::bare_server::BareServer;
use crate::harness::cluster::{Cluster, connect};
use crate::harness::temp_dir::secret_file;
use crate::harness::wait::eventually;
use crate::operation::admin_api::get;
use crate::operation::shardctl::{ctl_ok, json};
use crate::schema_change::stored_objects::run;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn quickstart_restores_a_time_before_a_table_was_dropped() {
    let cluster = Cluster::start("backup-source", 2, &[]);
    let location = cluster.dir.join("backups").display().to_string();
    let key = secret_file(&cluster.dir, "key", &"5f".repeat(32));
    let mut c = connect(cluster.port).await;
    fill(&mut c).await;
    ctl_ok(
        &cluster,
        &[
            "backup",
            "schedule",
            "--to",
            &location,
            "--key-file",
            &key,
            "--point-interval",
            "500ms",
        ],
    );
    let list = async || json(&cluster, &["backup", "list"]);
    archived_now(list).await;
    change(&mut c).await;
    // The backup has no copy of this shard, and the rollback window of the move is still open.
    let third = BareServer::start("backup-third");
    ctl_ok(
        &cluster,
        &[
            "shard",
            "add",
            "extra",
            "127.0.0.1",
            "--port",
            &third.port.to_string(),
            "--force",
        ],
    );
    let jobs = json(&cluster, &["reshard", "status"]);
    assert_eq!(jobs, serde_json::json!([]), "shard add waits for its job");
    ctl_ok(
        &cluster,
        &[
            "reshard",
            "start",
            "--auto",
            "--rule",
            "shop.member",
            "HASH (id)",
        ],
    );
    let rows = contents(&mut c).await;
    let time = archived_now(list).await;
    run(&mut c, &["DROP TABLE copied", "DELETE FROM keyless"]).await;
    archived_now(list).await;
    ctl_ok(&cluster, &["backup", "verify"]);
    assert_eq!(list().await["backups"].as_array().unwrap().len(), 1);
    let page = get(cluster.admin, "/backups");
    assert!(
        page.contains("Recoverable window") && page.contains("backup-2"),
        "{page}"
    );

    // The harness passes --shards, which a restore ignores.
    let restored = Cluster::start(
        "backup-restored",
        1,
        &[
            "--restore",
            &location,
            "--key-file",
            &key,
            "--to-time",
            &time,
        ],
    );
    assert_replay_is_not_annotated(restored.shard_port).await;
    let mut copy = connect(restored.port).await;
    assert_eq!(contents(&mut copy).await, rows);
    assert_works(&mut copy, restored.port).await;
    assert!(json(&restored, &["backup", "list"])["location"].is_null());
    run(&mut c, &["INSERT INTO member (email) VALUES ('x')"]).await;
    restored.stop();
    cluster.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn metadata_is_recovered_for_intact_shards() {
    let servers = ["lost-meta-1", "lost-meta-2"].map(BareServer::start);
    let ports = servers.each_ref().map(|server| server.port);
    let old = Standalone::start(&ports, &[]);
    let (location, rows) = old.back_up("logical").await;
    let recover = |more: &[&str]| {
        restore(
            &location,
            &[],
            &[&["--metadata-only", "--yes"], more].concat(),
        )
    };
    let (code, text) = recover(&[]);
    assert!(code == 1 && text.contains("stop all proxies"), "{text}");
    drop(old.proxy);
    eventually("the proxy is gone", async || recover(&["--dry-run"]).0 == 0).await;
    run(
        &mut connect(ports[0]).await,
        &["CREATE TABLE shop.later (v INT)"],
    )
    .await;
    let (code, text) = recover(&[]);
    assert!(
        code == 1 && text.contains("CREATE TABLE shop.later"),
        "{text}"
    );
    assert_eq!(recover(&["--force"]).0, 0);

    let new = Standalone::start(&ports, &[]);
    let mut c = new.connect().await;
    assert_eq!(contents(&mut c).await, rows);
    assert_works(&mut c, new.proxy.port).await;
    archived_now(async || new.ctl(&["backup", "list"])).await;
}
