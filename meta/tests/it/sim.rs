//! Simulates whole services in one process under seeded faults: lost, delayed, duplicated and reordered
//! messages, partitions, slow nodes, power loss and restarts. The clock skips ahead when all tasks are idle.
//! Each file in `invariants` checks one invariant.
//!
//! To run more seeds: `SHARDWRIGHT_SIM_SEEDS=500 cargo test -p shardwright-meta --test it sim`. openraft
//! randomizes elections itself, so a seed reproduces the faults but not the exact run.

mod disk;
mod history;
mod invariants;
mod net;
mod world;

use world::World;

/// Number of seeds in a soak run.
const SEEDS: u64 = 12;

fn run(seed: u64) {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .start_paused(true)
        .build()
        .unwrap();
    runtime.block_on(async {
        let nodes = if seed.is_multiple_of(3) { 5 } else { 3 };
        let mut world = World::start(seed, nodes).await;
        for _ in 0..120 {
            world.step().await;
            invariants::check(&world.history(), seed);
        }
        world.heal().await;
        invariants::check(&world.history(), seed);
        world.assert_converged(seed).await;
        world.stop().await;
    });
}

#[test]
fn invariants_hold_under_random_faults() {
    let seeds = std::env::var("SHARDWRIGHT_SIM_SEEDS");
    let is_soak = std::env::var_os("SHARDWRIGHT_SOAK").is_some();
    let seeds = seeds.map_or(if is_soak { SEEDS } else { 4 }, |n| n.parse().unwrap());
    (1..=seeds).for_each(run);
}
