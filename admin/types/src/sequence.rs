//! Response type of `GET /v1/sequences`.

use catalog::{Placement, Table};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The AUTO_INCREMENT sequence of a table.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SequenceView {
    /// Database name.
    pub database: String,
    /// Table name.
    pub table: String,
    /// The lowest value that no proxy has leased yet.
    pub next: u64,
}

/// Returns true if the table's AUTO_INCREMENT values come from the metadata service. An unsharded table uses
/// its shard's own counter.
pub fn uses_sequence(t: &Table) -> bool {
    let spread = !matches!(t.placement, Placement::Single(_) | Placement::View(_));
    spread && t.auto_increment.is_some()
}
