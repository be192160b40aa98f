//! `shardctl zone`: lists, evacuates and restores availability zones.

use crate::CliResult;
use crate::cli::{ChangeOptions, Format};
use crate::client::Client;
use crate::output::{json, table};
use crate::replication::{Submitted, instances};
use admin_types::instance::{InstanceView, ReplicationCommand};
use clap::Subcommand;
use serde::Serialize;
use std::collections::BTreeSet;

#[derive(Debug, Subcommand)]
pub(crate) enum Verb {
    /// List the zones with their numbers of primaries and replicas.
    List,
    /// Mark a zone as evacuated, and switch over its primaries one at a time.
    ///
    /// Its replicas keep replicating, but acknowledge commits or are promoted only if no others can. If a
    /// switchover fails, run the command again.
    #[command(
        after_help = "Examples:\n  shardctl zone evacuate east\n  shardctl zone restore east"
    )]
    Evacuate {
        /// Zone name.
        zone: String,
        #[command(flatten)]
        options: ChangeOptions,
    },
    /// Return an evacuated zone to service; primaries stay where they are.
    Restore {
        /// Zone name.
        zone: String,
        #[command(flatten)]
        options: ChangeOptions,
    },
}

#[derive(Serialize)]
struct ZoneRow<'a> {
    name: &'a str,
    evacuated: bool,
    primaries: usize,
    replicas: usize,
    unreachable: usize,
}

pub(crate) async fn run(client: &Client, verb: &Verb) -> CliResult {
    match verb {
        Verb::List => list(client).await,
        Verb::Evacuate { zone, options } => evacuate(client, zone, options).await,
        Verb::Restore { zone, options } => {
            let zone = zone.clone();
            let evacuated = false;
            let command = ReplicationCommand::EvacuateZone { zone, evacuated };
            Submitted::new(client, command, options, None)
                .await?
                .finish(client)
        }
    }
}

async fn list(client: &Client) -> CliResult {
    let all = instances(client).await?;
    let names = BTreeSet::from_iter(all.iter().map(|i| i.zone.as_str()));
    let mut zones = Vec::new();
    for name in names.into_iter().filter(|name| !name.is_empty()) {
        let count = |has: fn(&InstanceView) -> bool| {
            all.iter().filter(|i| i.zone == name && has(i)).count()
        };
        zones.push(ZoneRow {
            name,
            evacuated: count(|i| i.evacuated) > 0,
            primaries: count(InstanceView::is_primary),
            replicas: count(|i| !i.is_primary()),
            unreachable: count(|i| !i.reachable),
        });
    }
    if client.format == Format::Json {
        return json(&zones);
    }
    let row = |z: &ZoneRow<'_>| {
        let state = if z.evacuated {
            "evacuated"
        } else {
            "in service"
        };
        let counts = [z.primaries, z.replicas, z.unreachable].map(|n| n.to_string());
        Vec::from_iter(
            [z.name, state]
                .map(str::to_string)
                .into_iter()
                .chain(counts),
        )
    };
    let head = ["zone", "state", "primaries", "replicas", "unreachable"];
    table(&head, zones.iter().map(row).collect());
    Ok(0)
}

async fn evacuate(client: &Client, zone: &str, options: &ChangeOptions) -> CliResult {
    let command = ReplicationCommand::EvacuateZone {
        zone: zone.to_string(),
        evacuated: true,
    };
    let submitted = Submitted::new(client, command, options, None).await?;
    // The first step changed the epoch.
    let options = ChangeOptions {
        expected_epoch: None,
        ..options.clone()
    };
    let is_left = |i: &InstanceView| i.is_primary() && i.zone == zone;
    for primary in instances(client).await?.into_iter().filter(is_left) {
        let shard = primary.shard;
        let command = ReplicationCommand::Switchover {
            shard: shard.clone(),
            to: None,
            force: false,
        };
        let switchover = Submitted::new(client, command, &options, None).await?;
        if options.dry_run {
            client.say(&format!("note: shard {shard} would be switched over"));
        } else {
            client.say(&switchover.new_primary(client, &shard).await?);
        }
    }
    match instances(client).await?.into_iter().find(is_left) {
        Some(left) if !options.dry_run => Err(format!(
            "the primary of shard {} is still in zone {zone}; restore its replicas in other zones, and run \
             the command again",
            left.shard
        )
        .into()),
        _ => submitted.finish(client),
    }
}
