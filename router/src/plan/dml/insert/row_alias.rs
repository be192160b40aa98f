//! Resolves MySQL's row aliases, as in `INSERT ... AS new ON DUPLICATE KEY UPDATE n = new.n`.

use crate::plan::Planner;
use catalog::{SameName, Table};
use sql::TokenRange;
use sql::cursor::Cursor;
use sql::ident::quote_name;
use sql::insert::Insert;
use sql::lexer::Op;

/// Consumes a name. If it refers to a value of the new row, returns the column that the value is inserted
/// into.
pub(super) fn column_given(
    cursor: &mut Cursor<'_>,
    insert: &Insert,
    table: &Table,
) -> Option<String> {
    let alias = insert.alias.as_ref()?;
    let mut name = cursor.name()?;
    if cursor.eat_op(Op::Dot) {
        name = cursor.name().filter(|_| name == alias.name)?;
    } else if alias.columns.is_none() || table.has_column(&name) {
        return None;
    }
    if cursor.is_op(Op::Dot) || cursor.is_op(Op::LParen) {
        return None;
    }
    let inserted: Vec<&String> = match insert.columns.as_deref() {
        None | Some([]) => table.definition.visible().map(|c| &c.name).collect(),
        Some(named) => named.iter().collect(),
    };
    let column = match &alias.columns {
        Some((names, _)) if names.len() != inserted.len() => None,
        Some((names, _)) => inserted.get(names.iter().position(|n| n.is_name(&name))?),
        None => inserted.iter().find(|c| c.is_name(&name)),
    };
    column.map(|c| c.to_string())
}

/// For staged rows, which are inserted with all their columns: the replacements that remove the column alias
/// list and rewrite references to it.
pub(super) fn by_columns(
    planner: Planner<'_>,
    insert: &Insert,
    table: &Table,
) -> Vec<(TokenRange, String)> {
    let Some(alias) = &insert.alias else {
        return Vec::new();
    };
    let Some((_, list)) = &alias.columns else {
        return Vec::new();
    };
    let mut out = vec![(TokenRange::new(list.start, list.end), " ".to_string())];
    let c = Cursor::new(planner.text, planner.tokens, planner.ctx.mode);
    for at in list.end as usize..planner.tokens.len() {
        let mut name = c.at(at);
        if !c.at(at - 1).is_op(Op::Dot)
            && let Some(column) = column_given(&mut name, insert, table)
        {
            let text = format!(" {}.{} ", quote_name(&alias.name), quote_name(&column));
            out.push((TokenRange::new(at as u32, name.index as u32), text));
        }
    }
    out
}
