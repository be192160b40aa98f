//! Triggers of tables that move. Only the copy that serves has them: rows that are copied are as they are
//! to be.

use crate::Trouble;
use crate::conns::Servers;
use crate::names::MOVE_DATABASE;
use crate::table::{MovingTable, Route};
use catalog::definition::Trigger;
use catalog::{Catalog, ShardId, TableName};
use schema::trigger::{bring as bring_triggers, definer_of, names};
use shard::ServerConn;
use shard::account::{Definer, Manager};

/// Brings those of a table to the wanted ones.
pub(crate) async fn bring(
    conn: &mut ServerConn,
    name: &TableName,
    wanted: &[Trigger],
) -> Result<(), Trouble> {
    Ok(bring_triggers(conn, name, wanted, MOVE_DATABASE).await?)
}

/// Makes them on an empty copy and drops them again: what keeps them from being made is known before anybody
/// waits for a switch.
pub(crate) async fn try_on(conn: &mut ServerConn, table: &MovingTable) -> Result<(), Trouble> {
    if table.triggers.is_empty() {
        return Ok(());
    }
    let made = bring(conn, &table.next, &table.triggers).await;
    bring(conn, &table.next, &[]).await?;
    made.map_err(|e| Trouble::new(format!("the triggers of {} cannot move: {e}", table.name)))
}

/// Takes those of a serving copy that is to go, if the catalog knows all of them: others would be lost.
pub(crate) async fn take_known(conn: &mut ServerConn, table: &MovingTable) -> Result<(), Trouble> {
    let there = names(conn, &table.name).await?;
    let unknown = there
        .iter()
        .find(|n| !table.triggers.iter().any(|t| t.name == **n));
    if let Some(unknown) = unknown {
        return Err(Trouble::new(format!(
            "{} has the trigger {unknown} on {}, which the catalog does not know: shardctl table refresh",
            table.name, conn.shard
        )));
    }
    match there.is_empty() {
        true => Ok(()),
        false => bring(conn, &table.name, &[]).await,
    }
}

/// Gives a table its triggers again after an attempt that was given up. One that the server does not take any
/// more must not keep the table from its clients: the log and `shardctl inspect` name it.
pub(crate) async fn give_back(
    conn: &mut ServerConn,
    name: &TableName,
    triggers: &[Trigger],
) -> Result<(), Trouble> {
    match bring(conn, name, triggers).await {
        Err(e) if e.is_refusal() && !e.is_for_lock() => {
            let shard = &conn.shard;
            tracing::error!(table = %name, %shard, error = %e, "it has lost triggers: make them again");
            Ok(())
        }
        done => done,
    }
}

/// Takes them from a table that has some: with them it cannot go to another database.
pub(crate) async fn take(conn: &mut ServerConn, table: &MovingTable) -> Result<(), Trouble> {
    match table.triggers.is_empty() {
        true => Ok(()),
        false => bring(conn, &table.name, &[]).await,
    }
}

/// Why a trigger of a table cannot be made where the table goes.
pub(crate) fn obstacle(name: &TableName, triggers: &[Trigger]) -> Option<String> {
    let stays = triggers.iter().find(|t| !t.sees_row_alone())?;
    Some(format!(
        "{name} has the trigger {}, which does more than compute columns of its row or refuse it: such \
         triggers do not move with their tables; drop it first",
        stays.name
    ))
}

/// Why a table must stay where the triggers of others find its rows.
pub(crate) fn used_by(catalog: &Catalog, name: &TableName) -> Option<String> {
    let (table, trigger) = catalog.triggers_using(name).next()?;
    Some(format!(
        "the trigger {} of {table} uses {name} inside one server: drop it first",
        trigger.name
    ))
}

/// Those who defined triggers have an account where the tables go.
pub(crate) async fn let_define(
    servers: &Servers,
    catalog: &Catalog,
    route: &Route,
) -> Result<(), Trouble> {
    for table in &route.tables {
        let of_row = table.triggers.iter().filter_map(|t| t.of_row.as_ref());
        let definers: Vec<_> = of_row.filter_map(definer_of).collect();
        for shard in table.targets.iter().filter(|_| !definers.is_empty()) {
            let_define_on(servers, catalog, *shard, &definers).await?;
        }
    }
    Ok(())
}

async fn let_define_on(
    servers: &Servers,
    catalog: &Catalog,
    shard: ShardId,
    definers: &[Definer],
) -> Result<(), Trouble> {
    let mut m = Manager::connect(&servers.login(shard)?).await?;
    let there = m.definers().await?;
    // One that is gone stays gone: what it defined gives 1449, as on one server.
    let is_gone = |d: &Definer| !d.of_file && !catalog.users.contains_key(&d.user);
    let missing = definers
        .iter()
        .filter(|d| !there.contains(d) && !is_gone(d));
    for definer in missing {
        if !m.lock_definers().await? {
            return Err(Trouble::new("accounts of definers are being changed"));
        }
        let rights = definer.rights(catalog, catalog.databases.keys());
        m.put_definer(definer, &rights).await?;
    }
    Ok(())
}
