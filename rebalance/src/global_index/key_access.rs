//! Compares the rows of one unique key with its index entries, across shards.

use super::error::IndexError;
use super::key_reader::KeyReader;
use crate::ReshardError;
use crate::model::row_placement::RowPlacer;
use crate::server::connections::{Role, Servers, ShardConns};
use bulk::ChunkRecovery;
use catalog::ShardId;
use router::Refusal;
use router::bind::args::collation_weights::TextKeyCache;
use router::plan::global_keys::{GlobalKeys, KeyTuple, OwnerHint, RowValues, TrackedKey};
use shard::ServerConn;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;
use supervisor::Backoff;

/// The most values that are locked at once; the server compares each row with all of them.
pub(super) const LOCKED_VALUES_MAX: usize = 100;
/// How often the collation weights of one batch are fetched: an entry has a value and an owner.
const WEIGHT_ROUNDS: u32 = 3;
/// How long a locked row may hold up a pass before it fails.
const LOCK_TIMEOUT: Duration = Duration::from_secs(120);
/// How long to wait for the outcome of provisional commits.
const PROVISIONAL_TIMEOUT: Duration = Duration::from_secs(60);
const PROVISIONAL_POLL: Duration = Duration::from_millis(50);

/// The entry that a row needs.
pub(super) type RowEntry = (KeyTuple, OwnerHint);

/// Where a value exists at one moment.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Presence {
    pub rows: usize,
    pub has_entry: bool,
}

/// The rows and entries of one unique key on all shards.
pub(super) struct KeyAccess {
    pub rows: KeyReader,
    pub entries: Option<KeyReader>,
    pub conns: ShardConns,
    servers: Servers,
    placer: RowPlacer,
}

impl KeyAccess {
    pub(super) fn new(
        servers: &Servers,
        keys: &Arc<GlobalKeys>,
        key: TrackedKey,
    ) -> Result<Self, IndexError> {
        let rows = KeyReader::new(keys.clone(), key)?;
        Ok(Self {
            entries: rows.of_entries()?,
            rows,
            conns: ShardConns::new(servers.clone(), Role::Verify),
            servers: servers.clone(),
            placer: RowPlacer::default(),
        })
    }

    /// Returns an access to the same key, with connections of its own.
    pub(super) fn duplicate(&self) -> Result<Self, IndexError> {
        Self::new(&self.servers, &self.rows.keys, self.rows.key.clone())
    }

    /// Opens a further connection.
    pub(super) async fn connect(&self, shard: ShardId) -> Result<ServerConn, IndexError> {
        Ok(self.servers.open(shard, Role::Read(shard)).await?)
    }

    /// True while statements on the table are buffered, so that row locks would delay its cutover.
    pub(super) fn is_cutting_over(&self) -> bool {
        let catalog = self.servers.catalog();
        let mut cutovers = catalog.reshards.values().filter(|r| r.phase.is_buffering());
        cutovers.any(|r| r.moves(&self.rows.keys.table.name))
    }

    /// Closes the connections unless rows were only locked, and tells the engine how to go on.
    pub(super) fn recover(&mut self, error: &IndexError) -> ChunkRecovery {
        if error.is_lock_conflict() {
            return ChunkRecovery::Shrink(LOCK_TIMEOUT);
        }
        self.conns.clear();
        match error {
            IndexError::Transient(error) if !error.is_refusal() => ChunkRecovery::Repeat,
            _ => ChunkRecovery::Fail,
        }
    }

    /// Formats a value as in a duplicate entry error.
    pub(super) fn show(&self, value: &KeyTuple) -> String {
        self.rows.keys.show(&self.rows.key, value)
    }

    /// Maps items with a function that may need collation weights from a server.
    async fn with_weights<I, T>(
        &mut self,
        items: &[I],
        map: impl Fn(&KeyReader, &I, &TextKeyCache) -> Result<T, Refusal>,
    ) -> Result<Vec<T>, IndexError> {
        for shard in self
            .rows
            .shards()
            .into_iter()
            .cycle()
            .take(WEIGHT_ROUNDS as usize)
        {
            let mapped = items
                .iter()
                .map(|item| map(&self.rows, item, &self.placer.0));
            let mapped: Vec<_> = mapped.collect();
            if !self.placer.0.has_misses() {
                return Ok(mapped.into_iter().collect::<Result<_, _>>()?);
            }
            self.placer.learn(self.conns.on(shard).await?).await?;
        }
        Err(ReshardError::new("could not fetch the collation weights of key values").into())
    }

    /// Returns the shard of each value's entry; nothing if the key has no index.
    async fn entry_shards(&mut self, values: &[KeyTuple]) -> Result<Vec<ShardId>, IndexError> {
        let Some(index) = self.rows.key.index().cloned() else {
            return Ok(Vec::new());
        };
        let shard = |rows: &KeyReader, value: &KeyTuple, cache: &TextKeyCache| {
            rows.keys.entry_shard(&rows.key, &index, value, cache)
        };
        self.with_weights(values, shard).await
    }

    /// Returns the entries that these rows need, by the shard that stores them. No key part may be NULL.
    pub(super) async fn entries_of(
        &mut self,
        rows: &[RowValues],
    ) -> Result<BTreeMap<ShardId, Vec<RowEntry>>, IndexError> {
        let values = self.rows.values(rows);
        let shards = self.entry_shards(&values).await?;
        let owner = |rows: &KeyReader, row: &RowValues, cache: &TextKeyCache| {
            rows.keys.owner_hint(row, cache)
        };
        let owners = self.with_weights(rows, owner).await?;
        let mut out = BTreeMap::<ShardId, Vec<RowEntry>>::new();
        for (shard, entry) in shards.into_iter().zip(values.into_iter().zip(owners)) {
            out.entry(shard).or_default().push(entry);
        }
        Ok(out)
    }

