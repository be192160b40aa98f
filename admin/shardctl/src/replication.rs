//! Submits commands for replicas and primaries, and polls until the cluster has carried them out.

use crate::cli::{ChangeOptions, Format};
use crate::client::Client;
use crate::output::json;
use crate::summary::Summary;
use crate::{CliError, CliResult};
use admin_types::command::{AdminCommand, CommandResponse};
use admin_types::instance::{InstanceView, ReplicationCommand};
use admin_types::shard::ShardView;
use catalog::ChangeResult;
use catalog::replication::PrimaryChangePhase;
use std::time::{Duration, Instant};
use supervisor::Backoff;

const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// How long to wait for a step that shows no progress.
const STALL_TIMEOUT: Duration = Duration::from_secs(120);
/// How long the cluster lets the candidate of a switchover catch up.
const PREPARE_TIMEOUT: Duration = Duration::from_secs(600);
/// How long to wait for a shard to be protected again, once it has a new primary.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(10);

/// Paces a polling loop, and ends it when nothing happens for too long.
pub(crate) struct Poller {
    retries: supervisor::Retries,
}

impl Poller {
    pub(crate) fn new() -> Self {
        Self {
            retries: Backoff::fixed(POLL_INTERVAL).within(STALL_TIMEOUT),
        }
    }

    /// Restarts the timeout.
    pub(crate) fn progressed(&mut self) {
        *self = Self::new();
    }

    /// Waits for the next poll. After the timeout, fails with `pending`, which describes the current state.
    pub(crate) async fn pause(&mut self, pending: &str) -> Result<(), CliError> {
        if !self.retries.wait().await {
            let text = format!(
                "stopped waiting after {} s, but the cluster keeps trying: {pending}; see `shardctl instance \
                 list` and `shardctl inspect`",
                STALL_TIMEOUT.as_secs()
            );
            return Err(CliError { text, code: 3 });
        }
        Ok(())
    }
}

/// A command that the cluster has accepted, or has validated in a dry run.
pub(crate) struct Submitted {
    summary: Summary,
    response: CommandResponse,
}

impl Submitted {
    /// Submits a command and prints its notes.
    pub(crate) async fn new(
        client: &Client,
        command: ReplicationCommand,
        options: &ChangeOptions,
        confirmation: Option<&str>,
    ) -> Result<Self, CliError> {
        let command = AdminCommand::Replication(command);
        let summary = Summary::of(&command);
        let response = client.submit(command, options, confirmation).await?;
        for note in &response.notes {
            client.say(&format!("note: {note}"));
        }
        Ok(Self { summary, response })
    }

    /// Prints the result of the command.
    pub(crate) fn finish(&self, client: &Client) -> CliResult {
        if client.format == Format::Json {
            return json(&self.response);
        }
        println!("{}", self.summary.message(self.response.dry_run));
        Ok(0)
    }

    /// Waits for the end of the switchover or failover that the command began, and describes the new primary.
    pub(crate) async fn new_primary(
        &self,
        client: &Client,
        shard: &str,
    ) -> Result<String, CliError> {
        let ChangeResult::Done { epoch } = self.response.result else {
            return Err(format!("unexpected response: {:?}", self.response.result).into());
        };
        let mut poller = Poller::new();
        let is_preparing = |instance: &InstanceView| {
            let change = instance.change.as_deref().unwrap_or_default();
            instance.shard == shard && change.ends_with(PrimaryChangePhase::Preparing.name())
        };
        let began = Instant::now();
        loop {
            let shards: Vec<ShardView> = client.get("/v1/shards").await?;
            let found = shards.into_iter().find(|s| s.name == shard);
            let view = found.ok_or_else(|| format!("shard {shard} was removed"))?;
            let ShardView {
                primary,
                host,
                port,
                ..
            } = &view;
            let now = format!("The primary of shard {shard} is {primary} ({host}:{port}).");
            match view.last_outcome.filter(|outcome| outcome.epoch >= epoch) {
                None => {
                    if began.elapsed() < PREPARE_TIMEOUT
                        && instances(client).await?.iter().any(is_preparing)
                    {
                        poller.progressed();
                    }
                    poller
                        .pause(&format!("the primary of shard {shard} is being replaced"))
                        .await?
                }
                Some(outcome) if outcome.epoch > epoch => {
                    return Err(
                        format!("another failover followed; see `shardctl audit`. {now}").into(),
                    );
                }
                Some(outcome) => {
                    let failed =
                        |why| Err(format!("cannot replace the primary: {why}. {now}").into());
                    return outcome.error.map_or_else(|| Ok(now.clone()), failed);
                }
            }
        }
    }
}

/// Waits briefly until a new primary serves and its acknowledging replicas are confirmed, so that the next
/// maintenance step finds the shard protected.
pub(crate) async fn wait_until_settled(client: &Client, shard: &str) -> Result<(), CliError> {
    let mut retries = Backoff::fixed(POLL_INTERVAL).within(SETTLE_TIMEOUT);
    let is_pending =
        |i: &InstanceView| i.shard == shard && !i.ready && (i.is_primary() || i.acknowledges);
    while let Some(pending) = instances(client).await?.into_iter().find(is_pending) {
        if !retries.wait().await {
            client.say(&format!(
                "note: {} is still {}",
                pending.name,
                pending.status()
            ));
            break;
        }
    }
    Ok(())
}

/// Returns the instances of all shards.
pub(crate) async fn instances(client: &Client) -> Result<Vec<InstanceView>, CliError> {
    client.get("/v1/instances").await
}
