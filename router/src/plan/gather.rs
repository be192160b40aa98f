//! Statements that only one server can answer as a whole: which tables are copied there, and what of them.

pub mod as_bytes;
pub mod estimate;
pub mod fetch;
pub mod first_locked;
pub mod free_rows;
pub mod key_set;
pub mod leading;
mod locked_views;
mod locking;
pub mod opened_once;
mod partition_clause;
mod repeated_hour;
mod route;
pub mod schedule;
pub mod searches;
mod used;
mod view_values;

pub use route::{Copied, GatherRoute};
pub(super) use view_values::Selected;

use crate::Refusal;
use crate::analyze::Analysis;
use crate::analyze::block::Block;
use crate::analyze::instance::TableInstanceId;
use crate::analyze::scope::is_system_schema;
use crate::analyze::unknown_call::stored_call;
use crate::names::named;
use crate::plan::ddl::steps::shards_of;
use crate::plan::lock_clause::TableLock;
use crate::plan::{Keyed, PlanContext, Read};
use crate::stored_function::StoredCalls;
use crate::traits::{Traits, is_word};
use crate::views::{self, Needed};
use as_bytes::AsBytes;
use catalog::{Placement, ShardId, Sharding, Table, TableName};
use errors::ReadError;
use fetch::Uses;
use leading::Leading;
use opened_once::opened_once;
use searches::Searches;
use sql::ident::name_of;
use sql::{Lexed, Op, Token, TokenKind, TokenRange};
use std::sync::Arc;
use used::UsedNames;

/// Overrides sql_select_limit.
pub(crate) const NO_LIMIT: &str = "LIMIT 18446744073709551615";

/// What is copied for a statement.
#[derive(Debug, Clone)]
pub struct Gather {
    /// Every table that the statement may use.
    pub tables: Vec<GatherTable>,
    /// Why a cheaper way does not do.
    pub why: String,
    /// The shard that it must run on, if not any will do.
    pub place: Option<ShardId>,
    /// Its full-text searches.
    pub searches: Searches,
    /// The table by whose rows a join with LIMIT is sorted.
    pub(super) leading: Option<Leading>,
    /// A SELECT has both LIMIT and SKIP LOCKED: other sessions would skip all further rows that are copied.
    pub(super) skips_to_limit: bool,
    /// It draws values from sequences, which are on the shard of `place`.
    draws: bool,
}

/// A table to be copied.
#[derive(Debug, Clone)]
pub struct GatherTable {
    /// Its name.
    pub name: TableName,
    /// Columns that the statement can mean; `None` for all.
    columns: Option<UsedNames>,
    /// How its columns are read.
    pub as_bytes: AsBytes,
    rows: Rows,
    /// Which rows the statement may need; `None` for all.
    uses: Option<Uses>,
    /// The statement's locking clause, if it is for this table.
    lock: Option<TableLock>,
    /// Its rows get exclusive locks, by that clause or for a change.
    is_exclusive: bool,
    /// The PARTITION clauses of its uses, which are all the same.
    partitions: Vec<TokenRange>,
    /// It is a view: its definition tells no columns.
    pub is_view: bool,
    /// It is a view whose rows are locked on the shards, which takes one that they merge into the SELECT.
    pub must_be_merged: bool,
    /// The defaults of its columns are seen: by DEFAULT(column), or in a table that is made from it.
    pub shows_defaults: bool,
    /// Its rows are read with shared locks, though the statement has no such clause.
    is_shared: bool,
    /// Shards compute columns while they are read, which the session's settings may change.
    pub has_computed_columns: bool,
    /// The statement reads its rows once, from first to last, and shows nothing of its keys.
    pub needs_no_key: bool,
}

/// Where the rows are.
#[derive(Debug, Clone)]
enum Rows {
    /// On this shard.
    Fixed(ShardId),
    /// The same on every shard.
    Anywhere,
    /// By what the conditions say of its sharding key.
    Keyed(Keyed),
    /// Computed from the copies before it by this query: those of a view, which this shard defines.
    Computed(String, ShardId),
}

impl GatherTable {
    /// True if the statement may use a column.
    pub fn keeps(&self, column: &str) -> bool {
        let columns = self.columns.as_ref();
        columns.is_none_or(|c| c.named.contains(&column.to_lowercase()))
    }

    /// True if a key with the column may be of use, or be seen.
    pub fn shows(&self, column: &str) -> bool {
        let columns = self.columns.as_ref();
        columns.is_none_or(|c| c.shown.contains(&column.to_lowercase()))
    }

    /// Whole rows are copied.
    pub(super) fn keep_all(&mut self) {
        self.columns = None;
    }

