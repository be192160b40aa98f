//! Simulates one shard on model servers with the real catalog and the real [`ha::machine`], while clients
//! write, servers fail or misbehave, links are cut, operators switch over, and the leader is replaced.
//! `SHARDWRIGHT_SEEDS=10000` runs more seeds; a failing seed is printed, and `SHARDWRIGHT_SEED=n` runs it
//! alone.
#![allow(clippy::unwrap_used, clippy::panic)]

mod heartbeats;
mod leader;
mod scenarios;
mod servers;

use catalog::replication::{InstanceCommand, LeaderCommand, PrimaryChangeKind};
use catalog::{Catalog, Command, InstanceState, Shard};
use fastrand::Rng;
use leader::Leader;
use servers::{Bug, Life, Misbehavior, PROXY, Servers};
use std::time::Duration;

/// Rounds with faults, and fault-free rounds within which the shard must be protected again.
const FAULT_ROUNDS: u32 = 600;
const RECOVERY_ROUNDS: u32 = 1_500;
/// How long a shard may take no writes without a critical problem.
const UNNOTICED_MAX: Duration = Duration::from_secs(12);

struct World {
    rng: Rng,
    catalog: Catalog,
    servers: Servers,
    leader: Leader,
    /// False while errant transactions cannot be saved.
    can_save: bool,
    /// The number of rebuilds that the leader has started.
    rebuilds: u32,
    /// False for a planted bug that misbehaving servers only make harder to find.
    misbehaves: bool,
    is_verbose: bool,
}

impl World {
    /// A primary with two replicas or, for every other seed, two zones of two instances.
    fn new(seed: u64, bug: Option<Bug>) -> Self {
        let zones: &[&str] = if seed.is_multiple_of(2) {
            &["", "", ""]
        } else {
            &["a", "a", "b", "b"]
        };
        let mut world = World {
            rng: Rng::with_seed(seed),
            catalog: Catalog::default(),
            servers: Servers::new(zones.len(), bug),
            leader: Leader::default(),
            can_save: true,
            rebuilds: 0,
            misbehaves: matches!(
                bug,
                None | Some(
                    Bug::TrustsUnloggedCommit | Bug::IgnoresFilter | Bug::TrustsDisabledSemiSync
                )
            ),
            is_verbose: std::env::var_os("SHARDWRIGHT_SEED").is_some(),
        };
        let name = "s1".to_string();
        let host = String::new();
        world.apply(Command::PutShard {
            name,
            host,
            port: 0,
        });
        world.apply(Command::Leader(LeaderCommand::Replace {
            to: 1,
            instead_of: 0,
        }));
        for (port, zone) in (0..).zip(zones.iter().map(|zone| zone.to_string())) {
            let shard = "s1".to_string();
            let host = String::new();
            let instance = "s1-1".to_string();
            world.apply(Command::Instance(match port {
                0 => InstanceCommand::SetZone { instance, zone },
                _ => InstanceCommand::Add {
                    shard,
                    host,
                    port,
                    zone,
                    provision: false,
                },
            }));
        }
        let settings = &mut world.catalog.settings;
        settings.insert("failover_interval_s".into(), "0".into());
        if seed.is_multiple_of(5) {
            settings.insert("without_replica".into(), "wait".into());
        }
        world
    }

    fn apply(&mut self, command: Command) {
        let applied = self.catalog.apply(&command);
        self.log(format_args!("{command:?}: {:?}", applied.as_ref().err()));
        self.catalog = applied.unwrap_or_else(|_| self.catalog.clone());
    }

    fn log(&self, what: std::fmt::Arguments<'_>) {
        if self.is_verbose {
            println!("{:?} {what}", self.servers.now);
        }
    }

    fn shard(&self) -> &Shard {
        self.catalog.shard_named("s1").unwrap()
    }

    fn primary(&self) -> usize {
        self.shard().primary().port.into()
    }

    /// Lets time pass, with a fault now and then if `has_faults`.
    fn tick(&mut self, has_faults: bool) {
        if has_faults && self.rng.u32(..60) == 0 {
            self.inject_fault();
        }
        let primary = self.primary();
        let term = self.shard().term;
        if self.shard().replication.is_marked {
            self.servers.connect_proxy(primary, term);
        }
        let has_acknowledgers = self.shard().acknowledgers().next().is_some();
        self.servers.unprotected_primary = (!has_acknowledgers).then_some(primary);
        self.servers.tick(&mut self.rng);
    }

    fn inject_fault(&mut self) {
        let count = self.servers.all.len();
        let any = self.rng.usize(..count);
        let victim = if self.rng.bool() { self.primary() } else { any };
        let fault = self.rng.u32(..if self.misbehaves { 20 } else { 15 });
        self.log(format_args!("fault {fault} on {victim} and {any}"));
        match fault {
            0 => self.servers.crash(victim),
            1 => self.servers.freeze(victim),
            2 => self.servers.cut(victim, any),
            3 => self.servers.cut(victim, PROXY),
            4 => (0..count)
                .chain([PROXY])
                .for_each(|other| self.servers.cut(victim, other)),
            5 => self.leader = Leader::default(),
            6 => self.apply(Command::Instance(InstanceCommand::ChangePrimary {
                shard: "s1".to_string(),
                kind: if any.is_multiple_of(2) {
                    PrimaryChangeKind::Switchover { force: true }
                } else {
                    PrimaryChangeKind::Failover {
                        accept_data_loss: false,
                    }
                },
                to: None,
            })),
            7 => self.servers.revive(victim),
            8 => self.servers.all[victim].is_disk_stalled = true,
            9 => self.servers.lose_power(victim, 1),
            15..=17 => {
                let what = self.rng.choice(Misbehavior::ALL).unwrap();
                self.log(format_args!("{what:?}"));
                self.servers.all[victim].misbehaviors.insert(what);
            }
            19 => self.servers.disable_semi_sync(victim),
            _ => self.repair(),
        }
    }

