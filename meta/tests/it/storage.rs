//! Every storage engine passes openraft's test suite and retains acknowledged writes across kill -9.

use meta::disk::{Disk, RedbDisk};
use meta::raft::log_store::LogStore;
use meta::raft::state_machine::StateMachine;
use meta::raft::{StorageError, TypeConfig};
use openraft::testing::{StoreBuilder, Suite};
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

/// A temporary directory that is deleted on drop.
pub struct TempDir(pub PathBuf);

impl TempDir {
    pub fn new(name: &str) -> TempDir {
        static NEXT: AtomicU32 = AtomicU32::new(0);
        let n = NEXT.fetch_add(1, Ordering::Relaxed);
        let path = PathBuf::from(env!("CARGO_TARGET_TMPDIR"))
            .join(format!("{name}-{}-{n}", std::process::id()));
        std::fs::create_dir_all(&path).unwrap();
        TempDir(path)
    }
}

impl Drop for TempDir {
    fn drop(&mut self) {
        let _ = std::fs::remove_dir_all(&self.0);
    }
}

/// Returns the storage engines that are compiled in.
fn engines() -> Vec<&'static str> {
    if cfg!(feature = "sled") {
        vec!["redb", "sled"]
    } else {
        vec!["redb"]
    }
}

fn open(engine: &str, dir: &Path) -> Arc<dyn Disk> {
    match engine {
        "redb" => Arc::new(RedbDisk::open(&dir.join("meta.redb")).unwrap()),
        #[cfg(feature = "sled")]
        "sled" => Arc::new(meta::disk::SledDisk::open(&dir.join("sled")).unwrap()),
        other => panic!("{other}"),
    }
}

struct Builder(&'static str);

impl StoreBuilder<TypeConfig, LogStore, StateMachine, TempDir> for Builder {
    async fn build(&self) -> Result<(TempDir, LogStore, StateMachine), StorageError> {
        let data_dir = TempDir::new("suite");
        let disk = open(self.0, &data_dir.0);
        let machine = StateMachine::open(disk.clone()).unwrap();
        Ok((data_dir, LogStore(disk), machine))
    }
}

#[test]
fn openrafts_suite_passes() {
    for engine in engines() {
        Suite::test_all(Builder(engine)).unwrap();
    }
}

#[test]
fn kill_9_loses_nothing_that_was_acknowledged() {
    for engine in engines() {
        let data_dir = TempDir::new("kill9");
        let mut acknowledged = None;
        for round in 0..12u64 {
            let mut child = Command::new(env!("CARGO_BIN_EXE_append-until-killed"))
                .arg(engine)
                .arg(&data_dir.0)
                .stdout(Stdio::piped())
                .spawn()
                .unwrap();
            let out = BufReader::new(child.stdout.take().unwrap());
            let mut lines = out.lines().map_while(Result::ok);
            // Every other round makes progress on any machine; the rest may be killed during startup.
            let first: Vec<_> = lines
                .by_ref()
                .take(if round % 2 == 0 { 0 } else { 5 })
                .collect();
            let killer = std::thread::spawn(move || {
                std::thread::sleep(Duration::from_millis(150 + 17 * round));
                child.kill().unwrap();
                child.wait().unwrap();
            });
            for line in first.into_iter().chain(lines) {
                if let Some(n) = line.strip_prefix("acknowledged ") {
                    acknowledged = n.parse::<u64>().ok().max(acknowledged);
                }
            }
            killer.join().unwrap();
            let disk = open(engine, &data_dir.0);
            let last = disk.last().unwrap().map(|(n, _)| n);
            assert!(
                last >= acknowledged,
                "{engine}: {last:?} < {acknowledged:?}"
            );
            let all = disk.read(0, u64::MAX).unwrap();
            for (n, (at, bytes)) in all.iter().enumerate() {
                assert_eq!((*at, bytes), (n as u64, &format!("entry {n}").into_bytes()));
            }
            let vote: Option<u64> = disk
                .get("vote")
                .unwrap()
                .map(|v| String::from_utf8(v).unwrap().parse().unwrap());
            assert!(vote >= acknowledged, "{engine}");
        }
        assert!(acknowledged > Some(20), "{engine}: {acknowledged:?}");
    }
}
