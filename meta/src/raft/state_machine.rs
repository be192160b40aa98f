//! The Raft state machine: applies committed entries, notifies catalog watchers, and writes snapshots.

use super::log_store::{blocking, decode, encode_as, failed};
use super::{LogEntry, LogId, StorageError, TypeConfig};
use crate::disk::{Disk, DiskError, DiskResult, Durable};
use catalog::{Catalog, Change, ChangeResult, Command, State};
use openraft::storage::{RaftStateMachine, Snapshot};
use openraft::{
    BasicNode, EntryPayload, ErrorSubject, ErrorVerb, OptionalSend, RaftSnapshotBuilder,
    SnapshotMeta, StoredMembership,
};
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;
use std::io::Cursor;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio::sync::watch;

const SNAPSHOT: &str = "snapshot";
/// Number of catalog changes retained for watchers. A watcher that is further behind gets the whole catalog.
const RETAINED_CHANGES: usize = 4_096;

type Membership = StoredMembership<u64, BasicNode>;

#[derive(Serialize, Deserialize)]
struct StoredSnapshot {
    meta: SnapshotMeta<u64, BasicNode>,
    state: State,
}

impl StoredSnapshot {
    fn encode(&self) -> DiskResult<Vec<u8>> {
        encode_as(SNAPSHOT, self, self.state.catalog.current_format())
    }
}

/// The applied state and its position in the log.
#[derive(Debug, Clone, Default)]
struct Applied {
    last: Option<LogId>,
    membership: Membership,
    state: State,
}

/// An update for a catalog watcher.
#[derive(Debug, Clone)]
pub enum CatalogUpdate {
    /// The commands after the watcher's epoch, in order.
    Changes(Vec<Command>),
    /// The whole catalog, if the watcher's epoch is too old or unknown to this node.
    Full(Arc<Catalog>),
}

struct Inner {
    applied: Mutex<Applied>,
    /// Recent commands, each with the epoch that it produced.
    changes: Mutex<VecDeque<(u64, Command)>>,
    catalog: watch::Sender<Arc<Catalog>>,
}

/// A handle to the state machine.
#[derive(Clone)]
pub struct StateMachine {
    disk: Arc<dyn Disk>,
    inner: Arc<Inner>,
}

fn lock<T>(m: &Mutex<T>) -> MutexGuard<'_, T> {
    // Poisoning can be ignored: the state is replaced as a whole or changed by code that does not panic.
    m.lock().unwrap_or_else(PoisonError::into_inner)
}

impl StateMachine {
    /// Loads the last snapshot from disk. Raft then replays the log after it.
    pub fn open(disk: Arc<dyn Disk>) -> DiskResult<Self> {
        let applied = match disk.get(SNAPSHOT)? {
            Some(bytes) => {
                let stored: StoredSnapshot = decode(SNAPSHOT, &bytes)?;
                Applied {
                    last: stored.meta.last_log_id,
                    membership: stored.meta.last_membership,
                    state: stored.state,
                }
            }
            None => Applied::default(),
        };
        let catalog = Arc::new(applied.state.catalog.clone());
        let inner = Inner {
            applied: Mutex::new(applied),
            changes: Mutex::default(),
            catalog: watch::Sender::new(catalog),
        };
        Ok(Self {
            disk,
            inner: Arc::new(inner),
        })
    }

    /// Returns a copy of the applied state.
    pub fn state(&self) -> State {
        lock(&self.inner.applied).state.clone()
    }

    /// Calls a function with the applied state, under its lock.
    pub fn with_state<T>(&self, read: impl FnOnce(&State) -> T) -> T {
        read(&lock(&self.inner.applied).state)
    }

    /// Returns a receiver for the applied catalog and its updates.
    pub fn watch(&self) -> watch::Receiver<Arc<Catalog>> {
        self.inner.catalog.subscribe()
    }

    /// Returns the updates after `epoch`, or `None` if that is the current epoch.
    pub(crate) fn updates_since(&self, epoch: u64) -> Option<CatalogUpdate> {
        let now = self.inner.catalog.borrow().clone();
        if now.epoch == epoch {
            return None;
        }
        let changes = lock(&self.inner.changes);
        let first = changes.front().map(|(e, _)| *e);
        let last = changes.back().map(|(e, _)| *e);
        if epoch < now.epoch && first.is_some_and(|f| f <= epoch + 1) && last == Some(now.epoch) {
            let newer = changes.iter().filter(|(e, _)| *e > epoch);
            return Some(CatalogUpdate::Changes(
                newer.map(|(_, c)| c.clone()).collect(),
            ));
        }
        Some(CatalogUpdate::Full(now))
    }