    /// The query that computes its rows from the copies before it, for a view that no shard can answer.
    pub fn computed(&self) -> Option<&str> {
        match &self.rows {
            Rows::Computed(query, _) => Some(query),
            _ => None,
        }
    }

    fn sharding(&self) -> Option<&Sharding> {
        match &self.rows {
            Rows::Keyed(keyed) => keyed.table.sharding(),
            _ => None,
        }
    }

    /// What is copied of each row, for people.
    pub(crate) fn columns_text(&self) -> &'static str {
        match self.columns {
            Some(_) => "the columns that the statement names",
            None => "whole rows",
        }
    }
}

impl PartialEq for GatherTable {
    fn eq(&self, o: &Self) -> bool {
        self.name == o.name && self.columns == o.columns && self.uses == o.uses
    }
}

impl Eq for GatherTable {}

impl Gather {
    /// What is left to copy if some instances read no copies; `None` if that is no less.
    pub(super) fn without(&self, a: &Analysis<'_>, gone: &[TableInstanceId]) -> Option<Self> {
        if self.selects_partitions() {
            return None;
        }
        let mut tables = Vec::new();
        for mut table in self.tables.iter().cloned() {
            let left = table.uses.as_mut()?.remove(a, gone);
            if let [only] = left[..]
                && let Some(keyed) = Keyed::of(a, only)
            {
                table.rows = Rows::Keyed(keyed);
            }
            tables.extend(Some(table).filter(|_| !left.is_empty()));
        }
        Some(Self {
            tables,
            leading: None,
            ..self.clone()
        })
    }

    /// The statement runs on the shard of its sequences, and once: no first rows are tried.
    pub(super) fn draw_on(&mut self, shard: ShardId) {
        (self.place, self.draws, self.leading) = (Some(shard), true, None);
    }

    /// All rows are read with shared locks.
    pub(super) fn share_all(&mut self) {
        self.tables.iter_mut().for_each(|t| t.is_shared = true);
    }

    fn selects_partitions(&self) -> bool {
        self.tables.iter().any(|t| !t.partitions.is_empty())
    }
}

/// What would be copied for a query that is a part of another statement.
pub fn gather_of(ctx: PlanContext<'_>, text: &[u8], lexed: &Lexed) -> Result<Gather, Refusal> {
    let tokens = &lexed.tokens[..];
    let names = named(ctx.catalog, ctx.database, text, tokens);
    let read = Read {
        ctx,
        text,
        tokens,
        traits: Traits::of(text, tokens),
        names: &names,
    };
    let why = "its rows go to a new table".to_string();
    read.check_view_values(None, Selected::Shown, &why)?;
    let mut gather = read.copies(Vec::new(), None, why)?;
    // A new table gets no defaults through a view that servers merge into its query.
    for view in names
        .tables
        .iter()
        .filter(|t| views::is_materialized(ctx, t))
    {
        let copies = gather.tables.iter_mut().filter(|t| t.name == view.name);
        copies.for_each(|t| t.shows_defaults = true);
    }
    Ok(gather)
}

/// What is copied for an INSERT into a temporary table whose rows begin at token `from`; with shared locks if
/// it `shares`.
pub fn stored_gather_of(
    ctx: PlanContext<'_>,
    (text, tokens): (&[u8], &[Token]),
    from: usize,
    shares: bool,
) -> Result<Gather, Refusal> {
    let query = tokens.get(from..).unwrap_or_default();
    let names = named(ctx.catalog, ctx.database, text, query);
    let read = Read {
        ctx,
        text,
        tokens: query,
        traits: Traits::of(text, query),
        names: &names,
    };
    let why = "its rows go to a temporary table".to_string();
    read.check_view_values(None, Selected::Stored, &why)?;
    if !shares {
        return read.copies(Vec::new(), None, why);
    }
    // Without its conditions whole tables would be locked.
    let parsed = sql::parse::parse(text, tokens, ctx.mode).ok();
    let analysis = parsed.as_ref().map(|p| Analysis::of(ctx, text, tokens, p));
    let analysis = analysis.as_ref().filter(|a| a.is_understood);
    let keyed = analysis.map_or_else(Vec::new, super::rows::keyed);
    let mut gather = read.copies(keyed, analysis, why)?;
    gather.share_all();
    Ok(gather)
}

/// Refuses a query with a locking clause that fills a temporary table.
pub fn check_unlocked(text: &[u8], lexed: &Lexed) -> Result<(), Refusal> {
    if !Traits::of(text, &lexed.tokens).locking {
        return Ok(());
    }
    let why = "its rows go to a temporary table".to_string();
    let block = "it locks rows".to_string();
    Err(ReadError::CannotGather { why, block }.into())
}

