//! Waits until no commit that moves rows is in progress. Queries the shards if the committing proxy does not
//! report its end.

use crate::worker::Worker;
use catalog::ShardId;
use futures_util::future::join_all;
use peers::call::{KeyUpdate, KeyUpdatesRequest, TableBits};
use shard::{Decision, ShardError};
use std::time::Duration;
use supervisor::Backoff;
use txn::key_updates::{KeyUpdateClock, KeyUpdateStatus, MARKER_GID, OpenKeyUpdate};
use txn::{Gid, Xid};

/// Maximum time that a statement waits.
const WAIT_MAX: Duration = Duration::from_secs(5);
/// The initial backoff, doubled after each attempt.
const PAUSE_MIN: Duration = Duration::from_millis(1);
/// The maximum backoff. Until it is reached, a commit is expected to end by itself; after that, other proxies
/// and the shards are queried.
const PAUSE_MAX: Duration = Duration::from_millis(32);

/// Finds the shards on which no row has ever moved; no proxy or branch is waited for on those. Fails if no
/// marker is found and too many shards do not respond.
pub(super) async fn read_markers(
    worker: &Worker,
    since: KeyUpdateClock,
    shards: &[ShardId],
) -> Result<(), ShardError> {
    let moves = &worker.shared.key_updates;
    let _permit = tokio::time::timeout(WAIT_MAX, moves.query_lock.lock()).await;
    let mut failed = None;
    // A move takes two shards, so the last one may be down if the others have no marker.
    let unverified = moves.unverified_shards(shards);
    let (others, last) = unverified.split_at(unverified.len().saturating_sub(1));
    for round in [others, last] {
        let mut asked = moves.unverified_shards(shards);
        asked.retain(|shard| round.contains(shard) && !moves.is_marked(*shard));
        let reading = asked.iter().map(|&shard| async move {
            let mut conn = worker.own_conn(&worker.catalog(), shard).await?;
            match conn.decision(MARKER_GID).await? {
                Some(_) => moves.note_marked(shard),
                None => moves.note_unmarked(since, shard),
            }
            Ok::<_, ShardError>(())
        });
        failed = failed.or(join_all(reading).await.into_iter().find_map(Result::err));
    }
    let doubtful = moves.unverified_shards(shards);
    let is_stuck = !doubtful.is_empty() && !doubtful.iter().any(|s| moves.is_marked(*s));
    failed.filter(|_| is_stuck).map_or(Ok(()), Err)
}

/// Returns a point in time at which no key update on these tables is in progress, or the reason for the
/// timeout.
pub(super) async fn wait(
    worker: &Worker,
    tables: TableBits,
    shards: &[ShardId],
) -> Result<KeyUpdateClock, String> {
    let moves = &worker.shared.key_updates;
    let me = worker.shared.peers.me();
    let mut why = "proxies or shards did not report which commits are in progress".to_string();
    let waiting = async {
        let mut backoff = Backoff::doubling(PAUSE_MIN, PAUSE_MAX);
        loop {
            let pause = backoff.next_pause();
            let status = || moves.status(me.registered().incarnation, tables, shards);
            let permit = match status() {
                KeyUpdateStatus::Quiet(now) => return now,
                KeyUpdateStatus::Open(_) if pause < PAUSE_MAX => None,
                _ => tokio::time::timeout(PAUSE_MAX, moves.query_lock.lock())
                    .await
                    .ok(),
            };
            // The previous lock holder may have found the result already.
            match permit.map(|permit| (permit, status())) {
                Some((_, KeyUpdateStatus::Quiet(now))) => return now,
                Some((_permit, KeyUpdateStatus::Unknown(now))) => {
                    let shards = moves.unverified_shards(shards);
                    match find_open_moves(worker, &shards).await {
                        Ok(open) => moves.catch_up(now, &shards, open),
                        Err(unknown) => why = unknown,
                    }
                }
                Some((_permit, KeyUpdateStatus::Open(open))) => {
                    why = "a distributed commit has not finished".to_string();
                    if let Err(unknown) = settle(worker, &open).await {
                        why = unknown;
                    }
                }
                None => {}
            }
            tokio::time::sleep(pause).await;
        }
    };
    let waited = tokio::time::timeout(WAIT_MAX, waiting).await;
    waited.map_err(|_| why)
}

