//! ON DUPLICATE KEY UPDATE of the sharding key or the id. ORMs assign every column, and set the key to its
//! current value.

use super::existing_rows::explicit_id_refusal;
use super::row_alias::column_given;
use crate::Refusal;
use crate::plan::Planner;
use catalog::SameName;
use catalog::Table;
use errors::InsertError;
use sql::cursor::Cursor;
use sql::insert::{Insert, InsertSource, Value, ValueKind};
use sql::lexer::{Op, TokenKind};

/// The value assigned to a sharding key or id column.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Assigned {
    /// Its current value: `id = id`, `id = LAST_INSERT_ID(id)`.
    Itself,
    /// The new row's value: `id = VALUES(id)`, `id = new.id`.
    NewValue,
    /// Any other value.
    Other,
}

/// Refuses an ON DUPLICATE KEY UPDATE that may move a row or change its id.
pub(in crate::plan) fn check_on_duplicate(
    planner: Planner<'_>,
    table: &Table,
    insert: &Insert,
) -> Result<(), Refusal> {
    if assigns_given(planner, table, insert)? {
        Err(explicit_id_refusal(table))
    } else {
        Ok(())
    }
}

/// Like [`check_on_duplicate`], but returns true if the clause is safe only when each explicit id belongs to
/// a row with the given sharding key.
pub(super) fn assigns_given(
    planner: Planner<'_>,
    table: &Table,
    insert: &Insert,
) -> Result<bool, Refusal> {
    let Some(s) = table.sharding() else {
        return Ok(false);
    };
    let id = table.sequence_key();
    let is_id = |c: &str| id.is_some_and(|id| c.is_name(id));
    let auto = table.auto_increment.as_ref();
    let is_auto = |c: &str| auto.is_some_and(|a| c.is_name(&a.column));
    // Duplicates on a key that includes the sharding key have the same sharding key, and do not move. An
    // explicit id may belong to a row with a different one.
    let is_equal = !id.is_some_and(|id| may_give(insert, table, id));
    let mut assigns_given = false;
    for column in insert.on_duplicate.iter().flatten() {
        let is_key = s.key_index(column).is_some();
        if !is_key && !is_id(column) {
            continue;
        }
        let how = assigned(planner, (insert, table), column, !is_key || is_auto(column));
        let (column, table) = (column.clone(), table.name.to_string());
        match how {
            Assigned::Itself => {}
            // A newly generated id is as good as the old one.
            Assigned::NewValue => assigns_given |= !is_equal,
            Assigned::Other if is_key => {
                return Err(InsertError::DuplicateKeyUpdated { column, table }.into());
            }
            Assigned::Other => return Err(InsertError::DuplicateIdUpdated { column, table }.into()),
        }
    }
    Ok(assigns_given)
}

/// False if every row omits `column`, or specifies NULL or DEFAULT for it.
fn may_give(insert: &Insert, table: &Table, column: &str) -> bool {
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
    (insert, table): (&Insert, &Table),
    column: &str,
    is_id: bool,
) -> Assigned {
    let mut c = Cursor::new(planner.text, planner.tokens, planner.ctx.mode);
    let start = insert.tail as usize;
    let (mut depth, mut starts, mut found) = (0, false, None);
    for (i, token) in planner.tokens.iter().enumerate().skip(start) {
        c.index = i;
        // Match only at the start of an assignment, not in a comparison within a value.
        if starts
            && names_column(&mut c, insert, column)
            && (c.eat_op(Op::Eq) || c.eat_op(Op::Assign))
        {
            let this = value(&mut c, (insert, table), column, is_id);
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
fn names_column(c: &mut Cursor<'_>, insert: &Insert, column: &str) -> bool {
    let mut parts = Vec::new();
    while let Some(name) = c.name() {
        parts.push(name);
        if !c.eat_op(Op::Dot) {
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
    c: &mut Cursor<'_>,
    (insert, table): (&Insert, &Table),
    column: &str,
    is_id: bool,
) -> Assigned {
    let start = c.index;
    let ends = |c: &Cursor<'_>| {
        c.at_end() || c.is_op(Op::Comma) || c.is_op(Op::Semicolon) || c.is_word("RETURNING")
    };
    if column_given(c, insert, table).is_some_and(|given| given.is_name(column)) && ends(c) {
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
        c.index = start;
        let opened = match function {
            None => true,
            Some(name) => c.eat(name) && c.eat_op(Op::LParen),
        };
        let is_it = opened
            && names_column(c, insert, column)
            && (function.is_none() || c.eat_op(Op::RParen));
        // Without VALUES(), the name may refer to a column of the SELECT.
        if is_it && ends(c) && (of_rows || function.is_some_and(|f| f.starts_with("VALUE"))) {
            return means;
        }
    }
    Assigned::Other
}
