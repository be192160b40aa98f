//! Recovery of provisionally committed branches whose proxy is gone or could not undo them.

use super::driver::{self, PendingUndo, UndoConnection};
use super::{ConflictPolicy, UndoOutcome};
use crate::{Gid, Xid};
use catalog::{Capability, ShardId};
use shard::commands::stream_markers::StreamMarker;
use shard::{Decision, Login, ServerConn, ShardError};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};
use supervisor::Backoff;

/// Maximum retry interval for a branch that a conflicting change blocks.
const RETRY_INTERVAL_MAX: Duration = Duration::from_secs(60);
/// How long a manual resolution waits for proxies to release the branch's rows.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(10);
/// Retry interval during that wait.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);
/// Maximum number of branches, over all shards, whose rows are locked while their coordinator is unreachable.
/// Each takes a connection.
const HELD_MAX: usize = 100;

/// Branches that have committed on their shard and must be undone unless the coordinator has committed.
#[derive(Default)]
pub(crate) struct ProvisionalBranches {
    /// The branches that the shards list, each with the conflict that blocks its undo, if one was recorded.
    found: BTreeMap<Xid, Option<String>>,
    /// When this proxy first found each branch blocked, and when it last retried.
    blocked: BTreeMap<Xid, (Instant, Instant)>,
    /// Uncommitted undos that lock the rows while the coordinator is unreachable.
    held: BTreeMap<Xid, PendingUndo>,
    /// One connection per shard, for the current round.
    undoing: BTreeMap<ShardId, UndoConnection>,
}

/// A provisional branch and the conflict that blocks its undo, if any.
pub(crate) type Found = (Xid, Option<String>);

/// Lists the provisional branches of a shard.
pub(crate) async fn list(conn: &mut ServerConn, shard: ShardId) -> Result<Vec<Found>, ShardError> {
    if !conn.has(Capability::UndoLog) {
        return Ok(Vec::new());
    }
    let sql = "SELECT HEX(gid), COALESCE(obstacle, '') FROM shardwright_sys.provisional";
    let rows = conn.rows_of(sql).await?;
    let read = |row: Vec<String>| {
        let [gid, obstacle] = <[String; 2]>::try_from(row).ok()?;
        let xid = Xid {
            gid: gid.parse().ok()?,
            shard,
        };
        Some((xid, Some(obstacle).filter(|o| !o.is_empty())))
    };
    Ok(rows.into_iter().filter_map(read).collect())
}

impl ProvisionalBranches {
    /// Replaces the known branches of a shard with those that it lists now.
    pub(crate) fn note(&mut self, shard: ShardId, listed: Vec<Found>) {
        self.found.retain(|x, _| x.shard != shard);
        self.found.extend(listed);
        let found = &self.found;
        self.blocked.retain(|x, _| found.contains_key(x));
        self.held.retain(|x, _| found.contains_key(x));
    }

    pub(crate) fn contains(&self, xid: &Xid) -> bool {
        self.found.contains_key(xid)
    }

    pub(crate) fn is_blocked(&self, xid: &Xid) -> bool {
        self.found.get(xid).is_some_and(Option::is_some)
    }

    /// Returns the number of branches that need manual resolution.
    pub(crate) fn blocked(&self) -> usize {
        self.found.values().flatten().count()
    }

    /// Returns true if no branch is blocked, and this proxy locks the rows of none.
    pub(crate) fn is_idle(&self) -> bool {
        self.blocked() == 0 && self.blocked.is_empty() && self.held.is_empty()
    }

    /// Closes this round's connections, and keeps alive those that lock rows.
    pub(crate) async fn end_round(&mut self) {
        self.undoing.clear();
        let mut held = std::mem::take(&mut self.held);
        while let Some((xid, mut branch)) = held.pop_first() {
            if branch.is_needed().await {
                self.held.insert(xid, branch);
            }
        }
    }

    async fn undo(&mut self, login: &Login, xid: &Xid) -> Result<UndoOutcome, ShardError> {
        let mut undoing = match self.undoing.remove(&xid.shard) {
            Some(undoing) => undoing,
            None => UndoConnection::open(login).await?,
        };
        let outcome = undoing.undo(xid.gid.bytes(), ConflictPolicy::Block).await?;
        self.undoing.insert(xid.shard, undoing);
        Ok(outcome)
    }

