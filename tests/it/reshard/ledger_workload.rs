//! A workload that keeps inserting, updating and deleting through crashes, and tracks the possible values of
//! every row.

use crate::harness::cluster::try_connect;
use mysql_async::Conn;
use mysql_async::prelude::Queryable;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU16, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::task::JoinHandle;

/// The possible values of each row, by id; `None` means that the row is absent. A row has two values if a
/// response was lost.
type ExpectedRows = BTreeMap<u64, Vec<Option<String>>>;

#[derive(Default)]
struct Shared {
    /// The proxy's port, which changes when the proxy is killed and restarted.
    port: AtomicU16,
    stop: AtomicBool,
    expected: Mutex<ExpectedRows>,
}

/// Concurrent writers of the table `ledger.row`.
pub struct Ledger {
    shared: Arc<Shared>,
    writers: Vec<JoinHandle<()>>,
}

/// Chooses a writer's next change. Returns the row id, its new value and the statement.
fn change(expected: &ExpectedRows, first: u64, step: u64) -> (u64, Option<String>, String) {
    let new = first + step;
    let value = format!("step {step}");
    // Skip rows whose last response was lost: that statement may still take effect.
    let mut own = expected.range(first + step * (step % 97) / 97..new);
    let old = own.find(|(_, values)| matches!(values[..], [Some(_)]));
    match (old, step % 5) {
        (Some((&id, _)), 0 | 2) => {
            let sql = format!(
                "UPDATE ledger.row SET v = '{value}' WHERE id = {id} AND k = {}",
                id % 4
            );
            (id, Some(value), sql)
        }
        (Some((&id, _)), 4) => {
            let sql = format!("DELETE FROM ledger.row WHERE id = {id} AND k = {}", id % 4);
            (id, None, sql)
        }
        _ => {
            let sql = format!(
                "INSERT INTO ledger.row VALUES ({new}, {}, '{value}')",
                new % 4
            );
            (new, Some(value), sql)
        }
    }
}

async fn write(shared: Arc<Shared>, first: u64) {
    let mut step = 0;
    while !shared.stop.load(Ordering::Relaxed) {
        let port = shared.port.load(Ordering::Relaxed);
        let Ok(mut c) = try_connect(port, "root", "").await else {
            tokio::time::sleep(Duration::from_millis(50)).await;
            continue;
        };
        while !shared.stop.load(Ordering::Relaxed) {
            // Without a pause, the table grows faster than a test with many rounds can move it.
            tokio::time::sleep(Duration::from_millis(crate::harness::tier::by_tier(40, 10))).await;
            step += 1;
            let (id, value, sql) = change(&shared.expected.lock().unwrap(), first, step);
            let done = c.query_drop(&sql).await;
            // Detect a temporarily missing row even if this statement was going to delete it.
            assert!(done.is_err() || c.affected_rows() == 1, "no row: {sql}");
            let mut expected = shared.expected.lock().unwrap();
            if done.is_err() {
                expected.entry(id).or_insert(vec![None]).push(value);
                break;
            }
            expected.insert(id, vec![value]);
        }
    }
}

impl Ledger {
    /// The statements that create the table.
    pub const SCHEMA: [&str; 2] = [
        "CREATE DATABASE ledger",
        "CREATE TABLE ledger.row (id BIGINT, k TINYINT, v VARCHAR(20), PRIMARY KEY (id, k)) \
         SHARD BY HASH (id)",
    ];

    /// Starts the writers.
    pub fn start(port: u16) -> Ledger {
        let shared = Arc::new(Shared::default());
        shared.port.store(port, Ordering::Relaxed);
        let first = (1..=3).map(|n| n * 1_000_000_000);
        let writers = first.map(|first| tokio::spawn(write(shared.clone(), first)));
        Ledger {
            writers: writers.collect(),
            shared,
        }
    }

    /// Points the writers to the proxy's new port.
    pub fn set_port(&self, port: u16) {
        self.shared.port.store(port, Ordering::Relaxed);
    }

    /// Stops the writers and compares the table with the expected values. Returns the row count.
    pub async fn stop_and_verify(self, c: &mut Conn) -> usize {
        self.shared.stop.store(true, Ordering::Relaxed);
        for writer in self.writers {
            writer.await.unwrap();
        }
        let rows: Vec<(u64, String)> = c.query("SELECT id, v FROM ledger.row").await.unwrap();
        let expected = std::mem::take(&mut *self.shared.expected.lock().unwrap());
        let actual: BTreeMap<u64, String> = rows.iter().cloned().collect();
        assert_eq!(actual.len(), rows.len(), "duplicate rows");
        for (id, values) in &expected {
            let value = actual.get(id).cloned();
            assert!(
                values.contains(&value),
                "row {id} is {value:?}, not {values:?}"
            );
        }
        let ids: Vec<_> = actual.keys().collect();
        let unexpected = ids.iter().find(|id| !expected.contains_key(id));
        assert_eq!(unexpected, None, "found a row that no writer inserted");
        // A lookup by sharding key checks that the row is on the shard where the catalog places it.
        for id in ids.iter().step_by(ids.len() / 200 + 1) {
            let sql = format!(
                "SELECT COUNT(*) FROM ledger.row WHERE id = {id} AND k = {}",
                *id % 4
            );
            assert_eq!(c.query_first(sql).await.unwrap(), Some(1), "{id}");
        }
        ids.len()
    }
}
