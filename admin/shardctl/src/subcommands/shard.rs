//! `shardctl shard`: adds, lists and removes shards and external servers, and replaces primaries.

mod add;
mod primary;

use crate::cli::{ChangeOptions, Format, WaitOption};
use crate::client::Client;
use crate::job_wait::{JobCommand, Until, follow_index_jobs};
use crate::output::{confirm, json, table};
use crate::subcommands::reshard;
use crate::{CliError, CliResult};
use admin_types::command::AdminCommand;
use admin_types::reshard::{LimitChange, ReshardOperation};
use admin_types::shard::ShardView;
use clap::Subcommand;

#[derive(Debug, Subcommand)]
pub(crate) enum Verb {
    /// List all shards and external servers.
    List,
    /// Show one shard or external server.
    Show {
        /// Shard name.
        name: String,
    },
    /// Add a shard or an external server, or change its address; the server is checked first.
    ///
    /// Waits until a new shard has the reference tables and can be used.
    ///
    /// An external server is used only to migrate tables, and is only read until their cutover.
    #[command(
        after_help = "Examples:\n  shardctl shard add s3 10.0.0.13 --dry-run\n  shardctl shard add \
        legacy 10.0.0.20 --external\n  shardctl shard add pg1 10.0.0.31,10.0.0.32 --engine postgres"
    )]
    Add(add::AddArgs),
    /// Remove shards or external servers from the cluster, leaving the servers and their data in place.
    #[command(after_help = "Example:\n  shardctl shard remove s3 s4 --drain")]
    Remove {
        /// Names of the shards or external servers.
        #[arg(required = true, value_name = "NAME")]
        names: Vec<String>,
        /// Move their rows to the remaining shards first.
        #[arg(long)]
        drain: bool,
        /// Maximum time that one cutover attempt buffers statements, in milliseconds.
        #[arg(long)]
        pause_ms_max: Option<u32>,
        #[command(flatten)]
        wait: WaitOption,
        #[command(flatten)]
        options: ChangeOptions,
    },
    #[command(flatten)]
    Primary(primary::PrimaryVerb),
    /// Stop placing new tables on a shard; its existing data is still served.
    Disable {
        /// Shard name.
        name: String,
        #[command(flatten)]
        options: ChangeOptions,
    },
    /// Allow new tables on a disabled shard again.
    Enable {
        /// Shard name.
        name: String,
        #[command(flatten)]
        options: ChangeOptions,
    },
}

pub(crate) async fn run(client: &Client, verb: &Verb) -> CliResult {
    match verb {
        Verb::List => show_shards(client, client.get("/v1/shards").await?),
        Verb::Show { name } => {
            let mut list: Vec<ShardView> = client.get("/v1/shards").await?;
            list.retain(|s| s.name == *name);
            if list.is_empty() {
                return Err(format!("there is no shard {name}").into());
            }
            show_shards(client, list)
        }
        Verb::Add(args) => add::run(client, args).await,
        Verb::Remove {
            names,
            drain,
            pause_ms_max,
            wait,
            options,
        } => remove(client, names, *drain, *pause_ms_max, *wait, options).await,
        Verb::Primary(verb) => primary::run(client, verb).await,
        Verb::Disable { name, options } => {
            let name = name.clone();
            let disabled = true;
            client
                .execute(AdminCommand::DisableShard { name, disabled }, options, None)
                .await
        }
        Verb::Enable { name, options } => {
            let name = name.clone();
            let disabled = false;
            client
                .execute(AdminCommand::DisableShard { name, disabled }, options, None)
                .await
        }
    }
}

/// Checks that all named shards can be removed, before any of them is.
fn check_removable(names: &[String], known: &[ShardView]) -> Result<(), String> {
    for (n, name) in names.iter().enumerate() {
        if !known.iter().any(|s| s.name == *name) {
            return Err(format!(
                "there is no shard {name}; see `shardctl shard list`"
            ));
        }
        if names[..n].contains(name) {
            return Err(format!("{name} is listed twice: name each shard once"));
        }
    }
    if known
        .iter()
        .any(|s| !s.disabled && !s.external && !names.contains(&s.name))
    {
        Ok(())
    } else {
        Err("no other shard accepts new tables: add or enable one first".to_string())
    }
}

