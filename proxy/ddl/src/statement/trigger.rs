//! CREATE TRIGGER and DROP TRIGGER. The table's undo logging depends on its triggers, so its job is the
//! trigger's.

use super::definer::definition_of;
use super::routine::{check_confined, run_on_one_shard};
use crate::context::DdlContext;
use crate::failure::DdlResult;
use crate::job::reservation::{Reservation, check_free};
use crate::plan::shard_statement::DdlAccount;
use crate::plan::stored_object::Definition;
use crate::step::catalog_refresh::refresh_definitions;
use crate::step::routines::{TriggerHost, reload_triggers};
use crate::text::DdlText;
use catalog::{Capability, Placement, ShardId, Table, TableName};
use errors::{DdlError, NameError};
use futures_util::future::try_join_all;
use router::analyze::trigger;
use router::plan::ddl::check::check_routine;
use router::plan::ddl::text::SchemaObject;
use router::plan::engine_limits::TableFeature;
use schema::{global_index, side_effects};
use sql::ddl::TriggerHead;
use sql::{NonAscii, ObjectName};
use std::collections::BTreeSet;
use std::sync::Arc;

pub(super) async fn run(cx: &DdlContext<'_>, name: &ObjectName, text: DdlText<'_>) -> DdlResult {
    let head = sql::ddl::trigger(text.cursor());
    // A trigger and its table are in the same database.
    let database = head.as_ref().and_then(|head| head.table.database.clone());
    let trigger = cx.full_name(&ObjectName {
        database: name.database.clone().or(database.clone()),
        name: name.name.clone(),
    })?;
    let catalog = cx.catalog();
    let has_it = |table: &&Arc<Table>| {
        let mut triggers = table.definition.triggers.iter();
        table.name.database == trigger.database && triggers.any(|t| t.name == trigger.table)
    };
    let existing = catalog.tables.values().find(has_it).cloned();
    match (head, existing) {
        (Some(head), existing) => {
            let table = TableName::new(
                database.unwrap_or(trigger.database.clone()),
                &head.table.name,
            );
            create(cx, &table, &head, existing.as_deref(), text).await
        }
        (None, existing) => drop(cx, &trigger, existing.as_deref(), text).await,
    }
}

fn is_distributed(table: &Table) -> bool {
    matches!(
        table.placement,
        Placement::Sharded(_) | Placement::Reference
    )
}

async fn create(
    cx: &DdlContext<'_>,
    name: &TableName,
    head: &TriggerHead,
    existing: Option<&Table>,
    text: DdlText<'_>,
) -> DdlResult {
    let catalog = cx.catalog();
    let table = cx.find(name);
    if let Some(table) = &table {
        TableFeature::Triggers.require(&catalog, &table.placement)?;
    }
    let mut objects = vec![name.clone()];
    let shards = match table.as_deref().filter(|table| is_distributed(table)) {
        Some(table) => {
            // These tables must not be resharded or altered during the job.
            objects.extend(validate(cx, table, head, text)?);
            catalog.check_no_shard_leaving()?;
            cx.shards_of(table)
        }
        None => vec![check_confined(cx, &head.name, &name.database, text)?],
    };
    // Trigger names are unique within a database, and the tables may be on different shards.
    if existing.is_some_and(|other| shards.len() > 1 && (other.name != *name || !head.may_exist)) {
        let trigger = format!("{}.{}", name.database, head.name.name);
        let mut err = shard::err_packet(&DdlError::TriggerExists { trigger }.into());
        if !cx.flavor().mariadb {
            // MySQL does not name it.
            err.message = "Trigger already exists".to_string();
        }
        let shard = String::new();
        return Err(shard::ShardError::Server { shard, err }.into());
    }
    let definition = definition_of(cx, text, &shards).await?;
    if table.is_none() {
        check_free(cx, &objects).await?;
        return run_on_one_shard(cx, shards[0], &definition).await;
    }
    let trigger = TableName::new(&name.database, &head.name.name);
    let is_new = existing.is_none() && shards.len() > 1;
    let inverse = is_new.then(|| SchemaObject::Trigger.drop_if_exists(&trigger.quoted()));
    let reservation = Reservation::take(cx, objects, &shards).await?;
    let plan =
        reservation
            .planner()
            .create_trigger(reservation.scope.clone(), &definition, inverse);
    reservation.run(cx, &text.sql(), &plan).await?;
    let others = existing
        .filter(|other| other.name != *name)
        .map(|other| other.name.clone());
    refresh_definitions(cx, others.as_slice()).await;
    Ok(())
}

