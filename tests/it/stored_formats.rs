//! This build reads what each release has stored. `tests/record_fixtures.py` writes a release's directory in
//! `tests/fixtures`. If a test fails, change the code, never the fixture.

use crate::backups::fixture::Standalone;
use crate::distributed_txn::undo::fixture::COUNT_LOCKS;
use crate::harness::bare_server::BareServer;
use crate::harness::cluster::{Cluster, connect, connect_as, error_of};
use crate::harness::temp_dir::TestDir;
use crate::harness::wait::eventually;
use crate::schema_change::stored_objects::run;
use catalog::{Change, Fence, State};
use errors::number::{ER_DUP_ENTRY, ER_TABLEACCESS_DENIED_ERROR};
use meta::MetaNode;
use meta::disk::RedbDisk;
use meta_client::MetaService;
use mysql_async::prelude::Queryable;
use mysql_async::{Conn, Row};
use serde_json::Value;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The password of the recorded accounts.
const PASSWORD: &str = "test-password";
const SHARDS: [&str; 2] = ["s1", "s2"];
const COUNT_IN_DOUBT: &str = "SELECT COUNT(*) FROM shardwright_sys.provisional";

fn files_in(dir: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(dir).unwrap();
    let mut files = Vec::from_iter(entries.map(|entry| entry.unwrap().path()));
    assert!(!files.is_empty(), "{} is empty", dir.display());
    files.sort();
    files
}

fn succeed(command: &mut Command) {
    let output = command.output().unwrap();
    assert!(output.status.success(), "{command:?}: {output:?}");
}

