//! A transfer workload that writes a ledger entry on every shard along with the balance change. The entries
//! reveal transfers that are partial, lost, or applied or undone twice.

use super::testbed::{Testbed, in_doubt_branches};
use mysql_async::prelude::Queryable;
use mysql_async::{Conn, Error, OptsBuilder};
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

/// Number of accounts. Each has a row on every shard.
const ACCOUNTS: usize = 8;
/// Timeout for anything that must eventually happen; far longer than it normally takes.
pub const TIMEOUT: Duration = Duration::from_secs(60);
const RETRY_DELAY: Duration = Duration::from_millis(10);
/// ER_ERROR_DURING_COMMIT: the outcome is not known.
const IN_DOUBT: u16 = 1180;

/// A client's host, port, user and password.
#[derive(Clone, Copy)]
pub struct LoginInfo {
    pub host: &'static str,
    pub port: u16,
    pub user: &'static str,
    pub password: &'static str,
}

/// The tables of one transaction mode, and the outcomes reported to clients.
#[derive(Clone)]
pub struct Ledger {
    pub mode: &'static str,
    keys: Vec<u32>,
    last: Arc<AtomicU64>,
    committed: Arc<Mutex<BTreeSet<u64>>>,
    refused: Arc<Mutex<BTreeSet<u64>>>,
}

impl Ledger {
    pub async fn new(bed: &Testbed, mode: &'static str) -> Ledger {
        let (ledger, statements) = Ledger::on_keys(&bed.keys, mode);
        bed.set_up(&statements).await;
        ledger
    }

    /// Returns a ledger with one of `keys` on each shard, and the statements that create its tables.
    pub fn on_keys(keys: &[u32], mode: &'static str) -> (Ledger, [String; 3]) {
        let of_key = |k| (0..ACCOUNTS).map(move |n| format!("({k}, {n}, 0)"));
        let rows: Vec<String> = keys.iter().flat_map(of_key).collect();
        let table = |name, columns, key| {
            format!(
                "CREATE TABLE {name}_{mode} (k INT, n INT, {columns} BIGINT, PRIMARY KEY (k, {key})) \
                 SHARD BY HASH (k)"
            )
        };
        let statements = [
            table("accounts", "money", "n"),
            table("entries", "tx", "tx"),
            format!("INSERT INTO accounts_{mode} VALUES {}", rows.join(", ")),
        ];
        let ledger = Ledger {
            mode,
            keys: keys.to_vec(),
            last: Arc::default(),
            committed: Arc::default(),
            refused: Arc::default(),
        };
        (ledger, statements)
    }

