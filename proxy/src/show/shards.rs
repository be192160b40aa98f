//! SHOW SHARDS.

use crate::worker::Worker;
use shard::HealthStatus;
use wire::column::ResultColumn;
use wire::resultset::ResultSet;

/// Lists the shards with their health and this worker's connection pool counts.
pub(crate) fn rows(worker: &Worker) -> ResultSet {
    let names = [
        "Shard",
        "Host",
        "Port",
        "State",
        "Version",
        "Connections",
        "Idle",
        "Waiting",
    ];
    let mut set = ResultSet::with_text_columns(&names);
    set.columns[2] = ResultColumn::unsigned_number("Port");
    let counts = worker.pool_counts();
    let handles = worker.shared.shards();
    for shard in worker.catalog().shards.values() {
        let health = handles.get(&shard.name).map(|h| &h.health);
        let detail = health.map(|h| h.detail()).unwrap_or_default();
        let state = match health {
            None => "not configured".to_string(),
            Some(h) => match h.status() {
                HealthStatus::Up => "up".to_string(),
                HealthStatus::Failing => format!("not responding: {}", detail.error),
                HealthStatus::Down => format!("down: {}", detail.error),
            },
        };
        let of_shard = counts.iter().find(|(s, _)| *s == shard.id);
        let (total, idle, waiting) = of_shard.map_or((0, 0, 0), |(_, c)| {
            (c.leased + c.pipelines + c.idle, c.idle, c.waiting)
        });
        set.row([
            shard.name.clone(),
            shard.primary().host.clone(),
            shard.primary().port.to_string(),
            state,
            detail
                .engine
                .map_or(detail.version, |engine| engine.version),
            total.to_string(),
            idle.to_string(),
            waiting.to_string(),
        ]);
    }
    set
}
