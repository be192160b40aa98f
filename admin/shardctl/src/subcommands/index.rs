//! `shardctl index`: lists, verifies and rebuilds global unique indexes.

use crate::CliResult;
use crate::cli::{ChangeOptions, Format, WaitOption};
use crate::client::Client;
use crate::job_wait::{JobCommand, Until, follow_index_jobs};
use crate::output::{json, or_dash, table as print_table};
use crate::subcommands::table::split;
use admin_types::command::AdminCommand;
use admin_types::index::{IndexVerification, IndexView, VerifyIndexesRequest};
use clap::Subcommand;
use std::collections::BTreeSet;
use std::time::Duration;

/// Timeout for verifying one table.
const VERIFY_TIMEOUT: Duration = Duration::from_secs(7 * 24 * 3600);
/// The exit codes of `verify`, which are those of `inspect`.
const EXIT_PARTIAL: u8 = 10;
const EXIT_WRONG_ROWS: u8 = 20;

#[derive(Debug, Subcommand)]
pub(crate) enum Verb {
    /// List the unique keys that lack their table's sharding key, and how each is enforced.
    List,
    /// Check all rows for duplicates across shards and for missing index entries, while writes continue.
    #[command(
        after_help = "Exit codes: 0 no problem, 10 locked rows were skipped, 20 duplicates or missing \
        entries.\n\nExamples:\n  shardctl index verify\n  shardctl index verify shop.users --output json"
    )]
    Verify {
        /// Table name, as database.table; all tables by default.
        table: Option<String>,
    },
    /// Add missing entries to a table's global indexes and remove stale ones, while writes continue.
    #[command(after_help = "Example:\n  shardctl index rebuild shop.users")]
    Rebuild {
        /// Table name, as database.table.
        table: String,
        #[command(flatten)]
        wait: WaitOption,
        #[command(flatten)]
        options: ChangeOptions,
    },
}

pub(crate) async fn run(client: &Client, verb: &Verb) -> CliResult {
    match verb {
        Verb::List => list(client).await,
        Verb::Verify { table } => verify(client, table.as_deref()).await,
        Verb::Rebuild {
            table,
            wait,
            options,
        } => {
            let (database, table) = split(table)?;
            let command = AdminCommand::RebuildIndexes { database, table };
            let submitted = JobCommand::submit(client, command, options, None).await?;
            if wait.applies(options) {
                submitted.wait(client, Until::Completed).await?;
                follow_index_jobs(client, submitted.previous_job).await?;
            }
            submitted.report(client).await
        }
    }
}

async fn list(client: &Client) -> CliResult {
    let all: Vec<IndexView> = client.get("/v1/indexes").await?;
    if client.format == Format::Json {
        return json(&all);
    }
    let row = |view: &IndexView| {
        vec![
            format!("{}.{}", view.database, view.table),
            view.key.clone(),
            view.columns.join(", "),
            view.state.clone(),
            or_dash(&view.index_table),
            or_dash(&view.job),
            or_dash(&view.error),
        ]
    };
    let head = [
        "table",
        "key",
        "columns",
        "state",
        "index table",
        "job",
        "error",
    ];
    print_table(&head, all.iter().map(row).collect());
    Ok(0)
}

async fn verify(client: &Client, table: Option<&str>) -> CliResult {
    let tables: BTreeSet<(String, String)> = match table {
        Some(table) => [split(table)?].into(),
        None => {
            let all: Vec<IndexView> = client.get("/v1/indexes").await?;
            all.into_iter()
                .map(|view| (view.database, view.table))
                .collect()
        }
    };
    let mut keys = Vec::<IndexVerification>::new();
    for (database, table) in tables {
        let request = VerifyIndexesRequest { database, table };
        let verified = client.post_within("/v1/indexes/verify", &request, VERIFY_TIMEOUT);
        let verified: Vec<IndexVerification> = verified.await?;
        keys.extend(verified);
    }
    if client.format == Format::Json {
        json(&keys)?;
    } else {
        print_verification(&keys);
    }
    let code = |key: &IndexVerification| {
        if !key.duplicates.is_empty() || !key.missing_entries.is_empty() {
            EXIT_WRONG_ROWS
        } else if key.is_partial {
            EXIT_PARTIAL
        } else {
            0
        }
    };
    Ok(keys.iter().map(code).max().unwrap_or(0))
}

fn print_verification(keys: &[IndexVerification]) {
    let row = |key: &IndexVerification| {
        vec![
            key.table.clone(),
            key.key.clone(),
            format!(
                "{}{}",
                key.rows,
                if key.is_partial { " (not all)" } else { "" }
            ),
            key.duplicates.len().to_string(),
            key.missing_entries.len().to_string(),
            key.stale_entries.to_string(),
        ]
    };
    let head = [
        "table",
        "key",
        "rows",
        "duplicates",
        "missing entries",
        "stale entries",
    ];
    print_table(&head, keys.iter().map(row).collect());
    for key in keys {
        let table = &key.table;
        let name = &key.key;
        for value in &key.duplicates {
            println!(
                "{table}: duplicate value '{value}' of {name}; change or delete one of the rows"
            );
        }
        if let Some(value) = key.missing_entries.first() {
            println!(
                "{table}: no entry for '{value}' of {name}; run shardctl index rebuild {table}"
            );
        }
    }
}
