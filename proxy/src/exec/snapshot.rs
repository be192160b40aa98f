//! START TRANSACTION WITH CONSISTENT SNAPSHOT: on several shards a snapshot of each, with no commit over
//! several shards between them.

use crate::exec::Run;
use crate::session::transaction::{Open, Transaction};
use crate::session::{Session, Stop};
use catalog::Catalog;
use errors::TransactionError;
use peers::call::{HoldCommits, ReleaseCommits};
use router::{Access, Forward};
use shard::{Begin, NextTransaction, ShardError};
use std::time::{Duration, Instant};
use txn::{Gid, Xid};

/// Attempts; most succeed at once.
const ATTEMPTS: u32 = 5;
/// Between them: recovery may be at work.
const PAUSE: Duration = Duration::from_millis(100);

/// Commits that are held up, until this is dropped.
struct Held {
    peers: peers::Peers,
    holder: u64,
}

impl Drop for Held {
    fn drop(&mut self) {
        let (peers, holder) = (self.peers.clone(), self.holder);
        tokio::task::spawn_local(async move {
            peers.ask_all(ReleaseCommits { holder }).await;
        });
    }
}

/// Begins with a snapshot on every shard, or not at all.
pub(super) async fn open(s: &mut Session, run: Run<'_>) -> Result<(), Stop> {
    let opened = on_all(s, run).await;
    if opened.is_err() {
        s.branches.rollback_all().await;
    }
    opened
}

/// Opens a transaction for a read of several shards under autocommit, so that it sees one moment of them;
/// false if the statement needs none. The caller ends it.
pub(super) async fn open_for_read(
    s: &mut Session,
    f: &Forward,
    run: Run<'_>,
) -> Result<bool, Stop> {
    let is_opened = open_hidden(s, f, true);
    if is_opened {
        Box::pin(open(s, run)).await?;
    }
    Ok(is_opened)
}

/// Opens one in which each shard keeps its read view from its beginning (`snapshot`) or its first read on.
pub(super) fn open_hidden(s: &mut Session, f: &Forward, snapshot: bool) -> bool {
    let reads = matches!(f.access, Access::Read | Access::LockingRead);
    // Others commit nothing to tables that the session has locked.
    let is_locked = s.branches.locked().next().is_some();
    if !reads || is_locked || !s.client.settings.autocommit || s.branches.in_transaction() {
        return false;
    }
    // Of a locking read too: its subqueries lock nothing.
    let begin = Begin {
        snapshot,
        read_only: (f.access == Access::Read).then_some(true),
    };
    s.branches.transaction = Transaction::Open(Open {
        is_hidden: true,
        ..Open::by(begin)
    });
    // The only level under which a snapshot holds.
    s.branches.next = Some(NextTransaction {
        isolation: Some("REPEATABLE READ".to_string()),
        read_only: None,
    });
    true
}

async fn on_all(s: &mut Session, run: Run<'_>) -> Result<(), Stop> {
    if run.catalog.shards.len() < 2 {
        return branches(s, run).await;
    }
    let mut why = String::new();
    for _ in 0..ATTEMPTS {
        match attempt(s, run).await? {
            Ok(()) => return Ok(()),
            Err(reason) => why = reason,
        }
        s.unless_ended(tokio::time::sleep(PAUSE)).await?;
    }
    Err(TransactionError::NoCommonMoment { why }.into())
}

