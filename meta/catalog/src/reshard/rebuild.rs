//! Online rebuilds: resharding jobs that give a table a new definition.

use super::{Goal, NewReshard, ReshardPhase, TableMove};
use crate::definition::TableDefinition;
use crate::model::{Catalog, Table, TableName};
use crate::stream::StreamStatement;
use errors::number::ER_DUP_ENTRY;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// Why a table is copied on all its shards.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Rebuild {
    /// The table gets a new definition.
    Altered(Arc<Conversion>),
    /// The table is connected to the altered one by foreign keys, which would not survive the cutover
    /// otherwise.
    Unchanged,
}

/// The conversion of a table to a new definition.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Conversion {
    /// The client's statement. Sending it again waits for the job.
    pub statement: String,
    /// The new CREATE TABLE after the table name, without foreign keys.
    pub create: String,
    /// The old definition.
    pub before: Arc<TableDefinition>,
    /// The new definition.
    pub after: Arc<TableDefinition>,
    /// The old and the new name of each column that is retained.
    pub columns: Vec<(String, String)>,
    /// The `sql_mode` under which values are converted.
    pub sql_mode: String,
    /// The time zone in which values are converted, if it matters. An empty name is the server's default.
    pub time_zone: Option<String>,
    /// The statement's time in seconds since 1970, if a new column has it as its default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub time: Option<String>,
    /// True if the sharding key changes so that rows may belong to other shards.
    pub moves_rows: bool,
    /// True if the new rows can be converted back without loss.
    pub is_reversible: bool,
    /// The unique keys in which rows on different shards may be equal, until the job has proved them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unproven_keys: Vec<String>,
    /// True for a job of a catalog format before 11 that leaves that proof to the build of a global index.
    pub needs_index_check: bool,
    /// What the change stream gets at the cutover.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub streamed: Vec<StreamStatement>,
}

/// The server error that has ended a job.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobFailure {
    /// The MySQL error code.
    pub code: u16,
    /// The SQLSTATE.
    pub sqlstate: String,
    /// The message.
    pub message: String,
}

impl TableMove {
    /// Returns the conversion of a table that gets a new definition.
    pub fn conversion(&self) -> Option<&Arc<Conversion>> {
        match &self.rebuild {
            Some(Rebuild::Altered(conversion)) => Some(conversion),
            Some(Rebuild::Unchanged) | None => None,
        }
    }

    /// Returns true if the table is replaced by a shadow table on some shards.
    pub fn is_copied(&self) -> bool {
        self.before != self.after || self.rebuild.is_some()
    }

    /// Returns true for a rebuild that leaves every row on its shard.
    pub fn is_local_rebuild(&self) -> bool {
        self.rebuild.is_some() && self.conversion().is_none_or(|c| !c.moves_rows)
    }
}

impl NewReshard {
    /// Returns the altered table and its conversion, if the job is an online rebuild.
    pub fn conversion(&self) -> Option<(&TableName, &Conversion)> {
        let mut tables = self.tables.iter();
        tables.find_map(|moved| Some((&moved.name, &**moved.conversion()?)))
    }

    /// Sets [`Conversion::streamed`], if the job is an online rebuild.
    pub fn set_streamed(&mut self, statements: Vec<StreamStatement>) {
        for moved in &mut self.tables {
            if let Some(Rebuild::Altered(conversion)) = &mut moved.rebuild {
                Arc::make_mut(conversion).streamed = statements;
                return;
            }
        }
    }

    /// Returns false for a rebuild that loses data, whose old table cannot be kept up to date.
    pub fn is_reversible(&self) -> bool {
        self.conversion().is_none_or(|(_, c)| c.is_reversible)
    }
}

impl Catalog {
    /// Detaches the global indexes whose entries no longer fit a table that was `before` until its cutover.
    pub(super) fn detach_outdated_indexes(&mut self, before: &Arc<Table>) {
        if let Some(table) = self.tables.get(&before.name) {
            let table = self.without_outdated_options(Table::clone(table));
            self.insert_table(table);
            self.detach_index_tables(Some(before.clone()));
        }
    }

    /// Rolls back the rebuild of `table`, if it has one whose new key has turned out not to be unique.
    pub(crate) fn roll_back_rebuild(&mut self, table: &TableName, why: &str) {
        for job in self.reshards.values_mut() {
            let conversion = job.spec.conversion();
            let is_unchecked =
                conversion.is_some_and(|(name, c)| name == table && c.needs_index_check);
            if is_unchecked && matches!(job.phase, ReshardPhase::CutOver(_)) {
                let job = Arc::make_mut(job);
                job.spec.goal = Goal::RolledBack;
                job.failure = Some(JobFailure {
                    code: ER_DUP_ENTRY,
                    sqlstate: "23000".to_string(),
                    message: why.to_string(),
                });
            }
        }
    }
}
