//! Compares one table on a primary and on a replica, while both change.
//!
//! Equal checksums settle a range. Unequal ones may only mean that a write came between the two reads, so the
//! range is bisected. A difference counts only if it shows while the primary's rows are locked and the
//! replica has applied the primary's GTIDs.

use super::server_pair::{PairConns, ServerPair};
use bulk::primary_key::PrimaryKey;
use bulk::{ChunkRecovery, ChunkSize, ChunkWorker, KeyBound, ProcessedChunk, TableScan};
use catalog::Table;
use errors::number::{
    ER_BAD_FIELD_ERROR, ER_LOCK_DEADLOCK, ER_LOCK_NOWAIT, ER_LOCK_WAIT_TIMEOUT, ER_NO_SUCH_TABLE,
};
use shard::{ServerConn, ShardError};
use std::time::Duration;
use supervisor::Backoff;
use tokio::time::timeout;

/// How long the replica may take to catch up, without locks and with them. Writers wait for the latter.
const CATCH_UP_MAX: Duration = Duration::from_secs(30);
const LOCKED_MAX: Duration = Duration::from_millis(1_500);
/// The server releases the locks after this long if the proxy freezes.
const WHILE_LOCKED: &str = "SET SESSION wait_timeout = 3";
const WHILE_UNLOCKED: &str = "SET SESSION wait_timeout = DEFAULT";
/// A table without a key is locked as a whole, and so only if it has at most this many rows.
const LOCKED_ROWS_MAX: u64 = 10_000;
/// How often, and at which interval, a range that cannot be divided is compared.
const ROUNDS_MAX: u32 = 10;
const ROUND_PAUSE: Duration = Duration::from_millis(200);
/// The finding that some rows could not be compared.
const UNDECIDED: &str = "undecided";

/// Why a comparison has stopped.
#[derive(Debug, thiserror::Error)]
pub(super) enum ComparisonError {
    #[error(transparent)]
    Shard(#[from] ShardError),
    #[error("the replica does not catch up with its primary")]
    Stalled,
    #[error("{0}")]
    Differs(String),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Checksum {
    rows: u64,
    /// A sum and not an XOR, in which equal rows would cancel each other.
    sum: u128,
}

/// The rows above `low`, up to and including `high`.
#[derive(Clone)]
struct KeyRange {
    low: Option<KeyBound>,
    high: Option<KeyBound>,
}

/// The result of comparing a range.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Compared {
    on_primary: Checksum,
    /// `None` if the replica lacks the table or a column.
    on_replica: Option<Checksum>,
}

impl Compared {
    fn is_equal(self) -> bool {
        self.on_replica == Some(self.on_primary)
    }
}

/// Compares the chunks of one table.
pub(super) struct TableComparison<'c, 'p> {
    servers: &'c mut ServerPair<'p>,
    table: &'c Table,
    /// `None` for a table without a usable key, which is one chunk.
    scan: Option<TableScan>,
    is_undecided: bool,
}

impl<'c, 'p> TableComparison<'c, 'p> {
    pub(super) fn new(servers: &'c mut ServerPair<'p>, table: &'c Table) -> Self {
        let scan = PrimaryKey::of(&table.definition).ok().map(|key| TableScan {
            from: format!("{} {}", table.name.quoted(), key.index_hint()),
            key,
            filter: None,
            large_bytes: None,
        });
        Self {
            servers,
            table,
            scan,
            is_undecided: false,
        }
    }

    /// Returns true if some rows could not be compared.
    pub(super) fn is_undecided(&self) -> bool {
        self.is_undecided
    }

    fn checksum_query(&self, range: &KeyRange) -> String {
        let print = bulk::fingerprint::of_row(&self.table.definition);
        let rows = match &self.scan {
            Some(scan) => {
                let condition = scan.condition(range.low.as_ref(), range.high.as_ref());
                format!("{} WHERE {condition}", scan.from)
            }
            None => self.table.name.quoted(),
        };
        format!("SELECT COUNT(*), IFNULL(SUM({print}), 0) FROM {rows}")
    }

