//! START TRANSACTION WITH CONSISTENT SNAPSHOT across shards: takes a snapshot on each shard, with no
//! distributed commit in between.

use crate::exec::Run;
use crate::session::transaction::{OpenTransaction, Transaction};
use crate::session::{ExecError, Session};
use catalog::Catalog;
use errors::TransactionError;
use peers::call::{HoldCommits, ReleaseCommits};
use router::{Access, QueryPlan};
use shard::{Begin, NextTransaction, ShardError};
use std::time::{Duration, Instant};
use txn::{Gid, Xid};

/// Maximum number of attempts; the first usually succeeds.
const ATTEMPTS: u32 = 5;
/// Delay between attempts, which gives recovery time to finish.
const PAUSE: Duration = Duration::from_millis(100);

/// A pause of distributed commits on all proxies, which ends when this is dropped.
struct CommitPause {
    peers: peers::Peers,
    holder: u64,
}

impl Drop for CommitPause {
    fn drop(&mut self) {
        let (peers, holder) = (self.peers.clone(), self.holder);
        tokio::task::spawn_local(async move {
            peers.call_all(ReleaseCommits { holder }).await;
        });
    }
}

/// Begins the transaction with a snapshot on every shard, or rolls it back.
pub(crate) async fn open(s: &mut Session, run: Run<'_>) -> Result<(), ExecError> {
    let opened = snapshot_all(s, run).await;
    if opened.is_err() {
        s.branches.rollback_all().await;
    }
    opened
}

/// Opens a hidden transaction so that a cross-shard autocommit read sees a consistent snapshot. Returns false
/// if the statement needs none. The caller ends the transaction.
pub(crate) async fn open_for_read(
    s: &mut Session,
    f: &QueryPlan,
    run: Run<'_>,
) -> Result<bool, ExecError> {
    let is_opened = open_hidden(s, f, true);
    if is_opened {
        Box::pin(open(s, run)).await?;
    }
    Ok(is_opened)
}

/// Opens a hidden transaction in which each shard keeps one read view, from its start (`snapshot`) or from
/// its first read. Returns false if the statement needs none.
pub(crate) fn open_hidden(s: &mut Session, f: &QueryPlan, snapshot: bool) -> bool {
    let reads = matches!(f.access, Access::Read | Access::LockingRead);
    // Other sessions cannot commit changes to tables that this session has locked.
    let is_locked = s.branches.locked().next().is_some();
    if !reads || is_locked || !s.client.settings.autocommit || s.branches.in_transaction() {
        return false;
    }
    // A locking read needs the snapshot too: its subqueries take no locks.
    let begin = Begin {
        snapshot,
        read_only: (f.access == Access::Read).then_some(true),
    };
    s.branches.transaction = Transaction::Open(OpenTransaction {
        is_hidden: true,
        ..OpenTransaction::by(begin)
    });
    // The only isolation level at which a snapshot lasts.
    s.branches.next = Some(NextTransaction {
        isolation: Some("REPEATABLE READ".to_string()),
        read_only: None,
    });
    true
}

async fn snapshot_all(s: &mut Session, run: Run<'_>) -> Result<(), ExecError> {
    if run.catalog.shards.len() < 2 {
        return begin_branches(s, run).await;
    }
    let mut why = String::new();
    for _ in 0..ATTEMPTS {
        match attempt(s, run).await? {
            Ok(()) => return Ok(()),
            Err(reason) => why = reason,
        }
        s.cancellable(tokio::time::sleep(PAUSE)).await?;
    }
    Err(TransactionError::SnapshotUnavailable { why }.into())
}

/// Makes one attempt. The inner error is the reason that it must be retried.
async fn attempt(s: &mut Session, run: Run<'_>) -> Result<Result<(), String>, ExecError> {
    let holder = txn::recovery_service::random().ok_or(TransactionError::NoTransactionId)?;
    let peers = s.worker.shared.peers.clone();
    let time = s.worker.shared.transactions.snapshot_hold();
    let _pause = CommitPause {
        peers: peers.clone(),
        holder,
    };
    let began = Instant::now();
    let replies = s.cancellable(peers.call_all(HoldCommits { holder, time }));
    let replies = replies.await?;
    if let Some(stale) = replies.stale {
        return Ok(Err(stale));
    }
    for reply in replies.per_proxy {
        match reply.result {
            Ok(true) => {}
            Ok(false) => return Ok(Err("a distributed commit is taking too long".to_string())),
            Err(silent) => return Ok(Err(format!("proxy {} {silent}", reply.proxy.name))),
        }
    }
    // Prepared branches left by a dead proxy may be committed between the snapshots.
    let in_doubt = match prepared_gids(s, run.catalog).await {
        Ok(in_doubt) => in_doubt,
        Err(e) => return Ok(Err(e.to_string())),
    };
    let in_recovery = || Ok(Err("a transaction is being recovered".to_string()));
    if any_committed(s, run.catalog, &in_doubt).await {
        return in_recovery();
    }
    if any_provisional(s, run.catalog).await {
        return in_recovery();
    }
    begin_branches(s, run).await?;
    // Every proxy started its pause after `began`.
    let was_paused = began.elapsed() < time;
    if !was_paused || any_committed(s, run.catalog, &in_doubt).await {
        let reopened = s.branches.transaction.open().map(|open| OpenTransaction {
            is_hidden: open.is_hidden,
            ..OpenTransaction::by(open.begin)
        });
        let next = s.branches.next.clone();
        s.branches.rollback_all().await;
        s.branches.transaction = reopened.map(Transaction::Open).unwrap_or_default();
        s.branches.next = next;
        return if was_paused {
            in_recovery()
        } else {
            Ok(Err(
                "the shards took too long to start the transaction".to_string()
            ))
        };
    }
    Ok(Ok(()))
}

/// Returns the transactions that have a prepared branch on any shard.
async fn prepared_gids(s: &Session, catalog: &Catalog) -> Result<Vec<Gid>, ShardError> {
    let mut out = Vec::new();
    for shard in catalog.shard_ids() {
        let mut conn = s.worker.own_conn(catalog, shard).await?;
        for [format, length, data] in conn.prepared_branches().await? {
            out.extend(Xid::read(&format, &length, &data).map(|xid| xid.gid));
        }
    }
    Ok(out)
}

/// Returns true if a shard has a provisional commit that may still be compensated, or cannot be queried.
async fn any_provisional(s: &Session, catalog: &Catalog) -> bool {
    for shard in catalog.shard_ids() {
        let Ok(mut conn) = s.worker.own_conn(catalog, shard).await else {
            return true;
        };
        let Ok(gids) = conn.provisional_branches().await else {
            return true;
        };
        for gid in gids.iter().filter_map(|g| g.parse::<Gid>().ok()) {
            let Ok(mut coordinator) = s.worker.own_conn(catalog, gid.coordinator()).await else {
                return true;
            };
            if !matches!(coordinator.decision(&gid.to_string()).await, Ok(Some(true))) {
                return true;
            }
        }
    }
    false
}

/// Returns true if the coordinator of any of these transactions has committed it or does not respond.
async fn any_committed(s: &Session, catalog: &Catalog, gids: &[Gid]) -> bool {
    for gid in gids {
        let Ok(mut coordinator) = s.worker.own_conn(catalog, gid.coordinator()).await else {
            return true;
        };
        if !matches!(
            coordinator.decision(&gid.to_string()).await,
            Ok(None | Some(false))
        ) {
            return true;
        }
    }
    false
}

/// Begins a branch on every shard, in parallel.
async fn begin_branches(s: &mut Session, run: Run<'_>) -> Result<(), ExecError> {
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
