//! The catalog takes lower_case_table_names from its servers, once all shards have the same.

use crate::probe::connect;
use catalog::Command;
use meta_client::MetaService;
use shard::{NameCase, ServerDefaults, ShardHandle};

/// Asks the servers of a new cluster before their first checks, at which they would count as down.
pub(crate) async fn ask(shards: impl Iterator<Item = &ShardHandle>, case: &NameCase) {
    for login in shards.map(ShardHandle::strongest) {
        let asked = async { ServerDefaults::of(&mut connect(login).await?).await };
        match tokio::time::timeout(login.timeouts.connect, asked).await {
            Ok(Ok(defaults)) if defaults.has_lower_case_names() => case.note(&login.shard, true),
            _ => return,
        }
    }
}

/// Proposes what all shards were just seen with, if the catalog has the other. After a failure their next
/// checks lead here again.
pub(crate) async fn settle(meta: &dyn MetaService, case: &NameCase) {
    let catalog = meta.watch().borrow().clone();
    let shards = catalog.shards.values().map(|s| s.name.as_str());
    if !case.take_unanimous(shards, catalog.lower_case_names) {
        return;
    }
    let lower_case = !catalog.lower_case_names;
    let command = Command::SetNameCase { lower_case };
    if let Err(why) = catalog.apply(&command) {
        return case.refuse(format!(
            "{why}; see \"Names in lower case\" in docs/reference/configuration.md"
        ));
    }
    if let Err(error) = meta.propose(command, Some(catalog.epoch)).await {
        tracing::warn!(%error, "the catalog has not taken lower_case_table_names of the shards yet");
    }
}
