//! `shardctl instance`: adds, lists, removes and rebuilds replicas.

use crate::cli::{ChangeOptions, Format};
use crate::client::Client;
use crate::output::{json, or_dash, table};
use crate::replication::{Poller, Submitted, instances, say};
use crate::{CliError, CliResult};
use admin_types::instance::{InstanceView, ReplicationCommand};
use admin_types::job::JobView;
use clap::Subcommand;
use indicatif::{ProgressBar, ProgressStyle};

#[derive(Debug, Subcommand)]
pub(crate) enum Verb {
    /// List primaries and replicas with their zone, semi-sync state and lag.
    List {
        /// Show only this shard.
        shard: Option<String>,
    },
    /// Add a replica to a shard; the server and the primary are checked first.
    ///
    /// An empty server receives a copy of the primary's data, online. A server that is already a copy of the
    /// shard keeps its data.
    #[command(
        after_help = "Examples:\n  shardctl instance add s1 10.0.1.11 --zone east --dry-run\n  shardctl \
        instance add s1 10.0.1.11 --zone east"
    )]
    Add {
        /// Shard name.
        shard: String,
        /// Host of the server, without the port.
        #[arg(value_parser = host_without_port)]
        host: String,
        /// Port of the server.
        #[arg(long, default_value_t = 3306)]
        port: u16,
        /// The server's availability zone.
        #[arg(long)]
        zone: Option<String>,
        /// Return without waiting until the replica replicates.
        #[arg(long)]
        no_wait: bool,
        #[command(flatten)]
        options: ChangeOptions,
    },
    /// Remove a replica from its shard, leaving the server and its data in place.
    #[command(after_help = "Example:\n  shardctl instance remove s1-2")]
    Remove {
        /// Instance name, or HOST:PORT.
        name: String,
        /// Remove it even if it is the last replica that acknowledges commits.
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        options: ChangeOptions,
    },
    /// Discard a replica's data and copy the primary's, for example after a quarantine.
    #[command(after_help = "Example:\n  shardctl instance rebuild s1-2")]
    Rebuild {
        /// Instance name, or HOST:PORT.
        name: String,
        /// Rebuild it even if it is the last replica that acknowledges commits.
        #[arg(long)]
        force: bool,
        /// Return without waiting until the replica replicates.
        #[arg(long)]
        no_wait: bool,
        #[command(flatten)]
        options: ChangeOptions,
    },
    /// Change the zone of a primary or replica.
    #[command(after_help = "Example:\n  shardctl instance set s1-1 --zone west")]
    Set {
        /// Instance name, or HOST:PORT.
        name: String,
        /// The availability zone; an empty string removes it.
        #[arg(long)]
        zone: String,
        #[command(flatten)]
        options: ChangeOptions,
    },
}

fn host_without_port(text: &str) -> Result<String, String> {
    match text.split_once(':') {
        // An IPv6 address has several colons.
        Some((host, port)) if !port.contains(':') => Err(format!("write: {host} --port {port}")),
        _ => Ok(text.to_string()),
    }
}

pub(crate) async fn run(client: &Client, verb: &Verb) -> CliResult {
    match verb {
        Verb::List { shard } => list(client, shard.as_deref()).await,
        Verb::Add {
            shard,
            host,
            port,
            zone,
            no_wait,
            options,
        } => {
            let command = ReplicationCommand::AddInstance {
                shard: shard.clone(),
                host: host.clone(),
                port: *port,
                zone: zone.clone().unwrap_or_default(),
            };
            let submitted = Submitted::new(client, command, options, None).await?;
            if !options.dry_run && !no_wait {
                wait_until_ready(client, &format!("{host}:{port}")).await?;
            }
            submitted.finish(client)
        }
        Verb::Remove {
            name,
            force,
            options,
        } => remove(client, name, *force, options).await,
        Verb::Rebuild {
            name,
            force,
            no_wait,
            options,
        } => rebuild(client, name, (*force, *no_wait), options).await,
        Verb::Set {
            name,
            zone,
            options,
        } => {
            let instance = name.clone();
            let zone = zone.clone();
            let command = ReplicationCommand::SetInstanceZone { instance, zone };
            Submitted::new(client, command, options, None)
                .await?
                .finish(client)
        }
    }
}

async fn find(client: &Client, name: &str) -> Result<Option<InstanceView>, CliError> {
    let all = instances(client).await?;
    Ok(all
        .into_iter()
        .find(|i| i.name == name || i.address == name))
}

async fn list(client: &Client, shard: Option<&str>) -> CliResult {
    let mut all = instances(client).await?;
    if let Some(shard) = shard {
        all.retain(|i| i.shard == shard);
        if all.is_empty() {
            return Err(format!("there is no shard {shard}").into());
        }
    }
    if client.format == Format::Json {
        return json(&all);
    }
    let row = |i: &InstanceView| {
        vec![
            i.name.clone(),
            i.shard.clone(),
            i.role.clone(),
            i.address.clone(),
            or_dash(&Some(&i.zone).filter(|zone| !zone.is_empty())),
            or_dash(&i.semi_sync),
            or_dash(&i.lag_ms.map(|ms| format!("{ms} ms"))),
            i.status(),
        ]
    };
    let head = [
        "instance",
        "shard",
        "role",
        "address",
        "zone",
        "semi-sync",
        "lag",
        "status",
    ];
    table(&head, all.iter().map(row).collect());
    Ok(0)
}

