//! Live page sections, pushed once a second as server-sent events. The proxies are polled once a second
//! however many pages are open, and not at all if none is.

use super::Dashboard;
use crate::api::reshards;
use admin_types::reshard::ReshardView;
use admin_types::session::SessionList;
use admin_types::statistics::LoadList;
use axum::response::sse::{Event, KeepAlive, Sse};
use futures_util::Stream;
use futures_util::stream::unfold;
use meta_client::clock::now_ms;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// Interval between updates, and the maximum age of their data.
const SECOND: Duration = Duration::from_secs(1);
/// How much recent load a snapshot has, in seconds.
const LOAD_S: u64 = 61;

/// Data collected from all proxies at one point in time.
pub(super) struct Snapshot {
    pub(super) load: LoadList,
    pub(super) sessions: SessionList,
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
        let load = self.controller.proxies().load(now_ms() / 1_000 - LOAD_S);
        let (load, sessions) = tokio::join!(load, self.controller.sessions());
        let snapshot = Arc::new(Snapshot {
            reshards: self.reshards().await,
            load,
            sessions,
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
        render: impl Fn(&Dashboard, &Snapshot) -> String + Send + Sync + 'static,
    ) -> Sse<impl Stream<Item = Result<Event, Infallible>>> {
        let render = Arc::new(render);
        send_every(SECOND, move || {
            let dashboard = self.clone();
            let render = render.clone();
            async move { render(&dashboard, &*dashboard.snapshot().await) }
        })
    }
}

/// Streams the HTML that `render` builds after each `pause`, until the browser disconnects.
pub(super) fn send_every<F: Future<Output = String> + Send>(
    pause: Duration,
    render: impl Fn() -> F + Send + 'static,
) -> Sse<impl Stream<Item = Result<Event, Infallible>>> {
    let updates = unfold(render, move |render| async move {
        tokio::time::sleep(pause).await;
        let html = render();
        // A server-sent event must not contain a carriage return.
        Some((
            Ok(Event::default().data(html.await.replace('\r', ""))),
            render,
        ))
    });
    Sse::new(updates).keep_alive(KeepAlive::default())
}
