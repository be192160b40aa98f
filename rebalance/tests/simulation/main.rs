//! Redistributions over model shards, with the real catalog and the real [`rebalance::machine`], while
//! applications write, a DBA changes their mind, proxies freeze and are fenced, and messages are lost,
//! doubled or late. `SHARDWRIGHT_SEEDS=10000` runs more; a seed that fails is printed, and
//! `SHARDWRIGHT_SEED=n` runs it alone.
#![allow(clippy::unwrap_used, clippy::panic)]

mod driver;
mod luck;
mod service;
mod shards;
mod world;

use catalog::ReshardStep;
use catalog::reshard::{Goal, ReshardLimits};
use rebalance::machine::aims_at_switch;
use world::World;

/// Steps with faults, and those without in which everything must come to its end.
const STORM_STEPS: u32 = 1_500;
const CALM_STEPS: u32 = 3_000;

/// A rule of the protocol that is left out.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Bug {
    /// These steps may happen at any epoch.
    UnboundRelease,
    UnboundSwitch,
    UnboundEnd,
    /// A last step without an answer has not happened.
    TakesSilenceForNo,
    /// These stages do nothing.
    NoDrain,
    NoFence,
    NoCatchUp,
    /// Who puts copies back leaves the connection of the attempt alone.
    EndsNoConnection,
}

/// Gives how often the tables have switched.
fn run(seed: u64, bug: Option<Bug>) -> Result<usize, String> {
    let mut world = World::new(seed, bug);
    for _ in 0..STORM_STEPS {
        world.disturb()?;
        world.step()?;
    }
    world.calm_down();
    world.order(ReshardStep::Limit(ReshardLimits::default()))?;
    let is_at_goal = |w: &World| {
        let job = w.service.job();
        job.is_none_or(|job| !job.phase.is_held() && !aims_at_switch(&job))
    };
    until(&mut world, is_at_goal, "it does not reach its goal")?;
    world.order(ReshardStep::Aim(Goal::Ended))?;
    until(&mut world, |w| w.service.job().is_none(), "it does not end")?;
    world.check_end()?;
    Ok(world.service.switches)
}

fn until(world: &mut World, is_there: impl Fn(&World) -> bool, or: &str) -> Result<(), String> {
    for _ in 0..CALM_STEPS {
        if is_there(world) {
            return Ok(());
        }
        world.step()?;
    }
    Err(format!("{or}: {:?}", world.service.job()))
}

fn number(name: &str) -> Option<u64> {
    std::env::var(name).ok()?.parse().ok()
}

#[test]
fn no_row_is_lost_and_every_job_ends_whatever_happens() {
    let seeds = match number("SHARDWRIGHT_SEED") {
        Some(one) => one..one + 1,
        None => 0..number("SHARDWRIGHT_SEEDS").unwrap_or(1000),
    };
    // Seeds in which the tables never switched, once, and more often.
    let mut ends = [0; 3];
    for seed in seeds.clone() {
        match run(seed, None) {
            Ok(switches) => ends[switches.min(2)] += 1,
            Err(what) => panic!("seed {seed}: {what}"),
        }
    }
    let all = seeds.count();
    assert!(ends.iter().all(|n| *n >= all / 20), "{ends:?}");
}

/// The simulation would notice: each rule of the protocol left out breaks it.
#[test]
fn it_finds_planted_faults() {
    use Bug::*;
    for bug in [
        UnboundRelease,
        UnboundSwitch,
        UnboundEnd,
        TakesSilenceForNo,
        NoDrain,
        NoFence,
        NoCatchUp,
        EndsNoConnection,
    ] {
        let found = (0..5000).find(|seed| run(*seed, Some(bug)).is_err());
        assert!(found.is_some(), "{bug:?}");
    }
}
