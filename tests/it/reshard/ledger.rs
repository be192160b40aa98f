//! Writers that go on whatever dies, and know of each row whether it must be there.

use crate::cluster::try_connect;
use mysql_async::Conn;
use mysql_async::prelude::Queryable;
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, AtomicU16, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::task::JoinHandle;

/// What writers know.
#[derive(Default)]
pub struct Known {
    /// Rows that were acknowledged.
    pub there: BTreeSet<u64>,
    /// Rows that may be there or not: the answer was lost.
    pub maybe: BTreeSet<u64>,
}

#[derive(Default)]
struct Shared {
    /// Of the proxy, which has another one after it was killed.
    port: AtomicU16,
    stop: AtomicBool,
    known: Mutex<Known>,
}

/// Writers of `ledger.row`.
pub struct Ledger {
    shared: Arc<Shared>,
    writers: Vec<JoinHandle<()>>,
}

async fn write(shared: Arc<Shared>, first: u64) {
    let mut id = first;
    while !shared.stop.load(Ordering::Relaxed) {
        let port = shared.port.load(Ordering::Relaxed);
        let Ok(mut c) = try_connect(port, "root", "").await else {
            tokio::time::sleep(Duration::from_millis(50)).await;
            continue;
        };
        while !shared.stop.load(Ordering::Relaxed) {
            // Else the table grows faster than many rounds can move it.
            tokio::time::sleep(Duration::from_millis(10)).await;
            id += 1;
            let sql = format!(
                "INSERT INTO ledger.row VALUES ({id}, {}, 'row {id}')",
                id % 4
            );
            let done = c.query_drop(sql).await;
            let mut known = shared.known.lock().unwrap();
            match done {
                Ok(()) => drop(known.there.insert(id)),
                Err(_) => {
                    known.maybe.insert(id);
                    break;
                }
            }
        }
    }
}

impl Ledger {
    /// Makes the table and starts to write.
    pub async fn start(c: &mut Conn, port: u16) -> Ledger {
        for sql in [
            "CREATE DATABASE ledger",
            "CREATE TABLE ledger.row (id BIGINT, k TINYINT, v VARCHAR(20), PRIMARY KEY (id, k)) \
             SHARD BY HASH (id)",
        ] {
            c.query_drop(sql).await.unwrap();
        }
        let shared = Arc::new(Shared::default());
        shared.port.store(port, Ordering::Relaxed);
        let first = (1..=3).map(|n| n * 1_000_000_000);
        let writers = first.map(|first| tokio::spawn(write(shared.clone(), first)));
        Ledger {
            writers: writers.collect(),
            shared,
        }
    }

    /// The proxy has another port.
    pub fn go_to(&self, port: u16) {
        self.shared.port.store(port, Ordering::Relaxed);
    }

    /// Ends the writers, and compares what is there with what must be.
    pub async fn end(self, c: &mut Conn) -> usize {
        self.shared.stop.store(true, Ordering::Relaxed);
        for writer in self.writers {
            writer.await.unwrap();
        }
        let rows: Vec<(u64, String)> = c.query("SELECT id, v FROM ledger.row").await.unwrap();
        let known = std::mem::take(&mut *self.shared.known.lock().unwrap());
        let ids: BTreeSet<u64> = rows.iter().map(|r| r.0).collect();
        assert_eq!(ids.len(), rows.len(), "rows are there twice");
        assert!(rows.iter().all(|(id, v)| *v == format!("row {id}")));
        let lost: Vec<_> = known.there.difference(&ids).take(5).collect();
        assert!(lost.is_empty(), "acknowledged, and lost: {lost:?}");
        let strange = ids
            .iter()
            .find(|i| !known.there.contains(i) && !known.maybe.contains(i));
        assert_eq!(strange, None, "nobody wrote it");
        // By its key a row is looked for where the catalog says that it is.
        for id in ids.iter().step_by(ids.len() / 200 + 1) {
            let sql = format!(
                "SELECT COUNT(*) FROM ledger.row WHERE id = {id} AND k = {}",
                id % 4
            );
            assert_eq!(c.query_first(sql).await.unwrap(), Some(1), "{id}");
        }
        ids.len()
    }
}
