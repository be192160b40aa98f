//! `shardctl txn`: transactions over several shards that wait for a decision.

use crate::Shown;
use crate::cli::{Format, How};
use crate::client::Client;
use crate::output::{json, table};
use admin_types::order::Order;
use admin_types::transaction::{TransactionList, TransactionView, WaitingBranch};
use clap::{Subcommand, ValueEnum};

#[derive(Debug, Subcommand)]
pub(crate) enum Verb {
    /// Branches that wait: a moment each, unless their proxy or home shard is gone.
    List,
    /// What became of a transaction.
    Show {
        /// Its name, as an error or `SELECT @@shardwright_gid` gave it.
        transaction: String,
    },
    /// End a transaction whose home shard is lost for good, the same way on all shards that are left.
    #[command(
        after_help = "Example:\n  shardctl txn resolve 019b1f0a5c3e000000021f5e7d0c9a44 undo"
    )]
    Resolve {
        /// Its name.
        transaction: String,
        /// What becomes of what the shards have of it.
        how_it_ends: Ending,
        #[command(flatten)]
        how: How,
    },
}

/// How a transaction is ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Ending {
    /// Nothing of it stays.
    Undo,
    /// All that is there stays.
    Keep,
}

pub(crate) async fn run(client: &Client, verb: &Verb) -> Shown {
    match verb {
        Verb::List => list(client).await,
        Verb::Show { transaction } => {
            let path = format!("/v1/transactions/{transaction}");
            let found: TransactionView = client.get(&path).await?;
            if client.format == Format::Json {
                return json(&found);
            }
            let row = vec![found.transaction, found.home, found.status, found.meaning];
            table(&["transaction", "home", "status", "meaning"], vec![row]);
            Ok(0)
        }
        Verb::Resolve {
            transaction,
            how_it_ends,
            how,
        } => {
            let keep = *how_it_ends == Ending::Keep;
            let what = if keep { "is kept" } else { "is undone" };
            let question =
                format!("What the shards have of transaction {transaction} {what}, for good.");
            let transaction = transaction.clone();
            let order = Order::ResolveTransaction { transaction, keep };
            client.order(order, how, Some(&question)).await
        }
    }
}

async fn list(client: &Client) -> Shown {
    let list: TransactionList = client.get("/v1/transactions").await?;
    if client.format == Format::Json {
        return json(&list);
    }
    let row = |b: &WaitingBranch| {
        vec![
            b.transaction.clone(),
            b.home.clone(),
            b.shard.clone(),
            format!("{:.1}", b.age_ms as f64 / 1000.0),
            b.decision.clone(),
        ]
    };
    let head = ["transaction", "home", "shard", "age s", "decision"];
    table(&head, list.branches.iter().map(row).collect());
    for s in &list.silent {
        eprintln!("the branches of {} are missing: {}", s.shard, s.why);
    }
    Ok(0)
}
