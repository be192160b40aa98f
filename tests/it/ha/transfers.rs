//! Clients that run cross-shard transfers through all proxies, and reconnect after any failure.

use super::deployment::Deployment;
use super::hosts::try_connect;
use crate::distributed_txn::atomic::ledger::Ledger;
use crate::harness::wait::{eventually, within_deadline};
use meta_client::clock::now_ms;
use mysql_async::Error;
use mysql_async::prelude::Queryable;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use tokio::task::JoinHandle;

/// Each client has an account of its own, so that no transfer fails by a conflict.
const CLIENTS: usize = 4;
/// Leaves CPU time for the other tests.
const PAUSE: Duration = Duration::from_millis(20);

#[derive(Default)]
struct Shared {
    is_stopping: AtomicBool,
    /// For each committed transfer: its client's proxy, and when it began and ended.
    commits: Mutex<Vec<(usize, Instant, Instant)>>,
    /// For each committed transfer: its number, and when it began and ended in Unix milliseconds.
    acknowledged: Mutex<Vec<(u64, u64, u64)>>,
    errors: Mutex<Vec<String>>,
}

/// The running clients.
pub struct Transfers(Arc<Shared>, Vec<JoinHandle<()>>);

impl Transfers {
    /// Starts the clients, and waits until transfers commit through both proxies.
    pub async fn start(cluster: &Deployment) -> Transfers {
        let shared = Arc::new(Shared::default());
        let start = |n: usize| {
            let address = cluster.proxies[n / 2].address.clone();
            tokio::spawn(client(cluster.ledger.clone(), n, address, shared.clone()))
        };
        let transfers = Transfers(shared.clone(), (0..CLIENTS).map(start).collect());
        transfers.resume_everywhere().await;
        transfers
    }

    /// Waits for a transfer that began after `since` to commit, through `proxy` or any. Returns how long
    /// after `since` the first one did.
    pub async fn resume(&self, since: Instant, proxy: Option<usize>) -> Duration {
        let first = || {
            let commits = self.0.commits.lock().unwrap();
            let mut later = commits
                .iter()
                .filter(|c| c.1 > since && proxy.is_none_or(|p| p == c.0));
            later.next().map(|c| c.2 - since)
        };
        eventually("transfers commit", async || first().is_some()).await;
        first().unwrap()
    }

    /// Waits for a new transfer to commit through each proxy.
    pub async fn resume_everywhere(&self) {
        for proxy in [0, 1] {
            self.resume(Instant::now(), Some(proxy)).await;
        }
    }

    /// Returns each committed transfer's number, and when it began and ended in Unix milliseconds.
    pub fn acknowledged(&self) -> Vec<(u64, u64, u64)> {
        self.0.acknowledged.lock().unwrap().clone()
    }

    /// Returns the errors that the clients have got so far.
    pub fn errors(&self) -> Vec<String> {
        self.0.errors.lock().unwrap().clone()
    }

    /// Stops the clients, and returns the errors that they got.
    pub async fn stop(self) -> Vec<String> {
        self.0.is_stopping.store(true, Ordering::Relaxed);
        for client in self.1 {
            within_deadline("a client", client).await.unwrap();
        }
        self.0.errors.lock().unwrap().clone()
    }
}

async fn client(ledger: Ledger, n: usize, address: String, shared: Arc<Shared>) {
    let mut conn = None;
    while !shared.is_stopping.load(Ordering::Relaxed) {
        let began = Instant::now();
        let began_ms = now_ms();
        let tx = ledger.number();
        let transfer = async {
            if conn.is_none() {
                let mut new = try_connect(&address).await?;
                new.query_drop("USE bank").await?;
                conn = Some(new);
            }
            ledger.transfer(conn.as_mut().unwrap(), tx, n).await
        };
        match transfer.await {
            Ok(()) => {
                shared
                    .acknowledged
                    .lock()
                    .unwrap()
                    .push((tx, began_ms, now_ms()));
                shared
                    .commits
                    .lock()
                    .unwrap()
                    .push((n / 2, began, Instant::now()));
            }
            Err(error) => {
                conn.take_if(|_| !matches!(error, Error::Server(_)));
                shared.errors.lock().unwrap().push(error.to_string());
            }
        }
        tokio::time::sleep(PAUSE).await;
    }
}
