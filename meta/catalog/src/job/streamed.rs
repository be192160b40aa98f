//! What a DDL job records while the change stream is on, so that any owner of the job can publish it.

use super::{Job, JobKind};
use crate::model::TableName;
use crate::stream::{RowOrigin, StreamStatement};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// The part of a DDL job that concerns the change stream.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StreamedDdl {
    /// What consumers receive when the job finishes.
    pub statement: Option<StreamStatement>,
    /// The tables whose writes wait until the job ends, even if it is paused: their rows must follow the
    /// statement in the stream.
    pub held: Vec<TableName>,
    /// Set once consumers have the table of a CREATE TABLE ... SELECT, which the catalog gets only when full.
    pub filling: Option<RowOrigin>,
}

/// A name that stands for the unsharded tables that stored code may write. Only its server knows them.
pub fn unnamed_tables() -> TableName {
    TableName::new("", "tables of stored programs")
}

impl Job {
    /// Returns what a DDL job has recorded for the change stream.
    pub fn streamed(&self) -> Option<&StreamedDdl> {
        match &self.kind {
            JobKind::Ddl(ddl) => ddl.streamed.as_deref(),
            _ => None,
        }
    }

    pub(crate) fn set_streamed(&mut self, streamed: Arc<StreamedDdl>) {
        if let JobKind::Ddl(ddl) = &mut self.kind {
            ddl.streamed = Some(streamed);
        }
    }
}
