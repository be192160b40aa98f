//! How an ALTER TABLE job shares its table with running transactions.

use super::{Job, JobKind, JobState};
use crate::model::TableName;
use serde::{Deserialize, Serialize};

/// The stage of an ALTER TABLE job, which tells the proxies what to do with statements on its table.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum AlterStage {
    /// Statements run, and the undo logs are valid.
    Online,
    /// Only transactions that have already used the table go on. The undo logs are valid.
    Draining,
    /// Statements are buffered, and the undo logs are dropped.
    Buffering,
    /// Statements run, unless they need an undo log.
    Changing,
}

impl AlterStage {
    /// Returns the stage that follows when the job stops buffering statements.
    pub fn unbuffered(self) -> AlterStage {
        match self {
            AlterStage::Online | AlterStage::Draining => AlterStage::Online,
            AlterStage::Buffering | AlterStage::Changing => AlterStage::Changing,
        }
    }
}

/// The stage of an ALTER TABLE job, and the other tables that it applies to.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TableAccess {
    /// The current stage.
    pub stage: AlterStage,
    /// The tables that foreign keys connect to the altered one.
    pub related: Vec<TableName>,
}

impl Job {
    /// Returns the stage of an ALTER TABLE job; `None` for a job without stages.
    pub fn alter_stage(&self) -> Option<AlterStage> {
        self.table_access().map(|access| access.stage)
    }

    /// Returns the tables that the job's stage applies to.
    pub fn staged_tables(&self) -> impl Iterator<Item = &TableName> {
        let access = self.table_access().into_iter();
        access.flat_map(|access| self.objects.iter().chain(&access.related))
    }

    /// Returns true while new transactions must wait for the job. A job that nobody runs holds up nothing.
    pub fn is_buffering(&self) -> bool {
        matches!(self.state, JobState::Foreground | JobState::Background)
            && self.alter_stage().is_some_and(|s| s != s.unbuffered())
    }

    /// Returns true if transactions may rely on the undo logs of the job's tables.
    pub fn keeps_undo_logs(&self) -> bool {
        !self.changes_definitions()
            || self.alter_stage().map(AlterStage::unbuffered) == Some(AlterStage::Online)
    }

    fn table_access(&self) -> Option<&TableAccess> {
        match &self.kind {
            JobKind::Ddl(ddl) => ddl.access.as_ref(),
            _ => None,
        }
    }

    pub(crate) fn set_alter_stage(&mut self, stage: AlterStage) {
        if let JobKind::Ddl(ddl) = &mut self.kind
            && let Some(access) = &mut ddl.access
        {
            access.stage = stage;
        }
    }
}
