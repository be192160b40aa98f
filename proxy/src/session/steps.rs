//! Work that reads and writes the session's branches in many steps, and how KILL QUERY or a limit of time
//! ends it. Dropping it would leave answers due, which costs the connections and with them the transaction.
//! So it gets no further step, the shards end those that run, and the work reads their answers to the end.

use super::client_io::ClientIo;
use super::client_state::ClientState;
use super::stop::Stop;
use super::waiting::{KILL_AGAIN, grace, unless_ended, unless_session_ends};
use crate::registry::{Kill, SessionInfo};
use crate::worker::Worker;
use errors::{Cause, SessionError};
use shard::{Lease, Login, ShardError};
use std::cell::{Cell, RefCell};
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;
use tokio::time::timeout;

/// How long a step may take to end by itself. A KILL in it may hit what goes ahead of a request, after which
/// the connection is of no use.
const SHORT_STEP: Duration = Duration::from_millis(50);

/// ER_QUERY_INTERRUPTED.
const INTERRUPTED: u16 = 1317;

/// A server's thread, and how to log in to end its statement.
#[derive(Clone)]
pub(crate) struct ServerThread {
    login: Login,
    id: u32,
}

impl ServerThread {
    /// That of a lease, if it has a connection.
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
    /// No such work runs.
    #[default]
    Idle,
    Running,
    /// It gets no further step.
    Ending,
}

/// What the work shares with the wait for it.
#[derive(Default)]
pub(crate) struct Steps {
    phase: Cell<Phase>,
    /// Of the branches that it has used; one a shard at most.
    used: RefCell<Vec<ServerThread>>,
    /// Those that were sent a KILL, and whether their server has answered each one.
    pub(super) killed: RefCell<Vec<(ServerThread, bool)>>,
    /// The session, while another operator has its branches between two waits.
    lent_by: RefCell<Option<Arc<SessionInfo>>>,
}

/// The work is over, also if it is dropped.
struct Over<'s>(&'s Steps);

impl Drop for Over<'_> {
    fn drop(&mut self) {
        self.0.phase.set(Phase::Idle);
        self.0.forget_branches();
    }
}

impl Steps {
    /// An error if the work must begin nothing more.
    pub(crate) fn check(&self) -> Result<(), Stop> {
        match self.phase.get() {
            Phase::Ending => Err(SessionError::Interrupted.into()),
            Phase::Idle | Phase::Running => Ok(()),
        }
    }

    /// The work is about to use a branch.
    pub(crate) fn note(&self, lease: &mut Lease) {
        let Ok(conn) = lease.conn() else { return };
        let mut used = self.used.borrow_mut();
        let is_known = used.iter().any(|t| t.is(&conn.shard, conn.thread_id));
        if self.phase.get() != Phase::Idle && !is_known {
            used.extend(ServerThread::of(lease));
        }
    }

    /// The branches may go to other sessions, whose statements no KILL must hit.
    pub(super) fn forget_branches(&self) {
        self.used.borrow_mut().clear();
    }

    fn has_branches(&self) -> bool {
        !self.used.borrow().is_empty()
    }

    /// Waits for the work; `Branches::after_steps` must follow. `scratch` is a further connection that it
    /// uses, which is closed if it fails.
    pub(crate) async fn wait<T>(
        &self,
        (worker, io, client): (&Worker, &ClientIo, &ClientState),
        scratch: Option<ServerThread>,
        work: impl Future<Output = Result<T, Stop>>,
    ) -> Result<T, Stop> {
        let (mut work, _over) = (pin!(work), Over(self));
        self.phase.set(Phase::Running);
        let running = poll_fn(|cx| match self.phase.get() {
            Phase::Ending => Poll::Ready(None),
            _ => work.as_mut().poll(cx).map(Some),
        });
        match unless_ended(worker, io, &client.info, running).await {
            Ok(Some(done)) => return done,
            Ok(None) | Err(Stop::Error(_)) if self.has_branches() => {}
            Ok(None) => return Err(SessionError::Interrupted.into()),
            Err(stop) => return Err(stop),
        }
        self.phase.set(Phase::Ending);
        // Boxed: few statements come to this.
        let ending = Box::pin(timeout(grace(worker), self.end(scratch, work)));
        match unless_session_ends(worker, io, &client.info, ending).await? {
            // It has rolled the transaction back, and says so.
            Ok(Err(stop)) if !self.has_branches() => Err(stop),
            // What a server has cut short can end without an error, or with one that would be tried again.
            _ => Err(SessionError::Interrupted.into()),
        }
    }

    /// The work rests while a KILL is on its way, so it cannot give that connection away meanwhile.
    async fn end<T>(
        &self,
        scratch: Option<ServerThread>,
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
            // Again and again: one may come before its statement has begun.
            pause = KILL_AGAIN;
        }
    }

    async fn kill(&self, thread: &ServerThread) {
        let is_it = |t: &ServerThread| t.is(&thread.login.shard, thread.id);
        let earlier = self.killed.borrow().iter().position(|(t, _)| is_it(t));
        let was_sure = earlier.is_none_or(|at| self.killed.borrow_mut().remove(at).1);
        self.killed.borrow_mut().push((thread.clone(), false));
        match shard::kill_query(&thread.login, thread.id).await {
            // One that is refused cannot come late. MariaDB refuses it while a trigger runs as its definer.
            Ok(()) | Err(ShardError::Server { .. }) => {
                let mut killed = self.killed.borrow_mut();
                killed.last_mut().into_iter().for_each(|k| k.1 = was_sure);
            }
            Err(error) => tracing::debug!(%error, "KILL QUERY did not reach the shard"),
        }
    }

    /// Waits for another operator on the session's branches, which keeps them after KILL QUERY by itself.
    /// A limit of time reaches it as that.
    pub(crate) async fn lend<T>(&self, info: Arc<SessionInfo>, work: impl Future<Output = T>) -> T {
        self.lent_by.replace(Some(info));
        let done = work.await;
        self.lent_by.take();
        done
    }

    /// Ends what takes longer than `limit` with the error `late`; such work within it ends as after KILL.
    pub(crate) async fn within<T>(
        &self,
        limit: Duration,
        late: impl FnOnce() -> Stop,
        work: impl Future<Output = Result<T, Stop>>,
    ) -> Result<T, Stop> {
        let mut work = pin!(work);
        if let Ok(done) = timeout(limit, work.as_mut()).await {
            return done;
        }
        let lent_by = self.lent_by.borrow().clone();
        match &lent_by {
            Some(info) => info.kill(Kill::Query),
            None if !self.has_branches() && self.killed.borrow().is_empty() => return Err(late()),
            None => {}
        }
        if self.phase.get() == Phase::Running {
            self.phase.set(Phase::Ending);
        }
        match work.await {
            Err(Stop::Error(e))
                if matches!(e.cause(), Cause::Session(SessionError::Interrupted)) =>
            {
                Err(late())
            }
            Err(Stop::Server(err)) if err.code == INTERRUPTED => Err(late()),
            // The KILL would end what follows.
            Ok(_) if lent_by.is_some() => Err(late()),
            done => done,
        }
    }
}
