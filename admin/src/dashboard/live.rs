//! Live page sections, pushed once a second as server-sent events. The proxies are polled once a second
//! however many pages are open, and not at all if none is.

use super::Dashboard;
use crate::api::reshards;
use admin_types::reshard::ReshardView;
use admin_types::session::SessionList;
use admin_types::statistics::{DigestList, LoadList};
use axum::response::sse::{Event, KeepAlive, Sse};
use futures_util::Stream;
use futures_util::stream::unfold;
use meta_client::clock::now_ms;
use peers::call::DigestsRequest;
use stats::DigestOrder;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// Interval between updates, and the maximum age of their data.
const SECOND: Duration = Duration::from_secs(1);
/// Number of digests on the overview page.
const DIGESTS: usize = 5;
/// Time range of the charts, in seconds.
const CHARTS_S: u64 = 300;

/// Data collected from all proxies at one point in time.
pub(super) struct Snapshot {
    pub(super) now_ms: u64,
    pub(super) load: LoadList,
    pub(super) sessions: SessionList,
    /// The digests with the most total time.
    pub(super) digests: DigestList,
    /// The unfinished resharding jobs.
    pub(super) reshards: Vec<ReshardView>,
}

/// Caches the latest snapshot for all open pages.
#[derive(Default)]
pub(super) struct SnapshotCache(tokio::sync::Mutex<Option<(Instant, Arc<Snapshot>)>>);

impl Dashboard {
    /// Returns the cached snapshot, or polls the proxies if it is about a second old.
    pub(super) async fn snapshot(&self) -> Arc<Snapshot> {
        let mut last = self.snapshots.0.lock().await;
        if let Some((at, snapshot)) = &*last
            && at.elapsed() < SECOND * 9 / 10
        {
            return snapshot.clone();
        }
        let now_ms = now_ms();
        let digests = DigestsRequest {
            order: DigestOrder::Time,
            limit: DIGESTS,
            only: None,
        };
        let proxies = self.controller.proxies();
        let (load, sessions, digests) = tokio::join!(
            proxies.load(now_ms / 1_000 - CHARTS_S),
            proxies.sessions(),
            proxies.digests(digests)
        );
        let snapshot = Arc::new(Snapshot {
            reshards: self.reshards().await,
            now_ms,
            load,
            sessions,
            digests,
        });
        // Measure the age from the replies, because an unreachable proxy delays them.
        *last = Some((Instant::now(), snapshot.clone()));
        snapshot
    }

    /// Returns the unfinished resharding jobs. Queries the metadata service only if the catalog has any.
    async fn reshards(&self) -> Vec<ReshardView> {
        let meta = self.controller.meta();
        if meta.watch().borrow().reshards.is_empty() {
            return Vec::new();
        }
        let state = meta.state().await;
        state.map_or_else(|_| Vec::new(), |state| reshards(&state))
    }

    /// Streams the HTML that `render` builds from each second's snapshot, until the browser disconnects.
    pub(super) fn send_live(
        self,
        render: impl Fn(&Dashboard, &Snapshot) -> String + Send + 'static,
    ) -> Sse<impl Stream<Item = Result<Event, Infallible>>> {
        let seconds = unfold((self, render), |(dashboard, render)| async move {
            tokio::time::sleep(SECOND).await;
            let snapshot = dashboard.snapshot().await;
            // A server-sent event must not contain a carriage return.
            let html = render(&dashboard, &snapshot).replace('\r', "");
            Some((Ok(Event::default().data(html)), (dashboard, render)))
        });
        Sse::new(seconds).keep_alive(KeepAlive::default())
    }
}