impl Read<'_> {
    /// What would have to be copied for this statement, or why that does not help either.
    pub(super) fn gather(
        self,
        keyed: Vec<Keyed>,
        analysis: Option<&Analysis<'_>>,
        why: String,
    ) -> Result<Gather, Refusal> {
        self.check_view_values(analysis, Selected::Shown, &why)?;
        self.check_opened_once(None, &why)?;
        // What it assigns is taken over from the connection that it runs on.
        let traits = Traits {
            writes_user_variables: false,
            ..self.traits
        };
        let mut gather = Read { traits, ..self }.copies(keyed, analysis, why)?;
        if traits.locking
            && let Err(block) = self.lock_copied(&mut gather, analysis)
        {
            let (why, block) = (gather.why, block.to_string());
            return Err(ReadError::CannotGather { why, block }.into());
        }
        if let Some(a) = analysis.filter(|_| !traits.locking && !self.traits.writes_user_variables)
        {
            let is_plain =
                |t: &&mut GatherTable| !t.has_computed_columns && t.partitions.is_empty();
            for table in gather.tables.iter_mut().filter(is_plain) {
                table
                    .uses
                    .iter_mut()
                    .for_each(|uses| uses.leave_repeats(a, &table.name));
            }
        }
        if let ([table], Some(a)) = (&mut gather.tables[..], analysis) {
            table.needs_no_key = self.is_window_over_one_table(a);
        }
        Ok(gather)
    }

    /// A server puts the rows of a window into a table of its own, whose columns have no keys.
    fn is_window_over_one_table(self, a: &Analysis<'_>) -> bool {
        let words = ["INDEX", "KEY", "_rowid"];
        let mut names = self.tokens.iter().filter_map(|t| name_of(self.text, *t));
        let names_key = names.any(|name| words.iter().any(|w| name.eq_ignore_ascii_case(w)));
        let has_window = |b: &Block<'_>| {
            let mut pieces = b.pieces().into_iter();
            b.instances.len() == 1 && b.around.is_none() && pieces.any(|p| a.class(p).has_window)
        };
        let tables: Vec<_> = a.instances.iter().filter(|i| i.table().is_some()).collect();
        a.is_read_exactly()
            && !names_key
            && matches!(tables[..], [one] if has_window(&a.blocks[one.block]))
    }

    /// The same for a statement that may lock the rows that are copied.
    pub(super) fn copies(
        self,
        keyed: Vec<Keyed>,
        analysis: Option<&Analysis<'_>>,
        why: String,
    ) -> Result<Gather, Refusal> {
        let (traits, names) = (self.traits, self.names);
        let searches = match self
            .needs_real_tables()
            .map_or_else(|| self.searches(analysis), Err)
        {
            Ok(searches) => searches,
            Err(block) => return Err(ReadError::CannotGather { why, block }.into()),
        };
        let columns = self.used_names();
        // UPDATE IGNORE leaves a row as it is if another is in its way, which must be there for that.
        let has = |word| {
            self.tokens
                .iter()
                .skip(sql::parse::verb_at(self.text, self.tokens))
                .take(3)
                .any(|t| is_word(self.text, *t, word))
        };
        let ignores = has(b"UPDATE") && has(b"IGNORE");
        // A stored function may be an aggregate, which looks at rows without partners too.
        let may_combine = traits.stored_calls == StoredCalls::OnCopies;
        let links = analysis
            .filter(|_| !ignores && !may_combine)
            .map(Analysis::links)
            .unwrap_or_default();
        let beyond_limit = traits.calc_found_rows || ignores;
        let mut tables: Vec<GatherTable> = Vec::new();
        for t in &names.tables {
            if !self.is_computed(t) {
                let uses = analysis.and_then(|a| Uses::of(a, &links, t, beyond_limit));
                put(&mut tables, self.copy(t, &keyed, uses, columns.clone()));
            }
        }
        for t in &names.tables {
            self.compute(t, &mut tables);
        }
        let mut gather = Gather {
            tables,
            why,
            place: None,
            searches,
            leading: None,
            skips_to_limit: false,
            draws: false,
        };
        let understood = analysis.filter(|a| a.is_understood);
        if let Err(block) = self.select_partitions(&mut gather, understood) {
            let (why, block) = (gather.why, block.to_string());
            return Err(ReadError::CannotGather { why, block }.into());
        }
        if !ignores && gather.searches.is_empty() && !gather.selects_partitions() {
            gather.leading = understood.and_then(|a| self.leading(a));
        }
        Ok(gather)
    }

    /// What of the statement would read past the copies, or leave something behind where they are.
    fn needs_real_tables(self) -> Option<String> {
        let traits = self.traits;
        let block = if traits.writes_user_variables {
            "it assigns user variables"
        } else if traits.named_locks {
            "it asks for a named lock"
        } else if traits.sequences {
            "it uses a sequence, of which every shard may have its own"
        } else if traits.into_file {
            "it writes a file"
        } else if self.names.information_schema || self.names_system_schema() {
            "it also asks the server's own schemas"
        } else if crate::stored_code::views_call(self.ctx, self.names) {
            "a view calls a stored function"
        } else if traits.stored_calls == StoredCalls::Unknown {
            let called = stored_call(self.text, self.tokens, self.ctx.flavor)?;
            return Some(format!(
                "it calls {called}, and functions that are not built in must be stored on every shard and \
                 use no table, sequence or value of the session"
            ));
        } else {
            return None;
        };
        Some(block.to_string())
    }

    /// Refuses what a server that opens each copy only once cannot run. `added` is the table of an INSERT.
    pub(super) fn check_opened_once(
        self,
        added: Option<&TableName>,
        why: &str,
    ) -> Result<(), Refusal> {
        if self.ctx.flavor.mariadb {
            return Ok(());
        }
        let tables: Vec<TableName> = self.names.tables.iter().map(|t| t.name.clone()).collect();
        let once = opened_once(self.ctx, (self.text, self.tokens), &tables, added);
        once.map(drop).map_err(|block| {
            let (why, block) = (why.to_string(), block.to_string());
            ReadError::CannotGather { why, block }.into()
        })
    }

    /// What is copied of a table that the statement names.
    fn copy(
        self,
        t: &Arc<Table>,
        keyed: &[Keyed],
        uses: Option<Uses>,
        columns: Option<UsedNames>,
    ) -> GatherTable {
        let mut generated = t.definition.columns.iter().flat_map(|c| &c.generated);
        let has_computed_columns = t.is_view() || generated.any(|g| !g.stored);
        GatherTable {
            has_computed_columns,
            name: t.name.clone(),
            columns,
            is_view: t.is_view(),
            must_be_merged: t.is_view() && self.locks_through_views(),
            shows_defaults: self.has_call(b"DEFAULT"),
            is_shared: false,
            needs_no_key: false,
            as_bytes: AsBytes::in_any_zone(t),
            partitions: Vec::new(),
            uses,
            lock: None,
            is_exclusive: false,
            rows: match &t.placement {
                Placement::Single(s) | Placement::View(s) => Rows::Fixed(*s),
                Placement::Reference => Rows::Anywhere,
                Placement::Sharded(_) => {
                    let mut of_table = keyed.iter().filter(|k| k.table.id == t.id);
                    // Facts of one use say nothing of the rows that another one needs.
                    match (of_table.next(), of_table.next()) {
                        (Some(one), None) => Rows::Keyed(one.clone()),
                        _ => Rows::Keyed(Keyed::everywhere(t.clone())),
                    }
                }
            },
        }
    }

    /// Adds what a view needs, and the view behind it, if no shard can answer for it.
    fn compute(self, view: &Arc<Table>, tables: &mut Vec<GatherTable>) {
        let catalog = self.ctx.catalog;
        if !self.is_computed(view) {
            return;
        }
        let mut needed = Vec::new();
        views::needed(catalog, view, &|t| self.is_computed(t), &mut needed);
        let columns = Vec::new();
        needed.push(Needed {
            table: view.clone(),
            columns,
        });
        for Needed { table, columns } in needed {
            let mut copied = self.copy(&table, &[], None, Some(UsedNames::of(columns)));
            let query = table.definition.view.as_ref();
            if let (Some(query), Some(home)) = (query, shards_of(catalog, &table).first())
                && self.is_computed(&table)
            {
                copied.rows = Rows::Computed(query.clone(), *home);
                copied.must_be_merged = false;
                copied.columns = None;
            }
            put(tables, copied);
        }
    }

    fn names_system_schema(self) -> bool {
        let dot = |i: usize| self.tokens.get(i).map(|t| t.kind) == Some(TokenKind::Op(Op::Dot));
        let names = self.tokens.iter().enumerate().filter(|(i, _)| dot(i + 1));
        let mut names = names.filter_map(|(_, t)| name_of(self.text, *t));
        names.any(|name| is_system_schema(&name))
    }
}

/// Adds a table; one that is there already is copied with what both uses need.
fn put(tables: &mut Vec<GatherTable>, new: GatherTable) {
    let Some(old) = tables.iter_mut().find(|t| t.name == new.name) else {
        return tables.push(new);
    };
    old.columns = match (old.columns.take(), new.columns) {
        (Some(mut a), Some(b)) => {
            a.extend(b);
            Some(a)
        }
        _ => None,
    };
    old.uses = None;
    if let Rows::Keyed(keyed) = &old.rows {
        old.rows = Rows::Keyed(Keyed::everywhere(keyed.table.clone()));
    }
}
