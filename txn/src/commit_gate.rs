//! Briefly blocks the commits that change certain tables, so that a [cut](crate::cut) can be taken between
//! them.

use crate::Gid;
use peers::call::{HeldCommits, HoldCommits, ReleaseCommits, TableBits};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;
use tokio::sync::Notify;

/// Number of complete commits, and separately of incomplete ones, whose tables are remembered.
const REMEMBERED_MAX: usize = 4_096;

/// The commit gate of one proxy. Every hold has a deadline, so that a dead holder cannot block commits
/// forever.
#[derive(Debug, Default)]
pub struct CommitGate {
    state: Mutex<State>,
    changed: Notify,
    /// False while no hold concerns single-shard commits, so that they need not lock the state.
    may_hold_all: AtomicBool,
}

#[derive(Debug, Clone, Copy)]
struct Hold {
    until: Instant,
    tables: TableBits,
    commits: HeldCommits,
}

/// A commit that arrives at the gate.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Committer {
    Distributed(Gid),
    /// A single-shard commit of the session with this id.
    Session(u32),
}

impl Hold {
    fn blocks(&self, committer: Committer, tables: TableBits) -> bool {
        self.tables.intersects(tables)
            && (self.commits == HeldCommits::All || matches!(committer, Committer::Distributed(_)))
    }
}

/// Transactions, each with the tables that it changes.
type Commits = BTreeMap<Gid, TableBits>;

#[derive(Debug, Default)]
struct State {
    /// The holds, by holder id.
    holders: BTreeMap<u64, Hold>,
    /// Commits that wait for holders.
    waiting: BTreeMap<Committer, TableBits>,
    in_flight: Commits,
    /// The latest commits that succeeded on all their shards.
    complete: Commits,
    /// The latest other commits. Their branches may stay in doubt for long.
    incomplete: Commits,
}

fn changes_any<K>(commits: &BTreeMap<K, TableBits>, tables: TableBits) -> bool {
    commits.values().any(|changed| changed.intersects(tables))
}

impl State {
    /// Returns true if a new holder may enter. It queues behind waiting commits, or they could starve. The
    /// lowest id never queues: two holders could otherwise wait for each other at two proxies.
    fn admits(&self, holder: u64, tables: TableBits) -> bool {
        !changes_any(&self.waiting, tables)
            || self
                .holders
                .keys()
                .next()
                .is_some_and(|first| holder < *first)
    }

    fn tables_of(&self, gid: Gid) -> Option<TableBits> {
        let known = [&self.in_flight, &self.complete, &self.incomplete];
        known.iter().find_map(|commits| commits.get(&gid).copied())
    }
}

/// Counts a commit as waiting until dropped, which also covers cancellation.
struct Waiting<'a>(&'a CommitGate, Committer);

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.state().waiting.remove(&self.1);
        self.0.changed.notify_waiters();
    }
}

/// Counts a commit as in flight until dropped.
#[derive(Debug)]
pub struct CommitPermit {
    gate: Arc<CommitGate>,
    gid: Gid,
    is_complete: bool,
}

impl CommitPermit {
    /// Ends the commit; `is_complete` tells whether it has succeeded on all its shards.
    pub fn end(mut self, is_complete: bool) {
        self.is_complete = is_complete;
    }
}

impl Drop for CommitPermit {
    fn drop(&mut self) {
        let mut state = self.gate.state();
        let tables = state.in_flight.remove(&self.gid).unwrap_or(TableBits::ALL);
        let ended = if self.is_complete {
            &mut state.complete
        } else {
            &mut state.incomplete
        };
        if ended.len() >= REMEMBERED_MAX {
            ended.pop_first();
        }
        ended.insert(self.gid, tables);
        drop(state);
        self.gate.changed.notify_waiters();
    }
}

impl CommitGate {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Waits until nobody holds any of `tables`, then admits the commit of the transaction that changes them.
    pub async fn pass(self: &Arc<Self>, gid: Gid, tables: TableBits) -> CommitPermit {
        self.admit(Committer::Distributed(gid), tables).await;
        CommitPermit {
            gate: self.clone(),
            gid,
            is_complete: false,
        }
    }

    /// Waits until no hold of [`HeldCommits::All`] has any of `tables`.
    pub async fn pass_single_shard(&self, session: u32, tables: TableBits) {
        if self.may_hold_all.load(Ordering::SeqCst) {
            Box::pin(self.admit(Committer::Session(session), tables)).await;
        }
    }

    async fn admit(&self, committer: Committer, tables: TableBits) {
        let mut waiting = None;
        loop {
            let changed = self.changed.notified();
            let until = {
                let mut state = self.state();
                self.expire_holds(&mut state);
                let holds = state.holders.values();
                let blocking = holds.filter(|hold| hold.blocks(committer, tables));
                let Some(until) = blocking.map(|hold| hold.until).max() else {
                    if let Committer::Distributed(gid) = committer {
                        state.in_flight.insert(gid, tables);
                    }
                    return;
                };
                state.waiting.insert(committer, tables);
                until
            };
            waiting.get_or_insert_with(|| Waiting(self, committer));
            let _ = tokio::time::timeout_at(until.into(), changed).await;
        }
    }

    fn expire_holds(&self, state: &mut State) {
        let now = Instant::now();
        state.holders.retain(|_, hold| hold.until > now);
        let mut holds = state.holders.values();
        let holds_all = holds.any(|hold| hold.commits == HeldCommits::All);
        self.may_hold_all.store(holds_all, Ordering::SeqCst);
    }

