//! Plans a change of the partitions of a sharding rule. The plan follows from the catalog's record of the job
//! (see [`catalog::partition_job`]), and so is not stored.

use super::catalog_change::CatalogChange;
use super::{DdlPlanner, JobScope, SchemaPlan, Step};
use catalog::partition_job::PartitionChange;

impl DdlPlanner<'_> {
    pub(crate) fn change_partitions(self, scope: JobScope, change: &PartitionChange) -> SchemaPlan {
        // After the first step, no statement adds a row behind the job's fence.
        let mut plan = self.empty_plan(scope, None);
        if !change.emptied.is_empty() {
            plan.push(Step::CheckPartitions);
            plan.push(Step::DeleteRows);
        }
        if change.changes_rule() {
            plan.push(Step::PublishPartitions);
        }
        plan.finish(CatalogChange::Partitions)
    }
}
