//! Recomputes the placement of views over resharded tables: a view that each shard evaluates on its own rows
//! must follow its tables.

use catalog::reshard::TableMove;
use catalog::{Catalog, Placement, Table, TableName};
use router::PlanContext;
use router::analyze::views::{Views, read_by, sharding};
use router::plan::ddl::view::ViewRows;
use sql::{Flavor, LexMode};

/// Adds the views that must move with the tables; those that block the move are `obstacles`. A view defined
/// on only one shard stays, because it is computed from its tables wherever they are.
pub(super) fn with_views(
    catalog: &Catalog,
    flavor: Flavor,
    mut moved: Vec<TableMove>,
    obstacles: &mut Vec<String>,
) -> Result<Vec<TableMove>, String> {
    let names: Vec<TableName> = moved.iter().map(|m| m.name.clone()).collect();
    for name in Views::of(catalog).over(&names) {
        let Some(view) = catalog.tables.get(&name) else {
            continue;
        };
        if names.contains(&name) || matches!(view.placement, Placement::View(_)) {
            continue;
        }
        let afterwards = catalog.after_moves(&moved).map_err(|e| e.to_string())?;
        let read = read_by(&afterwards, view);
        if read
            .iter()
            .any(|table| afterwards.external_server_of(&table.placement).is_some())
        {
            // The view follows its tables to the external server, like other stored objects.
            continue;
        }
        match placement(&afterwards, flavor, view) {
            Ok(placement) if placement == view.placement => {}
            Ok(placement) => moved.push(TableMove::new(view, placement, None)),
            Err(why) => obstacles.push(why),
        }
    }
    Ok(moved)
}

fn placement(afterwards: &Catalog, flavor: Flavor, view: &Table) -> Result<Placement, String> {
    let ctx = PlanContext {
        in_virtual_database: false,
        catalog: afterwards,
        database: None,
        mode: LexMode::default(),
        flavor,
    };
    let query = view.definition.view.as_deref().unwrap_or_default();
    let rows = ViewRows::of(ctx, query.as_bytes());
    let not_shardable = || {
        format!(
            "view {} could no longer be evaluated on each shard separately: drop it, and recreate it after \
             resharding",
            view.name
        )
    };
    match rows.map_err(|_| not_shardable())? {
        ViewRows::Reference => Ok(Placement::Reference),
        ViewRows::Sharded(like) => {
            let sharding = sharding(ctx, &view.definition, &like).ok_or_else(not_shardable)?;
            Ok(Placement::Sharded(Box::new(sharding)))
        }
        ViewRows::Gathered => Err(not_shardable()),
    }
}