    /// Returns the entries that `shard` does not store with exactly this value and owner, and for each
    /// whether it stores the value. A row whose entry names it has no duplicate that is named too.
    pub(super) async fn unmatched(
        &mut self,
        shard: ShardId,
        mut wanted: Vec<RowEntry>,
    ) -> Result<Vec<(RowEntry, bool)>, IndexError> {
        let Some(entries) = &self.entries else {
            return Ok(Vec::new());
        };
        let values = Vec::from_iter(wanted.iter().map(|(value, _)| value));
        let found = entries
            .look_up(self.conns.on(shard).await?, &values)
            .await?;
        let pair = |row: &RowValues| Some((entries.key.value(row)?, row.last()?.clone()?));
        let owners: HashMap<KeyTuple, Vec<u8>> = found.iter().filter_map(pair).collect();
        wanted.retain(|(value, owner)| owners.get(value) != Some(&owner.0));
        let with_presence = |entry: RowEntry| {
            let is_stored = owners.contains_key(&entry.0);
            (entry, is_stored)
        };
        Ok(wanted.into_iter().map(with_presence).collect())
    }

    /// Returns the values, as their rows spell them, that exist on the shards that `is_searched` selects.
    pub(super) async fn search(
        &mut self,
        values: &[&KeyTuple],
        is_searched: impl Fn(ShardId) -> bool,
    ) -> Result<Vec<KeyTuple>, IndexError> {
        let mut found = Vec::new();
        for shard in self.rows.shards().into_iter().filter(|s| is_searched(*s)) {
            let rows = self
                .rows
                .look_up(self.conns.on(shard).await?, values)
                .await?;
            found.extend(self.rows.values(&rows));
        }
        Ok(found)
    }

    /// Returns the presence of at most [`LOCKED_VALUES_MAX`] values. Their rows and entries are locked
    /// together, so no transaction is seen half committed, except by a provisional commit.
    pub(super) async fn observe(
        &mut self,
        values: &[KeyTuple],
    ) -> Result<Vec<Presence>, IndexError> {
        let observed = self.lock_all(values).await;
        if observed.is_err() {
            self.conns.clear();
            return observed;
        }
        for shard in self.rows.shards() {
            self.conns.on(shard).await?.run("ROLLBACK").await?;
        }
        observed
    }

    async fn lock_all(&mut self, values: &[KeyTuple]) -> Result<Vec<Presence>, IndexError> {
        let homes = self.entry_shards(values).await?;
        let mut out = vec![Presence::default(); values.len()];
        let values = Vec::from_iter(values);
        for shard in self.rows.shards() {
            let conn = self.conns.on(shard).await?;
            conn.run("BEGIN").await?;
            for n in self.rows.lock(conn, &values).await? {
                out[n].rows += 1;
            }
        }
        if let Some(entries) = &self.entries {
            for shard in entries.shards().into_iter().filter(|s| homes.contains(s)) {
                for n in entries.lock(self.conns.on(shard).await?, &values).await? {
                    out[n].has_entry |= homes[n] == shard;
                }
            }
        }
        Ok(out)
    }

    /// Returns those of at most [`LOCKED_VALUES_MAX`] values whose presence is wrong, and still is after the
    /// provisional commits of that moment are decided.
    pub(super) async fn confirm(
        &mut self,
        values: &[KeyTuple],
        is_wrong: impl Fn(Presence) -> bool,
    ) -> Result<Vec<(KeyTuple, Presence)>, IndexError> {
        let first = self.observe(values).await?;
        if !first.iter().any(|presence| is_wrong(*presence)) {
            return Ok(Vec::new());
        }
        self.wait_for_provisional_commits().await?;
        let both = first.into_iter().zip(self.observe(values).await?);
        let all = values.iter().zip(both);
        let wrong = all.filter(|(_, (first, second))| is_wrong(*first) && is_wrong(*second));
        Ok(wrong
            .map(|(value, (_, now))| (value.clone(), now))
            .collect())
    }

    /// Waits until the provisional commits that exist now are final or undone.
    pub(super) async fn wait_for_provisional_commits(&mut self) -> Result<(), IndexError> {
        let mut retries = Backoff::fixed(PROVISIONAL_POLL).within(PROVISIONAL_TIMEOUT);
        let mut shards = self.rows.shards();
        shards.extend(self.entries.iter().flat_map(KeyReader::shards));
        shards.sort_unstable();
        shards.dedup();
        let mut pending = Vec::new();
        for shard in shards {
            pending.push((
                shard,
                self.conns.on(shard).await?.provisional_branches().await?,
            ));
        }
        for (shard, mut branches) in pending {
            let conn = self.conns.on(shard).await?;
            while let Some(gid) = branches.first() {
                if !retries.wait().await {
                    let shard = &conn.shard;
                    let text =
                        format!("transaction {gid} is in doubt on {shard}; see shardctl txn list");
                    return Err(ReshardError::new(text).into());
                }
                let now = conn.provisional_branches().await?;
                branches.retain(|gid| now.contains(gid));
            }
        }
        Ok(())
    }
}
