//! Handles existing views, routines, triggers and events that refer to a name that is about to become a
//! table. They run inside one server and would see only that shard. Routines are added to the catalog, which
//! makes the proxy route or refuse their calls, and views become gathered views.

use super::routines::install;
use crate::context::DdlContext;
use crate::failure::DdlResult;
use crate::job::reservation::Reservation;
use crate::plan::TableSpread;
use catalog::job::Effect;
use catalog::{Capability, Placement, ShardId, Table, TableName};
use errors::{DdlError, NameList};
use futures_util::future::try_join_all;
use router::analyze::views::views_naming;
use router::plan::ddl::text::SchemaObject;
use router::plan::ddl::view::ViewRows;
use schema::dependents::{SearchScope, StoredObject, TableDistribution, dependents};
use schema::routine::{RoutineSync, lock};
use shard::ServerConn;

/// Adapts the views and routines that use `name`. Fails if the table will span several shards and another
/// kind of object uses it.
pub(super) async fn adapt(
    cx: &DdlContext<'_>,
    name: &TableName,
    spread: Option<TableSpread>,
    shards: &[ShardId],
) -> DdlResult {
    let catalog = cx.catalog();
    let views = views_naming(&catalog, name);
    let is_known_view = |object: &StoredObject| {
        let known = catalog.tables.get(&object.name);
        object.kind == "view" && known.is_some_and(|t| t.definition.view.is_some())
    };
    let distribution = spread.map(|spread| match spread {
        TableSpread::Sharded => TableDistribution::Sharded,
        TableSpread::Replicated => TableDistribution::Replicated,
    });
    if let Some(distribution) = distribution {
        for used in views.iter().map(|view| &view.name).chain([name]) {
            adopt(cx, used, distribution, shards, &|object| {
                !is_known_view(object)
            })
            .await?;
        }
    }
    gather_views_of(cx, name).await
}

/// Turns the views that use `name` into gathered views, because its placement is about to change.
pub(crate) async fn gather_views_of(cx: &DdlContext<'_>, name: &TableName) -> DdlResult {
    for view in views_naming(&cx.catalog(), name) {
        Box::pin(make_gathered(cx, &view)).await?;
    }
    Ok(())
}

/// Turns a view that each shard evaluates into a gathered view, which is right for any placement of its
/// tables.
async fn make_gathered(cx: &DdlContext<'_>, view: &Table) -> DdlResult {
    // Gathered views that read this one are on the default shard too.
    let default_shard = cx.catalog().default_shard(Some(&view.name.database));
    let mut shards = cx.shards_of(view);
    let Some(remaining) = default_shard.filter(|_| shards.len() > 1) else {
        return Ok(());
    };
    shards.retain(|shard| *shard != remaining);
    let gathered = Table {
        placement: Placement::View(remaining),
        ..view.clone()
    };
    let reservation = Reservation::take(cx, vec![view.name.clone()], &shards).await?;
    let plan = reservation
        .planner()
        .gather_view(reservation.scope.clone(), Effect::put_table(&gathered));
    let statement = SchemaObject::View.drop_if_exists(&view.name.quoted());
    reservation
        .run(
            cx,
            &format!("{statement} /* on all shards but one */"),
            &plan,
        )
        .await?;
    cx.report().warn(format!(
        "View {} is now computed by a gather and read-only, because one of its tables was replaced or got \
         another sharding key. Run CREATE OR REPLACE VIEW to let the shards evaluate it again",
        view.name
    ));
    Ok(())
}

/// Installs the routines that use `name`, which is about to become a cross-shard view. Fails if a trigger or
/// event uses it, unless that only reads it and every shard has all its rows.
pub(crate) async fn adopt_for_view(
    cx: &DdlContext<'_>,
    name: &TableName,
    rows: &ViewRows,
) -> DdlResult {
    let catalog = cx.catalog();
    let flavor = cx.flavor();
    let views = views_naming(&catalog, name);
    let shards = catalog.shards_with(Capability::StoredObjects);
    for used in views.iter().map(|view| &view.name).chain([name]) {
        let matters = |object: &StoredObject| match rows {
            _ if object.kind == "view" => false,
            ViewRows::Reference => {
                object.routine_id().is_some() || object.may_modify_or_lock(&used.table, flavor)
            }
            ViewRows::Sharded(_) | ViewRows::Gathered => true,
        };
        adopt(cx, used, TableDistribution::Sharded, &shards, &matters).await?;
    }
    Ok(())
}

async fn adopt(
    cx: &DdlContext<'_>,
    name: &TableName,
    distribution: TableDistribution,
    shards: &[ShardId],
    matters: &dyn Fn(&StoredObject) -> bool,
) -> DdlResult {
    let catalog = cx.catalog();
    let scope = SearchScope::from_catalog(&catalog, name);
    let mut shards = shards.to_vec();
    shards.retain(|shard| catalog.shard_has(*shard, Capability::StoredObjects));
    let search_on = async |shard: &ShardId| {
        let search =
            async |conn: &mut ServerConn| dependents(conn, name, distribution, &scope).await;
        cx.read_metadata(*shard, search).await
    };
    let mut found = try_join_all(shards.iter().map(search_on)).await?;
    found.iter_mut().for_each(|objects| objects.retain(matters));
    if found.iter().all(Vec::is_empty) {
        return Ok(());
    }
    let directory = cx.host.directory();
    let _lock = lock(directory, &catalog).await?;
    let catalog = cx.catalog();
    let mut sync = RoutineSync::new(directory, &catalog);
    for (shard, objects) in shards.iter().zip(found) {
        sync.add_dependents(*shard, objects).await?;
    }
    if sync.blockers.is_empty() {
        return install(cx, &mut sync).await;
    }
    let table = name.to_string();
    let objects = sync.blockers.iter().collect::<NameList>();
    Err(DdlError::DependentObjects { table, objects }.into())
}
