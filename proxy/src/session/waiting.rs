//! Waiting that ends with the client and with KILL: for what no shard does (an answer of other proxies, a
//! change of the catalog), and for statements that a server runs for the session.

use super::client_io::ClientIo;
use super::stop::Stop;
use crate::metrics::count;
use crate::registry::{Kill, SessionInfo};
use crate::worker::Worker;
use errors::SessionError;
use pin_project_lite::pin_project;
use shard::net::Peek;
use shard::{Lease, Login};
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::task::{Context, Poll, ready};
use std::time::Duration;

/// Between two KILLs of a statement that does not end.
pub(super) const KILL_AGAIN: Duration = Duration::from_millis(500);

pub(super) fn grace(worker: &Worker) -> Duration {
    Duration::from_millis(worker.shared.pool.kill_grace_ms)
}

pin_project! {
    /// Work that a session waits for, unless something ends the wait. It stands here once: as an argument of
    /// an async function it would be there twice, and be copied with every statement.
    #[must_use = "nothing happens before somebody waits"]
    pub(crate) struct UnlessEnded<'s, F> {
        worker: &'s Worker,
        io: &'s ClientIo,
        info: &'s SessionInfo,
        ends_with: EndsWith,
        #[pin]
        work: F,
    }
}

impl<F: Future> Future for UnlessEnded<'_, F> {
    type Output = Result<F::Output, Stop>;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let this = self.project();
        if let Poll::Ready(done) = this.work.poll(cx) {
            return Poll::Ready(Ok(done));
        }
        ready!(poll_ended(cx, this.io, this.info, *this.ends_with));
        count(&this.worker.shared.metrics.statements_cancelled);
        Poll::Ready(Err(match this.info.kill_state() {
            Kill::Query => SessionError::Interrupted.into(),
            _ => Stop::Gone,
        }))
    }
}

/// Waits for a session of which only these parts are at hand.
pub(crate) fn unless_ended<'s, F: Future>(
    worker: &'s Worker,
    io: &'s ClientIo,
    info: &'s SessionInfo,
    work: F,
) -> UnlessEnded<'s, F> {
    UnlessEnded {
        worker,
        io,
        info,
        ends_with: EndsWith::Everything,
        work,
    }
}

/// The same for what goes on after KILL QUERY.
pub(super) fn unless_session_ends<'s, F: Future>(
    worker: &'s Worker,
    io: &'s ClientIo,
    info: &'s SessionInfo,
    work: F,
) -> UnlessEnded<'s, F> {
    UnlessEnded {
        ends_with: EndsWith::Session,
        ..unless_ended(worker, io, info, work)
    }
}

/// The same for a COMMIT that is on its way: KILL QUERY cannot take it back, and whoever is told that it was
/// interrupted does the work again. It gets a moment to end by itself.
pub(crate) async fn unless_gone<T>(
    worker: &Worker,
    io: &ClientIo,
    info: &SessionInfo,
    work: impl Future<Output = T>,
) -> Result<T, Stop> {
    let mut work = pin!(work);
    match unless_ended(worker, io, info, work.as_mut()).await {
        Err(Stop::Error(interrupted)) => {
            let more = unless_session_ends(worker, io, info, work);
            let more = tokio::time::timeout(grace(worker), more).await;
            more.unwrap_or(Err(Stop::Error(interrupted)))
        }
        done => done,
    }
}

/// Ends a statement on its shard without making anybody wait for it.
pub(crate) fn spawn_kill(login: Login, thread_id: u32) {
    tokio::task::spawn_local(async move {
        if let Err(error) = shard::kill_query(&login, thread_id).await {
            tracing::debug!(%error, "KILL QUERY did not reach the shard");
        }
    });
}

