//! Moves triggers at cutover. Only the serving table has them, because copied rows already have their final
//! values.

use crate::ReshardError;
use crate::model::copy_plan::CopyPlan;
use crate::model::moving_table::MovingTable;
use crate::model::table_names::MOVE_DATABASE;
use crate::server::connections::Servers;
use catalog::definition::Trigger;
use catalog::{Catalog, ShardId, TableName};
use schema::side_effects::check_trigger;
use schema::trigger::{definer_of, names, sync_triggers};
use shard::ServerConn;
use shard::account::{Definer, ManagementConn};

/// Drops and creates triggers until the table has exactly `wanted`.
pub(crate) async fn sync(
    conn: &mut ServerConn,
    name: &TableName,
    wanted: &[Trigger],
) -> Result<(), ReshardError> {
    Ok(sync_triggers(conn, name, wanted, MOVE_DATABASE).await?)
}

/// Creates the triggers on the empty shadow table and drops them again, so that errors surface before any
/// statement is buffered.
pub(crate) async fn validate(
    conn: &mut ServerConn,
    table: &MovingTable,
) -> Result<(), ReshardError> {
    if table.triggers.is_empty() {
        return Ok(());
    }
    let made = sync(conn, &table.shadow, &table.triggers).await;
    sync(conn, &table.shadow, &[]).await?;
    made.map_err(|e| {
        ReshardError::new(format!(
            "the triggers of {} cannot be moved: {e}",
            table.name
        ))
    })
}

/// Drops the triggers of a serving table before it is renamed away. Fails if one is not in the catalog,
/// because it would be lost.
pub(crate) async fn drop_known(
    conn: &mut ServerConn,
    table: &MovingTable,
) -> Result<(), ReshardError> {
    let mut there = names(conn, &table.name).await?;
    // These are dropped after the rename, because direct clients write until then.
    there.retain(|name| {
        table
            .carried_triggers
            .serving
            .iter()
            .all(|t| t.name.table != *name)
    });
    let unknown = there
        .iter()
        .find(|n| !table.triggers.iter().any(|t| t.name == **n));
    if let Some(unknown) = unknown {
        return Err(ReshardError::new(format!(
            "{} has the trigger {unknown} on {}, which is not in the catalog: run shardctl table refresh",
            table.name, conn.shard
        )));
    }
    if there.is_empty() {
        Ok(())
    } else {
        sync(conn, &table.name, &[]).await
    }
}

/// Restores a table's triggers after an aborted attempt. A trigger that the server now refuses must not make
/// the table unavailable: it is logged, and `shardctl inspect` reports it.
pub(crate) async fn restore(
    conn: &mut ServerConn,
    name: &TableName,
    triggers: &[Trigger],
) -> Result<(), ReshardError> {
    match sync(conn, name, triggers).await {
        Err(e) if e.is_refusal() && !e.is_lock_conflict() => {
            let shard = &conn.shard;
            tracing::error!(table = %name, %shard, error = %e, "lost triggers: create them again");
            Ok(())
        }
        done => done,
    }
}

/// Drops a table's triggers, if it has any: a table with triggers cannot be renamed into another database.
pub(crate) async fn drop_all(
    conn: &mut ServerConn,
    table: &MovingTable,
) -> Result<(), ReshardError> {
    if table.triggers.is_empty() {
        Ok(())
    } else {
        sync(conn, &table.name, &[]).await
    }
}

/// Describes the triggers that cannot be recreated at the table's destination.
pub(crate) fn obstacles(name: &TableName, triggers: &[Trigger]) -> Vec<String> {
    let describe = |stays: &Trigger| {
        format!(
            "{name} has the trigger {}, which does more than compute or validate columns of its row and \
             cannot move with the table: drop it first",
            stays.name
        )
    };
    triggers
        .iter()
        .filter(|t| !t.is_row_local())
        .map(describe)
        .collect()
}

/// Describes a trigger of another table that needs this table to stay on its server.
pub(crate) fn used_by(catalog: &Catalog, name: &TableName) -> Option<String> {
    let (table, trigger) = catalog.triggers_using(name).next()?;
    Some(format!(
        "the trigger {} of {table} uses {name} on the same server: drop it first",
        trigger.name
    ))
}

/// Describes a trigger of another table that would no longer find the rows of this one on its shard. `later`
/// is the catalog after the cutover.
pub(crate) fn parted_from(later: &Catalog, name: &TableName) -> Option<String> {
    later.triggers_using(name).find_map(|(owner, trigger)| {
        let table = later.tables.get(owner)?;
        let why =
            check_trigger(later, owner, &table.placement, &table.definition, trigger).err()?;
        Some(format!("{owner}: {why}"))
    })
}

/// Creates the accounts of the triggers' definers on the target shards.
pub(crate) async fn create_definers(
    servers: &Servers,
    catalog: &Catalog,
    plan: &CopyPlan,
) -> Result<(), ReshardError> {
    for table in &plan.tables {
        let analysis = table.triggers.iter().filter_map(|t| t.analysis.as_ref());
        let definers: Vec<_> = analysis.filter_map(definer_of).collect();
        for shard in table.targets.iter().filter(|_| !definers.is_empty()) {
            create_definers_on(servers, catalog, *shard, &definers).await?;
        }
    }
    Ok(())
}

async fn create_definers_on(
    servers: &Servers,
    catalog: &Catalog,
    shard: ShardId,
    definers: &[Definer],
) -> Result<(), ReshardError> {
    let mut m = ManagementConn::connect(&servers.login(shard)?).await?;
    let there = m.definers().await?;
    // A dropped user is not recreated: its triggers fail with error 1449, as on a single server.
    let is_gone = |d: &Definer| !d.from_config && !catalog.users.contains_key(&d.user);
    let missing = definers
        .iter()
        .filter(|d| !there.contains(d) && !is_gone(d));
    for definer in missing {
        if !m.lock_definers().await? {
            return Err(ReshardError::new("definer accounts are being changed"));
        }
        let privileges = definer.privileges(catalog, catalog.databases.keys());
        m.put_definer(definer, &privileges).await?;
    }
    Ok(())
}
