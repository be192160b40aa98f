//! The plan of a DDL job, and how far the job has come in it. The catalog does not interpret the steps.

use super::{DdlJob, Job, JobId, JobKind, ShardProgress};
use crate::command::Rejected;
use crate::model::{Catalog, ShardId, TableName};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// A DDL statement with its plan, as a request to start a job.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlannedDdl {
    /// The statement as the client sent it.
    pub statement: String,
    /// Set if the job buffers statements, which it does from its start; see [`super::TableAccess::related`].
    pub related: Option<Vec<TableName>>,
    /// The plan.
    pub plan: Arc<StoredPlan>,
}

/// The steps of a DDL job.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredPlan {
    /// What each step does, for people.
    pub descriptions: Vec<String>,
    /// The index of the first step that has no inverse.
    pub point_of_no_return: usize,
    /// True if the job would hold writes even without the change stream.
    pub holds_writes: bool,
    /// The plan as JSON, for the proxy that runs the job.
    pub definition: String,
}

/// How far a job has come in its plan.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlanPosition {
    /// The index of the first step that is not known to be complete.
    pub step: usize,
    /// Why the job is being rolled back; `None` while it goes forward.
    pub failure: Option<String>,
}

impl PlanPosition {
    /// Returns false for the late proposal of an earlier attempt, and for a rollback that comes too late.
    pub fn may_move_to(&self, to: &PlanPosition, point_of_no_return: usize) -> bool {
        let has_valid_direction = match to.failure {
            None => self.failure.is_none(),
            Some(_) => to.step <= point_of_no_return,
        };
        has_valid_direction && to.step >= self.step
    }
}

/// A job's plan, with its position.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlanState {
    /// The plan.
    pub plan: Arc<StoredPlan>,
    /// The position.
    pub position: PlanPosition,
}

impl Job {
    /// Returns the plan of a DDL job. Partition jobs, and the jobs of earlier versions, store none.
    pub fn plan_state(&self) -> Option<&PlanState> {
        match &self.kind {
            JobKind::Ddl(ddl) => ddl.planned.as_ref(),
            _ => None,
        }
    }

    /// Returns true for a DDL job from before plans were stored, which this version cannot continue.
    pub fn is_of_earlier_version(&self) -> bool {
        matches!(self.kind, JobKind::Ddl(_))
            && self.plan_state().is_none()
            && self.partition_job().is_none()
    }

    /// Returns true if the job is known to have changed something that it cannot take back.
    pub fn is_irreversible(&self) -> bool {
        let has_changed_shards = !self.changed_shards(false).is_empty();
        let Some(PlanState { plan, position }) = self.plan_state() else {
            return has_changed_shards;
        };
        position.failure.is_none()
            && (position.step > plan.point_of_no_return
                || position.step == plan.point_of_no_return && has_changed_shards)
    }
}

impl Catalog {
    /// Records a job's position. A late proposal can neither move it back nor change its direction again.
    pub(crate) fn move_job(
        &mut self,
        id: JobId,
        to: &PlanPosition,
        progress: &[(ShardId, ShardProgress)],
    ) -> Result<(), Rejected> {
        let invalid = |why: &str| Err(Rejected::Invalid(format!("job {} {why}", id.0)));
        let JobKind::Ddl(DdlJob {
            planned: Some(PlanState { plan, position }),
            shards,
            ..
        }) = &mut self.job_mut(id)?.kind
        else {
            return invalid("has no plan");
        };
        if !position.may_move_to(to, plan.point_of_no_return) {
            return invalid("has already gone further, or is being rolled back");
        }
        position.clone_from(to);
        *shards = progress.to_vec();
        Ok(())
    }
}
