//! `shardctl reshard history`: recent resharding jobs and their outcomes.

use crate::CliResult;
use crate::cli::Format;
use crate::client::Client;
use crate::output::{json, or_dash, table, time};
use catalog::job_history::JobRecord;

/// Prints the history, newest first.
pub(super) async fn show(client: &Client) -> CliResult {
    let all: Vec<JobRecord> = client.get("/v1/reshards/history").await?;
    if client.format == Format::Json {
        return json(&all);
    }
    let row = |r: &JobRecord| {
        let (ended, outcome) = match r.ended {
            Some((at_ms, outcome)) => (time(at_ms), outcome.name()),
            None => (String::new(), "in progress"),
        };
        vec![
            r.job.0.to_string(),
            outcome.to_string(),
            time(r.started_at_ms),
            r.cutover_at_ms.map(time).unwrap_or_default(),
            ended,
            r.rows.to_string(),
            or_dash(&r.pause_ms),
            r.who.clone(),
            r.text.clone(),
        ]
    };
    let head = [
        "job",
        "result",
        "started (UTC)",
        "cutover",
        "ended",
        "rows",
        "pause ms",
        "user",
        "description",
    ];
    table(&head, all.iter().map(row).collect());
    Ok(0)
}
