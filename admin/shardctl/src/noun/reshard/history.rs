//! What became of redistributions.

use crate::Shown;
use crate::cli::Format;
use crate::client::Client;
use crate::output::{json, maybe, table, time};
use catalog::past::ReshardRecord;

/// Shows them, the newest first.
pub(super) async fn show(client: &Client) -> Shown {
    let all: Vec<ReshardRecord> = client.get("/v1/reshards/history").await?;
    if client.format == Format::Json {
        return json(&all);
    }
    let row = |r: &ReshardRecord| {
        let (ended, how) = match r.ended {
            Some((at_ms, how)) => (time(at_ms), how.name()),
            None => (String::new(), "on its way"),
        };
        vec![
            r.job.0.to_string(),
            how.to_string(),
            time(r.began_ms),
            r.switched_ms.map(time).unwrap_or_default(),
            ended,
            r.rows.to_string(),
            maybe(&r.pause_ms),
            r.who.clone(),
            r.text.clone(),
        ]
    };
    let head = [
        "job",
        "result",
        "began (UTC)",
        "switched",
        "ended",
        "rows",
        "pause ms",
        "who",
        "what",
    ];
    table(&head, all.iter().map(row).collect());
    Ok(0)
}