    /// Takes a hold. Returns true once no distributed commit that changes its tables is in flight, or false
    /// on timeout.
    pub async fn hold(&self, request: HoldCommits) -> bool {
        let holder = request.holder;
        let hold = Hold {
            until: Instant::now() + request.time,
            tables: request.tables,
            commits: request.commits,
        };
        loop {
            let changed = self.changed.notified();
            {
                let mut state = self.state();
                if state.admits(holder, hold.tables) {
                    state.holders.entry(holder).or_insert(hold);
                }
                self.expire_holds(&mut state);
                if state.holders.contains_key(&holder)
                    && !changes_any(&state.in_flight, hold.tables)
                {
                    return true;
                }
            }
            if tokio::time::timeout_at(hold.until.into(), changed)
                .await
                .is_err()
            {
                return false;
            }
        }
    }

    /// Waits while this proxy commits a transaction. Returns true if it has succeeded on all its shards.
    pub(crate) async fn completes(&self, gid: Gid) -> bool {
        loop {
            let changed = self.changed.notified();
            {
                let state = self.state();
                if !state.in_flight.contains_key(&gid) {
                    return state.complete.contains_key(&gid);
                }
            }
            changed.await;
        }
    }

    /// Releases a hold, and returns the reply that [`ReleaseCommits`] describes.
    pub fn release(&self, mut request: ReleaseCommits) -> Option<Vec<String>> {
        let mut state = self.state();
        // A commit removes an expired hold before it passes, so one that is still here has blocked them all.
        let held = state.holders.remove(&request.holder)?.tables;
        request.in_doubt.retain(|gid| {
            let tables = gid.parse().ok().and_then(|gid| state.tables_of(gid));
            tables.is_some_and(|tables| !tables.intersects(held))
        });
        drop(state);
        self.changed.notify_waiters();
        Some(request.in_doubt)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use catalog::{ShardId, TableId};
    use futures_util::FutureExt;
    use std::time::Duration;

    const SHORT: Duration = Duration::from_millis(20);
    const LONG: Duration = Duration::from_secs(60);
    const ALL: TableBits = TableBits::ALL;

    fn gid(n: u64) -> Gid {
        Gid::new(Duration::from_secs(n), ShardId(1), [0; 6])
    }

    fn table(id: u64) -> TableBits {
        let mut bits = TableBits::default();
        bits.add(TableId(id));
        bits
    }

    fn request(holder: u64, tables: TableBits, time: Duration) -> HoldCommits {
        HoldCommits {
            holder,
            tables,
            time,
            commits: HeldCommits::Distributed,
        }
    }

    fn release(gate: &CommitGate, holder: u64, in_doubt: &[u64]) -> Option<Vec<String>> {
        let in_doubt = in_doubt.iter().map(|n| gid(*n).to_string()).collect();
        gate.release(ReleaseCommits { holder, in_doubt })
    }

    #[tokio::test]
    async fn holders_wait_for_commits_and_commits_for_holders() {
        let gate = Arc::<CommitGate>::default();
        let in_flight = gate.pass(gid(1), ALL).await;
        assert!(
            !gate.hold(request(1, ALL, SHORT)).await,
            "a commit is in flight"
        );
        drop(in_flight);
        assert!(gate.hold(request(2, ALL, LONG)).await && gate.hold(request(3, ALL, LONG)).await);
        for holder in [2, 3] {
            assert!(gate.pass(gid(2), ALL).now_or_never().is_none());
            assert_eq!(release(&gate, holder, &[]), Some(Vec::new()));
        }
        gate.pass(gid(2), ALL).await;
        // A hold that is never released expires, and its holder learns that.
        let _ = gate.hold(request(4, ALL, SHORT)).await;
        gate.pass(gid(3), ALL).await;
        assert_eq!(release(&gate, 4, &[]), None);
    }

    #[tokio::test]
    async fn single_shard_commits_wait_only_for_a_hold_of_all_commits() {
        let gate = CommitGate::default();
        let passes = |id| {
            gate.pass_single_shard(1, table(id))
                .now_or_never()
                .is_some()
        };
        assert!(gate.hold(request(1, ALL, LONG)).await);
        assert!(passes(1));
        let all = HoldCommits {
            commits: HeldCommits::All,
            ..request(2, table(1), LONG)
        };
        assert!(gate.hold(all).await);
        assert!(!passes(1) && passes(2));
        release(&gate, 2, &[]);
        assert!(passes(1));
    }

    #[tokio::test]
    async fn a_waiting_commit_precedes_all_holders_but_the_lowest() {
        let gate = Arc::<CommitGate>::default();
        assert!(gate.hold(request(4, ALL, LONG)).await);
        let mut commit = std::pin::pin!(gate.pass(gid(1), ALL));
        assert!(commit.as_mut().now_or_never().is_none());
        assert!(!gate.hold(request(5, ALL, SHORT)).await);
        assert!(gate.hold(request(3, ALL, LONG)).await);
        release(&gate, 3, &[]);
        release(&gate, 4, &[]);
        commit.await;
    }

    #[tokio::test]
    async fn commits_of_other_tables_pass_and_are_reported() {
        let gate = Arc::<CommitGate>::default();
        drop(gate.pass(gid(1), table(1)).await);
        drop(gate.pass(gid(2), table(2)).await);
        let _in_flight = gate.pass(gid(3), table(2)).await;
        assert!(gate.hold(request(1, table(1), LONG)).await);
        gate.pass(gid(4), table(2)).await.end(true);
        assert!(
            gate.pass(gid(5), table(1).union(table(2)))
                .now_or_never()
                .is_none()
        );
        let unrelated = [2, 3, 4].map(|n| gid(n).to_string());
        assert_eq!(
            release(&gate, 1, &[1, 2, 3, 4, 5, 6]),
            Some(unrelated.to_vec())
        );
    }
}
