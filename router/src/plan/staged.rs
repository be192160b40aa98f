//! Writes that no shard can do with its own rows alone: the statement runs on copies of the rows that it may
//! use, and what it changed there is then changed on the shards.

mod changing;
mod foreign_actions;
mod one_search;
mod order;
mod row_by_row;
mod row_statement;
mod triggers;
mod upsert;
mod went;

pub use changing::{Changing, ROW, TargetShadow};
pub(super) use one_search::no_search;
pub use order::{Cascaded, ChangeOrder};
pub use row_by_row::{RowByRow, TURN};
pub use row_statement::RowStatement;
pub use upsert::Upsert;
pub use went::without_condition;

use crate::Refusal;
use crate::analyze::Analysis;
use crate::analyze::block::{Block, BlockKind, ColumnAssignment};
use crate::analyze::dml::{may_change, updates_key};
use crate::analyze::instance::TableInstance;
use crate::names::{Named, named};
use crate::plan::forward::Together;
use crate::plan::gather::opened_once::reads_changed;
use crate::plan::gather::{GatherRoute, Selected};
use crate::plan::insert::columns_of_query;
use crate::plan::{Access, Forward, Keyed, Plan, Read, Target};
use crate::traits::{Traits, is_word};
use catalog::SameName;
use catalog::definition::Column;
use catalog::{Catalog, Placement, ShardId, Table, TableName};
use errors::{Cause, ErrorClass, InsertError, Obstacle, ReadError, WriteError};
use sql::TokenRange;
use sql::insert::{Insert, InsertSource};
use sql::load::Load;
use sqlparser::ast::Expr;
use std::sync::Arc;

/// The version that knows INVISIBLE columns, which number the copies of rows that change.
const INVISIBLE_ON_MYSQL: u32 = 80_023;

/// What a write on copies changes, and how that reaches the shards.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Staged {
    /// The tables that it may change.
    pub targets: Vec<Arc<Table>>,
    /// How their rows change.
    pub effect: StagedEffect,
    /// The client gets the rows that go.
    pub returning: bool,
    /// UPDATE IGNORE or DELETE IGNORE.
    pub ignores: bool,
    /// Of an UPDATE or DELETE.
    pub order: ChangeOrder,
    /// It is an INSERT that changes rows as an UPDATE does, besides adding others.
    pub upsert: Option<Upsert>,
    /// It is an UPDATE of a table with triggers.
    pub row_by_row: Option<RowByRow>,
}

/// How the rows of a target change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum StagedEffect {
    /// They get other values, or go.
    Changed,
    /// New ones come.
    Added(Added),
}

/// How new rows are put into their table.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Added {
    /// REPLACE.
    pub replace: bool,
    /// IGNORE.
    pub ignore: bool,
    /// ON DUPLICATE KEY UPDATE with what follows it.
    pub on_duplicate: Option<TokenRange>,
    /// Columns of the query in it, each with what the shards get in its place.
    pub of_query: Vec<(TokenRange, String)>,
    /// RETURNING with what follows it; never with IGNORE or the former.
    pub returning: Option<TokenRange>,
    /// Parameters of the statement in front of these.
    pub params_before: u16,
    /// A row says DEFAULT for its AUTO_INCREMENT value.
    pub has_default_id: bool,
}

impl Staged {
    /// True if the write may change a table.
    pub fn changes(&self, table: &TableName) -> bool {
        self.targets.iter().any(|t| t.name == *table)
    }

    fn changes_rows_of(&self, table: &TableName) -> bool {
        self.changes(table) && self.effect == StagedEffect::Changed
    }

    /// The clause that the rows of a table are copied with: it locks them as a server does on its way.
    pub fn lock_of(&self, table: &TableName) -> &'static [u8] {
        match self.changes_rows_of(table) {
            true => b"FOR UPDATE",
            false => b"LOCK IN SHARE MODE",
        }
    }
}

/// A write on copies for one execution.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StageRoute {
    /// What is copied, and where the statement runs.
    pub copies: GatherRoute,
    /// What becomes of it.
    pub staged: Staged,
}

