//! Colocation check: whether the rows that a join combines are on the same shard.

use crate::analyze::Analysis;
use crate::analyze::instance::TableInstanceId;
use errors::Obstacle;

impl Analysis<'_> {
    /// Records an obstacle unless all sharded instances are joined on their sharding keys.
    pub(crate) fn check_colocation(&mut self) {
        let sharded = self.sharded();
        if let Some(&i) = sharded.iter().find(|i| self.instances[**i].depth > 0) {
            let table = self.instances[i].alias.clone();
            return self.record_obstacle(Obstacle::Subquery { table });
        }
        let Some(&first) = sharded.first() else {
            return;
        };
        // An outer join constrains only its nullable side: edges lead from the preserved side to it, and not
        // back.
        let unreached = |start: &TableInstanceId| {
            let reached = self.reached(*start, &sharded);
            sharded.iter().find(|i| !reached.contains(i)).copied()
        };
        let all: Vec<_> = sharded.iter().map(unreached).collect();
        if let Some(Some(i)) = all.first()
            && all.iter().all(Option::is_some)
        {
            let alias = |i: TableInstanceId| self.instances[i].alias.clone();
            let left = alias(first);
            let right = alias(*i);
            self.record_obstacle(Obstacle::NotJoinedOnKey { left, right });
        }
    }

    /// The instances whose rows are on the same shard as the joined row of `start`, including `start`.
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

    /// True if every row of `b` has the same sharding key as the row of `a` that it is joined to.
    fn leads_to(&self, a: TableInstanceId, b: TableInstanceId) -> bool {
        let (Some(x), Some(y)) = (self.instances[a].sharding(), self.instances[b].sharding())
        else {
            return false;
        };
        let edge = |k: usize| self.constraints.edges.contains(&((a, k), (b, k)));
        x.group.id == y.group.id && (0..x.key.len()).all(edge)
    }
}
