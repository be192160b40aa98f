//! AUTO_INCREMENT values for the new rows of one statement.

use crate::session::{Session, Stop};
use catalog::Table;

/// Largest auto_increment_increment of a server.
const STEP_MAX: u64 = 65_535;

/// Ids in steps of auto_increment_increment, as the session or the servers have it.
pub(super) async fn consecutive(s: &Session, table: &Table, count: u64) -> Result<Vec<u64>, Stop> {
    let set = |name: &str, default: u64| -> u64 {
        let value = s.client.settings.all.get(name);
        value
            .and_then(|v| v.trim_matches('\'').parse().ok())
            .unwrap_or(default)
    };
    let (step, offset) = s.worker.default_id_steps.get();
    let step = set("auto_increment_increment", step).clamp(1, STEP_MAX);
    // A server does not look at an offset beyond the step.
    let offset = Some(set("auto_increment_offset", offset)).filter(|o| *o <= step);
    let offset = offset.unwrap_or(0) % step;
    // So many numbers have exactly `count` in the rhythm.
    let drawn = s.worker.shared.ids.get(table, count * step).await?;
    Ok(drawn.filter(|id| id % step == offset).collect())
}
