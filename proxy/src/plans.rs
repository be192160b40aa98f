//! A statement as the plan cache keeps it, and what was learned from running it.

use crate::eligibility::Eligibility;
use crate::moving::{Moving, MovingTables};
use crate::readers::Readers;
use catalog::TableName;
use router::args::text_keys::TextKeys;
use router::stored_function::StoredCalls;
use router::{Local, Mentions, Offset, Plan, PlanContext, Planned, ReadNeeds, adds_amounts_only};
use sql::counted::counted_as;
use sql::cursor::Cursor;
use sql::digest::digest_text;
use sql::statement::has_no_condition;
use sql::{Lexed, Statement};
use stats::Digest;
use std::cell::{Cell, OnceCell};
use std::rc::Rc;

/// Tables that a statement may change.
#[derive(Debug, Clone)]
pub(crate) struct MayChange {
    /// Tables of the catalog.
    pub tables: Rc<[TableName]>,
    /// It may change others: stored code runs, or a text that PREPARE has given a name.
    pub others: bool,
    /// It changes numbers by an amount, and nothing else.
    pub amounts: bool,
    /// It is an UPDATE or DELETE without a condition.
    pub every_row: bool,
}

impl Default for MayChange {
    /// Of a statement that nobody has looked at.
    fn default() -> Self {
        Self {
            tables: Rc::default(),
            others: true,
            amounts: false,
            every_row: false,
        }
    }
}

impl MayChange {
    pub(crate) fn of(planned: &Planned, text: &[u8], lexed: &Lexed) -> Self {
        let all = planned.tables.iter();
        let tables: Rc<[TableName]> = match (&planned.plan, &planned.statement) {
            _ if planned.behind_view.is_some() => planned.behind_view.iter().cloned().collect(),
            (Plan::Insert(i), _) => Rc::from([i.table.name.clone()]),
            (_, Statement::Query | Statement::Do | Statement::Handler) => Rc::default(),
            (_, Statement::Explain(_)) if !planned.traits.analyzes_change => Rc::default(),
            // The others are only read.
            (_, Statement::Insert(Some(i))) => {
                let is_target = |t: &&TableName| t.table.eq_ignore_ascii_case(&i.table.name);
                all.filter(is_target).cloned().collect()
            }
            _ => all
                .filter(|t| !planned.read_views.contains(t))
                .cloned()
                .collect(),
        };
        let runs_prepared =
            matches!(&planned.plan, Plan::Local(l) if matches!(**l, Local::ExecutePrepared));
        Self {
            tables,
            others: planned.traits.stored_code || runs_prepared,
            // A view may show one column under two names.
            amounts: planned.behind_view.is_none() && adds_amounts_only(text, &lexed.tokens),
            every_row: (planned.traits.analyzes_change
                || matches!(planned.statement, Statement::Update | Statement::Delete))
                && has_no_condition(text, &lexed.tokens),
        }
    }
}

/// A planned statement.
#[derive(Debug)]
pub(crate) struct CachedPlan {
    planned: Planned,
    /// What it depends on, if it is a read.
    pub reads: ReadNeeds,
    /// What it counts as.
    pub digest: Rc<Digest>,
    /// What SHOW STATUS counts it as, without Com_.
    pub counted_as: Option<Rc<str>>,
    /// What it may change.
    pub changes: MayChange,
    /// The names in its text.
    pub mentions: Rc<Mentions>,
    /// Texts whose places as keys servers have said: the worker's.
    pub text_keys: Rc<TextKeys>,
    /// What it must know of tables whose rows move or have moved.
    pub moving: Option<Moving>,
    /// Skips rows that FOUND_ROWS() counts, of which a shard's answer says nothing.
    pub offset: Option<Offset>,
    /// Whether it may be pipelined.
    pub eligibility: Eligibility,
    /// Who else reads the one database that it needs a right in, if it is such a read.
    pub readers: OnceCell<Option<Rc<Readers>>>,
    /// Its rows turned out to have values that are not merged exactly: they are copied.
    pub is_unfit_to_merge: Cell<bool>,
    /// A hash of the clauses and the sql_mode with which a server has last accepted it, where shards get
    /// another text.
    pub accepted: Cell<Option<u64>>,
}

impl std::ops::Deref for CachedPlan {
    type Target = Planned;

    fn deref(&self) -> &Planned {
        &self.planned
    }
}

impl CachedPlan {
    /// Plans a statement.
    pub(crate) fn make(
        (ctx, calls): (PlanContext<'_>, StoredCalls),
        text_keys: Rc<TextKeys>,
        moving: &MovingTables,
        text: &[u8],
        lexed: &Lexed,
    ) -> Rc<Self> {
        let planned = Planned::with_calls(ctx, text, lexed, calls);
        let is_asked = planned.traits.calc_found_rows || planned.traits.into_variables;
        let may_skip = planned.statement == Statement::Query && !is_asked;
        let offset = Offset::of(text, &lexed.tokens).filter(|_| may_skip);
        let reads = ReadNeeds::of(ctx, text, &lexed.tokens, &planned.statement);
        let digest = digest_text(text, &lexed.tokens);
        let digest = Digest::new(ctx.database.unwrap_or_default(), digest);
        let mentions = Mentions::of(ctx.database, text, &lexed.tokens);
        // Its rows are placed by that table's structure, whose change must wait for it.
        let mentions = mentions.with(planned.behind_view.as_ref());
        let cursor = Cursor::new(text, &lexed.tokens, ctx.mode);
        let counted_as = counted_as(&planned.statement, cursor);
        Rc::new(Self {
            counted_as: counted_as.map(Rc::from),
            changes: MayChange::of(&planned, text, lexed),
            planned,
            text_keys,
            digest: Rc::new(digest),
            moving: moving.concerning(&mentions),
            mentions: Rc::new(mentions),
            reads,
            offset,
            eligibility: Eligibility::new(reads.unique),
            readers: OnceCell::new(),
            is_unfit_to_merge: Cell::new(false),
            accepted: Cell::new(None),
        })
    }

    /// About how many bytes it takes.
    pub(crate) fn bytes(&self, tokens: usize) -> usize {
        let digest = self.digest.bytes();
        512 + tokens * 16 + self.mentions.bytes() + digest
    }
}
