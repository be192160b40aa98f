//! Brings the accounts that definitions run as to the rights of their users, when those change.

use crate::Cluster;
use crate::accounts::databases;
use catalog::Catalog;
use shard::account::Manager;
use shard::{Login, ShardError};
use std::cell::RefCell;
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

/// How long one visit of a shard may take.
const VISIT_TIME: Duration = Duration::from_secs(10);

/// What the definers of each shard were last brought to.
#[derive(Default)]
pub(crate) struct Definers(RefCell<HashMap<String, Arc<Catalog>>>);

impl Definers {
    /// Visits a shard if users or databases are others than at the last visit; true if they have their
    /// rights.
    pub(crate) async fn follow(
        &self,
        cluster: &Cluster,
        catalog: &Arc<Catalog>,
        shard: &str,
    ) -> bool {
        let is_done = |done: &Arc<Catalog>| {
            done.epoch == catalog.epoch
                || done.users == catalog.users && databases(done) == databases(catalog)
        };
        if self.0.borrow().get(shard).is_some_and(is_done) {
            return true;
        }
        let shards = cluster.shards.all();
        let Some(manager) = shards.get(shard).and_then(|h| h.manager.as_ref()) else {
            return true;
        };
        let visit = tokio::time::timeout(VISIT_TIME, follow_on(cluster, manager));
        match visit.await {
            Ok(Ok(true)) => {
                let mut done = self.0.borrow_mut();
                done.insert(shard.to_string(), catalog.clone());
                return true;
            }
            Ok(Ok(false)) => {}
            Ok(Err(error)) => {
                tracing::debug!(shard, %error, "definers keep their rights for now");
                // A management account without the right to change them gets it no sooner by waiting.
                let refused = |code| [1044, 1045, 1142, 1227].contains(&code);
                return matches!(&error, ShardError::Server { err, .. } if refused(err.code));
            }
            Err(_) => tracing::debug!(shard, "definers keep their rights for now: no answer"),
        }
        false
    }
}

/// Makes the definers of one shard on another, with the rights that the catalog gives them.
pub(crate) async fn copy(catalog: &Catalog, from: &Login, to: &Login) -> Result<(), ShardError> {
    let definers = Manager::connect(from).await?.definers().await?;
    if definers.is_empty() {
        return Ok(());
    }
    let names = databases(catalog);
    let mut m = Manager::connect(to).await?;
    for definer in definers {
        let rights = definer.rights(catalog, &names);
        m.put_definer(&definer, &rights).await?;
    }
    Ok(())
}

/// True if it is done.
async fn follow_on(cluster: &Cluster, manager: &Login) -> Result<bool, ShardError> {
    let mut m = Manager::connect(manager).await?;
    m.require_writable().await?;
    // The state is read under the lock, so that older rights never replace newer ones.
    if !m.lock_definers().await? {
        return Ok(false);
    }
    let Ok(state) = cluster.meta.state().await else {
        return Ok(false);
    };
    if !m.belongs_to(&state.catalog.cluster).await? {
        // Its definers are users of another cluster.
        return Ok(false);
    }
    let names: BTreeSet<String> = databases(&state.catalog);
    for definer in m.definers().await? {
        let is_gone = !definer.of_file && !state.catalog.users.contains_key(&definer.user);
        if is_gone {
            m.drop_definer(&definer).await?;
            continue;
        }
        let rights = definer.rights(&state.catalog, &names);
        m.put_definer(&definer, &rights).await?;
    }
    Ok(true)
}
