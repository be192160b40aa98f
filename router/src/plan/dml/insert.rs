//! Plans INSERT and REPLACE into sharded and reference tables: the shard of each row, and the ids to
//! generate.

mod explicit_ids;
mod last_insert_id;
mod not_null;
mod on_duplicate;
mod row_alias;
mod source_columns;
mod subqueries;

use self::on_duplicate::may_give;
use crate::Refusal;
use crate::analyze::table_references::CommonPlacement;
use crate::analyze::unknown_call::unknown_call;
use crate::analyze::views;
use crate::parse::statement_flags::StatementFlags;
use crate::parse::tokens::{has_word, is_word};
use crate::parse::value_source::ValueSource;
use crate::plan::global_keys::{GlobalKeys, KeyPart};
use crate::plan::{Access, Plan, Planner, QueryPlan, Target};
use catalog::{KeyType, Placement, SameName, ShardId, Table, TableName};
use errors::{InsertError, WriteError};
use smallvec::SmallVec;
use sql::ident::name_of;
use sql::insert::{Insert, InsertSource as Rows, Row, Value, ValueKind};
use sql::lexer::{Op, Token, TokenKind};
use sql::{Flavor, LexMode, Lexed};
use std::sync::Arc;

pub use explicit_ids::ExplicitIds;
pub(in crate::plan) use explicit_ids::gives_id;
pub use last_insert_id::sets_id_row_by_row;
pub(in crate::plan) use on_duplicate::check_on_duplicate;
pub use on_duplicate::{DuplicateHandling, KeyAssignments};
pub(in crate::plan) use source_columns::source_column_rewrites;

/// The plan of an INSERT or REPLACE.
#[derive(Debug, Clone)]
pub struct InsertPlan {
    /// The target table.
    pub table: Arc<Table>,
    /// The parsed statement.
    pub insert: Insert,
    /// The statement's requirements on the connection.
    pub flags: StatementFlags,
    /// The position of each sharding key column in a row; `None` if a generated id or a default fills it.
    pub(crate) key: SmallVec<[Option<usize>; 2]>,
    /// The position of the AUTO_INCREMENT column in a row; `Some(None)` if the statement omits it.
    pub(crate) auto: Option<Option<usize>>,
    /// The number of values that each row must have.
    pub(crate) width: usize,
    pub(crate) nulls: Option<Box<not_null::NullFallback>>,
    /// The staged plan for executions with a key that only a server can evaluate.
    pub(crate) key_fallback: Option<Box<QueryPlan>>,
    /// Set if rows may have values that the proxy must check on other shards.
    pub(crate) global: Option<Box<GlobalInsert>>,
    /// The statement names a view of `table`.
    pub(crate) is_through_view: bool,
}

/// Plans an INSERT or REPLACE.
pub(crate) fn plan(planner: Planner<'_>, insert: &Insert) -> Result<Plan, Refusal> {
    let ctx = planner.ctx;
    let Some(db) = insert.table.database.as_deref().or(ctx.database) else {
        return Err(Refusal::no_database());
    };
    let Some(table) = ctx.catalog.table(db, &insert.table.name) else {
        return unknown_table(planner, db, insert);
    };
    if let Placement::Single(s) | Placement::View(s) = table.placement {
        return single(planner, s, table, insert);
    }
    plan_distributed(planner, table, insert)
}

/// Plans an INSERT or REPLACE into a sharded or reference table.
pub(crate) fn plan_distributed(
    planner: Planner<'_>,
    table: &Arc<Table>,
    insert: &Insert,
) -> Result<Plan, Refusal> {
    if planner.moves_duplicates(insert, table) {
        let why = "ON DUPLICATE KEY UPDATE may move rows to other shards";
        return planner.staged_upsert(insert, table, why);
    }
    let has_query = matches!(insert.source, Rows::Select(_))
        || reads_rows(planner.text, planner.tokens)
            && !subqueries::run_on_any_shard(planner, table, insert);
    let differs = planner.flags.non_deterministic && table.sharding().is_none();
    // A result set does not report the values that the statement assigned.
    let assigns = planner.flags.sets_last_insert_id || planner.flags.writes_user_variables;
    let is_unreported = insert.returning && assigns;
    // Each shard would number its own rows.
    let counts_rows = planner.ctx.flavor.mariadb && planner.has_call(b"ROWNUM");
    if has_query || differs || is_unreported || counts_rows {
        return planner.staged_insert(insert, table);
    }
    let mut planned = sharded(planner, table, insert)?;
    if (planned.is_computed() || planner.uses_remote_sequence(insert, table))
        && let Ok(staged) = planner.staged_insert(insert, table)
    {
        return Ok(staged);
    }
    planned.check_reads_no_id(planner)?;
    planned.nulls = planned.nulls(planner);
    planned.key_fallback = planned.plan_key_fallback(planner);
    planned.global = planned.plan_global_keys(planner)?;
    Ok(Plan::Insert(Box::new(planned)))
}

