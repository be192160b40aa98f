//! Backfills global indexes while applications write.
//!
//! A chunk is read with shared locks, which waits for transactions that are older than the index, and its
//! entries are inserted while the locks are held. To keep writers from becoming deadlock victims, a chunk
//! with a locked row is halved, and only a chunk of one row waits for its lock.
//!
//! A provisional commit holds no locks, and its undo restores deleted rows without their entries. So the
//! before images in a chunk get entries too; gap locks keep an undo from completing between the two reads.

use super::error::IndexError;
use super::key_access::{KeyAccess, LOCKED_VALUES_MAX, RowEntry};
use super::key_reader::{BATCH_VALUES, Bound, CHUNK_ROWS, shared_lock};
use crate::ReshardError;
use crate::backfill::load_throttle::Throttle;
use crate::server::connections::{Role, Servers};
use catalog::reshard::ReshardLimits;
use catalog::{Catalog, ShardId, Table};
use router::plan::global_keys::{GlobalKeys, KeyTuple, RowValues, TrackedKey};
use shard::ServerConn;
use std::sync::Arc;
use std::time::Duration;
use supervisor::Backoff;
use tokio::time::Instant;

/// How long the build may make no progress because of row locks or throttling, before it fails.
const STALL_TIMEOUT: Duration = Duration::from_secs(120);
const THROTTLE_POLL: Duration = Duration::from_millis(100);

/// The backfill of the `Building` indexes of one table.
pub(super) struct IndexBuild {
    pub keys: Vec<KeyAccess>,
    pub pace: BuildPace,
    has_waited_for_older_commits: bool,
}

/// Holds a build back while its servers are busy.
pub(super) struct BuildPace {
    servers: Servers,
    table: Arc<Table>,
    throttle: Throttle,
}

impl BuildPace {
    /// Waits while a server is overloaded, a replica lags, or the table is being cut over.
    pub(super) async fn wait(&mut self) -> Result<(), IndexError> {
        let mut retries = Backoff::fixed(THROTTLE_POLL).within(STALL_TIMEOUT);
        loop {
            self.throttle.refresh(&ReshardLimits::default()).await;
            let catalog = self.servers.catalog();
            let mut cutovers = catalog.reshards.values().filter(|r| r.phase.is_buffering());
            let is_cutting_over = cutovers.any(|r| r.moves(&self.table.name));
            let cutover = is_cutting_over.then_some("a cutover is in progress");
            let Some(why) = self.throttle.busy.as_deref().or(cutover) else {
                return Ok(());
            };
            if !retries.wait().await {
                return Err(
                    ReshardError::new(format!("the index build is throttled: {why}")).into(),
                );
            }
        }
    }
}

/// The outcome of one attempt to index a chunk.
enum ChunkOutcome {
    /// This many rows have their entries.
    Indexed(usize),
    /// Other shards seem to have these values too.
    Suspects(Vec<KeyTuple>),
}

/// What a write does to the owner of a value that has an entry already.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ExistingEntry {
    Keep,
    Overwrite,
}

impl IndexBuild {
    pub(super) fn new(
        servers: &Servers,
        catalog: &Catalog,
        table: &Arc<Table>,
    ) -> Result<Self, IndexError> {
        if let Some(name) = table
            .index_tables()
            .find(|t| !catalog.tables.contains_key(t))
        {
            return Err(IndexError::Unindexable(format!(
                "the index table {name} does not exist"
            )));
        }
        let mut keys = Vec::new();
        if let Some(all) = GlobalKeys::of(catalog, table)? {
            let is_building = |key: &&TrackedKey| key.index().is_some() && !key.has_all_entries();
            for key in all.keys.iter().filter(is_building) {
                keys.push(KeyAccess::new(servers, &all, key.clone())?);
            }
        }
        let pace = BuildPace {
            servers: servers.clone(),
            table: table.clone(),
            throttle: Throttle::new(servers.clone(), catalog.shard_ids()),
        };
        Ok(Self {
            keys,
            pace,
            has_waited_for_older_commits: false,
        })
    }

    /// Indexes the rows of one shard. Calls `report` after each chunk, with the entries checked so far.
    pub(super) async fn fill_from(
        &mut self,
        source: ShardId,
        mut report: impl AsyncFnMut(u64) -> Result<(), IndexError>,
    ) -> Result<(), IndexError> {
        let mut conn = self.pace.servers.open(source, Role::Read(source)).await?;
        conn.run("SET SESSION TRANSACTION ISOLATION LEVEL REPEATABLE READ")
            .await?;
        let mut indexed = 0;
        for key in &mut self.keys {
            // Their undo could restore a duplicate, which writers did not look for.
            if !std::mem::replace(&mut self.has_waited_for_older_commits, true) {
                key.wait_for_provisional_commits().await?;
            }
            // Higher values come from writers that add their own entries.
            let Some(last) = key.rows.last_value(&mut conn).await? else {
                continue;
            };
            let mut scan = KeyScan {
                key,
                source,
                low: None,
                last,
                chunk_rows: CHUNK_ROWS,
            };
            while scan.low.as_ref() != Some(&scan.last) {
                self.pace.wait().await?;
                indexed += scan.advance(&mut conn).await? as u64;
                report(indexed).await?;
            }
            key.conns.clear();
        }
        Ok(())
    }
}

