//! Connections with the proxy's own account, which are kept between cuts and read validations.

use super::error::CutError;
use catalog::{Catalog, ShardId};
use futures_util::future::try_join_all;
use shard::{ConnClass, ServerConn, ShardDirectory, ShardHandle};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Connections are closed after this time without use, as are those to a removed shard.
const IDLE_TIME: Duration = Duration::from_secs(300);

/// The connections that one cut uses, by shard.
pub(crate) type ShardConns = BTreeMap<ShardId, ServerConn>;

/// Returns the handle of a shard's primary, unless that is down or being replaced.
pub fn primary(
    shards: &ShardDirectory,
    catalog: &Catalog,
    id: ShardId,
) -> Result<ShardHandle, CutError> {
    let name = catalog.shard_name(id);
    let all = shards.all();
    let handle = all.get(name).zip(catalog.shards.get(&id));
    match handle.filter(|(handle, shard)| handle.is_current(shard) && !handle.health.is_down()) {
        Some((handle, _)) => Ok(handle.clone()),
        None => Err(CutError::Shard(format!("shard {name} is unavailable"))),
    }
}

/// The idle connections of one thread: per shard, at most as many as cuts have used at once.
pub(crate) struct IdleConns {
    shards: Arc<ShardDirectory>,
    idle: RefCell<Vec<(ShardId, ServerConn, Instant)>>,
}

impl IdleConns {
    pub(super) fn new(shards: Arc<ShardDirectory>) -> Self {
        let idle = RefCell::default();
        Self { shards, idle }
    }

    /// Returns an idle connection to the shard's primary, or opens one.
    pub(crate) async fn take(
        &self,
        catalog: &Catalog,
        shard: ShardId,
    ) -> Result<ServerConn, CutError> {
        let handle = primary(&self.shards, catalog, shard)?;
        if let Some(conn) = self.reuse(shard) {
            return Ok(conn);
        }
        Ok(ServerConn::connect(&handle.login, ConnClass::default(), Rc::default(), 1).await?)
    }

    fn reuse(&self, shard: ShardId) -> Option<ServerConn> {
        let mut idle = self.idle.borrow_mut();
        idle.retain(|(of, conn, _)| *of != shard || !conn.is_stale());
        let at = idle.iter().rposition(|(of, ..)| *of == shard)?;
        Some(idle.remove(at).1)
    }

    /// Like [`Self::take`], for several shards in parallel.
    pub(super) async fn take_all(
        &self,
        catalog: &Catalog,
        shards: &[ShardId],
    ) -> Result<ShardConns, CutError> {
        let conns = try_join_all(shards.iter().map(|shard| self.take(catalog, *shard))).await?;
        Ok(shards.iter().copied().zip(conns).collect())
    }

    /// Keeps the connections that have no pending response.
    pub(crate) fn put_all(&self, conns: ShardConns) {
        let clean = conns.into_iter().filter(|(_, conn)| !conn.dirty);
        let now = Instant::now();
        self.idle
            .borrow_mut()
            .extend(clean.map(|(shard, conn)| (shard, conn, now)));
    }

    /// Closes the connections that have been idle for too long.
    pub(super) fn close_idle(&self) {
        self.idle
            .borrow_mut()
            .retain(|(.., since)| since.elapsed() < IDLE_TIME);
    }
}
