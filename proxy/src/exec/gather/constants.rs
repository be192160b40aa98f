//! A text constant of a view is compared in the collation of the column beside it. Its copy is a column too,
//! and of two columns a binary collation decides, or a character set that has all letters of the other.

use super::source::Sources;
use crate::session::Stop;
use catalog::Catalog;
use catalog::definition::Column;
use errors::ReadError;
use router::Refusal;
use router::plan::gather::{Copied, GatherRoute};

/// Refuses a statement in which the copy of a constant could decide a comparison.
pub(super) async fn check(
    sources: &mut Sources<'_>,
    catalog: &Catalog,
    route: &GatherRoute,
) -> Result<(), Stop> {
    for view in route.tables.iter().filter(|t| t.table.is_view) {
        let (name, Some(shard)) = (&view.table.name, view.shards.first()) else {
            continue;
        };
        for own in texts(catalog, view) {
            let mut others = route.tables.iter().flat_map(|t| texts(catalog, t));
            let Some(other) = others.find(|c| decides(&own.collation, &c.collation)) else {
                continue;
            };
            let conn = sources.conn(*shard).await?;
            if conn.is_constant_text(&name.quoted(), &own.name).await? {
                let why = format!(
                    "its constant {} would no longer give way to the collation of {}; write COLLATE {} \
                     behind it in the view",
                    own.name, other.name, other.collation
                );
                let table = name.to_string();
                return Err(Refusal::from(ReadError::GatherDefinition { table, why }).into());
            }
        }
    }
    Ok(())
}

/// The text columns that the statement may use.
fn texts<'c>(catalog: &'c Catalog, of: &'c Copied) -> impl Iterator<Item = &'c Column> {
    let table = catalog.tables.get(&of.table.name).into_iter();
    let columns = table.flat_map(|t| &t.definition.columns);
    columns.filter(|c| !c.collation.is_empty() && of.table.keeps(&c.name))
}

/// True if a server takes the first of two columns' collations without a word.
fn decides(own: &str, other: &str) -> bool {
    let width = |collation: &str| match collation.split('_').next() {
        Some("utf8mb4") => 2,
        Some("utf8mb3" | "utf8") => 1,
        _ => 0,
    };
    own != other
        && (width(own) > width(other) || width(own) == width(other) && own.contains("_bin"))
}
