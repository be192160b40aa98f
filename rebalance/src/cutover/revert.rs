//! Reverts an aborted cutover on the shards: table names, foreign keys and triggers, or moved rows.

use crate::ReshardError;
use crate::cutover::fenced_rename::FencedRename;
use crate::cutover::operations::{has_foreign_keys, row_move_cutover};
use crate::ddl::views::{refresh_views, set_definitions};
use crate::ddl::{foreign_keys, triggers};
use crate::model::copy_plan::CopyPlan;
use crate::model::moving_table::MovingTable;
use crate::server::connections::{Role, Servers};
use crate::state_machine::{CutoverName, CutoverRole, ExistingNames, revert_renames};
use crate::stored_objects::events;
use bulk::commit_probe;
use catalog::reshard::ReshardMethod;
use catalog::{ShardId, TableName};
use futures_util::future::join_all;
use schema::size::table_size;
use shard::ServerConn;

/// Restores the tables that match the catalog, after an attempt that this or an earlier driver aborted.
pub(crate) async fn revert_cutover(servers: &Servers, plan: &CopyPlan) -> Result<(), ReshardError> {
    let shards = plan.affected_shards();
    let each = shards.iter().map(async |shard| match plan.method {
        ReshardMethod::TableSwap => revert_on(servers, plan, *shard).await,
        ReshardMethod::RowMove => row_move_cutover::revert_on(servers, plan, *shard).await,
    });
    join_all(each)
        .await
        .into_iter()
        .collect::<Result<(), _>>()?;
    if let Some(moves) = &plan.objects {
        events::resume(servers, moves, plan.serving_side()).await?;
    }
    refresh_views_of_altered(servers, plan).await
}

/// Gives the views of a rebuilt table the column types of the table that now has its name on the shards.
pub(crate) async fn refresh_views_of_altered(
    servers: &Servers,
    plan: &CopyPlan,
) -> Result<(), ReshardError> {
    let altered = plan.tables.iter().filter(|t| t.conversion.is_some());
    let names = Vec::from_iter(altered.map(|t| t.name.clone()));
    refresh_views(&servers.meta, &servers.shards, &names, set_definitions).await
}

/// True for an external server that only receives tables, which it does after the attempt.
fn is_untouched(servers: &Servers, plan: &CopyPlan, shard: ShardId) -> bool {
    servers.is_external(shard)
        && plan
            .tables
            .iter()
            .all(|table| !table.holders.contains(&shard))
        && plan.staying.iter().all(|child| child.shard != shard)
}

async fn revert_on(servers: &Servers, plan: &CopyPlan, shard: ShardId) -> Result<(), ReshardError> {
    // Statements stay buffered until the revert succeeds, so it must not depend on such a server.
    if is_untouched(servers, plan, shard) {
        return Ok(());
    }
    let mut conn = servers.open(shard, Role::Cutover).await?;
    if has_foreign_keys(plan) {
        conn.run(foreign_keys::SETTINGS).await?;
    }
    for child in plan.staying.iter().filter(|child| child.shard == shard) {
        foreign_keys::drop_regained(&mut conn, child).await?;
    }
    end_transits(&mut conn, plan, shard).await?;
    let mut renames = Vec::new();
    let mut back = Vec::new();
    for table in &plan.tables {
        let there = ExistingNames {
            own: exists(&mut conn, &table.name).await?,
            away: exists(&mut conn, &table.away).await?,
            shadow: exists(&mut conn, &table.shadow).await?,
        };
        if there.shadow {
            foreign_keys::drop_all(&mut conn, table, &table.shadow).await?;
        }
        let gives = !table.keeps_source && table.holders.contains(&shard);
        let gets = table.targets.contains(&shard);
        let mut pairs = revert_renames(there, CutoverRole { gives, gets });
        if there.own && !pairs.is_empty() {
            triggers::drop_all(&mut conn, table).await?;
            foreign_keys::drop_all(&mut conn, table, &table.name).await?;
        }
        if let [(CutoverName::Own, CutoverName::Shadow), rest @ ..] = pairs
            && table.has_own_databases()
        {
            // Its CHECK names must have left the database before the old table gets its transit name there.
            schema::insert_fence::drop_from(&mut conn, &table.name).await?;
            let rename = format!(
                "RENAME TABLE {} TO {}",
                table.name.quoted(),
                table.shadow_sql()
            );
            conn.run(&rename).await?;
            pairs = rest;
        }
        let named = |name: &CutoverName| match name {
            CutoverName::Own => table.name.quoted(),
            CutoverName::Away => FencedRename::of_serving(table, shard)
                .map_or(table.away.quoted(), |f| f.transit.quoted()),
            CutoverName::Shadow => FencedRename::of_shadow(table, shard)
                .map_or(table.shadow_sql(), |f| f.transit.quoted()),
        };
        back.extend(
            pairs
                .contains(&(CutoverName::Away, CutoverName::Own))
                .then_some(table),
        );
        renames.extend(
            pairs
                .iter()
                .map(|(a, b)| format!("{} TO {}", named(a), named(b))),
        );
    }
    let copies: Vec<_> = back.iter().map(|t| (&t.name, &t.away)).collect();
    for table in &back {
        foreign_keys::add_before_rename(&mut conn, &table.away, &table.foreign_keys, &copies)
            .await?;
    }
    for fenced in back
        .iter()
        .filter_map(|t| FencedRename::of_serving(t, shard))
    {
        fenced.bring_in(servers, &mut conn).await?;
    }
    if !renames.is_empty() {
        // A single statement, so that direct writers find either all of the tables or none.
        conn.run(&format!("RENAME TABLE {}", renames.join(", ")))
            .await?;
        end_transits(&mut conn, plan, shard).await?;
    }
    // All tables have their names again.
    let serves = |t: &&MovingTable| !t.keeps_source && t.holders.contains(&shard);
    for table in plan.tables.iter().filter(serves) {
        if !table.foreign_keys.is_empty() {
            foreign_keys::restore(&mut conn, &table.name, &table.foreign_keys).await?;
        }
        if !table.triggers.is_empty() {
            triggers::restore(&mut conn, &table.name, &table.triggers).await?;
        }
    }
    for child in plan.staying.iter().filter(|child| child.shard == shard) {
        foreign_keys::restore(&mut conn, &child.name, &child.serving).await?;
    }
    if !servers.replicas(shard).is_empty() {
        // An interrupted revert may have left names that no replica has yet; a failover would undo them.
        commit_probe(&mut conn).await?;
    }
    Ok(())
}

/// Returns the tables that have a transit name to the shadow database.
async fn end_transits(
    conn: &mut ServerConn,
    plan: &CopyPlan,
    shard: ShardId,
) -> Result<(), ReshardError> {
    for table in &plan.tables {
        let both = [
            FencedRename::of_serving(table, shard),
            FencedRename::of_shadow(table, shard),
        ];
        for fenced in both.into_iter().flatten() {
            if exists(conn, &fenced.transit).await? {
                fenced.put_away(conn).await?;
            }
        }
    }
    Ok(())
}

async fn exists(conn: &mut ServerConn, table: &TableName) -> Result<bool, ReshardError> {
    Ok(table_size(conn, table).await?.is_some())
}