    fn apply_one(&self, entry: LogEntry) -> ChangeResult {
        let mut applied = lock(&self.inner.applied);
        applied.last = Some(entry.log_id);
        let before = applied.state.catalog.epoch;
        match entry.payload {
            EntryPayload::Blank => ChangeResult::Done { epoch: before },
            EntryPayload::Membership(m) => {
                applied.membership = StoredMembership::new(Some(entry.log_id), m);
                ChangeResult::Done { epoch: before }
            }
            EntryPayload::Normal(proposal) => {
                let result = applied.state.apply(&proposal);
                let now = applied.state.catalog.epoch;
                if now != before {
                    let mut changes = lock(&self.inner.changes);
                    match proposal.change {
                        Change::Catalog(command) => {
                            changes.push_back((now, command));
                            if changes.len() > RETAINED_CHANGES {
                                changes.pop_front();
                            }
                        }
                        // The catalog was not changed by a single command, so watchers need a full copy.
                        _ => changes.clear(),
                    }
                    drop(changes);
                    self.publish(&applied.state.catalog);
                }
                result
            }
        }
    }

    fn publish(&self, catalog: &Catalog) {
        self.inner.catalog.send_replace(Arc::new(catalog.clone()));
    }

    fn stored(&self) -> StoredSnapshot {
        let applied = lock(&self.inner.applied).clone();
        let id = match &applied.last {
            Some(l) => format!("{}-{}-{}", l.leader_id.term, l.leader_id.node_id, l.index),
            None => "empty".to_string(),
        };
        let meta = SnapshotMeta {
            last_log_id: applied.last,
            last_membership: applied.membership,
            snapshot_id: id,
        };
        StoredSnapshot {
            meta,
            state: applied.state,
        }
    }

    async fn save(&self, bytes: Vec<u8>) -> DiskResult<()> {
        blocking(&self.disk, move |d| d.put(SNAPSHOT, &bytes, Durable::Now)).await
    }
}

impl RaftSnapshotBuilder<TypeConfig> for StateMachine {
    async fn build_snapshot(&mut self) -> Result<Snapshot<TypeConfig>, StorageError> {
        let build = async {
            let stored = self.stored();
            let meta = stored.meta.clone();
            let bytes = tokio::task::spawn_blocking(move || stored.encode()).await;
            let bytes = bytes.map_err(|e| DiskError::new(SNAPSHOT.as_ref(), e))??;
            self.save(bytes.clone()).await?;
            Ok(Snapshot {
                meta,
                snapshot: Box::new(Cursor::new(bytes)),
            })
        };
        let built: DiskResult<_> = build.await;
        built.map_err(|e| failed(ErrorSubject::Snapshot(None), ErrorVerb::Write, e))
    }
}

impl RaftStateMachine<TypeConfig> for StateMachine {
    type SnapshotBuilder = StateMachine;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, Membership), StorageError> {
        let applied = lock(&self.inner.applied);
        Ok((applied.last, applied.membership.clone()))
    }

    async fn apply<I>(&mut self, entries: I) -> Result<Vec<ChangeResult>, StorageError>
    where
        I: IntoIterator<Item = LogEntry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        Ok(entries.into_iter().map(|e| self.apply_one(e)).collect())
    }

    async fn get_snapshot_builder(&mut self) -> StateMachine {
        self.clone()
    }

    async fn begin_receiving_snapshot(&mut self) -> Result<Box<Cursor<Vec<u8>>>, StorageError> {
        Ok(Box::new(Cursor::new(Vec::new())))
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta<u64, BasicNode>,
        snapshot: Box<Cursor<Vec<u8>>>,
    ) -> Result<(), StorageError> {
        let install = async {
            let bytes = snapshot.into_inner();
            // Decode and persist the whole snapshot before using any of it.
            let mut stored: StoredSnapshot = decode("a snapshot from the leader", &bytes)?;
            stored.meta = meta.clone();
            self.save(stored.encode()?).await?;
            let mut applied = lock(&self.inner.applied);
            *applied = Applied {
                last: meta.last_log_id,
                membership: meta.last_membership.clone(),
                state: stored.state,
            };
            lock(&self.inner.changes).clear();
            self.publish(&applied.state.catalog);
            Ok(())
        };
        let done: DiskResult<()> = install.await;
        let subject = ErrorSubject::Snapshot(Some(meta.signature()));
        done.map_err(|e| failed(subject, ErrorVerb::Write, e))
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<Snapshot<TypeConfig>>, StorageError> {
        let read = async {
            let Some(bytes) = blocking(&self.disk, |d| d.get(SNAPSHOT)).await? else {
                return Ok(None);
            };
            let stored: StoredSnapshot = decode(SNAPSHOT, &bytes)?;
            Ok(Some(Snapshot {
                meta: stored.meta,
                snapshot: Box::new(Cursor::new(bytes)),
            }))
        };
        let read: DiskResult<_> = read.await;
        read.map_err(|e| failed(ErrorSubject::Snapshot(None), ErrorVerb::Read, e))
    }
}
