//! Whether the rows that belong together share a shard.

use crate::analyze::Analysis;
use crate::analyze::instance::TableInstanceId;
use errors::Obstacle;

impl Analysis<'_> {
    /// Checks that all sharded instances are joined key by key, so that partners share a shard.
    pub(crate) fn check_colocation(&mut self) {
        let sharded = self.sharded();
        if let Some(&i) = sharded.iter().find(|i| self.instances[**i].depth > 0) {
            let table = self.instances[i].alias.clone();
            return self.note_obstacle(Obstacle::Subquery { table });
        }
        let Some(&first) = sharded.first() else {
            return;
        };
        // An outer join compares the rows that it looks up alone: from those it keeps there is a way to them,
        // and none back.
        let apart = |start: &TableInstanceId| {
            let reached = self.reached(*start, &sharded);
            sharded.iter().find(|i| !reached.contains(i)).copied()
        };
        let all: Vec<_> = sharded.iter().map(apart).collect();
        if let Some(Some(i)) = all.first()
            && all.iter().all(Option::is_some)
        {
            let alias = |i: TableInstanceId| self.instances[i].alias.clone();
            let (left, right) = (alias(first), alias(*i));
            self.note_obstacle(Obstacle::NotJoinedOnKey { left, right });
        }
    }

    /// Instances whose rows are on the shard of the row of `start` that they stand beside, itself among them.
    fn reached(&self, start: TableInstanceId, sharded: &[TableInstanceId]) -> Vec<TableInstanceId> {
        let mut reached = vec![start];
        let mut at = 0;
        while at < reached.len() {
            for &i in sharded {
                if !reached.contains(&i) && self.leads_to(reached[at], i) {
                    reached.push(i);
                }
            }
            at += 1;
        }
        reached
    }

    /// True if every row of `b` that stands beside one of `a` has its whole sharding key.
    fn leads_to(&self, a: TableInstanceId, b: TableInstanceId) -> bool {
        let (Some(x), Some(y)) = (self.instances[a].sharding(), self.instances[b].sharding())
        else {
            return false;
        };
        let edge = |k: usize| self.facts.edges.contains(&((a, k), (b, k)));
        x.group.id == y.group.id && (0..x.key.len()).all(edge)
    }
}
