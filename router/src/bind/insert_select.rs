//! Binds an INSERT whose SELECT runs as an input.

use crate::bind::context::RouteContext;
use crate::bind::explain::Explanation;
use crate::bind::filter::FilterText;
use crate::bind::node::{Child, Node, Properties};
use crate::bind::staged_write::StageRoute;
use crate::plan::Shards;
use crate::plan::dml::insert_select::InsertInput;
use crate::plan::dml::staged_write::StagedEffect;
use crate::plan::select::strategy::Strategy;
use catalog::definition::Column;

/// An INSERT ... SELECT with the values of one execution.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InsertSelectRoute {
    /// The staged write, of whose tables no rows are gathered.
    pub stage: StageRoute,
    /// The query, with its locking clause.
    pub input: FilterText,
    /// The target columns, in the order of the query's values.
    pub columns: Vec<Column>,
    /// The shards over which a large result is spread before it is written; empty if it is small.
    pub spool_shards: Shards,
}

impl InsertSelectRoute {
    /// The operator that replaces `stage`, if one applies.
    pub(super) fn of(stage: &StageRoute, cx: &RouteContext<'_>) -> Option<Self> {
        let is_allowed =
            cx.session.choice.allows(Strategy::InsertSelect) && !cx.session.locked_tables;
        Self::with_input(stage, cx, |input| is_allowed && input.streams)
    }

    /// The operator for a `stage` that [`Self::of`] leaves alone, because its query needs temporary tables.
    pub(super) fn with_any_input(stage: &StageRoute, cx: &RouteContext<'_>) -> Option<Self> {
        Self::with_input(stage, cx, |input| !input.streams)
    }

    /// This route for a large result, which is spread over `shards`.
    pub(super) fn spooled_on(&self, mut shards: Shards) -> Self {
        let first = self.stage.gather.gather_shard;
        shards.retain(|shard| *shard != first);
        shards.insert(0, first);
        Self {
            spool_shards: shards,
            ..self.clone()
        }
    }

    fn with_input(
        stage: &StageRoute,
        cx: &RouteContext<'_>,
        is_wanted: impl Fn(&InsertInput) -> bool,
    ) -> Option<Self> {
        let StagedEffect::Added(added) = &stage.staged.effect else {
            return None;
        };
        let plan = added.input.as_deref().filter(|input| is_wanted(input))?;
        let mut input = FilterText::part(plan.query, &cx.args);
        input.push_str(&plan.order);
        if !added.reads_unlocked {
            input.push_str(" LOCK IN SHARE MODE");
        }
        Some(Self {
            stage: stage.clone(),
            input,
            columns: plan.columns.clone(),
            spool_shards: Shards::new(),
        })
    }
}

impl Node for InsertSelectRoute {
    fn properties(&self) -> Properties<'_> {
        Properties {
            name: "insert select",
            strategy: Some(Strategy::InsertSelect),
            ..self.stage.properties()
        }
    }

    fn children(&self) -> Vec<Child<'_>> {
        vec![Child::Input("input", self.input.clone())]
    }

    fn describe(&self, out: &mut Explanation<'_>) {
        out.put(
            "effect",
            "the input fills a temporary table, whose rows are inserted in batches",
        );
        if !self.spool_shards.is_empty() {
            out.put("temporary tables on", out.names(&self.spool_shards));
        }
    }
}
