//! What a change of structure meets on its way: others that work on the same objects.

use catalog::{Command, ShardId, TableName};

/// Who or what was met.
#[derive(Debug, Clone)]
pub(crate) enum Met {
    /// Another session works on the objects.
    Worker {
        /// Where its lock is.
        shard: ShardId,
        /// The lock's name, as an expression.
        lock: String,
        /// What it works on, for people.
        object: String,
    },
    /// The objects have changed since the statement was planned.
    Changed,
}

/// How far the statement of this moment is.
#[derive(Debug, Default)]
pub(crate) struct Turns {
    /// Why it has to begin anew, if it has.
    pub met: Option<Met>,
    /// What it has changed already: from then on it cannot begin anew, and waits where it is.
    pub changed: Vec<TableName>,
    /// What will bring the table that it fills into the catalog. Until then this session alone knows it.
    pub filling: Option<Box<Command>>,
}
