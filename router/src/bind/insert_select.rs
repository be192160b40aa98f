//! Binds an INSERT whose SELECT runs as an input.

use crate::bind::context::RouteContext;
use crate::bind::explain::Explanation;
use crate::bind::filter::FilterText;
use crate::bind::node::{Child, Node, Properties};
use crate::bind::staged_write::StageRoute;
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
}

impl InsertSelectRoute {
    /// The operator that replaces `stage`, if one applies.
    pub(super) fn of(stage: &StageRoute, cx: &RouteContext<'_>) -> Option<Self> {
        let StagedEffect::Added(added) = &stage.staged.effect else {
            return None;
        };
        let is_allowed =
            cx.session.choice.allows(Strategy::InsertSelect) && !cx.session.locked_tables;
        let plan = added.input.as_ref().filter(|_| is_allowed)?;
        let mut input = FilterText::part(plan.query, &cx.args);
        input.push_str(&plan.order);
        if !added.reads_unlocked {
            input.push_str(" LOCK IN SHARE MODE");
        }
        Some(Self {
            stage: stage.clone(),
            input,
            columns: plan.columns.clone(),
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
    }
}