impl StageRoute {
    /// The same with all rows of the tables that change: any of them may be in the way of another.
    pub fn with_whole_targets(&self) -> Self {
        let mut whole = self.clone();
        whole.copies.leading = None;
        for copied in &mut whole.copies.tables {
            let mut targets = self.staged.targets.iter();
            let Some(table) = targets.find(|t| t.name == copied.table.name) else {
                continue;
            };
            copied.take_all_rows();
            if let Some(sharding) = table.sharding() {
                copied.shards = sharding.shards().into();
            }
        }
        whole
    }

    /// A shard that has all tables of the statement, to prepare it on.
    pub(super) fn shard_to_prepare_on(&self, catalog: &Catalog) -> Option<ShardId> {
        let copied = self.copies.tables.iter().map(|c| &c.table.name);
        let names: Vec<&TableName> = copied
            .chain(self.staged.targets.iter().map(|t| &t.name))
            .collect();
        let has = |shard: &ShardId, name: &TableName| {
            let table = catalog.tables.get(name);
            table.is_some_and(|t| match &t.placement {
                Placement::Single(s) | Placement::View(s) => s == shard,
                Placement::Reference => true,
                Placement::Sharded(s) => s.shards().contains(shard),
            })
        };
        // Its sequences are where it runs.
        let mut shards = [&self.copies.scratch]
            .into_iter()
            .chain(catalog.shards.keys());
        shards
            .find(|s| names.iter().all(|n| has(s, n)))
            .copied()
            .or(Some(self.copies.scratch))
    }
}

