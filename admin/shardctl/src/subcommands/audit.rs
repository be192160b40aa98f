//! `shardctl audit`: shows the log of cluster changes and verifies a proxy's audit log file.

use crate::CliResult;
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
    /// Verify that no line of a proxy's audit log (audit.file) was modified, removed or inserted.
    Verify {
        /// Path of the audit log file.
        file: PathBuf,
    },
}

/// Verifies the hash chain of an audit log file locally, without contacting a proxy.
fn verify(format: Format, file: &Path) -> CliResult {
    let named = |e: &dyn Display| format!("{}: {e}", file.display());
    let opened = File::open(file).map_err(|e| named(&e))?;
    let (first, end) = AuditChain::verify(BufReader::new(opened).lines()).map_err(|e| named(&e))?;
    if end.last == 0 {
        return Err(format!("{} contains no audit events", file.display()).into());
    }
    if format == Format::Json {
        let last = end.last;
        let hash = &end.hash;
        return json(
            &serde_json::json!({ "first_event": first, "last_event": last, "hash": hash }),
        );
    }
    println!(
        "The audit log is intact from event {first} to {}.",
        end.last
    );
    if first > 1 {
        println!(
            "The events before {first} are not in this file: they were rotated out or removed."
        );
    }
    println!("Hash of the last line: {}", end.hash);
    Ok(0)
}

/// Runs `verb`, or shows the newest `limit` records if there is none.
pub(crate) async fn run(client: &Client, limit: usize, verb: Option<&Verb>) -> CliResult {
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
    table(&["number", "time (UTC)", "user", "epoch", "change"], rows);
    Ok(0)
}