/// One attempt; what was in the way, if it has to be repeated.
async fn attempt(s: &mut Session, run: Run<'_>) -> Result<Result<(), String>, Stop> {
    let holder = txn::driver::random().ok_or(TransactionError::NoName)?;
    let peers = s.worker.shared.peers.clone();
    let time = s.worker.shared.transactions.snapshot_time();
    let _held = Held {
        peers: peers.clone(),
        holder,
    };
    let began = Instant::now();
    let asked = s.unless_ended(peers.ask_all(HoldCommits { holder, time }));
    let asked = asked.await?;
    if let Some(stale) = asked.stale {
        return Ok(Err(stale));
    }
    for heard in asked.heard {
        match heard.answer {
            Ok(true) => {}
            Ok(false) => return Ok(Err("a COMMIT over several shards takes long".to_string())),
            Err(silent) => return Ok(Err(format!("proxy {} {silent}", heard.proxy.name))),
        }
    }
    // What a proxy that is gone has left may commit between the snapshots.
    let left = match prepared(s, run.catalog).await {
        Ok(left) => left,
        Err(e) => return Ok(Err(e.to_string())),
    };
    let in_recovery = || Ok(Err("a transaction is being recovered".to_string()));
    if any_committed(s, run.catalog, &left).await {
        return in_recovery();
    }
    if any_provisional(s, run.catalog).await {
        return in_recovery();
    }
    branches(s, run).await?;
    // Each proxy has held from after that moment on.
    let was_held = began.elapsed() < time;
    if !was_held || any_committed(s, run.catalog, &left).await {
        let again = s.branches.transaction.open().map(|open| Open {
            is_hidden: open.is_hidden,
            ..Open::by(open.begin)
        });
        let next = s.branches.next.clone();
        s.branches.rollback_all().await;
        s.branches.transaction = again.map(Transaction::Open).unwrap_or_default();
        s.branches.next = next;
        return match was_held {
            true => in_recovery(),
            false => Ok(Err("the shards took long to begin".to_string())),
        };
    }
    Ok(Ok(()))
}

/// Transactions that have a prepared branch.
async fn prepared(s: &Session, catalog: &Catalog) -> Result<Vec<Gid>, ShardError> {
    let mut out = Vec::new();
    for shard in catalog.shard_ids() {
        let mut conn = s.worker.own_conn(catalog, shard).await?;
        for [format, length, data] in conn.prepared_branches().await? {
            out.extend(Xid::read(&format, &length, &data).map(|xid| xid.gid));
        }
    }
    Ok(out)
}

/// True if a shard has committed a part of a transaction that may be undone yet.
async fn any_provisional(s: &Session, catalog: &Catalog) -> bool {
    for shard in catalog.shard_ids() {
        let Ok(mut conn) = s.worker.own_conn(catalog, shard).await else {
            return true;
        };
        let Ok(gids) = conn.provisional_branches().await else {
            return true;
        };
        for gid in gids.iter().filter_map(|g| g.parse::<Gid>().ok()) {
            let Ok(mut home) = s.worker.own_conn(catalog, gid.home()).await else {
                return true;
            };
            if !matches!(home.decision(&gid.to_string()).await, Ok(Some(true))) {
                return true;
            }
        }
    }
    false
}

/// True if home has committed one of them, or does not say.
async fn any_committed(s: &Session, catalog: &Catalog, gids: &[Gid]) -> bool {
    for gid in gids {
        let Ok(mut home) = s.worker.own_conn(catalog, gid.home()).await else {
            return true;
        };
        if !matches!(
            home.decision(&gid.to_string()).await,
            Ok(None | Some(false))
        ) {
            return true;
        }
    }
    false
}

/// A branch on every shard; all begin at once.
async fn branches(s: &mut Session, run: Run<'_>) -> Result<(), Stop> {
    for shard in run.catalog.shard_ids() {
        let (worker, client) = (&s.worker, &s.client);
        let acquired = s.branches.acquire_to_read(worker, client, shard, false);
        let sent = acquired.await?.conn()?.send_planned().await;
        if let Err(e) = sent {
            return Err(s.branches.abort(e).await);
        }
    }
    let mut done = Ok(());
    for branch in s.branches.iter_mut() {
        done = match branch.conn() {
            Ok(conn) if done.is_ok() => conn.confirm().await,
            Ok(_) => done,
            Err(e) => Err(e),
        };
    }
    match done {
        Ok(()) => Ok(()),
        Err(e) => Err(s.branches.abort(e).await),
    }
}
