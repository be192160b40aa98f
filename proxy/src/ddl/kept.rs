//! Before a table changes: no shard keeps images of its rows any more (mode `compensating`).

use super::Change;
use crate::session::Stop;
use catalog::{ShardId, ShardProgress, TableName};
use errors::DdlError;
use shard::{ConnClass, ServerConn, ShardError};
use std::rc::Rc;
use std::time::{Duration, Instant};
use txn::undo::driver::settle;
use txn::undo::setup::{Kept, has_undo_tables, keep_no_images};

/// Between two attempts.
const TRY_AGAIN: Duration = Duration::from_millis(50);

impl Change<'_> {
    /// Ends the keeping of images of these tables, or of all of a database, on shards that the change is
    /// for. The next transaction that needs them begins it again, for the new definition.
    pub(super) async fn keep_no_images(
        &self,
        objects: &[TableName],
        shards: &[(ShardId, ShardProgress)],
    ) -> Result<(), Stop> {
        let catalog = self.worker.catalog();
        let concerned = |t: &&TableName| objects.iter().any(|o| o.covers(t));
        let tables: Vec<&TableName> = catalog.tables.keys().filter(concerned).collect();
        if tables.is_empty() {
            return Ok(());
        }
        for (shard, _) in shards {
            let name = catalog.shard_name(*shard);
            let Some((table, why)) = self.end_on(name, &tables).await? else {
                continue;
            };
            if self.is_under_locks() {
                // The session's own locks are in the way, however often it tries.
                return Err(DdlError::UnderLocks.into());
            }
            let (table, shard) = (table.to_string(), name.to_string());
            return Err(DdlError::ImagesNeeded { table, shard, why }.into());
        }
        Ok(())
    }

    async fn end_on<'t>(
        &self,
        shard: &str,
        tables: &[&'t TableName],
    ) -> Result<Option<(&'t TableName, String)>, ShardError> {
        let shards = self.worker.shared.shards();
        let Some(handle) = shards.get(shard) else {
            return Ok(None);
        };
        let class = ConnClass::default();
        let mut conn = ServerConn::connect(handle.strongest(), class, Rc::default(), 1).await?;
        if !has_undo_tables(&mut conn).await? {
            return Ok(None);
        }
        settle(&mut conn).await?;
        let until = Instant::now() + self.patience();
        for table in tables {
            loop {
                let why = match keep_no_images(&mut conn, table).await? {
                    Kept::Busy(why) => why,
                    Kept::Refused(why) => return Ok(Some((table, why))),
                    _ => break,
                };
                if Instant::now() > until {
                    return Ok(Some((table, why)));
                }
                tokio::time::sleep(TRY_AGAIN).await;
            }
        }
        Ok(None)
    }
}
