//! `shardctl txn`: lists and resolves in-doubt distributed transactions.

use crate::CliResult;
use crate::cli::{ChangeOptions, Format};
use crate::client::Client;
use crate::output::{json, table};
use admin_types::command::AdminCommand;
use admin_types::transaction::{InDoubtBranchView, TransactionList, TransactionView};
use clap::{Subcommand, ValueEnum};

#[derive(Debug, Subcommand)]
pub(crate) enum Verb {
    /// List in-doubt branches; they last only briefly unless their proxy or coordinator shard is down.
    List,
    /// Show the outcome of a distributed transaction.
    Show {
        /// Global transaction id, from an error message or `SELECT @@shardwright_gid`.
        transaction: String,
    },
    /// Commit or roll back a transaction on all remaining shards after its coordinator shard is permanently
    /// lost.
    #[command(
        after_help = "Example:\n  shardctl txn resolve 019b1f0a5c3e000000021f5e7d0c9a44 undo"
    )]
    Resolve {
        /// Global transaction id.
        transaction: String,
        /// Decision to apply to the remaining branches.
        decision: Resolution,
        #[command(flatten)]
        options: ChangeOptions,
    },
}

/// The decision for an in-doubt transaction, named as in `RESOLVE TRANSACTION`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Resolution {
    /// Roll back all remaining branches.
    Undo,
    /// Commit all remaining branches.
    Keep,
}

pub(crate) async fn run(client: &Client, verb: &Verb) -> CliResult {
    match verb {
        Verb::List => list(client).await,
        Verb::Show { transaction } => {
            let path = format!("/v1/transactions/{transaction}");
            let found: TransactionView = client.get(&path).await?;
            if client.format == Format::Json {
                return json(&found);
            }
            let row = vec![
                found.transaction,
                found.coordinator,
                found.status,
                found.description,
            ];
            table(
                &["transaction", "coordinator", "status", "description"],
                vec![row],
            );
            Ok(0)
        }
        Verb::Resolve {
            transaction,
            decision,
            options,
        } => {
            let keep = *decision == Resolution::Keep;
            let what = if keep { "commits" } else { "rolls back" };
            let question = format!(
                "This permanently {what} the remaining branches of transaction {transaction}."
            );
            let transaction = transaction.clone();
            let command = AdminCommand::ResolveTransaction { transaction, keep };
            client.execute(command, options, Some(&question)).await
        }
    }
}

async fn list(client: &Client) -> CliResult {
    let list: TransactionList = client.get("/v1/transactions").await?;
    if client.format == Format::Json {
        return json(&list);
    }
    let row = |b: &InDoubtBranchView| {
        vec![
            b.transaction.clone(),
            b.coordinator.clone(),
            b.shard.clone(),
            stats::formatting::millis(b.age_ms),
            b.decision.clone(),
        ]
    };
    let head = ["transaction", "coordinator", "shard", "age", "decision"];
    table(&head, list.branches.iter().map(row).collect());
    for s in &list.unreachable {
        eprintln!("cannot list the branches on shard {}: {}", s.shard, s.error);
    }
    Ok(0)
}
