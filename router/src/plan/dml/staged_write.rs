//! Plans staged writes, for DML that no shard can run on its own rows alone: the statement runs on gathered
//! temporary tables, and its changes are then applied to the shards.

mod apply_order;
mod assigned_id;
mod delete_returning;
mod foreign_key_actions;
mod key_tracking;
mod partitioned;
mod reference_search;
mod row_statement;
mod self_update;
mod staging_table;
mod triggered_update;
mod triggers;
mod upsert;

pub use apply_order::{CascadeHandling, ChangeOrder};
pub use assigned_id::AssignedId;
pub use delete_returning::without_condition;
pub use key_tracking::{KeyTracking, TrackedChange};
pub(in crate::plan) use reference_search::searched_write_refusal;
pub use row_statement::RowStatement;
pub use self_update::SelfUpdate;
pub use staging_table::{ROW_COLUMN, StagingDefinition, StagingTable};
pub(super) use triggered_update::changes_implicitly;
pub use triggered_update::{MATCHED_COLUMN, TriggeredUpdate};
pub(crate) use triggers::is_trigger_refusal;
pub use upsert::Upsert;

use crate::Refusal;
use crate::analyze::Analysis;
use crate::analyze::block::{Block, BlockKind, ColumnAssignment};
use crate::analyze::dml::{may_change, updates_key};
use crate::analyze::instance::TableInstance;
use crate::analyze::table_references::is_temporary;
use crate::analyze::table_references::{ReferencedTables, referenced_tables};
use crate::parse::statement_flags::StatementFlags;
use crate::parse::tokens::{has_word, is_word};
use crate::plan::dml::insert::{DuplicateHandling, source_column_rewrites};
use crate::plan::dml::insert_select::InsertInput;
use crate::plan::global_keys::GlobalKeys;
use crate::plan::query_plan::CrossShardPlan;
use crate::plan::select::gather::reopen::subquery_reads_target;
use crate::plan::select::gather::{ResultUse, partition_refusal};
use crate::plan::{Access, KeyedTable, Plan, Planner, QueryPlan, Target};
use catalog::definition::Column;
use catalog::{Placement, SameName, Table, TableName};
use errors::{Cause, ErrorClass, InsertError, Obstacle, ReadError, WriteError};
use sql::TokenRange;
use sql::insert::{Insert, InsertSource, InsertVerb};
use sql::load_data::Load;
use sqlparser::ast::Expr;
use std::sync::Arc;

/// The first MySQL version with INVISIBLE columns, which number the rows of a staging table.
const INVISIBLE_ON_MYSQL: u32 = 80_023;

/// A staged write: the tables that it changes, and how the changes are applied to the shards.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StagedWrite {
    /// The tables that the statement may change.
    pub targets: Vec<Arc<Table>>,
    /// How the rows of the targets change.
    pub effect: StagedEffect,
    /// The deleted rows are returned to the client (RETURNING).
    pub returning: bool,
    /// The statement is UPDATE IGNORE or DELETE IGNORE.
    pub ignores: bool,
    /// The order in which an UPDATE or DELETE is applied.
    pub order: ChangeOrder,
    /// Set for an INSERT that updates existing rows as well as adding new ones.
    pub upsert: Option<Upsert>,
    /// Set for an UPDATE whose table has triggers.
    pub triggered: Option<TriggeredUpdate>,
    /// Set for an UPDATE that changes its table through two references, on MySQL.
    pub self_update: Option<SelfUpdate>,
}

/// How a staged write changes the rows of a target.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum StagedEffect {
    /// Rows are updated or deleted.
    Changed,
    /// Rows are inserted.
    Added(Added),
}

