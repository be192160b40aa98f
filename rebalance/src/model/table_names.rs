//! Names of the shadow tables on the shards.

use catalog::reshard::TableMove;
use catalog::{JobId, TableId, TableName};

/// The database that holds the shadow tables. No client account may use it, nor those whose names start
/// with it and `_`.
pub const MOVE_DATABASE: &str = "shardwright_move";

/// Which of a job's two placements a physical table belongs to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Layout {
    /// The placement that the job moves rows to.
    New,
    /// The placement before the job.
    Old,
}

impl Layout {
    pub(crate) fn other(self) -> Layout {
        match self {
            Layout::New => Layout::Old,
            Layout::Old => Layout::New,
        }
    }

    /// Returns the name of this layout's table while it is not serving.
    pub(crate) fn name(self, job: JobId, table: TableId, moved: &TableMove) -> TableName {
        let which = match self {
            Layout::New => "new",
            Layout::Old => "old",
        };
        let name = format!("{which}_{}_{}", job.0, table.0);
        if moved.has_own_databases {
            TableName::new(format!("{MOVE_DATABASE}_{name}"), name)
        } else {
            TableName::new(MOVE_DATABASE, name)
        }
    }
}
