//! Binds a broadcast join: the rows to copy, and the shards that receive them.

use crate::bind::context::RouteContext;
use crate::bind::explain::Explanation;
use crate::bind::gather::GatherRoute;
use crate::bind::node::{Child, Node, Properties, Steps};
use crate::bind::operator::Operator;
use crate::bind::scatter::ScatterEffect;
use crate::plan::select::broadcast::Broadcast;
use crate::plan::select::gather::GatherTable;
use crate::plan::select::merge::Merge;
use crate::plan::select::partial_aggregation::Partial;
use crate::plan::select::strategy::Strategy;
use crate::plan::{KeyedTable, Shards};

/// A broadcast join with the values of one execution.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BroadcastRoute {
    /// The shards that receive the tables and run the statement.
    pub shards: Shards,
    /// Collects the tables on one of these shards, from where they are copied to all of them.
    pub gather: GatherRoute,
    /// The operators that may run the statement then, in order of preference; never empty.
    pub children: Vec<Operator>,
}

impl Broadcast {
    /// True if `table` is copied.
    pub(super) fn sends(&self, table: &GatherTable) -> bool {
        self.gather.tables.iter().any(|t| t.name == table.name)
    }

    /// Routes the join with the values of one execution; `None` if they or the session rule it out.
    pub(super) fn route(&self, cx: &RouteContext<'_>) -> Option<BroadcastRoute> {
        let shards = KeyedTable::shards_of_all(&self.local, &cx.args);
        let mut gather = self.gather.route(cx).ok()?;
        gather.gather_shard = *shards.first()?;
        let children = colocated_operators(
            &shards,
            self.is_scatter,
            self.merge.as_ref(),
            self.partial.as_ref(),
            cx,
        );
        (!children.is_empty()).then_some(BroadcastRoute {
            shards,
            gather,
            children,
        })
    }
}

/// The operators that may run a shard-local query on `shards`, in order of preference.
pub(super) fn colocated_operators(
    shards: &Shards,
    is_scatter: bool,
    merge: Option<&Merge>,
    partial: Option<&Partial>,
    cx: &RouteContext<'_>,
) -> Vec<Operator> {
    match shards[..] {
        [one] => vec![Operator::One(one)],
        _ if is_scatter && cx.session.select_limit.is_none() => {
            vec![Operator::scatter(shards.clone(), ScatterEffect::Read)]
        }
        _ => {
            let merge = merge.and_then(|m| m.route(cx, shards));
            let partial = partial.and_then(|p| p.route(cx));
            merge
                .map(|m| Operator::Merge(Box::new(m)))
                .into_iter()
                .chain(partial)
                .collect()
        }
    }
}

impl Node for BroadcastRoute {
    fn properties(&self) -> Properties<'_> {
        Properties {
            name: "broadcast join",
            shards: &self.shards,
            strategy: Some(Strategy::Broadcast),
            needs_read_views: true,
            steps: Steps::Statement,
            ..self.gather.properties()
        }
    }

    fn describe(&self, out: &mut Explanation<'_>) {
        let effect = "the fetched tables are copied to the shards for the first child that applies";
        out.put("effect", effect);
    }

    fn children(&self) -> Vec<Child<'_>> {
        let mut all = self.gather.fetch_nodes();
        all.extend(self.children.iter().map(|c| Child::Operator(c.node())));
        all
    }
}
