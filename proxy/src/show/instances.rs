//! SHOW INSTANCES.

use crate::worker::Worker;
use wire::column::ResultColumn;
use wire::resultset::ResultSet;

/// Lists the primary and the replicas of each shard, as this proxy observes them.
pub(crate) fn rows(worker: &Worker) -> ResultSet {
    let names = [
        "Instance",
        "Shard",
        "Role",
        "Host",
        "Port",
        "Zone",
        "State",
        "Semi_sync",
        "Lag_ms",
        "Error",
    ];
    let mut set = ResultSet::with_text_columns(&names);
    set.columns[4] = ResultColumn::unsigned_number("Port");
    let shared = &worker.shared;
    let catalog = worker.catalog();
    for shard in catalog.shards.values() {
        for instance in shard.instances() {
            let seen = shared
                .topology
                .summary(&catalog, &shared.directory, shard, instance);
            let is_primary = instance.id == shard.primary().id;
            let state = match shard.change_in_progress().filter(|_| is_primary) {
                Some(change) => change,
                None if !instance.is_active() => instance.state.name().to_string(),
                None if !seen.is_reachable => "unreachable".to_string(),
                None if is_primary => "up".to_string(),
                None if seen.is_replicating => "replicating".to_string(),
                None => "not replicating".to_string(),
            };
            set.row([
                instance.name.clone(),
                shard.name.clone(),
                instance.role.name().to_string(),
                instance.host.clone(),
                instance.port.to_string(),
                instance.zone.clone(),
                state,
                seen.semi_sync.unwrap_or_default().to_string(),
                seen.lag_ms().map(|ms| ms.to_string()).unwrap_or_default(),
                seen.error,
            ]);
        }
    }
    set
}
