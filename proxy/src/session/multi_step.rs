//! Interrupts multi-step operations on a session's branches after KILL QUERY or a timeout. Dropping such an
//! operation would leave responses unread, which would lose the connections and with them the transaction.
//! Instead it may start no further step, the running steps are killed on the shards, and the operation reads
//! their responses to the end.

use super::cancellation::{KILL_INTERVAL, cancellable, cancellable_by_close, grace};
use super::client_io::ClientIo;
use super::exec_error::ExecError;
use crate::registry::{Kill, SessionInfo};
use crate::worker::Worker;
use errors::number::ER_QUERY_INTERRUPTED;
use errors::{Cause, SessionError};
use shard::{Lease, Login, ShardError};
use std::cell::{Cell, RefCell};
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;
use tokio::time::timeout;

/// How long a step may take to finish before it is killed. An early KILL may hit the request's prefix, which
/// makes the connection unusable.
const SHORT_STEP: Duration = Duration::from_millis(50);

/// A server thread, with the login needed to kill its statement.
#[derive(Clone)]
pub(crate) struct ServerThread {
    login: Login,
    id: u32,
}

impl ServerThread {
    /// Returns the thread of a lease, if it has a connection.
    pub(crate) fn of(lease: &mut Lease) -> Option<Self> {
        let id = lease.conn().ok()?.thread_id;
        let login = lease.login();
        Some(Self { login, id })
    }

    pub(super) fn is(&self, shard: &str, id: u32) -> bool {
        self.id == id && *self.login.shard == *shard
    }
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Phase {
    /// No multi-step operation is running.
    #[default]
    Idle,
    Running,
    /// The operation was interrupted and may start no further step.
    Interrupted,
}

/// State shared between a multi-step operation and the code that waits for it.
#[derive(Default)]
pub(crate) struct Steps {
    phase: Cell<Phase>,
    /// The threads of the branches used so far; at most one per shard.
    used: RefCell<Vec<ServerThread>>,
    /// The threads that were sent a KILL, and whether the server acknowledged every one.
    pub(super) killed: RefCell<Vec<(ServerThread, bool)>>,
    /// The session, while another operator uses its branches between two waits.
    lent_by: RefCell<Option<Arc<SessionInfo>>>,
}

/// Resets the state when the operation finishes or is dropped.
struct ResetOnDrop<'s>(&'s Steps);

impl Drop for ResetOnDrop<'_> {
    fn drop(&mut self) {
        self.0.phase.set(Phase::Idle);
        self.0.forget_branches();
    }
}

impl Steps {
    /// Fails if the operation has been interrupted and must not start another step.
    pub(crate) fn check(&self) -> Result<(), ExecError> {
        match self.phase.get() {
            Phase::Interrupted => Err(SessionError::Interrupted.into()),
            Phase::Idle | Phase::Running => Ok(()),
        }
    }

    /// Records that the operation is about to use a branch.
    pub(super) fn note(&self, lease: &mut Lease) {
        let Ok(conn) = lease.conn() else { return };
        let mut used = self.used.borrow_mut();
        let is_known = used.iter().any(|t| t.is(&conn.shard, conn.thread_id));
        if self.phase.get() != Phase::Idle && !is_known {
            used.extend(ServerThread::of(lease));
        }
    }

    /// Forgets the branches before they can go to other sessions, whose statements a KILL must not hit.
    pub(super) fn forget_branches(&self) {
        self.used.borrow_mut().clear();
    }

    fn has_branches(&self) -> bool {
        !self.used.borrow().is_empty()
    }

