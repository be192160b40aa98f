//! A node refuses to start on a damaged snapshot or log entry.

use crate::storage::TempDir;
use crate::wait::until_closed;
use meta::MetaNode;
use meta_client::MetaService;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_corrupt_snapshot_or_log_entry_prevents_startup() {
    use meta::disk::{Disk, Durable, RedbDisk};
    let data_dir = TempDir::new("damaged");
    let node = MetaNode::embedded(&data_dir.0).await.unwrap();
    node.lease_ids(catalog::TableId(1), 0, 10).await.unwrap();
    node.stop().await;
    drop(node);
    until_closed(&data_dir.0).await;
    let file = data_dir.0.join("meta.redb");
    let disk = RedbDisk::open(&file).unwrap();
    let (last, mut entry) = disk.last().unwrap().unwrap();
    let good = entry.clone();
    entry[40] ^= 1;
    disk.append(&[(last, entry)]).unwrap();
    drop(disk);
    let error = MetaNode::embedded(&data_dir.0)
        .await
        .map(drop)
        .unwrap_err()
        .to_string();
    assert!(
        error.contains("damaged") && error.contains("log entry"),
        "{error}"
    );
    until_closed(&data_dir.0).await;
    let disk = RedbDisk::open(&file).unwrap();
    disk.append(&[(last, good)]).unwrap();
    disk.put("snapshot", b"not a snapshot", Durable::Now)
        .unwrap();
    drop(disk);
    let error = MetaNode::embedded(&data_dir.0)
        .await
        .map(drop)
        .unwrap_err()
        .to_string();
    assert!(
        error.contains("snapshot") && error.contains("damaged"),
        "{error}"
    );
}