/// Checks that a trigger accesses only its row's shard, and returns the other tables it uses.
fn validate(
    cx: &DdlContext<'_>,
    table: &Table,
    head: &TriggerHead,
    text: DdlText<'_>,
) -> DdlResult<Vec<TableName>> {
    check_routine(text.text, text.tokens)?;
    // In a dump, the end of an executable comment follows the body.
    let end = text.tokens.last().map_or(0, |token| token.range().end);
    let body = String::from_utf8_lossy(text.text.get(head.body..end).unwrap_or_default());
    if !body.is_ascii() && text.mode.non_ascii != NonAscii::Utf8 {
        return Err(NameError::IdentifierNotUtf8.into());
    }
    let catalog = cx.catalog();
    let read = trigger::read(
        head.name.name.clone(),
        head.event.clone(),
        &body,
        cx.flavor(),
        text.mode,
    );
    let checked = side_effects::check_trigger(
        &catalog,
        &table.name,
        &table.placement,
        &table.definition,
        &read,
    );
    let checked = checked.and_then(|()| global_index::check_trigger(&catalog, table, &read));
    checked.map_err(|why| {
        let table = table.name.to_string();
        DdlError::UnsupportedTrigger { table, why }
    })?;
    let used = read
        .statements()
        .iter()
        .filter(|o| o.table != table.name.table);
    let used: BTreeSet<_> = used
        .map(|o| TableName::new(&table.name.database, &o.table))
        .collect();
    Ok(used.into_iter().collect())
}

async fn drop(
    cx: &DdlContext<'_>,
    trigger: &TableName,
    table: Option<&Table>,
    text: DdlText<'_>,
) -> DdlResult {
    let mut cursor = text.cursor();
    if !cursor.eat_all(&["DROP", "TRIGGER"]) {
        return Err(router::Refusal::syntax("expected CREATE TRIGGER or DROP TRIGGER").into());
    }
    // With the binlog enabled only the management account may drop triggers, so the SQL must name exactly
    // the trigger for which privileges were checked.
    let definition = Definition {
        sql: if cursor.eat_all(&["IF", "EXISTS"]) {
            SchemaObject::Trigger.drop_if_exists(&trigger.quoted())
        } else {
            SchemaObject::Trigger.drop_existing(&trigger.quoted())
        },
        account: DdlAccount::Management,
    };
    let catalog = cx.catalog();
    catalog.check_no_shard_leaving()?;
    let Some(table) = table else {
        let default_shard = catalog.default_shard(Some(&trigger.database));
        let default_shard = default_shard.ok_or_else(router::plan::no_shards)?;
        if !cx.requester.is_dry_run {
            drop_leftovers(cx, trigger, default_shard).await?;
        }
        return run_on_one_shard(cx, default_shard, &definition).await;
    };
    let reservation = Reservation::take(cx, vec![table.name.clone()], &cx.shards_of(table)).await?;
    let plan = reservation
        .planner()
        .drop_trigger(reservation.scope.clone(), &definition);
    reservation.run(cx, &text.sql(), &plan).await
}

/// Drops a trigger that is not in the catalog from all shards but the default one. A CREATE TRIGGER that was
/// cancelled by force leaves such triggers behind.
async fn drop_leftovers(
    cx: &DdlContext<'_>,
    trigger: &TableName,
    default_shard: ShardId,
) -> DdlResult {
    let mut shards = cx.catalog().shards_with(Capability::StoredObjects);
    reload_triggers(cx, &shards, TriggerHost::TableOf(trigger)).await?;
    shards.retain(|shard| *shard != default_shard && cx.management_login(*shard).is_some());
    let sql = SchemaObject::Trigger.drop_if_exists(&trigger.quoted());
    let drop_on =
        async |shard: &ShardId| cx.connect_privileged(*shard).await?.run_logged(&sql).await;
    cx.interruptible(try_join_all(shards.iter().map(drop_on)))
        .await??;
    Ok(())
}
