//! DROP TABLE, DROP VIEW and TRUNCATE TABLE. One job drops all objects of a statement.

use super::shards_with_table;
use crate::context::DdlContext;
use crate::failure::{DdlFailure, DdlResult, FailureKind};
use crate::job::reservation::Reservation;
use crate::plan::table::PlacedObject;
use crate::plan::write_hold::child_tables;
use crate::text::DdlText;
use catalog::{ShardId, Table, TableName};
use errors::NameError;
use router::plan::ddl::alter::check_not_used_by_triggers;
use router::plan::ddl::steps;
use router::plan::ddl::text::SchemaObject;
use shard::ServerConn;
use sql::ObjectName;

/// Resolves the names. Like the server, fails before dropping anything if a name is repeated or, on MySQL,
/// missing.
fn names_to_drop(
    cx: &DdlContext<'_>,
    objects: &[ObjectName],
    kind: SchemaObject,
    if_exists: bool,
) -> DdlResult<Vec<TableName>> {
    let mut names = Vec::new();
    for object in objects {
        let name = cx.full_name(object)?;
        if names.contains(&name) {
            return Err(NameError::DuplicateTableName { table: name.table }.into());
        }
        names.push(name);
    }
    let views = kind == SchemaObject::View;
    let is_missing = |name: &&TableName| cx.find(name).is_none_or(|t| t.is_view() != views);
    let missing = Vec::from_iter(names.iter().filter(is_missing).map(|n| n.to_string()));
    if if_exists || missing.is_empty() || cx.flavor().mariadb {
        return Ok(names);
    }
    let tables = missing.join(",");
    Err(NameError::UnknownTables { tables }.into())
}

/// Fails if any names are missing or, with IF EXISTS, adds a note for each.
fn report_missing(
    cx: &DdlContext<'_>,
    missing: &[TableName],
    if_exists: bool,
    error: impl Fn(String) -> NameError,
) -> DdlResult {
    let names = missing.iter().map(|n| n.to_string());
    if if_exists || missing.is_empty() {
        names.for_each(|name| cx.report().note(error(name)));
        return Ok(());
    }
    Err(error(names.collect::<Vec<_>>().join(",")).into())
}

fn placed(cx: &DdlContext<'_>, table: &Table) -> PlacedObject {
    PlacedObject {
        name: table.name.clone(),
        shards: cx.shards_of(table),
    }
}

async fn run_job(
    cx: &DdlContext<'_>,
    kind: SchemaObject,
    objects: &[PlacedObject],
    statement: &str,
) -> DdlResult {
    if objects.is_empty() {
        return Ok(());
    }
    let mut shards = Vec::from_iter(objects.iter().flat_map(|object| object.shards.clone()));
    shards.sort();
    shards.dedup();
    let names = objects.iter().map(|object| object.name.clone()).collect();
    let reservation = Reservation::take(cx, names, &shards).await?;
    let scope = reservation.scope.clone();
    let plan = match kind {
        SchemaObject::View => reservation.planner().drop_views(scope, objects),
        _ => reservation.planner().drop_tables(scope, objects),
    };
    reservation.run(cx, statement, &plan).await
}

/// Returns the shard of a MariaDB sequence, which the server treats as a table and the catalog does not have.
pub(super) async fn shard_of_sequence(
    cx: &DdlContext<'_>,
    name: &TableName,
) -> DdlResult<Option<ShardId>> {
    let catalog = cx.catalog();
    let database = catalog
        .databases
        .get(&name.database)
        .filter(|_| cx.flavor().mariadb);
    let Some(shard) = database.map(|d| catalog.describing_shard(d.default_shard)) else {
        return Ok(None);
    };
    let exists = cx.read_metadata(shard, async |conn: &mut ServerConn| {
        conn.has_sequence(name).await
    });
    Ok(exists.await?.then_some(shard))
}

/// Takes the tables that a foreign key protects out of `tables`. MariaDB drops in the statement's order, so
/// that a later child counts too.
fn take_referenced(cx: &DdlContext<'_>, tables: &mut Vec<PlacedObject>) -> Vec<PlacedObject> {
    let catalog = cx.catalog();
    let all = Vec::from_iter(tables.iter().map(|table| table.name.clone()));
    let mut gone = if cx.flavor().mariadb { Vec::new() } else { all };
    let is_referenced = |table: &mut PlacedObject| {
        let children = child_tables(&catalog, std::slice::from_ref(&table.name));
        let is_referenced =
            cx.requester.checks_foreign_keys && children.iter().any(|c| !gone.contains(c));
        if !is_referenced {
            gone.push(table.name.clone());
        }
        is_referenced
    };
    tables.extract_if(.., is_referenced).collect()
}

