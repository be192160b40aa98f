//! Lists in-doubt distributed transactions and resolves them manually.

use crate::Cluster;
use crate::refusal::refused;
use admin_types::transaction::{
    InDoubtBranchView, TransactionList, TransactionView, UnreachableShard,
};
use catalog::{Catalog, Change, ChangeResult};
use meta_client::MetaError;
use shard::Decision;
use txn::Gid;
use txn::in_doubt_listing;
use txn::in_doubt_listing::{InDoubtBranch, ShardConnections};
use txn::manual_resolution::validate;

/// A request to resolve an in-doubt transaction.
pub(crate) struct ResolveParams {
    /// The global transaction id.
    pub(crate) transaction: String,
    /// True to commit the transaction's changes on the shards, false to roll them back.
    pub(crate) keep: bool,
    /// The requesting user, for the audit log.
    pub(crate) who: String,
    /// Report what would happen; change nothing.
    pub(crate) dry_run: bool,
}

fn gid(text: &str) -> Result<Gid, MetaError> {
    text.parse().map_err(refused)
}

/// Lists the in-doubt branches on all shards.
pub(crate) async fn list(cluster: &Cluster) -> TransactionList {
    let catalog = cluster.catalog();
    let found = in_doubt_listing::list(&mut ShardConnections::new(&cluster.shards, &catalog)).await;
    let unreachable = found
        .unreachable
        .into_iter()
        .map(|(shard, error)| UnreachableShard {
            shard: catalog.shard_name(shard).to_string(),
            error,
        });
    TransactionList {
        branches: found.branches.iter().map(|w| view(&catalog, w)).collect(),
        unreachable: unreachable.collect(),
    }
}

fn view(catalog: &Catalog, waiting: &InDoubtBranch) -> InDoubtBranchView {
    let xid = waiting.xid;
    InDoubtBranchView {
        transaction: xid.gid.to_string(),
        coordinator: catalog.shard_name(xid.gid.coordinator()).to_string(),
        shard: catalog.shard_name(xid.shard).to_string(),
        age_ms: in_doubt_listing::age(xid.gid).as_millis() as u64,
        decision: waiting.text(),
    }
}

/// Returns the outcome of one transaction, as recorded on its coordinator shard.
pub(crate) async fn show(cluster: &Cluster, name: &str) -> Result<TransactionView, MetaError> {
    let gid = gid(name)?;
    let catalog = cluster.catalog();
    let mut servers = ShardConnections::new(&cluster.shards, &catalog);
    let record = in_doubt_listing::coordinator_state(&mut servers, gid).await;
    let (status, description) = in_doubt_listing::status(gid, &record, cluster.decision_retention);
    Ok(TransactionView {
        transaction: gid.to_string(),
        coordinator: catalog.shard_name(gid.coordinator()).to_string(),
        status: status.to_string(),
        description: description.to_string(),
    })
}

/// Commits or rolls back a transaction as requested, provided that automatic recovery cannot.
pub(crate) async fn resolve(
    cluster: &Cluster,
    request: &ResolveParams,
) -> Result<(ChangeResult, Vec<String>), MetaError> {
    let gid = gid(&request.transaction)?;
    let catalog = cluster.catalog();
    let mut servers = ShardConnections::new(&cluster.shards, &catalog);
    let decision = if request.keep {
        Decision::Committed
    } else {
        Decision::Aborted
    };
    let resolution = validate(&mut servers, gid, decision)
        .await
        .map_err(refused)?;
    if request.dry_run {
        let epoch = catalog.epoch;
        return Ok((ChangeResult::Done { epoch }, resolution.notes(&servers)));
    }
    let change = Change::ResolveTransaction {
        transaction: gid.to_string(),
        keep: request.keep,
    };
    // Record who decided what before applying the decision.
    let answer = cluster.meta.submit(&request.who, change, None).await?;
    let resolved = resolution.apply(&mut servers).await.map_err(refused)?;
    let mut notes = resolved.notes;
    notes.insert(0, format!("{} branches were resolved", resolved.ended));
    Ok((answer, notes))
}
