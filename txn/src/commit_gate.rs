//! Briefly blocks the distributed commits that change certain tables, so that a [cut](crate::cut) can be
//! taken between them.

use crate::Gid;
use peers::call::{ReleaseCommits, TableBits};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use tokio::sync::Notify;

/// Number of complete commits, and separately of incomplete ones, whose tables are remembered.
const REMEMBERED_MAX: usize = 4_096;

/// The commit gate of one proxy. Every hold has a deadline, so that a dead holder cannot block commits
/// forever.
#[derive(Debug, Default)]
pub struct CommitGate {
    state: Mutex<State>,
    changed: Notify,
}

/// Transactions, each with the tables that it changes.
type Commits = BTreeMap<Gid, TableBits>;

#[derive(Debug, Default)]
struct State {
    /// The deadline and tables of each holder, by holder id.
    holders: BTreeMap<u64, (Instant, TableBits)>,
    /// Commits that wait for holders.
    waiting: Commits,
    in_flight: Commits,
    /// The latest commits that succeeded on all their shards.
    complete: Commits,
    /// The latest other commits. Their branches may stay in doubt for long.
    incomplete: Commits,
}

fn changes_any(commits: &Commits, tables: TableBits) -> bool {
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
struct Waiting<'a>(&'a CommitGate, Gid);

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
        let mut waiting = None;
        loop {
            let mut changed = std::pin::pin!(self.changed.notified());
            changed.as_mut().enable();
            let until = {
                let mut state = self.state();
                let now = Instant::now();
                state.holders.retain(|_, (until, _)| *until > now);
                let blocking = state
                    .holders
                    .values()
                    .filter(|(_, held)| held.intersects(tables));
                let Some(until) = blocking.map(|(until, _)| *until).max() else {
                    state.in_flight.insert(gid, tables);
                    return CommitPermit {
                        gate: self.clone(),
                        gid,
                        is_complete: false,
                    };
                };
                state.waiting.insert(gid, tables);
                until
            };
            waiting.get_or_insert_with(|| Waiting(self, gid));
            let _ = tokio::time::timeout_at(until.into(), changed).await;
        }
    }

    /// Holds `tables` for at most `time`. Returns true once no commit that changes them is in flight, or
    /// false on timeout.
    pub async fn hold(&self, holder: u64, tables: TableBits, time: Duration) -> bool {
        let until = Instant::now() + time;
        loop {
            let mut changed = std::pin::pin!(self.changed.notified());
            changed.as_mut().enable();
            {
                let mut state = self.state();
                let now = Instant::now();
                state.holders.retain(|_, (until, _)| *until > now);
                if now < until && state.admits(holder, tables) {
                    state.holders.entry(holder).or_insert((until, tables));
                }
                if state.holders.contains_key(&holder) && !changes_any(&state.in_flight, tables) {
                    return true;
                }
            }
            if tokio::time::timeout_at(until.into(), changed)
                .await
                .is_err()
            {
                return false;
            }
        }
    }

    /// Releases a hold, and returns the reply that [`ReleaseCommits`] describes.
    pub fn release(&self, mut request: ReleaseCommits) -> Option<Vec<String>> {
        let mut state = self.state();
        // A commit removes an expired hold before it passes, so one that is still here has blocked them all.
        let (_, held) = state.holders.remove(&request.holder)?;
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

    fn release(gate: &CommitGate, holder: u64, in_doubt: &[u64]) -> Option<Vec<String>> {
        let in_doubt = in_doubt.iter().map(|n| gid(*n).to_string()).collect();
        gate.release(ReleaseCommits { holder, in_doubt })
    }

    #[tokio::test]
    async fn holders_wait_for_commits_and_commits_for_holders() {
        let gate = Arc::<CommitGate>::default();
        let in_flight = gate.pass(gid(1), ALL).await;
        assert!(!gate.hold(1, ALL, SHORT).await, "a commit is in flight");
        drop(in_flight);
        assert!(gate.hold(2, ALL, LONG).await && gate.hold(3, ALL, LONG).await);
        for holder in [2, 3] {
            assert!(gate.pass(gid(2), ALL).now_or_never().is_none());
            assert_eq!(release(&gate, holder, &[]), Some(Vec::new()));
        }
        gate.pass(gid(2), ALL).await;
        // A hold that is never released expires, and its holder learns that.
        let _ = gate.hold(4, ALL, SHORT).await;
        gate.pass(gid(3), ALL).await;
        assert_eq!(release(&gate, 4, &[]), None);
    }

    #[tokio::test]
    async fn a_waiting_commit_precedes_all_holders_but_the_lowest() {
        let gate = Arc::<CommitGate>::default();
        assert!(gate.hold(4, ALL, LONG).await);
        let mut commit = std::pin::pin!(gate.pass(gid(1), ALL));
        assert!(commit.as_mut().now_or_never().is_none());
        assert!(!gate.hold(5, ALL, SHORT).await);
        assert!(gate.hold(3, ALL, LONG).await);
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
        assert!(gate.hold(1, table(1), LONG).await);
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
