//! Finds the partitions that one execution of a statement uses. This is for statistics only, so partitions
//! that cannot be determined are omitted.

use crate::bind::args::Args;
use crate::bind::context::RouteContext;
use crate::plan::{Access, InsertPlan, KeyedTable, Plan, QueryPlan, Target};
use catalog::{GroupId, KeyValue, PartitionId, SameName, Sharding};
use smallvec::SmallVec;

/// Maximum number of partitions recorded per statement.
const PARTITIONS_MAX: usize = 256;

/// A list of distinct partitions.
pub type UsedPartitions = SmallVec<[(GroupId, PartitionId); 4]>;

fn note(sharding: &Sharding, key: Option<&[KeyValue]>, out: &mut UsedPartitions) {
    let partitions = sharding.group.partitions();
    let used = match key {
        None => partitions,
        Some(key) => match sharding.group.compiled().partition(key) {
            Ok(at) => partitions.get(at..=at).unwrap_or_default(),
            Err(_) => &[],
        },
    };
    for partition in used {
        let one = (sharding.group.id, partition.id);
        if out.len() < PARTITIONS_MAX && !out.contains(&one) {
            out.push(one);
        }
    }
}

impl Plan {
    /// True if the statement may modify rows.
    pub fn writes(&self) -> bool {
        match self {
            Plan::Query(forward) => forward.access == Access::Write,
            Plan::Insert(_) => true,
            _ => false,
        }
    }

    /// The partitions that the statement uses with the values in `cx`.
    pub fn partitions(&self, cx: &RouteContext<'_>) -> UsedPartitions {
        let mut out = UsedPartitions::new();
        match self {
            Plan::Query(forward) => forward.partitions(&cx.args, &mut out),
            Plan::Insert(insert) => insert.partitions(&cx.args, &mut out),
            _ => {}
        }
        out
    }
}

impl QueryPlan {
    fn partitions(&self, args: &Args<'_>, out: &mut UsedPartitions) {
        if let Target::Keyed { tables, .. } = &self.target {
            tables.iter().for_each(|t| t.partitions(args, out));
        }
    }
}

impl KeyedTable {
    fn partitions(&self, args: &Args<'_>, out: &mut UsedPartitions) {
        let Some(sharding) = self.table.sharding() else {
            return;
        };
        if !self.each_key(args, |key| note(sharding, Some(key), out)) {
            note(sharding, None, out);
        }
    }
}

impl InsertPlan {
    fn partitions(&self, args: &Args<'_>, out: &mut UsedPartitions) {
        let Some(sharding) = self.table.sharding() else {
            return;
        };
        for row in 0..self.row_count().min(PARTITIONS_MAX) {
            if self.generates_key(row, args) {
                continue;
            }
            if let Ok(key) = self.row_key(row, None, args) {
                note(sharding, Some(&key), out);
            }
        }
    }

    /// True if the sharding key contains the AUTO_INCREMENT column.
    pub(super) fn key_is_id(&self) -> bool {
        let id = self.table.auto_increment.as_ref().map(|a| &a.column);
        let key = self.table.sharding().map_or(&[][..], |s| &s.key);
        id.is_some_and(|id| key.iter().any(|k| k.name.is_name(id)))
    }
}
