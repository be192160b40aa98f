//! The driver of the state machine. Time passes and faults happen between all of its requests.

use crate::World;
use crate::heartbeats::Heartbeats;
use crate::servers::Misbehavior;
use catalog::Command;
use catalog::replication::LeaderCommand;
use ha::machine::{FailoverMachine, InstanceTask, NextStep, ServerAction};
use ha::observation::{FailoverPolicy, Observations, ReplicaSet};
use std::collections::BTreeMap;
use std::time::Duration;

/// What is lost with the failover leader.
#[derive(Default)]
pub(crate) struct Leader {
    machine: FailoverMachine,
    seen: Observations,
    heartbeats: Heartbeats,
    /// Since when the shard has had neither a commit nor a critical problem.
    pub quiet_since: Option<Duration>,
    commits: usize,
    /// The shard's term and version in the last round; `None` before the first.
    last_round: Option<(u16, u64)>,
}

impl World {
    /// Probes all servers and takes the next step.
    pub(crate) fn leader_round(&mut self, has_faults: bool) {
        self.run_provisioning_jobs();
        let shard = self.shard().clone();
        let policy = FailoverPolicy::of(&self.catalog);
        let now = Some((shard.term, shard.replication.version));
        if std::mem::replace(&mut self.leader.last_round, now) != now {
            self.leader.seen.invalidate();
        }
        let heartbeats = self.leader.heartbeats.next(&self.servers, &shard);
        self.leader.seen.record_heartbeats(&shard, heartbeats);
        let began = self.servers.now;
        let mut probes = BTreeMap::new();
        let mut instances = shard.instances().to_vec();
        self.rng.shuffle(&mut instances);
        for instance in instances {
            probes.insert(instance.id, self.servers.probe(instance.port.into()));
            self.tick(has_faults);
        }
        if self.leader.last_round.is_none() {
            return;
        }
        self.leader.seen.record(&shard, &policy, probes, began);
        let set = ReplicaSet {
            shard: &shard,
            policy: &policy,
            seen: &self.leader.seen,
            now_ms: began.as_millis() as u64,
        };
        let commits = self.servers.acknowledged.len();
        let is_quiet = std::mem::replace(&mut self.leader.commits, commits) == commits
            && !self.servers.is_idle
            && shard.replication.change.is_none()
            && !ha::diagnosis::problems(&set)
                .iter()
                .any(|problem| problem.kind.is_critical());
        self.leader.quiet_since = is_quiet.then(|| self.leader.quiet_since.unwrap_or(began));
        let step = self.leader.machine.next(&set);
        if let Some(replica) = self
            .leader
            .machine
            .next_to_save(&set)
            .filter(|_| self.can_save)
        {
            let position = set.status(replica).unwrap().executed.clone();
            self.leader.machine.record_saved(replica.id, position);
        }
        match step {
            NextStep::Idle | NextStep::Wait => {}
            NextStep::Run(tasks) => self.run_tasks(&tasks, has_faults),
            NextStep::Record(step, _) | NextStep::Drain { then: step, .. } => {
                self.apply(Command::Leader(LeaderCommand::Step {
                    leader: 1,
                    shard: shard.id,
                    version: shard.replication.version,
                    step,
                    why: String::new(),
                }));
            }
        }
    }

    fn run_provisioning_jobs(&mut self) {
        let shard = self.shard().clone();
        let primary = self.primary();
        // A job takes longer than a round of probes.
        if self.leader.last_round != Some((shard.term, shard.replication.version))
            || shard.replication.change.is_some()
            || shard.replication.has_binlog_gap
            || !self.servers.all[primary].is_primary_of(shard.term)
            || self.servers.all[primary].does(Misbehavior::StopsLogging)
        {
            return;
        }
        for replica in shard.replicas() {
            if let Some(lease) = replica.provisioning_lease() {
                self.servers.rebuild(replica.port.into(), primary);
                self.apply(Command::FinishProvisioning { job: lease.id });
                self.rebuilds += 1;
            }
        }
    }

    fn run_tasks(&mut self, tasks: &[InstanceTask], has_faults: bool) {
        self.leader.seen.invalidate();
        let primary = self.primary();
        let mut failed = Vec::new();
        for &(instance, action) in tasks {
            if self.leader.last_round.is_none() {
                return;
            }
            if failed.contains(&instance) {
                continue;
            }
            // Instance ids count from 1.
            let server = instance.0 as usize - 1;
            let is_attach = matches!(action, ServerAction::Attach { .. });
            let is_admitted = !is_attach || self.servers.admit(primary, server);
            let succeeded = is_admitted && self.servers.act(server, action, primary);
            self.log(format_args!("{action:?} on {server}: {succeeded}"));
            failed.extend((!succeeded).then_some(instance));
            self.leader
                .machine
                .record((instance, action), succeeded, self.servers.now);
            self.tick(has_faults);
        }
    }
}
