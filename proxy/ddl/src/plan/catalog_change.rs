//! What a schema change does to the catalog. Definitions are read from the shards once they have them.

use catalog::definition::ForeignKey;
use catalog::foreign_key_rule::{ColumnRename, ForeignKeyRule};
use catalog::job::Effect;
use catalog::table_options::TableOptions;
use catalog::table_record::PlacementRecord;
use catalog::{ShardId, Table};
use schema::foreign_key_ddl::KeyPlan;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// The change of the job's first object.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum CatalogChange {
    /// One that is known in advance.
    Fixed(Effect),
    NewTable(Box<NewTableEntry>),
    AlteredTable(AlteredTableEntry),
    /// The table has other triggers.
    Triggers,
    View(ViewEntry),
    /// The catalog's record of the job has the change.
    Partitions,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct NewTableEntry {
    /// The placement; `None` if the rule gives it, once the columns are known.
    pub placement: Option<PlacementRecord>,
    /// The text of the sharding rule.
    pub rule: Option<String>,
    /// The options of a table without a rule.
    pub options: TableOptions,
    pub foreign_keys: DeclaredKeys,
    /// The table needs its sequence before the catalog has it, and so gets the id of the job.
    pub takes_job_id: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct AlteredTableEntry {
    /// The statement as the shards get it.
    pub sql: String,
    /// `None` for CREATE INDEX and DROP INDEX.
    pub foreign_keys: Option<DeclaredKeys>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ViewEntry {
    /// The client's statement.
    pub sql: String,
    pub shards: Vec<ShardId>,
}

/// What only the catalog knows of a table's foreign keys.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct DeclaredKeys {
    unenforced: Vec<ForeignKey>,
    rules: Vec<ForeignKeyRule>,
    /// The columns that the statement renames, which the keys of other tables may reference.
    pub renames: Vec<ColumnRename>,
}

impl DeclaredKeys {
    pub(crate) fn of(plan: &KeyPlan) -> Self {
        Self {
            unenforced: plan.unenforced.clone(),
            rules: plan.rules.clone(),
            renames: plan.renames.clone(),
        }
    }

    pub(crate) fn apply(&self, table: &mut Table) {
        let options = Arc::make_mut(&mut table.options);
        options.unenforced_keys.clone_from(&self.unenforced);
        options.foreign_key_rules.clone_from(&self.rules);
    }
}
