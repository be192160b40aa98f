//! Writers that insert, update and delete whatever dies, and know of each row what it may be.

use crate::cluster::try_connect;
use mysql_async::Conn;
use mysql_async::prelude::Queryable;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU16, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::task::JoinHandle;

/// By id, the value that a row has, `None` if it is not there; two of them where an answer was lost.
type Known = BTreeMap<u64, Vec<Option<String>>>;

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

/// The row that a writer changes in a step, its value afterwards, and the statement.
fn change(known: &Known, first: u64, step: u64) -> (u64, Option<String>, String) {
    let (new, value) = (first + step, format!("step {step}"));
    // One whose answer was lost may still change: it is left alone.
    let mut own = known.range(first + step * (step % 97) / 97..new);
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
            // Else the table grows faster than many rounds can move it.
            tokio::time::sleep(Duration::from_millis(crate::tier::by_tier(40, 10))).await;
            step += 1;
            let (id, value, sql) = change(&shared.known.lock().unwrap(), first, step);
            let done = c.query_drop(&sql).await;
            // A row that is missing for a while must not go unnoticed because it is to be deleted.
            assert!(done.is_err() || c.affected_rows() == 1, "no row: {sql}");
            let mut known = shared.known.lock().unwrap();
            if done.is_err() {
                known.entry(id).or_insert(vec![None]).push(value);
                break;
            }
            known.insert(id, vec![value]);
        }
    }
}

impl Ledger {
    /// What makes the table.
    pub const SCHEMA: [&str; 2] = [
        "CREATE DATABASE ledger",
        "CREATE TABLE ledger.row (id BIGINT, k TINYINT, v VARCHAR(20), PRIMARY KEY (id, k)) \
         SHARD BY HASH (id)",
    ];

    /// Starts to write.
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
        let there: BTreeMap<u64, String> = rows.iter().cloned().collect();
        assert_eq!(there.len(), rows.len(), "rows are there twice");
        for (id, values) in &known {
            let value = there.get(id).cloned();
            assert!(
                values.contains(&value),
                "row {id} is {value:?}, not {values:?}"
            );
        }
        let ids: Vec<_> = there.keys().collect();
        let strange = ids.iter().find(|id| !known.contains_key(id));
        assert_eq!(strange, None, "no writer wrote it");
        // By its key a row is looked for where the catalog says that it is.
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
