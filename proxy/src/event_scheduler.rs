//! Watches the default shards for occurrences of interpreted events, and runs those that this proxy claims.
//!
//! An event has a named lock on its shard. Only its holder claims an occurrence, and it keeps the lock
//! during the run. So runs do not overlap, and a run whose lock is free has lost its proxy.

use crate::command::event_session;
use crate::worker::Worker;
use catalog::{Capability, ShardId, TableName};
use futures_util::future::join_all;
use peers::call::PollTask;
use schema::event_runs::{self, Duty, EventRow};
use shard::{ServerConn, ShardError};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;
use tokio::task::JoinHandle;
use tokio::time::Instant;

/// How often a shard with interpreted events is read.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// How often the other shards are. A one-time event outlasts this.
const SEARCH_INTERVAL: Duration = Duration::from_secs(30);
/// The time that a shard has to answer.
const READ_TIMEOUT: Duration = Duration::from_secs(5);
/// The most events that one proxy runs at once.
const RUNS_MAX: usize = 16;
/// The most duties that one event can have in a row: interruption, registration, gap and run.
const DUTIES_MAX: usize = 4;

/// Runs for the lifetime of the proxy.
pub(crate) async fn run(worker: Rc<Worker>) {
    let mut watched = BTreeMap::new();
    let mut running = BTreeMap::<TableName, JoinHandle<()>>::new();
    let mut next_search = Instant::now() + SEARCH_INTERVAL;
    let peers = &worker.shared.peers;
    let mut search = peers.shared_poll(PollTask::Events, SEARCH_INTERVAL);
    loop {
        let wake_at = if watched.is_empty() {
            next_search
        } else {
            Instant::now() + POLL_INTERVAL
        };
        let has_changed = tokio::time::timeout_at(wake_at, worker.shared.events_changed.notified())
            .await
            .is_ok();
        let mut had_events = default_shards(&worker);
        had_events.retain(|shard| watched.contains_key(shard));
        let epoch = worker.catalog().epoch;
        let is_search = has_changed || Instant::now() >= next_search;
        if is_search {
            next_search = Instant::now() + SEARCH_INTERVAL;
            if !has_changed && search.can_skip(epoch).await {
                supervisor::succeeded();
                continue;
            }
            for shard in default_shards(&worker) {
                watched.entry(shard).or_insert(None);
            }
        }
        let reads = std::mem::take(&mut watched)
            .into_iter()
            .map(async |(shard, conn)| {
                (
                    shard,
                    tokio::time::timeout(READ_TIMEOUT, poll(&worker, shard, conn)).await,
                )
            });
        let polled = join_all(reads).await;
        if is_search {
            let has_no_events = polled.iter().all(|(_, poll)| matches!(poll, Ok(Ok(None))));
            search.record(epoch, has_no_events);
        }
        running.retain(|_, task| !task.is_finished());
        for (shard, poll) in polled {
            let (conn, due) = match poll {
                Ok(Ok(Some(found))) => found,
                Ok(Ok(None)) => continue,
                // Its events must not wait for the next search.
                _ if had_events.contains(&shard) => {
                    watched.insert(shard, None);
                    continue;
                }
                _ => continue,
            };
            watched.insert(shard, Some(conn));
            for name in due {
                if running.len() < RUNS_MAX
                    && !running.contains_key(&name)
                    && !worker.shared.registry.is_draining()
                {
                    running.insert(
                        name.clone(),
                        tokio::task::spawn_local(attend(worker.clone(), shard, name)),
                    );
                }
            }
        }
        supervisor::succeeded();
    }
}

fn default_shards(worker: &Worker) -> BTreeSet<ShardId> {
    let catalog = worker.catalog();
    let shards = catalog
        .databases
        .keys()
        .filter_map(|name| catalog.default_shard(Some(name)));
    let is_own = |shard: &ShardId| {
        catalog.shards.contains_key(shard) && catalog.shard_has(*shard, Capability::StoredObjects)
    };
    shards.filter(is_own).collect()
}

async fn connect(worker: &Worker, shard: ShardId) -> Result<ServerConn, ShardError> {
    let name = worker.catalog().shard_name(shard).to_string();
    let handle = worker.shared.directory.shard_or_external(&name);
    let why = "it has left the cluster".to_string();
    let handle = handle.ok_or(errors::AvailabilityError::Unreachable { shard: name, why })?;
    handle.connect_privileged().await
}

fn lock_of(event: &TableName) -> String {
    format!("event {}", event.quoted())
}

/// Returns the connection and the events that need a proxy, or `None` if the shard has no interpreted event.
async fn poll(
    worker: &Worker,
    shard: ShardId,
    conn: Option<ServerConn>,
) -> Result<Option<(ServerConn, Vec<TableName>)>, ShardError> {
    let mut conn = match conn.filter(|conn| !conn.is_stale()) {
        Some(conn) => conn,
        None => connect(worker, shard).await?,
    };
    let mut events = event_runs::read(&mut conn).await?;
    events.retain(|_, state| !state.is_dropped() || state.duty().is_some());
    if events.is_empty() {
        conn.quit().await;
        return Ok(None);
    }
    let mut due = Vec::new();
    for (name, state) in events {
        if state.duty().is_some() && !conn.is_lock_taken(&lock_of(&name)).await? {
            due.push(name);
        }
    }
    Ok(Some((conn, due)))
}

async fn attend(worker: Rc<Worker>, shard: ShardId, name: TableName) {
    if let Err(error) = do_duties(&worker, shard, &name).await {
        tracing::warn!(event = %name, %error, "cannot record the run of an event");
    }
}

async fn do_duties(
    worker: &Rc<Worker>,
    shard: ShardId,
    name: &TableName,
) -> Result<(), ShardError> {
    let mut conn = connect(worker, shard).await?;
    let has_lock = conn.get_lock(&lock_of(name), 0).await?;
    for _ in (0..DUTIES_MAX).filter(|_| has_lock) {
        let state = event_runs::read(&mut conn)
            .await?
            .remove(name)
            .unwrap_or_default();
        let Some(duty) = state.duty() else {
            break;
        };
        let mut row = EventRow {
            conn: &mut conn,
            name,
        };
        let Duty::Run(occurrence) = duty else {
            row.record(&state, &duty).await?;
            continue;
        };
        let Some(definition) = row.definition(&state).await? else {
            break;
        };
        row.record(&state, &duty).await?;
        let failure = event_session::run(worker, name, definition).await;
        row.finish(occurrence, failure.as_deref()).await?;
        break;
    }
    conn.quit().await;
    Ok(())
}