impl Read<'_> {
    /// An UPDATE or DELETE: by each shard for itself, or on copies.
    pub(super) fn or_staged(
        self,
        analysis: Option<&Analysis<'_>>,
        planned: Result<Plan, Refusal>,
    ) -> Result<Plan, Refusal> {
        let locks_elsewhere = |a| !writes_reference(a) && self.locked_reference(Some(a)).is_some();
        let moves =
            analysis.is_some_and(|a| updates_key(a) || changes_reference(a) || locks_elsewhere(a));
        let (forward, keyed, why) = match planned {
            Ok(Plan::Forward(f)) => {
                let (keyed, alone) = match &f.target {
                    Target::Keyed {
                        tables,
                        home,
                        obstacle,
                        ..
                    } => (tables.clone(), home.is_none() && obstacle.is_none()),
                    _ => (Vec::new(), true),
                };
                if alone && !moves {
                    return Ok(Plan::Forward(self.with_one_search(f, analysis)));
                }
                let why = match (&f.target, moves) {
                    (_, true) => "it may change or lock rows on other shards too".to_string(),
                    (
                        Target::Keyed {
                            obstacle: Some(why),
                            ..
                        },
                        _,
                    ) => why.to_string(),
                    _ => Obstacle::SingleTable.to_string(),
                };
                (Ok(f), keyed, why)
            }
            Err(refusal) if is_about_shards(&refusal) => {
                let why = refusal.to_string();
                (Err(refusal), Vec::new(), why)
            }
            other => return other,
        };
        let checked = self.check_change(analysis, &why);
        let together = checked.and_then(|s| self.staged(self, keyed, analysis, why, s));
        match (together, forward) {
            // Whatever its shards are, the row may have to leave them.
            (Ok(together), Ok(f)) if moves => Ok(Plan::Forward(Forward {
                together: Some(Box::new(together)),
                target: Target::Gathered,
                ..f
            })),
            (Ok(together), Ok(f)) => Ok(Plan::Forward(Forward {
                together: Some(Box::new(together)),
                ..f
            })),
            (Ok(together), Err(_)) => Ok(self.only_staged(together)),
            (Err(why), Ok(_)) if moves => Err(why),
            (Err(why), Ok(f)) => Ok(Plan::Forward(Forward {
                together: Some(Box::new(Together::refused(why))),
                ..f
            })),
            // Copies are the only way for such a view, so what forbids them is the reason.
            (Err(why), Err(_)) if self.names.whole_view.is_some() => Err(why),
            (Err(_), Err(refusal)) => Err(refusal),
        }
    }

    pub(super) fn has_call(self, word: &[u8]) -> bool {
        let opens = |t: sql::Token| t.kind == sql::TokenKind::Op(sql::Op::LParen);
        self.tokens
            .windows(2)
            .any(|w| opens(w[1]) && is_word(self.text, w[0], word))
    }

    pub(super) fn has_word(self, word: &[u8]) -> bool {
        self.tokens.iter().any(|t| is_word(self.text, *t, word))
    }

    /// What an UPDATE or DELETE changes, if copies can show that.
    fn check_change(self, analysis: Option<&Analysis<'_>>, why: &str) -> Result<Staged, Refusal> {
        let mut targets = self.targets(analysis);
        let staged = Staged {
            order: self.change_order(analysis, &mut targets),
            row_by_row: analysis.and_then(RowByRow::of),
            targets,
            upsert: None,
            effect: StagedEffect::Changed,
            returning: self.has_word(b"RETURNING"),
            ignores: self
                .tokens
                .iter()
                .skip(sql::parse::verb_at(self.text, self.tokens))
                .take(4)
                .any(|t| is_word(self.text, *t, b"IGNORE")),
        };
        let assignments = analysis.and_then(|a| a.blocks.first());
        let assignments = assignments.map_or(&[][..], |b| &b.assignments);
        for table in &staged.targets {
            if table.definition.lacks_primary_key() {
                let table = table.name.to_string();
                return Err(WriteError::StagedWithoutKey { table }.into());
            }
            check_generated(table, |column| {
                assignments.iter().any(|a| gives(a, &column.name))
            })?;
        }
        self.check_views(analysis, &staged.targets, why)?;
        self.check_foreign_actions(analysis, &staged.targets, why)?;
        if !staged.returning || went::can_return(self.text, self.tokens) {
            return self.check_reads(staged, analysis, why);
        }
        let table = staged.targets.first().map(|t| t.name.to_string());
        let table = table.unwrap_or_default();
        Err(InsertError::Returning { table }.into())
    }

    /// What MySQL would refuse, copies must not answer.
    fn check_reads(
        self,
        staged: Staged,
        analysis: Option<&Analysis<'_>>,
        why: &str,
    ) -> Result<Staged, Refusal> {
        if self.ctx.flavor.mariadb {
            return Ok(staged);
        }
        let targets: Vec<&TableName> = staged.targets.iter().map(|t| &t.name).collect();
        if analysis.is_some_and(|a| reads_changed(a, &targets)) {
            let block = "a subquery reads a table that changes, for which MySQL has error 1093";
            let (why, block) = (why.to_string(), block.to_string());
            return Err(ReadError::CannotGather { why, block }.into());
        }
        self.check_opened_once(None, why)?;
        Ok(staged)
    }

    /// An INSERT or REPLACE whose rows are known only when it has run.
    pub(super) fn staged_insert(
        self,
        insert: &Insert,
        table: &Arc<Table>,
    ) -> Result<Plan, Refusal> {
        match self.has_subquery_on_duplicate(insert) && self.asks_beside_copies(insert, table) {
            true => self.staged_upsert(insert, table, "ON DUPLICATE KEY UPDATE has a subquery"),
            false => self.staged_new_rows(insert, table),
        }
    }

    /// The copies give the new rows, and the shards find their duplicates.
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
        let names = named(self.ctx.catalog, self.ctx.database, self.text, source);
        let rest = self.tokens.get(from as usize..).unwrap_or_default();
        let drawn_on = self.rows_drawn_on(insert);
        let mut inner = Read {
            tokens: rest,
            names: &names,
            ..self
        };
        inner.traits.sequences &= drawn_on.is_none();
        let parse = || sql::parse::parse(self.text, self.tokens, self.ctx.mode).ok();
        let parsed = has_query.then(parse).flatten();
        let analysis = parsed
            .as_ref()
            .map(|p| Analysis::of(self.ctx, self.text, self.tokens, p));
        let refusal = analysis.as_ref().and_then(|a| a.refusal.as_ref());
        if let Some(refusal) = refusal.filter(|r| r.class() != ErrorClass::Unsupported) {
            // A table that is nowhere, or a temporary one, which the copies do not have.
            return Err(refusal.clone());
        }
        let analysis = analysis.as_ref().filter(|a| a.refusal.is_none());
        let of_query = columns_of_query(self, (insert, table), (&names, analysis))?;
        let tail = TokenRange::new(insert.tail, self.tokens.len() as u32);
        let staged = Staged {
            targets: vec![table.clone()],
            effect: StagedEffect::Added(Added {
                replace: insert.replace,
                ignore: insert.ignore,
                on_duplicate: insert.on_duplicate.as_ref().map(|_| tail),
                of_query,
                returning: insert.returning.then_some(tail),
                params_before: insert.params_in_rows,
                has_default_id: super::insert::has_default_id(insert, table),
            }),
            returning: false,
            ignores: false,
            order: ChangeOrder::default(),
            upsert: None,
            row_by_row: None,
        };
        let keyed = analysis.map_or_else(Vec::new, super::rows::keyed);
        let why = match insert.source {
            InsertSource::Select(_) => "it inserts what a query reads",
            _ => "a server has to compute the values that it inserts",
        };
        self.check_opened_once(Some(&table.name), why)?;
        let mut together = self.staged(inner, keyed, analysis, why.to_string(), staged)?;
        if let (Some(shard), Ok(gather)) = (drawn_on, &mut together.gather) {
            gather.draw_on(shard);
        }
        Ok(self.only_staged(together))
    }

    /// Rows come back from the stand-in: all must be stored as they are there, with ids of the proxy.
    fn check_returning(self, insert: &Insert, table: &Table) -> Result<(), Refusal> {
        let tail = self.tokens.get(insert.tail as usize..).unwrap_or_default();
        let has_own_ids = matches!(table.placement, Placement::Single(_))
            && table.definition.columns.iter().any(|c| c.auto_increment);
        let is_known = !(insert.ignore || insert.on_duplicate.is_some() || has_own_ids);
        let is_of_row = !tail.iter().any(|t| is_word(self.text, *t, b"SELECT"))
            && !Traits::of(self.text, tail).of_session()
            && !self.traits.sets_last_insert_id;
        if !insert.returning || is_known && is_of_row {
            return Ok(());
        }
        let table = table.name.to_string();
        Err(InsertError::Returning { table }.into())
    }

    /// LOAD DATA LOCAL: a server reads the file into a stand-in, and the rows go on from there.
    pub(super) fn staged_load(self, load: &Load) -> Result<Plan, Refusal> {
        let database = load.table.database.as_deref().or(self.ctx.database);
        let database = database.ok_or_else(Refusal::no_database)?;
        let table = self.ctx.catalog.table(database, &load.table.name);
        let table = table.ok_or_else(|| Refusal::no_such_table(database, &load.table.name))?;
        let is = |i: usize, word| is_word(self.text, self.tokens[i], word);
        if !load.local || (0..self.tokens.len()).any(|i| is(i, b"SELECT")) {
            let table = table.name.to_string();
            return Err(WriteError::LoadData { table }.into());
        }
        // Behind SET stand expressions; a list of columns in front of it calls nothing.
        let set = (0..self.tokens.len()).rfind(|i| is(*i, b"SET") && !is(i - 1, b"CHARACTER"));
        let names = Named::default();
        let computed = Read {
            tokens: &self.tokens[set.unwrap_or(self.tokens.len())..],
            names: &names,
            ..self
        };
        let staged = Staged {
            targets: vec![table.clone()],
            effect: StagedEffect::Added(Added {
                replace: load.replace,
                ignore: !load.replace,
                on_duplicate: None,
                of_query: Vec::new(),
                returning: None,
                params_before: 0,
                has_default_id: false,
            }),
            returning: false,
            ignores: false,
            order: ChangeOrder::default(),
            upsert: None,
            row_by_row: None,
        };
        let why = "its rows go to several shards".to_string();
        let together = self.staged(computed, Vec::new(), None, why, staged)?;
        Ok(self.only_staged(together))
    }

    /// ON DUPLICATE KEY UPDATE runs on the shards, where only the row and its new values are known.
    fn check_tail(self, insert: &Insert, table: &Table) -> Result<(), Refusal> {
        if insert.on_duplicate.is_none() {
            return Ok(());
        }
        if self.traits.of_session() {
            return Err(InsertError::InsertSessionFunction.into());
        }
        if self.traits.non_deterministic && table.sharding().is_none() {
            return Err(InsertError::ReferenceInsertDiffers.into());
        }
        if self.has_subquery_on_duplicate(insert) {
            let table = table.name.to_string();
            return Err(InsertError::DuplicateSubquery { table }.into());
        }
        Ok(())
    }

    /// What is copied (the tables that `source` names), and what becomes of it.
    fn staged(
        self,
        source: Read<'_>,
        keyed: Vec<Keyed>,
        analysis: Option<&Analysis<'_>>,
        why: String,
        staged: Staged,
    ) -> Result<Together, Refusal> {
        if self.traits.of_server {
            return Err(WriteError::ReferenceDiffers.into());
        }
        let flavor = self.ctx.flavor;
        if !flavor.mariadb && flavor.version < INVISIBLE_ON_MYSQL {
            let block = "on copies of rows, changes need MySQL 8.0.23".to_string();
            return Err(ReadError::CannotGather { why, block }.into());
        }
        if self.partition_clauses() > source.partition_clauses() {
            let block =
                "copies have no partitions, and it has PARTITION behind the table that it fills";
            let block = block.to_string();
            return Err(ReadError::CannotGather { why, block }.into());
        }
        self.check_triggers(source, &staged)?;
        // The analysis counts the tokens of the whole statement.
        let names = source.names;
        Read { names, ..self }.check_view_values(analysis, Selected::Stored, &why)?;
        let mut gather = source.copies(keyed, analysis, why)?;
        let changed = gather.tables.iter_mut();
        changed
            .filter(|t| staged.changes(&t.name))
            .for_each(|t| t.keep_all());
        let is_changed = |table: &TableName| staged.changes_rows_of(table);
        if let Err(block) = self.lock_copied_for_write(&mut gather, analysis, is_changed) {
            let (why, block) = (gather.why, block.to_string());
            return Err(ReadError::CannotGather { why, block }.into());
        }
        Ok(Together {
            staged: Some(staged),
            ..Together::by(Ok(gather))
        })
    }

    fn only_staged(self, together: Together) -> Plan {
        Plan::Forward(Forward {
            access: Access::Write,
            target: Target::Gathered,
            traits: self.traits,
            tables: self.names.tables.iter().map(|t| t.name.clone()).collect(),
            pin: None,
            named_rows: None,
            together: Some(Box::new(together)),
        })
    }

    /// Tables whose rows an UPDATE or DELETE may change; all that it names if that is not certain.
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
        match out.is_empty() {
            true => self.names.tables.to_vec(),
            false => out,
        }
    }
}

