//! The `shardctl shard` subcommands that replace a primary, or choose who does.

use crate::CliResult;
use crate::cli::ChangeOptions;
use crate::client::Client;
use crate::replication::{Submitted, wait_until_settled};
use admin_types::instance::ReplicationCommand;
use catalog::replication::FailoverMode;
use clap::Subcommand;

#[derive(Debug, Subcommand)]
pub(crate) enum PrimaryVerb {
    /// Promote a replica in place of a working primary, while statements are buffered.
    #[command(
        after_help = "Examples:\n  shardctl shard switchover s1\n  shardctl shard switchover s1 --to s1-3"
    )]
    Switchover {
        /// Shard name.
        shard: String,
        /// The replica to promote [default: the best one].
        #[arg(long, value_name = "INSTANCE")]
        to: Option<String>,
        /// Roll back transactions that outlast the setting switchover_drain_ms, instead of giving up.
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        options: ChangeOptions,
    },
    /// Promote a replica in place of a failed primary.
    #[command(
        after_help = "Examples:\n  shardctl shard failover s1\n  shardctl shard failover s1 --to s1-3 \
        --accept-data-loss"
    )]
    Failover {
        /// Shard name.
        shard: String,
        /// The replica to promote [default: the most advanced one].
        #[arg(long, value_name = "INSTANCE")]
        to: Option<String>,
        /// Promote a replica even if it may lack acknowledged commits.
        #[arg(long)]
        accept_data_loss: bool,
        #[command(flatten)]
        options: ChangeOptions,
    },
    /// Choose who replaces a shard's failed primary.
    #[command(after_help = "Example:\n  shardctl shard set s1 --failover manual")]
    Set {
        /// Shard name.
        shard: String,
        /// auto: the cluster; manual: an operator; external: another system, which also manages replication.
        #[arg(long, value_name = "MODE", value_parser = failover_mode)]
        failover: FailoverMode,
        #[command(flatten)]
        options: ChangeOptions,
    },
}

fn failover_mode(text: &str) -> Result<FailoverMode, String> {
    let modes = [
        FailoverMode::Auto,
        FailoverMode::Manual,
        FailoverMode::External,
    ];
    let found = modes.into_iter().find(|mode| mode.name() == text);
    found.ok_or_else(|| "expected auto, manual or external".to_string())
}

pub(super) async fn run(client: &Client, verb: &PrimaryVerb) -> CliResult {
    let (shard, command, options, question) = match verb {
        PrimaryVerb::Switchover {
            shard,
            to,
            force,
            options,
        } => {
            let command = ReplicationCommand::Switchover {
                shard: shard.clone(),
                to: to.clone(),
                force: *force,
            };
            (shard, command, options, None)
        }
        PrimaryVerb::Failover {
            shard,
            to,
            accept_data_loss,
            options,
        } => {
            let command = ReplicationCommand::Failover {
                shard: shard.clone(),
                to: to.clone(),
                accept_data_loss: *accept_data_loss,
            };
            let question =
                "This can lose acknowledged commits, and leave distributed transactions partial.";
            (
                shard,
                command,
                options,
                accept_data_loss.then_some(question),
            )
        }
        PrimaryVerb::Set {
            shard,
            failover,
            options,
        } => {
            let shard = shard.clone();
            let mode = *failover;
            let command = ReplicationCommand::SetFailoverMode { shard, mode };
            return Submitted::new(client, command, options, None)
                .await?
                .finish(client);
        }
    };
    let submitted = Submitted::new(client, command, options, question).await?;
    if options.dry_run {
        return submitted.finish(client);
    }
    let new_primary = submitted.new_primary(client, shard).await?;
    wait_until_settled(client, shard).await?;
    let code = submitted.finish(client)?;
    client.say(&new_primary);
    Ok(code)
}
