//! Waits that are cancelled by KILL or a client disconnect: for work outside the shards (peer replies,
//! catalog changes) and for statements running on a server.

use super::client_io::ClientIo;
use super::exec_error::ExecError;
use crate::metrics::count;
use crate::registry::{Kill, SessionInfo};
use crate::worker::Worker;
use crate::worker::lock_waits::try_kill_query;
use errors::SessionError;
use pin_project_lite::pin_project;
use shard::{Lease, Login};
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::task::{Context, Poll, ready};
use std::time::Duration;

/// Interval between repeated KILLs of a statement that keeps running.
pub(super) const KILL_INTERVAL: Duration = Duration::from_millis(500);

pub(super) fn grace(worker: &Worker) -> Duration {
    Duration::from_millis(worker.shared.pool.connect_timeout_ms) * 2 / 3
}

pin_project! {
    /// A future that waits for `work` unless the session cancels it. It is handwritten so that `work` is
    /// stored once; an async function would store it twice and copy it for every statement.
    #[must_use = "futures do nothing unless awaited"]
    pub(crate) struct Cancellable<'s, F> {
        worker: &'s Worker,
        io: &'s ClientIo,
        info: &'s SessionInfo,
        cancel_on: CancelOn,
        #[pin]
        work: F,
    }
}

impl<F: Future> Future for Cancellable<'_, F> {
    type Output = Result<F::Output, ExecError>;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let this = self.project();
        if let Poll::Ready(done) = this.work.poll(cx) {
            return Poll::Ready(Ok(done));
        }
        ready!(poll_cancelled(cx, this.io, this.info, *this.cancel_on));
        count(&this.worker.shared.metrics.statements_cancelled);
        Poll::Ready(Err(match this.info.kill_state() {
            Kill::Query => SessionError::Interrupted.into(),
            _ => ExecError::Gone,
        }))
    }
}

/// Waits for `work`, dropping it on any KILL or a client disconnect. For callers that have only parts of the
/// session.
pub(crate) fn cancellable<'s, F: Future>(
    worker: &'s Worker,
    io: &'s ClientIo,
    info: &'s SessionInfo,
    work: F,
) -> Cancellable<'s, F> {
    Cancellable {
        worker,
        io,
        info,
        cancel_on: CancelOn::Everything,
        work,
    }
}

/// Like [`cancellable`], but ignores KILL QUERY.
pub(super) fn cancellable_by_close<'s, F: Future>(
    worker: &'s Worker,
    io: &'s ClientIo,
    info: &'s SessionInfo,
    work: F,
) -> Cancellable<'s, F> {
    Cancellable {
        cancel_on: CancelOn::Session,
        ..cancellable(worker, io, info, work)
    }
}

/// Like [`cancellable`], but ignores a client disconnect.
pub(crate) fn cancellable_by_kill<'s, F: Future>(
    worker: &'s Worker,
    io: &'s ClientIo,
    info: &'s SessionInfo,
    work: F,
) -> Cancellable<'s, F> {
    Cancellable {
        cancel_on: CancelOn::Kill,
        ..cancellable(worker, io, info, work)
    }
}

/// Like [`cancellable`], for a COMMIT in flight, which gets a grace period after KILL QUERY. The KILL cannot
/// undo it, and a client told that it was interrupted would repeat the work.
pub(crate) async fn cancellable_with_grace<T>(
    worker: &Worker,
    io: &ClientIo,
    info: &SessionInfo,
    work: impl Future<Output = T>,
) -> Result<T, ExecError> {
    let mut work = pin!(work);
    match cancellable(worker, io, info, work.as_mut()).await {
        Err(ExecError::Error(interrupted)) => {
            let more = cancellable_by_close(worker, io, info, work);
            let more = tokio::time::timeout(grace(worker), more).await;
            more.unwrap_or(Err(ExecError::Error(interrupted)))
        }
        done => done,
    }
}

