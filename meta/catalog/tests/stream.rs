//! The change stream's barriers commit together with the changes that they mark.

use catalog::stream::{
    BarrierId, BarrierOutcome, NewStream, StreamBarrier, StreamCommand, StreamLayout,
    StreamRetention,
};
use catalog::{Catalog, Command, JobId, Rejected, ReshardStep, ShardId, State};

type TestResult<T = ()> = Result<T, Box<dyn std::error::Error>>;

const NEW_SHARD: ShardId = ShardId(2);

fn put_shard(port: u16) -> Command {
    let name = format!("s{port}");
    let host = "h".to_string();
    Command::PutShard { name, host, port }
}

fn step(catalog: &Catalog, step: ReshardStep) -> Command {
    let job = JobId(catalog.last_id);
    Command::Reshard {
        job,
        driver: 0,
        step,
    }
}

/// Returns a catalog with a running stream, just before a second shard joins.
fn joining() -> TestResult<Catalog> {
    let enable = StreamCommand::Enable(NewStream {
        uuid: "u".to_string(),
        server_id: 1,
        domain: 1,
        storage: ShardId(1),
        retention: StreamRetention { age_s: 1, bytes: 1 },
    });
    let catalog = Catalog::default()
        .apply(&put_shard(1))?
        .apply(&Command::Stream(enable))?
        .apply(&Command::Stream(StreamCommand::Run))?
        .apply(&put_shard(2))?;
    Ok(catalog.apply(&step(&catalog, ReshardStep::StartBuffering))?)
}

fn barrier(catalog: &Catalog, random: u64) -> StreamBarrier {
    StreamBarrier {
        id: BarrierId {
            epoch: catalog.epoch,
            random,
        },
        shards: catalog.shards.keys().copied().collect(),
        statements: Vec::new(),
        start_gtids: Default::default(),
        change: Default::default(),
    }
}

fn cutover(catalog: &Catalog) -> Command {
    let mut barrier = barrier(catalog, 0);
    barrier.start_gtids.insert(NEW_SHARD, "0-2-7".to_string());
    step(catalog, ReshardStep::Cutover { at_ms: 1 }).with_barrier(Some(barrier))
}

#[test]
fn a_cutover_needs_a_barrier_which_gets_its_layout_change() -> TestResult {
    let before = joining()?;
    let unmarked = step(&before, ReshardStep::Cutover { at_ms: 1 });
    assert_eq!(before.apply(&unmarked), Err(Rejected::StaleBarrier));
    let after = before.apply(&cutover(&before))?;
    let stored: Catalog = serde_json::from_str(&serde_json::to_string(&after)?)?;
    let mut layout = StreamLayout::of(&before);
    layout.apply(&stored.stream.ok_or("no stream")?.barriers[0].change);
    assert_eq!(layout, StreamLayout::of(&after));
    assert!(layout.shards.contains(&NEW_SHARD));
    Ok(())
}

#[test]
fn the_first_of_commit_and_abort_wins() -> TestResult {
    let catalog = joining()?;
    let id = barrier(&catalog, 0).id;
    let abort = Command::Stream(StreamCommand::AbortBarrier(id));
    let aborted = catalog.apply(&abort)?;
    assert_eq!(
        aborted.apply(&cutover(&catalog)),
        Err(Rejected::StaleBarrier)
    );
    aborted.apply(&cutover(&aborted))?;
    let committed = catalog.apply(&cutover(&catalog))?.apply(&abort)?;
    let stream = committed.stream.ok_or("no stream")?;
    assert!(matches!(stream.outcome(id), BarrierOutcome::Committed(_)));
    Ok(())
}

#[test]
fn no_barrier_overlaps_a_change_of_the_shards() -> TestResult {
    let catalog = joining()?;
    let join = cutover(&catalog);
    let other = Command::JobSteps(Vec::new()).with_barrier(Some(barrier(&catalog, 1)));
    assert_eq!(
        catalog.apply(&join)?.apply(&other),
        Err(Rejected::StaleBarrier)
    );
    assert_eq!(
        catalog.apply(&other)?.apply(&join),
        Err(Rejected::StaleBarrier)
    );
    Ok(())
}

#[test]
fn a_restored_cluster_has_no_stream() -> TestResult {
    let state = State {
        catalog: joining()?,
        ..State::default()
    };
    assert_eq!(state.without_proxies(0).catalog.stream, None);
    Ok(())
}
