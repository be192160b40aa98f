//! `shardctl shard`.

use crate::Shown;
use crate::cli::{Format, How};
use crate::client::Client;
use crate::noun::reshard;
use crate::output::{confirm, json, table};
use admin_types::order::Order;
use admin_types::reshard::{LimitChange, ReshardWhat};
use admin_types::shard::ShardView;
use clap::Subcommand;

#[derive(Debug, Subcommand)]
pub(crate) enum Verb {
    /// All shards.
    List,
    /// One shard.
    Show {
        /// Its name.
        name: String,
    },
    /// Add a shard, or give one another address; the server is inspected first.
    #[command(after_help = "Example:\n  shardctl shard add s3 10.0.0.13 --dry-run")]
    Add {
        /// Its name.
        name: String,
        /// Host of its primary.
        host: String,
        /// Port of its primary.
        #[arg(long, default_value_t = 3306)]
        port: u16,
        /// Add it although a check found something critical.
        #[arg(long)]
        force: bool,
        /// It is of the other kind than the shards (MySQL beside MariaDB, or the reverse): tables can move
        /// from it and to it, and are not served while they are there.
        #[arg(long)]
        guest: bool,
        #[command(flatten)]
        how: How,
    },
    /// Take shards or guests out of the cluster. Their servers and what they had stay as they are.
    #[command(after_help = "Example:\n  shardctl shard remove s3 s4 --drain")]
    Remove {
        /// Their names.
        #[arg(required = true, value_name = "NAME")]
        names: Vec<String>,
        /// Move their rows to the other shards first.
        #[arg(long)]
        drain: bool,
        /// Longest time that statements wait for one attempt to switch.
        #[arg(long)]
        pause_ms_max: Option<u32>,
        #[command(flatten)]
        how: How,
    },
    /// Place nothing new on a shard; what is there stays served.
    Disable {
        /// Its name.
        name: String,
        #[command(flatten)]
        how: How,
    },
    /// Place new tables on a shard again.
    Enable {
        /// Its name.
        name: String,
        #[command(flatten)]
        how: How,
    },
}

pub(crate) async fn run(client: &Client, verb: &Verb) -> Shown {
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
        Verb::Add {
            name,
            host,
            port,
            force,
            guest,
            how,
        } => {
            let order = Order::PutShard {
                name: name.clone(),
                host: host.clone(),
                port: *port,
                force: *force,
                guest: *guest,
            };
            let known: Vec<ShardView> = client.get("/v1/shards").await?;
            let moves = known.iter().find(|s| s.name == *name);
            let question = moves.map(|s| {
                format!(
                    "Shard {name} moves from {}:{} to {host}:{port}; its data must be there already.",
                    s.host, s.port
                )
            });
            client.order(order, how, question.as_deref()).await
        }
        Verb::Remove {
            names,
            drain,
            pause_ms_max,
            how,
        } => remove(client, names, (*drain, *pause_ms_max), how).await,
        Verb::Disable { name, how } => {
            let (name, disabled) = (name.clone(), true);
            client
                .order(Order::DisableShard { name, disabled }, how, None)
                .await
        }
        Verb::Enable { name, how } => {
            let (name, disabled) = (name.clone(), false);
            client
                .order(Order::DisableShard { name, disabled }, how, None)
                .await
        }
    }
}

/// Before the first one leaves: all of them can.
fn check_removable(names: &[String], known: &[ShardView]) -> Result<(), String> {
    for (n, name) in names.iter().enumerate() {
        if !known.iter().any(|s| s.name == *name) {
            return Err(format!(
                "there is no shard {name}; `shardctl shard list` shows all"
            ));
        }
        if names[..n].contains(name) {
            return Err(format!("{name} is named twice: name each shard once"));
        }
    }
    match known
        .iter()
        .any(|s| !s.disabled && !s.guest && !names.contains(&s.name))
    {
        true => Ok(()),
        false => Err("no other shard takes new tables: add or enable one first".to_string()),
    }
}

async fn remove(
    client: &Client,
    names: &[String],
    (drain, pause_ms_max): (bool, Option<u32>),
    how: &How,
) -> Shown {
    let known: Vec<ShardView> = client.get("/v1/shards").await?;
    check_removable(names, &known)?;
    if !how.dry_run {
        let all = names.join(", ");
        let mut question =
            format!("The cluster goes on without {all}, and the ways back of redistributions end.");
        let keeps_tables = |s: &ShardView| s.guest && s.own_tables > 0 && names.contains(&s.name);
        if !drain && known.iter().any(keeps_tables) {
            question += " Tables that are on a guest stay there, and the cluster forgets them.";
        }
        confirm(&question, how.yes)?;
    }
    let mut how = How {
        yes: !how.dry_run,
        ..how.clone()
    };
    let mut carry_out = async |what, way_back_s| {
        let limits = LimitChange {
            way_back_s,
            pause_ms_max,
            ..LimitChange::default()
        };
        let order = Order::Reshard {
            what,
            auto: true,
            limits,
            guests: Default::default(),
        };
        let done = reshard::start_and_end(client, order, &how).await;
        // The first step has changed the epoch.
        how.expected_epoch = None;
        done.map(|_| how.dry_run)
    };
    let has_rows = |name: &String| known.iter().any(|s| s.name == *name && s.own_tables > 0);
    if drain && names.iter().any(has_rows) {
        // All at once, so that no row moves twice. A way back would need the shards.
        let shards = names.to_vec();
        let is_dry_run = carry_out(ReshardWhat::Drain { shards }, Some(0)).await?;
        if is_dry_run {
            return Ok(0);
        }
    }
    // One that is refused for its rows is so before another has left.
    let mut names = names.to_vec();
    names.sort_by_key(|name| drain || !has_rows(name));
    for name in names {
        let shard = name.clone();
        let is_dry_run = carry_out(ReshardWhat::Remove { shard }, None).await?;
        if client.format == Format::Table && !is_dry_run {
            match known.iter().any(|s| s.guest && s.name == name) {
                true => println!("{name} is no guest any more"),
                false => println!("{name} is no shard any more; its server can be stopped"),
            }
        }
    }
    Ok(0)
}

fn show_shards(client: &Client, list: Vec<ShardView>) -> Shown {
    if client.format == Format::Json {
        return json(&list);
    }
    let row = |s: &ShardView| {
        let state = match (s.leaving, s.disabled) {
            _ if s.guest => "guest",
            (true, _) => "leaving",
            (_, true) => "disabled",
            _ => "enabled",
        };
        vec![
            s.name.clone(),
            s.host.clone(),
            s.port.to_string(),
            state.to_string(),
            s.tables.to_string(),
        ]
    };
    let rows = list.iter().map(row).collect();
    table(&["shard", "host", "port", "placement", "tables"], rows);
    Ok(0)
}
