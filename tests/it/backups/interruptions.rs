//! Backups and restores of tables with many chunks, which an error interrupts.

use super::fixture::{Standalone, restore};
use crate::harness::bare_server::BareServer;
use crate::harness::binaries::shardctl;
use crate::harness::cluster::connect;
use crate::harness::server_status::global_status;
use crate::harness::wait::eventually;
use crate::schema_change::stored_objects::run;
use mysql_async::prelude::Queryable;
use mysql_async::{Conn, Row};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// Each is on s1, and has more than one chunk or file.
const TABLES: [&str; 3] = ["big.keyed", "big.descending", "big.keyless"];
const KEYED_ROWS: u64 = 120_000;

async fn fill(source: &Standalone, server: &BareServer) {
    let tables = [
        "CREATE DATABASE big",
        "USE big",
        "CREATE TABLE keyed (owner VARCHAR(20), id INT, code CHAR(32), note VARCHAR(200), \
         PRIMARY KEY (owner, id), KEY by_code (code(9) DESC) COMMENT 'it''s', UNIQUE KEY one (id), \
         KEY by_note (note, id)) SHARD BY SINGLE ON s1",
        "CREATE TABLE descending (id INT, n INT, PRIMARY KEY (n, id DESC)) SHARD BY SINGLE ON s1",
        "CREATE TABLE keyless (note TEXT) SHARD BY SINGLE ON s1",
    ];
    run(&mut source.connect().await, &tables).await;
    let rows = [
        "USE big",
        "SET NAMES utf8mb4",
        &format!(
            "INSERT INTO keyed SELECT ELT(1 + seq % 4, 'a', 'A ', 'é', ''), seq, MD5(seq), SHA2(seq, 512) \
             FROM seq_1_to_{KEYED_ROWS}"
        ),
        "INSERT INTO descending SELECT seq, seq % 3 FROM seq_1_to_110000",
        "INSERT INTO keyless SELECT REPEAT('x', 9000) FROM seq_1_to_2000",
        "ANALYZE TABLE keyed",
    ];
    run(&mut connect(server.port).await, &rows).await;
}

async fn contents(port: u16) -> Vec<String> {
    let mut server = connect(port).await;
    let mut all = Vec::new();
    for table in TABLES {
        for sql in [
            format!("SHOW CREATE TABLE {table}"),
            format!("CHECKSUM TABLE {table}"),
        ] {
            let row: Row = server.query_first(sql).await.unwrap().unwrap();
            all.push(row.get(1).unwrap());
        }
    }
    all
}

/// Returns the large files of the only backup, in the order in which they were written.
fn row_files(location: &Path) -> Vec<PathBuf> {
    let entries = |dir: &Path| {
        std::fs::read_dir(dir)
            .unwrap()
            .map(|entry| entry.unwrap().path())
    };
    let backup = entries(&location.join("data")).next().unwrap();
    let mut files =
        Vec::from_iter(entries(&backup).filter(|file| file.metadata().unwrap().len() > 200_000));
    files.sort();
    files
}

async fn keyed_rows(server: &mut Conn) -> u64 {
    let count = server.query_first("SELECT COUNT(*) FROM big.keyed").await;
    count.unwrap().unwrap()
}

#[tokio::test]
async fn a_repeated_restore_loads_only_what_is_missing_and_builds_the_deferred_indexes() {
    let server = BareServer::start("interrupted-source");
    let source = Standalone::start(&[server.port], &[]);
    fill(&source, &server).await;
    let directory = source.dir.join("backups");
    let location = directory.display().to_string();
    source.ctl(&["backup", "create", "--to", &location]);

    let target = BareServer::start("interrupted-target");
    let mut administrator = connect(target.port).await;
    let packet = "SELECT @@global.max_allowed_packet";
    let packet_max: Option<u64> = administrator.query_first(packet).await.unwrap();
    let (code, text) = {
        let damaged = row_files(&directory).pop().unwrap();
        let intact = std::fs::read(&damaged).unwrap();
        std::fs::write(&damaged, vec![0; intact.len()]).unwrap();
        let failed = restore(&location, &[target.port], &[]);
        std::fs::write(&damaged, intact).unwrap();
        failed
    };
    assert!(code == 1 && text.contains("is damaged"), "{text}");
    let indexes = "SHOW INDEX FROM big.keyed WHERE Non_unique";
    assert!(
        administrator
            .query::<Row, _>(indexes)
            .await
            .unwrap()
            .is_empty()
    );

    // The second run is killed once it has loaded some rows, and cannot build the indexes before.
    run(
        &mut administrator,
        &["BEGIN", "SELECT * FROM big.keyed LIMIT 1"],
    )
    .await;
    let mut killed = Command::new(shardctl())
        .args(["restore", "--from", &location])
        .arg(format!("--shard=s1=127.0.0.1:{}", target.port))
        .stdout(Stdio::null())
        .spawn()
        .unwrap();
    let mut observer = connect(target.port).await;
    eventually("some rows are loaded", async || {
        keyed_rows(&mut observer).await > 0
    })
    .await;
    killed.kill().unwrap();
    killed.wait().unwrap();
    let created_at =
        "SELECT TABLE_ID FROM information_schema.INNODB_SYS_TABLES WHERE NAME = 'big/keyless'";
    let table_id: Option<u64> = observer.query_first(created_at).await.unwrap();
    run(&mut administrator, &["COMMIT"]).await;

    let (code, text) = restore(&location, &[target.port], &[]);
    assert!(
        code == 0 && text.contains("continued an earlier restore"),
        "{text}"
    );
    assert_eq!(observer.query_first(created_at).await.unwrap(), table_id);
    assert_eq!(contents(target.port).await, contents(server.port).await);
    assert_eq!(observer.query_first(packet).await.unwrap(), packet_max);
}

#[tokio::test]
async fn a_lost_snapshot_repeats_only_its_shard() {
    let servers = ["lost-snapshot-1", "lost-snapshot-2"].map(BareServer::start);
    let source = Standalone::start(&servers.each_ref().map(|server| server.port), &[]);
    fill(&source, &servers[0]).await;
    let location = source.dir.join("backups").display().to_string();
    let create = [
        "backup",
        "create",
        "--to",
        &location,
        "--max-rate",
        "10",
        "--no-wait",
    ];
    source.ctl(&create);
    let mut first = connect(servers[0].port).await;
    let readers = "SELECT ID FROM information_schema.PROCESSLIST \
                   WHERE INFO LIKE 'SELECT % FROM `big`.% WHERE%' AND ID <> CONNECTION_ID()";
    eventually("a reader is killed", async || {
        match first.query_first::<u64, _>(readers).await.unwrap() {
            Some(id) => first.query_drop(format!("KILL {id}")).await.is_ok(),
            None => false,
        }
    })
    .await;
    eventually("the backup completes", async || {
        source.ctl(&["job", "list"])[0]["state"] == "completed"
    })
    .await;
    let mut second = connect(servers[1].port).await;
    let locks = global_status(&mut second, "Com_backup").await;
    assert_eq!(global_status(&mut first, "Com_backup").await, 2 * locks);

    let targets = ["lost-snapshot-3", "lost-snapshot-4"].map(BareServer::start);
    let (code, text) = restore(
        &location,
        &targets.each_ref().map(|server| server.port),
        &[],
    );
    assert_eq!(code, 0, "{text}");
    assert_eq!(
        contents(targets[0].port).await,
        contents(servers[0].port).await
    );
}
