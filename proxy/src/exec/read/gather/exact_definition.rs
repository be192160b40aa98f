//! Reads exact definitions where SHOW CREATE TABLE may have replaced characters with `?`. This needs a
//! temporary table, which the session's transaction must not create, so it uses a separate connection.

use crate::worker::Worker;
use crate::worker::definition_cache::{CacheTime, DefinitionKey};
use catalog::{Job, ShardId, TableName};
use errors::AvailabilityError;
use schema::exact_definition;
use schema::show_create::without_auto_increment_counter;
use shard::{ConnClass, ServerConn, ShardError};
use std::rc::Rc;
use std::time::Duration;

/// Lock wait timeout of the separate connection. The session itself may have locked the table.
const LOCK_WAIT_S: u32 = 2;
/// How long a statement waits while all such connections to the shard are in use.
const PERMIT_WAIT: Duration = Duration::from_secs(10);

/// A CREATE statement in which `?` may replace other characters.
#[derive(Clone, Copy)]
pub(super) enum InexactDdl<'t> {
    /// The definition of a permanent table.
    Table(&'t str),
    /// The definition of a view's temporary table.
    View(&'t str),
    /// A view's query from the catalog. The exact form is its CREATE VIEW statement.
    ViewQuery(&'t str),
}

/// Returns the CREATE statement with the original characters. Its AUTO_INCREMENT value may be stale.
pub(super) async fn exact_ddl(
    worker: &Worker,
    shard: ShardId,
    name: &TableName,
    create: InexactDdl<'_>,
) -> Result<String, ShardError> {
    let text = match create {
        InexactDdl::Table(create) => without_auto_increment_counter(create),
        InexactDdl::View(create) | InexactDdl::ViewQuery(create) => create.to_string(),
    };
    let shown = DefinitionKey {
        shard,
        name: name.clone(),
        text,
    };
    let cache = &worker.exact_definitions.cache;
    // Bypass the cache during DDL: a job changes definitions within one epoch, and a view may depend on any
    // table.
    let stable_epoch = || {
        let catalog = worker.catalog();
        let changes = |job: &Job| matches!(create, InexactDdl::View(_)) || job.works_on(name);
        (!catalog.jobs.values().any(changes)).then(|| CacheTime::now(catalog.epoch))
    };
    if let Some(exact) = stable_epoch().and_then(|now| cache.get(&shown, now)) {
        return Ok(exact);
    }
    let permits = worker.exact_definitions.permits(shard);
    let Ok(Ok(_permit)) = tokio::time::timeout(PERMIT_WAIT, permits.acquire()).await else {
        let shard = worker.catalog().shard_name(shard).to_string();
        let why = "too many statements are waiting to read its table definitions; retry the \
            statement"
            .to_string();
        return Err(AvailabilityError::Unreachable { shard, why }.into());
    };
    let epoch = stable_epoch();
    // The previous holder of the permit may have cached the same definition.
    if let Some(exact) = epoch.and_then(|now| cache.get(&shown, now)) {
        return Ok(exact);
    }
    let mut conn = connect(worker, shard).await?;
    let exact = match create {
        InexactDdl::ViewQuery(_) => conn.table_definition(&name.quoted()).await?,
        InexactDdl::Table(_) => exact_definition::definition(&mut conn, name).await?,
        InexactDdl::View(create) => {
            exact_definition::with_exact_literals(&mut conn, name, create).await?
        }
    };
    if let Some(epoch) = epoch {
        cache.insert(shown, epoch, &exact);
    }
    Ok(exact)
}

async fn connect(worker: &Worker, shard: ShardId) -> Result<ServerConn, ShardError> {
    let pool = worker.pool(shard)?;
    let shards = worker.shared.shards();
    let handle = shards.get(worker.catalog().shard_name(shard));
    let login = handle.map_or(&pool.login, |h| h.privileged_login());
    let mut conn = ServerConn::connect(login, ConnClass::default(), Rc::default(), 1).await?;
    // Otherwise a frozen server would hold the permit and block requests to the shard's next primary.
    conn.watch(pool.health.clone());
    exact_definition::configure_connection(&mut conn, LOCK_WAIT_S).await?;
    Ok(conn)
}
