//! Plans FOR UPDATE on reference tables, which locks the rows on every shard, starting with the first. Shared
//! locks, including those of foreign key checks, are taken on any one shard and conflict with it there.

use super::key_locks::KeyLocks;
use crate::Refusal;
use crate::analyze::Analysis;
use crate::analyze::views::reads_reference_table;
use crate::parse::tokens::has_word;
use crate::plan::query_plan::CrossShardPlan;
use crate::plan::routing::query_planner::keyed;
use crate::plan::{Plan, Planner, QueryPlan, Target};
use catalog::{Placement, Table};
use errors::{Cause, ErrorClass, ReadError};
use sql::Statement;
use std::sync::Arc;

impl<'a> Planner<'a> {
    /// A reference table, or a view of one, that the statement may lock with FOR UPDATE.
    pub(crate) fn locked_reference(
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
            understood.is_none_or(|a| a.instances_of(table.id).into_iter().any(is_exclusive))
        };
        let mut tables = self.names.tables.iter();
        tables.find(|t| reads_reference_table(catalog, t) && is_locked(t))
    }

    /// Replaces a plan that would lock reference rows on only some shards with one that locks them on all.
    pub(crate) fn with_reference_locks(
        self,
        statement: &Statement,
        plan: Plan,
        analysis: Option<&Analysis<'_>>,
    ) -> Result<Plan, Refusal> {
        let (f, table) = match (plan, self.locked_reference(analysis)) {
            (Plan::Query(f), Some(table))
                if !matches!(f.target, Target::Gathered | Target::AllShards)
                    && !matches!(statement, Statement::Explain(_)) =>
            {
                (f, table.name.to_string())
            }
            (plan, _) => return Ok(plan),
        };
        let refusal = analysis.and_then(|a| a.refusal.as_ref());
        if let Some(refusal) = refusal.filter(|r| r.class() != ErrorClass::Unsupported) {
            // The table does not exist, or is a temporary table, which other shards do not have.
            return Err(refusal.clone());
        }
        if *statement != Statement::Query {
            let block = "it cannot run on temporary tables".to_string();
            return Err(ReadError::ReferenceLock { table, block }.into());
        }
        let why = format!("it locks rows of the reference table {table}");
        let gather = self.gather(analysis.map_or_else(Vec::new, keyed), analysis, why);
        let gather = gather.map_err(|refusal| match refusal.cause() {
            Cause::Read(ReadError::CannotGather { block, .. }) => {
                let block = block.clone();
                ReadError::ReferenceLock { table, block }.into()
            }
            _ => refusal,
        });
        let direct_locks = self.direct_locks(&f, analysis);
        if let (Err(refusal), None) = (&gather, &direct_locks) {
            return Err(refusal.clone());
        }
        Ok(Plan::Query(QueryPlan {
            target: Target::Gathered,
            cross_shard: Some(Box::new(CrossShardPlan {
                direct_locks,
                ..CrossShardPlan::by(gather)
            })),
            ..f
        }))
    }

    /// Plans the strategies that need no gather; `None` if there are none.
    fn direct_locks(
        self,
        query: &QueryPlan,
        analysis: Option<&Analysis<'_>>,
    ) -> Option<DirectLockPlan> {
        let mut tables = self.names.tables.iter();
        let is_reference_only =
            self.can_run_twice() && tables.all(|t| t.placement == Placement::Reference);
        let by_keys = analysis.and_then(|a| self.key_locks(a));
        let has = |word: &[u8]| has_word(self.text, self.tokens, word);
        let has_limit = has(b"LIMIT") || has(b"FETCH") || has(b"OFFSET") || has(b"ROWNUM");
        let repeatability = match analysis.filter(|a| a.is_understood && a.blocks.len() == 1) {
            None => Repeatability::Uncertain,
            Some(a) if has_limit => {
                let is_one =
                    is_reference_only && a.instances.len() == 1 && !self.flags.calc_found_rows;
                if is_one && a.limit_pushdown(0).is_some_and(|first| first.is_total) {
                    Repeatability::WithGapLocks
                } else {
                    Repeatability::Uncertain
                }
            }
            // A concurrently committed match can remove a row from an outer join.
            Some(a) if (0..a.instances.len()).any(|i| a.is_on_nullable_side(i)) => {
                Repeatability::WithGapLocks
            }
            Some(_) => Repeatability::Always,
        };
        (is_reference_only || by_keys.is_some()).then(|| DirectLockPlan {
            on_shards: QueryPlan {
                cross_shard: None,
                ..query.clone()
            },
            is_reference_only,
            by_keys,
            has_limit,
            repeatability,
        })
    }

    /// True if the statement is deterministic across shards and has no side effects other than locks.
    pub(crate) fn can_run_twice(self) -> bool {
        let t = self.flags;
        let differs = t.skips_locked || t.non_deterministic || t.stored_code;
        let has_effects =
            t.writes_user_variables || t.sets_last_insert_id || t.named_locks || t.may_block;
        !differs && !has_effects
    }
}

/// The strategies for locking reference rows without a gather.
#[derive(Debug, Clone)]
pub(crate) struct DirectLockPlan {
    /// The statement's plan without the locks on other shards.
    pub(crate) on_shards: QueryPlan,
    /// The statement uses only reference tables, so every shard can run it to take the locks.
    pub(crate) is_reference_only: bool,
    pub(crate) by_keys: Option<KeyLocks>,
    pub(crate) has_limit: bool,
    pub(crate) repeatability: Repeatability,
}

/// When a second search finds the rows of the result again, and locks no more rows than the first.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Repeatability {
    Always,
    WithGapLocks,
    Uncertain,
}
