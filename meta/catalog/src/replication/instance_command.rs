//! What operators ask of a shard's replica set.

use super::verification::ReplicaVerification;
use super::{FailoverMode, PrimaryChange, PrimaryChangeKind, PrimaryChangePhase, invalid};
use crate::engine::Capability;
use crate::shard::{Instance, InstanceId, InstanceState, Role, Shard};
use crate::{Catalog, JobId, Rejected};
use serde::{Deserialize, Serialize};

/// Maximum number of instances in a shard.
const INSTANCES_MAX: usize = 16;

/// An operator's change to the instances of a shard. An instance is given by its name or as `host:port`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum InstanceCommand {
    /// Adds a replica.
    Add {
        /// Shard name.
        shard: String,
        /// Host of the server.
        host: String,
        /// Port of the server.
        port: u16,
        /// The server's zone; may be empty.
        zone: String,
        /// True if the server is empty. A job, whose id is the new catalog's `last_id`, copies the data.
        provision: bool,
    },
    /// Removes a replica, once no commit depends on it.
    Remove {
        /// The replica.
        instance: String,
        /// Remove it even if it is the last one that acknowledges commits.
        force: bool,
    },
    /// Discards a replica's data and copies the shard's. The job's id is the new catalog's `last_id`.
    Rebuild {
        /// The replica.
        instance: String,
        /// Rebuild it even if it is the last one that acknowledges commits.
        force: bool,
    },
    /// Changes the zone of an instance.
    SetZone {
        /// The instance.
        instance: String,
        /// The new zone; may be empty.
        zone: String,
    },
    /// Changes who replaces a failed primary.
    SetFailoverMode {
        /// Shard name.
        shard: String,
        /// The new mode.
        mode: FailoverMode,
    },
    /// Begins a switchover or a manual failover.
    ChangePrimary {
        /// Shard name.
        shard: String,
        /// Why the primary is replaced.
        kind: PrimaryChangeKind,
        /// The replica to promote; `None` selects the best one.
        to: Option<String>,
    },
}

impl InstanceCommand {
    /// Describes the command for the audit log.
    pub(crate) fn audit_text(&self) -> String {
        match self {
            Self::Add {
                shard, host, port, ..
            } => format!("added {host}:{port} as a replica of shard {shard}"),
            Self::Remove { instance, .. } => format!("started removing instance {instance}"),
            Self::Rebuild { instance, .. } => format!("started rebuilding instance {instance}"),
            Self::SetZone { instance, zone } => {
                format!("set the zone of instance {instance} to '{zone}'")
            }
            Self::SetFailoverMode { shard, mode } => {
                format!("set the failover mode of shard {shard} to {}", mode.name())
            }
            Self::ChangePrimary { shard, kind, .. } => {
                let loss = if kind.accepts_data_loss() {
                    ", accepting data loss"
                } else {
                    ""
                };
                format!("started a {} of shard {shard}{loss}", kind.name())
            }
        }
    }
}

fn check_zone(zone: &str) -> Result<(), Rejected> {
    let is_plain = |b: u8| b.is_ascii_alphanumeric() || b"_-.".contains(&b);
    if zone.len() > 64 || !zone.bytes().all(is_plain) {
        return invalid("a zone name must consist of at most 64 letters, digits, _, - and .");
    }
    Ok(())
}

impl Catalog {
    pub(crate) fn change_instances(&mut self, command: &InstanceCommand) -> Result<(), Rejected> {
        let (id, instance) = match command {
            InstanceCommand::Add { shard, .. }
            | InstanceCommand::SetFailoverMode { shard, .. }
            | InstanceCommand::ChangePrimary { shard, .. } => {
                let found = self.shard_named(shard);
                let found = found.ok_or_else(|| Rejected::Missing(format!("shard {shard}")))?;
                (found.id, found.primary().id)
            }
            InstanceCommand::Remove { instance, .. }
            | InstanceCommand::Rebuild { instance, .. }
            | InstanceCommand::SetZone { instance, .. } => self.find_instance(instance)?,
        };
        let mut shard = self.shard_mut(id)?.clone();
        if !shard.has(Capability::Binlog) {
            let why =
                "replicates by itself: list its standbys in shardctl shard add --engine postgres";
            return Err(Rejected::Invalid(format!(
                "PostgreSQL shard {} {why}",
                shard.name
            )));
        }
        shard.check_no_change()?;
        match command {
            InstanceCommand::Add {
                host,
                port,
                zone,
                provision,
                ..
            } => self.add_replica(&mut shard, host, *port, zone, *provision)?,
            InstanceCommand::Remove { force, .. } => {
                shard.check_dispensable(instance, *force)?;
                if shard.is_managed() {
                    shard.instance_mut(instance)?.state = InstanceState::Leaving;
                } else {
                    shard.remove_instance(instance);
                }
            }
            InstanceCommand::Rebuild { force, .. } => {
                shard.check_dispensable(instance, *force)?;
                let needs_primary = shard
                    .instance(instance)
                    .is_some_and(Instance::has_other_data);
                let state = self.start_provisioning(&shard, needs_primary)?;
                let replica = shard.instance_mut(instance)?;
                if let InstanceState::Provisioning { job, .. } = replica.state {
                    return invalid(format!(
                        "job {} is already provisioning {}",
                        job.0, replica.name
                    ));
                }
                replica.state = state;
                replica.verification.forget_data();
            }
            InstanceCommand::SetZone { zone, .. } => {
                check_zone(zone)?;
                shard.instance_mut(instance)?.zone.clone_from(zone);
            }
            InstanceCommand::SetFailoverMode { mode, .. } => shard.set_failover_mode(*mode),
            InstanceCommand::ChangePrimary { kind, to, .. } => {
                shard.replication.change =
                    Some(self.primary_change(&shard, *kind, to.as_deref())?);
            }
        }
        shard.replication.version += 1;
        self.shards.insert(id, shard);
        Ok(())
    }

