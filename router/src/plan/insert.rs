//! INSERT and REPLACE into sharded and reference tables: which row goes where, which ids are needed.

mod duplicate;
mod existing;
mod gives_id;
mod nulls;
mod of_query;
mod replaced;
mod route;
mod row_alias;
mod sets_id;
mod split;
mod subqueries;

use crate::Refusal;
use crate::analyze::unknown_call::unknown_call;
use crate::names::Common;
use crate::plan::{Access, Forward, Plan, Read, Target};
use crate::traits::Traits;
use crate::views;
use catalog::SameName;
use catalog::{Placement, ShardId, Table, TableName};
use errors::{InsertError, WriteError};
use smallvec::SmallVec;
use sql::ident::name_of;
use sql::insert::{Insert, InsertSource as Rows, Row, Value, ValueKind};
use sql::lexer::Token;
use std::sync::Arc;

pub(super) use duplicate::check_on_duplicate;
pub use existing::{ExistingRows, given_id};
pub use gives_id::GivenIds;
pub(super) use gives_id::gives_id;
pub(super) use of_query::columns_of_query;
pub use route::{InsertRoute, RowId, RowIds};
pub use sets_id::sets_id_row_by_row;
pub use split::{Param, Part, PartSql};

/// A planned INSERT.
#[derive(Debug, Clone)]
pub struct InsertPlan {
    /// The table.
    pub table: Arc<Table>,
    /// The statement's parts.
    pub insert: Insert,
    /// What it asks of the connection.
    pub traits: Traits,
    /// Place of each key column in a row; `None` if the ids fill it.
    key: SmallVec<[Option<usize>; 2]>,
    /// Place of the AUTO_INCREMENT column in a row; `Some(None)` if the statement leaves it out.
    auto: Option<Option<usize>>,
    /// Values that each row must have.
    width: usize,
    nulls: Option<Box<nulls::Nulls>>,
    /// ON DUPLICATE KEY UPDATE gives a row the id or the sharding key of one whose id may be given.
    assigns_given: bool,
}

/// Plans an INSERT or REPLACE.
pub(super) fn plan(read: Read<'_>, insert: &Insert) -> Result<Plan, Refusal> {
    let ctx = read.ctx;
    let Some(db) = insert.table.database.as_deref().or(ctx.database) else {
        return Err(Refusal::no_database());
    };
    let Some(table) = ctx.catalog.table(db, &insert.table.name) else {
        return unknown_table(read, db, insert);
    };
    if let Placement::Single(s) | Placement::View(s) = table.placement {
        return single(read, s, table, insert);
    }
    on_several(read, table, insert)
}

/// The same for a table with rows on several shards.
pub(super) fn on_several(
    read: Read<'_>,
    table: &Arc<Table>,
    insert: &Insert,
) -> Result<Plan, Refusal> {
    if read.moves_duplicates(insert, table) {
        let why = "ON DUPLICATE KEY UPDATE may move rows to other shards";
        return read.staged_upsert(insert, table, why);
    }
    let has_query = matches!(insert.source, Rows::Select(_))
        || reads_rows(read.text, read.tokens) && !subqueries::run_on_any_shard(read, table, insert);
    let differs = read.traits.non_deterministic && table.sharding().is_none();
    // What was assigned on the way nobody says with the rows.
    let assigns = read.traits.sets_last_insert_id || read.traits.writes_user_variables;
    let is_untold = insert.returning && assigns;
    // Each shard would count its own rows.
    let counts_rows = read.ctx.flavor.mariadb && read.has_call(b"ROWNUM");
    if has_query || differs || is_untold || counts_rows {
        return read.staged_insert(insert, table);
    }
    let mut planned = sharded(read, table, insert)?;
    if (planned.is_computed() || read.draws_elsewhere(insert, table))
        && let Ok(staged) = read.staged_insert(insert, table)
    {
        return Ok(staged);
    }
    planned.check_reads_no_id(read)?;
    planned.nulls = planned.nulls(read);
    Ok(Plan::Insert(Box::new(planned)))
}

