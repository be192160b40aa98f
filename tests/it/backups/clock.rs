//! The archive and retention of a proxy whose wall clock steps.

use super::fixture::{Standalone, restore};
use crate::harness::bare_server::BareServer;
use crate::harness::cluster::connect;
use crate::harness::temp_dir::TestDir;
use crate::harness::wait::eventually;
use crate::schema_change::stored_objects::run;
use backup::Repository;
use catalog::backup::BackupDestination;
use mysql_async::prelude::Queryable;
use shard::GtidSet;
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::process::Command;

const DAY_S: i64 = 86_400;

/// A cluster with a backup schedule, and the table `d.t`.
struct SteppedCluster {
    cluster: Standalone,
    server: BareServer,
    location: String,
    offset: File,
    _dir: TestDir,
}

impl SteppedCluster {
    async fn start() -> Self {
        let dir = TestDir::new("clock");
        let path = |name| dir.join(name).display().to_string();
        let source = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/it/backups/clock.c");
        let arguments = ["-shared", "-fPIC", "-o", &path("clock.so"), source];
        assert!(
            Command::new("cc")
                .args(arguments)
                .status()
                .unwrap()
                .success()
        );
        let offset = File::create(path("offset")).unwrap();
        offset.set_len(8).unwrap();
        let server = BareServer::start("clock-source");
        let cluster = Standalone::start(
            &[server.port],
            &[
                ("LD_PRELOAD", &path("clock.so")),
                ("CLOCK_OFFSET_FILE", &path("offset")),
            ],
        );
        let schema = ["CREATE DATABASE d", "CREATE TABLE d.t (v INT PRIMARY KEY)"];
        run(&mut cluster.connect().await, &schema).await;
        let stepped = Self {
            cluster,
            server,
            location: path("backups"),
            offset,
            _dir: dir,
        };
        stepped.await_scheduled_backup().await;
        stepped
    }

    fn set_clock(&self, offset_s: i64) {
        self.offset
            .write_all_at(&offset_s.to_ne_bytes(), 0)
            .unwrap();
    }

    fn backups(&self) -> Vec<String> {
        let list = self.cluster.ctl(&["backup", "list"]);
        let backups = list["backups"].as_array().unwrap().iter();
        Vec::from_iter(backups.map(|backup| backup["name"].to_string()))
    }

    /// Restarts the schedule, which at once deletes what has expired and then takes the backup that is due.
    async fn await_scheduled_backup(&self) {
        let known = self.backups();
        let schedule = [
            "backup",
            "schedule",
            "--to",
            &self.location,
            "--point-interval",
            "300ms",
        ];
        self.cluster.ctl(&schedule);
        let is_taken = async || self.backups().iter().any(|name| !known.contains(name));
        eventually("the schedule takes a backup", is_taken).await;
    }

    /// Inserts a row, and waits for a restore point that has it.
    async fn insert(&self, value: u8) {
        let insert = format!("INSERT INTO d.t VALUES ({value})");
        run(&mut self.cluster.connect().await, &[&insert]).await;
        let mut server = connect(self.server.port).await;
        let logged: Option<String> = server
            .query_first("SELECT @@gtid_binlog_pos")
            .await
            .unwrap();
        let logged: GtidSet = logged.unwrap().parse().unwrap();
        let destination = BackupDestination {
            location: self.location.clone(),
            key_file: None,
        };
        let repository = Repository::open(&destination).await.unwrap();
        let is_archived = async || {
            let list = repository.manifests().await.unwrap();
            let points = list.iter().flat_map(|manifest| &manifest.points);
            let mut parts = points.flat_map(|point| point.shards.values());
            parts.any(|part| part.gtids.parse::<GtidSet>().unwrap().contains(&logged))
        };
        eventually("the row is archived", is_archived).await;
    }

    async fn assert_last_point_has(&self, values: &[u8]) {
        self.cluster.ctl(&["backup", "schedule", "--off", "--yes"]);
        let target = BareServer::start("clock-target");
        let (code, text) = restore(&self.location, &[target.port], &[]);
        assert_eq!(code, 0, "{text}");
        let mut restored = connect(target.port).await;
        let rows: Vec<u8> = restored
            .query("SELECT v FROM d.t ORDER BY v")
            .await
            .unwrap();
        assert_eq!(rows, values);
        self.cluster.ctl(&["backup", "verify"]);
    }
}

#[tokio::test]
async fn restore_points_stay_usable_after_the_clock_steps_back() {
    let cluster = SteppedCluster::start().await;
    cluster.insert(1).await;
    cluster.set_clock(-10);
    cluster.insert(2).await;
    cluster.insert(3).await;
    cluster.assert_last_point_has(&[1, 2, 3]).await;
}

#[tokio::test]
async fn a_clock_that_is_days_ahead_neither_expires_backups_nor_suspends_the_schedule() {
    let cluster = SteppedCluster::start().await;
    cluster.insert(1).await;
    let first = cluster.backups().remove(0);
    for (value, days) in [(2, 8), (3, 16), (4, 0)] {
        cluster.set_clock(days * DAY_S);
        cluster.await_scheduled_backup().await;
        cluster.insert(value).await;
        assert_eq!(cluster.backups()[0], first, "{days} days ahead");
    }
    cluster.assert_last_point_has(&[1, 2, 3, 4]).await;
}
