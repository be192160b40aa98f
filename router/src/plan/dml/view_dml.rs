//! Plans INSERT, UPDATE and DELETE through a view of one sharded or reference table.

use super::insert;
use crate::Refusal;
use crate::analyze::Analysis;
use crate::plan::dml::staged_write::searched_write_refusal;
use crate::plan::query_plan::CrossShardPlan;
use crate::plan::{Plan, Planner, QueryPlan, Target};
use crate::views::updatable::{NEEDS_STAGING, USES_OTHERS, UpdatableView, refusal};
use errors::ErrorClass;
use sql::Statement;
use sql::insert::Insert;

impl Planner<'_> {
    pub(crate) fn through_view(
        self,
        view: &UpdatableView,
        statement: &Statement,
        analysis: Option<&mut Analysis<'_>>,
    ) -> Result<Plan, Refusal> {
        match (statement, analysis) {
            _ if self.flags.stored_code => Err(refusal(&view.view, USES_OTHERS)),
            (Statement::Insert(Some(insert)), _) => self.insert_through(view, insert),
            (Statement::Update | Statement::Delete, Some(a)) => {
                self.change_through(view, statement, a)
            }
            _ => Err(refusal(
                &view.view,
                "the statement is LOAD DATA, or cannot be parsed",
            )),
        }
    }

    fn insert_through(self, view: &UpdatableView, insert: &Insert) -> Result<Plan, Refusal> {
        let database = insert.table.database.as_deref().or(self.ctx.database);
        let target = database.and_then(|d| self.ctx.catalog.table(d, &insert.table.name));
        if target.is_none_or(|t| t.id != view.view.id) {
            return Err(refusal(&view.view, USES_OTHERS));
        }
        let plan = insert::plan_distributed(self, &view.as_table(insert)?, insert)?;
        view.check_insert(match &plan {
            Plan::Insert(plan) => Some(plan),
            _ => None,
        })?;
        Ok(plan)
    }

    fn change_through(
        self,
        view: &UpdatableView,
        statement: &Statement,
        a: &mut Analysis<'_>,
    ) -> Result<Plan, Refusal> {
        view.check_change(a)?;
        let needs_staging = || refusal(&view.view, NEEDS_STAGING);
        let f = match self.analyzed(statement, a) {
            Ok(Plan::Query(f)) => f,
            Err(e) if e.class() != ErrorClass::Unsupported => return Err(e),
            _ => return Err(needs_staging()),
        };
        // With ORDER BY, LIMIT and similar, the statement runs only if it is routed to a single shard.
        let refusal = match &f.target {
            Target::Keyed { obstacle, .. } if obstacle.is_some() => Some(needs_staging()),
            Target::AllShards if !view.changes_one_row(self.text, self.tokens) => {
                Some(searched_write_refusal(&view.view))
            }
            _ => None,
        };
        let cross_shard = refusal.map(|r| Box::new(CrossShardPlan::refused(r)));
        Ok(Plan::Query(QueryPlan { cross_shard, ..f }))
    }
}