/// Kills a statement on its shard in the background.
pub(crate) fn spawn_kill(login: Login, thread_id: u32) {
    tokio::task::spawn_local(async move {
        try_kill_query(&login, thread_id).await;
    });
}

/// Kills the statement still running on a connection that is about to be closed. A server notices a
/// disconnect late: when the statement finishes, or once a second while it waits for a table.
pub(crate) fn kill_abandoned(lease: &mut Lease) {
    if lease.awaits_response()
        && let Ok(thread_id) = lease.conn().map(|conn| conn.thread_id)
    {
        spawn_kill(lease.login(), thread_id);
    }
}

/// The events that cancel a wait.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum CancelOn {
    /// Any KILL, or a client disconnect.
    Everything,
    /// Any KILL.
    Kill,
    /// KILL CONNECTION, or a client disconnect.
    Session,
}

/// Returns `Ready` once the wait is cancelled.
fn poll_cancelled(
    cx: &mut Context<'_>,
    io: &ClientIo,
    info: &SessionInfo,
    cancel_on: CancelOn,
) -> Poll<()> {
    if cancel_on != CancelOn::Kill && io.is_closed(cx) {
        return Poll::Ready(());
    }
    info.register(cx.waker());
    match info.kill_state() {
        Kill::No => Poll::Pending,
        Kill::Query if cancel_on == CancelOn::Session => Poll::Pending,
        _ => Poll::Ready(()),
    }
}

/// Forwards a cancellation to a statement running on a server. The response is always awaited, because the
/// statement's effect must be known.
pub(crate) struct StatementCanceller {
    login: Login,
    thread_id: u32,
    cancel_on: CancelOn,
}

impl StatementCanceller {
    /// Kills the statement on KILL or a client disconnect.
    pub(crate) fn with_client(login: Login, thread_id: u32) -> Self {
        Self {
            login,
            thread_id,
            cancel_on: CancelOn::Everything,
        }
    }

    /// Kills the statement on KILL only: part of the work is already done elsewhere, and a disconnected
    /// client could not finish it.
    pub(crate) fn with_kill(login: Login, thread_id: u32) -> Self {
        Self {
            cancel_on: CancelOn::Kill,
            ..Self::with_client(login, thread_id)
        }
    }

    /// Waits like [`cancellable`]. After KILL QUERY the shard gets a grace period to end the statement,
    /// which preserves the connection and its session state.
    pub(crate) async fn wait_with_grace<T>(
        self,
        worker: &Worker,
        io: &ClientIo,
        info: &SessionInfo,
        work: impl Future<Output = T>,
    ) -> Result<T, ExecError> {
        let mut work = pin!(work);
        match cancellable(worker, io, info, work.as_mut()).await {
            Err(ExecError::Error(interrupted)) => {
                let ended = tokio::time::timeout(grace(worker), self.wait(io, info, work)).await;
                ended.map_err(|_| ExecError::Error(interrupted))
            }
            done => done,
        }
    }

    /// Waits for the response, killing the statement on the server if the session cancels it.
    pub(crate) async fn wait<T>(
        self,
        io: &ClientIo,
        info: &SessionInfo,
        work: impl Future<Output = T>,
    ) -> T {
        let mut work = pin!(work);
        let done = poll_fn(|cx| match work.as_mut().poll(cx) {
            Poll::Ready(done) => Poll::Ready(Some(done)),
            Poll::Pending => poll_cancelled(cx, io, info, self.cancel_on).map(|()| None),
        });
        if let Some(done) = done.await {
            return done;
        }
        loop {
            // Repeat, because the first KILL may arrive before the statement has started.
            let mut kill = pin!(try_kill_query(&self.login, self.thread_id));
            tokio::select! {
                biased;
                done = &mut work => {
                    // Wait for the KILL in flight: it could hit the next statement, even of another session.
                    kill.await;
                    return done;
                }
                () = &mut kill => {}
            }
            tokio::select! {
                biased;
                done = &mut work => return done,
                () = tokio::time::sleep(KILL_INTERVAL) => {}
            }
        }
    }
}
