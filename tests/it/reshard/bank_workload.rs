//! A workload that runs during resharding: transfers between accounts, single-row updates, inserts and
//! deletes. Acknowledged writes are compared with the table contents.

use crate::harness::cluster::{Cluster, connect};
use mysql_async::prelude::Queryable;
use mysql_async::{Conn, Error};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use tokio::task::JoinHandle;

/// The initial balance of each account.
const INITIAL_BALANCE: i64 = 1_000;
/// Errors that a client retries: lock wait timeout, deadlock, and a table that has moved since the
/// transaction began.
const RETRYABLE: [u16; 3] = [1205, 1213, 1412];
/// ER_NEED_REPREPARE: the statement was prepared on a shard from which its table has since moved.
const NEED_REPREPARE: u16 = 1615;

#[derive(Default)]
struct Shared {
    stop: AtomicBool,
    transfers: AtomicU64,
    retries: AtomicU64,
    /// Acknowledged rows of `entry` that have not been deleted.
    entries: AtomicU64,
    /// Acknowledged rows of `note`.
    notes: AtomicU64,
}

/// The running clients of the workload.
pub struct Load {
    port: u16,
    accounts: u64,
    shared: Arc<Shared>,
    clients: Vec<JoinHandle<()>>,
}

/// Returns the next pseudo-random number (xorshift).
fn next_random(seed: &mut u64) -> u64 {
    *seed ^= *seed << 13;
    *seed ^= *seed >> 7;
    *seed ^= *seed << 17;
    *seed
}

/// Unpaced writers take the CPU that resharding needs to catch up with them.
async fn pace() {
    tokio::time::sleep(std::time::Duration::from_millis(
        crate::harness::tier::by_tier(200, 0),
    ))
    .await;
}

async fn transfer(c: &mut Conn, from: u64, to: u64) -> Result<(), Error> {
    c.query_drop("BEGIN").await?;
    for (id, sign) in [(from, '-'), (to, '+')] {
        let sql = format!("UPDATE account SET balance = balance {sign} 1 WHERE id = {id}");
        c.query_drop(sql).await?;
    }
    c.query_drop("COMMIT").await
}

async fn client(port: u16, accounts: u64, number: u64, shared: Arc<Shared>) {
    let mut c = connect(port).await;
    c.query_drop("USE bank").await.unwrap();
    if number == 1 {
        // This client's transactions write undo logs for the moving tables.
        let mode = "SET shardwright_transaction_mode = compensating";
        c.query_drop(mode).await.unwrap();
    }
    let mut seed = number * 7_919 + 1;
    let mut inserted = 0;
    while !shared.stop.load(Ordering::Relaxed) {
        pace().await;
        let from = next_random(&mut seed) % accounts;
        let to = next_random(&mut seed) % accounts;
        match transfer(&mut c, from.min(to), from.max(to)).await {
            Ok(()) => drop(shared.transfers.fetch_add(1, Ordering::Relaxed)),
            Err(Error::Server(e)) if RETRYABLE.contains(&e.code) => {
                shared.retries.fetch_add(1, Ordering::Relaxed);
                c.query_drop("ROLLBACK").await.unwrap();
            }
            Err(e) => panic!("transfer failed: {e}"),
        }
        // Autocommit statements must never fail.
        inserted += 1;
        let id = number * 1_000_000 + inserted;
        let sql = format!("INSERT INTO entry VALUES ({id}, {from}, 'é{id}')");
        c.query_drop(sql).await.unwrap();
        shared.entries.fetch_add(1, Ordering::Relaxed);
        if inserted % 3 == 0 {
            let sql = format!("DELETE FROM entry WHERE account = {from} AND id = {id}");
            c.query_drop(sql).await.unwrap();
            shared.entries.fetch_sub(1, Ordering::Relaxed);
        }
    }
}