/// Returns the key updates that any proxy is committing.
async fn committing_moves(worker: &Worker) -> Result<Vec<KeyUpdate>, String> {
    let mut all = Vec::new();
    for reply in worker
        .shared
        .peers
        .call_all(KeyUpdatesRequest {})
        .await
        .per_proxy
    {
        match reply.result {
            Ok(moves) => all.extend(moves),
            Err(silent) if silent.has_no_key_updates() => {}
            Err(silent) => return Err(format!("proxy {} {silent}", reply.proxy.name)),
        }
    }
    Ok(all)
}

/// Finds key updates that may have begun before this proxy got announcements. Queries the proxies first: a
/// move that a proxy abandons is then visible on the shards.
async fn find_open_moves(
    worker: &Worker,
    shards: &[ShardId],
) -> Result<Vec<OpenKeyUpdate>, String> {
    let announced = committing_moves(worker).await?.into_iter();
    let mut open: Vec<_> = announced.map(OpenKeyUpdate::Announced).collect();
    let listing = shards
        .iter()
        .map(|shard| in_doubt_on(worker, *shard, |_| true, Until::Decided));
    for (&shard, gids) in shards.iter().zip(join_all(listing).await) {
        for gid in gids.map_err(|e| e.to_string())? {
            let gid = gid.to_string();
            open.push(OpenKeyUpdate::Found { gid, shard });
        }
    }
    Ok(open)
}

/// Forgets the key updates that no proxy is committing and that have no in-doubt branch on any shard.
async fn settle(worker: &Worker, open: &[OpenKeyUpdate]) -> Result<(), String> {
    let is_announced = |m: &OpenKeyUpdate| matches!(m, OpenKeyUpdate::Announced(_));
    let committing = if open.iter().any(is_announced) {
        committing_moves(worker).await?
    } else {
        Vec::new()
    };
    for open_move in open {
        let (gid, shards) = match open_move {
            OpenKeyUpdate::Announced(m) if committing.contains(m) => continue,
            OpenKeyUpdate::Announced(m) => (&m.gid, &m.shards[..]),
            OpenKeyUpdate::Found { gid, shard } => (gid, std::slice::from_ref(shard)),
        };
        let catalog = worker.catalog();
        let shards = shards.iter().filter(|s| catalog.shards.contains_key(s));
        let until = if is_announced(open_move) {
            Until::Undone
        } else {
            Until::Decided
        };
        let is_same = |g: &Gid| g.to_string() == *gid;
        let listing = shards
            .clone()
            .map(|shard| in_doubt_on(worker, *shard, is_same, until));
        for (&shard, remaining) in shards.zip(join_all(listing).await) {
            if !remaining.map_err(|e| e.to_string())?.is_empty() {
                let shard = catalog.shard_name(shard);
                return Err(format!(
                    "transaction {gid} has not finished on shard {shard} (see SHOW GLOBAL TRANSACTIONS)"
                ));
            }
        }
        worker.shared.key_updates.remove(open_move);
    }
    Ok(())
}

/// How long a provisional commit that its coordinator aborts counts as in doubt.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Until {
    Decided,
    Undone,
}

/// Returns the wanted transactions that have a prepared branch or an in-doubt provisional commit on a shard.
async fn in_doubt_on(
    worker: &Worker,
    shard: ShardId,
    is_wanted: impl Fn(&Gid) -> bool,
    until: Until,
) -> Result<Vec<Gid>, ShardError> {
    let catalog = worker.catalog();
    let mut conn = worker.own_conn(&catalog, shard).await?;
    let mut waiting = Vec::new();
    for [format, length, data] in conn.prepared_branches().await? {
        let gid = Xid::read(&format, &length, &data).map(|xid| xid.gid);
        waiting.extend(gid.filter(&is_wanted));
    }
    let provisional = conn.provisional_branches().await?;
    drop(conn);
    let provisional = provisional.iter().filter_map(|g| g.parse::<Gid>().ok());
    for gid in provisional.filter(&is_wanted) {
        let mut coordinator = worker.own_conn(&catalog, gid.coordinator()).await?;
        let decision = coordinator.decision(&gid.to_string()).await?;
        if decision.is_none_or(|decision| until == Until::Undone && decision == Decision::Aborted) {
            waiting.push(gid);
        }
    }
    Ok(waiting)
}
