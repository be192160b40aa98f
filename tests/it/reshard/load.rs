//! Clients that go on while rows move: transfers between accounts, changes of one row, new rows and rows
//! that go. What they were told is compared with what is there.

use crate::cluster::{Cluster, connect};
use mysql_async::prelude::Queryable;
use mysql_async::{Conn, Error};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use tokio::task::JoinHandle;

/// What each account has at the start.
const EACH: i64 = 1_000;
/// Errors after which a client tries again: lock waits, deadlocks, a table that has moved since the
/// transaction began.
const AGAIN: [u16; 3] = [1205, 1213, 1412];
/// ER_NEED_REPREPARE: a text that was prepared on a shard whose table has gone to another.
const PREPARE_AGAIN: u16 = 1615;

#[derive(Default)]
struct Shared {
    stop: AtomicBool,
    transfers: AtomicU64,
    again: AtomicU64,
    /// Rows of `entry` that were acknowledged, and not deleted.
    entries: AtomicU64,
    /// Rows of `note` that were acknowledged.
    notes: AtomicU64,
}

/// The clients.
pub struct Load {
    port: u16,
    accounts: u64,
    shared: Arc<Shared>,
    clients: Vec<JoinHandle<()>>,
}

/// A number that looks like no other before it.
fn next(seed: &mut u64) -> u64 {
    *seed ^= *seed << 13;
    *seed ^= *seed >> 7;
    *seed ^= *seed << 17;
    *seed
}

/// Unpaced writers take the CPU that resharding needs to catch up with them.
async fn pace() {
    tokio::time::sleep(std::time::Duration::from_millis(crate::tier::by_tier(
        200, 0,
    )))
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
        // Its transactions keep images of the tables that move.
        let mode = "SET shardwright_transaction_mode = compensating";
        c.query_drop(mode).await.unwrap();
    }
    let (mut seed, mut own) = (number * 7_919 + 1, 0);
    while !shared.stop.load(Ordering::Relaxed) {
        pace().await;
        let (from, to) = (next(&mut seed) % accounts, next(&mut seed) % accounts);
        match transfer(&mut c, from.min(to), from.max(to)).await {
            Ok(()) => drop(shared.transfers.fetch_add(1, Ordering::Relaxed)),
            Err(Error::Server(e)) if AGAIN.contains(&e.code) => {
                shared.again.fetch_add(1, Ordering::Relaxed);
                c.query_drop("ROLLBACK").await.unwrap();
            }
            Err(e) => panic!("a transfer: {e}"),
        }
        // What is a transaction of its own sees no error at all.
        own += 1;
        let id = number * 1_000_000 + own;
        let sql = format!("INSERT INTO entry VALUES ({id}, {from}, 'é{id}')");
        c.query_drop(sql).await.unwrap();
        shared.entries.fetch_add(1, Ordering::Relaxed);
        if own % 3 == 0 {
            let sql = format!("DELETE FROM entry WHERE account = {from} AND id = {id}");
            c.query_drop(sql).await.unwrap();
            shared.entries.fetch_sub(1, Ordering::Relaxed);
        }
    }
}

/// Writes by a text that its server has prepared: it names no table, and must wait with the others.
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
            Err(Error::Server(e)) if e.code == PREPARE_AGAIN => {
                c.query_drop(prepare).await.unwrap();
            }
            Err(e) => panic!("EXECUTE: {e}"),
        }
    }
}

impl Load {
    /// Makes the tables, in one table group, and starts.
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
                .map(|id| format!("({id}, {EACH}, {id}.1, '2026-01-02 03:04:05.678')"));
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

    /// Nothing was lost, doubled or changed so far.
    pub async fn check(&self) {
        let mut c = connect(self.port).await;
        let sql = "SELECT COUNT(*), COUNT(DISTINCT id), SUM(balance), SUM(rate = id + 0.1) \
                   FROM bank.account";
        let mut again = 0;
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
                    assert_eq!(sum, self.accounts as i64 * EACH);
                    return;
                }
                Err(Error::Server(e)) if AGAIN.contains(&e.code) && again < 20 => again += 1,
                Err(e) => panic!("{e}"),
            }
        }
    }

    /// Ends the clients, and compares what they were told with what is there.
    pub async fn end(self) {
        let transfers = || self.shared.transfers.load(Ordering::Relaxed);
        crate::wait::eventually("100 transfers are done", async || transfers() > 100).await;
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
        let again = self.shared.again.load(Ordering::Relaxed);
        println!("{done} transfers, {again} tried again");
    }
}
