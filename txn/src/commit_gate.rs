//! Briefly blocks distributed commits, so that a consistent snapshot of all shards can be taken between them.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use tokio::sync::Notify;

/// The commit gate of one proxy. Every hold has a deadline, so that a dead holder cannot block commits
/// forever.
#[derive(Debug, Default)]
pub struct CommitGate {
    state: Mutex<State>,
    changed: Notify,
}

#[derive(Debug, Default)]
struct State {
    /// Deadline of each holder, by holder id.
    holders: BTreeMap<u64, Instant>,
    /// Number of commits in flight.
    in_flight: usize,
    /// Number of commits that wait for holders. New holders queue behind them, or they could starve.
    waiting: usize,
}

/// Counts a commit as waiting until dropped, which also covers cancellation.
struct Waiting<'a>(&'a CommitGate);

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.state().waiting -= 1;
        self.0.changed.notify_waiters();
    }
}

/// Counts a commit as in flight until dropped.
#[derive(Debug)]
pub struct CommitPermit(Arc<CommitGate>);

impl Drop for CommitPermit {
    fn drop(&mut self) {
        self.0.state().in_flight -= 1;
        self.0.changed.notify_waiters();
    }
}

impl CommitGate {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Waits until nobody holds the gate, then admits a commit.
    pub async fn pass(self: &Arc<Self>) -> CommitPermit {
        let mut waiting = None;
        loop {
            let mut changed = std::pin::pin!(self.changed.notified());
            changed.as_mut().enable();
            let until = {
                let (mut state, now) = (self.state(), Instant::now());
                state.holders.retain(|_, until| *until > now);
                match state.holders.values().max() {
                    Some(until) => {
                        let until = *until;
                        state.waiting += usize::from(waiting.is_none());
                        until
                    }
                    None => {
                        state.in_flight += 1;
                        return CommitPermit(self.clone());
                    }
                }
            };
            if waiting.is_none() {
                waiting = Some(Waiting(self));
            }
            let _ = tokio::time::timeout_at(until.into(), changed).await;
        }
    }

    /// Holds the gate for at most `time`. Returns true once no commit is in flight, or false on timeout.
    pub async fn hold(&self, holder: u64, time: Duration) -> bool {
        let until = Instant::now() + time;
        loop {
            let mut changed = std::pin::pin!(self.changed.notified());
            changed.as_mut().enable();
            {
                let mut state = self.state();
                let holds = state.holders.contains_key(&holder);
                if !holds && state.waiting == 0 {
                    state.holders.insert(holder, until);
                }
                if state.in_flight == 0 && state.holders.contains_key(&holder) {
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

    /// Releases this holder's hold on the gate.
    pub fn release(&self, holder: u64) {
        self.state().holders.remove(&holder);
        self.changed.notify_waiters();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SHORT: Duration = Duration::from_millis(20);
    const LONG: Duration = Duration::from_secs(60);

    #[tokio::test]
    async fn holders_wait_for_commits_and_commits_for_holders() {
        let gate = Arc::<CommitGate>::default();
        let in_flight = gate.pass().await;
        assert!(!gate.hold(1, SHORT).await, "a commit is in flight");
        drop(in_flight);
        assert!(gate.hold(1, LONG).await && gate.hold(2, LONG).await);
        assert!(tokio::time::timeout(SHORT, gate.pass()).await.is_err());
        gate.release(1);
        assert!(tokio::time::timeout(SHORT, gate.pass()).await.is_err());
        gate.release(2);
        gate.pass().await;
        // A waiting commit goes before the next holder.
        assert!(gate.hold(4, LONG).await);
        let (own, waits) = (gate.clone(), Duration::from_millis(5));
        let commit = tokio::spawn(async move { own.pass().await });
        tokio::time::sleep(waits).await;
        assert!(!gate.hold(5, SHORT).await);
        gate.release(4);
        drop(commit.await.unwrap());
        // A hold that is never released expires.
        assert!(gate.hold(3, SHORT).await);
        gate.pass().await;
    }
}