/// Builds the confirmation prompt for removing the named servers.
fn removal_question(names: &[String], drain: bool, known: &[ShardView]) -> String {
    let all = names.join(", ");
    let mut question = format!(
        "This removes {all} from the cluster and closes the rollback windows of resharding jobs."
    );
    let keeps_tables = |s: &ShardView| s.external && s.own_tables > 0 && names.contains(&s.name);
    if !drain && known.iter().any(keeps_tables) {
        question += " Tables on an external server stay there and are removed from the catalog.";
    }
    question
}

async fn remove(
    client: &Client,
    names: &[String],
    drain: bool,
    pause_ms_max: Option<u32>,
    wait: WaitOption,
    options: &ChangeOptions,
) -> CliResult {
    let has_several_jobs = drain || names.len() > 1;
    if wait.no_wait && has_several_jobs {
        let text = "--no-wait cannot start one job after another: move the rows with `shardctl reshard start \
            --drain`, then remove one shard at a time";
        return Err(CliError {
            text: text.to_string(),
            code: 2,
        });
    }
    let known: Vec<ShardView> = client.get("/v1/shards").await?;
    check_removable(names, &known)?;
    if !options.dry_run {
        confirm(&removal_question(names, drain, &known), options.yes)?;
    }
    let mut options = ChangeOptions {
        yes: !options.dry_run,
        ..options.clone()
    };
    if has_several_jobs && !options.dry_run {
        client.say("note: this runs one job after another; if you interrupt it, repeat it later");
    }
    let mut result: Option<JobCommand> = None;
    // Returns true if the step is complete.
    let mut run_job = async |operation, rollback_window_s| {
        let limits = LimitChange {
            rollback_window_s,
            pause_ms_max,
            ..LimitChange::default()
        };
        let command = AdminCommand::Reshard {
            operation,
            auto: true,
            limits,
            external: Default::default(),
        };
        if options.dry_run {
            return client.execute(command, &options, None).await.map(|_| false);
        }
        let mut submitted = reshard::submit(client, command, &options).await?;
        if wait.no_wait && !submitted.jobs.is_empty() {
            return submitted.report(client).await.map(|_| false);
        }
        submitted.wait(client, Until::Completed).await?;
        follow_index_jobs(client, submitted.previous_job).await?;
        // The first step changed the epoch.
        options.expected_epoch = None;
        if let Some(earlier) = result.take() {
            submitted.jobs.extend(earlier.jobs);
        }
        result = Some(submitted);
        Ok::<bool, CliError>(true)
    };
    let has_rows = |name: &String| known.iter().any(|s| s.name == *name && s.own_tables > 0);
    if drain && names.iter().any(has_rows) {
        // Drain all shards in one job, so that no row moves twice. There is no rollback window, because a
        // rollback would need the shards.
        let shards = names.to_vec();
        let is_complete = run_job(ReshardOperation::Drain { shards }, Some(0)).await?;
        if !is_complete {
            return Ok(0);
        }
    }
    // Start with the shards that still have rows, so that a refusal comes before any shard is removed.
    let mut names = names.to_vec();
    names.sort_by_key(|name| drain || !has_rows(name));
    for name in names {
        let shard = name.clone();
        let is_complete = run_job(ReshardOperation::Remove { shard }, None).await?;
        if client.format == Format::Table && is_complete {
            if known.iter().any(|s| s.external && s.name == name) {
                println!("Removed external server {name}.")
            } else {
                println!("Removed shard {name}. Its server can be stopped.")
            }
        }
    }
    match result {
        Some(result) if client.format == Format::Json => result.report(client).await,
        _ => Ok(0),
    }
}

fn show_shards(client: &Client, list: Vec<ShardView>) -> CliResult {
    if client.format == Format::Json {
        return json(&list);
    }
    let row = |s: &ShardView| {
        let state = match (s.leaving, s.disabled) {
            _ if s.external => "external",
            (true, _) => "leaving",
            (_, true) => "disabled",
            _ => "enabled",
        };
        let (replicas, failover, engine) = match s.postgres_database {
            Some(_) => ("-".to_string(), "external", "postgres"),
            None => (s.replicas.to_string(), s.failover.name(), "mysql"),
        };
        vec![
            s.name.clone(),
            s.host.clone(),
            s.port.to_string(),
            state.to_string(),
            s.tables.to_string(),
            replicas,
            failover.to_string(),
            engine.to_string(),
        ]
    };
    let rows = list.iter().map(row).collect();
    let head = [
        "shard", "host", "port", "state", "tables", "replicas", "failover", "engine",
    ];
    table(&head, rows);
    Ok(0)
}
