//! SHOW RESHARD JOBS.

use crate::session::{ExecError, Session};
use wire::resultset::ResultSet;

/// Lists the unfinished resharding jobs.
pub(crate) async fn rows(session: &mut Session) -> Result<ResultSet, ExecError> {
    let state = session.worker.shared.meta.state();
    let state = session.cancellable(state).await??;
    let mut set = ResultSet::with_text_columns(&[
        "Job",
        "Tables",
        "Operation",
        "Phase",
        "Stage",
        "Rows_copied",
        "Rows_total",
        "Pause_ms",
        "Last_error",
    ]);
    for (id, reshard) in &state.catalog.reshards {
        let progress = state.reshards.get(id).cloned().unwrap_or_default();
        let names = reshard.spec.tables.iter().map(|t| t.name.to_string());
        let sum = |of: fn(&catalog::reshard::TableProgress) -> u64| {
            let all: u64 = progress.tables.iter().map(of).sum();
            all.to_string()
        };
        set.row([
            id.0.to_string(),
            names.collect::<Vec<_>>().join(", "),
            reshard.spec.text.clone(),
            reshard.phase.name().to_string(),
            progress.stage.clone(),
            sum(|t| t.copied),
            sum(|t| t.total),
            progress
                .pause_ms
                .map(|ms| ms.to_string())
                .unwrap_or_default(),
            progress.last_error,
        ]);
    }
    Ok(set)
}
