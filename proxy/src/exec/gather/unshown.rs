//! Definitions in which a `?` may stand for another letter. A shard is asked on a connection beside the
//! session's, because that takes a temporary table, which the session's transaction must not make.

use crate::worker::Worker;
use crate::worker::exact_definitions::ShownDefinition;
use catalog::{Job, ShardId, TableName};
use errors::AvailabilityError;
use schema::exact;
use schema::shown::without_next_id;
use shard::{ConnClass, ServerConn, ShardError};
use std::rc::Rc;
use std::time::{Duration, Instant};

/// How long that connection waits for a table, which the session itself may have locked.
const LOCK_WAIT_S: u32 = 2;
/// How long a statement waits while others have all such connections to the shard.
const TURN_WAIT: Duration = Duration::from_secs(10);

/// A CREATE statement with such signs.
#[derive(Clone, Copy)]
pub(super) enum Unshown<'t> {
    /// That of a permanent table.
    Table(&'t str),
    /// That of the stand-in of a view.
    View(&'t str),
}

/// The statement with the letters themselves. The next id of a table may be an earlier one.
pub(super) async fn exactly(
    worker: &Worker,
    (shard, name): (ShardId, &TableName),
    create: Unshown<'_>,
) -> Result<String, ShardError> {
    let text = match create {
        Unshown::Table(create) => without_next_id(create),
        Unshown::View(create) => create.to_string(),
    };
    let shown = ShownDefinition {
        shard,
        name: name.clone(),
        text,
    };
    let known = &worker.exact_definitions;
    // A job changes definitions within one epoch; a view has its columns from any table.
    let at_rest = || {
        let catalog = worker.catalog();
        let changes = |job: &Job| matches!(create, Unshown::View(_)) || job.works_on(name);
        (!catalog.jobs.values().any(changes)).then(|| (catalog.epoch, Instant::now()))
    };
    if let Some(exact) = at_rest().and_then(|now| known.get(&shown, now)) {
        return Ok(exact);
    }
    let turns = known.turns(shard);
    let Ok(Ok(_turn)) = tokio::time::timeout(TURN_WAIT, turns.acquire()).await else {
        let shard = worker.catalog().shard_name(shard).to_string();
        let why = "other statements wait for its definitions; try again".to_string();
        return Err(AvailabilityError::Unreachable { shard, why }.into());
    };
    let asked = at_rest();
    // Who had the turn before may have asked the same.
    if let Some(exact) = asked.and_then(|now| known.get(&shown, now)) {
        return Ok(exact);
    }
    let mut conn = connect(worker, shard).await?;
    let exact = match create {
        Unshown::Table(_) => exact::definition(&mut conn, name).await?,
        Unshown::View(create) => exact::with_values(&mut conn, name, create).await?,
    };
    if let Some(asked) = asked {
        known.keep(shown, asked, &exact);
    }
    Ok(exact)
}

async fn connect(worker: &Worker, shard: ShardId) -> Result<ServerConn, ShardError> {
    let (pool, shards) = (worker.pool(shard)?, worker.shared.shards());
    let handle = shards.get(worker.catalog().shard_name(shard));
    let login = handle.map_or(&pool.login, |h| h.strongest());
    let mut conn = ServerConn::connect(login, ConnClass::default(), Rc::default(), 1).await?;
    exact::set_up(&mut conn, LOCK_WAIT_S).await?;
    Ok(conn)
}
