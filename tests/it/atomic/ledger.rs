//! Transfers that leave an entry on every shard beside the money: it shows which of them are there in part,
//! lost, or done or undone twice.

use super::bed::{Bed, waiting};
use mysql_async::prelude::Queryable;
use mysql_async::{Conn, Error, OptsBuilder};
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

/// Each has a row on every shard.
const ACCOUNTS: usize = 8;
/// For anything that must happen; far more than it takes.
pub const PATIENCE: Duration = Duration::from_secs(60);
const AGAIN: Duration = Duration::from_millis(10);
/// ER_ERROR_DURING_COMMIT: the outcome is not known.
const IN_DOUBT: u16 = 1180;

/// Where a client logs in: host, port, user, password.
pub type Door = (&'static str, u16, &'static str, &'static str);

/// The tables of one mode, and the answers that clients got to their transfers.
#[derive(Clone)]
pub struct Ledger {
    pub mode: &'static str,
    keys: Vec<u32>,
    last: Arc<AtomicU64>,
    committed: Arc<Mutex<BTreeSet<u64>>>,
    refused: Arc<Mutex<BTreeSet<u64>>>,
}

impl Ledger {
    pub async fn new(bed: &Bed, mode: &'static str) -> Ledger {
        let of_key = |k| (0..ACCOUNTS).map(move |n| format!("({k}, {n}, 0)"));
        let rows: Vec<String> = bed.keys.iter().flat_map(of_key).collect();
        let table = |name, columns, key| {
            format!(
                "CREATE TABLE {name}_{mode} (k INT, n INT, {columns} BIGINT, PRIMARY KEY (k, {key})) \
                 SHARD BY HASH (k)"
            )
        };
        bed.set_up(&[
            table("accounts", "money", "n"),
            table("entries", "tx", "tx"),
            format!("INSERT INTO accounts_{mode} VALUES {}", rows.join(", ")),
        ])
        .await;
        Ledger {
            mode,
            keys: bed.keys.clone(),
            last: Arc::default(),
            committed: Arc::default(),
            refused: Arc::default(),
        }
    }

    pub async fn log_in(&self, (host, port, user, password): Door) -> Conn {
        let mode = format!("SET shardwright_transaction_mode = {}", self.mode);
        let opts = OptsBuilder::default()
            .ip_or_hostname(host)
            .tcp_port(port)
            .user(Some(user))
            .pass(Some(password))
            .prefer_socket(false)
            .init(vec!["USE bank".to_string(), mode]);
        // Its shards may be coming back still.
        let until = Instant::now() + PATIENCE;
        loop {
            match Conn::new(opts.clone()).await {
                Ok(c) => return c,
                Err(e) => assert!(Instant::now() < until, "{e}"),
            }
            tokio::time::sleep(AGAIN).await;
        }
    }

    /// The first shard gives what the others get.
    fn amount(&self, shard: usize) -> i64 {
        match shard {
            0 => 1 - self.keys.len() as i64,
            _ => 1,
        }
    }

    /// The number of a new transfer.
    pub fn number(&self) -> u64 {
        self.last.fetch_add(1, Ordering::Relaxed) + 1
    }

    /// All of a transfer but COMMIT. The shards take turns as home of the accounts.
    pub async fn begin(&self, c: &mut Conn, tx: u64, n: usize) -> Result<(), Error> {
        let mode = self.mode;
        c.query_drop("BEGIN").await?;
        for shard in (0..self.keys.len()).map(|i| (i + n) % self.keys.len()) {
            let (k, amount) = (self.keys[shard], self.amount(shard));
            let entry = format!("INSERT INTO entries_{mode} VALUES ({k}, {n}, {tx})");
            c.query_drop(entry).await?;
            let money = format!(
                "UPDATE accounts_{mode} SET money = money + {amount} WHERE k = {k} AND n = {n}"
            );
            c.query_drop(money).await?;
        }
        Ok(())
    }

    /// Commits what has begun well, and notes the answer.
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

    /// Repeats a transfer until it commits.
    pub async fn insist(&self, c: &mut Conn, n: usize) {
        let mut last = None;
        let attempts = async {
            while let Err(e) = self.transfer(c, self.number(), n).await {
                last = Some(e);
                tokio::time::sleep(AGAIN).await;
            }
        };
        let done = tokio::time::timeout(PATIENCE, attempts).await;
        let mode = self.mode;
        assert!(done.is_ok(), "{mode}: account {n} is not free: {last:?}");
    }

    /// The transfers of a shard once nothing more can become of them. No client may be at work.
    async fn of_shard(&self, c: &mut Conn, shard: usize, what: &str) -> BTreeSet<u64> {
        let (mode, until) = (self.mode, Instant::now() + PATIENCE);
        let accounts = format!("SELECT n, money FROM bank.accounts_{mode} FOR UPDATE");
        // With these locks no branch is open, and none that is left can end unseen.
        let accounts: Vec<(usize, i64)> = loop {
            if waiting(c, "TRUE").await.is_empty() {
                c.query_drop("BEGIN").await.unwrap();
                match c.query(&accounts).await {
                    Ok(rows) if waiting(c, "TRUE").await.is_empty() => break rows,
                    Ok(_) => {}
                    Err(Error::Server(e)) if e.code == 1213 => {}
                    Err(e) => panic!("{what}: {e}"),
                }
                c.query_drop("ROLLBACK").await.unwrap();
            }
            assert!(Instant::now() < until, "{what}: a branch still waits");
            tokio::time::sleep(AGAIN).await;
        };
        let entries = format!("SELECT n, tx FROM bank.entries_{mode}");
        let entries: Vec<(usize, u64)> = c.query(entries).await.unwrap();
        c.query_drop("ROLLBACK").await.unwrap();
        assert_eq!(accounts.len(), ACCOUNTS);
        for (n, money) in accounts {
            let count = entries.iter().filter(|e| e.0 == n).count() as i64;
            let due = count * self.amount(shard);
            assert_eq!(money, due, "{what}: account {n} of shard {shard}");
        }
        entries.into_iter().map(|(_, tx)| tx).collect()
    }

    /// The shards agree with each other and with the answers to clients; the transfers that they have.
    pub async fn audit(&self, bed: &mut Bed, what: &str) -> BTreeSet<u64> {
        let there = self.of_shard(&mut bed.behind[0], 0, what).await;
        for (shard, c) in bed.behind.iter_mut().enumerate().skip(1) {
            let other = self.of_shard(c, shard, what).await;
            let partial: Vec<_> = there.symmetric_difference(&other).collect();
            assert!(
                partial.is_empty(),
                "{what}: not on every shard: {partial:?}"
            );
        }
        let lost = &*self.committed.lock().unwrap() - &there;
        assert!(lost.is_empty(), "{what}: acknowledged and lost: {lost:?}");
        let undead = &*self.refused.lock().unwrap() & &there;
        assert!(undead.is_empty(), "{what}: refused and there: {undead:?}");
        there
    }
}

/// Waits until no shard has an image or a mark of any transaction.
pub async fn tidied_up(bed: &mut Bed) {
    let tables = "SELECT TABLE_NAME FROM information_schema.TABLES \
                  WHERE TABLE_SCHEMA = 'shardwright_sys' AND TABLE_NAME LIKE 'undo%'";
    for c in &mut bed.behind {
        for images in c.query::<String, _>(tables).await.unwrap() {
            let marks = images.replace("undo_", "guard_");
            let left = format!(
                "SELECT (SELECT COUNT(*) FROM shardwright_sys.{images}) + \
                 (SELECT COUNT(gid) FROM shardwright_sys.{marks})"
            );
            super::comes_to(c, &left, 0).await;
        }
    }
}
