//! Starts resharding jobs, first finishing earlier jobs whose rollback window blocks them.

use super::{fetch_history, list, progress};
use crate::cli::ChangeOptions;
use crate::client::Client;
use crate::{CliError, CliResult};
use admin_types::command::{AdminCommand, CommandRequest, CommandResponse};
use admin_types::reshard::ReshardView;
use catalog::reshard::Goal;
use std::time::Duration;
use supervisor::Backoff;

/// How long to wait for an earlier job to drop its old tables.
const FINISH_TIMEOUT: Duration = Duration::from_secs(600);
/// How long after a cutover a job may still report the error of an earlier attempt.
const STALE_ERROR_TIME: Duration = Duration::from_secs(3);

/// Starts resharding jobs and waits until they have finished.
pub(crate) async fn start_and_wait(
    client: &Client,
    command: AdminCommand,
    options: &ChangeOptions,
) -> CliResult {
    if options.dry_run {
        return client.execute(command, options, None).await;
    }
    let started = start_jobs(client, command, options).await?;
    progress::watch(client, &started, progress::Until::Finished).await
}

pub(super) async fn start(
    client: &Client,
    command: AdminCommand,
    wait: bool,
    options: &ChangeOptions,
) -> CliResult {
    if options.dry_run {
        return client.execute(command, options, None).await;
    }
    if !wait {
        let send = async || client.execute(command.clone(), options, None).await;
        return retry_after_finishing_blockers(client, options, send).await;
    }
    let started = start_jobs(client, command, options).await?;
    progress::watch(client, &started, progress::Until::Goal).await
}

/// Submits the command and returns the ids of the jobs that it started. The ids come from the history,
/// because a job may already have finished.
async fn start_jobs(
    client: &Client,
    command: AdminCommand,
    options: &ChangeOptions,
) -> Result<Vec<u64>, CliError> {
    let last = fetch_history(client).await?.iter().map(|r| r.job).max();
    submit(client, command, options).await?;
    let all = fetch_history(client).await?.into_iter().map(|r| r.job);
    Ok(all.filter(|j| Some(*j) > last).map(|j| j.0).collect())
}

/// Submits a command whose completion the caller waits for. Prints only the notes, to standard error.
pub(super) async fn submit(
    client: &Client,
    command: AdminCommand,
    options: &ChangeOptions,
) -> Result<(), CliError> {
    let request = CommandRequest {
        command,
        dry_run: false,
        expected_epoch: options.expected_epoch,
    };
    let send = async || client.post("/v1/commands", &request).await;
    let reply: CommandResponse = retry_after_finishing_blockers(client, options, send).await?;
    reply.notes.iter().for_each(|n| eprintln!("{n}"));
    Ok(())
}

/// Submits a command. If an earlier job's rollback window blocks it, `--yes` finishes that job and retries.
async fn retry_after_finishing_blockers<T>(
    client: &Client,
    options: &ChangeOptions,
    send: impl AsyncFn() -> Result<T, CliError>,
) -> Result<T, CliError> {
    let mut ended = Vec::new();
    loop {
        let error = match send().await {
            Ok(done) => return Ok(done),
            Err(error) => error,
        };
        // Finishing a job changes the catalog epoch, which `--expected-epoch` forbids.
        let job = blocking_job(&error.text).filter(|_| options.expected_epoch.is_none());
        let Some(job) = job.filter(|j| !ended.contains(j)) else {
            return Err(error);
        };
        // A job that reports an error may hold the last copies of some rows, so an operator must decide.
        let has_no_error = |r: &ReshardView| !r.is_cut_over() || r.last_error.is_empty();
        match wait_for(client, job, STALE_ERROR_TIME, has_no_error).await? {
            None => {}
            Some(r) if r.goal == Goal::Finished || r.phase == "cleanup" => {}
            Some(r) if !r.is_cut_over() || !has_no_error(&r) || r.goal == Goal::RolledBack => {
                return Err(error);
            }
            Some(_) if options.yes => finish(client, job).await?,
            Some(_) => {
                let text = format!(
                    "{}; or repeat the command with --yes to do that \
                    automatically",
                    error.text
                );
                return Err(text.into());
            }
        }
        if wait_for(client, job, FINISH_TIMEOUT, |_| false)
            .await?
            .is_some()
        {
            let text = format!(
                "resharding job {job} has not finished yet: see `shardctl reshard status`, then repeat the \
                 command"
            );
            return Err(text.into());
        }
        ended.push(job);
    }
}

/// Extracts the id of the blocking job from a refusal message.
fn blocking_job(refusal: &str) -> Option<u64> {
    let (_, job) = refusal.rsplit_once("shardctl reshard finish ")?;
    let digits: String = job.chars().take_while(char::is_ascii_digit).collect();
    digits.parse().ok()
}

async fn finish(client: &Client, job: u64) -> Result<(), CliError> {
    eprintln!("Finishing resharding job {job}, which closes its rollback window.");
    let goal = Goal::Finished;
    let request = CommandRequest {
        command: AdminCommand::SetReshardGoal { job, goal },
        dry_run: false,
        expected_epoch: None,
    };
    let _: CommandResponse = client.post("/v1/commands", &request).await?;
    Ok(())
}

/// Polls a job until `condition` accepts it or `limit` elapses, and returns its last state, or `None` if the
/// job has finished.
async fn wait_for(
    client: &Client,
    job: u64,
    limit: Duration,
    condition: impl Fn(&ReshardView) -> bool,
) -> Result<Option<ReshardView>, CliError> {
    let mut retries = Backoff::fixed(progress::POLL_INTERVAL).within(limit);
    loop {
        let now = list(client).await?.into_iter().find(|r| r.job == job);
        if now.as_ref().is_none_or(&condition) || !retries.wait().await {
            return Ok(now);
        }
    }
}
