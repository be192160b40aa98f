//! Views over tables that are placed otherwise: where each shard shows its part, the parts are others then.

use catalog::reshard::Moved;
use catalog::{Catalog, Placement, Table, TableName};
use router::PlanContext;
use router::views::{ViewRows, Views, sharding};
use sql::{Flavor, LexMode};

/// The tables with the views that go with them, or which view is in the way. A view that is defined on one
/// shard only is computed from whatever its tables are, and stays.
pub(super) fn with_views(
    catalog: &Catalog,
    flavor: Flavor,
    mut moved: Vec<Moved>,
) -> Result<Vec<Moved>, String> {
    let names: Vec<TableName> = moved.iter().map(|m| m.name.clone()).collect();
    for name in Views::of(catalog).over(&names) {
        let Some(view) = catalog.tables.get(&name) else {
            continue;
        };
        if names.contains(&name) || matches!(view.placement, Placement::View(_)) {
            continue;
        }
        let afterwards = catalog.rearranged(&moved)?;
        let placement = placement(&afterwards, flavor, view)?;
        if placement != view.placement {
            moved.push(Moved::new(view, placement, None));
        }
    }
    Ok(moved)
}

fn placement(afterwards: &Catalog, flavor: Flavor, view: &Table) -> Result<Placement, String> {
    let ctx = PlanContext {
        in_own: false,
        catalog: afterwards,
        database: None,
        mode: LexMode::default(),
        flavor,
    };
    let query = view.definition.view.as_deref().unwrap_or_default();
    let rows = ViewRows::of(ctx, query.as_bytes());
    let together = || {
        format!(
            "the view {} could not show the rows of each shard on that shard any more: drop it, and make it \
             again afterwards",
            view.name
        )
    };
    match rows.map_err(|_| together())? {
        ViewRows::Anywhere => Ok(Placement::Reference),
        ViewRows::Parts(like) => {
            let sharding = sharding(ctx, &view.definition, &like).ok_or_else(together)?;
            Ok(Placement::Sharded(Box::new(sharding)))
        }
        ViewRows::Together => Err(together()),
    }
}
