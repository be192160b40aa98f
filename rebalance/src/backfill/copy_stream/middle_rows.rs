//! Follows cascades through the rows of a middle table; see [`crate::model::cascade_chain`].

use super::{CHANGED_MAX, CopyStream};
use crate::ReshardError;
use crate::model::moving_table::MovingTable;
use std::collections::{BTreeMap, BTreeSet};

/// A value of a shadow row that rows of a child table may reference.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ReferencedValue {
    /// The primary key of the row that has the value.
    row: Vec<String>,
    /// Index of the child table in the job.
    child: usize,
    /// The condition for the rows that reference the value.
    condition: Box<str>,
}

impl CopyStream {
    /// Reads the referenced values of the shadow rows that match `rows`, if `table` is a middle table.
    pub(super) async fn referenced_values(
        &mut self,
        table: &MovingTable,
        rows: &str,
    ) -> Result<BTreeSet<ReferencedValue>, ReshardError> {
        let mut found = BTreeSet::new();
        if table.middle.is_none() {
            return Ok(found);
        }
        let mut list = vec![table.key.select_list()];
        list.extend(
            table
                .cascades
                .iter()
                .map(|cascade| cascade.referenced_list.clone()),
        );
        let sql = format!(
            "SELECT {} FROM {} WHERE {rows}",
            list.join(", "),
            table.shadow_sql()
        );
        for target in &table.targets {
            let conn = self.writers.on(*target).await?;
            for cells in conn.run(&sql).await?.text_rows()? {
                let mut cells = cells.into_iter();
                let row = Vec::from_iter(cells.by_ref().take(table.key.width()));
                for cascade in &table.cascades {
                    let key = &cascade.references;
                    let is_present = cells.next().is_some_and(|cell| cell == "1");
                    let values = Vec::from_iter(cells.by_ref().take(key.width()));
                    if is_present {
                        found.insert(ReferencedValue {
                            row: row.clone(),
                            child: cascade.table,
                            condition: key.condition_of(&key.literals(&values)).into(),
                        });
                    }
                }
            }
        }
        Ok(found)
    }

    /// Copies again the children of the values in `before` that the shadow rows matching `rows` have lost.
    /// The recursion ends because a job has no cycle of middle tables.
    pub(super) async fn copy_orphans(
        &mut self,
        table: &MovingTable,
        rows: &str,
        before: &BTreeSet<ReferencedValue>,
    ) -> Result<(), ReshardError> {
        if before.is_empty() {
            return Ok(());
        }
        let after = self.referenced_values(table, rows).await?;
        let mut orphans = BTreeMap::<usize, Vec<Box<str>>>::new();
        for lost in before.difference(&after) {
            orphans
                .entry(lost.child)
                .or_default()
                .push(lost.condition.clone());
        }
        for (child, conditions) in orphans {
            for some in conditions.chunks(CHANGED_MAX) {
                Box::pin(self.copy_by_shadow_rows(child, some)).await?;
            }
        }
        Ok(())
    }
}