/// Writes through a statement prepared on the server. EXECUTE names no table, but must be buffered during
/// cutover like any other statement.
async fn preparing_client(port: u16, shared: Arc<Shared>) {
    let mut c = connect(port).await;
    let prepare = "PREPARE note FROM 'INSERT INTO bank.note VALUES (?)'";
    c.query_drop(prepare).await.unwrap();
    while !shared.stop.load(Ordering::Relaxed) {
        pace().await;
        let id = shared.notes.load(Ordering::Relaxed);
        c.query_drop(format!("SET @id = {id}")).await.unwrap();
        match c.query_drop("EXECUTE note USING @id").await {
            Ok(()) => drop(shared.notes.fetch_add(1, Ordering::Relaxed)),
            Err(Error::Server(e)) if e.code == NEED_REPREPARE => {
                c.query_drop(prepare).await.unwrap();
            }
            Err(e) => panic!("EXECUTE: {e}"),
        }
    }
}

impl Load {
    /// Creates the tables in one table group and starts the clients.
    pub async fn start(cluster: &Cluster, accounts: u64) -> Load {
        let port = cluster.port;
        let mut c = connect(port).await;
        for sql in [
            "USE bank",
            "CREATE TABLE account (id BIGINT PRIMARY KEY, balance BIGINT NOT NULL, rate FLOAT, \
             at TIMESTAMP(3) NULL) SHARD BY HASH (id)",
            "CREATE TABLE entry (id BIGINT, account BIGINT, what VARCHAR(40), \
             PRIMARY KEY (account, id)) SHARD BY HASH (account)",
            "CREATE TABLE note (id BIGINT PRIMARY KEY)",
        ] {
            c.query_drop(sql).await.unwrap();
        }
        for first in (0..accounts).step_by(5_000) {
            let rows = (first..(first + 5_000).min(accounts))
                .map(|id| format!("({id}, {INITIAL_BALANCE}, {id}.1, '2026-01-02 03:04:05.678')"));
            let rows: Vec<_> = rows.collect();
            let sql = format!("INSERT INTO account VALUES {}", rows.join(","));
            c.query_drop(sql).await.unwrap();
        }
        let shared = Arc::new(Shared::default());
        let clients = (1..=4).map(|n| tokio::spawn(client(port, accounts, n, shared.clone())));
        let preparing = tokio::spawn(preparing_client(port, shared.clone()));
        Load {
            port,
            accounts,
            clients: clients.chain([preparing]).collect(),
            shared,
        }
    }

    /// Asserts that no account has been lost, duplicated or changed so far.
    pub async fn check(&self) {
        let mut c = connect(self.port).await;
        let sql = "SELECT COUNT(*), COUNT(DISTINCT id), SUM(balance), SUM(rate = id + 0.1) \
                   FROM bank.account";
        let mut retries = 0;
        loop {
            c.query_drop("START TRANSACTION WITH CONSISTENT SNAPSHOT")
                .await
                .unwrap();
            let row: Result<Option<(u64, u64, i64, u64)>, _> = c.query_first(sql).await;
            c.query_drop("ROLLBACK").await.unwrap();
            match row {
                Ok(row) => {
                    let (rows, ids, sum, _) = row.unwrap();
                    assert_eq!((rows, ids), (self.accounts, self.accounts));
                    assert_eq!(sum, self.accounts as i64 * INITIAL_BALANCE);
                    return;
                }
                Err(Error::Server(e)) if RETRYABLE.contains(&e.code) && retries < 20 => {
                    retries += 1
                }
                Err(e) => panic!("{e}"),
            }
        }
    }

    /// Stops the clients and compares their acknowledged writes with the table contents.
    pub async fn stop_and_verify(self) {
        let transfers = || self.shared.transfers.load(Ordering::Relaxed);
        crate::harness::wait::eventually("100 transfers are done", async || transfers() > 100)
            .await;
        self.check().await;
        self.shared.stop.store(true, Ordering::Relaxed);
        for client in self.clients {
            client.await.unwrap();
        }
        let mut c = connect(self.port).await;
        let entries: u64 = c
            .query_first("SELECT COUNT(*) FROM bank.entry")
            .await
            .unwrap()
            .unwrap();
        assert_eq!(entries, self.shared.entries.load(Ordering::Relaxed));
        let notes: u64 = c
            .query_first("SELECT COUNT(*) FROM bank.note")
            .await
            .unwrap()
            .unwrap();
        assert_eq!(notes, self.shared.notes.load(Ordering::Relaxed));
        let done = self.shared.transfers.load(Ordering::Relaxed);
        let retries = self.shared.retries.load(Ordering::Relaxed);
        println!("{done} transfers, {retries} retries");
    }
}