/// How staged rows are inserted into their table.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Added {
    /// INSERT, INSERT IGNORE or REPLACE.
    pub verb: InsertVerb,
    /// The tokens from ON DUPLICATE KEY UPDATE to the end.
    pub on_duplicate: Option<TokenRange>,
    /// References to the SELECT's columns in that clause, each with its replacement for the shards.
    pub of_query: Vec<(TokenRange, String)>,
    /// One of these references, whose replacement is exact only if its values are stored without a warning.
    pub converted_column: Option<String>,
    /// The tokens from RETURNING to the end; never set together with IGNORE or `on_duplicate`.
    pub returning: Option<TokenRange>,
    /// The number of parameters before these clauses.
    pub params_before: u16,
    /// What the statement does with duplicates of global keys.
    pub handling: DuplicateHandling,
    /// A row specifies DEFAULT for the AUTO_INCREMENT column.
    pub has_default_id: bool,
    /// A query fills a temporary table, and so takes no locks. Binding clears this from REPEATABLE READ up.
    pub reads_unlocked: bool,
    /// The query, if its result can fill the staging table directly.
    pub input: Option<Arc<InsertInput>>,
}

impl StagedWrite {
    /// A write without any of the optional parts.
    fn plain(targets: Vec<Arc<Table>>, effect: StagedEffect) -> Self {
        Self {
            targets,
            effect,
            returning: false,
            ignores: false,
            order: ChangeOrder::default(),
            upsert: None,
            triggered: None,
            self_update: None,
        }
    }

    /// True if the write may change `table`.
    pub fn changes(&self, table: &TableName) -> bool {
        self.targets.iter().any(|t| t.name == *table)
    }

    fn changes_rows_of(&self, table: &TableName) -> bool {
        self.changes(table) && self.effect == StagedEffect::Changed
    }

    /// The locking clause for fetching `table`, which takes the same locks as a single server would.
    pub fn lock_of(&self, table: &TableName) -> &'static [u8] {
        if self.changes_rows_of(table) {
            b"FOR UPDATE"
        } else if matches!(&self.effect, StagedEffect::Added(added) if added.reads_unlocked) {
            b""
        } else {
            b"LOCK IN SHARE MODE"
        }
    }
}

