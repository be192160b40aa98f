//! ON DUPLICATE KEY UPDATE of the sharding key and of unique keys. ORMs assign every column, and set keys to
//! their current values.

use super::row_alias::column_given;
use crate::Refusal;
use crate::plan::Planner;
use crate::plan::global_keys::{GlobalKeys, TrackedKey};
use catalog::definition::Column;
use catalog::{SameName, Table};
use errors::{InsertError, WriteError};
use sql::cursor::Cursor;
use sql::insert::{Insert, InsertSource, InsertVerb, Value, ValueKind};
use sql::lexer::{Op, TokenKind};

/// The value assigned to a key column.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Assigned {
    /// Its current value: `id = id`, `id = LAST_INSERT_ID(id)`.
    Itself,
    /// The new row's value: `id = VALUES(id)`, `id = new.id`.
    NewValue,
    /// Any other value.
    Other,
}

/// What an INSERT does with a row that has the same value of a unique key as a new row.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DuplicateHandling {
    /// The statement fails.
    Error,
    /// The new row is skipped.
    Ignore,
    /// The existing row is deleted.
    Replace,
    /// The existing row is updated.
    Update(KeyAssignments),
}

/// The effects of ON DUPLICATE KEY UPDATE on the keys of a table with global keys.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct KeyAssignments {
    /// The existing row gets the new row's sharding key, or a part of it.
    pub sets_sharding_key: bool,
    /// The existing row gets the new row's primary key.
    pub sets_primary_key: bool,
    /// The value of a global key may change.
    pub changes_global_key: bool,
    /// That value may be neither the existing row's nor the new row's.
    pub computes_global_key: bool,
}

impl DuplicateHandling {
    /// The handling of a statement without ON DUPLICATE KEY UPDATE.
    pub(in crate::plan) fn of_verb(verb: InsertVerb) -> Self {
        match verb {
            InsertVerb::Insert => Self::Error,
            InsertVerb::Ignore => Self::Ignore,
            InsertVerb::Replace => Self::Replace,
        }
    }

    /// Analyzes a statement. Fails if an updated row could not be found again to check its new keys.
    pub(in crate::plan) fn of(
        planner: Planner<'_>,
        keys: Option<&GlobalKeys>,
        insert: &Insert,
    ) -> Result<Self, Refusal> {
        let Some(columns) = &insert.on_duplicate else {
            return Ok(Self::of_verb(insert.verb()));
        };
        let Some(keys) = keys else {
            return Ok(Self::Update(KeyAssignments::default()));
        };
        let table = &*keys.table;
        let directly = |column: &Column| {
            if columns.iter().any(|c| c.is_name(&column.name)) {
                assigned(planner, insert, table, &column.name, column.auto_increment)
            } else {
                Assigned::Itself
            }
        };
        let how = |at: &usize| {
            let column = &keys.columns[*at].column;
            let inputs = table
                .definition
                .with_base_columns(std::slice::from_ref(&column.name));
            match column.generated {
                Some(_)
                    if inputs
                        .iter()
                        .any(|input| directly(input) != Assigned::Itself) =>
                {
                    Assigned::Other
                }
                _ => directly(column),
            }
        };
        let has = |key: &TrackedKey, kind| key.columns.iter().any(|at| how(at) == kind);
        let computes = |key: &TrackedKey| has(key, Assigned::Other);
        let changes = |key: &TrackedKey| computes(key) || has(key, Assigned::NewValue);
        let width = table.sharding().map_or(0, |s| s.key.len());
        let effects = KeyAssignments {
            sets_sharding_key: (0..width).any(|at| how(&at) != Assigned::Itself),
            sets_primary_key: keys.primary().is_some_and(changes),
            changes_global_key: keys
                .global()
                .any(|key| changes(key) || !key.has_all_entries() && changes(keys.scan_key(key))),
            computes_global_key: keys.global().any(computes),
        };
        let is_found_again = !keys.has_untracked_key
            && !keys
                .keys
                .iter()
                .any(|key| !key.is_global() && computes(key))
            && keys.primary().is_some_and(|key| {
                let is_ambiguous =
                    changes(key) && has(key, Assigned::Itself) && keys.keys.len() > 1;
                !computes(key) && !is_ambiguous
            });
        let has_checked_values = keys.has_indexed_key()
            || table
                .sequence_key()
                .is_some_and(|id| may_give(insert, table, id));
        if effects.changes_global_key && has_checked_values && !is_found_again {
            let why =
                "ON DUPLICATE KEY UPDATE changes both that key and the one that identifies the row";
            let table = table.name.to_string();
            return Err(WriteError::CrossShardDuplicate { table, why }.into());
        }
        Ok(Self::Update(effects))
    }
}

