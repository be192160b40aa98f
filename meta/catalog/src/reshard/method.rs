//! The two methods by which a resharding job moves rows.

use serde::{Deserialize, Serialize};

/// The cluster setting that limits the size of a [`ReshardMethod::RowMove`].
pub const ROW_MOVE_ROWS_MAX: &str = "row_move_rows_max";

/// What a resharding job copies, and how its cutover puts the copy into place.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ReshardMethod {
    /// The shadow tables hold all rows of the affected shards, and the cutover renames them into place.
    #[default]
    TableSwap,
    /// The shadow tables hold only the rows that change shards. The cutover inserts these into the serving
    /// tables of their new shard, and deletes them from the old one.
    RowMove,
}

impl ReshardMethod {
    /// Returns true for [`ReshardMethod::TableSwap`].
    pub fn is_table_swap(&self) -> bool {
        *self == ReshardMethod::TableSwap
    }
}
