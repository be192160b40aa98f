//! Admin commands for replicas, failover and zones. They only record a request in the catalog; the failover
//! leader and the provisioning job carry it out.

mod checks;
mod facts;
mod inspection;
mod listing;

pub(crate) use inspection::{inspect_problems, inspect_servers, repeat_admission_checks};
pub(crate) use listing::{list, list_with_progress};

use crate::Cluster;
use crate::refusal::refused;
use admin_types::instance::ReplicationCommand;
use catalog::replication::{FailoverMode, InstanceCommand, PrimaryChangeKind, VerificationCommand};
use catalog::{Catalog, Change, Command, Rejected, Shard};
use checks::Admission;
use facts::ServerFacts;
use meta_client::BoxFuture;
use meta_client::MetaError;

const SEMI_SYNC_STAYS: &str = "the servers keep their settings, and nothing corrects them any more: with \
    semi-sync on, commits wait indefinitely if the acknowledging replicas fail. Set the primary's semi-sync \
    timeout, or turn semi-sync off, as your failover tool requires";

/// Validates a command and converts it to a metadata change, with notes for the user.
pub(crate) async fn change(
    cluster: &Cluster,
    first_replica_notes: BoxFuture<Vec<String>>,
    command: ReplicationCommand,
) -> Result<(Change, Vec<String>), MetaError> {
    use ReplicationCommand as R;
    let mut notes = Vec::new();
    let command = match command {
        R::AddInstance {
            shard,
            host,
            port,
            zone,
        } => {
            return add(cluster, first_replica_notes, &shard, &host, port, &zone).await;
        }
        R::EvacuateZone { zone, evacuated } => {
            return Ok((
                Change::Catalog(Command::EvacuateZone { zone, evacuated }),
                Vec::new(),
            ));
        }
        R::VerifyInstance { instance } => {
            let at_ms = meta_client::clock::now_ms();
            let start = Command::Verification(VerificationCommand::Start { instance, at_ms });
            return Ok((Change::Catalog(start), Vec::new()));
        }
        R::RemoveInstance { instance, force } => InstanceCommand::Remove { instance, force },
        R::RebuildInstance { instance, force } => InstanceCommand::Rebuild { instance, force },
        R::SetInstanceZone { instance, zone } => InstanceCommand::SetZone { instance, zone },
        R::SetFailoverMode { shard, mode } => {
            let was_managed = |s: &Shard| s.is_managed() && s.replication.is_marked;
            if mode == FailoverMode::External
                && cluster
                    .catalog()
                    .shard_named(&shard)
                    .is_some_and(was_managed)
            {
                notes.push(SEMI_SYNC_STAYS.to_string());
            }
            InstanceCommand::SetFailoverMode { shard, mode }
        }
        R::Switchover { shard, to, force } => {
            let kind = PrimaryChangeKind::Switchover { force };
            InstanceCommand::ChangePrimary { shard, kind, to }
        }
        R::Failover {
            shard,
            to,
            accept_data_loss,
        } => {
            let kind = PrimaryChangeKind::Failover { accept_data_loss };
            InstanceCommand::ChangePrimary { shard, kind, to }
        }
    };
    Ok((Change::Catalog(Command::Instance(command)), notes))
}

async fn add(
    cluster: &Cluster,
    first_replica_notes: BoxFuture<Vec<String>>,
    shard: &str,
    host: &str,
    port: u16,
    zone: &str,
) -> Result<(Change, Vec<String>), MetaError> {
    let command = |admission: Admission| {
        Command::Instance(InstanceCommand::Add {
            shard: shard.to_string(),
            host: host.to_string(),
            port,
            zone: zone.to_string(),
            provision: admission == Admission::Provision,
        })
    };
    let catalog = cluster.catalog();
    // What the catalog refuses needs no connection.
    catalog.apply(&command(Admission::Adopt))?;
    let found = catalog.shard_named(shard);
    let found = found.ok_or_else(|| Rejected::Missing(format!("shard {shard}")))?;
    let checked = check_server(cluster, &catalog, found, host, port).await;
    let (admission, mut notes) = checked.map_err(|errors| {
        let list = errors.join("\n  - ");
        refused(format!(
            "cannot add {host}:{port} to shard {shard}; nothing was changed:\n  - {list}"
        ))
    })?;
    notes.extend(effects(found, admission));
    if !catalog.has_replicas() {
        notes.extend(first_replica_notes.await);
    }
    Ok((Change::Catalog(command(admission)), notes))
}