    async fn compare_chunk(
        &mut self,
        low: Option<&KeyBound>,
        size: &mut ChunkSize,
    ) -> Result<ProcessedChunk, ComparisonError> {
        let primary = &mut self.servers.conns().await?.primary;
        let end = match &self.scan {
            Some(scan) => scan.chunk_end(primary, low, None, size).await?,
            None => None,
        };
        let chunk = KeyRange {
            low: low.cloned(),
            high: end.clone(),
        };
        let mut chunk_rows = None;
        let mut unsettled = vec![chunk];
        while let Some(range) = unsettled.pop() {
            let compared = self.compare(&range).await?;
            chunk_rows.get_or_insert(compared.on_primary.rows);
            if compared.is_equal() {
                continue;
            }
            match self.middle(&range, compared.on_primary.rows).await? {
                Some(middle) => {
                    let middle = Some(middle);
                    unsettled.push(KeyRange {
                        low: middle.clone(),
                        high: range.high,
                    });
                    unsettled.push(KeyRange {
                        low: range.low,
                        high: middle,
                    });
                }
                None => self.settle(&range).await?,
            }
        }
        Ok(ProcessedChunk {
            end,
            rows: chunk_rows.unwrap_or_default(),
        })
    }

    /// Compares a range without locks.
    async fn compare(&mut self, range: &KeyRange) -> Result<Compared, ComparisonError> {
        let sql = self.checksum_query(range);
        let conns = self.servers.conns().await?;
        if !conns.catch_up(CATCH_UP_MAX).await? {
            return Err(ComparisonError::Stalled);
        }
        let (on_primary, on_replica) = tokio::try_join!(
            checksum(&mut conns.primary, &sql),
            replica_checksum(&mut conns.replica, &sql)
        )?;
        Ok(Compared {
            on_primary,
            on_replica,
        })
    }

    /// Returns the key that divides a range of about `rows` rows; `None` if it cannot be divided.
    async fn middle(
        &mut self,
        range: &KeyRange,
        rows: u64,
    ) -> Result<Option<KeyBound>, ShardError> {
        let Some(scan) = self.scan.as_ref().filter(|_| rows > 1) else {
            return Ok(None);
        };
        let primary = &mut self.servers.conns().await?.primary;
        let middle = scan
            .key_at(primary, range.low.as_ref(), range.high.as_ref(), rows / 2)
            .await?;
        Ok(middle.filter(|middle| Some(middle) != range.high.as_ref()))
    }

    /// Decides about a range that has seemed to differ and cannot be divided.
    async fn settle(&mut self, range: &KeyRange) -> Result<(), ComparisonError> {
        let mut rounds = Backoff::fixed(ROUND_PAUSE).attempts(ROUNDS_MAX);
        let mut results = Vec::new();
        while rounds.next_attempt().await {
            let compared = self.compare(range).await?;
            if compared.is_equal() {
                return Ok(());
            }
            if compared.on_primary.rows > LOCKED_ROWS_MAX {
                results.push(compared);
                continue;
            }
            match self.compare_locked(range, compared.on_primary.rows).await? {
                Some(true) => return Ok(()),
                Some(false) => return Err(ComparisonError::Differs(self.describe(range).await?)),
                None => {}
            }
        }
        // Rows that nobody changes need no locks.
        if results.len() == ROUNDS_MAX as usize
            && results.iter().all(|result| *result == results[0])
        {
            return Err(ComparisonError::Differs(self.describe(range).await?));
        }
        self.is_undecided = true;
        Ok(())
    }

    /// Returns whether the range is equal at equal GTIDs; `None` if it is in use, or the replica is too slow.
    async fn compare_locked(
        &mut self,
        range: &KeyRange,
        rows: u64,
    ) -> Result<Option<bool>, ShardError> {
        let sql = self.checksum_query(range);
        let locking = if self.table.definition.non_transactional {
            format!("LOCK TABLES {} READ", self.table.name.quoted())
        } else {
            "BEGIN".to_string()
        };
        let mut prober = self.servers.connect_to_primary().await?;
        let conns = self.servers.conns().await?;
        conns.primary.run(WHILE_LOCKED).await?;
        let compared = async {
            conns.primary.run(&locking).await?;
            compare_under_locks(conns, &mut prober, &sql, rows).await
        };
        let is_equal = match timeout(LOCKED_MAX, compared).await {
            Ok(Ok(is_equal)) => is_equal,
            Ok(Err(error)) if is_locked(&error) => None,
            Ok(Err(error)) => return Err(error),
            Err(_) => {
                self.servers.close();
                return Ok(None);
            }
        };
        // Their success proves that the locks were held until now.
        for release in ["ROLLBACK", "UNLOCK TABLES", WHILE_UNLOCKED] {
            conns.primary.run(release).await?;
        }
        Ok(is_equal)
    }