/// It may be a temporary table of the session, or a table of the server's own schemas: the database's
/// shard knows, and says so if there is none. Rows of other tables cannot come along.
fn unknown_table(read: Read<'_>, db: &str, insert: &Insert) -> Result<Plan, Refusal> {
    let home = read.ctx.catalog.default_shard(Some(db));
    match read.names.common() {
        Common::Nothing | Common::Reference => {}
        Common::OneShard(s) if Some(s) == home => {}
        _ => return Err(Refusal::no_such_table(db, &insert.table.name)),
    }
    let shard = home.ok_or_else(crate::plan::no_shards)?;
    Ok(on_one_shard(read, shard, SmallVec::new()))
}

fn single(
    read: Read<'_>,
    shard: ShardId,
    table: &Arc<Table>,
    insert: &Insert,
) -> Result<Plan, Refusal> {
    if read.draws_elsewhere(insert, table)
        && let Ok(staged) = read.staged_insert(insert, table)
    {
        return Ok(staged);
    }
    for other in &read.names.tables {
        match other.placement {
            // Each shard would see its own part of such a view.
            _ if views::is_of_several(read.ctx.catalog, other) => {
                return read.staged_insert(insert, table);
            }
            Placement::Single(s) | Placement::View(s) if s == shard => {}
            Placement::Reference if read.locked_reference(None).is_none() => {}
            _ => {
                return read.staged_insert(insert, table);
            }
        }
    }
    let tables = read.names.tables.iter().map(|t| t.name.clone()).collect();
    Ok(on_one_shard(read, shard, tables))
}

fn on_one_shard(read: Read<'_>, shard: ShardId, tables: SmallVec<[TableName; 2]>) -> Plan {
    Plan::Forward(Forward {
        access: Access::Write,
        target: Target::Fixed(shard),
        traits: read.traits,
        tables,
        pin: None,
        named_rows: None,
        together: None,
    })
}

/// True for a subquery that reads a table, be it the one that is filled: each shard would read its own part.
fn reads_rows(text: &[u8], tokens: &[Token]) -> bool {
    let has = |w: &[u8]| tokens.iter().any(|t| crate::traits::is_word(text, *t, w));
    has(b"SELECT") && has(b"FROM") || has(b"TABLE")
}

/// A function in the rows, or behind them, that each shard may answer in its own way.
fn unknown_in_rows(read: Read<'_>, insert: &Insert) -> Option<String> {
    let is = |t: &Token, w: &[u8]| crate::traits::is_word(read.text, *t, w);
    let words: [&[u8]; 3] = [b"VALUES", b"VALUE", b"SET"];
    let behind = insert.columns_close.map_or(0, |at| at as usize);
    let tokens = read.tokens.get(behind..)?;
    let start = tokens.iter().position(|t| words.iter().any(|w| is(t, w)))?;
    unknown_call(read.text, &tokens[start..], read.ctx.flavor)
}

fn sharded(read: Read<'_>, table: &Arc<Table>, insert: &Insert) -> Result<InsertPlan, Refusal> {
    let traits = read.traits;
    let listed = insert.columns.as_ref().filter(|c| !c.is_empty());
    let columns: Vec<&str> = match listed {
        Some(names) => names.iter().map(String::as_str).collect(),
        None => table.definition.visible().map(|c| &*c.name).collect(),
    };
    let place = |name: &str| columns.iter().position(|c| c.is_name(name));
    let auto = table.auto_increment.as_ref().map(|a| place(&a.column));
    let (mut key, mut assigns_given) = (SmallVec::new(), false);
    if let Some(s) = table.sharding() {
        for k in &s.key {
            let at = place(&k.name);
            let is_auto = table
                .auto_increment
                .as_ref()
                .is_some_and(|a| a.column.is_name(&k.name));
            if at.is_none() && !is_auto && !has_default(table, &k.name) {
                let (column, table) = (k.name.clone(), table.name.to_string());
                return Err(InsertError::KeyMissing { column, table }.into());
            }
            key.push(at);
        }
        assigns_given = duplicate::assigns_given(read, table, insert)?;
    } else if let Some(function) = unknown_in_rows(read, insert) {
        return Err(WriteError::ReferenceFunction { function }.into());
    }
    let width = columns.len();
    Ok(InsertPlan {
        table: table.clone(),
        insert: insert.clone(),
        traits,
        key,
        auto,
        width,
        nulls: None,
        assigns_given,
    })
}