    /// Locks the branch's rows while its coordinator is unreachable, so that nobody else changes them.
    pub(crate) async fn hold(&mut self, login: &Login, xid: Xid) {
        if self.held.contains_key(&xid) || self.held.len() >= HELD_MAX {
            return;
        }
        let held = match UndoConnection::open(login).await {
            Ok(undoing) => undoing.hold(xid.gid.bytes()).await,
            Err(e) => Err(e),
        };
        match held {
            Ok(Some(held)) => drop(self.held.insert(xid, held)),
            // Another proxy holds the rows, or there is a conflict, which is handled once the coordinator has
            // decided.
            Ok(None) => {}
            Err(error) => {
                tracing::debug!(gid = %xid.gid, %error, "cannot lock the rows of an in-doubt \
                branch")
            }
        }
    }

    /// Finalizes or undoes a branch according to the coordinator's decision. Returns true if the branch is
    /// resolved.
    pub(crate) async fn end(
        &mut self,
        login: &Login,
        xid: Xid,
        decision: Decision,
    ) -> Result<bool, ShardError> {
        let gid = xid.gid.bytes();
        let held = self.held.remove(&xid);
        if decision == Decision::Committed {
            drop(held);
            let mut conn = driver::connect(login).await?;
            return driver::finalize_commit(&mut conn, gid).await.map(|()| true);
        }
        if !self.is_due(&xid) {
            return Ok(false);
        }
        let outcome = match held {
            Some(held) => held.undo().await?,
            None => self.undo(login, &xid).await?,
        };
        Ok(self.record_outcome(&login.shard, xid, &outcome))
    }

    /// Exponential backoff: a blocked branch is retried after as long as it has been blocked.
    fn is_due(&self, xid: &Xid) -> bool {
        self.blocked.get(xid).is_none_or(|(since, tried)| {
            let pause = tried.duration_since(*since).min(RETRY_INTERVAL_MAX);
            tried.elapsed() >= pause
        })
    }

    fn record_outcome(&mut self, shard: &str, xid: Xid, outcome: &UndoOutcome) -> bool {
        let gid = xid.gid;
        match outcome {
            UndoOutcome::Complete { deltas: 0, .. } | UndoOutcome::NothingToUndo => return true,
            UndoOutcome::Complete { deltas, .. } => {
                tracing::warn!(%gid, %shard, deltas,
                    "undid rows that other transactions had since changed, by subtracting the deltas");
                return true;
            }
            UndoOutcome::Retry(why) => {
                tracing::debug!(%gid, %shard, why, "cannot undo a branch yet; will retry");
            }
            UndoOutcome::Blocked { .. } | UndoOutcome::Failed(_) => {
                let now = Instant::now();
                let (since, tried) = self.blocked.entry(xid).or_insert((now, now));
                *tried = now;
                if *since == now {
                    tracing::error!(%gid, %shard, why = %outcome,
                        "cannot undo a branch; resolve it with RESOLVE TRANSACTION");
                }
            }
        }
        false
    }
}

/// Applies an operator's decision to a provisional branch. The inner error says why that failed.
pub(crate) async fn resolve(
    login: &Login,
    gid: Gid,
    decision: Decision,
    marker: Option<StreamMarker>,
) -> Result<Result<(), String>, ShardError> {
    let gid = gid.bytes();
    let commit = decision == Decision::Committed;
    let mut conn = driver::connect(login).await?;
    if let Some(marker) = marker {
        conn.write_stream_marker(marker).await?;
    }
    driver::decide(&mut conn, &gid, decision).await?;
    let mut retries = Backoff::fixed(RETRY_INTERVAL).within(RELEASE_TIMEOUT);
    loop {
        let ended = if commit {
            driver::finalize_commit(&mut conn, gid)
                .await
                .map(|()| UndoOutcome::NothingToUndo)
        } else {
            let mut undoing = UndoConnection::open(login).await?;
            undoing.undo(gid, ConflictPolicy::Overwrite).await
        };
        let why = match ended {
            Ok(UndoOutcome::Complete { .. } | UndoOutcome::NothingToUndo) => return Ok(Ok(())),
            Ok(blocked @ (UndoOutcome::Blocked { .. } | UndoOutcome::Failed(_))) => {
                return Ok(Err(blocked.to_string()));
            }
            Ok(UndoOutcome::Retry(why)) => why,
            Err(ShardError::Server { err, .. }) => err.message,
            Err(e) => return Err(e),
        };
        if !retries.wait().await {
            return Ok(Err(why));
        }
    }
}