/// Unpacks the fixture with this name of each release in turn.
fn fixtures(name: &str) -> impl Iterator<Item = TestDir> {
    let releases = files_in(&Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures"));
    releases.into_iter().map(move |release| {
        let archive = release.join(format!("{name}.tar.zst"));
        println!("reading {}", archive.display());
        let dir = TestDir::new(name);
        let tar = zstd::decode_all(fs::File::open(archive).unwrap()).unwrap();
        fs::write(dir.join("tar"), tar).unwrap();
        succeed(Command::new("tar").args(["-xmf", "tar"]).current_dir(&*dir));
        dir
    })
}

fn text_of(fixture: &Path, file: &str) -> String {
    fs::read_to_string(fixture.join(file)).unwrap()
}

async fn number(c: &mut Conn, sql: &str) -> u64 {
    c.query_first(sql).await.unwrap().unwrap()
}

async fn connect_as_owner(port: u16) -> Conn {
    let mut c = connect_as(port, "owner", PASSWORD).await;
    run(&mut c, &["SET NAMES utf8mb4", "USE shop"]).await;
    c
}

/// Asserts that the recorded queries have the results that the release returned.
async fn assert_results(port: u16, fixture: &Path) {
    type Values = Vec<Option<String>>;
    let recorded: Vec<(String, Vec<Values>)> =
        serde_json::from_str(&text_of(fixture, "results.json")).unwrap();
    let mut c = connect_as_owner(port).await;
    let values =
        |row: Row| Values::from_iter(row.unwrap().into_iter().map(mysql_async::from_value));
    for (sql, expected) in recorded {
        let rows = c.query_map(&sql, values).await;
        let rows = rows.unwrap_or_else(|e| panic!("{sql}: {e}"));
        assert_eq!(rows, expected, "{sql}");
    }
}

/// Asserts that the recorded privileges, global index, sequences and trigger are in effect.
async fn assert_catalog_applies(port: u16) {
    let mut clerk = connect_as(port, "clerk", PASSWORD).await;
    run(
        &mut clerk,
        &["SET ROLE reader", "SELECT email FROM shop.member"],
    )
    .await;
    let (code, text) = error_of(&mut clerk, "DELETE FROM shop.kind").await;
    assert_eq!(code, ER_TABLEACCESS_DENIED_ERROR, "{text}");

    let mut c = connect_as_owner(port).await;
    for n in 2..=8 {
        let duplicate = format!("INSERT INTO member (email) VALUES ('member{n}')");
        assert_eq!(error_of(&mut c, &duplicate).await.0, ER_DUP_ENTRY);
    }
    let last_id = number(&mut c, "SELECT MAX(n) FROM trail").await;
    run(&mut c, &["INSERT INTO visit VALUES ('2026-06-01')"]).await;
    assert!(number(&mut c, "SELECT n FROM trail WHERE day = '2026-06-01'").await > last_id);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn metadata_is_loaded_from_log_state_and_cache() {
    for fixture in fixtures("metadata") {
        // A snapshot holds the state in this form.
        let text = text_of(&fixture, "state.json");
        let state: State = serde_json::from_str(&text).unwrap();
        let stored: Value = serde_json::from_str(&text).unwrap();
        // A field that is no longer read would silently get its default.
        assert_eq!(serde_json::to_value(&state).unwrap(), stored);
        let catalog = &state.catalog;
        assert!(catalog.is_streaming() && !catalog.reshards.is_empty());
        assert!(catalog.shards.values().all(|s| !s.replicas().is_empty()));

        let node = MetaNode::embedded(&fixture.join("node")).await.unwrap();
        let replayed = node.state().await.unwrap();
        node.stop().await;
        assert_eq!(replayed.catalog, *catalog);
        assert_eq!(replayed.sequences, state.sequences);

        let cached = meta_client::cache::read(&fixture.join("catalog.cache"));
        assert_eq!(cached.unwrap(), *catalog);
    }
}

#[tokio::test]
async fn encrypted_backup_is_restored_to_a_point_in_time() {
    for fixture in fixtures("backup") {
        let path = |name: &str| fixture.join(name).display().to_string();
        let options = [
            "--restore",
            &path("repository"),
            "--key-file",
            &path("key"),
            "--to-time",
            &text_of(&fixture, "time"),
        ];
        let restored = Cluster::start("stored-backup", 2, &options);
        assert_results(restored.port, &fixture).await;
        assert_catalog_applies(restored.port).await;
        restored.stop();
    }
}

/// Starts a server with a recorded shard's binlog, tables and accounts.
fn start_shard(fixture: &Path, shard: &str) -> BareServer {
    let server = BareServer::start_with_files("stored-shard", &files_in(&fixture.join(shard)));
    let dump = fs::File::open(fixture.join(format!("{shard}.sql"))).unwrap();
    // Without --comments, the client ends a trigger at the comment in its guard.
    succeed(
        Command::new("mariadb")
            .args(["--no-defaults", "--comments", "--host=127.0.0.1"])
            .args(["--user=root", &format!("--port={}", server.port), "mysql"])
            .stdin(dump),
    );
    server
}

/// Gives the shards their new ports, and fences the dead proxy instead of waiting for its lease.
async fn adopt_metadata(dir: &Path, ports: [u16; 2]) {
    let node = MetaNode::embedded(dir).await.unwrap();
    for incarnation in node.state().await.unwrap().incarnations.into_keys() {
        let fence = Change::Fence(Fence::new(incarnation, "test"));
        node.submit("test", fence, None).await.unwrap();
    }
    for (shard, port) in SHARDS.into_iter().zip(ports) {
        let name = shard.to_string();
        let host = "127.0.0.1".to_string();
        let command = catalog::Command::PutShard { name, host, port };
        node.propose(command, None).await.unwrap();
    }
    node.stop().await;
    drop(node);
    let is_closed = async || RedbDisk::open(&dir.join("meta.redb")).is_ok();
    eventually("the node has closed its file", is_closed).await;
}

/// Returns the files of the change stream, as a consumer gets them.
async fn served_events(c: &mut Conn, port: u16) -> Vec<u8> {
    let first: Row = c.query_first("SHOW BINARY LOGS").await.unwrap().unwrap();
    let dir = TestDir::new("stored-stream");
    succeed(
        Command::new("mariadb-binlog")
            .args(["--no-defaults", "--read-from-remote-server", "--raw"])
            .args(["--to-last-log", "--host=127.0.0.1", "--user=owner"])
            .args([format!("--port={port}"), format!("--password={PASSWORD}")])
            .arg(first.get::<String, _>(0).unwrap())
            .current_dir(&*dir),
    );
    let files = files_in(&dir).into_iter();
    files.flat_map(|file| fs::read(file).unwrap()).collect()
}

/// Asserts that the stream has the recorded events, and continues with each committed change once.
async fn assert_stream_continues(port: u16, fixture: &Path) {
    let mut c = connect_as_owner(port).await;
    let insert = "INSERT INTO store VALUES ('north', 'new-on-s1'), ('south', 'new-on-s2')";
    run(&mut c, &[insert]).await;
    let mut events = Vec::new();
    eventually("the stream has the new transaction", async || {
        events = served_events(&mut c, port).await;
        String::from_utf8_lossy(&events).contains("new-on-s2")
    })
    .await;
    let recorded = fs::read(fixture.join("events")).unwrap();
    assert!(events.starts_with(&recorded), "the stored events differ");
    let text = String::from_utf8_lossy(&events);
    for (transaction, count) in [("streamed", 1), ("kept", 1), ("undone", 0), ("new", 1)] {
        for shard in SHARDS {
            let value = format!("{transaction}-on-{shard}");
            assert_eq!(text.matches(&value).count(), count, "{value}");
        }
    }
}

/// The release's proxy was killed after two provisional commits on s2. One has a decision on s1, and the
/// other must be compensated. The stream's checkpoint holds both.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn undo_log_is_compensated_and_stream_resumes_after_a_crash() {
    for fixture in fixtures("crash") {
        let servers = SHARDS.map(|shard| start_shard(&fixture, shard));
        let ports = servers.each_ref().map(|server| server.port);
        let mut participant = connect(ports[1]).await;
        assert_eq!(number(&mut participant, COUNT_IN_DOUBT).await, 2);
        assert!(number(&mut participant, COUNT_LOCKS).await > 0);
        let node = fixture.join("node");
        adopt_metadata(&node, ports).await;

        let environment = [("SHARDWRIGHT_META__DIR", node.to_str().unwrap())];
        let cluster = Standalone::start(&ports, &environment);
        for count in [COUNT_IN_DOUBT, COUNT_LOCKS] {
            let is_zero = async || number(&mut participant, count).await == 0;
            eventually(&format!("{count} returns 0"), is_zero).await;
        }
        assert_results(cluster.proxy.port, &fixture).await;
        assert_catalog_applies(cluster.proxy.port).await;
        assert_stream_continues(cluster.proxy.port, &fixture).await;
    }
}