/// True if a row says DEFAULT for the AUTO_INCREMENT column.
pub(super) fn has_default_id(insert: &Insert, table: &Table) -> bool {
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

/// True if a row without a value for the column gets one, be it NULL.
fn has_default(table: &Table, column: &str) -> bool {
    let column = table.definition.column(column);
    column.is_some_and(|c| !c.data_type.is_empty() && (c.nullable || c.default.is_some()))
}

impl InsertPlan {
    /// True if the rows follow the table's own order of columns: `INSERT INTO t VALUES (1, 2)`.
    pub(crate) fn lists_no_columns(&self) -> bool {
        self.insert.columns.is_none() && !self.rows().is_empty() && !self.is_empty_row(0)
    }

    /// On one server a value that reads the AUTO_INCREMENT column gets 0; a shard would see the id.
    fn check_reads_no_id(&self, read: Read<'_>) -> Result<(), Refusal> {
        let Some(auto) = &self.table.auto_increment else {
            return Ok(());
        };
        let values = (0..self.row_count()).flat_map(|row| self.values(row));
        let computed = values.filter(|v| v.kind == ValueKind::Expression);
        let tokens = computed.flat_map(|v| v.tokens.clone());
        let mut names = tokens.filter_map(|at| name_of(read.text, *read.tokens.get(at as usize)?));
        match names.any(|name| auto.column.is_name(&name)) {
            true => Err(InsertError::IdRead {
                column: auto.column.clone(),
            }
            .into()),
            false => Ok(()),
        }
    }

    /// True if only a server can say where a row goes: a value that decides it is an expression, or a
    /// default that is one.
    fn is_computed(&self) -> bool {
        let keys = self.key.iter().copied().chain([self.auto.flatten()]);
        let places: SmallVec<[usize; 3]> = keys.flatten().collect();
        (0..self.row_count()).any(|row| {
            let mut values = places.iter().filter_map(|at| self.values(row).get(*at));
            values.any(|v| v.kind == ValueKind::Expression)
        }) || self.takes_computed_default()
    }

    /// True if a row leaves a column of its sharding key to a default such as UUID() or CURRENT_TIMESTAMP.
    fn takes_computed_default(&self) -> bool {
        let key = self.table.sharding().map_or(&[][..], |s| &s.key);
        key.iter().zip(&self.key).any(|(column, at)| {
            let is_default = |row| {
                let value = at.and_then(|at| self.values(row).get(at));
                value.is_none_or(|v| v.kind == ValueKind::Default)
            };
            let default = self.table.definition.column(&column.name);
            let default = default.and_then(|c| c.default.as_deref());
            default.is_some_and(|d| route::constant(d).is_none())
                && (0..self.row_count()).any(is_default)
        })
    }

    /// True if its rows go to the shards as they are written, whatever their values.
    pub(crate) fn needs_no_copies(&self) -> bool {
        self.nulls.is_none()
    }

    /// Number of rows.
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

    /// Values of a row.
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

    /// The value that stands for the AUTO_INCREMENT column in `row`, if the row has one.
    pub(crate) fn auto_value(&self, row: usize) -> Option<&Value> {
        self.values(row).get(self.auto.flatten()?)
    }
}
