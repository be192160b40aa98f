//! Single failures at every moment of a routine operation. Random faults check that nothing is lost; these
//! also check that the shard recovers without the failed server.

use crate::World;
use catalog::Command;
use catalog::replication::{InstanceCommand, PrimaryChangeKind};

/// More rounds than any of the operations, or a failover, takes.
const ROUNDS: u32 = 200;
/// The rounds of an operation after which a failure is tried.
const MOMENTS: u32 = 30;

impl World {
    /// A primary with two confirmed replicas.
    fn protected(seed: u64) -> World {
        let mut world = World::new(seed * 10 + 2, None);
        world.run_rounds(ROUNDS);
        assert!(world.is_protected());
        world
    }

    fn run_rounds(&mut self, rounds: u32) {
        for _ in 0..rounds {
            self.leader_round(false);
            self.check().unwrap();
        }
    }

    /// Kills the primary, and returns true if commits resume on another server.
    fn survives_loss_of_primary(&mut self) -> bool {
        let lost = self.primary();
        self.servers.crash(lost);
        self.run_rounds(ROUNDS);
        let commits = self.servers.acknowledged.len();
        self.run_rounds(ROUNDS);
        self.primary() != lost && self.servers.acknowledged.len() > commits
    }
}

#[test]
fn a_switchover_survives_the_loss_of_either_primary() {
    for moment in 0..MOMENTS {
        let mut world = World::protected(moment.into());
        world.apply(Command::Instance(InstanceCommand::ChangePrimary {
            shard: "s1".to_string(),
            kind: PrimaryChangeKind::Switchover { force: true },
            to: None,
        }));
        world.run_rounds(moment);
        assert!(
            world.survives_loss_of_primary(),
            "round {moment}: {:?}",
            world.shard()
        );
    }
}

#[test]
fn a_joining_replica_does_not_block_a_failover() {
    for moment in 0..MOMENTS {
        let mut world = World::protected(moment.into());
        world.servers.crash(2);
        world.run_rounds(ROUNDS);
        world.servers.revive(2);
        world.run_rounds(moment);
        assert!(
            world.survives_loss_of_primary(),
            "round {moment}: {:?}",
            world.shard()
        );
    }
}

#[test]
fn a_primary_that_ends_with_stranded_commits_is_not_replaced() {
    let mut world = World::protected(0);
    world
        .catalog
        .settings
        .insert("without_replica".into(), "wait".into());
    (1..3).for_each(|replica| world.servers.cut(0, replica));
    world.run_rounds(ROUNDS);
    // A shutdown reports the waiting commits as done, which `check` would then miss on a new primary.
    world.servers.release(0, usize::MAX);
    assert!(!world.survives_loss_of_primary());
}
