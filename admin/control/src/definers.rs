//! Keeps the privileges of definer accounts, which views and stored programs run as, in sync with those of
//! their users.

use crate::Cluster;
use crate::grants::databases;
use catalog::{Capability, Catalog, GrantLevel};
use errors::number::{
    ER_ACCESS_DENIED_ERROR, ER_DBACCESS_DENIED_ERROR, ER_SPECIFIC_ACCESS_DENIED_ERROR,
    ER_TABLEACCESS_DENIED_ERROR,
};
use shard::account::ManagementConn;
use shard::{Login, ShardError};
use std::cell::RefCell;
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

/// Timeout for syncing one shard.
const SHARD_TIMEOUT: Duration = Duration::from_secs(10);

/// The last sync of each shard's definer accounts.
#[derive(Default)]
pub(crate) struct Definers(RefCell<HashMap<String, DefinerSync>>);

/// The catalog that a server's definer accounts were synced to.
struct DefinerSync {
    catalog: Arc<Catalog>,
    address: String,
}

impl DefinerSync {
    /// A promoted replica needs a sync of its own: grants on routines can differ between servers.
    fn is_current(&self, catalog: &Catalog, primary: &Login) -> bool {
        let done = &self.catalog;
        self.address == primary.address()
            && (done.epoch == catalog.epoch
                || done.users == catalog.users
                    && databases(done) == databases(catalog)
                    && !has_changed_objects(done, catalog))
    }
}

/// Returns true if a server may now accept a grant on a column that it did not have before.
fn has_changed_objects(before: &Catalog, now: &Catalog) -> bool {
    let has_changed = |level: GrantLevel| match level {
        GrantLevel::Column(table, _) => before.tables.get(&table) != now.tables.get(&table),
        _ => false,
    };
    let mut all = now.users.values().map(|user| user.grants());
    all.any(|grants| grants.iter().any(|(level, _)| has_changed(level)))
}

impl Definers {
    /// Syncs a shard's definer accounts if its primary, users or databases have changed since the last sync.
    /// Returns true if nothing is left to wait for.
    pub(crate) async fn sync(
        &self,
        cluster: &Cluster,
        catalog: &Arc<Catalog>,
        shard: &str,
    ) -> bool {
        let shards = cluster.shards.all();
        let Some(manager) = shards
            .get(shard)
            .and_then(|h| h.manager.as_ref())
            .filter(|m| m.has(Capability::StoredObjects))
        else {
            return true;
        };
        if let Some(done) = self.0.borrow_mut().get_mut(shard)
            && done.is_current(catalog, manager)
        {
            // The next round then compares only the epoch.
            done.catalog = catalog.clone();
            return true;
        }
        let task = tokio::time::timeout(SHARD_TIMEOUT, sync_shard(cluster, manager));
        match task.await {
            Ok(Ok(true)) => {
                let done = DefinerSync {
                    catalog: catalog.clone(),
                    address: manager.address(),
                };
                self.0.borrow_mut().insert(shard.to_string(), done);
                return true;
            }
            Ok(Ok(false)) => {}
            Ok(Err(error)) => {
                tracing::debug!(shard, %error, "cannot update definer privileges yet");
                // Waiting does not help if the management account lacks the privilege to change them.
                let refused = |code| {
                    [
                        ER_DBACCESS_DENIED_ERROR,
                        ER_ACCESS_DENIED_ERROR,
                        ER_TABLEACCESS_DENIED_ERROR,
                        ER_SPECIFIC_ACCESS_DENIED_ERROR,
                    ]
                    .contains(&code)
                };
                return matches!(&error, ShardError::Server { err, .. } if refused(err.code));
            }
            Err(_) => tracing::debug!(shard, "cannot update definer privileges yet: timed out"),
        }
        false
    }
}

/// Recreates one shard's definer accounts on another server, with their privileges from the catalog.
pub(crate) async fn copy(catalog: &Catalog, from: &Login, to: &Login) -> Result<(), ShardError> {
    let definers = ManagementConn::connect(from).await?.definers().await?;
    if definers.is_empty() {
        return Ok(());
    }
    let names = databases(catalog);
    let mut conn = ManagementConn::connect(to).await?;
    for definer in definers {
        let privileges = definer.privileges(catalog, &names);
        conn.put_definer(&definer, &privileges).await?;
    }
    Ok(())
}

/// Syncs the definer accounts of one shard. Returns false if that is not possible now.
async fn sync_shard(cluster: &Cluster, manager: &Login) -> Result<bool, ShardError> {
    let mut conn = ManagementConn::connect(manager).await?;
    conn.require_writable().await?;
    // Read the catalog under the lock, so that stale privileges never overwrite newer ones.
    if !conn.lock_definers().await? {
        return Ok(false);
    }
    let Ok(catalog) = cluster.meta.confirmed_catalog().await else {
        return Ok(false);
    };
    if !conn.belongs_to(&catalog.cluster).await? {
        // The server's definers are users of another cluster.
        return Ok(false);
    }
    let names: BTreeSet<String> = databases(&catalog);
    conn.restore_definers(|user| catalog.users.contains_key(user))
        .await?;
    for definer in conn.definers().await? {
        let is_gone = !definer.from_config && !catalog.users.contains_key(&definer.user);
        if is_gone {
            conn.drop_definer(&definer).await?;
            continue;
        }
        let privileges = definer.privileges(&catalog, &names);
        conn.put_definer(&definer, &privileges).await?;
    }
    Ok(true)
}
