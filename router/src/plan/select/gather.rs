//! Plans gathers, the general strategy for cross-shard statements: the rows that a statement may need are
//! fetched into temporary tables on one shard (the gather shard), and the statement runs there.

mod column_pruning;
pub mod fetch;
pub mod full_text;
pub mod leading_table;
pub(crate) mod locking;
pub mod partition_selection;
pub mod reopen;
pub mod tie_breakers;
pub mod transfer_encoding;
mod view_expansion;
pub mod view_locks;
mod view_precision;
mod view_predicates;

pub(in crate::plan) use view_precision::ResultUse;

use crate::Refusal;
use crate::analyze::Analysis;
use crate::analyze::block::Block;
use crate::analyze::context::PlanContext;
use crate::analyze::instance::TableInstanceId;
use crate::analyze::scope::is_system_schema;
use crate::analyze::stored_code::views_call;
use crate::analyze::table_references::referenced_tables;
use crate::analyze::unknown_call::stored_call;
use crate::analyze::views::{self, ViewDependency};
use crate::parse::statement_flags::{StatementFlags, StoredCalls};
use crate::parse::tokens::is_word;
use crate::plan::ddl::steps::shards_of;
use crate::plan::locking::lock_clause::TableLock;
use crate::plan::locking::subquery_locks::SET_VALUES;
use crate::plan::{KeyedTable, Planner};
use catalog::{Placement, ShardId, Sharding, Table, TableId, TableName};
use column_pruning::UsedNames;
use errors::ReadError;
use fetch::TableUses;
use full_text::FullTextPredicates;
use leading_table::LeadingPlan;
use reopen::avoid_reopen;
use sql::cursor::is_op_at;
use sql::ident::name_of;
use sql::{Lexed, Op};
use std::sync::Arc;
use tie_breakers::TieBreakers;
use transfer_encoding::TransferEncoding;
use view_locks::ViewLocking;

/// A LIMIT clause that overrides `sql_select_limit`.
pub(crate) const NO_LIMIT: &str = "LIMIT 18446744073709551615";

/// A gather plan: the tables, columns and rows to fetch for a statement.
#[derive(Debug, Clone)]
pub struct Gather {
    /// The tables that the statement may use.
    pub tables: Vec<GatherTable>,
    /// The reason why no cheaper strategy applies; shown in EXPLAIN SHARD and in errors.
    pub why: String,
    /// The required gather shard; `None` if any shard will do.
    pub place: Option<ShardId>,
    /// The statement's full-text predicates.
    pub searches: FullTextPredicates,
    /// The leading table of a join with LIMIT, which determines the sort order.
    pub(crate) leading: Option<LeadingPlan>,
    /// The columns that complete the order of a join with LIMIT.
    pub(crate) tie_breakers: Option<TieBreakers>,
    /// A SELECT has both LIMIT and SKIP LOCKED: other sessions would skip any excess rows that are fetched.
    pub(crate) skips_to_limit: bool,
    /// The statement uses sequences, which are on the shard in `place`.
    pub(crate) uses_sequences: bool,
}

/// A table to be gathered into a temporary table.
#[derive(Debug, Clone)]
pub struct GatherTable {
    /// The table's name.
    pub name: TableName,
    /// The columns that the statement may reference; `None` for all.
    pub(crate) columns: Option<UsedNames>,
    /// How the columns are encoded for the transfer.
    pub encoding: TransferEncoding,
    pub(crate) rows: RowLocation,
    /// The rows that each reference to the table needs; `None` for all rows.
    pub(crate) uses: Option<TableUses>,
    /// The statement's locking clause, if it applies to this table.
    pub(crate) lock: Option<TableLock>,
    /// The rows are locked exclusively, by that clause or because they are modified.
    pub(crate) is_exclusive: bool,
    /// The table is a view, so its definition does not list the columns.
    pub is_view: bool,
    /// How a write locks the rows behind this view, if the shards evaluate it.
    pub view_locking: Option<ViewLocking>,
    /// Column defaults are observable: through `DEFAULT(column)`, or in a table created from this one.
    pub shows_defaults: bool,
    /// Shards compute columns at read time, so their values may depend on session settings.
    pub has_computed_columns: bool,
    /// The temporary table needs no indexes: the statement scans it once and exposes no key metadata.
    pub needs_no_index: bool,
    /// The PARTITION clause that selects the rows.
    pub partitions: Option<String>,
}

/// The location of a table's rows.
#[derive(Debug, Clone)]
pub(crate) enum RowLocation {
    /// On the given shard.
    Fixed(ShardId),
    /// Identical on every shard.
    Anywhere,
    /// On the shards selected by the conditions on the sharding key.
    Keyed(KeyedTable),
    /// A view, materialized by this query from the preceding temporary tables. The shard has its definition.
    Computed(String, ShardId),
}

