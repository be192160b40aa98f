//! Detects collation changes caused by materializing a view. A string constant in a view is compared in the
//! collation of the other operand. In a temporary table it is a column, and between two columns a binary
//! collation or the superset character set wins.

use super::source::Sources;
use super::temp_tables::temp_table_error;
use crate::session::ExecError;
use catalog::Catalog;
use catalog::definition::Column;
use router::bind::gather::{GatherRoute, GatherTableRoute};

/// Refuses a statement in which a view's materialized constant could determine the collation of a comparison.
pub(super) async fn check(
    sources: &mut Sources<'_>,
    catalog: &Catalog,
    route: &GatherRoute,
) -> Result<(), ExecError> {
    for view in route.tables.iter().filter(|t| t.table.is_view) {
        let (name, Some(shard)) = (&view.table.name, view.shards.first()) else {
            continue;
        };
        for constant in string_columns(catalog, view) {
            let mut others = route.tables.iter().flat_map(|t| string_columns(catalog, t));
            let Some(other) = others.find(|c| collation_wins(&constant.collation, &c.collation))
            else {
                continue;
            };
            let conn = sources.conn(*shard).await?;
            let view = name.quoted();
            let asked = conn
                .ignoring_state_changes(async |c| c.is_constant_text(&view, &constant.name).await);
            if asked.await? {
                let why = format!(
                    "its constant column {} would override the collation of {}; add COLLATE {} to the \
                     constant in the view",
                    constant.name, other.name, other.collation
                );
                return Err(temp_table_error(name, why));
            }
        }
    }
    Ok(())
}

/// Returns the string columns of a table that the statement may use.
fn string_columns<'c>(
    catalog: &'c Catalog,
    of: &'c GatherTableRoute,
) -> impl Iterator<Item = &'c Column> {
    let table = catalog.tables.get(&of.table.name).into_iter();
    let columns = table.flat_map(|t| &t.definition.columns);
    columns.filter(|c| !c.collation.is_empty() && of.table.needs_column(&c.name))
}

/// True if a server silently picks collation `constant` when it compares two columns with these collations.
fn collation_wins(constant: &str, other: &str) -> bool {
    let width = |collation: &str| match collation.split('_').next() {
        Some("utf8mb4") => 2,
        Some("utf8mb3" | "utf8") => 1,
        _ => 0,
    };
    constant != other
        && (width(constant) > width(other)
            || width(constant) == width(other) && constant.contains("_bin"))
}
