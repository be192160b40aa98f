//! INSERT, UPDATE and DELETE through a view of one table with rows on several shards.

use super::forward::Together;
use super::{Forward, Plan, Read, Target, insert};
use crate::Refusal;
use crate::analyze::Analysis;
use crate::plan::staged::no_search;
use crate::views::updatable::{NEEDS_COPIES, USES_OTHERS, UpdatableView, refusal};
use errors::ErrorClass;
use sql::Statement;
use sql::insert::Insert;

impl Read<'_> {
    pub(super) fn through_view(
        self,
        view: &UpdatableView,
        statement: &Statement,
        analysis: Option<&mut Analysis<'_>>,
    ) -> Result<Plan, Refusal> {
        match (statement, analysis) {
            _ if self.traits.stored_code => Err(refusal(&view.view, USES_OTHERS)),
            (Statement::Insert(Some(insert)), _) => self.insert_through(view, insert),
            (Statement::Update | Statement::Delete, Some(a)) => {
                self.change_through(view, statement, a)
            }
            _ => Err(refusal(
                &view.view,
                "it is LOAD DATA, or its syntax is not understood",
            )),
        }
    }

    fn insert_through(self, view: &UpdatableView, insert: &Insert) -> Result<Plan, Refusal> {
        let database = insert.table.database.as_deref().or(self.ctx.database);
        let target = database.and_then(|d| self.ctx.catalog.table(d, &insert.table.name));
        if target.is_none_or(|t| t.id != view.view.id) {
            return Err(refusal(&view.view, USES_OTHERS));
        }
        let plan = insert::on_several(self, &view.as_table(insert)?, insert)?;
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
        let needs_copies = || refusal(&view.view, NEEDS_COPIES);
        let f = match self.analyzed(statement, a) {
            Ok(Plan::Forward(f)) => f,
            Err(e) if e.class() != ErrorClass::Unsupported => return Err(e),
            _ => return Err(needs_copies()),
        };
        // With ORDER BY, LIMIT and the like it runs where its values lead to one shard.
        let refusal = match &f.target {
            Target::Keyed { obstacle, .. } if obstacle.is_some() => Some(needs_copies()),
            Target::Everywhere if !view.changes_one_row(self.text, self.tokens) => {
                Some(no_search(&view.view))
            }
            _ => None,
        };
        let together = refusal.map(|r| Box::new(Together::refused(r)));
        Ok(Plan::Forward(Forward { together, ..f }))
    }
}
