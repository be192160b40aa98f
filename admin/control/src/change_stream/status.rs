//! Reads the stream's lag and retention from its storage shard.

use crate::Cluster;
use crate::alert_state::AlertCondition;
use admin_types::stream::{RetainedEvents, StreamPhase, StreamView};
use catalog::Catalog;
use catalog::stream::{ChangeStream, ChangeStreamState};
use std::time::Duration;
use stream::identity::StreamIdentity;
use stream::store::{StreamPosition, StreamStore};

const REFRESH_INTERVAL: Duration = Duration::from_secs(5);
const READ_TIMEOUT: Duration = Duration::from_secs(5);
/// A live producer commits more often than this, even when idle.
const SILENCE_S_MAX: u64 = 15;

/// Keeps [`Cluster::stream_status`] current. Sleeps while the stream is off.
pub(crate) async fn watch(cluster: &Cluster) {
    let mut catalogs = cluster.meta.watch();
    while catalogs
        .wait_for(|catalog| catalog.stream.is_some())
        .await
        .is_ok()
    {
        while refresh(cluster, &cluster.catalog()).await.is_some() {
            supervisor::succeeded();
            tokio::time::sleep(REFRESH_INTERVAL).await;
        }
    }
}

/// Reads the status, with what the metadata service knows about the producer if it responds.
pub(crate) async fn detailed(cluster: &Cluster) -> Option<StreamView> {
    let Ok(state) = cluster.meta.state().await else {
        return refresh(cluster, &cluster.catalog()).await;
    };
    let mut view = refresh(cluster, &state.catalog).await?;
    if let Some(stream) = state.catalog.active_stream() {
        view.producer = state
            .incarnations
            .get(&stream.owner)
            .map(|owner| owner.name.clone());
        let error = &state.stream_error;
        if let Some(problem) = view.problem.as_mut().filter(|_| !error.is_empty()) {
            *problem += &format!("; the producer's last error: {error}");
        }
    }
    Some(view)
}

async fn refresh(cluster: &Cluster, catalog: &Catalog) -> Option<StreamView> {
    let view = read(cluster, catalog).await;
    cluster.stream_status.send_replace(view.clone());
    view
}

async fn read(cluster: &Cluster, catalog: &Catalog) -> Option<StreamView> {
    let stream = catalog.stream.as_ref()?;
    let spec = &stream.spec;
    let mut view = StreamView {
        state: StreamPhase::Running,
        problem: None,
        producer: None,
        uuid: spec.uuid.clone(),
        server_id: spec.server_id,
        shard: catalog.shard_name(spec.storage).to_string(),
        keep_s: spec.retention.age_s,
        keep_bytes: spec.retention.bytes,
        lag_ms: None,
        retained: None,
    };
    if stream.state == ChangeStreamState::Starting {
        view.state = StreamPhase::Starting;
        view.problem =
            Some("the start waits for all shards and proxies, and for older transactions".into());
        return Some(view);
    }
    let stored = tokio::time::timeout(READ_TIMEOUT, add_stored(cluster, stream, &mut view)).await;
    if let Err(why) = stored.unwrap_or_else(|_| Err("it does not respond".into())) {
        view.problem = Some(format!(
            "cannot read the stream on shard {}: {why}",
            view.shard
        ));
    }
    if let ChangeStreamState::Stopped { reason } = &stream.state {
        view.state = StreamPhase::Stopped;
        view.lag_ms = None;
        view.problem = Some(format!(
            "{reason}; run shardctl stream disable and enable, and give each consumer a new snapshot"
        ));
    }
    Some(view)
}

async fn add_stored(
    cluster: &Cluster,
    stream: &ChangeStream,
    view: &mut StreamView,
) -> Result<(), Box<dyn std::error::Error>> {
    let handle = cluster.shard_handle(&view.shard)?;
    let mut store = StreamStore::connect(handle.privileged_login(), view.server_id).await?;
    let first = store.first().await?;
    let head = store.head().await?;
    store.close().await;
    let (first, head) = first.zip(head).ok_or("it has no events")?;
    let identity = StreamIdentity::new(stream, cluster.flavor());
    let text = |at: StreamPosition| format!("{}:{}", identity.file_name(at.file), at.offset);
    view.retained = Some(RetainedEvents {
        oldest: text(first.position),
        end: text(head.end),
        gtids: identity.gtids(head.end.sequence),
        age_s: first.age_s,
        bytes: head.bytes.saturating_sub(first.bytes_before),
    });
    view.lag_ms = Some(head.progress.lag_ms);
    view.problem = head
        .progress
        .waiting_for
        .map(|what| format!("waiting for {what}"));
    if head.age_s > SILENCE_S_MAX {
        view.lag_ms = Some(head.progress.lag_ms + head.age_s * 1_000);
        view.problem = Some("the producer stores nothing".to_string());
    }
    Ok(())
}

/// Reports a stream that has stopped, or whose lag is unknown or exceeds `lag_s_max`; 0 allows any lag.
pub(crate) fn alert(cluster: &Cluster, lag_s_max: u64, pending_s: u64) -> Option<AlertCondition> {
    let view = cluster.stream_status.borrow().clone()?;
    let problem = view
        .problem
        .as_deref()
        .unwrap_or("the producer cannot keep up");
    let is_stopped = view.state == StreamPhase::Stopped;
    let text = match view.lag_ms.map(|ms| ms / 1_000) {
        _ if is_stopped => format!("consumers get no more changes: {problem}"),
        lag_s if lag_s_max == 0 || lag_s.is_some_and(|lag_s| lag_s < lag_s_max) => return None,
        Some(lag_s) => format!("it is {lag_s} s behind: {problem}; see shardctl stream status"),
        None => format!("{problem}; see shardctl stream status"),
    };
    Some(AlertCondition {
        name: if is_stopped {
            "StreamStopped"
        } else {
            "StreamLagging"
        },
        subject: "change stream".to_string(),
        critical: is_stopped,
        text,
        pending_ms: if is_stopped { 0 } else { pending_s * 1_000 },
    })
}