/// On the copies a server takes any value for a column that it computes.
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

/// True if a column of this name gets anything but DEFAULT.
fn gives(a: &ColumnAssignment<'_>, column: &str) -> bool {
    let is_it = a.column.last().is_some_and(|n| n.value.is_name(column));
    is_it && !matches!(a.value.expr, Expr::Identifier(i) if i.value.eq_ignore_ascii_case("DEFAULT"))
}

/// True for refusals that end where all rows are in one place.
fn is_about_shards(refusal: &Refusal) -> bool {
    let own = matches!(
        refusal.cause(),
        Cause::Write(WriteError::IdUpdated { .. } | WriteError::TupleAssignment)
    );
    refusal.class() == ErrorClass::Unsupported && !own
}

/// True if a statement that changes rows may change those of a reference table.
pub(super) fn writes_reference(a: &Analysis<'_>) -> bool {
    let is_reference = |i: &&TableInstance| i.placement() == Some(&Placement::Reference);
    let Some(block) = a.blocks.first() else {
        return false;
    };
    if matches!(block.kind, BlockKind::Select(_)) {
        return a.instances.first().as_ref().is_some_and(is_reference);
    }
    let own = block.instances.iter().map(|i| &a.instances[*i]);
    own.filter(is_reference).any(|i| may_change(block, i))
}

/// True if a change reaches reference tables beside others: these are on one shard, the former on all.
fn changes_reference(a: &Analysis<'_>) -> bool {
    writes_reference(a) && a.any_placement(|p| *p != Placement::Reference)
}