/// Refuses an ON DUPLICATE KEY UPDATE that computes a sharding key or an id.
pub(in crate::plan) fn check_on_duplicate(
    planner: Planner<'_>,
    table: &Table,
    insert: &Insert,
) -> Result<(), Refusal> {
    let Some(s) = table.sharding() else {
        return Ok(());
    };
    let is_id = |c: &str| table.sequence_key().is_some_and(|id| c.is_name(id));
    let auto = table.auto_increment.as_ref();
    let is_auto = |c: &str| auto.is_some_and(|a| c.is_name(&a.column));
    for column in insert.on_duplicate.iter().flatten() {
        let is_key = s.key_index(column).is_some();
        let how = || assigned(planner, insert, table, column, is_auto(column));
        if (is_key || is_id(column)) && how() == Assigned::Other {
            let column = column.clone();
            let table = table.name.to_string();
            return Err(if is_key {
                InsertError::DuplicateKeyUpdated { column, table }.into()
            } else {
                InsertError::DuplicateIdUpdated { column, table }.into()
            });
        }
    }
    Ok(())
}

/// False if every row omits `column`, or specifies NULL or DEFAULT for it.
pub(super) fn may_give(insert: &Insert, table: &Table, column: &str) -> bool {
    let at = match insert.columns.as_deref() {
        None | Some([]) => table
            .definition
            .visible()
            .position(|c| c.name.is_name(column)),
        Some(columns) => columns.iter().position(|c| c.is_name(column)),
    };
    let gives = |values: &[Value]| {
        let value = at.and_then(|at| values.get(at));
        value.is_some_and(|v| !matches!(v.kind, ValueKind::Null | ValueKind::Default))
    };
    match &insert.source {
        InsertSource::Values(rows) => rows.iter().any(|row| gives(&row.values)),
        InsertSource::Set(values) => gives(values),
        InsertSource::Select(_) => at.is_some(),
    }
}

/// The value of `column` after all assignments to it.
fn assigned(
    planner: Planner<'_>,
    insert: &Insert,
    table: &Table,
    column: &str,
    is_id: bool,
) -> Assigned {
    let mut c = Cursor::new(planner.text, planner.tokens, planner.ctx.mode);
    let start = insert.tail as usize;
    let mut depth = 0;
    let mut starts = false;
    let mut found = None;
    for (i, token) in planner.tokens.iter().enumerate().skip(start) {
        c.index = i;
        // Match only at the start of an assignment, not in a comparison within a value.
        if starts
            && names_column(&mut c, insert, column)
            && (c.eat_op(Op::Eq) || c.eat_op(Op::Assign))
        {
            let this = value(&mut c, insert, table, column, is_id);
            found = match found {
                None => Some(this),
                Some(before) if before == this => Some(this),
                Some(_) => Some(Assigned::Other),
            };
        }
        c.index = i;
        starts = depth == 0 && (c.is_word("UPDATE") || c.is_op(Op::Comma));
        match token.kind {
            TokenKind::Op(Op::LParen) => depth += 1,
            TokenKind::Op(Op::RParen) => depth -= 1,
            _ => {}
        }
    }
    found.unwrap_or(Assigned::Other)
}

/// Consumes a name; true if it is `column`, with or without its table as qualifier.
fn names_column(cursor: &mut Cursor<'_>, insert: &Insert, column: &str) -> bool {
    let mut parts = Vec::new();
    while let Some(name) = cursor.name() {
        parts.push(name);
        if !cursor.eat_op(Op::Dot) {
            break;
        }
    }
    let Some((last, before)) = parts.split_last() else {
        return false;
    };
    // Another table of the SELECT may have a column of that name.
    let of_table = before.last().is_none_or(|t| *t == insert.table.name);
    last.is_name(column) && of_table
}

/// Classifies the value after `=`. `LAST_INSERT_ID()` converts its argument to an integer, which leaves an id
/// unchanged.
fn value(
    cursor: &mut Cursor<'_>,
    insert: &Insert,
    table: &Table,
    column: &str,
    is_id: bool,
) -> Assigned {
    let start = cursor.index;
    let ends = |c: &Cursor<'_>| {
        c.at_end() || c.is_op(Op::Comma) || c.is_op(Op::Semicolon) || c.is_word("RETURNING")
    };
    if column_given(cursor, insert, table).is_some_and(|given| given.is_name(column))
        && ends(cursor)
    {
        return Assigned::NewValue;
    }
    let of_rows = !matches!(insert.source, InsertSource::Select(_));
    for (function, means) in [
        (None, Assigned::Itself),
        (Some("LAST_INSERT_ID"), Assigned::Itself),
        (Some("VALUES"), Assigned::NewValue),
        (Some("VALUE"), Assigned::NewValue),
    ] {
        if function == Some("LAST_INSERT_ID") && !is_id {
            continue;
        }
        cursor.index = start;
        let opened = match function {
            None => true,
            Some(name) => cursor.eat(name) && cursor.eat_op(Op::LParen),
        };
        let is_it = opened
            && names_column(cursor, insert, column)
            && (function.is_none() || cursor.eat_op(Op::RParen));
        // Without VALUES(), the name may refer to a column of the SELECT.
        if is_it && ends(cursor) && (of_rows || function.is_some_and(|f| f.starts_with("VALUE"))) {
            return means;
        }
    }
    Assigned::Other
}
