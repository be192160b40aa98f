//! The thread that owns the history, so that a slow or hung disk delays nothing else.

use crate::rollups::Rollups;
use stats::config::HistoryConfig;
use stats::history::{HistoryQuery, HistoryReport, Interval};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::time::Duration;
use tokio::sync::{Semaphore, oneshot};

/// Capacity of the request queue.
const WAITING_MAX: usize = 256;
/// Queries in the queue at a time. The rest of it is for statistics.
const QUERIES_MAX: usize = 8;
/// How long a caller waits for the thread.
const TIMEOUT: Duration = Duration::from_secs(8);

enum Request {
    Add(Vec<(u64, Interval)>),
    Query(HistoryQuery, u64, oneshot::Sender<HistoryReport>),
    Checkpoint(oneshot::Sender<()>),
}

/// The history thread did not reply.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("cannot read its history in time; check the disk of history.dir")]
pub struct HistoryUnavailable;

/// A handle to the history thread, which ends when the handle is dropped. Times are Unix seconds.
#[derive(Debug)]
pub struct History {
    requests: SyncSender<Request>,
    queries: Semaphore,
}

fn serve(mut rollups: Rollups, requests: Receiver<Request>) {
    for request in requests {
        // The caller may have stopped waiting.
        match request {
            Request::Add(all) => all
                .into_iter()
                .for_each(|(at_s, one)| rollups.add(at_s, one)),
            Request::Query(.., reply) if reply.is_closed() => {}
            Request::Query(query, now_s, reply) => drop(reply.send(rollups.query(&query, now_s))),
            Request::Checkpoint(reply) => {
                rollups.checkpoint();
                let _ = reply.send(());
            }
        }
    }
}

impl History {
    /// Starts the thread. If that fails, there is no history.
    pub fn start(config: HistoryConfig, now_s: u64) -> Self {
        let (requests, receiver) = sync_channel(WAITING_MAX);
        let thread = std::thread::Builder::new().name("history".to_string());
        if let Err(error) = thread.spawn(move || serve(Rollups::open(config, now_s), receiver)) {
            tracing::warn!(%error, "cannot start the statement history");
        }
        let queries = Semaphore::new(QUERIES_MAX);
        Self { requests, queries }
    }

    /// Queues statistics, each with a time in its minute, oldest first. They are lost if the queue is full.
    pub fn add(&self, statistics: Vec<(u64, Interval)>) {
        let _ = self.requests.try_send(Request::Add(statistics));
    }

    async fn call<T>(
        &self,
        request: impl FnOnce(oneshot::Sender<T>) -> Request,
    ) -> Result<T, HistoryUnavailable> {
        let call = async {
            let _permit = self.queries.acquire().await.ok()?;
            let (reply, response) = oneshot::channel();
            self.requests.try_send(request(reply)).ok()?;
            response.await.ok()
        };
        let reply = tokio::time::timeout(TIMEOUT, call).await;
        reply.ok().flatten().ok_or(HistoryUnavailable)
    }

    /// Runs a query, which sees everything that was added before.
    pub async fn query(
        &self,
        query: HistoryQuery,
        now_s: u64,
    ) -> Result<HistoryReport, HistoryUnavailable> {
        self.call(|reply| Request::Query(query, now_s, reply)).await
    }

    /// Stores the current minute; call it before the process exits.
    pub async fn checkpoint(&self) -> Result<(), HistoryUnavailable> {
        self.call(Request::Checkpoint).await
    }
}