/// Plans an INSERT into a table that is not in the catalog. It may be a temporary table or a system table:
/// the default shard knows, and reports the error if not. Tables on other shards cannot be read.
fn unknown_table(planner: Planner<'_>, db: &str, insert: &Insert) -> Result<Plan, Refusal> {
    let default_shard = planner.ctx.catalog.default_shard(Some(db));
    match planner.names.common_placement() {
        CommonPlacement::NoTables | CommonPlacement::Reference => {}
        CommonPlacement::OneShard(s) if Some(s) == default_shard => {}
        _ => return Err(Refusal::no_such_table(db, &insert.table.name)),
    }
    let shard = default_shard.ok_or_else(crate::plan::no_shards)?;
    Ok(on_one_shard(planner, shard, SmallVec::new()))
}

fn single(
    planner: Planner<'_>,
    shard: ShardId,
    table: &Arc<Table>,
    insert: &Insert,
) -> Result<Plan, Refusal> {
    if planner.uses_remote_sequence(insert, table)
        && let Ok(staged) = planner.staged_insert(insert, table)
    {
        return Ok(staged);
    }
    for other in &planner.names.tables {
        match other.placement {
            // Each shard would see only its own part of such a view.
            _ if views::needs_gather(planner.ctx.catalog, other) => {
                return planner.staged_insert(insert, table);
            }
            Placement::Single(s) | Placement::View(s) if s == shard => {}
            Placement::Reference if planner.locked_reference(None).is_none() => {}
            _ => {
                return planner.staged_insert(insert, table);
            }
        }
    }
    let tables = planner
        .names
        .tables
        .iter()
        .map(|t| t.name.clone())
        .collect();
    Ok(on_one_shard(planner, shard, tables))
}

fn on_one_shard(planner: Planner<'_>, shard: ShardId, tables: SmallVec<[TableName; 2]>) -> Plan {
    Plan::Query(QueryPlan {
        access: Access::Write,
        target: Target::Fixed(shard),
        flags: planner.flags,
        tables,
        pin: None,
        lookup: None,
        lock_order: None,
        assigned_ids: Vec::new(),
        cross_shard: None,
    })
}

/// True if a subquery reads a table, even the target: each shard would read only its own rows.
fn reads_rows(text: &[u8], tokens: &[Token]) -> bool {
    let has = |w: &[u8]| has_word(text, tokens, w);
    has(b"SELECT") && has(b"FROM") || has(b"TABLE")
}

/// The name of a function, in or after the rows, that may return a different value on each shard.
fn unknown_in_rows(planner: Planner<'_>, insert: &Insert) -> Option<String> {
    let is = |t: &Token, w: &[u8]| is_word(planner.text, *t, w);
    let words: [&[u8]; 3] = [b"VALUES", b"VALUE", b"SET"];
    let after = insert.columns_close.map_or(0, |at| at as usize);
    let tokens = planner.tokens.get(after..)?;
    let start = tokens.iter().position(|t| words.iter().any(|w| is(t, w)))?;
    unknown_call(planner.text, &tokens[start..], planner.ctx.flavor)
}

fn sharded(
    planner: Planner<'_>,
    table: &Arc<Table>,
    insert: &Insert,
) -> Result<InsertPlan, Refusal> {
    let flags = planner.flags;
    let listed = insert.columns.as_ref().filter(|c| !c.is_empty());
    let columns: Vec<&str> = match listed {
        Some(names) => names.iter().map(String::as_str).collect(),
        None => table.definition.visible().map(|c| &*c.name).collect(),
    };
    let place = |name: &str| columns.iter().position(|c| c.is_name(name));
    let auto = table.auto_increment.as_ref().map(|a| place(&a.column));
    let mut key = SmallVec::new();
    if let Some(s) = table.sharding() {
        for k in &s.key {
            let at = place(&k.name);
            let is_auto = table
                .auto_increment
                .as_ref()
                .is_some_and(|a| a.column.is_name(&k.name));
            if at.is_none() && !is_auto && !has_default(table, &k.name) {
                let column = k.name.clone();
                let table = table.name.to_string();
                return Err(InsertError::KeyMissing { column, table }.into());
            }
            key.push(at);
        }
        check_on_duplicate(planner, table, insert)?;
    } else if let Some(function) = unknown_in_rows(planner, insert) {
        return Err(WriteError::ReferenceFunction { function }.into());
    }
    let width = columns.len();
    let named = planner.ctx.catalog.tables.get(&table.name);
    Ok(InsertPlan {
        table: table.clone(),
        insert: insert.clone(),
        flags,
        key,
        auto,
        width,
        nulls: None,
        key_fallback: None,
        global: None,
        is_through_view: named.is_some_and(|t| t.id != table.id),
    })
}

