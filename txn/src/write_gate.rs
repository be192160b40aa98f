//! One proxy's part of the [commit lock](crate::cut::CommitLock). Writes pass this gate only while the change
//! stream is on.

use peers::call::{LockCommits, LockStage, WriteGateBusy};
use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};

/// The longest time for which a commit lock holds writes.
pub const LOCK_TIME_MAX: Duration = Duration::from_secs(10);

/// Admits the writes of one proxy, unless the commit lock is held.
#[derive(Debug, Default)]
pub struct WriteGate {
    state: Mutex<State>,
    opened: Notify,
    write_ended: Notify,
}

#[derive(Debug, Default)]
struct State {
    /// There is one holder at a time, since overlapping ones could hold writes forever.
    hold: Option<Hold>,
    /// The writes in flight, by session id.
    writes: HashMap<u32, Write>,
}

#[derive(Debug, Clone, Copy)]
struct Hold {
    holder: u64,
    stage: LockStage,
    until: Instant,
}

#[derive(Debug, Clone, Copy)]
struct Write {
    stage: LockStage,
    began: Instant,
}

impl State {
    fn live_hold(&self) -> Option<Hold> {
        self.hold.filter(|hold| Instant::now() < hold.until)
    }

    /// Returns the start and the session of the oldest write that `stage` holds.
    fn oldest_write(&self, stage: LockStage) -> Option<(Instant, u32)> {
        let held = self.writes.iter().filter(|(_, write)| write.stage <= stage);
        held.map(|(session, write)| (write.began, *session)).min()
    }

    fn close(&mut self, request: &LockCommits) -> Result<(), WriteGateBusy> {
        let until = match self.live_hold() {
            Some(hold) if hold.holder == request.holder => hold.until,
            None if request.stage == LockStage::Statements => Instant::now() + LOCK_TIME_MAX,
            _ => return Err(WriteGateBusy::Locked),
        };
        self.hold = Some(Hold {
            holder: request.holder,
            stage: request.stage,
            until,
        });
        Ok(())
    }
}

/// Counts a session's write as in flight until dropped.
#[derive(Debug)]
pub struct WritePermit {
    gate: Arc<WriteGate>,
    session: u32,
}

impl Drop for WritePermit {
    fn drop(&mut self) {
        let mut state = self.gate.state();
        state.writes.remove(&self.session);
        if state.hold.is_some() {
            self.gate.write_ended.notify_waiters();
        }
    }
}

impl WriteGate {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Admits a write that is held from `stage` on, or returns when the lock expires. A session may have one
    /// permit at a time.
    pub fn try_pass(
        self: &Arc<Self>,
        session: u32,
        stage: LockStage,
    ) -> Result<WritePermit, Instant> {
        let began = Instant::now();
        let mut state = self.state();
        if let Some(hold) = state.live_hold().filter(|hold| stage <= hold.stage) {
            return Err(hold.until);
        }
        state.writes.insert(session, Write { stage, began });
        let gate = self.clone();
        Ok(WritePermit { gate, session })
    }

    /// Like [`Self::try_pass`], but waits for the lock to end.
    pub async fn pass(self: &Arc<Self>, session: u32, stage: LockStage) -> WritePermit {
        loop {
            let opened = self.opened.notified();
            match self.try_pass(session, stage) {
                Ok(permit) => return permit,
                Err(until) => drop(timeout_at(until, opened).await),
            }
        }
    }

    /// Holds the writes of a stage, and waits for those in flight. The holder unlocks even after an error.
    pub async fn lock(&self, request: LockCommits) -> Result<(), WriteGateBusy> {
        self.state().close(&request)?;
        loop {
            let ended = self.write_ended.notified();
            let Some((began, session)) = self.state().oldest_write(request.stage) else {
                return Ok(());
            };
            // Counted from the write's start, so that a long one does not stall the others at each attempt.
            let ended = timeout_at(began + LockCommits::WRITE_TIME_MAX, ended);
            ended.await.map_err(|_| WriteGateBusy::SlowWrite(session))?;
        }
    }

    /// Ends a hold. Returns false if it has expired.
    pub fn unlock(&self, holder: u64) -> bool {
        let hold = self.state().hold.take_if(|hold| hold.holder == holder);
        self.opened.notify_waiters();
        hold.is_some_and(|hold| Instant::now() < hold.until)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use LockStage::{Commits, Statements};
    use futures_util::FutureExt;

    fn request(holder: u64, stage: LockStage) -> LockCommits {
        LockCommits { holder, stage }
    }

    #[tokio::test]
    async fn commits_pass_until_the_statements_have_ended() {
        let gate = Arc::<WriteGate>::default();
        let statement = gate.pass(1, Statements).await;
        assert!(gate.lock(request(7, Statements)).now_or_never().is_none());
        assert!(gate.try_pass(2, Statements).is_err());
        let commit = gate.pass(3, Commits).await;
        drop(statement);
        gate.lock(request(7, Statements)).await.unwrap();
        assert!(gate.lock(request(7, Commits)).now_or_never().is_none());
        drop(commit);
        gate.lock(request(7, Commits)).await.unwrap();
        assert!(gate.try_pass(3, Commits).is_err());
        assert!(gate.unlock(7));
        gate.pass(2, Statements).await;
    }

    #[tokio::test]
    async fn a_hold_is_exclusive_until_it_expires() {
        let gate = Arc::<WriteGate>::default();
        gate.lock(request(7, Statements)).await.unwrap();
        assert_eq!(
            gate.lock(request(8, Statements)).await,
            Err(WriteGateBusy::Locked)
        );
        assert!(!gate.unlock(8));
        assert!(gate.try_pass(1, Statements).is_err());
        gate.state().hold.as_mut().unwrap().until = Instant::now();
        assert!(gate.try_pass(1, Statements).is_ok());
        assert!(gate.lock(request(7, Commits)).await.is_err());
        assert!(!gate.unlock(7));
    }
}