    pub(super) fn find_instance(
        &self,
        name: &str,
    ) -> Result<(crate::ShardId, InstanceId), Rejected> {
        let found = self.instance_named(name).map(|(s, i)| (s.id, i.id));
        found.ok_or_else(|| Rejected::Missing(format!("instance {name}")))
    }

    fn add_replica(
        &mut self,
        shard: &mut Shard,
        host: &str,
        port: u16,
        zone: &str,
        provision: bool,
    ) -> Result<(), Rejected> {
        check_zone(zone)?;
        let lists = [&self.shards, &self.joining, &self.external_servers];
        let all = lists.into_iter().flat_map(|list| list.values());
        let all: Vec<&Instance> = all.flat_map(Shard::instances).collect();
        if let Some(known) = all.iter().find(|i| i.address() == (host, port)) {
            return invalid(format!("{host}:{port} is already instance {}", known.name));
        }
        if shard.instances.len() >= INSTANCES_MAX {
            return invalid(format!(
                "a shard can have at most {INSTANCES_MAX} instances"
            ));
        }
        let mut names = (1..).map(|n| format!("{}-{n}", shard.name));
        let name = names.find(|name| all.iter().all(|i| i.name != *name));
        let id = self.next_instance_id();
        let state = if provision {
            self.start_provisioning(shard, false)?
        } else {
            InstanceState::Active
        };
        shard.instances.push(Instance {
            id,
            name: name.unwrap_or_default(),
            host: host.to_string(),
            port,
            role: Role::Replica,
            zone: zone.to_string(),
            state,
            acknowledges: false,
            verification: ReplicaVerification::default(),
        });
        Ok(())
    }

    fn start_provisioning(
        &mut self,
        shard: &Shard,
        needs_primary: bool,
    ) -> Result<InstanceState, Rejected> {
        shard.check_not_external()?;
        self.last_id += 1;
        let job = JobId(self.last_id);
        Ok(InstanceState::Provisioning {
            job,
            owner: 0,
            paused: false,
            needs_primary,
        })
    }

    /// Looks up the replica that an operator wants to promote.
    fn candidate(
        &self,
        shard: &Shard,
        kind: PrimaryChangeKind,
        name: &str,
    ) -> Result<InstanceId, Rejected> {
        let (_, id) = self.find_instance(name)?;
        let is_planned = matches!(kind, PrimaryChangeKind::Switchover { .. });
        let why = match shard.instance(id) {
            None => "it belongs to another shard".to_string(),
            Some(i) if i.role == Role::Primary => "it is already the primary".to_string(),
            Some(i) if !i.is_active() => format!("it is {}", i.state.name()),
            Some(i) if i.verification.difference.is_some() && !kind.accepts_data_loss() => {
                "its rows differ from the primary's".to_string()
            }
            Some(i) if is_planned && self.evacuated_zones.contains(&i.zone) => {
                format!(
                    "its zone is evacuated; run shardctl zone restore {} first",
                    i.zone
                )
            }
            Some(_) => return Ok(id),
        };
        invalid(format!(
            "cannot promote {name} in shard {}: {why}",
            shard.name
        ))
    }

    fn primary_change(
        &self,
        shard: &Shard,
        kind: PrimaryChangeKind,
        to: Option<&str>,
    ) -> Result<PrimaryChange, Rejected> {
        shard.check_not_external()?;
        let to = to
            .map(|name| self.candidate(shard, kind, name))
            .transpose()?;
        if !shard.replicas().iter().any(Instance::is_active) {
            return invalid(format!(
                "shard {} has no active replica to promote; see shardctl instance list",
                shard.name
            ));
        }
        let phase = match kind {
            PrimaryChangeKind::Switchover { .. } => PrimaryChangePhase::Preparing,
            _ => PrimaryChangePhase::Fencing,
        };
        let epoch = self.epoch;
        Ok(PrimaryChange {
            epoch,
            kind,
            to,
            phase,
        })
    }
}

impl Shard {
    fn check_not_external(&self) -> Result<(), Rejected> {
        if self.replication.failover == FailoverMode::External {
            return invalid(format!(
                "the replication of shard {0} is managed externally; change that with shardctl shard set {0} \
                 --failover auto",
                self.name
            ));
        }
        Ok(())
    }

    /// Fails if the instance is the primary or, unless `force`, the last replica that acknowledges commits.
    fn check_dispensable(&self, id: InstanceId, force: bool) -> Result<(), Rejected> {
        let shard = &self.name;
        let name = self.instance(id).map_or("?", |i| &i.name);
        if id == self.primary().id {
            return invalid(format!(
                "{name} is the primary of shard {shard}; run shardctl shard switchover {shard} first"
            ));
        }
        let remaining = self.acknowledgers().filter(|r| r.is_active());
        if !force && remaining.map(|r| r.id).eq([id]) {
            return invalid(format!(
                "{name} is the last replica that acknowledges the commits of shard {shard}; add another one \
                 first, or pass --force"
            ));
        }
        Ok(())
    }

    fn set_failover_mode(&mut self, mode: FailoverMode) {
        self.replication.failover = mode;
        if mode == FailoverMode::External {
            self.replication.is_marked = false;
            self.replication.failed_primaries.clear();
            self.replication.has_binlog_gap = false;
            self.instances.retain(|i| i.state != InstanceState::Leaving);
            self.instances
                .iter_mut()
                .for_each(|i| i.acknowledges = false);
        }
    }
}
