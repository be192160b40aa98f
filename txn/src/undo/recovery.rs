//! Branches that committed provisionally and whose proxy is gone, or could not undo them.

use super::driver::{self, Held, Undoing};
use super::{Others, Undone};
use crate::recovery::Decision;
use crate::{Gid, Xid};
use catalog::ShardId;
use shard::{Login, ServerConn, ShardError};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// How often a branch is tried again that somebody's change is in the way of, after as long a time.
const TRY_AGAIN_MAX: Duration = Duration::from_secs(60);
/// How long a person's decision waits for proxies that hold the rows of the branch.
const LET_GO: Duration = Duration::from_secs(10);
/// Between two attempts meanwhile.
const TRY_AGAIN: Duration = Duration::from_millis(100);
/// Branches of all shards whose rows are locked while their homes are away, each over a connection.
const HELD_MAX: usize = 100;

/// Branches that are committed on their shard, and undone if home has not committed.
#[derive(Default)]
pub(crate) struct ProvisionalBranches {
    /// Those that the shards list; with what is in the way of undoing them, if somebody has found that.
    found: BTreeMap<Xid, Option<String>>,
    /// When this proxy first found something in the way, and last tried.
    blocked: BTreeMap<Xid, (Instant, Instant)>,
    /// Undone but for the last step, while home does not answer.
    held: BTreeMap<Xid, Held>,
    /// One a shard, for one round.
    undoing: BTreeMap<ShardId, Undoing>,
}

/// A provisional branch, and what is in the way of undoing it.
pub(crate) type Found = (Xid, Option<String>);

/// Those of a shard.
pub(crate) async fn list(conn: &mut ServerConn, shard: ShardId) -> Result<Vec<Found>, ShardError> {
    let sql = "SELECT HEX(gid), COALESCE(obstacle, '') FROM shardwright_sys.provisional";
    let answer = conn.run(sql).await?;
    let rows = answer.text_rows().map_err(|e| conn.broken(e))?;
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
    /// Takes what a shard lists.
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

    /// Branches that wait for a person's decision.
    pub(crate) fn blocked(&self) -> usize {
        self.found.values().flatten().count()
    }

    /// The connections of a round are not needed any more; those that hold rows must not fall silent.
    pub(crate) async fn end_round(&mut self) {
        self.undoing.clear();
        let mut held = std::mem::take(&mut self.held);
        while let Some((xid, mut branch)) = held.pop_first() {
            if branch.is_needed().await {
                self.held.insert(xid, branch);
            }
        }
    }

    async fn undo(&mut self, login: &Login, xid: &Xid) -> Result<Undone, ShardError> {
        let mut undoing = match self.undoing.remove(&xid.shard) {
            Some(undoing) => undoing,
            None => Undoing::open(login).await?,
        };
        let outcome = undoing.undo(xid.gid.bytes(), Others::Stay).await?;
        self.undoing.insert(xid.shard, undoing);
        Ok(outcome)
    }

    /// Home does not answer: nobody else may change the rows of the branch until it does.
    pub(crate) async fn hold(&mut self, login: &Login, xid: Xid) {
        if self.held.contains_key(&xid) || self.held.len() >= HELD_MAX {
            return;
        }
        let held = match Undoing::open(login).await {
            Ok(undoing) => undoing.hold(xid.gid.bytes()).await,
            Err(e) => Err(e),
        };
        match held {
            Ok(Some(held)) => drop(self.held.insert(xid, held)),
            // Another proxy has it, or something is in the way, which is looked at once home has decided.
            Ok(None) => {}
            Err(error) => tracing::debug!(gid = %xid.gid, %error, "rows in doubt are not locked"),
        }
    }

    /// Lets a branch stay, or undoes it, as home has decided; true if it is over.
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
            return driver::keep_changes(&mut conn, gid).await.map(|()| true);
        }
        if !self.is_due(&xid) {
            return Ok(false);
        }
        let outcome = match held {
            Some(held) => held.undo().await?,
            None => self.undo(login, &xid).await?,
        };
        Ok(self.judge(&login.shard, xid, &outcome))
    }

    /// What is blocked is tried again after as long as it has been.
    fn is_due(&self, xid: &Xid) -> bool {
        self.blocked.get(xid).is_none_or(|(since, tried)| {
            let pause = tried.duration_since(*since).min(TRY_AGAIN_MAX);
            tried.elapsed() >= pause
        })
    }

    fn judge(&mut self, shard: &str, xid: Xid, outcome: &Undone) -> bool {
        let gid = xid.gid;
        match outcome {
            Undone::Complete { amounts: 0, .. } | Undone::Settled => return true,
            Undone::Complete { amounts, .. } => {
                tracing::warn!(%gid, %shard, amounts,
                    "undone where others had written since: the amounts were subtracted");
                return true;
            }
            Undone::Again(why) => {
                tracing::debug!(%gid, %shard, why, "a transaction is not undone yet on a shard");
            }
            Undone::Blocked { .. } | Undone::Failed(_) => {
                let now = Instant::now();
                let (since, tried) = self.blocked.entry(xid).or_insert((now, now));
                *tried = now;
                if *since == now {
                    tracing::error!(%gid, %shard, why = %outcome,
                        "a transaction cannot be undone on a shard: decide with RESOLVE TRANSACTION");
                }
            }
        }
        false
    }
}

/// A person's decision about a branch that has committed provisionally.
pub(crate) async fn resolve(
    login: &Login,
    gid: Gid,
    decision: Decision,
) -> Result<Result<(), String>, ShardError> {
    let (gid, commit) = (gid.bytes(), decision == Decision::Committed);
    let mut conn = driver::connect(login).await?;
    driver::decide(&mut conn, &gid, commit).await?;
    let until = Instant::now() + LET_GO;
    loop {
        let ended = match commit {
            true => driver::keep_changes(&mut conn, gid)
                .await
                .map(|()| Undone::Settled),
            false => {
                let mut undoing = Undoing::open(login).await?;
                undoing.undo(gid, Others::GiveWay).await
            }
        };
        let why = match ended {
            Ok(Undone::Complete { .. } | Undone::Settled) => return Ok(Ok(())),
            Ok(blocked @ (Undone::Blocked { .. } | Undone::Failed(_))) => {
                return Ok(Err(blocked.to_string()));
            }
            Ok(Undone::Again(why)) => why,
            Err(ShardError::Server { err, .. }) => err.message,
            Err(e) => return Err(e),
        };
        if Instant::now() > until {
            return Ok(Err(why));
        }
        tokio::time::sleep(TRY_AGAIN).await;
    }
}
