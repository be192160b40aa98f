//! FOR UPDATE on a reference table locks its rows on every shard, on the first one first. Shared locks, those
//! of foreign keys among them, are taken on any one shard, and meet it there.

use super::forward::{Together, check_write};
use super::locks_by_key::KeyLocks;
use super::rows::keyed;
use super::{Forward, Operator, Plan, Read, RouteContext, Target};
use crate::Refusal;
use crate::analyze::Analysis;
use crate::traits::is_word;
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
        let why = format!("it locks rows of {table}, which every shard has");
        let gather = self.gather(analysis.map_or_else(Vec::new, keyed), analysis, why);
        let gather = gather.map_err(|refusal| match refusal.cause() {
            Cause::Read(ReadError::CannotGather { block, .. }) => {
                let block = block.clone();
                ReadError::ReferenceLock { table, block }.into()
            }
            _ => refusal,
        });
        let uncopied = self.uncopied(&f, analysis);
        if let (Err(refusal), None) = (&gather, &uncopied) {
            return Err(refusal.clone());
        }
        Ok(Plan::Forward(Forward {
            target: Target::Gathered,
            together: Some(Box::new(Together {
                uncopied,
                ..Together::by(gather)
            })),
            ..f
        }))
    }

    /// `None` if copies are the only way.
    fn uncopied(self, f: &Forward, analysis: Option<&Analysis<'_>>) -> Option<Uncopied> {
        let mut tables = self.names.tables.iter();
        let is_alone = self.can_run_twice() && tables.all(|t| t.placement == Placement::Reference);
        let by_keys = analysis.and_then(|a| self.key_locks(a));
        let has = |word: &[u8]| self.tokens.iter().any(|t| is_word(self.text, *t, word));
        let has_limit = has(b"LIMIT") || has(b"FETCH") || has(b"OFFSET") || has(b"ROWNUM");
        let found_again = match analysis.filter(|a| a.is_understood && a.blocks.len() == 1) {
            None => FoundAgain::Perhaps,
            Some(a) if has_limit => {
                let is_one = is_alone && a.instances.len() == 1 && !self.traits.calc_found_rows;
                match is_one && a.first_rows(0).is_some_and(|first| first.is_total) {
                    true => FoundAgain::WithGapLocks,
                    false => FoundAgain::Perhaps,
                }
            }
            // A partner that is committed meanwhile can take a row out of an outer join.
            Some(a) if (0..a.instances.len()).any(|i| a.may_be_missing(i)) => {
                FoundAgain::WithGapLocks
            }
            Some(_) => FoundAgain::Always,
        };
        (is_alone || by_keys.is_some()).then(|| Uncopied {
            on_shards: Forward {
                together: None,
                ..f.clone()
            },
            is_alone,
            by_keys,
            has_limit,
            found_again,
        })
    }

    /// True if each shard judges rows alike, and nothing but locks shows how often it has run.
    pub(super) fn can_run_twice(self) -> bool {
        let t = self.traits;
        let differs = t.skips_locked || t.non_deterministic || t.stored_code;
        let has_effects =
            t.writes_user_variables || t.sets_last_insert_id || t.named_locks || t.may_block;
        !differs && !has_effects
    }
}

/// The ways of such a read that need no copies.
#[derive(Debug, Clone)]
pub(super) struct Uncopied {
    /// Its plan without the locks on other shards.
    on_shards: Forward,
    /// It has reference tables alone, so that each shard can run it for its locks.
    is_alone: bool,
    by_keys: Option<KeyLocks>,
    has_limit: bool,
    found_again: FoundAgain,
}

/// When a second search comes to the rows of the answer, and locks no more than the first.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum FoundAgain {
    Always,
    WithGapLocks,
    Perhaps,
}

impl Uncopied {
    /// `None` if it runs on copies, or has their refusal.
    fn route(&self, cx: &RouteContext<'_>, may_copy: bool) -> Option<Operator> {
        let has_select_limit = cx.session.select_limit.is_some();
        let is_exact = match self.found_again {
            FoundAgain::Always => !has_select_limit,
            FoundAgain::WithGapLocks => !has_select_limit && !cx.session.locks_no_gaps,
            FoundAgain::Perhaps => false,
        };
        let everywhere = || Operator::LockEverywhere(cx.catalog.shards.keys().copied().collect());
        if is_exact && self.is_alone {
            return Some(everywhere());
        }
        let shards = match self.on_shards.route(cx) {
            Ok(Operator::One(shard)) if is_exact || !may_copy => Some([shard][..].into()),
            Ok(Operator::Scatter(shards)) if !may_copy => Some(shards),
            _ => None,
        };
        if let Some((keys, shards)) = self.by_keys.as_ref().zip(shards) {
            return Some(Operator::LockByKeys(Box::new(keys.route(shards, &cx.args))));
        }
        let has_choice = self.has_limit || has_select_limit;
        (self.is_alone && !may_copy && !has_choice).then(everywhere)
    }
}

impl Forward {
    /// The operator of such a read, if it needs no copies this time.
    pub(super) fn without_copies(
        &self,
        cx: &RouteContext<'_>,
    ) -> Option<Result<Operator, Refusal>> {
        let together = self.together.as_ref()?;
        let may_copy = together.gather.is_ok() && !cx.session.has_no_copies;
        let uncopied = together.uncopied.as_ref()?;
        if cx.session.cursor {
            return Some(Err(ReadError::Cursor.into()));
        }
        let operator = uncopied.route(cx, may_copy)?;
        Some(check_write(self.traits, cx.session).map(|()| operator))
    }
}
