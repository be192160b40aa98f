//! Reads lock waits: which transactions wait, and which block them.
//!
//! MariaDB does not identify a blocker that has only done locking reads, because all such transactions have
//! id 0. The blocker is then one of those that held locks before the wait began.

use super::transaction::{Begin, NextTransaction};
use crate::commands::engine::EngineCommand;
use crate::conn::ServerConn;
use crate::error::ShardError;
use catalog::Capability;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};

/// Maximum (request, blocker) pairs read at once. A row with n waiters has up to n * n / 2 pairs.
const PAIRS_MAX: usize = 20_000;

const MARIADB: &str = "\
SELECT CONCAT(w.requested_lock_id, ' ', r.trx_wait_started), r.trx_mysql_thread_id, \
 r.trx_id <> 0 AND b.trx_id <> 0, b.trx_mysql_thread_id, CONCAT(b.trx_id, ' ', b.trx_started) \
FROM information_schema.INNODB_LOCK_WAITS w \
JOIN information_schema.INNODB_TRX r \
 ON r.trx_id = w.requesting_trx_id AND r.trx_requested_lock_id = w.requested_lock_id \
JOIN information_schema.INNODB_TRX b \
 ON b.trx_id = w.blocking_trx_id AND b.trx_mysql_thread_id <> r.trx_mysql_thread_id \
 AND (b.trx_id <> 0 OR b.trx_lock_structs > 0 AND b.trx_started <= r.trx_wait_started)";

const MYSQL: &str = "\
SELECT w.REQUESTING_ENGINE_LOCK_ID, r.trx_mysql_thread_id, 1, b.trx_mysql_thread_id, b.trx_id \
FROM performance_schema.data_lock_waits w \
JOIN information_schema.INNODB_TRX r ON r.trx_id = w.REQUESTING_ENGINE_TRANSACTION_ID \
JOIN information_schema.INNODB_TRX b ON b.trx_id = w.BLOCKING_ENGINE_TRANSACTION_ID";

const METADATA_WAITERS: &str = "SELECT ID, CRC32(INFO), LEFT(INFO, 1000) \
FROM information_schema.PROCESSLIST WHERE STATE = 'Waiting for table metadata lock' AND INFO IS NOT NULL";
const TRANSACTIONS: &str =
    "SELECT trx_mysql_thread_id, trx_started FROM information_schema.INNODB_TRX";

/// A transaction that blocks a lock request.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct LockBlocker {
    /// The blocker's server thread id.
    pub thread_id: u64,
    /// Distinguishes this transaction from later ones on the same thread.
    pub transaction: String,
}

/// A waiting lock request.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ServerLockWait {
    /// The waiting server thread's id.
    pub thread_id: u64,
    /// Distinguishes this request from later ones on the same thread.
    pub request: String,
    /// Certain blockers: the request waits for all of them.
    pub all_of: Vec<LockBlocker>,
    /// Possible blockers: if the list is not empty, the request waits for at least one of them.
    pub one_of: Vec<LockBlocker>,
}

impl ServerConn {
    /// Returns the current waits for row locks and around DDL, or `None` if the server served a stale cache.
    /// InnoDB refreshes that cache only after 0.1 s without a read, so other readers can keep it stale.
    pub async fn lock_waits(&mut self) -> Result<Option<Vec<ServerLockWait>>, ShardError> {
        self.lock_waits_up_to(usize::MAX).await
    }

    /// Like [`Self::lock_waits`], but omits InnoDB's row lock waits if there are more than `waiters_max`: the
    /// cost of listing their blockers grows at least with the square of their number.
    pub async fn lock_waits_up_to(
        &mut self,
        waiters_max: usize,
    ) -> Result<Option<Vec<ServerLockWait>>, ShardError> {
        if !self.has(Capability::InnoDb) {
            let pairs = self
                .ask_engine(EngineCommand::LockWaits, &[PAIRS_MAX.to_string()])
                .await?;
            return Ok(Some(waits(&pairs, PAIRS_MAX)));
        }
        // Start a transaction: if the list shows it with the current query text, the list is fresh.
        let repeatable = NextTransaction {
            isolation: Some("REPEATABLE READ".to_string()),
            read_only: None,
        };
        let begin = Begin {
            snapshot: true,
            read_only: None,
        };
        self.plan_transaction(Some(&repeatable), Some(begin), &[]);
        let waits = self.lock_waits_if_fresh(waiters_max).await;
        self.rollback().await?;
        waits
    }

    async fn lock_waits_if_fresh(
        &mut self,
        waiters_max: usize,
    ) -> Result<Option<Vec<ServerLockWait>>, ShardError> {
        static ASKED: AtomicU64 = AtomicU64::new(0);
        let number = ASKED.fetch_add(1, Ordering::Relaxed);
        let sql = format!(
            "SELECT trx_query FROM information_schema.INNODB_TRX \
             WHERE trx_mysql_thread_id = {} AND {number} = {number} OR trx_state = 'LOCK WAIT'",
            self.thread_id
        );
        let seen = self.internal_rows(&sql).await?;
        if !seen.iter().flatten().any(|query| *query == sql) {
            return Ok(None);
        }
        let pairs = if self.version.contains("MariaDB") {
            MARIADB
        } else {
            MYSQL
        };
        // All rows but this connection's own are waiters.
        let mut pairs = if (1..=waiters_max).contains(&(seen.len() - 1)) {
            self.bounded_rows(pairs).await?
        } else {
            Vec::new()
        };
        let waiters = self.bounded_rows(METADATA_WAITERS).await?;
        if !waiters.is_empty() {
            pairs.extend(ddl_pairs(&waiters, &self.bounded_rows(TRANSACTIONS).await?));
        }
        Ok(Some(waits(&pairs, PAIRS_MAX)))
    }