    /// Waits for the operation; `Branches::after_steps` must follow. `scratch` has the extra connections
    /// that the operation uses, which are closed on failure.
    pub(crate) async fn wait<T>(
        &self,
        worker: &Worker,
        io: &ClientIo,
        info: &SessionInfo,
        scratch: impl IntoIterator<Item = ServerThread>,
        work: impl Future<Output = Result<T, ExecError>>,
    ) -> Result<T, ExecError> {
        let mut work = pin!(work);
        let _reset = ResetOnDrop(self);
        self.phase.set(Phase::Running);
        let running = poll_fn(|cx| match self.phase.get() {
            Phase::Interrupted => Poll::Ready(None),
            _ => work.as_mut().poll(cx).map(Some),
        });
        match cancellable(worker, io, info, running).await {
            Ok(Some(done)) => return done,
            Ok(None) | Err(ExecError::Error(_)) if self.has_branches() => {}
            Ok(None) => return Err(SessionError::Interrupted.into()),
            Err(error) => return Err(error),
        }
        self.phase.set(Phase::Interrupted);
        // Boxed, since few statements get here.
        let ending = Box::pin(timeout(
            grace(worker),
            self.end(Vec::from_iter(scratch), work),
        ));
        match cancellable_by_close(worker, io, info, ending).await? {
            // The operation rolled back the transaction, and its error reports that.
            Ok(Err(error)) if !self.has_branches() => Err(error),
            // A killed statement may end without an error, or with one that would be retried.
            _ => Err(SessionError::Interrupted.into()),
        }
    }

    /// Kills the running steps until the operation finishes. It is not polled while a KILL is in flight, so
    /// it cannot release that connection meanwhile.
    async fn end<T>(
        &self,
        scratch: Vec<ServerThread>,
        mut work: Pin<&mut impl Future<Output = T>>,
    ) -> T {
        let mut pause = SHORT_STEP;
        loop {
            if let Ok(done) = timeout(pause, work.as_mut()).await {
                return done;
            }
            let used = self.used.borrow().clone();
            for thread in used.iter().chain(&scratch) {
                self.kill(thread).await;
            }
            // Repeat, because a KILL may arrive before its statement has started.
            pause = KILL_INTERVAL;
        }
    }

    async fn kill(&self, thread: &ServerThread) {
        let is_it = |t: &ServerThread| t.is(&thread.login.shard, thread.id);
        let earlier = self.killed.borrow().iter().position(|(t, _)| is_it(t));
        let was_acknowledged = earlier.is_none_or(|at| self.killed.borrow_mut().remove(at).1);
        self.killed.borrow_mut().push((thread.clone(), false));
        match shard::kill_query(&thread.login, thread.id).await {
            // A refused KILL cannot take effect later. MariaDB refuses it while a trigger runs as its
            // definer.
            Ok(()) | Err(ShardError::Server { .. }) => {
                let mut killed = self.killed.borrow_mut();
                killed
                    .last_mut()
                    .into_iter()
                    .for_each(|k| k.1 = was_acknowledged);
            }
            Err(error) => tracing::debug!(%error, "KILL QUERY did not reach the shard"),
        }
    }

    /// Waits for another operator that uses the session's branches and handles KILL QUERY itself. A timeout
    /// is delivered to it as KILL QUERY.
    pub(crate) async fn lend<T>(&self, info: Arc<SessionInfo>, work: impl Future<Output = T>) -> T {
        self.lent_by.replace(Some(info));
        let done = work.await;
        self.lent_by.take();
        done
    }

    /// Runs `work` with a timeout of `limit`, then fails with `timed_out()`. A multi-step operation inside is
    /// interrupted as by KILL QUERY.
    pub(crate) async fn within<T>(
        &self,
        limit: Duration,
        timed_out: impl FnOnce() -> ExecError,
        work: impl Future<Output = Result<T, ExecError>>,
    ) -> Result<T, ExecError> {
        let mut work = pin!(work);
        if let Ok(done) = timeout(limit, work.as_mut()).await {
            return done;
        }
        let lent_by = self.lent_by.borrow().clone();
        match &lent_by {
            Some(info) => info.kill(Kill::Query),
            None if !self.has_branches() && self.killed.borrow().is_empty() => {
                return Err(timed_out());
            }
            None => {}
        }
        if self.phase.get() == Phase::Running {
            self.phase.set(Phase::Interrupted);
        }
        match work.await {
            Err(ExecError::Error(e))
                if matches!(e.cause(), Cause::Session(SessionError::Interrupted)) =>
            {
                Err(timed_out())
            }
            Err(ExecError::Server(err)) if err.code == ER_QUERY_INTERRUPTED => Err(timed_out()),
            // The pending KILL would hit whatever runs next.
            Ok(_) if lent_by.is_some() => Err(timed_out()),
            done => done,
        }
    }
}