impl Planner<'_> {
    /// Adds a staged write to the plan of an UPDATE or DELETE that the shards cannot always run locally.
    pub(crate) fn or_staged(
        self,
        analysis: Option<&Analysis<'_>>,
        planned: Result<Plan, Refusal>,
    ) -> Result<Plan, Refusal> {
        let locks_elsewhere = |a| !writes_reference(a) && self.locked_reference(Some(a)).is_some();
        let moves =
            analysis.is_some_and(|a| updates_key(a) || changes_reference(a) || locks_elsewhere(a));
        let (forward, keyed, why) = match planned {
            Ok(Plan::Query(f)) => {
                let (keyed, alone) = match &f.target {
                    Target::Keyed {
                        tables,
                        unsharded_on,
                        obstacle,
                        ..
                    } => (tables.clone(), unsharded_on.is_none() && obstacle.is_none()),
                    _ => (Vec::new(), true),
                };
                if alone && !moves {
                    return Ok(Plan::Query(self.with_staged_search(f, analysis)));
                }
                let why = match (&f.target, moves) {
                    (_, true) => "it may change or lock rows on other shards".to_string(),
                    (
                        Target::Keyed {
                            obstacle: Some(why),
                            ..
                        },
                        _,
                    ) => why.to_string(),
                    _ => Obstacle::UnshardedTable.to_string(),
                };
                (Ok(f), keyed, why)
            }
            Err(refusal) if is_cross_shard_refusal(&refusal) => {
                let why = refusal.to_string();
                (Err(refusal), Vec::new(), why)
            }
            other => return other,
        };
        match (self.change_plan(keyed, analysis, &why), forward) {
            // The row may have to move, whichever shards the conditions select.
            (Ok(cross_shard), Ok(f)) if moves => Ok(Plan::Query(QueryPlan {
                cross_shard: Some(Box::new(cross_shard)),
                target: Target::Gathered,
                ..f
            })),
            (Ok(cross_shard), Ok(f)) => Ok(Plan::Query(QueryPlan {
                cross_shard: Some(Box::new(cross_shard)),
                ..f
            })),
            (Ok(cross_shard), Err(_)) => Ok(self.only_staged(cross_shard)),
            // A lookup may show that the sharding key keeps its value.
            (Err(why), Ok(f)) if is_trigger_refusal(&why) && analysis.is_some_and(updates_key) => {
                Ok(Plan::Query(f.refused(why)))
            }
            (Err(why), Ok(_)) if moves => Err(why),
            (Err(why), Ok(mut f)) => {
                let mut cross_shard = CrossShardPlan::refused(why);
                cross_shard.read.subqueries = analysis.and_then(|a| self.subqueries_of_write(a));
                f.cross_shard = Some(Box::new(cross_shard));
                Ok(Plan::Query(f))
            }
            // Such a view can only be gathered, so report what prevents the gather.
            (Err(why), Err(_)) if self.names.gathered_view.is_some() => Err(why),
            (Err(_), Err(refusal)) => Err(refusal),
        }
    }

    pub(crate) fn has_call(self, word: &[u8]) -> bool {
        let opens = |t: sql::Token| t.kind == sql::TokenKind::Op(sql::Op::LParen);
        self.tokens
            .windows(2)
            .any(|w| opens(w[1]) && is_word(self.text, w[0], word))
    }

    pub(crate) fn has_word(self, word: &[u8]) -> bool {
        has_word(self.text, self.tokens, word)
    }

    /// Plans an UPDATE or DELETE as a write by key and as a staged write. Fails if neither is possible.
    fn change_plan(
        self,
        keyed: Vec<KeyedTable>,
        analysis: Option<&Analysis<'_>>,
        why: &str,
    ) -> Result<CrossShardPlan, Refusal> {
        if let Some(by_key) = analysis.and_then(|a| self.write_by_count(a)) {
            let table = by_key.target.keys.table.name.to_string();
            return Ok(CrossShardPlan {
                by_key: Some(by_key),
                ..CrossShardPlan::refused(WriteError::StagedWithoutKey { table }.into())
            });
        }
        let staged = self.check_change(analysis, why)?;
        let plan = self.staged(self, keyed, analysis, why.into(), staged.clone());
        // A staged UPDATE fails when it has to move a row of a table with triggers.
        let has_triggers = staged
            .targets
            .iter()
            .any(|t| !t.definition.triggers.is_empty());
        let can_stage = plan.is_ok() && (self.deletes() || !has_triggers);
        match analysis.and_then(|a| self.write_by_key(a, &staged, can_stage)) {
            None => plan,
            by_key => Ok(CrossShardPlan {
                by_key,
                ..plan.unwrap_or_else(CrossShardPlan::refused)
            }),
        }
    }

    /// Plans the changes of an UPDATE or DELETE, or refuses it if staging cannot reproduce them.
    fn check_change(
        self,
        analysis: Option<&Analysis<'_>>,
        why: &str,
    ) -> Result<StagedWrite, Refusal> {
        let mut targets = self.targets(analysis);
        let mut staged = StagedWrite {
            order: self.change_order(analysis, &mut targets),
            self_update: analysis.and_then(|a| self.self_update(a)),
            returning: self.has_word(b"RETURNING"),
            ignores: self
                .tokens
                .iter()
                .skip(sql::parse::verb_at(self.text, self.tokens))
                .take(4)
                .any(|t| is_word(self.text, *t, b"IGNORE")),
            ..StagedWrite::plain(targets, StagedEffect::Changed)
        };
        staged.triggered = analysis.and_then(|a| self.triggered_update(a, &staged));
        let assignments = analysis.and_then(|a| a.blocks.first());
        let assignments = assignments.map_or(&[][..], |b| &b.assignments);
        for table in &staged.targets {
            if is_temporary(table) {
                let table = table.name.to_string();
                return Err(ReadError::CrossShardTemporary { table }.into());
            }
            if table.definition.lacks_primary_key() {
                let table = table.name.to_string();
                return Err(WriteError::StagedWithoutKey { table }.into());
            }
            check_generated(table, |column| {
                assignments.iter().any(|a| assigns_value(a, &column.name))
            })?;
        }
        self.check_views(analysis, &staged.targets, why)?;
        self.check_foreign_key_actions(analysis, &staged.targets, why)?;
        if !staged.returning || delete_returning::can_return(self.text, self.tokens) {
            return self.check_reads(staged, analysis, why);
        }
        let table = staged.targets.first().map(|t| t.name.to_string());
        let table = table.unwrap_or_default();
        Err(InsertError::Returning { table }.into())
    }

    /// Refuses statements that MySQL would reject, but that would succeed on temporary tables.
    fn check_reads(
        self,
        staged: StagedWrite,
        analysis: Option<&Analysis<'_>>,
        why: &str,
    ) -> Result<StagedWrite, Refusal> {
        if self.ctx.flavor.mariadb {
            return Ok(staged);
        }
        let targets: Vec<&TableName> = staged.targets.iter().map(|t| &t.name).collect();
        if analysis.is_some_and(|a| subquery_reads_target(a, &targets)) {
            let block = "a subquery reads the target table, which MySQL rejects with error 1093";
            let why = why.to_string();
            let block = block.to_string();
            return Err(ReadError::CannotGather { why, block }.into());
        }
        if staged.self_update.is_none() && analysis.is_some_and(changes_table_twice) {
            let why = why.to_string();
            let block = "it may modify one table through several references".to_string();
            return Err(ReadError::CannotGather { why, block }.into());
        }
        self.check_reopen(None, why)?;
        Ok(staged)
    }

    /// Plans an INSERT or REPLACE whose rows are known only after it has run.
    pub(crate) fn staged_insert(
        self,
        insert: &Insert,
        table: &Arc<Table>,
    ) -> Result<Plan, Refusal> {
        if is_temporary(table) && self.flags.locking {
            let table = table.name.to_string();
            return Err(ReadError::CrossShardTemporary { table }.into());
        }
        if self.has_subquery_on_duplicate(insert) && self.can_stage_subqueries(insert, table) {
            self.staged_upsert(insert, table, "ON DUPLICATE KEY UPDATE has a subquery")
        } else {
            self.staged_new_rows(insert, table)
        }
    }

    /// The staging table yields the new rows, and the shards detect their duplicates.
    fn staged_new_rows(self, insert: &Insert, table: &Arc<Table>) -> Result<Plan, Refusal> {
        self.check_returning(insert, table)?;
        super::insert::check_on_duplicate(self, table, insert)?;
        self.check_tail(insert, table)?;
        let has_query = matches!(insert.source, InsertSource::Select(_));
        if has_query {
            check_generated(table, |column| match &insert.columns {
                Some(named) => named.iter().any(|n| n.is_name(&column.name)),
                None => !column.invisible,
            })?;
        }
        let from = match &insert.source {
            InsertSource::Select(at) => *at,
            InsertSource::Values(rows) => rows.first().map_or(0, |r| r.tokens.start),
            InsertSource::Set(values) => values.first().map_or(0, |v| v.tokens.start),
        };
        let source = self.tokens.get(from as usize..insert.tail as usize);
        let source = source.unwrap_or_default();
        let names = referenced_tables(self.ctx.catalog, self.ctx.database, self.text, source);
        let rest = self.tokens.get(from as usize..).unwrap_or_default();
        let seq_shard = self.insert_sequence_shard(insert);
        let mut inner = Planner {
            tokens: rest,
            names: &names,
            ..self
        };
        inner.flags.sequences &= seq_shard.is_none();
        let parse = || sql::parse::parse(self.text, self.tokens, self.ctx.mode).ok();
        let parsed = has_query.then(parse).flatten();
        let analysis = parsed
            .as_ref()
            .map(|p| Analysis::of(self.ctx, self.text, self.tokens, p));
        let refusal = analysis.as_ref().and_then(|a| a.refusal.as_ref());
        if let Some(refusal) = refusal.filter(|r| r.class() != ErrorClass::Unsupported) {
            // The table is unknown, or is a session's temporary table.
            return Err(refusal.clone());
        }
        let analysis = analysis.as_ref().filter(|a| a.refusal.is_none());
        let input = analysis
            .filter(|_| seq_shard.is_none())
            .and_then(|a| self.insert_input(insert, table, a));
        let rewrites = source_column_rewrites(self, insert, table, &names, analysis)?;
        let tail = TokenRange::new(insert.tail, self.tokens.len() as u32);
        let keys = GlobalKeys::of(self.ctx.catalog, table)?;
        let added = Added {
            verb: insert.verb(),
            on_duplicate: insert.on_duplicate.as_ref().map(|_| tail),
            of_query: rewrites.replacements,
            converted_column: rewrites.converted,
            returning: insert.returning.then_some(tail),
            params_before: insert.params_in_rows,
            handling: DuplicateHandling::of(self, keys.as_deref(), insert)?,
            has_default_id: super::insert::has_default_id(insert, table),
            reads_unlocked: has_query && is_temporary(table),
            input: input.map(Arc::new),
        };
        let staged = StagedWrite::plain(vec![table.clone()], StagedEffect::Added(added));
        let keyed = analysis.map_or_else(Vec::new, crate::plan::routing::query_planner::keyed);
        let why = staging_reason(insert);
        self.check_reopen(Some(&table.name), why)?;
        let mut cross_shard = self.staged(inner, keyed, analysis, why.to_string(), staged)?;
        if let (Some(shard), Ok(gather)) = (seq_shard, &mut cross_shard.gather) {
            gather.run_on_sequence_shard(shard);
        }
        Ok(self.only_staged(cross_shard))
    }

    /// RETURNING reads the staging table, so all its rows must be stored unchanged, with ids from the proxy.
    fn check_returning(self, insert: &Insert, table: &Table) -> Result<(), Refusal> {
        let tail = self.tokens.get(insert.tail as usize..).unwrap_or_default();
        let has_own_ids = matches!(table.placement, Placement::Single(_))
            && table.definition.columns.iter().any(|c| c.auto_increment);
        let is_known = !(insert.ignore || insert.on_duplicate.is_some() || has_own_ids);
        let is_of_row = !tail.iter().any(|t| is_word(self.text, *t, b"SELECT"))
            && !StatementFlags::of(self.text, tail).uses_session_values()
            && !self.flags.sets_last_insert_id;
        if !insert.returning || is_known && is_of_row {
            return Ok(());
        }
        let table = table.name.to_string();
        Err(InsertError::Returning { table }.into())
    }

    /// Plans LOAD DATA LOCAL: a server loads the file into a staging table, whose rows are then distributed.
    pub(crate) fn staged_load(self, load: &Load) -> Result<Plan, Refusal> {
        let database = load.table.database.as_deref().or(self.ctx.database);
        let database = database.ok_or_else(Refusal::no_database)?;
        let table = self.ctx.catalog.table(database, &load.table.name);
        let table = table.ok_or_else(|| Refusal::no_such_table(database, &load.table.name))?;
        let is = |i: usize, word| is_word(self.text, self.tokens[i], word);
        if !load.local || (0..self.tokens.len()).any(|i| is(i, b"SELECT")) {
            let table = table.name.to_string();
            return Err(WriteError::LoadData { table }.into());
        }
        // Only the SET clause has expressions; the column list before it calls no functions.
        let set = (0..self.tokens.len()).rfind(|i| is(*i, b"SET") && !is(i - 1, b"CHARACTER"));
        let names = ReferencedTables::default();
        let computed = Planner {
            tokens: &self.tokens[set.unwrap_or(self.tokens.len())..],
            names: &names,
            ..self
        };
        let verb = if load.replace {
            InsertVerb::Replace
        } else {
            InsertVerb::Ignore
        };
        let added = Added {
            verb,
            converted_column: None,
            on_duplicate: None,
            of_query: Vec::new(),
            returning: None,
            params_before: 0,
            handling: DuplicateHandling::of_verb(verb),
            has_default_id: false,
            reads_unlocked: false,
            input: None,
        };
        let staged = StagedWrite::plain(vec![table.clone()], StagedEffect::Added(added));
        let why = "its rows go to multiple shards".to_string();
        let cross_shard = self.staged(computed, Vec::new(), None, why, staged)?;
        Ok(self.only_staged(cross_shard))
    }

    /// ON DUPLICATE KEY UPDATE runs on the shards, where only the row and its new values are available.
    fn check_tail(self, insert: &Insert, table: &Table) -> Result<(), Refusal> {
        if insert.on_duplicate.is_none() {
            return Ok(());
        }
        if self.flags.uses_session_values() {
            return Err(InsertError::InsertSessionFunction.into());
        }
        if self.flags.non_deterministic && table.sharding().is_none() {
            return Err(InsertError::NondeterministicReferenceInsert.into());
        }
        if self.has_subquery_on_duplicate(insert) {
            let table = table.name.to_string();
            return Err(InsertError::DuplicateSubquery { table }.into());
        }
        Ok(())
    }

    /// Plans the gather of the tables that `source` references, and combines it with `staged`.
    fn staged(
        mut self,
        mut source: Planner<'_>,
        keyed: Vec<KeyedTable>,
        analysis: Option<&Analysis<'_>>,
        why: String,
        staged: StagedWrite,
    ) -> Result<CrossShardPlan, Refusal> {
        if self.flags.server_specific {
            return Err(WriteError::NondeterministicReferenceWrite.into());
        }
        let flavor = self.ctx.flavor;
        if !flavor.mariadb && flavor.version < INVISIBLE_ON_MYSQL {
            let block = "staged writes require MySQL 8.0.23 or later".to_string();
            return Err(ReadError::CannotGather { why, block }.into());
        }

        self.check_triggers(source, &staged)?;
        self.flags.locks_sources = true;
        source.flags.locks_sources = true;
        // The analysis refers to the tokens of the whole statement.
        let names = source.names;
        Planner { names, ..self }.check_view_values(analysis, ResultUse::Stored, &why)?;
        let mut gather = source.plan_gather(keyed, analysis, why)?;
        if self.has_call(b"PARTITION") {
            // A staging table could not tell when an UPDATE moves a row out of the partitions.
            let may_select = |table: &TableName| self.deletes() || !staged.changes_rows_of(table);
            if analysis
                .and_then(|a| gather.select_partitions(a, self.text, may_select))
                .is_none()
            {
                return Err(partition_refusal(gather.why));
            }
        }
        let changed = gather.tables.iter_mut();
        changed
            .filter(|t| staged.changes(&t.name))
            .for_each(|t| t.fetch_all_columns());
        let is_changed = |table: &TableName| staged.changes_rows_of(table);
        if let Err(block) = self.assign_write_locks(&mut gather, analysis, is_changed) {
            let why = gather.why;
            let block = block.to_string();
            return Err(ReadError::CannotGather { why, block }.into());
        }
        Ok(CrossShardPlan {
            staged: Some(staged),
            ..CrossShardPlan::by(Ok(gather))
        })
    }

    fn only_staged(self, cross_shard: CrossShardPlan) -> Plan {
        Plan::Query(QueryPlan {
            access: Access::Write,
            target: Target::Gathered,
            flags: self.flags,
            tables: self.names.tables.iter().map(|t| t.name.clone()).collect(),
            pin: None,
            lookup: None,
            lock_order: None,
            assigned_ids: Vec::new(),
            cross_shard: Some(Box::new(cross_shard)),
        })
    }

    /// The tables that an UPDATE or DELETE may change; all referenced tables if that is uncertain.
    fn targets(self, analysis: Option<&Analysis<'_>>) -> Vec<Arc<Table>> {
        let is_change = |b: &&Block<'_>| !matches!(b.kind, BlockKind::Select(_));
        let block = analysis.and_then(|a| Some((a, a.blocks.first().filter(is_change)?)));
        let mut out: Vec<Arc<Table>> = Vec::new();
        if let Some((a, block)) = block {
            for i in &block.instances {
                let instance = &a.instances[*i];
                let Some(table) = instance.table().filter(|_| may_change(block, instance)) else {
                    continue;
                };
                if !out.iter().any(|t| t.id == table.id) {
                    out.push(table.clone());
                }
            }
        }
        if out.is_empty() {
            self.names.tables.to_vec()
        } else {
            out
        }
    }
}

