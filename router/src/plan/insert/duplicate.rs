//! ON DUPLICATE KEY UPDATE of columns that say where a row is: object-relational mappers set every column,
//! and the key to what it is.

use super::existing::given_id;
use super::row_alias::column_given;
use crate::Refusal;
use crate::plan::Read;
use catalog::SameName;
use catalog::Table;
use errors::InsertError;
use sql::cursor::Cursor;
use sql::insert::{Insert, InsertSource, Value, ValueKind};
use sql::lexer::{Op, TokenKind};

/// What such a column is set to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Assigned {
    /// What it is: `id = id`, `id = LAST_INSERT_ID(id)`.
    Itself,
    /// What the row would have had: `id = VALUES(id)`, `id = new.id`.
    Given,
    /// Something else.
    Other,
}

/// The row must stay where it is, and its id what it is.
pub(in crate::plan) fn check_on_duplicate(
    read: Read<'_>,
    table: &Table,
    insert: &Insert,
) -> Result<(), Refusal> {
    match assigns_given(read, table, insert)? {
        true => Err(given_id(table)),
        false => Ok(()),
    }
}

/// The same; true if that holds only where the ids that it gives are those of rows with its sharding keys.
pub(super) fn assigns_given(
    read: Read<'_>,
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
    // Rows that are duplicates by a key with the sharding key in it have an equal one, and stay there. An
    // id that the statement gives may be that of a row with another.
    let is_equal = !id.is_some_and(|id| may_give(insert, table, id));
    let mut assigns_given = false;
    for column in insert.on_duplicate.iter().flatten() {
        let is_key = s.key_index(column).is_some();
        if !is_key && !is_id(column) {
            continue;
        }
        let how = assigned(read, (insert, table), column, !is_key || is_auto(column));
        let (column, table) = (column.clone(), table.name.to_string());
        match how {
            Assigned::Itself => {}
            // A new id is as good as the old one.
            Assigned::Given => assigns_given |= !is_equal,
            Assigned::Other if is_key => {
                return Err(InsertError::DuplicateKeyUpdated { column, table }.into());
            }
            Assigned::Other => return Err(InsertError::GivenIdUpdated { column, table }.into()),
        }
    }
    Ok(assigns_given)
}

/// False if all rows leave a column out, or have NULL or DEFAULT for it.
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

/// What a column is set to, by all assignments to it.
fn assigned(
    read: Read<'_>,
    (insert, table): (&Insert, &Table),
    column: &str,
    is_id: bool,
) -> Assigned {
    let mut c = Cursor::new(read.text, read.tokens, read.ctx.mode);
    let start = insert.tail as usize;
    let (mut depth, mut starts, mut found) = (0, false, None);
    for (i, token) in read.tokens.iter().enumerate().skip(start) {
        c.index = i;
        // Only where an assignment begins, not where a value compares.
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

/// Reads a name; true if it is the column's, with or without that of its table.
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
    // Of what a query reads, another table may have such a column.
    let of_table = before.last().is_none_or(|t| *t == insert.table.name);
    last.is_name(column) && of_table
}

/// Reads what stands behind `=`. LAST_INSERT_ID() makes a whole number of what it is given: of an id, the
/// same.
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
        return Assigned::Given;
    }
    let of_rows = !matches!(insert.source, InsertSource::Select(_));
    for (function, means) in [
        (None, Assigned::Itself),
        (Some("LAST_INSERT_ID"), Assigned::Itself),
        (Some("VALUES"), Assigned::Given),
        (Some("VALUE"), Assigned::Given),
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
        // Without VALUES(), the query's own column of that name may be meant.
        if is_it && ends(c) && (of_rows || function.is_some_and(|f| f.starts_with("VALUE"))) {
            return means;
        }
    }
    Assigned::Other
}