/// True if a row specifies DEFAULT for the AUTO_INCREMENT column.
pub(crate) fn has_default_id(insert: &Insert, table: &Table) -> bool {
    let definition = &table.definition;
    let is_id = |name: &String| definition.column(name).is_some_and(|c| c.auto_increment);
    let at = match insert.columns.as_deref() {
        None | Some([]) => definition.visible().position(|c| c.auto_increment),
        Some(names) => names.iter().position(is_id),
    };
    let has = |values: &[Value]| {
        let value = at.and_then(|at| values.get(at));
        value.is_some_and(|v| v.kind == ValueKind::Default)
    };
    match &insert.source {
        Rows::Values(rows) => rows.iter().any(|row| has(&row.values)),
        Rows::Set(values) => has(values),
        Rows::Select(_) => false,
    }
}

/// True if `column` has a default, which may be NULL.
fn has_default(table: &Table, column: &str) -> bool {
    let column = table.definition.column(column);
    column.is_some_and(|c| !c.data_type.is_empty() && (c.nullable || c.default.is_some()))
}

impl InsertPlan {
    /// True if the rows follow the table's column order: `INSERT INTO t VALUES (1, 2)`.
    pub(crate) fn lists_no_columns(&self) -> bool {
        self.insert.columns.is_none() && !self.rows().is_empty() && !self.is_empty_row(0)
    }

    /// Refuses values that read the AUTO_INCREMENT column: a single server yields 0, but a shard would see
    /// the id.
    fn check_reads_no_id(&self, planner: Planner<'_>) -> Result<(), Refusal> {
        let Some(auto) = &self.table.auto_increment else {
            return Ok(());
        };
        let values = (0..self.row_count()).flat_map(|row| self.values(row));
        let computed = values.filter(|v| v.kind == ValueKind::Expression);
        let tokens = computed.flat_map(|v| v.tokens.clone());
        let mut names =
            tokens.filter_map(|at| name_of(planner.text, *planner.tokens.get(at as usize)?));
        if names.any(|name| auto.column.is_name(&name)) {
            Err(InsertError::AutoIncrementRead {
                column: auto.column.clone(),
            }
            .into())
        } else {
            Ok(())
        }
    }

    /// True if only a server can determine a row's shard, because a deciding value or default is an
    /// expression.
    fn is_computed(&self) -> bool {
        let is_expression = |v: &Value| v.kind == ValueKind::Expression;
        (0..self.row_count()).any(|row| {
            let mut keys = self.given_keys(row);
            keys.any(|v| is_expression(v) && v.decode_call.is_none())
                || self.auto_value(row).is_some_and(is_expression)
        }) || self.takes_computed_default()
    }

    /// True if a sharding key column takes a default such as `UUID()` or CURRENT_TIMESTAMP in some row.
    fn takes_computed_default(&self) -> bool {
        let key = self.table.sharding().map_or(&[][..], |s| &s.key);
        key.iter().zip(&self.key).any(|(column, at)| {
            let is_default = |row| {
                let value = at.and_then(|at| self.values(row).get(at));
                value.is_none_or(|v| v.kind == ValueKind::Default)
            };
            let default = self.table.definition.column(&column.name);
            let default = default.and_then(|c| c.default.as_deref());
            default.is_some_and(|d| constant(d).is_none()) && (0..self.row_count()).any(is_default)
        })
    }

    /// True if the rows are sent to the shards as written, whatever their values.
    pub(crate) fn needs_no_staging(&self) -> bool {
        self.nulls.is_none()
    }

    /// The number of rows.
    pub fn row_count(&self) -> usize {
        match &self.insert.source {
            Rows::Values(rows) => rows.len(),
            _ => 1,
        }
    }

    /// The rows of VALUES; empty for SET.
    pub fn rows(&self) -> &[Row] {
        match &self.insert.source {
            Rows::Values(rows) => rows,
            _ => &[],
        }
    }

    /// The values of row `row`.
    pub fn values(&self, row: usize) -> &[Value] {
        match &self.insert.source {
            Rows::Values(rows) => rows.get(row).map_or(&[], |r| &r.values),
            Rows::Set(values) => values,
            Rows::Select(_) => &[],
        }
    }