    /// Ends all faults, and rebuilds quarantined instances as an operator would.
    fn repair(&mut self) {
        self.servers.heal();
        self.end_misbehaviors();
        let primary = self.primary();
        let replicas = self.shard().replicas().to_vec();
        for replica in replicas.iter().filter(|r| !r.acknowledges) {
            if matches!(replica.state, InstanceState::Quarantined { .. }) {
                self.servers.rebuild(replica.port.into(), primary);
            }
        }
    }

    /// An operator learns of a filter or a closed binlog only from the alert.
    fn end_misbehaviors(&mut self) {
        let shard = self.shard().clone();
        for instance in shard.instances() {
            let has_gap = instance.id == shard.primary().id && shard.replication.has_binlog_gap;
            let is_diverged = matches!(instance.state, InstanceState::Diverged { .. });
            let server = &mut self.servers.all[usize::from(instance.port)];
            let needs_restart = server.does(Misbehavior::StopsLogging) && (has_gap || is_diverged);
            let is_unnoticed =
                |what: &Misbehavior| *what <= Misbehavior::SkipsRows && !has_gap && !is_diverged;
            server.misbehaviors.retain(is_unnoticed);
            if needs_restart {
                self.servers.crash(instance.port.into());
                self.servers.revive(instance.port.into());
            }
        }
    }

    /// Rebuilds the diverged instances that the leader has left to an operator.
    fn rebuild_diverged(&mut self) {
        for replica in self.shard().clone().replicas() {
            if matches!(replica.state, InstanceState::Diverged { .. }) && !replica.acknowledges {
                let instance = replica.name.clone();
                self.apply(Command::Instance(InstanceCommand::Rebuild {
                    instance,
                    force: false,
                }));
            }
        }
    }

    /// The first promise: whichever server accepts writes in the current term has every acknowledged commit.
    fn check(&self) -> Result<(), String> {
        let primary = &self.servers.all[self.primary()];
        let is_serving = primary.life == Life::Up && primary.is_primary_of(self.shard().term);
        if self
            .leader
            .quiet_since
            .is_some_and(|since| self.servers.now > since + UNNOTICED_MAX)
        {
            return Err("the shard is ok, but takes no writes".to_string());
        }
        if is_serving
            && !primary
                .drift
                .unlogged
                .is_superset(&self.servers.acknowledged_unlogged)
        {
            return Err("an unlogged commit is lost".to_string());
        }
        let lost = self
            .servers
            .acknowledged
            .iter()
            .find(|t| !primary.has_rows_of(**t));
        match lost.filter(|_| is_serving) {
            Some(lost) => Err(format!("the acknowledged commit {lost:?} is lost")),
            None => Ok(()),
        }
    }

    fn endure_faults(&mut self) -> Result<(), String> {
        for _ in 0..FAULT_ROUNDS {
            self.leader_round(true);
            self.check()?;
        }
        Ok(())
    }

    fn is_protected(&self) -> bool {
        let shard = self.shard();
        let all = &self.servers.all;
        let is_confirmed =
            |port: u16| all[usize::from(port)].marker == shard::TermMarker::Replica(shard.term);
        shard.replication.change.is_none()
            && shard.replicas().iter().all(|r| r.is_active())
            && all.iter().all(|server| server.drift == all[0].drift)
            && shard.acknowledgers().count() == 2
            && shard.acknowledgers().all(|r| is_confirmed(r.port))
    }
}

/// Returns the number of terms.
fn run(seed: u64) -> Result<u16, String> {
    let mut world = World::new(seed, None);
    world.endure_faults()?;
    let commits = world.servers.acknowledged.len();
    for round in 1..=RECOVERY_ROUNDS {
        world.repair();
        if round % (RECOVERY_ROUNDS / 3) == 0 {
            world.rebuild_diverged();
        }
        world.leader_round(false);
        world.check()?;
        if world.is_protected() && world.servers.acknowledged.len() > commits + 20 {
            return Ok(world.shard().term);
        }
    }
    Err(format!("the shard did not recover: {:?}", world.shard()))
}

fn number(variable: &str) -> Option<u64> {
    std::env::var(variable).ok().map(|n| n.parse().unwrap())
}

#[test]
fn no_acknowledged_commit_is_lost_and_the_shard_recovers() {
    let seeds = number("SHARDWRIGHT_SEED").map(|seed| seed..seed + 1);
    let seeds = seeds.unwrap_or(0..number("SHARDWRIGHT_SEEDS").unwrap_or(30));
    let terms = seeds.map(|seed| run(seed).unwrap_or_else(|why| panic!("seed {seed}: {why}")));
    assert!(
        terms.map(u64::from).sum::<u64>() > 0 || number("SHARDWRIGHT_SEED").is_some(),
        "no failover happened"
    );
}

#[test]
fn planted_bugs_are_found() {
    for bug in Bug::ALL {
        let loses = |seed| {
            World::new(seed, Some(bug))
                .endure_faults()
                .is_err_and(|why| why.contains("is lost"))
        };
        let seed = (0..2_000).find(|seed| loses(*seed));
        println!(
            "{bug:?}: seed {}",
            seed.unwrap_or_else(|| panic!("{bug:?} was not found"))
        );
    }
}
