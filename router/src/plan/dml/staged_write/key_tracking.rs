//! UPDATE and DELETE that may change the values of global keys. A single-table statement runs unchanged on
//! its shards, between two reads of its rows' keys. Any other is staged.

use crate::Refusal;
use crate::analyze::Analysis;
use crate::analyze::block::BlockKind;
use crate::analyze::condition::source;
use crate::analyze::dml::{changed_columns, is_multi_table_delete};
use crate::parse::statement_flags::StatementFlags;
use crate::parse::tokens::{is_any_word, is_word};
use crate::parse::value_source::ValueSource;
use crate::plan::global_keys::GlobalKeys;
use crate::plan::query_plan::CrossShardPlan;
use crate::plan::{Plan, Planner, Target};
use sql::{Op, TokenKind, TokenRange};
use std::sync::Arc;

/// How the changes of global keys are determined.
#[derive(Debug, Clone)]
pub enum KeyTracking {
    /// By reading the rows before and after the statement.
    Direct(TrackedChange),
    /// By a staged write.
    Staged,
    /// By a staged write if possible. The statement only deletes, which leaves harmless entries otherwise.
    Optional,
}

/// A single-table UPDATE or DELETE whose rows can be read beforehand.
#[derive(Debug, Clone)]
pub struct TrackedChange {
    /// The keys of the table.
    pub keys: Arc<GlobalKeys>,
    /// True for a DELETE.
    pub deletes: bool,
    /// The table reference.
    pub(crate) table: TokenRange,
    /// The WHERE clause, and for a DELETE also ORDER BY.
    pub(crate) condition: TokenRange,
    pub(crate) limit: Option<ValueSource>,
}

impl Planner<'_> {
    /// Adds key tracking to the plan of an UPDATE or DELETE that may change a global key.
    pub(crate) fn with_key_tracking(
        self,
        plan: Plan,
        analysis: Option<&Analysis<'_>>,
    ) -> Result<Plan, Refusal> {
        let Plan::Query(mut f) = plan else {
            return Ok(plan);
        };
        let assigned = match analysis.and_then(|a| a.blocks.first()).map(|b| b.kind) {
            Some(BlockKind::Update(update)) => Some(changed_columns(update)),
            _ => None,
        };
        let deletes = self.deletes();
        let mut targets = self.targets(analysis);
        targets.retain(|table| match &assigned {
            _ if deletes => !table.options.global_indexes.is_empty(),
            Some(columns) => columns.iter().any(|c| table.is_globally_unique_column(c)),
            None => table.sequence_key().is_some() || table.indexed_keys().next().is_some(),
        });
        let Some(table) = targets.first() else {
            return Ok(Plan::Query(f));
        };
        let Some(keys) = GlobalKeys::of(self.ctx.catalog, table)? else {
            return Ok(Plan::Query(f));
        };
        let mut cross_shard = f.cross_shard.take().unwrap_or_else(|| {
            let keyed = match &f.target {
                Target::Keyed { tables, .. } => tables.clone(),
                _ => Vec::new(),
            };
            let why = "it may change a key that is unique across shards";
            let staged = self.change_plan(keyed, analysis, why);
            Box::new(staged.unwrap_or_else(CrossShardPlan::refused))
        });
        cross_shard.tracking = Some(match analysis.and_then(|a| self.tracked_change(a, keys)) {
            Some(change) => KeyTracking::Direct(change),
            None if deletes => KeyTracking::Optional,
            None => KeyTracking::Staged,
        });
        f.cross_shard = Some(cross_shard);
        Ok(Plan::Query(f))
    }

    fn tracked_change(
        self,
        analysis: &Analysis<'_>,
        keys: Arc<GlobalKeys>,
    ) -> Option<TrackedChange> {
        let ([block], [_]) = (&analysis.blocks[..], &analysis.instances[..]) else {
            return None;
        };
        let deletes = self.deletes();
        let limit = match &block.limit {
            Some(limit) => Some(source(analysis.tokens, limit.expr)?),
            None => None,
        };
        // The first of these keywords, or the end of the statement.
        let find = |words: &[&[u8]]| {
            let is_it = |at: &usize| {
                let is_name = *at > 0 && self.tokens[at - 1].kind == TokenKind::Op(Op::Dot);
                let token = self.tokens[*at];
                token.kind == TokenKind::Op(Op::Semicolon)
                    || !is_name && is_any_word(self.text, token, words)
            };
            sql::parse::top_level(self.tokens)
                .find(is_it)
                .unwrap_or(self.tokens.len()) as u32
        };
        let start = find(&[b"WHERE", b"ORDER", b"LIMIT"]);
        let (table, condition) = if deletes {
            let table = TokenRange::new(find(&[b"FROM"]) + 1, start);
            (table, TokenRange::new(start, find(&[b"LIMIT"])))
        } else {
            let is_modifier = |at: &u32| {
                let token = self.tokens[*at as usize];
                token.kind == TokenKind::Hint || is_word(self.text, token, b"LOW_PRIORITY")
            };
            let set = find(&[b"SET"]);
            let first = (1..set).find(|at| !is_modifier(at))?;
            (
                TokenRange::new(first, set),
                TokenRange::new(start, find(&[b"ORDER", b"LIMIT"])),
            )
        };
        let flags = StatementFlags::of(self.text, self.tokens.get(start as usize..)?);
        let calls_stored_function = analysis.calls.iter().any(|call| {
            (call.function.is_none() || call.is_stored)
                && call.tokens.is_none_or(|t| t.start >= start)
        });
        let is_repeatable = !(flags.non_deterministic
            || flags.uses_session_values()
            || flags.sets_last_insert_id
            || calls_stored_function);
        let is_plain = analysis.is_exactly_analyzed()
            && sql::parse::verb_at(self.text, self.tokens) == 0
            && !is_multi_table_delete(analysis)
            && !self.flags.writes_user_variables
            && !self.has_word(b"RETURNING")
            && !self.has_word(b"IGNORE");
        let is_found_again = keys.primary().is_some() || deletes && limit.is_none();
        (is_repeatable && is_plain && is_found_again).then_some(TrackedChange {
            keys,
            deletes,
            table,
            condition,
            limit,
        })
    }
}
