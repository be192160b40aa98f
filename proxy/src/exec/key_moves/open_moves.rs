//! Waits until no commit that moves rows is open. Where its proxy does not say so, the shards are asked.

use crate::worker::Worker;
use catalog::ShardId;
use peers::call::{KeyMove, KeyMovesAsked, TableBits};
use shard::ShardError;
use std::time::Duration;
use txn::key_moves::{MARK, MoveClock, OpenMove, Outlook};
use txn::{Gid, Xid};

/// How long a statement waits.
const WAIT_MAX: Duration = Duration::from_secs(5);
/// The first pause; each is twice the last.
const PAUSE_MIN: Duration = Duration::from_millis(1);
/// The longest. Until then a commit is expected to end by itself; from then on others are asked.
const PAUSE_MAX: Duration = Duration::from_millis(32);

/// Finds out on which shards no row has ever moved: for those, no proxy and no branch is waited for. Fails
/// if nothing says that rows move, and too many shards do not answer.
pub(super) async fn read_marks(
    worker: &Worker,
    asked: MoveClock,
    shards: &[ShardId],
) -> Result<(), ShardError> {
    let (moves, catalog) = (&worker.shared.key_moves, worker.catalog());
    let _turn = tokio::time::timeout(WAIT_MAX, moves.asking.lock()).await;
    let mut failed = None;
    for &shard in shards {
        if moves.is_marked(shard) || !moves.doubtful(shards).contains(&shard) {
            continue;
        }
        let read = async { worker.own_conn(&catalog, shard).await?.decision(MARK).await };
        match read.await {
            Ok(Some(_)) => moves.note_marked(shard),
            Ok(None) => moves.note_unmarked(asked, shard),
            Err(e) => failed = Some(e),
        }
    }
    let doubtful = moves.doubtful(shards);
    let is_stuck = !doubtful.is_empty() && !doubtful.iter().any(|s| moves.is_marked(*s));
    failed.filter(|_| is_stuck).map_or(Ok(()), Err)
}

/// A moment at which no move of these tables is open; or why none has come.
pub(super) async fn wait(
    worker: &Worker,
    tables: TableBits,
    shards: &[ShardId],
) -> Result<MoveClock, String> {
    let (moves, me) = (&worker.shared.key_moves, worker.shared.peers.me());
    let mut why = "proxies or shards do not say which commits are on their way".to_string();
    let waiting = async {
        let mut pause = PAUSE_MIN;
        loop {
            let outlook = || moves.outlook(me.registered().incarnation, tables, shards);
            let turn = match outlook() {
                Outlook::Quiet(now) => return now,
                Outlook::Open(_) if pause < PAUSE_MAX => None,
                _ => tokio::time::timeout(PAUSE_MAX, moves.asking.lock())
                    .await
                    .ok(),
            };
            // The one before it may have found the answer.
            match turn.map(|turn| (turn, outlook())) {
                Some((_, Outlook::Quiet(now))) => return now,
                Some((_turn, Outlook::Unknown(now))) => {
                    let shards = moves.doubtful(shards);
                    match open_now(worker, &shards).await {
                        Ok(open) => moves.catch_up(now, &shards, open),
                        Err(unknown) => why = unknown,
                    }
                }
                Some((_turn, Outlook::Open(open))) => {
                    why = "a commit over several shards has not ended".to_string();
                    if let Err(unknown) = settle(worker, &open).await {
                        why = unknown;
                    }
                }
                None => {}
            }
            tokio::time::sleep(pause).await;
            pause = PAUSE_MAX.min(pause * 2);
        }
    };
    let waited = tokio::time::timeout(WAIT_MAX, waiting).await;
    waited.map_err(|_| why)
}

/// The moves that proxies are committing.
async fn committing(worker: &Worker) -> Result<Vec<KeyMove>, String> {
    let mut all = Vec::new();
    for heard in worker.shared.peers.ask_all(KeyMovesAsked {}).await.heard {
        match heard.answer {
            Ok(moves) => all.extend(moves),
            Err(silent) if silent.has_no_key_moves() => {}
            Err(silent) => return Err(format!("proxy {} {silent}", heard.proxy.name)),
        }
    }
    Ok(all)
}

/// What may have begun before this proxy was called. Proxies first: what one lets go of is on the shards.
async fn open_now(worker: &Worker, shards: &[ShardId]) -> Result<Vec<OpenMove>, String> {
    let announced = committing(worker).await?.into_iter();
    let mut open: Vec<_> = announced.map(OpenMove::Announced).collect();
    for &shard in shards {
        let gids = waiting_on(worker, shard, |_| true, false).await;
        for gid in gids.map_err(|e| e.to_string())? {
            let gid = gid.to_string();
            open.push(OpenMove::Found { gid, shard });
        }
    }
    Ok(open)
}

/// Forgets those that no proxy commits and no shard has a waiting branch of.
async fn settle(worker: &Worker, open: &[OpenMove]) -> Result<(), String> {
    let is_announced = |m: &OpenMove| matches!(m, OpenMove::Announced(_));
    let committing = match open.iter().any(is_announced) {
        true => committing(worker).await?,
        false => Vec::new(),
    };
    for one in open {
        let (gid, shards) = match one {
            OpenMove::Announced(m) if committing.contains(m) => continue,
            OpenMove::Announced(m) => (&m.gid, &m.shards[..]),
            OpenMove::Found { gid, shard } => (gid, std::slice::from_ref(shard)),
        };
        let catalog = worker.catalog();
        for &shard in shards.iter().filter(|s| catalog.shards.contains_key(s)) {
            let is_it = |g: &Gid| g.to_string() == *gid;
            let left = waiting_on(worker, shard, is_it, is_announced(one)).await;
            if !left.map_err(|e| e.to_string())?.is_empty() {
                let shard = catalog.shard_name(shard);
                return Err(format!(
                    "transaction {gid} has not ended on shard {shard} (SHOW GLOBAL TRANSACTIONS)"
                ));
            }
        }
        worker.shared.key_moves.settle(one);
    }
    Ok(())
}

/// Wanted transactions that have a prepared branch on a shard, or have committed there ahead of their
/// home's decision; `until_undone` also counts those that home has decided against.
async fn waiting_on(
    worker: &Worker,
    shard: ShardId,
    is_wanted: impl Fn(&Gid) -> bool,
    until_undone: bool,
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
        let mut home = worker.own_conn(&catalog, gid.home()).await?;
        let decision = home.decision(&gid.to_string()).await?;
        if decision.is_none_or(|is_committed| until_undone && !is_committed) {
            waiting.push(gid);
        }
    }
    Ok(waiting)
}
