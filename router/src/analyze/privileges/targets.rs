//! Finds the tables that an UPDATE or DELETE modifies, from its tokens.

use crate::analyze::context::PlanContext;
use sql::cursor::Cursor;
use sql::{ObjectName, Op};

const MODIFIERS: [&str; 3] = ["LOW_PRIORITY", "QUICK", "IGNORE"];
/// Keywords that end the table list.
const ENDS: [&str; 6] = ["SET", "WHERE", "ORDER", "LIMIT", "RETURNING", "USING"];
/// Keywords that separate two tables.
const JOINS: [&str; 2] = ["JOIN", "STRAIGHT_JOIN"];

/// A table reference with its alias.
struct Reference {
    table: ObjectName,
    alias: Option<String>,
}

/// The modified tables; `None` if they cannot be determined.
pub(super) fn of(ctx: PlanContext<'_>, mut cursor: Cursor<'_>) -> Option<Vec<ObjectName>> {
    let updates = cursor.eat("UPDATE");
    if !updates && !cursor.eat("DELETE") {
        return None;
    }
    while cursor.eat_any(&MODIFIERS) {}
    if updates {
        let tables = references(&mut cursor)?;
        return match tables.as_slice() {
            [only] => Some(vec![only.table.clone()]),
            _ => cursor
                .eat("SET")
                .then(|| assigned(ctx, &mut cursor, &tables))?,
        };
    }
    let names = if cursor.eat("FROM") {
        let mut rest = cursor;
        let tables = references(&mut rest)?;
        match (tables.as_slice(), rest.eat("USING")) {
            ([only], false) => return Some(vec![only.table.clone()]),
            (_, false) => return None,
            (_, true) => {}
        }
        let names = listed(&mut cursor)?;
        cursor.eat("USING").then_some(names)?
    } else {
        let names = listed(&mut cursor)?;
        cursor.eat("FROM").then_some(names)?
    };
    let tables = references(&mut cursor)?;
    names.iter().map(|n| resolve_table(n, &tables)).collect()
}

/// Reads the table references up to the next clause, skipping derived tables.
fn references(cursor: &mut Cursor<'_>) -> Option<Vec<Reference>> {
    let mut out = Vec::new();
    loop {
        if cursor.is_op(Op::LParen) {
            // Only a derived table, which cannot be modified, may be skipped; grouped tables could be.
            let queries = ["SELECT", "WITH", "VALUES"];
            queries.iter().find(|w| cursor.is_word_at(1, w))?;
            cursor.skip_group()?;
        } else {
            let table = cursor.object_name()?;
            let named = cursor.eat("AS");
            let is_alias = named || !cursor.at_end() && !begins_more(cursor);
            let alias = if is_alias { cursor.name() } else { None };
            out.push(Reference { table, alias });
        }
        // Skip to the next table.
        let is_end = |c: &Cursor<'_>| c.is_any(&ENDS) && !begins_columns(c);
        cursor.skip_until(|c| is_end(c) || c.is_op(Op::Comma) || c.is_any(&JOINS))?;
        if !cursor.eat_op(Op::Comma) && !cursor.eat_any(&JOINS) {
            return Some(out);
        }
    }
}

/// True at the `USING (column)` of a join.
fn begins_columns(c: &Cursor<'_>) -> bool {
    c.is_word("USING") && c.is_op_at(1, Op::LParen)
}

fn begins_more(cursor: &Cursor<'_>) -> bool {
    let words = [
        "PARTITION",
        "FOR",
        "USE",
        "FORCE",
        "IGNORE",
        "JOIN",
        "STRAIGHT_JOIN",
        "INNER",
        "CROSS",
        "LEFT",
        "RIGHT",
        "NATURAL",
        "ON",
    ];
    cursor
        .peek()
        .is_some_and(|t| matches!(t.kind, sql::TokenKind::Op(_)))
        || words.iter().chain(&ENDS).any(|w| cursor.is_word(w))
}

/// Reads the target list of a multi-table DELETE: `a, b.*, d.c`.
fn listed(cursor: &mut Cursor<'_>) -> Option<Vec<ObjectName>> {
    cursor.list(|c| {
        let mut database = None;
        let mut name = c.name()?;
        while c.eat_op(Op::Dot) && !c.eat_op(Op::Star) {
            database = Some(std::mem::replace(&mut name, c.name()?));
        }
        Some(ObjectName { database, name })
    })
}

/// The tables whose columns SET assigns; `None` if that of any column is uncertain.
fn assigned(
    ctx: PlanContext<'_>,
    cursor: &mut Cursor<'_>,
    tables: &[Reference],
) -> Option<Vec<ObjectName>> {
    let mut out: Vec<ObjectName> = Vec::new();
    loop {
        let mut name = cursor.object_name()?;
        let table = if cursor.eat_op(Op::Dot) {
            cursor.name()?;
            resolve_table(&name, tables)?
        } else if let Some(qualifier) = name.database.take() {
            // The two parts were the table and the column.
            name.name = qualifier;
            resolve_table(&name, tables)?
        } else {
            table_with_column(ctx, &name.name, tables)?
        };
        if !out.contains(&table) {
            out.push(table);
        }
        cursor.skip_until(|c| c.is_any(&ENDS) || c.is_op(Op::Comma))?;
        if !cursor.eat_op(Op::Comma) {
            return Some(out);
        }
    }
}

/// The only table that has `column`; `None` unless the catalog knows the columns of all `tables`.
fn table_with_column(
    ctx: PlanContext<'_>,
    column: &str,
    tables: &[Reference],
) -> Option<ObjectName> {
    sql::budget::spend(tables.len());
    let mut found = None;
    for reference in tables {
        let table = ctx.table(&reference.table)?;
        let has_column = table.definition.column(column).is_some();
        // A server may match other names that are not ASCII.
        let has_plain_names = table.definition.columns.iter().all(|c| c.name.is_ascii());
        if table.is_view() || !has_plain_names || has_column && found.is_some() {
            return None;
        }
        if has_column {
            found = Some(reference.table.clone());
        }
    }
    found
}

/// Resolves `name` among `tables`; `None` if it is unknown or ambiguous.
fn resolve_table(name: &ObjectName, tables: &[Reference]) -> Option<ObjectName> {
    let is = |r: &&Reference| match &name.database {
        Some(_) => r.table == *name,
        None => r.alias.as_ref().unwrap_or(&r.table.name) == &name.name,
    };
    let mut found = tables.iter().filter(is);
    let one = found.next()?;
    found.next().is_none().then(|| one.table.clone())
}