impl GatherTable {
    /// True if the statement may reference `column`, so that it must be fetched.
    pub fn needs_column(&self, column: &str) -> bool {
        let columns = self.columns.as_ref();
        columns.is_none_or(|c| c.named.contains(&column.to_lowercase()))
    }

    /// True if an index on `column` may be used for lookups or appear in the result metadata.
    pub fn needs_index_on(&self, column: &str) -> bool {
        let columns = self.columns.as_ref();
        columns.is_none_or(|c| c.shown.contains(&column.to_lowercase()))
    }

    /// Makes the gather fetch all columns.
    pub(crate) fn fetch_all_columns(&mut self) {
        self.columns = None;
    }

    /// For a view that no shard can evaluate alone: the query that materializes it from the preceding
    /// temporary tables.
    pub fn computed(&self) -> Option<&str> {
        match &self.rows {
            RowLocation::Computed(query, _) => Some(query),
            _ => None,
        }
    }

    /// The table's id, if it is sharded.
    pub(crate) fn sharded_id(&self) -> Option<TableId> {
        match &self.rows {
            RowLocation::Keyed(keyed) => Some(keyed.table.id),
            _ => None,
        }
    }

    pub(crate) fn sharding(&self) -> Option<&Sharding> {
        match &self.rows {
            RowLocation::Keyed(keyed) => keyed.table.sharding(),
            _ => None,
        }
    }

    /// Describes the fetched columns for EXPLAIN SHARD.
    pub(crate) fn columns_text(&self) -> &'static str {
        match self.columns {
            Some(_) => "referenced columns",
            None => "all columns",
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
    /// The gather that remains if the instances in `removed` need no rows; `None` if it cannot be reduced.
    pub(crate) fn without(
        &self,
        analysis: &Analysis<'_>,
        removed: &[TableInstanceId],
    ) -> Option<Self> {
        let mut tables = Vec::new();
        for mut table in self.tables.iter().cloned() {
            let left = table.uses.as_mut()?.remove(analysis, removed)?;
            if let [only] = left[..]
                && let Some(keyed) = KeyedTable::of(analysis, only)
            {
                table.rows = RowLocation::Keyed(keyed);
            }
            tables.extend(Some(table).filter(|_| !left.is_empty()));
        }
        Some(Self {
            tables,
            leading: None,
            tie_breakers: None,
            ..self.clone()
        })
    }

    /// Runs the statement on the shard that has its sequences, and only once: no attempt on a prefix of the
    /// leading table is made.
    pub(crate) fn run_on_sequence_shard(&mut self, shard: ShardId) {
        self.place = Some(shard);
        self.uses_sequences = true;
        self.leading = None;
    }
}

/// Refuses to gather for a statement with a `PARTITION (...)` clause.
pub(in crate::plan) fn partition_refusal(why: String) -> Refusal {
    let block = "temporary tables do not support the PARTITION clause".to_string();
    ReadError::CannotGather { why, block }.into()
}

/// Plans the gather for a query that fills a new table, as in CREATE TABLE ... SELECT.
pub fn gather_for_new_table(
    ctx: PlanContext<'_>,
    text: &[u8],
    lexed: &Lexed,
) -> Result<Gather, Refusal> {
    let tokens = &lexed.tokens[..];
    let names = referenced_tables(ctx.catalog, ctx.database, text, tokens);
    let planner = Planner {
        ctx,
        text,
        tokens,
        flags: StatementFlags::of(text, tokens),
        names: &names,
    };
    let why = "its result is stored in a new table".to_string();
    planner.check_view_values(None, ResultUse::Shown, &why)?;
    planner.check_no_partitions(&why)?;
    let mut gather = planner.plan_gather(Vec::new(), None, why)?;
    // A new table inherits no defaults through a view that the server merges into the query.
    for view in names
        .tables
        .iter()
        .filter(|t| views::is_materialized(ctx, t))
    {
        let tables = gather.tables.iter_mut().filter(|t| t.name == view.name);
        tables.for_each(|t| t.shows_defaults = true);
    }
    Ok(gather)
}

impl Planner<'_> {
    /// Plans the gather for a query, or explains why it cannot be gathered. `why` says why a gather is
    /// needed.
    pub(crate) fn gather(
        self,
        keyed: Vec<KeyedTable>,
        analysis: Option<&Analysis<'_>>,
        why: String,
    ) -> Result<Gather, Refusal> {
        self.check_view_values(analysis, ResultUse::Shown, &why)?;
        self.check_reopen(None, &why)?;
        self.check_no_partitions(&why)?;
        // Assigned user variables are read back from the connection that runs the statement.
        let flags = StatementFlags {
            writes_user_variables: false,
            locks_sources: self.flags.locks_sources
                || self.flags.locking && self.has_word(SET_VALUES.as_bytes()),
            ..self.flags
        };
        let mut gather = Planner { flags, ..self }.plan_gather(keyed, analysis, why)?;
        if flags.locking
            && let Err(block) = self.assign_locks(&mut gather, analysis)
        {
            let why = gather.why;
            let block = block.to_string();
            return Err(ReadError::CannotGather { why, block }.into());
        }
        if let Some(a) = analysis.filter(|_| !flags.locking && !self.flags.writes_user_variables) {
            let is_plain = |t: &&mut GatherTable| !t.has_computed_columns;
            for table in gather.tables.iter_mut().filter(is_plain) {
                table
                    .uses
                    .iter_mut()
                    .for_each(|uses| uses.push_distinct(a, &table.name));
            }
            gather.break_ties(a);
        }
        if let ([table], Some(a)) = (&mut gather.tables[..], analysis) {
            table.needs_no_index = self.is_window_over_one_table(a);
        }
        Ok(gather)
    }

