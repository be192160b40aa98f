//! Renames the tables that have an insert fence ([`schema::insert_fence`]), because their shard owns none of
//! their rows.
//!
//! A table with a trigger cannot be renamed into another database, and a table under its own name must never
//! lack its fence. So it gets and loses the fence under a *transit name* in its own database.

use crate::ReshardError;
use crate::model::moving_table::MovingTable;
use crate::model::table_names::MOVE_DATABASE;
use crate::server::connections::Servers;
use catalog::{Placement, ShardId, TableName};
use schema::insert_fence;
use shard::ServerConn;

/// The way of a fenced table between its own name and the shadow database.
pub(crate) struct FencedRename<'t> {
    /// The name in the shadow database.
    hidden: &'t TableName,
    /// The name in the table's own database.
    pub transit: TableName,
}

impl<'t> FencedRename<'t> {
    /// Describes the rename of a shard's serving table; `None` if it needs no fence.
    pub(crate) fn of_serving(table: &'t MovingTable, shard: ShardId) -> Option<Self> {
        let is_fenced = table.holders.contains(&shard) && excludes(&table.from, shard);
        is_fenced.then(|| Self::new(table, &table.away))
    }

    /// Describes the rename of a shard's shadow table; `None` if it needs no fence.
    pub(crate) fn of_shadow(table: &'t MovingTable, shard: ShardId) -> Option<Self> {
        let is_fenced = table.targets.contains(&shard) && excludes(&table.to, shard);
        is_fenced.then(|| Self::new(table, &table.shadow))
    }

    fn new(table: &MovingTable, hidden: &'t TableName) -> Self {
        // The binlog reader recognizes the job's own statements by the database name.
        let transit = format!("{MOVE_DATABASE}_{}", hidden.table);
        Self {
            hidden,
            transit: TableName::new(&table.name.database, transit),
        }
    }

    /// Takes the table from the shadow database to its transit name, and fences it. A server that refuses the
    /// trigger does not prevent the cutover.
    pub(crate) async fn bring_in(
        &self,
        servers: &Servers,
        conn: &mut ServerConn,
    ) -> Result<(), ReshardError> {
        rename(conn, self.hidden, &self.transit).await?;
        // The fence could not tell a proxy from a direct client.
        if !servers.has_proxy_accounts(&conn.shard) {
            return Ok(());
        }
        let created = insert_fence::create(conn, &self.transit, &self.hidden.table).await;
        match created.map_err(ReshardError::from) {
            Err(error) if error.is_refusal() && !error.is_lock_conflict() => {
                tracing::warn!(shard = %conn.shard, %error, "an empty table accepts direct inserts");
                Ok(())
            }
            done => done,
        }
    }

    /// Takes the table from its transit name to the shadow database.
    pub(crate) async fn put_away(&self, conn: &mut ServerConn) -> Result<(), ReshardError> {
        insert_fence::drop_from(conn, &self.transit).await?;
        rename(conn, &self.transit, self.hidden).await
    }
}

/// True for a sharded placement that puts no row on the shard.
fn excludes(placement: &Placement, shard: ShardId) -> bool {
    matches!(placement, Placement::Sharded(sharding) if !sharding.shards().contains(&shard))
}

async fn rename(
    conn: &mut ServerConn,
    from: &TableName,
    to: &TableName,
) -> Result<(), ReshardError> {
    conn.run(&format!(
        "RENAME TABLE {} TO {}",
        from.quoted(),
        to.quoted()
    ))
    .await?;
    Ok(())
}
