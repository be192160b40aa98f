//! `shardctl audit`: who changed what, the newest first.

use crate::Shown;
use crate::cli::Format;
use crate::client::Client;
use crate::output::{json, table, time};
use catalog::state::AuditRecord;
use clap::Subcommand;
use stats::audit::AuditChain;
use std::fmt::Display;
use std::fs::File;
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};

#[derive(Debug, Subcommand)]
pub(crate) enum Verb {
    /// Check that no line of a proxy's audit log (audit.file) was changed, left out or put in.
    Verify {
        /// The file.
        file: PathBuf,
    },
}

/// Checks a file, which no proxy is asked for.
fn verify(format: Format, file: &Path) -> Shown {
    let named = |e: &dyn Display| format!("{}: {e}", file.display());
    let opened = File::open(file).map_err(|e| named(&e))?;
    let end = AuditChain::verify(BufReader::new(opened).lines()).map_err(|e| named(&e))?;
    if end.last == 0 {
        return Err(format!("{}: there is no event in it", file.display()).into());
    }
    if format == Format::Json {
        return json(&serde_json::json!({ "last_event": end.last, "hash": end.hash }));
    }
    println!("as it was written, up to event {}", end.last);
    println!("hash of the last line: {}", end.hash);
    Ok(0)
}

/// Shows so many records, or does what the verb says.
pub(crate) async fn run(client: &Client, limit: usize, verb: Option<&Verb>) -> Shown {
    if let Some(Verb::Verify { file }) = verb {
        return verify(client.format, file);
    }
    let list: Vec<AuditRecord> = client.get(&format!("/v1/audit?limit={limit}")).await?;
    if client.format == Format::Json {
        return json(&list);
    }
    let row = |a: &AuditRecord| {
        vec![
            a.number.to_string(),
            time(a.at_ms),
            a.who.clone(),
            a.epoch.to_string(),
            a.what.split_whitespace().collect::<Vec<_>>().join(" "),
        ]
    };
    let rows = list.iter().map(row).collect();
    table(&["change", "time (UTC)", "who", "epoch", "what"], rows);
    Ok(0)
}
