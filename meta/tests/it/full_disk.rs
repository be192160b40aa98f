//! Tests that a node with a full disk acknowledges no change that it could not store.

use crate::storage::TempDir;
use crate::wait::until_closed;
use catalog::{Change, Command};
use meta::MetaNode;
use meta::disk::{Disk, DiskError, DiskResult, Durable, RedbDisk};
use meta_client::MetaService;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// A disk whose writes fail while `full` is set.
struct FullDisk {
    disk: RedbDisk,
    full: Arc<AtomicBool>,
}

impl FullDisk {
    fn write(&self) -> DiskResult<()> {
        if self.full.load(Ordering::SeqCst) {
            Err(DiskError::new(Path::new("disk"), "No space left on device"))
        } else {
            Ok(())
        }
    }
}

impl Disk for FullDisk {
    fn append(&self, entries: &[(u64, Vec<u8>)]) -> DiskResult<()> {
        self.write()?;
        self.disk.append(entries)
    }

    fn read(&self, from: u64, to: u64) -> DiskResult<Vec<(u64, Vec<u8>)>> {
        self.disk.read(from, to)
    }

    fn last(&self) -> DiskResult<Option<(u64, Vec<u8>)>> {
        self.disk.last()
    }

    fn truncate(&self, from: u64) -> DiskResult<()> {
        self.write()?;
        self.disk.truncate(from)
    }

    fn purge(&self, through: u64, name: &str, blob: &[u8]) -> DiskResult<()> {
        self.write()?;
        self.disk.purge(through, name, blob)
    }

    fn put(&self, name: &str, blob: &[u8], durable: Durable) -> DiskResult<()> {
        self.write()?;
        self.disk.put(name, blob, durable)
    }

    fn get(&self, name: &str) -> DiskResult<Option<Vec<u8>>> {
        self.disk.get(name)
    }
}

fn put(name: &str) -> Change {
    Change::Catalog(Command::PutShard {
        name: name.into(),
        host: "127.0.0.1".into(),
        port: 3306,
    })
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nothing_is_acknowledged_that_is_not_stored() {
    let data_dir = TempDir::new("full");
    let full = Arc::new(AtomicBool::new(false));
    let disk = FullDisk {
        disk: RedbDisk::open(&data_dir.0.join("meta.redb")).unwrap(),
        full: full.clone(),
    };
    let node = MetaNode::start_on(1, Arc::new(disk), None).await.unwrap();
    node.bootstrap("alone").await.unwrap();
    node.submit("dba", put("s1"), None).await.unwrap();
    full.store(true, Ordering::SeqCst);
    let refused = node
        .submit("dba", put("s2"), None)
        .await
        .unwrap_err()
        .to_string();
    assert!(refused.contains("No space left"), "{refused}");
    assert_eq!(node.watch().borrow().shards.len(), 1);
    // The node has stopped rather than continue with an incomplete log. Free space and a restart recover it.
    assert!(node.submit("dba", put("s3"), None).await.is_err());
    assert!(node.failed().await.contains("No space left"));
    node.stop().await;
    drop(node);
    until_closed(&data_dir.0).await;
    let node = MetaNode::embedded(&data_dir.0).await.unwrap();
    node.submit("dba", put("s4"), None).await.unwrap();
    let names: Vec<_> = node
        .state()
        .await
        .unwrap()
        .catalog
        .shards
        .values()
        .map(|s| s.name.clone())
        .collect();
    assert_eq!(names, ["s1", "s4"]);
}
