//! References to the SELECT's columns in ON DUPLICATE KEY UPDATE. The clause runs on the shards, which see
//! only the new row, so a column that is inserted unchanged is rewritten to `VALUES()` of its target column.

use super::row_alias::{by_columns, column_given};
use crate::Refusal;
use crate::analyze::Analysis;
use crate::analyze::block::Binding;
use crate::analyze::table_references::ReferencedTables;
use crate::parse::tokens::is_word;
use crate::plan::Planner;
use catalog::{SameName, Table};
use errors::InsertError;
use sql::TokenRange;
use sql::cursor::Cursor;
use sql::ident::{name_of, quote_name};
use sql::insert::Insert;
use sql::lexer::{Op, TokenKind};

/// A column of the SELECT, as the clause references it.
struct SourceColumn {
    tokens: TokenRange,
    table: Option<String>,
    name: String,
    /// The reference is the argument of `DEFAULT()`, which does not take a row's value.
    in_default: bool,
}

/// The token ranges of the references, in order, each with its replacement.
pub(in crate::plan) fn source_column_rewrites(
    planner: Planner<'_>,
    insert: &Insert,
    table: &Table,
    names: &ReferencedTables,
    analysis: Option<&Analysis<'_>>,
) -> Result<Vec<(TokenRange, String)>, Refusal> {
    let replaced = |column: SourceColumn| {
        let inserted = analysis.and_then(|a| inserted_as(a, insert, table, &column));
        let Some(inserted) = inserted.filter(|_| !column.in_default) else {
            let name = column.table.map(|t| t + ".").unwrap_or_default() + &column.name;
            let column = if column.in_default {
                format!("DEFAULT({name})")
            } else {
                name
            };
            let table = table.name.to_string();
            return Err(InsertError::DuplicateFromSource { column, table }.into());
        };
        Ok((column.tokens, format!(" VALUES({}) ", quote_name(inserted))))
    };
    let mut all = named(planner, insert, table, names, analysis);
    if let Some(alias) = &insert.alias {
        // The row alias is sent to the shards with the rows.
        let c = Cursor::new(planner.text, planner.tokens, planner.ctx.mode);
        let is_given = |at: u32| column_given(&mut c.at(at as usize), insert, table).is_some();
        all.retain(|column| {
            column.table.as_ref() != Some(&alias.name) || !is_given(column.tokens.start)
        });
        if all.is_empty() {
            return Ok(by_columns(planner, insert, table));
        }
    }
    all.into_iter().map(replaced).collect()
}

fn named(
    planner: Planner<'_>,
    insert: &Insert,
    table: &Table,
    names: &ReferencedTables,
    analysis: Option<&Analysis<'_>>,
) -> Vec<SourceColumn> {
    if insert.on_duplicate.is_none() {
        return Vec::new();
    }
    let kind = |at: usize| planner.tokens.get(at).map(|t| t.kind);
    let name = |at: usize| name_of(planner.text, *planner.tokens.get(at)?);
    let is_dot = |at: usize| kind(at) == Some(TokenKind::Op(Op::Dot));
    let is_of_query = |name: &str| {
        // Derived tables define their own column names.
        let inside = analysis
            .iter()
            .flat_map(|a| a.blocks.iter().filter(|b| b.query != Some(0)));
        let mut aliases = inside.flat_map(|b| &b.items).filter_map(|item| item.alias);
        let instances = analysis.iter().flat_map(|a| &a.instances);
        instances
            .flat_map(|i| &i.column_names)
            .any(|c| c.is_name(name))
            || aliases.any(|alias| alias.value.is_name(name))
            || names.tables.iter().any(|t| t.has_column(name))
    };
    let tail = insert.tail as usize..planner.tokens.len();
    let tail = tail.skip_while(|at| !is_word(planner.text, planner.tokens[*at], b"UPDATE"));
    let column = |at: usize| {
        let is_part = matches!(kind(at + 1), Some(TokenKind::Op(Op::Dot | Op::LParen)));
        let own = name(at).filter(|_| !is_part)?;
        let (start, of) = if is_dot(at - 1) {
            let of = name(at - 2)?;
            let database = name(at - 4).filter(|_| is_dot(at - 3));
            // A table of the SELECT may have the same name as the target.
            let is_written = of.is_name(&table.name.table)
                && database.is_none_or(|d| d == table.name.database)
                && (table.has_column(&own) || !is_of_query(&own));
            if is_written {
                return None;
            }
            (if is_dot(at - 3) { at - 4 } else { at - 2 }, Some(of))
        } else {
            // A unit such as the one in `INTERVAL 1 DAY`.
            let is_keyword = matches!(
                kind(at - 1),
                Some(TokenKind::Int | TokenKind::Param | TokenKind::Op(Op::RParen))
            );
            (!is_keyword && !table.has_column(&own) && is_of_query(&own)).then_some((at, None))?
        };
        let is_in = |function: &[u8]| {
            kind(start - 1) == Some(TokenKind::Op(Op::LParen))
                && is_word(planner.text, planner.tokens[start - 2], function)
        };
        Some(SourceColumn {
            in_default: is_in(b"DEFAULT"),
            tokens: TokenRange::new(start as u32, at as u32 + 1),
            table: of,
            name: own,
        })
    };
    tail.skip(1).filter_map(column).collect()
}

/// The target column that receives the SELECT's column `wanted` and stores all its values unchanged.
fn inserted_as<'t>(
    analysis: &Analysis<'_>,
    insert: &Insert,
    table: &'t Table,
    wanted: &SourceColumn,
) -> Option<&'t str> {
    let block = analysis.block_of(0).filter(|_| {
        analysis.is_exactly_analyzed() && !table.definition.has_before_insert_trigger()
    })?;
    let has_star = (0..block.items.len()).any(|n| block.value(n).is_none());
    if has_star
        || block.is_distinct()
        || !block.group_by.is_empty()
        || analysis.combines_rows(block)
    {
        return None;
    }
    (0..block.items.len()).find_map(|n| {
        let selected = block.value(n)?.plain_column()?;
        let Binding::Instance(i) = selected.binding else {
            return None;
        };
        let instance = &analysis.instances[i];
        let is_it = selected.name.last()?.value.is_name(&wanted.name)
            && wanted.table.as_ref().is_none_or(|t| *t == instance.alias);
        let from = instance.table().filter(|t| is_it && !t.is_view())?;
        let from = from.definition.column(&wanted.name)?;
        let to = match insert.columns.as_deref() {
            None | Some([]) => table.definition.visible().nth(n)?,
            Some(names) => table.definition.column(names.get(n)?)?,
        };
        let holds_null = to.nullable || !from.nullable && !analysis.is_on_nullable_side(i);
        let is_alike = from.data_type == to.data_type && from.collation == to.collation;
        // The client's text may use a different character set.
        (is_alike && holds_null && !to.auto_increment && to.name.is_ascii()).then_some(&*to.name)
    })
}
