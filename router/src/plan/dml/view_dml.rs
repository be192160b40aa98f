//! Plans INSERT, UPDATE and DELETE through a view of one sharded or reference table.

use super::insert;
use crate::Refusal;
use crate::analyze::Analysis;
use crate::analyze::dml::changed_instances;
use crate::analyze::views::is_cross_shard_view;
use crate::analyze::views::updatable::{NEEDS_STAGING, USES_OTHERS, UpdatableView, refusal};
use crate::plan::dml::insert::InsertPlan;
use crate::plan::dml::staged_write::searched_write_refusal;
use crate::plan::query_plan::CrossShardPlan;
use crate::plan::{Plan, Planner, QueryPlan, Target};
use catalog::Table;
use errors::ErrorClass;
use sql::Statement;
use sql::insert::Insert;
use std::sync::Arc;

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
        let target = self.ctx.table(&insert.table);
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
        analysis: &mut Analysis<'_>,
    ) -> Result<Plan, Refusal> {
        view.check_change(analysis)?;
        let needs_staging = || refusal(&view.view, NEEDS_STAGING);
        let f = match self.analyzed(statement, analysis) {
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
        let assigned_ids = self
            .assigned_ids(analysis, Some(view))
            .ok_or_else(needs_staging)?;
        Ok(Plan::Query(QueryPlan {
            cross_shard,
            assigned_ids,
            ..f
        }))
    }
}

/// The cross-shard view through which a statement may modify rows, if any.
pub(crate) fn changed_through(
    planner: Planner<'_>,
    statement: &Statement,
) -> Result<Option<UpdatableView>, Refusal> {
    let ctx = planner.ctx;
    let named = &planner.names.tables;
    let is_it = |t: &&Arc<Table>| is_cross_shard_view(ctx.catalog, t);
    let view = match statement {
        // A temporary table is not among the referenced catalog tables.
        Statement::Insert(Some(insert)) if ctx.table(&insert.table).is_none() => None,
        // The target is named first; other tables are only read.
        Statement::Insert(_) | Statement::Load(_) => named.first().filter(is_it).cloned(),
        Statement::Update | Statement::Delete if named.iter().any(|t| is_it(&t)) => {
            let changed = changed_tables(planner).unwrap_or_else(|| named.to_vec());
            changed.iter().find(is_it).cloned()
        }
        _ => None,
    };
    view.map(|view| UpdatableView::of(ctx, &view)).transpose()
}

/// The tables that an UPDATE or DELETE modifies; `None` if it may modify any table that it references.
fn changed_tables(planner: Planner<'_>) -> Option<Vec<Arc<Table>>> {
    let parsed = sql::parse::parse(planner.text, planner.tokens, planner.ctx.mode).ok()?;
    let a = Analysis::of(planner.ctx, planner.text, planner.tokens, &parsed);
    let changed = changed_instances(&a)?.into_iter();
    changed.map(|i| i.table().cloned()).collect()
}

impl UpdatableView {
    /// Refuses an INSERT that may need a staged write.
    pub(crate) fn check_insert(&self, plan: Option<&InsertPlan>) -> Result<(), Refusal> {
        if plan.is_some_and(|p| p.is_empty_row(0)) {
            // MariaDB rejects an empty row through a view, but would not notice once an id is added.
            return Err(refusal(&self.view, "it has a row without values"));
        }
        if plan.is_some_and(InsertPlan::needs_no_staging) {
            Ok(())
        } else {
            Err(refusal(
                &self.view,
                "a server has to compute or read its rows",
            ))
        }
    }
}
