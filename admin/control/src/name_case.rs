//! Copies `lower_case_table_names` from the shards into the catalog once all shards agree on it.

use crate::connection::connect;
use catalog::Command;
use meta_client::MetaService;
use shard::{NameCase, ServerDefaults, ShardHandle};

/// Reads the setting from a new cluster's servers before their first health checks, which would otherwise
/// mark them as down.
pub(crate) async fn read_from_shards(shards: impl Iterator<Item = &ShardHandle>, case: &NameCase) {
    for login in shards.map(ShardHandle::privileged_login) {
        let read = async { ServerDefaults::of(&mut connect(login).await?).await };
        match tokio::time::timeout(login.timeouts.connect, read).await {
            Ok(Ok(defaults)) if defaults.has_lower_case_names() => case.note(&login.shard, true),
            _ => return,
        }
    }
}

/// Proposes the setting that all shards have just reported, if the catalog differs. After a failure, the next
/// health checks trigger another attempt.
pub(crate) async fn update_catalog(meta: &dyn MetaService, case: &NameCase) {
    let catalog = meta.watch().borrow().clone();
    let shards = catalog.shards.values().map(|s| s.name.as_str());
    if !case.take_unanimous(shards, catalog.lower_case_names) {
        return;
    }
    let lower_case = !catalog.lower_case_names;
    let command = Command::SetNameCase { lower_case };
    if let Err(why) = catalog.apply(&command) {
        return case.refuse(format!(
            "{why}; see \"Names in lower case\" in docs/reference/cluster-settings.md"
        ));
    }
    if let Err(error) = meta.propose(command, Some(catalog.epoch)).await {
        tracing::warn!(%error, "cannot record the shards' lower_case_table_names in the catalog yet");
    }
}
