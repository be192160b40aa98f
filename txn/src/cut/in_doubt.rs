//! Finds the transactions that may be visible on only some of their shards although the gates are held: those
//! left to recovery, and those that change other tables.

use super::connections::{IdleConns, ShardConns};
use super::error::CutError;
use crate::recovery_service::check_term;
use crate::{Gid, Xid};
use catalog::Catalog;
use futures_util::future::{join_all, try_join_all};
use shard::{ServerConn, ShardError};
use std::collections::BTreeSet;

/// Maximum number of transactions per query for decisions.
const DECISION_BATCH_SIZE: usize = 1_000;

/// The transactions with a branch that has not ended.
#[derive(Default)]
pub(super) struct OpenBranches {
    /// A prepared branch is invisible, so its coordinator must not have committed by the end of the cut.
    pub prepared: BTreeSet<Gid>,
    /// A provisional branch is visible, so its coordinator must have committed by the start of the cut.
    pub provisional: BTreeSet<Gid>,
}

/// Lists the open branches on all shards of `conns`, in parallel.
pub(super) async fn open_branches(conns: &mut ShardConns) -> Result<OpenBranches, CutError> {
    let listing = conns.values_mut().map(ServerConn::unfinished_branches);
    let mut open = OpenBranches::default();
    for listed in try_join_all(listing).await? {
        for [format, length, data] in &listed.prepared {
            let xid = Xid::read(format, length, data);
            open.prepared.extend(xid.map(|xid| xid.gid));
        }
        for gid in &listed.provisional {
            open.provisional.extend(gid.parse::<Gid>().ok());
        }
    }
    Ok(open)
}

/// What a coordinator confirms about a transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Confirmation {
    Committed,
    /// Aborted, or still undecided.
    NotCommitted,
}

/// Removes the transactions from `gids` for which the coordinator gives this confirmation. Those of an
/// unavailable coordinator remain.
pub(super) async fn remove_confirmed(
    idle: &IdleConns,
    conns: &mut ShardConns,
    catalog: &Catalog,
    gids: &mut BTreeSet<Gid>,
    confirmation: Confirmation,
) {
    let coordinators: BTreeSet<_> = gids.iter().map(Gid::coordinator).collect();
    let connecting = coordinators
        .into_iter()
        .filter(|shard| !conns.contains_key(shard))
        .map(|shard| async move { Some((shard, idle.take(catalog, shard).await.ok()?)) });
    let connected = join_all(connecting).await;
    conns.extend(connected.into_iter().flatten());
    let queries = conns.iter_mut().map(|(shard, conn)| {
        let is_decided_here =
            |gid: &Gid| gid.coordinator() == *shard && check_term(conn, *gid).is_ok();
        let mut asked: Vec<Gid> = gids.iter().copied().filter(is_decided_here).collect();
        async move {
            let found = committed_among(conn, &asked).await.ok()?;
            asked.retain(|gid| match confirmation {
                Confirmation::Committed => found.contains(gid),
                Confirmation::NotCommitted => !found.contains(gid),
            });
            Some(asked)
        }
    });
    let confirmed = join_all(queries).await;
    for gid in confirmed.iter().flatten().flatten() {
        gids.remove(gid);
    }
}

/// Returns those of `gids` for which the coordinator has a commit record.
pub(crate) async fn committed_among(
    coordinator: &mut ServerConn,
    gids: &[Gid],
) -> Result<BTreeSet<Gid>, ShardError> {
    let mut committed = BTreeSet::new();
    for batch in gids.chunks(DECISION_BATCH_SIZE) {
        let list: Vec<_> = batch.iter().map(|gid| format!("X'{gid}'")).collect();
        let sql = format!(
            "SELECT HEX(gid) FROM shardwright_sys.branch WHERE state = 'committed' AND gid IN ({}) LIMIT {}",
            list.join(","),
            batch.len()
        );
        let rows = coordinator.rows_of(&sql).await?;
        committed.extend(
            rows.iter()
                .flatten()
                .filter_map(|gid| gid.parse::<Gid>().ok()),
        );
    }
    Ok(committed)
}