/// Refuses explicit values for generated columns, which a staging table would accept.
fn check_generated(table: &Table, is_given: impl Fn(&Column) -> bool) -> Result<(), Refusal> {
    let mut computed = table
        .definition
        .columns
        .iter()
        .filter(|c| c.generated.is_some());
    match computed.find(|c| is_given(c)) {
        Some(c) => Err(WriteError::StagedGenerated {
            column: c.name.clone(),
            table: table.name.to_string(),
        }
        .into()),
        None => Ok(()),
    }
}

/// True if the assignment sets `column` to anything but DEFAULT.
fn assigns_value(a: &ColumnAssignment<'_>, column: &str) -> bool {
    let is_it = a.column.last().is_some_and(|n| n.value.is_name(column));
    is_it && !matches!(a.value.expr, Expr::Identifier(i) if i.value.eq_ignore_ascii_case("DEFAULT"))
}

/// True for refusals that no longer apply once all rows are on one shard.
fn is_cross_shard_refusal(refusal: &Refusal) -> bool {
    let own = matches!(refusal.cause(), Cause::Write(WriteError::TupleAssignment));
    refusal.class() == ErrorClass::Unsupported && !own
}

/// True if a write may change rows of a reference table.
pub(crate) fn writes_reference(analysis: &Analysis<'_>) -> bool {
    let is_reference = |i: &&TableInstance| i.placement() == Some(&Placement::Reference);
    let Some(block) = analysis.blocks.first() else {
        return false;
    };
    if matches!(block.kind, BlockKind::Select(_)) {
        return analysis
            .instances
            .first()
            .as_ref()
            .is_some_and(is_reference);
    }
    let own = block.instances.iter().map(|i| &analysis.instances[*i]);
    own.filter(is_reference).any(|i| may_change(block, i))
}

/// True if a write may change one table through several references to it.
fn changes_table_twice(analysis: &Analysis<'_>) -> bool {
    let Some(block) = analysis.blocks.first() else {
        return false;
    };
    let own = block.instances.iter().map(|i| &analysis.instances[*i]);
    let changed = Vec::from_iter(
        own.filter(|i| may_change(block, i))
            .filter_map(|i| Some(i.table()?.id)),
    );
    (1..changed.len()).any(|at| changed[..at].contains(&changed[at]))
}

/// True if a write changes a reference table, whose rows are on all shards, and also uses other tables.
fn changes_reference(analysis: &Analysis<'_>) -> bool {
    writes_reference(analysis) && analysis.any_placement(|p| *p != Placement::Reference)
}

fn staging_reason(insert: &Insert) -> &'static str {
    match insert.source {
        InsertSource::Select(_) => "it inserts the result of a query",
        _ => "a server must evaluate the inserted values",
    }
}
