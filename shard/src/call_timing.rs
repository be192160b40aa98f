//! Per-shard response times of a statement, which identify the slow shard in a cross-shard statement.

use std::cell::{Cell, Ref, RefCell};
use std::rc::Rc;
use std::time::{Duration, Instant};

/// Maximum calls recorded per statement; those with the shortest waits are evicted.
const CALLS_MAX: usize = 64;
/// The kernel's receive times are only accurate to a scheduler tick.
const TICK: Duration = Duration::from_millis(10);

/// The phase of a statement or commit that a shard call belongs to.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum CallStep {
    /// Executing the statement.
    #[default]
    Statement,
    /// Preparing the shard's transaction branch.
    Prepare,
    /// Committing on the coordinator, together with the commit decision.
    Decide,
    /// Committing the shard's branch.
    Commit,
    /// Rolling back the shard's branch.
    RollBack,
}

impl CallStep {
    /// Returns the display name; empty for `Statement`.
    pub fn name(self) -> &'static str {
        match self {
            CallStep::Statement => "",
            CallStep::Prepare => "prepare",
            CallStep::Decide => "decide",
            CallStep::Commit => "commit",
            CallStep::RollBack => "roll back",
        }
    }
}

/// Timing of all requests to one shard in one phase of a statement.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ShardCall {
    /// The shard's number.
    pub shard: u32,
    /// The phase that the requests belong to.
    pub step: CallStep,
    /// When the first request was queued.
    pub started: Instant,
    /// When the last response arrived.
    pub finished: Instant,
    /// Time from each request until its response arrived, plus the waits for the rest of that response. Time
    /// in which a response lay unread does not count.
    pub waited: Duration,
    /// Bytes received.
    pub bytes: u64,
    /// The server's thread id of the last request.
    pub thread_id: u32,
}

/// The shard calls of a session's current statement.
#[derive(Debug, Default)]
pub struct ShardCalls {
    /// CONNECTION_ID() of the session.
    pub session: Cell<u32>,
    /// Time in which the statement was queued for a connection.
    pub pool_wait: Cell<Duration>,
    step: Cell<CallStep>,
    all: RefCell<Vec<ShardCall>>,
}

impl ShardCalls {
    /// Attributes subsequent calls to `step`.
    pub fn begin_step(&self, step: CallStep) {
        self.step.set(step);
    }

    /// Adds time in which the statement was queued for a connection.
    pub fn add_pool_wait(&self, time: Duration) {
        self.pool_wait.set(self.pool_wait.get() + time);
    }

    /// Returns the calls recorded so far.
    pub fn all(&self) -> Ref<'_, Vec<ShardCall>> {
        self.all.borrow()
    }

    /// Resets the list for the next statement.
    pub fn clear(&self) {
        self.all.borrow_mut().clear();
        self.step.set(CallStep::Statement);
        self.pool_wait.take();
    }

    fn note(&self, call: ShardCall) {
        let mut all = self.all.borrow_mut();
        let same = |c: &&mut ShardCall| (c.shard, c.step) == (call.shard, call.step);
        if let Some(known) = all.iter_mut().find(same) {
            known.finished = call.finished;
            known.waited += call.waited;
            known.bytes += call.bytes;
            known.thread_id = call.thread_id;
        } else if all.len() < CALLS_MAX {
            all.push(call);
        } else if let Some(least) = all.iter_mut().min_by_key(|c| c.waited)
            && least.waited < call.waited
        {
            *least = call;
        }
    }
}

/// Times the calls on one connection.
#[derive(Debug)]
pub(crate) struct CallTimer {
    calls: Rc<ShardCalls>,
    shard: u32,
    thread_id: u32,
    /// When the request was queued, until its response starts to arrive.
    started: Option<Instant>,
    /// Start of the current wait for data.
    pending: Option<Instant>,
}

impl CallTimer {
    pub(crate) fn new(calls: Rc<ShardCalls>, shard: u32, thread_id: u32) -> Self {
        Self {
            calls,
            shard,
            thread_id,
            started: None,
            pending: None,
        }
    }

    /// Records that a request was queued.
    pub(crate) fn on_request(&mut self) {
        self.started.get_or_insert_with(Instant::now);
    }

    /// Records that a poll found no data.
    pub(crate) fn on_pending(&mut self) {
        if self.pending.is_none() {
            self.pending = Some(self.started.unwrap_or_else(Instant::now));
        }
    }

    /// Records that `bytes` of a response were read. `received_ago` asks the kernel when they arrived: the
    /// statement may have been waiting for another shard since.
    pub(crate) fn on_data(
        &mut self,
        bytes: usize,
        received_ago: impl FnOnce() -> Option<Duration>,
    ) {
        let now = Instant::now();
        let started = self.started.take().or(self.pending.take()).unwrap_or(now);
        let elapsed = now - started;
        let unread = (elapsed > TICK).then(received_ago).flatten();
        let waited = elapsed.saturating_sub(unread.filter(|ago| *ago > TICK).unwrap_or_default());
        self.calls.note(ShardCall {
            shard: self.shard,
            step: self.calls.step.get(),
            started,
            finished: started + waited,
            waited,
            bytes: bytes as u64,
            thread_id: self.thread_id,
        });
    }
}

impl Drop for CallTimer {
    /// Records an abandoned wait as lasting until now.
    fn drop(&mut self) {
        if self.pending.is_some() {
            self.on_data(0, || None);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waits_are_summed_by_shard_and_step_and_longest_are_retained() {
        let calls = ShardCalls::default();
        let started = Instant::now();
        let call = |shard, ms| {
            let waited = Duration::from_millis(ms);
            let finished = started + waited;
            let step = calls.step.get();
            calls.note(ShardCall {
                shard,
                step,
                started,
                finished,
                waited,
                bytes: 0,
                thread_id: 0,
            });
        };
        (1..=100).for_each(|shard| call(shard, u64::from(shard)));
        call(100, 5);
        calls.begin_step(CallStep::Commit);
        call(100, 200);
        let all = calls.all();
        assert_eq!(all.len(), CALLS_MAX);
        let waited = |step| {
            let found = all.iter().find(|c| (c.shard, c.step) == (100, step));
            found.map(|c| c.waited.as_millis())
        };
        assert_eq!(waited(CallStep::Statement), Some(105));
        assert_eq!(waited(CallStep::Commit), Some(200));
        assert!(
            all.iter().all(|c| c.shard > 37),
            "the shortest waits are evicted"
        );
    }

    #[test]
    fn time_in_which_a_response_lay_unread_does_not_count() {
        let calls = Rc::new(ShardCalls::default());
        let second = Duration::from_secs(1);
        for (shard, unread) in [(1, Duration::ZERO), (2, 1_000 * second)] {
            let mut timer = CallTimer::new(calls.clone(), shard, 0);
            timer.started = Some(Instant::now() - second);
            timer.on_data(5, || Some(unread));
        }
        let all = calls.all();
        assert!(all[0].waited >= second);
        assert_eq!((all[1].waited, all[1].bytes), (Duration::ZERO, 5));
    }
}
