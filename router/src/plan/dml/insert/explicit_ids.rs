//! Explicit AUTO_INCREMENT values. The OK packet reports them too, but they do not change `LAST_INSERT_ID()`.

use crate::analyze::table_references::ReferencedTables;
use catalog::definition::Column;
use catalog::{Placement, SameName, Table};
use sql::Statement;
use sql::insert::{Insert, InsertSource, Value, ValueKind};

/// True if an INSERT may specify a value for the AUTO_INCREMENT column of an unsharded table. (Other tables
/// get their ids from the metadata service.)
pub(in crate::plan) fn gives_id(statement: &Statement, names: &ReferencedTables) -> bool {
    let insert = match statement {
        Statement::Insert(insert) => insert.as_deref(),
        Statement::Load(_) => None,
        _ => return false,
    };
    let mut tables = names.tables.iter();
    tables.any(|t| {
        // A view's columns are not resolved to those of its base tables.
        let is_single = matches!(t.placement, Placement::Single(_));
        matches!(t.placement, Placement::View(_)) || is_single && may_give(insert, t)
    })
}

/// The AUTO_INCREMENT values in the rows of an INSERT into an unsharded table, if they alone decide whether
/// the server generates an id.
#[derive(Debug, Default)]
pub struct ExplicitIds(pub(crate) Box<[ValueKind]>);

impl ExplicitIds {
    /// Collects the values of a statement that does not otherwise use `LAST_INSERT_ID()`.
    pub(in crate::plan) fn of(statement: &Statement, names: &ReferencedTables) -> Self {
        let (Statement::Insert(Some(insert)), [table]) = (statement, &names.tables[..]) else {
            return Self::default();
        };
        // A trigger may set the column to NULL.
        let is_plain = !table.is_view() && table.definition.triggers.is_empty();
        let kinds = id_column(table).filter(|_| is_plain);
        let kinds = kinds.and_then(|id| values_of(insert, table, id));
        Self(kinds.unwrap_or_default().into())
    }
}

fn id_column(table: &Table) -> Option<&Column> {
    table.definition.columns.iter().find(|c| c.auto_increment)
}

/// Each row's value for the id column; `None` if ids may come from elsewhere, or the response does not report
/// them (RETURNING).
fn values_of(insert: &Insert, table: &Table, id: &Column) -> Option<Vec<ValueKind>> {
    if insert.on_duplicate.is_some() || insert.returning {
        return None;
    }
    let place = match insert.columns.as_ref().filter(|named| !named.is_empty()) {
        Some(named) => named.iter().position(|c| c.is_name(&id.name)),
        None => table.definition.visible().position(|c| c.auto_increment),
    };
    let Some(place) = place else {
        return Some(vec![ValueKind::Default]);
    };
    let kind = |values: &[Value]| values.get(place).map_or(ValueKind::Default, |v| v.kind);
    match &insert.source {
        InsertSource::Values(rows) => Some(rows.iter().map(|r| kind(&r.values)).collect()),
        InsertSource::Set(values) => Some(vec![kind(values)]),
        InsertSource::Select(_) => None,
    }
}

fn may_give(insert: Option<&Insert>, table: &Table) -> bool {
    let Some(id) = id_column(table) else {
        return false;
    };
    let gives = |kind: &ValueKind| !matches!(kind, ValueKind::Null | ValueKind::Default);
    let kinds = insert.and_then(|insert| values_of(insert, table, id));
    kinds.is_none_or(|kinds| kinds.iter().any(gives))
}