    async fn bounded_rows(&mut self, query: &str) -> Result<Vec<Vec<String>>, ShardError> {
        self.internal_rows(&format!("{query} LIMIT {PAIRS_MAX}"))
            .await
    }
}

/// Infers the waits around a DDL statement that waits for a metadata lock, since servers do not list the
/// holders by default: it waits for the open transactions, and the other waiters are queued behind it.
/// `waiters` are rows of (thread, request, statement), and `transactions` rows of (thread, start).
fn ddl_pairs(waiters: &[Vec<String>], transactions: &[Vec<String>]) -> Vec<Vec<String>> {
    let waiters = Vec::from_iter(waiters.iter().filter_map(|row| row.first_chunk::<3>()));
    let Some([ddl, ddl_request, _]) = waiters.iter().find(|[.., text]| is_ddl(text)) else {
        return Vec::new();
    };
    let pair = |request: &str, thread: &str, blocker: &str, transaction: &str| {
        Vec::from([request, thread, "1", blocker, transaction].map(str::to_string))
    };
    let queued = waiters.iter().filter(|[thread, ..]| thread != ddl);
    let queued = queued.map(|[thread, request, _]| pair(request, thread, ddl, ddl_request));
    let holders = transactions.iter().filter_map(|row| row.first_chunk::<2>());
    let holders = holders.filter(|[thread, _]| waiters.iter().all(|[waiter, ..]| waiter != thread));
    let awaited = holders.map(|[thread, start]| pair(ddl_request, ddl, thread, start));
    queued.chain(awaited).collect()
}

fn is_ddl(statement: &str) -> bool {
    let mut rest = statement.trim_start();
    while let Some(end) = [("/*", "*/"), ("--", "\n"), ("#", "\n")]
        .iter()
        .find_map(|(start, end)| rest.starts_with(start).then_some(end))
    {
        rest = rest
            .split_once(end)
            .map_or("", |(_, after)| after.trim_start());
    }
    let verb = rest.split_whitespace().next().unwrap_or_default();
    ["ALTER", "CREATE", "DROP", "OPTIMIZE"]
        .iter()
        .any(|ddl| verb.eq_ignore_ascii_case(ddl))
}

/// Groups rows of (request, thread, certain, blocking thread, blocking transaction) by request. With `max`
/// rows the input may be truncated.
fn waits(pairs: &[Vec<String>], max: usize) -> Vec<ServerLockWait> {
    let mut out: BTreeMap<(u64, &str), ServerLockWait> = BTreeMap::new();
    for pair in pairs {
        let [request, thread_id, sure, holder, transaction] = &pair[..] else {
            continue;
        };
        let (Ok(thread_id), Ok(holder)) = (thread_id.parse(), holder.parse()) else {
            continue;
        };
        let wait = out
            .entry((thread_id, request))
            .or_insert_with(|| ServerLockWait {
                thread_id,
                request: request.clone(),
                ..Default::default()
            });
        let holder = LockBlocker {
            thread_id: holder,
            transaction: transaction.clone(),
        };
        if sure == "1" {
            wait.all_of.push(holder)
        } else {
            wait.one_of.push(holder)
        }
    }
    let mut out: Vec<ServerLockWait> = out.into_values().collect();
    for wait in &mut out {
        wait.all_of.sort();
        wait.all_of.dedup();
        wait.one_of.sort();
        wait.one_of.dedup();
        if pairs.len() >= max {
            // The actual blocker may be among the truncated rows.
            wait.one_of.clear();
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pair(text: &str) -> Vec<String> {
        text.split(',').map(str::to_string).collect()
    }

    #[test]
    fn certain_and_possible_blockers_are_separated() {
        let pairs = [
            "r1,5,1,6,a",
            "r1,5,0,7,b",
            "r1,5,0,8,c",
            "r1,5,0,7,b",
            "r1,9,1,5,d",
        ]
        .map(pair);
        let found = waits(&pairs, 10);
        let threads = |list: &[LockBlocker]| list.iter().map(|h| h.thread_id).collect::<Vec<_>>();
        assert_eq!(found.len(), 2);
        assert_eq!((found[0].thread_id, &*found[0].request), (5, "r1"));
        assert_eq!(threads(&found[0].all_of), [6]);
        assert_eq!(threads(&found[0].one_of), [7, 8]);
        assert_eq!(threads(&found[1].all_of), [5]);
        let cut = waits(&pairs, 5);
        assert_eq!(threads(&cut[0].all_of), [6]);
        assert!(
            cut[0].one_of.is_empty(),
            "the actual blocker may have been truncated"
        );
    }
}