    async fn describe(&mut self, range: &KeyRange) -> Result<String, ShardError> {
        let name = &self.table.name;
        let text = format!("its rows of {name} differ from the primary's");
        let Some(scan) = &self.scan else {
            return Ok(text);
        };
        let condition = scan.condition(range.low.as_ref(), range.high.as_ref());
        let sql = format!(
            "SELECT {} FROM {} WHERE {condition} LIMIT 1",
            scan.key.shown_list(),
            scan.from
        );
        let rows = self.servers.conns().await?.primary.rows_of(&sql).await?;
        Ok(match rows.first().and_then(|row| row.first()) {
            Some(key) => format!("{text}, first at or next to the key ({key})"),
            None => text,
        })
    }
}

/// Runs in a transaction on the primary.
async fn compare_under_locks(
    conns: &mut PairConns,
    prober: &mut ServerConn,
    sql: &str,
    rows: u64,
) -> Result<Option<bool>, ShardError> {
    // Waiting for one row while holding others could make an application the victim of a deadlock.
    let no_wait = if rows > 1 { "NOWAIT" } else { "" };
    let locking =
        format!("{sql} /*M! LOCK IN SHARE MODE {no_wait} */ /*!80000 FOR SHARE {no_wait} */");
    let on_primary = checksum(&mut conns.primary, &locking).await?;
    // MySQL releases a transaction's locks before it shows its GTID, but not after a later commit has ended.
    bulk::commit_probe(prober).await?;
    if !conns.catch_up(LOCKED_MAX).await? {
        return Ok(None);
    }
    let on_replica = replica_checksum(&mut conns.replica, sql).await?;
    Ok(Some(on_replica == Some(on_primary)))
}

async fn checksum(conn: &mut ServerConn, sql: &str) -> Result<Checksum, ShardError> {
    let result = conn.rows_of(sql).await?;
    let parsed = result.first().and_then(|row| {
        Some(Checksum {
            rows: row.first()?.parse().ok()?,
            sum: row.get(1)?.parse().ok()?,
        })
    });
    parsed.ok_or_else(|| conn.broken("a malformed checksum"))
}

/// Returns `None` if the replica lacks the table or a column.
async fn replica_checksum(
    replica: &mut ServerConn,
    sql: &str,
) -> Result<Option<Checksum>, ShardError> {
    match checksum(replica, sql).await {
        Err(error) if has_code(&error, &[ER_NO_SUCH_TABLE, ER_BAD_FIELD_ERROR]) => Ok(None),
        other => other.map(Some),
    }
}

fn has_code(error: &ShardError, codes: &[u16]) -> bool {
    matches!(error, ShardError::Server { err, .. } if codes.contains(&err.code))
}

fn is_locked(error: &ShardError) -> bool {
    has_code(
        error,
        &[ER_LOCK_WAIT_TIMEOUT, ER_LOCK_NOWAIT, ER_LOCK_DEADLOCK],
    )
}

impl ChunkWorker for TableComparison<'_, '_> {
    type Error = ComparisonError;
    const ROWS_MAX: u32 = 20_000;

    async fn process(
        &mut self,
        low: Option<&KeyBound>,
        size: &mut ChunkSize,
    ) -> Result<ProcessedChunk, ComparisonError> {
        self.compare_chunk(low, size).await
    }

    async fn checkpoint_conn(&mut self) -> Result<&mut ServerConn, ComparisonError> {
        Ok(&mut self.servers.conns().await?.primary)
    }

    fn recover(&mut self, error: &ComparisonError) -> ChunkRecovery {
        self.servers.close();
        match error {
            ComparisonError::Shard(_) => ChunkRecovery::Repeat,
            ComparisonError::Stalled | ComparisonError::Differs(_) => ChunkRecovery::Fail,
        }
    }

    fn findings(&self) -> Option<Vec<String>> {
        Some(Vec::from_iter(
            self.is_undecided.then(|| UNDECIDED.to_string()),
        ))
    }

    fn restore(&mut self, findings: Vec<String>) {
        self.is_undecided = !findings.is_empty();
    }
}