/// Ends what still runs on a connection that is about to be closed. A server notices that late: when the
/// statement is done, or once a second while it waits for a table.
pub(crate) fn end_unawaited(lease: &mut Lease) {
    if lease.awaits_answer()
        && let Ok(thread_id) = lease.conn().map(|conn| conn.thread_id)
    {
        spawn_kill(lease.login(), thread_id);
    }
}

/// What ends a wait.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum EndsWith {
    /// Every KILL, and the client's leaving.
    Everything,
    /// Every KILL.
    Kill,
    /// The end of the session: KILL of the whole, and the client's leaving.
    Session,
}

/// Ready once something has happened that ends the wait.
fn poll_ended(
    cx: &mut Context<'_>,
    io: &ClientIo,
    info: &SessionInfo,
    ends_with: EndsWith,
) -> Poll<()> {
    if info.is_cleaning_up() {
        return Poll::Pending;
    }
    while ends_with != EndsWith::Kill && io.stream.poll_news(cx).is_ready() {
        match io.stream.peek() {
            Some(Peek::Closed) => return Poll::Ready(()),
            // The next command, sent early.
            Some(Peek::Bytes) => break,
            None => {}
        }
    }
    info.register(cx.waker());
    match info.kill_state() {
        Kill::No => Poll::Pending,
        Kill::Query if ends_with == EndsWith::Session => Poll::Pending,
        _ => Poll::Ready(()),
    }
}

/// How a statement that a server runs for a session comes to its end: its answer is always waited for,
/// because what it did must be known, but the server is told to end it.
pub(crate) struct Ending {
    login: Login,
    thread_id: u32,
    ends_with: EndsWith,
}

impl Ending {
    /// With the client, and with KILL.
    pub(crate) fn with_client(login: Login, thread_id: u32) -> Self {
        Self {
            login,
            thread_id,
            ends_with: EndsWith::Everything,
        }
    }

    /// With KILL only: half of it is done elsewhere, and a client that is gone cannot finish it.
    pub(crate) fn with_kill(login: Login, thread_id: u32) -> Self {
        Self {
            ends_with: EndsWith::Kill,
            ..Self::with_client(login, thread_id)
        }
    }

    /// Waits as [`unless_ended`] does. After KILL QUERY the shard has a moment to end the statement, so that
    /// the connection, and what the session has there, is kept.
    pub(crate) async fn or_ended<T>(
        self,
        worker: &Worker,
        io: &ClientIo,
        info: &SessionInfo,
        work: impl Future<Output = T>,
    ) -> Result<T, Stop> {
        let mut work = pin!(work);
        match unless_ended(worker, io, info, work.as_mut()).await {
            Err(Stop::Error(interrupted)) => {
                let ended = tokio::time::timeout(grace(worker), self.waits(io, info, work)).await;
                ended.map_err(|_| Stop::Error(interrupted))
            }
            done => done,
        }
    }

    /// Waits for the answer.
    pub(crate) async fn waits<T>(
        self,
        io: &ClientIo,
        info: &SessionInfo,
        work: impl Future<Output = T>,
    ) -> T {
        let mut work = pin!(work);
        let done = poll_fn(|cx| match work.as_mut().poll(cx) {
            Poll::Ready(done) => Poll::Ready(Some(done)),
            Poll::Pending => poll_ended(cx, io, info, self.ends_with).map(|()| None),
        });
        if let Some(done) = done.await {
            return done;
        }
        loop {
            // Again and again: the first may come before the statement has begun.
            let mut kill = pin!(async {
                if let Err(error) = shard::kill_query(&self.login, self.thread_id).await {
                    tracing::debug!(%error, "KILL QUERY did not reach the shard");
                }
            });
            tokio::select! {
                biased;
                done = &mut work => {
                    // One that is on its way would hit the next statement, perhaps of another session.
                    kill.await;
                    return done;
                }
                () = &mut kill => {}
            }
            tokio::select! {
                biased;
                done = &mut work => return done,
                () = tokio::time::sleep(KILL_AGAIN) => {}
            }
        }
    }
}
