//! `shardctl job`: lists and controls resharding, DDL and import jobs.

use crate::cli::{ChangeOptions, Format, WaitOption};
use crate::client::Client;
use crate::job_wait::{JobCommand, Until};
use crate::output::{confirm, json, or_dash, table, time};
use crate::{CliError, CliResult};
use admin_types::command::AdminCommand;
use admin_types::job::{JobPart, JobRequest, JobStepView, JobView};
use clap::Subcommand;

/// The width of a description in the job list, in characters.
const DESCRIPTION_CHARS: usize = 60;

#[derive(Debug, Subcommand)]
pub(crate) enum Verb {
    /// List the unfinished jobs and the most recent finished ones.
    List {
        /// Maximum number of finished jobs to list.
        #[arg(long, default_value_t = 10)]
        limit: usize,
    },
    /// Show a job's owner, progress and last error.
    Show {
        /// Job id, from `shardctl job list`.
        job: u64,
    },
    /// Pause a job. A DDL statement that is already running on the shards completes.
    Pause {
        /// Job id.
        job: u64,
        #[command(flatten)]
        options: ChangeOptions,
    },
    /// Continue a paused job in the background.
    Resume {
        /// Job id.
        job: u64,
        #[command(flatten)]
        options: ChangeOptions,
    },
    /// Cancel a job: a schema change before any shard has applied it, resharding before its cutover.
    Cancel {
        /// Job id.
        job: u64,
        /// Cancel a schema change even if the shards are left with different schemas.
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        wait: WaitOption,
        #[command(flatten)]
        options: ChangeOptions,
    },
}

pub(crate) async fn run(client: &Client, verb: &Verb) -> CliResult {
    let control = |job: u64, request| AdminCommand::ControlJob { job, request };
    match verb {
        Verb::List { limit } => list(client, *limit).await,
        Verb::Show { job } => show(client, *job).await,
        Verb::Pause { job, options } => {
            let command = control(*job, JobRequest::Pause);
            client.execute(command, options, None).await
        }
        Verb::Resume { job, options } => {
            let command = control(*job, JobRequest::Resume);
            client.execute(command, options, None).await
        }
        Verb::Cancel {
            job,
            force,
            wait,
            options,
        } => {
            let mut request = JobRequest::Cancel;
            if *force {
                let question =
                    format!("Cancel job {job}, even if the shards' schemas then differ?");
                confirm(&question, options.yes || options.dry_run)?;
                request = JobRequest::ForceCancel;
            }
            cancel(client, *job, request, *wait, options).await
        }
    }
}

async fn find(client: &Client, job: u64) -> Result<JobView, CliError> {
    let all: Vec<JobView> = client.get("/v1/jobs").await?;
    let found = all.into_iter().find(|view| view.job == job);
    found.ok_or_else(|| format!("there is no job {job}; see shardctl job list").into())
}

/// Requests a cancellation and waits for its result, because it can lose the race against the job.
pub(super) async fn cancel(
    client: &Client,
    job: u64,
    request: JobRequest,
    wait: WaitOption,
    options: &ChangeOptions,
) -> CliResult {
    let command = AdminCommand::ControlJob { job, request };
    let submitted = JobCommand::submit(client, command, options, None).await?;
    if wait.applies(options) {
        submitted.wait(client, Until::Cancelled).await?;
    }
    submitted.report(client).await
}

async fn list(client: &Client, limit: usize) -> CliResult {
    let all: Vec<JobView> = client.get("/v1/jobs").await?;
    let (mut jobs, finished): (Vec<_>, Vec<_>) =
        all.into_iter().partition(|view| view.ended_at_ms.is_none());
    jobs.extend(finished.into_iter().take(limit));
    if client.format == Format::Json {
        return json(&jobs);
    }
    let row = |view: &JobView| {
        vec![
            view.job.to_string(),
            view.job_type.clone(),
            view.state.clone(),
            time(view.started_at_ms),
            or_dash(&view.owner),
            view.progress.clone(),
            one_line(&view.description),
        ]
    };
    let head = [
        "job",
        "type",
        "state",
        "started (UTC)",
        "owner",
        "progress",
        "description",
    ];
    table(&head, jobs.iter().map(row).collect());
    Ok(0)
}

fn one_line(text: &str) -> String {
    let line = text.split_whitespace().collect::<Vec<_>>().join(" ");
    match line.char_indices().nth(DESCRIPTION_CHARS) {
        Some((end, _)) => format!("{}...", &line[..end]),
        None => line,
    }
}

async fn show(client: &Client, job: u64) -> CliResult {
    let view = find(client, job).await?;
    if client.format == Format::Json {
        return json(&view);
    }
    println!("Job {job} ({}): {}", view.job_type, view.state);
    let facts = [
        ("Description", view.description),
        ("User", view.user),
        ("Owner", view.owner.unwrap_or_default()),
        ("Started (UTC)", time(view.started_at_ms)),
        (
            "Ended (UTC)",
            view.ended_at_ms.map(time).unwrap_or_default(),
        ),
        ("Progress", view.progress),
        ("Last error", view.last_error),
    ];
    for (name, value) in facts.iter().filter(|(_, value)| !value.is_empty()) {
        println!("{name:<14} {value}");
    }
    if !view.steps.is_empty() {
        let row = |(index, step): (usize, JobStepView)| {
            let mark = if step.is_point_of_no_return {
                " (point of no return)"
            } else {
                ""
            };
            vec![(index + 1).to_string(), step.state, step.description + mark]
        };
        let rows = view.steps.into_iter().enumerate().map(row);
        table(&["step", "state", "action"], rows.collect());
    }
    if !view.parts.is_empty() {
        let part = if view.job_type == "reshard" {
            "table"
        } else {
            "shard"
        };
        let row = |p: JobPart| vec![p.name, p.progress];
        table(
            &[part, "progress"],
            view.parts.into_iter().map(row).collect(),
        );
    }
    Ok(0)
}
