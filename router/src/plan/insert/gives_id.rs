//! Ids that a statement gives itself. An OK packet has them too, but LAST_INSERT_ID() does not change by
//! them.

use crate::args::{Args, ParamRef};
use crate::names::Named;
use catalog::SameName;
use catalog::definition::Column;
use catalog::{Placement, Table};
use sql::insert::{Insert, InsertSource, Value, ValueKind};
use sql::{Statement, TokenKind};

/// True if an INSERT may give the AUTO_INCREMENT column of a single table a value. (Ids of other tables come
/// from the metadata service.)
pub(in crate::plan) fn gives_id(statement: &Statement, names: &Named) -> bool {
    let insert = match statement {
        Statement::Insert(insert) => insert.as_deref(),
        Statement::Load(_) => None,
        _ => return false,
    };
    let mut tables = names.tables.iter();
    tables.any(|t| {
        // What the columns of a view are to its tables is not looked up.
        let is_single = matches!(t.placement, Placement::Single(_));
        matches!(t.placement, Placement::View(_)) || is_single && may_give(insert, t)
    })
}

/// What the rows of an INSERT into a single table have for its AUTO_INCREMENT column, where nothing else
/// decides whether the server makes an id.
#[derive(Debug, Default)]
pub struct GivenIds(Box<[ValueKind]>);

impl GivenIds {
    /// Of a statement that has no other business with LAST_INSERT_ID().
    pub(in crate::plan) fn of(statement: &Statement, names: &Named) -> Self {
        let (Statement::Insert(Some(insert)), [table]) = (statement, &names.tables[..]) else {
            return Self::default();
        };
        // A trigger may set the column to NULL.
        let is_plain = !table.is_view() && table.definition.triggers.is_empty();
        let kinds = id_column(table).filter(|_| is_plain);
        let kinds = kinds.and_then(|id| values_of(insert, id));
        Self(kinds.unwrap_or_default().into())
    }

    /// True if each row of this execution has a number above 0 there: LAST_INSERT_ID() stays, and no server
    /// need be asked.
    pub fn leave_last_insert_id(&self, args: &Args<'_>) -> bool {
        let is_given = |kind: &ValueKind| match *kind {
            ValueKind::Param(n) => {
                matches!(args.params.get(usize::from(n)), Some(ParamRef::Int(1..)))
            }
            ValueKind::Literal { token, negated } => {
                let token = args.tokens.get(token as usize);
                let number = token.filter(|t| t.kind == TokenKind::Int && !negated);
                let digits = number.and_then(|t| args.text.get(t.range()));
                digits.is_some_and(|d| d.iter().any(|d| *d != b'0'))
            }
            ValueKind::Null | ValueKind::Default | ValueKind::Expression => false,
        };
        !self.0.is_empty() && self.0.iter().all(is_given)
    }
}

/// The AUTO_INCREMENT column, and its place in rows without a list of columns unless it is invisible.
fn id_column(table: &Table) -> Option<(Option<usize>, &Column)> {
    let id = table.definition.columns.iter().find(|c| c.auto_increment)?;
    Some((
        table.definition.visible().position(|c| c.auto_increment),
        id,
    ))
}

/// What each row has for that column; `None` if ids can come from elsewhere, or the answer does not say which
/// there are (RETURNING).
fn values_of(insert: &Insert, (at, id): (Option<usize>, &Column)) -> Option<Vec<ValueKind>> {
    if insert.on_duplicate.is_some() || insert.returning {
        return None;
    }
    let place = match insert.columns.as_ref().filter(|named| !named.is_empty()) {
        Some(named) => named.iter().position(|c| c.is_name(&id.name)),
        None => at,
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
    let kinds = insert.and_then(|insert| values_of(insert, id));
    kinds.is_none_or(|kinds| kinds.iter().any(gives))
}