/// The position of the backfill of one index in the rows of one shard.
struct KeyScan<'k> {
    key: &'k mut KeyAccess,
    source: ShardId,
    /// The rows up to this value have their entries.
    low: Option<Bound>,
    last: Bound,
    chunk_rows: u32,
}

impl KeyScan<'_> {
    /// Indexes the next chunk, and returns its row count.
    async fn advance(&mut self, conn: &mut ServerConn) -> Result<usize, IndexError> {
        let until = Instant::now() + STALL_TIMEOUT;
        while Instant::now() < until {
            match self.attempt(conn).await {
                Ok(Some(rows)) => {
                    self.chunk_rows = CHUNK_ROWS.min(self.chunk_rows * 2);
                    return Ok(rows);
                }
                Err(error) if !error.is_lock_conflict() => return Err(error),
                Ok(None) | Err(_) => self.chunk_rows = self.chunk_rows.div_ceil(2),
            }
        }
        let table = &self.key.rows.keys.table.name;
        let shard = &conn.shard;
        let text = format!(
            "timed out waiting for a transaction that has locked rows of {table} on {shard}"
        );
        Err(ReshardError::new(text).into())
    }

    /// Returns `None` if a row was moving between shards.
    async fn attempt(&mut self, conn: &mut ServerConn) -> Result<Option<usize>, IndexError> {
        let rows = &self.key.rows;
        let low = self.low.as_ref();
        let rest = rows.range(low, Some(&self.last));
        let high = rows.chunk_end(conn, &rest, self.chunk_rows).await?;
        let high = high.unwrap_or_else(|| self.last.clone());
        let range = rows.range(low, Some(&high));
        conn.run("BEGIN").await?;
        let outcome = self.index_range(conn, &range).await;
        // Entries count only if the locks were held until now.
        let released = conn.run("ROLLBACK").await;
        match (outcome?, released?) {
            (ChunkOutcome::Indexed(rows), _) => {
                self.low = Some(high);
                Ok(Some(rows))
            }
            (ChunkOutcome::Suspects(mut values), _) => {
                values.truncate(LOCKED_VALUES_MAX);
                match self
                    .key
                    .confirm(&values, |found| found.rows > 1)
                    .await?
                    .first()
                {
                    Some((value, _)) => Err(IndexError::Duplicate {
                        value: self.key.show(value),
                        key: self.key.rows.key.name.clone(),
                    }),
                    None => Ok(None),
                }
            }
        }
    }

    async fn index_range(
        &mut self,
        conn: &mut ServerConn,
        range: &str,
    ) -> Result<ChunkOutcome, IndexError> {
        let wait = if self.chunk_rows == 1 { "" } else { " NOWAIT" };
        let lock = format!("{}{wait}", shared_lock(conn));
        let rows = self.key.rows.read(conn, range, &lock).await?;
        let restorable = self.key.rows.read_before_images(conn, range).await?;
        let suspects = self.index_rows(&rows).await?;
        if !suspects.is_empty() {
            return Ok(ChunkOutcome::Suspects(suspects));
        }
        for (shard, entries) in self.key.entries_of(&restorable).await? {
            self.write(shard, &entries, ExistingEntry::Keep).await?;
        }
        Ok(ChunkOutcome::Indexed(rows.len()))
    }

    /// Writes the entries of locked rows. Stops at values that another shard has too, and returns them.
    async fn index_rows(&mut self, rows: &[RowValues]) -> Result<Vec<KeyTuple>, IndexError> {
        let source = self.source;
        for (shard, entries) in self.key.entries_of(rows).await? {
            if self.write(shard, &entries, ExistingEntry::Keep).await? == entries.len() as u64 {
                continue;
            }
            let taken = self.key.unmatched(shard, entries).await?;
            let taken = Vec::from_iter(taken.into_iter().map(|(entry, _)| entry));
            let values = Vec::from_iter(taken.iter().map(|(value, _)| value));
            let suspects = self.key.search(&values, |other| other != source).await?;
            if !suspects.is_empty() {
                return Ok(suspects);
            }
            self.write(shard, &taken, ExistingEntry::Overwrite).await?;
        }
        Ok(Vec::new())
    }

    /// Inserts the entries that are missing, and returns the number of affected rows.
    async fn write(
        &mut self,
        shard: ShardId,
        entries: &[RowEntry],
        existing: ExistingEntry,
    ) -> Result<u64, IndexError> {
        let keys = &self.key.rows.keys;
        let key = &self.key.rows.key;
        let Some(index) = key.index() else {
            return Ok(0);
        };
        let mut affected = 0;
        for some in entries.chunks(BATCH_VALUES) {
            let some = Vec::from_iter(some.iter().map(|(value, owner)| (value, owner)));
            let sql = if existing == ExistingEntry::Overwrite {
                keys.overwrite_entries(key, index, &some)
            } else {
                keys.insert_entries(key, index, &some) + " ON DUPLICATE KEY UPDATE k0 = k0"
            };
            let response = self.key.conns.on(shard).await?.run(&sql).await?;
            affected += response.ok.map_or(0, |ok| ok.affected_rows);
        }
        Ok(affected)
    }
}