    /// True if a row is `()` and every column takes its default.
    pub(crate) fn is_empty_row(&self, row: usize) -> bool {
        self.values(row).is_empty()
    }

    /// The value for the AUTO_INCREMENT column in `row`, if the row has one.
    pub(crate) fn auto_value(&self, row: usize) -> Option<&Value> {
        self.values(row).get(self.auto.flatten()?)
    }

    fn plan_global_keys(&self, planner: Planner<'_>) -> Result<Option<Box<GlobalInsert>>, Refusal> {
        let table = &self.table;
        let insert = &self.insert;
        let may_give_id = table
            .sequence_key()
            .is_some_and(|id| may_give(insert, table, id));
        if self.is_through_view || !may_give_id && table.indexed_keys().next().is_none() {
            return Ok(None);
        }
        let Some(keys) = GlobalKeys::of(planner.ctx.catalog, table)? else {
            return Ok(None);
        };
        let position = |part: &KeyPart| match insert.columns.as_deref() {
            None | Some([]) => table
                .definition
                .visible()
                .position(|c| c.name == part.column.name),
            Some(names) => names.iter().position(|c| c.is_name(&part.column.name)),
        };
        let staged = planner
            .staged_insert(insert, table)
            .and_then(|plan| match plan {
                Plan::Query(staged) => Ok(staged),
                _ => Err(crate::plan::no_shards()),
            });
        let handling = DuplicateHandling::of(planner, Some(&keys), insert)?;
        let analyses = table.definition.triggers.iter().flat_map(|t| &t.analysis);
        let mut set_by_triggers = analyses.flat_map(|analysis| &analysis.sets);
        let reads_back = handling == DuplicateHandling::Error
            && keys
                .columns
                .iter()
                .any(|part| part.column.generated.is_some())
            && keys.primary().is_some()
            && set_by_triggers.all(|column| keys.position(column).is_none());
        Ok(Some(Box::new(GlobalInsert {
            handling,
            reads_back,
            positions: keys.columns.iter().map(position).collect(),
            keys,
            staged,
        })))
    }

    /// The values that `row` gives for sharding key columns.
    pub(super) fn given_keys(&self, row: usize) -> impl Iterator<Item = &Value> {
        let places = self.key.iter().flatten();
        places.filter_map(move |at| self.values(row).get(*at))
    }

    /// Plans a staged write for keys that the proxy may be unable to evaluate: NULL may become the current
    /// time, and a local time may not exist. `None` if no key can need it.
    pub(super) fn plan_key_fallback(&self, planner: Planner<'_>) -> Option<Box<QueryPlan>> {
        // A staged write cannot insert through a view.
        let sharding = self.table.sharding().filter(|_| !self.is_through_view)?;
        let mut columns = sharding.key.iter();
        let mut values = (0..self.row_count()).flat_map(|row| self.given_keys(row));
        let may_need = columns.any(|k| matches!(k.kind, KeyType::Timestamp { .. }))
            || values.any(|v| v.decode_call.is_some());
        match may_need.then(|| planner.staged_insert(&self.insert, &self.table))? {
            Ok(Plan::Query(staged)) => Some(Box::new(staged)),
            _ => None,
        }
    }
}

/// The part of an INSERT's plan that concerns global keys.
#[derive(Debug, Clone)]
pub struct GlobalInsert {
    /// The keys of the target table.
    pub keys: Arc<GlobalKeys>,
    /// What the statement does with duplicates.
    pub handling: DuplicateHandling,
    /// The keys have generated columns, and are read by primary key after the rows are written.
    pub reads_back: bool,
    /// For each tracked column, its position in a row, if the statement lists it.
    pub(crate) positions: Vec<Option<usize>>,
    /// The plan for values that a server has to compute or convert.
    pub(crate) staged: Result<QueryPlan, Refusal>,
}

/// Tokenizes a default that is a single literal, and locates the literal.
pub(crate) fn constant(default: &str) -> Option<(Lexed, ValueSource)> {
    // Servers display `?` for invalid bytes and for four-byte characters.
    if default.contains(['?', char::REPLACEMENT_CHARACTER]) {
        return None;
    }
    let lexed = Lexed::new(default.as_bytes(), LexMode::default(), Flavor::default()).ok()?;
    let (token, negated) = match lexed.tokens.as_slice() {
        [value] if value.is_literal() => (0, false),
        [sign, _] if sign.kind == TokenKind::Op(Op::Minus) => (1, true),
        _ => return None,
    };
    Some((lexed, ValueSource::Literal { token, negated }))
}
