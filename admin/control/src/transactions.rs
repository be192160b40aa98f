//! Transactions over several shards: which wait for a decision, and a person's decision.

use crate::Cluster;
use admin_types::transaction::{SilentShard, TransactionList, TransactionView, WaitingBranch};
use catalog::{Answer, Catalog, Change, Rejected};
use meta_client::MetaError;
use txn::Gid;
use txn::recovery::Decision;
use txn::resolve::examine;
use txn::unfinished::{self, Servers, Waiting};

/// An order to end a transaction.
pub(crate) struct Ending {
    /// Its name.
    pub(crate) transaction: String,
    /// What shards have of it stays; else nothing does.
    pub(crate) keep: bool,
    /// For the audit.
    pub(crate) who: String,
    /// Only say what would happen.
    pub(crate) dry_run: bool,
}

fn refused(why: impl ToString) -> MetaError {
    Rejected::Invalid(why.to_string()).into()
}

fn gid(text: &str) -> Result<Gid, MetaError> {
    text.parse().map_err(refused)
}

/// Branches that wait for a decision.
pub(crate) async fn list(cluster: &Cluster) -> TransactionList {
    let catalog = cluster.catalog();
    let found = unfinished::list(&mut Servers::new(&cluster.shards, &catalog)).await;
    let silent = found.silent.into_iter().map(|(shard, why)| SilentShard {
        shard: catalog.shard_name(shard).to_string(),
        why,
    });
    TransactionList {
        branches: found.branches.iter().map(|w| view(&catalog, w)).collect(),
        silent: silent.collect(),
    }
}

fn view(catalog: &Catalog, waiting: &Waiting) -> WaitingBranch {
    let xid = waiting.xid;
    WaitingBranch {
        transaction: xid.gid.to_string(),
        home: catalog.shard_name(xid.gid.home()).to_string(),
        shard: catalog.shard_name(xid.shard).to_string(),
        age_ms: unfinished::age(xid.gid).as_millis() as u64,
        decision: waiting.text(),
    }
}

/// What became of one.
pub(crate) async fn show(cluster: &Cluster, name: &str) -> Result<TransactionView, MetaError> {
    let (gid, catalog) = (gid(name)?, cluster.catalog());
    let mut servers = Servers::new(&cluster.shards, &catalog);
    let said = unfinished::home_of(&mut servers, gid).await;
    let (status, meaning) = unfinished::status(gid, &said, cluster.decisions_kept);
    Ok(TransactionView {
        transaction: gid.to_string(),
        home: catalog.shard_name(gid.home()).to_string(),
        status: status.to_string(),
        meaning: meaning.to_string(),
    })
}

/// Ends one as ordered, if nobody else can.
pub(crate) async fn resolve(
    cluster: &Cluster,
    ending: &Ending,
) -> Result<(Answer, Vec<String>), MetaError> {
    let (gid, catalog) = (gid(&ending.transaction)?, cluster.catalog());
    let mut servers = Servers::new(&cluster.shards, &catalog);
    let decision = match ending.keep {
        true => Decision::Committed,
        false => Decision::Aborted,
    };
    let resolution = examine(&mut servers, gid, decision)
        .await
        .map_err(refused)?;
    if ending.dry_run {
        let epoch = catalog.epoch;
        return Ok((Answer::Done { epoch }, resolution.notes(&servers)));
    }
    let change = Change::ResolveTransaction {
        transaction: gid.to_string(),
        keep: ending.keep,
    };
    // Who decided what is known before it is done.
    let answer = cluster.meta.submit(&ending.who, change, None).await?;
    let resolved = resolution.carry_out(&mut servers).await.map_err(refused)?;
    let mut notes = resolved.notes;
    notes.insert(0, format!("{} branches were ended", resolved.ended));
    Ok((answer, notes))
}