    fn check_no_partitions(self, why: &str) -> Result<(), Refusal> {
        if self.has_call(b"PARTITION") {
            return Err(partition_refusal(why.to_string()));
        }
        Ok(())
    }

    /// A server buffers the rows of a window in an internal table, whose columns have no key flags.
    fn is_window_over_one_table(self, analysis: &Analysis<'_>) -> bool {
        let words = ["INDEX", "KEY", "_rowid"];
        let mut names = self.tokens.iter().filter_map(|t| name_of(self.text, *t));
        let names_key = names.any(|name| words.iter().any(|w| name.eq_ignore_ascii_case(w)));
        let has_window = |b: &Block<'_>| {
            let mut expressions = b.expressions().into_iter();
            b.instances.len() == 1
                && b.outer_block.is_none()
                && expressions.any(|p| analysis.properties(p).has_window)
        };
        let tables: Vec<_> = analysis
            .instances
            .iter()
            .filter(|i| i.table().is_some())
            .collect();
        analysis.is_exactly_analyzed()
            && !names_key
            && matches!(tables[..], [one] if has_window(&analysis.blocks[one.block]))
    }

    /// The part of gather planning that queries and writes share. The caller adds the locks.
    pub(crate) fn plan_gather(
        self,
        keyed: Vec<KeyedTable>,
        analysis: Option<&Analysis<'_>>,
        why: String,
    ) -> Result<Gather, Refusal> {
        let flags = self.flags;
        let names = self.names;
        let searches = match self
            .gather_obstacle()
            .map_or_else(|| self.searches(analysis), Err)
        {
            Ok(searches) => searches,
            Err(block) => return Err(ReadError::CannotGather { why, block }.into()),
        };
        let columns = self.used_names();
        // UPDATE IGNORE skips a row that conflicts with another, so that other row must be fetched too.
        let has = |word| {
            self.tokens
                .iter()
                .skip(sql::parse::verb_at(self.text, self.tokens))
                .take(3)
                .any(|t| is_word(self.text, *t, word))
        };
        let ignores = has(b"UPDATE") && has(b"IGNORE");
        // A stored function may be an aggregate, which also sees rows without a join match.
        let may_combine = flags.stored_calls == StoredCalls::GatherOnly;
        let links = analysis
            .filter(|_| !ignores && !may_combine)
            .map(Analysis::semi_joins)
            .unwrap_or_default();
        let beyond_limit = flags.calc_found_rows || ignores;
        let mut tables: Vec<GatherTable> = Vec::new();
        for t in &names.tables {
            if !self.is_computed(t) {
                let uses = analysis.and_then(|a| TableUses::of(a, &links, t, beyond_limit));
                add_table(
                    &mut tables,
                    self.plan_table(t, &keyed, uses, columns.clone()),
                );
            }
        }
        for t in &names.tables {
            self.add_view(t, analysis, &mut tables);
        }
        // Match the format in which servers store view definitions.
        let mut views = tables.iter().filter_map(|t| t.computed());
        if views.any(|query| query.contains("` PARTITION (")) {
            return Err(partition_refusal(why));
        }
        let mut gather = Gather {
            tables,
            why,
            place: None,
            searches,
            leading: None,
            tie_breakers: None,
            skips_to_limit: false,
            uses_sequences: false,
        };
        let understood = analysis.filter(|a| a.is_understood);
        if !ignores && gather.searches.is_empty() {
            gather.leading = understood.and_then(|a| self.leading(a));
        }
        Ok(gather)
    }

    /// The reason, if any, why the statement would bypass the temporary tables or have side effects on the
    /// gather shard.
    fn gather_obstacle(self) -> Option<String> {
        let flags = self.flags;
        let block = if flags.writes_user_variables {
            "it assigns user variables"
        } else if flags.named_locks {
            "it acquires a named lock"
        } else if flags.sequences {
            "it uses a sequence, which may differ between shards"
        } else if flags.into_file {
            "it writes a file"
        } else if self.names.information_schema || self.names_system_schema() {
            "it also reads a system schema"
        } else if views_call(self.ctx, self.names) {
            "a view calls a stored function"
        } else if flags.stored_calls == StoredCalls::Unknown {
            let called = stored_call(self.text, self.tokens, self.ctx.flavor)?;
            return Some(format!(
                "it calls {called}, and a function that is not built in must exist on every shard and use \
                 no table, sequence or session state"
            ));
        } else {
            return None;
        };
        Some(block.to_string())
    }

    /// Refuses a statement that MySQL cannot run because it opens each temporary table only once. `added` is
    /// the target of an INSERT.
    pub(crate) fn check_reopen(self, added: Option<&TableName>, why: &str) -> Result<(), Refusal> {
        if self.ctx.flavor.mariadb {
            return Ok(());
        }
        let tables: Vec<TableName> = self.names.tables.iter().map(|t| t.name.clone()).collect();
        let once = avoid_reopen(self.ctx, self.text, self.tokens, &tables, added);
        once.map(drop).map_err(|block| {
            let why = why.to_string();
            let block = block.to_string();
            ReadError::CannotGather { why, block }.into()
        })
    }

    /// Plans the fetch of one referenced table.
    fn plan_table(
        self,
        table: &Arc<Table>,
        keyed: &[KeyedTable],
        uses: Option<TableUses>,
        columns: Option<UsedNames>,
    ) -> GatherTable {
        let mut generated = table.definition.columns.iter().flat_map(|c| &c.generated);
        let has_computed_columns = table.is_view() || generated.any(|g| !g.stored);
        GatherTable {
            has_computed_columns,
            name: table.name.clone(),
            columns,
            is_view: table.is_view(),
            view_locking: self.view_locking(table),
            shows_defaults: self.has_call(b"DEFAULT"),
            needs_no_index: false,
            partitions: None,
            encoding: TransferEncoding::in_session_zone(table),
            uses,
            lock: None,
            is_exclusive: false,
            rows: match &table.placement {
                Placement::Single(s) | Placement::View(s) => RowLocation::Fixed(*s),
                Placement::Reference => RowLocation::Anywhere,
                Placement::Sharded(_) => {
                    let mut of_table = keyed.iter().filter(|k| k.table.id == table.id);
                    // The conditions on one reference to a table say nothing about the rows that another
                    // needs.
                    match (of_table.next(), of_table.next()) {
                        (Some(one), None) => RowLocation::Keyed(one.clone()),
                        _ => RowLocation::Keyed(KeyedTable::everywhere(table.clone())),
                    }
                }
            },
        }
    }

    /// Adds the dependencies of a view and then the view itself, if it must be materialized on the gather
    /// shard.
    fn add_view(
        self,
        view: &Arc<Table>,
        analysis: Option<&Analysis<'_>>,
        tables: &mut Vec<GatherTable>,
    ) {
        let catalog = self.ctx.catalog;
        if !self.is_computed(view) {
            return;
        }
        let mut needed = Vec::new();
        views::dependencies(catalog, view, &|t| self.is_computed(t), &mut needed);
        let columns = Vec::new();
        needed.push(ViewDependency {
            table: view.clone(),
            columns,
        });
        let mut uses = analysis
            .and_then(|a| self.uses_through_view(a, view))
            .unwrap_or_default();
        for ViewDependency { table, columns } in needed {
            let mut copied = self.plan_table(
                &table,
                &[],
                uses.remove(&table.id),
                Some(UsedNames::of(columns)),
            );
            let query = table.definition.view.as_ref();
            if let (Some(query), Some(shard)) = (query, shards_of(catalog, &table).first())
                && self.is_computed(&table)
            {
                copied.rows = RowLocation::Computed(query.clone(), *shard);
                copied.view_locking = None;
                copied.columns = None;
            }
            add_table(tables, copied);
        }
    }

    fn names_system_schema(self) -> bool {
        let dot = |i: usize| is_op_at(self.tokens, i, Op::Dot);
        let names = self.tokens.iter().enumerate().filter(|(i, _)| dot(i + 1));
        let mut names = names.filter_map(|(_, t)| name_of(self.text, *t));
        names.any(|name| is_system_schema(&name))
    }
}

/// Adds a table. If it is already listed, widens the entry to cover both uses.
fn add_table(tables: &mut Vec<GatherTable>, new: GatherTable) {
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
    if let RowLocation::Keyed(keyed) = &old.rows {
        old.rows = RowLocation::Keyed(KeyedTable::everywhere(keyed.table.clone()));
    }
}