    pub async fn log_in(&self, login: LoginInfo) -> Conn {
        let mode = format!("SET shardwright_transaction_mode = {}", self.mode);
        let opts = OptsBuilder::default()
            .ip_or_hostname(login.host)
            .tcp_port(login.port)
            .user(Some(login.user))
            .pass(Some(login.password))
            .prefer_socket(false)
            .init(vec!["USE bank".to_string(), mode]);
        // The proxy's shards may still be restarting.
        let until = Instant::now() + TIMEOUT;
        loop {
            match Conn::new(opts.clone()).await {
                Ok(c) => return c,
                Err(e) => assert!(Instant::now() < until, "{e}"),
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }

    /// A transfer's balance change on a shard. The first shard pays what the others receive.
    fn amount(&self, shard: usize) -> i64 {
        match shard {
            0 => 1 - self.keys.len() as i64,
            _ => 1,
        }
    }

    /// Allocates the number of a new transfer.
    pub fn number(&self) -> u64 {
        self.last.fetch_add(1, Ordering::Relaxed) + 1
    }

    /// Runs a transfer on account `n`, without the COMMIT. The coordinator shard rotates with the account.
    pub async fn begin(&self, c: &mut Conn, tx: u64, n: usize) -> Result<(), Error> {
        let mode = self.mode;
        c.query_drop("BEGIN").await?;
        for shard in (0..self.keys.len()).map(|i| (i + n) % self.keys.len()) {
            let k = self.keys[shard];
            let amount = self.amount(shard);
            let entry = format!("INSERT INTO entries_{mode} VALUES ({k}, {n}, {tx})");
            c.query_drop(entry).await?;
            let money = format!(
                "UPDATE accounts_{mode} SET money = money + {amount} WHERE k = {k} AND n = {n}"
            );
            c.query_drop(money).await?;
        }
        Ok(())
    }

    /// Commits a transfer if `begun` succeeded, and records the outcome.
    pub async fn end(&self, c: &mut Conn, tx: u64, begun: Result<(), Error>) -> Result<(), Error> {
        let (was_sent, ended) = match begun {
            Ok(()) => (true, c.query_drop("COMMIT").await),
            Err(e) => (false, Err(e)),
        };
        let Err(error) = &ended else {
            self.committed.lock().unwrap().insert(tx);
            return ended;
        };
        if !was_sent || matches!(error, Error::Server(e) if e.code != IN_DOUBT) {
            self.refused.lock().unwrap().insert(tx);
        }
        let _ = c.query_drop("ROLLBACK").await;
        ended
    }

    pub async fn transfer(&self, c: &mut Conn, tx: u64, n: usize) -> Result<(), Error> {
        let begun = self.begin(c, tx, n).await;
        self.end(c, tx, begun).await
    }

    /// Retries a transfer until it commits.
    pub async fn retry_transfer(&self, c: &mut Conn, n: usize) {
        let mut last = None;
        let attempts = async {
            while let Err(e) = self.transfer(c, self.number(), n).await {
                last = Some(e);
                tokio::time::sleep(RETRY_DELAY).await;
            }
        };
        let done = tokio::time::timeout(TIMEOUT, attempts).await;
        let mode = self.mode;
        assert!(
            done.is_ok(),
            "{mode}: account {n} is still locked: {last:?}"
        );
    }

    /// Returns a shard's transfers once all are resolved. No client may be running.
    async fn shard_transfers(&self, c: &mut Conn, shard: usize, what: &str) -> BTreeSet<u64> {
        let mode = self.mode;
        let until = Instant::now() + TIMEOUT;
        let accounts = format!("SELECT n, money FROM bank.accounts_{mode} FOR UPDATE");
        // While these locks are held no branch is active, and no remaining branch can end unnoticed.
        let accounts: Vec<(usize, i64)> = loop {
            if in_doubt_branches(c, "TRUE").await.is_empty() {
                c.query_drop("BEGIN").await.unwrap();
                match c.query(&accounts).await {
                    Ok(rows) if in_doubt_branches(c, "TRUE").await.is_empty() => break rows,
                    Ok(_) => {}
                    Err(Error::Server(e)) if e.code == 1213 => {}
                    Err(e) => panic!("{what}: {e}"),
                }
                c.query_drop("ROLLBACK").await.unwrap();
            }
            assert!(Instant::now() < until, "{what}: a branch is still in doubt");
            tokio::time::sleep(RETRY_DELAY).await;
        };
        let entries = format!("SELECT n, tx FROM bank.entries_{mode}");
        let entries: Vec<(usize, u64)> = c.query(entries).await.unwrap();
        c.query_drop("ROLLBACK").await.unwrap();
        assert_eq!(accounts.len(), ACCOUNTS);
        for (n, money) in accounts {
            let count = entries.iter().filter(|e| e.0 == n).count() as i64;
            let expected = count * self.amount(shard);
            assert_eq!(money, expected, "{what}: account {n} of shard {shard}");
        }
        entries.into_iter().map(|(_, tx)| tx).collect()
    }

    /// Asserts that the shards agree with each other and with the outcomes reported to clients. Returns the
    /// applied transfers.
    pub async fn audit(&self, bed: &mut Testbed, what: &str) -> BTreeSet<u64> {
        self.audit_servers(&mut bed.direct, what).await
    }

    /// Like [`Self::audit`], over direct connections to the primaries.
    pub async fn audit_servers(&self, direct: &mut [Conn], what: &str) -> BTreeSet<u64> {
        let applied = self.shard_transfers(&mut direct[0], 0, what).await;
        for (shard, c) in direct.iter_mut().enumerate().skip(1) {
            let other = self.shard_transfers(c, shard, what).await;
            let partial: Vec<_> = applied.symmetric_difference(&other).collect();
            assert!(
                partial.is_empty(),
                "{what}: not on every shard: {partial:?}"
            );
        }
        let lost = &*self.committed.lock().unwrap() - &applied;
        assert!(lost.is_empty(), "{what}: acknowledged and lost: {lost:?}");
        let phantom = &*self.refused.lock().unwrap() & &applied;
        assert!(
            phantom.is_empty(),
            "{what}: refused but applied: {phantom:?}"
        );
        applied
    }
}

/// Waits until no shard has any undo record or lock record.
pub async fn wait_for_purge(bed: &mut Testbed) {
    let tables = "SELECT TABLE_NAME FROM information_schema.TABLES \
                  WHERE TABLE_SCHEMA = 'shardwright_sys' AND TABLE_NAME LIKE 'undo%'";
    for c in &mut bed.direct {
        for undo_table in c.query::<String, _>(tables).await.unwrap() {
            let left = format!(
                "SELECT (SELECT COUNT(*) FROM shardwright_sys.{undo_table}) + \
                 (SELECT COUNT(gid) FROM shardwright_sys.row_lock)"
            );
            super::wait_for(c, &left, 0).await;
        }
    }
}
