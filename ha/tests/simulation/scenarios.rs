//! Single failures at every moment of a routine operation. Random faults check that nothing is lost; these
//! also check that the shard recovers without the failed server.

use crate::World;
use crate::leader::Leader;
use crate::servers::{Misbehavior, PROXY};
use catalog::replication::{InstanceCommand, LeaderCommand, LeaderStep, PrimaryChangeKind};
use catalog::{Command, InstanceId, InstanceState};
use std::time::Duration;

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
        self.commits_resume() && self.primary() != lost
    }

    fn set(&mut self, name: &str, value: &str) {
        self.catalog.settings.insert(name.into(), value.into());
    }

    fn commits_resume(&mut self) -> bool {
        self.run_rounds(ROUNDS);
        let commits = self.servers.acknowledged.len();
        self.run_rounds(ROUNDS);
        self.servers.acknowledged.len() > commits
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
fn an_applier_that_fails_soon_after_each_start_does_not_block_a_failover() {
    for moment in 0..MOMENTS {
        let mut world = World::protected(moment.into());
        let delay = Duration::from_millis(50) * moment;
        world.servers.all[1].applier_fails_after = Some(delay);
        world.run_rounds(ROUNDS);
        assert!(world.survives_loss_of_primary(), "after {delay:?}");
    }
}

#[test]
fn the_last_acknowledger_stays_connected_while_its_applier_is_restarted() {
    let mut world = World::protected(0);
    world.servers.crash(2);
    world.run_rounds(ROUNDS);
    let starts = world.servers.all[1].receiver_starts;
    world.servers.all[1].applier_fails_after = Some(Duration::ZERO);
    for _ in 0..ROUNDS {
        world.run_rounds(1);
        let is_needed = world.shard().acknowledgers().next().is_some();
        assert!(!is_needed || world.servers.all[1].receiver_starts == starts);
    }
}

#[test]
fn a_primary_that_ends_with_stranded_commits_is_not_replaced() {
    let mut world = World::protected(0);
    world.set("without_replica", "wait");
    (1..3).for_each(|replica| world.servers.cut(0, replica));
    world.run_rounds(ROUNDS);
    // A shutdown reports the waiting commits as done, which `check` would then miss on a new primary.
    world.servers.release(0, usize::MAX);
    assert!(!world.survives_loss_of_primary());
}

#[test]
fn a_primary_with_a_stalled_disk_is_replaced() {
    let mut world = World::protected(0);
    world.servers.all[0].is_disk_stalled = true;
    assert!(world.commits_resume());
}

#[test]
fn a_replica_with_a_stalled_disk_is_no_witness() {
    for moment in 5..MOMENTS {
        let mut world = World::protected(moment.into());
        world.servers.all[1].is_disk_stalled = true;
        world.run_rounds(moment);
        world.servers.freeze(0);
        assert!(
            world.commits_resume(),
            "round {moment}: {:?}",
            world.shard()
        );
    }
}

#[test]
fn a_restarted_primary_resumes_without_its_replicas_only_if_it_has_lost_nothing() {
    let resumes = |lacked_durability: bool, lost: usize| {
        let mut world = World::protected(0);
        world.servers.all[0].lacks_durability = lacked_durability;
        world.run_rounds(MOMENTS);
        (0..3).for_each(|server| world.servers.crash(server));
        world.servers.lose_transactions(0, lost);
        if lost == 0 {
            world.leader = Leader::default();
        }
        world.servers.all[0].lacks_durability = false;
        world.servers.revive(0);
        world.commits_resume()
    };
    assert!(resumes(false, 0));
    assert!(!resumes(true, 0));
    assert!(!resumes(false, 10));
}

/// As after a power failure without flushes, or from an older disk snapshot.
#[test]
fn a_former_primary_that_has_lost_its_last_commits_is_rebuilt() {
    for moment in 0..MOMENTS {
        let mut world = World::protected(moment.into());
        world.servers.crash(0);
        world.servers.lose_transactions(0, 10);
        world.run_rounds(moment);
        world.servers.revive(0);
        world.run_rounds(ROUNDS);
        assert!(world.is_protected(), "round {moment}: {:?}", world.shard());
        let earlier = world.servers.acknowledged.clone();
        world.run_rounds(MOMENTS);
        let has_rows = |gtid| world.servers.all[0].has_rows_of(gtid);
        assert!(earlier.into_iter().all(has_rows), "round {moment}");
    }
}

#[test]
fn damaged_replication_is_reset_and_else_rebuilt() {
    for (resets, rebuilds) in [(1, 0), (u32::MAX, 1)] {
        let mut world = World::protected(0);
        world.servers.lose_power(1, resets);
        world.servers.revive(1);
        world.run_rounds(ROUNDS);
        assert!(world.is_protected(), "{:?}", world.shard());
        assert_eq!(world.rebuilds, rebuilds);
    }
}

#[test]
fn a_failed_primary_is_rebuilt_only_after_a_lossless_failover_and_once_saved() {
    let rebuilds = |prepare: fn(&mut World)| {
        let mut world = World::protected(0);
        for other in [1, 2, PROXY] {
            world.servers.cut(0, other);
        }
        prepare(&mut world);
        assert!(world.commits_resume());
        world.servers.heal();
        world.run_rounds(ROUNDS);
        world.rebuilds
    };
    assert_eq!(rebuilds(|_| {}), 1);
    assert_eq!(rebuilds(|world| world.can_save = false), 0);
    assert_eq!(rebuilds(|world| world.set("auto_rebuild", "off")), 0);
    let accept_loss = |world: &mut World| {
        world.apply(Command::Instance(InstanceCommand::ChangePrimary {
            shard: "s1".to_string(),
            kind: PrimaryChangeKind::Failover {
                accept_data_loss: true,
            },
            to: None,
        }));
    };
    assert_eq!(rebuilds(accept_loss), 0);
}

#[test]
fn errant_transactions_are_found_after_their_origin_is_the_primary_again() {
    let mut world = World::protected(0);
    world.servers.crash(2);
    world.run_rounds(ROUNDS);
    for other in [1, PROXY] {
        world.servers.cut(0, other);
    }
    assert!(world.commits_resume());
    world.servers.heal();
    // Server 2 gets the errant transactions of server 0, and stays away until that is the primary again.
    world.servers.rebuild(2, 0);
    world.servers.crash(2);
    world.run_rounds(ROUNDS);
    assert_eq!(world.rebuilds, 1);
    assert!(world.survives_loss_of_primary());

    world.servers.revive(2);
    world.run_rounds(ROUNDS);
    let state = &world.shard().instance(InstanceId(3)).unwrap().state;
    assert!(
        matches!(state, InstanceState::Quarantined { .. }),
        "{state:?}"
    );
    assert_eq!(world.rebuilds, 1);

    world.repair();
    world.run_rounds(ROUNDS);
    assert!(world.is_protected(), "{:?}", world.shard());
}

#[test]
fn the_interval_holds_back_only_a_doubtful_failover() {
    let mut world = World::protected(0);
    assert!(world.survives_loss_of_primary());
    world.set("failover_interval_s", "86400");
    world.servers.freeze(world.primary());
    assert!(!world.commits_resume());
    assert!(world.survives_loss_of_primary());
}

#[test]
fn a_primary_that_takes_no_commits_is_replaced_whatever_the_cause() {
    for what in [
        Misbehavior::StopsLogging,
        Misbehavior::RefusesLogins,
        Misbehavior::BlocksProxies,
    ] {
        let mut world = World::protected(0);
        world.servers.all[0].misbehaviors.insert(what);
        assert!(world.commits_resume(), "{what:?}");
        world.repair();
        world.run_rounds(ROUNDS);
        assert!(world.is_protected(), "{what:?}: {:?}", world.shard());
    }
}

#[test]
fn a_primary_stays_while_another_proxy_commits_or_no_candidate_is_reached() {
    let mut world = World::protected(0);
    world.servers.cut(PROXY, 0);
    assert!(world.commits_resume());
    world.servers.heal();
    for server in &mut world.servers.all {
        server.misbehaviors.insert(Misbehavior::RefusesLogins);
    }
    assert!(!world.commits_resume());
    assert_eq!(world.shard().term, 0);
}

#[test]
fn a_replica_that_has_skipped_rows_is_no_candidate_until_it_is_rebuilt() {
    let mut world = World::protected(0);
    world.set("auto_rebuild", "off");
    world.servers.all[1]
        .misbehaviors
        .insert(Misbehavior::SkipsRows);
    world.run_rounds(MOMENTS);
    world.repair();
    world.leader = Leader::default();
    assert!(world.survives_loss_of_primary());
    assert_eq!(world.primary(), 2);
    world.set("auto_rebuild", "on");
    world.run_rounds(ROUNDS);
    assert_eq!(world.rebuilds, 1);
}

#[test]
fn the_replicas_of_a_primary_that_stays_after_a_gap_are_rebuilt_from_it() {
    let mut world = World::protected(0);
    world.set("failover_interval_s", "86400");
    world.servers.all[0]
        .misbehaviors
        .insert(Misbehavior::StopsLogging);
    assert!(!world.commits_resume());
    world.repair();
    assert!(world.commits_resume() && world.is_protected());
    assert_eq!((world.primary(), world.rebuilds), (0, 2));
}

#[test]
fn a_stranded_heartbeat_blocks_no_failover() {
    let mut world = World::protected(0);
    world.set("without_replica", "wait");
    world.servers.is_idle = true;
    world.run_rounds(MOMENTS);
    (1..3).for_each(|replica| world.servers.cut(0, replica));
    world.servers.all[0].commit(0, false);
    world.run_rounds(ROUNDS);
    world.servers.is_idle = false;
    assert!(world.survives_loss_of_primary());
}

#[test]
fn divergence_does_not_release_errant_transactions_for_a_rebuild() {
    let mut world = World::protected(0);
    for other in [1, 2, PROXY] {
        world.servers.cut(0, other);
    }
    world.can_save = false;
    assert!(world.commits_resume());
    world.servers.all[0]
        .misbehaviors
        .insert(Misbehavior::StopsLogging);
    world.servers.heal();
    world.run_rounds(MOMENTS);
    world.servers.all[0].misbehaviors.clear();
    world.run_rounds(ROUNDS);
    assert_eq!(world.rebuilds, 0);
}

#[test]
fn a_gap_can_be_recorded_at_any_moment_of_a_restart() {
    for moment in 0..MOMENTS {
        let mut world = World::protected(moment.into());
        let now = world.servers.now;
        world.servers.all[0].drift.unlogged.insert(now);
        world.servers.crash(0);
        world.servers.revive(0);
        world.run_rounds(moment);
        world.apply(Command::Leader(LeaderCommand::Step {
            leader: 1,
            shard: world.shard().id,
            version: world.shard().replication.version,
            step: LeaderStep::BinlogGap,
            why: String::new(),
        }));
        assert!(
            world.commits_resume() && world.is_protected(),
            "round {moment}"
        );
    }
}

#[test]
fn turning_semi_sync_off_does_not_override_the_policy() {
    for (policy, resumes) in [("continue", true), ("wait", false)] {
        let mut world = World::protected(0);
        world.set("without_replica", policy);
        (1..3).for_each(|replica| world.servers.freeze(replica));
        world.servers.disable_semi_sync(0);
        assert_eq!(world.commits_resume(), resumes, "{policy}");
    }
}
