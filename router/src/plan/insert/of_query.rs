//! Columns of the query in ON DUPLICATE KEY UPDATE. The clause runs on the shards, which know the new row
//! alone: a column that goes into that row as it is becomes VALUES() of its place there.

use super::row_alias::{by_columns, column_given};
use crate::Refusal;
use crate::analyze::Analysis;
use crate::analyze::block::Meaning;
use crate::names::Named;
use crate::plan::Read;
use crate::traits::is_word;
use catalog::{SameName, Table};
use errors::InsertError;
use sql::TokenRange;
use sql::cursor::Cursor;
use sql::ident::{name_of, quote_name};
use sql::insert::Insert;
use sql::lexer::{Op, TokenKind};

/// A column of the query, as the clause names it.
struct OfQuery {
    tokens: TokenRange,
    table: Option<String>,
    name: String,
    /// It stands in DEFAULT(), which wants no value of a row.
    in_default: bool,
}

/// Where such columns stand, in order, each with what takes its place.
pub(in crate::plan) fn columns_of_query(
    read: Read<'_>,
    (insert, table): (&Insert, &Table),
    (names, analysis): (&Named, Option<&Analysis<'_>>),
) -> Result<Vec<(TokenRange, String)>, Refusal> {
    let replaced = |column: OfQuery| {
        let inserted = analysis.and_then(|a| inserted_as(a, (insert, table), &column));
        let Some(inserted) = inserted.filter(|_| !column.in_default) else {
            let name = column.table.map(|t| t + ".").unwrap_or_default() + &column.name;
            let column = match column.in_default {
                true => format!("DEFAULT({name})"),
                false => name,
            };
            let table = table.name.to_string();
            return Err(InsertError::DuplicateFromSource { column, table }.into());
        };
        Ok((column.tokens, format!(" VALUES({}) ", quote_name(inserted))))
    };
    let mut all = named(read, (insert, table), (names, analysis));
    if let Some(alias) = &insert.alias {
        // The shards get the alias with the rows.
        let c = Cursor::new(read.text, read.tokens, read.ctx.mode);
        let is_given = |at: u32| column_given(&mut c.at(at as usize), insert, table).is_some();
        all.retain(|column| {
            column.table.as_ref() != Some(&alias.name) || !is_given(column.tokens.start)
        });
        if all.is_empty() {
            return Ok(by_columns(read, insert, table));
        }
    }
    all.into_iter().map(replaced).collect()
}

fn named(
    read: Read<'_>,
    (insert, table): (&Insert, &Table),
    (names, analysis): (&Named, Option<&Analysis<'_>>),
) -> Vec<OfQuery> {
    if insert.on_duplicate.is_none() {
        return Vec::new();
    }
    let kind = |at: usize| read.tokens.get(at).map(|t| t.kind);
    let name = |at: usize| name_of(read.text, *read.tokens.get(at)?);
    let is_dot = |at: usize| kind(at) == Some(TokenKind::Op(Op::Dot));
    let is_of_query = |name: &str| {
        // Derived tables name their columns themselves.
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
    let tail = insert.tail as usize..read.tokens.len();
    let tail = tail.skip_while(|at| !is_word(read.text, read.tokens[*at], b"UPDATE"));
    let column = |at: usize| {
        let is_part = matches!(kind(at + 1), Some(TokenKind::Op(Op::Dot | Op::LParen)));
        let own = name(at).filter(|_| !is_part)?;
        let (start, of) = match is_dot(at - 1) {
            true => {
                let of = name(at - 2)?;
                let database = name(at - 4).filter(|_| is_dot(at - 3));
                // A table of the query may be called like the one that is written.
                let is_written = of.is_name(&table.name.table)
                    && database.is_none_or(|d| d == table.name.database)
                    && (table.has_column(&own) || !is_of_query(&own));
                if is_written {
                    return None;
                }
                (if is_dot(at - 3) { at - 4 } else { at - 2 }, Some(of))
            }
            false => {
                // INTERVAL 1 DAY.
                let is_keyword = matches!(
                    kind(at - 1),
                    Some(TokenKind::Int | TokenKind::Param | TokenKind::Op(Op::RParen))
                );
                (!is_keyword && !table.has_column(&own) && is_of_query(&own))
                    .then_some((at, None))?
            }
        };
        let is_in = |function: &[u8]| {
            kind(start - 1) == Some(TokenKind::Op(Op::LParen))
                && is_word(read.text, read.tokens[start - 2], function)
        };
        Some(OfQuery {
            in_default: is_in(b"DEFAULT"),
            tokens: TokenRange::new(start as u32, at as u32 + 1),
            table: of,
            name: own,
        })
    };
    tail.skip(1).filter_map(column).collect()
}

/// The column of the table that gets the values of one of the query, and holds each of them unchanged.
fn inserted_as<'t>(
    a: &Analysis<'_>,
    (insert, table): (&Insert, &'t Table),
    wanted: &OfQuery,
) -> Option<&'t str> {
    let block = a
        .block_of(0)
        .filter(|_| a.is_read_exactly() && !table.definition.sees_new_rows())?;
    let has_star = (0..block.items.len()).any(|n| block.value(n).is_none());
    if has_star || block.is_distinct() || !block.group_by.is_empty() || a.combines_rows(block) {
        return None;
    }
    (0..block.items.len()).find_map(|n| {
        let selected = block.value(n)?.plain_column()?;
        let Meaning::Instance(i) = selected.meaning else {
            return None;
        };
        let instance = &a.instances[i];
        let is_it = selected.name.last()?.value.is_name(&wanted.name)
            && wanted.table.as_ref().is_none_or(|t| *t == instance.alias);
        let from = instance.table().filter(|t| is_it && !t.is_view())?;
        let from = from.definition.column(&wanted.name)?;
        let to = match insert.columns.as_deref() {
            None | Some([]) => table.definition.visible().nth(n)?,
            Some(names) => table.definition.column(names.get(n)?)?,
        };
        let holds_null = to.nullable || !from.nullable && !a.may_be_missing(i);
        let is_alike = from.data_type == to.data_type && from.collation == to.collation;
        // The text may be in another character set than ours.
        (is_alike && holds_null && !to.auto_increment && to.name.is_ascii()).then_some(&*to.name)
    })
}