async fn remove(client: &Client, name: &str, force: bool, options: &ChangeOptions) -> CliResult {
    let instance = name.to_string();
    let command = ReplicationCommand::RemoveInstance { instance, force };
    let submitted = Submitted::new(client, command, options, None).await?;
    let mut poller = Poller::new();
    while !options.dry_run && find(client, name).await?.is_some() {
        poller
            .pause(&format!("{name} is still being removed"))
            .await?;
    }
    submitted.finish(client)
}

async fn rebuild(
    client: &Client,
    name: &str,
    (force, no_wait): (bool, bool),
    options: &ChangeOptions,
) -> CliResult {
    let found = find(client, name).await?;
    let view = found.ok_or_else(|| format!("there is no instance {name}"))?;
    let errant = view
        .errant
        .as_ref()
        .map(|gtids| format!(", including the errant transactions {gtids}"));
    let loss = format!(
        "all data on {} ({}){}",
        view.name,
        view.address,
        errant.unwrap_or_default()
    );
    // A primary is refused anyway.
    let question = (!view.is_primary()).then(|| format!("This deletes {loss}."));
    if question.is_some() && (options.dry_run || options.yes) {
        say(client, &format!("note: rebuilding deletes {loss}"));
    }
    let instance = view.name;
    let command = ReplicationCommand::RebuildInstance { instance, force };
    let submitted = Submitted::new(client, command, options, question.as_deref()).await?;
    if options.dry_run || no_wait {
        return submitted.finish(client);
    }
    wait_until_ready(client, name).await?;
    if client.format == Format::Json {
        return submitted.finish(client);
    }
    println!("Rebuilt instance {name}.");
    Ok(0)
}

/// Shows the progress of provisioning, and waits until the replica replicates and acknowledges as intended.
async fn wait_until_ready(client: &Client, name: &str) -> Result<(), CliError> {
    let style = ProgressStyle::with_template("{prefix} {bar:32} {bytes} of {total_bytes}  {msg}");
    let style = style.map_err(|e| e.to_string())?.progress_chars("##-");
    let bar = ProgressBar::new(1).with_style(style);
    let mut poller = Poller::new();
    let mut job = None;
    let mut least_lag_ms = u64::MAX;
    loop {
        let view = find(client, name).await?;
        if let Some(progress) = view.as_ref().and_then(|v| v.provisioning.as_ref()) {
            job = Some(progress.job);
            if view.as_ref().is_some_and(|v| !v.error.is_empty()) {
                check_completed(client, progress.job).await?;
            }
        } else if let Some(job) = job.take() {
            check_completed(client, job).await?;
        }
        let view =
            view.ok_or_else(|| format!("{name} is no longer an instance; see `shardctl audit`"))?;
        let status = format!("{} is {}", view.name, view.status());
        if view.ready {
            bar.finish_and_clear();
            say(client, &format!("Instance {} is replicating.", view.name));
            return Ok(());
        }
        if view.errant.is_some() {
            return Err(status.into());
        }
        bar.set_prefix(view.name.clone());
        if let Some(progress) = &view.provisioning {
            // A job without errors may be busy with one large table or index.
            if view.error.is_empty() && !progress.stage.is_empty() {
                poller.progressed();
            }
            bar.set_length(progress.total_bytes.max(progress.done_bytes).max(1));
            bar.set_position(progress.done_bytes);
            let message = format!("{} {}", progress.stage, view.error);
            // A stage may ask the user to act, so it is also shown without a terminal.
            if bar.is_hidden() && !progress.stage.is_empty() && bar.message() != message {
                say(client, &format!("{}: {}", view.name, message.trim_end()));
            }
            bar.set_message(message);
        } else {
            bar.set_message(view.status());
        }
        if let Some(lag_ms) = view
            .lag_ms
            .filter(|ms| view.replicating && *ms < least_lag_ms)
        {
            least_lag_ms = lag_ms;
            poller.progressed();
        }
        poller.pause(&status).await?;
    }
}

/// Fails if a provisioning job is paused, or has ended without completing.
async fn check_completed(client: &Client, job: u64) -> Result<(), CliError> {
    let jobs: Vec<JobView> = client.get("/v1/jobs").await?;
    if let Some(paused) = jobs.iter().find(|j| j.job == job && j.state == "paused") {
        let why = &paused.last_error;
        return Err(format!(
            "provisioning job {job} is paused: {why}; then run `shardctl job resume {job}`"
        )
        .into());
    }
    match jobs
        .iter()
        .find(|j| j.job == job && j.ended_at_ms.is_some())
    {
        Some(ended) if ended.state != catalog::job_history::JobOutcome::Completed.name() => {
            Err(format!(
                "provisioning job {job} {}: {}",
                ended.state, ended.last_error
            )
            .into())
        }
        _ => Ok(()),
    }
}
