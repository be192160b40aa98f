//! FOR UPDATE on a reference table locks its rows on every shard, on the first one first. Shared locks, those
//! of foreign keys among them, are taken on any one shard, and meet it there.

use super::rows::keyed;
use super::{Forward, Plan, Read, Target};
use crate::Refusal;
use crate::analyze::Analysis;
use crate::views::shows_reference;
use catalog::{Placement, Table};
use errors::{Cause, ErrorClass, ReadError};
use sql::Statement;
use std::sync::Arc;

impl<'a> Read<'a> {
    /// A reference table, or a view of one, that the statement may lock with FOR UPDATE.
    pub(super) fn locked_reference(
        self,
        analysis: Option<&Analysis<'_>>,
    ) -> Option<&'a Arc<Table>> {
        let catalog = self.ctx.catalog;
        if catalog.shards.len() < 2 || !self.lock_clauses().iter().any(|c| c.lock.is_exclusive) {
            return None;
        }
        let understood = analysis.filter(|a| a.is_understood);
        let locks = understood.and_then(|a| self.locks_of_instances(a));
        let is_exclusive = |i: usize| {
            let locks = locks.as_ref();
            locks.is_none_or(|locks| locks[i].is_some_and(|lock| lock.is_exclusive))
        };
        let is_locked = |table: &Table| {
            understood.is_none_or(|a| {
                let is_use = |i: &usize| a.instances[*i].table().is_some_and(|t| t.id == table.id);
                (0..a.instances.len()).filter(is_use).any(is_exclusive)
            })
        };
        let mut tables = self.names.tables.iter();
        tables.find(|t| shows_reference(catalog, t) && is_locked(t))
    }

    /// A plan that takes these locks on all shards, in the place of one that would take them on some.
    pub(super) fn with_reference_locks(
        self,
        statement: &Statement,
        plan: Plan,
        analysis: Option<&Analysis<'_>>,
    ) -> Result<Plan, Refusal> {
        let (f, table) = match (plan, self.locked_reference(analysis)) {
            (Plan::Forward(f), Some(table))
                if !matches!(f.target, Target::Gathered | Target::Everywhere)
                    && !matches!(statement, Statement::Explain(_)) =>
            {
                (f, table.name.to_string())
            }
            (plan, _) => return Ok(plan),
        };
        let refusal = analysis.and_then(|a| a.refusal.as_ref());
        if let Some(refusal) = refusal.filter(|r| r.class() != ErrorClass::Unsupported) {
            // A table that is nowhere, or a temporary one, which other shards do not have.
            return Err(refusal.clone());
        }
        if *statement != Statement::Query {
            let block = "it cannot run on copies of its rows".to_string();
            return Err(ReadError::ReferenceLock { table, block }.into());
        }
        if self.can_run_everywhere() {
            let target = Target::Everywhere;
            return Ok(Plan::Forward(Forward { target, ..f }));
        }
        let why = format!("it locks rows of {table}, which every shard has");
        match self.gather(analysis.map_or_else(Vec::new, keyed), analysis, why) {
            Ok(gather) => Ok(Plan::Forward(f.gathered(gather))),
            Err(refusal) => Err(match refusal.cause() {
                Cause::Read(ReadError::CannotGather { block, .. }) => {
                    let block = block.clone();
                    ReadError::ReferenceLock { table, block }.into()
                }
                _ => refusal,
            }),
        }
    }

    /// True if each shard comes to the same rows, and nothing but locks shows how often it has run.
    fn can_run_everywhere(self) -> bool {
        let t = self.traits;
        let differs = t.skips_locked || t.non_deterministic || t.stored_code;
        let has_effects =
            t.writes_user_variables || t.sets_last_insert_id || t.named_locks || t.may_block;
        let mut tables = self.names.tables.iter();
        !differs && !has_effects && tables.all(|t| t.placement == Placement::Reference)
    }
}