/// Drops permanent tables. `text` is the client's statement, which may also name temporary ones.
///
/// # Errors
/// As for [`crate::run`]. Like the server, MariaDB drops the other tables if one is missing or referenced.
pub async fn drop_tables(
    cx: &DdlContext<'_>,
    names: &[ObjectName],
    if_exists: bool,
    text: DdlText<'_>,
) -> Result<(), DdlFailure> {
    let mariadb = cx.flavor().mariadb;
    let mut tables = Vec::new();
    let mut missing = Vec::new();
    let mut views = Vec::new();
    for name in names_to_drop(cx, names, SchemaObject::Table, if_exists)? {
        match cx.find(&name) {
            Some(table) if !table.is_view() => tables.push(placed(cx, &table)),
            Some(_) if mariadb => views.push(name),
            _ => match shard_of_sequence(cx, &name).await? {
                Some(shard) => tables.push(PlacedObject {
                    name,
                    shards: vec![shard],
                }),
                None => missing.push(name),
            },
        }
    }
    // Only the shards of a child can refuse its parent, and the others must not have dropped anything by
    // then. So the server is asked for that table alone, and says no in its own words.
    let referenced = take_referenced(cx, &mut tables);
    let dropped = Vec::from_iter(tables.iter().map(|table| table.name.clone()));
    let check_unused = |table: &PlacedObject| {
        let gone = [&dropped[..], std::slice::from_ref(&table.name)].concat();
        check_not_used_by_triggers(&cx.catalog(), &table.name, &gone)
    };
    let mut refusal = None;
    for table in referenced {
        check_unused(&table)?;
        match run_job(cx, SchemaObject::Table, &[table], &text.sql()).await {
            Err(failure)
                if mariadb
                    && failure.server_code().is_some()
                    && failure.kind() == FailureKind::Rejected =>
            {
                refusal = refusal.or(Some(failure));
            }
            done => done?,
        }
    }
    if let Err(in_use) = tables.iter().try_for_each(check_unused) {
        return Err(refusal.unwrap_or(in_use.into()));
    }
    run_job(cx, SchemaObject::Table, &tables, &text.sql()).await?;
    refusal.map_or(Ok(()), Err)?;
    report_missing(cx, &views, if_exists, |view| NameError::IsView { view })?;
    report_missing(cx, &missing, if_exists, |tables| NameError::UnknownTables {
        tables,
    })
}

/// Removes a table from the catalog that a failed CREATE OR REPLACE has dropped, as MariaDB's does.
pub(super) async fn forget_if_dropped(cx: &DdlContext<'_>, table: &Table) {
    let table = placed(cx, table);
    let found = shards_with_table(cx, &table.name, &table.shards).await;
    let is_free = cx
        .catalog()
        .check_unlocked(std::slice::from_ref(&table.name))
        .is_ok();
    if is_free && found.is_ok_and(|found| found.is_empty()) {
        cx.report().changed.push(table.name.clone());
        let sql = SchemaObject::Table.drop_if_exists(&table.name.quoted());
        // The client must get the server's error. If this fails too, the drift check reports the table.
        let _ = run_job(cx, SchemaObject::Table, &[table], &sql).await;
    }
}

pub(super) async fn drop_views(
    cx: &DdlContext<'_>,
    names: &[ObjectName],
    if_exists: bool,
    text: DdlText<'_>,
) -> DdlResult {
    let mut views = Vec::new();
    let mut missing = Vec::new();
    for name in names_to_drop(cx, names, SchemaObject::View, if_exists)? {
        match cx.find(&name).filter(|t| t.is_view()) {
            Some(view) => views.push(placed(cx, &view)),
            None => missing.push(name),
        }
    }
    run_job(cx, SchemaObject::View, &views, &text.sql()).await?;
    let mariadb = cx.flavor().mariadb;
    report_missing(cx, &missing, if_exists, |names| {
        if mariadb {
            NameError::UnknownViews { views: names }
        } else {
            NameError::UnknownTables { tables: names }
        }
    })
}

pub(super) async fn truncate(
    cx: &DdlContext<'_>,
    table: &ObjectName,
    text: DdlText<'_>,
) -> DdlResult {
    let step = steps::truncate(&cx.catalog(), &*cx.table(&cx.full_name(table)?)?);
    let reservation = Reservation::take(cx, step.objects, &step.shards).await?;
    let plan = reservation
        .planner()
        .truncate(reservation.scope.clone(), &step.sql);
    reservation.run(cx, &text.sql(), &plan).await
}