/// Checks a prospective replica and its primary. Returns the decision with warnings, or all errors.
async fn check_server(
    cluster: &Cluster,
    catalog: &Catalog,
    shard: &Shard,
    host: &str,
    port: u16,
) -> Result<(Admission, Vec<String>), Vec<String>> {
    let login = (cluster.logins)(&shard.name).map_err(|why| vec![why.to_string()])?;
    let unreadable = |name: &str, why: &str| {
        let user = &login.user;
        vec![format!(
            "{name}: cannot check it with the management account {user}: {why}"
        )]
    };
    let name = format!("{host}:{port}");
    // Read before the primary, so that the primary has all that the server has replicated from it.
    let new = ServerFacts::read(&login, name.clone(), host, port).await;
    let new = new.map_err(|why| unreadable(&name, &why))?;
    let mut members = Vec::new();
    let mut warnings = Vec::new();
    for (instance, read) in shard
        .instances()
        .iter()
        .zip(facts::of_instances(&login, shard.instances()).await)
    {
        match read {
            Ok(facts) => members.push(facts),
            Err(why) if instance.id == shard.primary().id => {
                return Err(unreadable(&instance.name, &why));
            }
            Err(why) => warnings.push(format!(
                "{}: cannot compare its server_id: {why}",
                instance.name
            )),
        }
    }
    let primary = members.first().ok_or_else(Vec::new)?;
    let admission = checks::admission(catalog, shard, &new, primary);
    let mut errors = Vec::from_iter(admission.clone().err().map(|why| new.about(&why)));
    if shard.replication.failover != FailoverMode::External {
        // A refused server is checked only for what every replica needs.
        let planned = admission.clone().unwrap_or(Admission::Adopt);
        errors.extend(checks::differences(&new, &members, planned));
        for server in [&new, primary] {
            errors.extend(checks::wrong_settings(server, planned));
            warnings.extend(checks::risky_settings(server));
        }
    }
    if catalog.is_streaming() {
        errors.extend(checks::stream_obstacles(&new));
    }
    if admission == Ok(Admission::Provision) && !new.mariadb {
        let restart = "MySQL shuts down after cloning; start it again, unless a supervisor does";
        warnings.push(new.about(restart));
    }
    match admission {
        Ok(admission) if errors.is_empty() => Ok((admission, warnings)),
        _ => Err(errors),
    }
}

/// Describes what adding a replica does to the servers.
fn effects(shard: &Shard, admission: Admission) -> Vec<String> {
    let name = &shard.name;
    let primary = &shard.primary().name;
    if shard.replication.failover == FailoverMode::External {
        return vec![format!(
            "shard {name} is managed externally: the server is only monitored"
        )];
    }
    let how = match admission {
        Admission::Adopt => format!("the server is a copy of shard {name}, and keeps its data"),
        Admission::Provision => {
            format!("the server is empty: the data of {primary} is copied to it online")
        }
    };
    let mut notes = vec![format!(
        "{how}; it becomes read-only and replicates from {primary}"
    )];
    if shard.replicas().is_empty() {
        notes.push(format!(
            "commits on shard {name} will wait for a replica's acknowledgement (semi-sync); its failover \
             mode is {}",
            shard.replication.failover.name()
        ));
    }
    notes
}
