//! References to the SELECT's columns in ON DUPLICATE KEY UPDATE. The clause runs on the shards, which see
//! only the new row, so a column that is inserted unchanged is rewritten to `VALUES()` of its target column.

use super::row_alias::{by_columns, column_given};
use crate::Refusal;
use crate::analyze::Analysis;
use crate::analyze::block::{AnalyzedExpr, Block, ColumnRef};
use crate::analyze::column_origin::Origin;
use crate::analyze::expr_children::subexpressions;
use crate::analyze::semi_join::InstanceColumn;
use crate::analyze::table_references::ReferencedTables;
use crate::parse::tokens::is_word;
use crate::plan::Planner;
use catalog::column_type::TypeParts;
use catalog::definition::Column;
use catalog::{SameName, Table};
use errors::InsertError;
use sql::TokenRange;
use sql::cursor::Cursor;
use sql::ident::{is_one_of, name_of, quote_name};
use sql::insert::Insert;
use sql::lexer::{Op, TokenKind};
use sqlparser::ast::{BinaryOperator, Expr};

/// The maximum number of derived tables through which a value is traced.
const NESTING_MAX: u32 = 4;

/// A column of the SELECT, as the clause references it.
struct SourceColumn {
    tokens: TokenRange,
    table: Option<String>,
    name: String,
    /// The reference is the argument of `DEFAULT()`, which does not take a row's value.
    in_default: bool,
}

/// The references to the SELECT's columns, with their replacements.
pub(in crate::plan) struct SourceRewrites {
    /// The token ranges of the references, in order, each with its replacement.
    pub replacements: Vec<(TokenRange, String)>,
    /// A reference to a number that its target column may be unable to store.
    pub converted: Option<String>,
}

/// Finds the references, or refuses one that has no replacement.
pub(in crate::plan) fn source_column_rewrites(
    planner: Planner<'_>,
    insert: &Insert,
    table: &Table,
    names: &ReferencedTables,
    analysis: Option<&Analysis<'_>>,
) -> Result<SourceRewrites, Refusal> {
    let mut converted = None;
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
        if inserted.is_converted {
            converted = Some(column.name);
        }
        Ok((
            column.tokens,
            format!(" VALUES({}) ", quote_name(&inserted.column.name)),
        ))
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
            return Ok(SourceRewrites {
                replacements: by_columns(planner, insert, table),
                converted: None,
            });
        }
    }
    let replacements = all
        .into_iter()
        .map(replaced)
        .collect::<Result<_, Refusal>>()?;
    Ok(SourceRewrites {
        replacements,
        converted,
    })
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

/// The target column that receives a column of the SELECT.
struct InsertedAs<'t> {
    column: &'t Column,
    /// The value is stored unchanged only if that raises no warning.
    is_converted: bool,
}

/// The target column that receives the SELECT's column `wanted` and stores its values unchanged.
fn inserted_as<'t>(
    analysis: &Analysis<'_>,
    insert: &Insert,
    table: &'t Table,
    wanted: &SourceColumn,
) -> Option<InsertedAs<'t>> {
    let block = analysis.block_of(0).filter(|_| {
        analysis.is_exactly_analyzed() && !table.definition.has_before_insert_trigger()
    })?;
    if block.is_distinct() || !block.group_by.is_empty() || analysis.combines_rows(block) {
        return None;
    }
    let selected = selected_columns(analysis, block)?;
    selected
        .into_iter()
        .enumerate()
        .find_map(|(position, selected)| {
            let InstanceColumn { instance, name } = selected?;
            let alias = &analysis.instances[instance].alias;
            if !name.is_name(&wanted.name) || wanted.table.as_ref().is_some_and(|t| t != alias) {
                return None;
            }
            let column = match insert.columns.as_deref() {
                None | Some([]) => table.definition.visible().nth(position)?,
                Some(names) => table.definition.column(names.get(position)?)?,
            };
            let is_alike = analysis.instances[instance]
                .table()
                .filter(|t| !t.is_view())
                .and_then(|t| t.definition.column(name))
                .is_some_and(|from| {
                    let holds_null = column.nullable
                        || !from.nullable && !analysis.is_on_nullable_side(instance);
                    from.data_type == column.data_type
                        && from.collation == column.collation
                        && holds_null
                });
            let is_stored = is_alike
                || fits(
                    analysis,
                    analysis.origin(instance, name)?,
                    name,
                    column,
                    NESTING_MAX,
                );
            // The client's text may use a different character set.
            (is_stored && !column.auto_increment && column.name.is_ascii()).then_some(InsertedAs {
                column,
                is_converted: !is_alike,
            })
        })
}

/// For each value of a select list, the column that it returns, if any. `None` if their number is unknown.
fn selected_columns<'s>(
    analysis: &'s Analysis<'_>,
    block: &'s Block<'_>,
) -> Option<Vec<Option<InstanceColumn<'s>>>> {
    if let ([item], &[instance]) = (&block.items[..], &block.instances[..])
        && item.value().is_none()
    {
        let names: Vec<&str> = match analysis.instances[instance].table() {
            Some(table) => table
                .definition
                .visible()
                .map(|column| &*column.name)
                .collect(),
            None => {
                let inner = analysis.block_of(analysis.query_with_own_names(instance)?)?;
                let names = inner
                    .items
                    .iter()
                    .map(|item| item.value().map(|_| item.name().unwrap_or_default()));
                names.collect::<Option<_>>()?
            }
        };
        return Some(
            names
                .into_iter()
                .map(|name| Some(InstanceColumn { instance, name }))
                .collect(),
        );
    }
    let column_of = |value: &'s AnalyzedExpr<'_>| {
        let column = value.plain_column()?;
        Some(InstanceColumn {
            instance: column.instance()?,
            name: &column.name.last()?.value,
        })
    };
    block
        .items
        .iter()
        .map(|item| item.value().map(column_of))
        .collect()
}

/// True if `target` stores the value called `name` exactly, or else warns. Rounding to an integer is silent.
fn fits(
    analysis: &Analysis<'_>,
    origin: Origin<'_, '_>,
    name: &str,
    target: &Column,
    depth: u32,
) -> bool {
    let is_integer = |column: &Column| TypeParts::of(column).integer_bounds().is_some();
    let is_number = |column: &Column| is_integer(column) || column.base_type() == "decimal";
    let value = match origin {
        Origin::Value(value) => value,
        Origin::Column(instance) => {
            let table = analysis.instances[instance]
                .table()
                .filter(|table| !table.is_view());
            return table
                .and_then(|table| table.definition.column(name))
                .is_some_and(|from| {
                    let is_alike =
                        from.data_type == target.data_type && from.collation == target.collation;
                    is_alike
                        || is_integer(from) && is_number(target)
                        || is_number(from) && target.base_type() == "decimal"
                });
        }
    };
    let operand_fits = |column: &ColumnRef<'_>| {
        let name = &column.name.last()?.value;
        let origin = analysis.origin(column.instance()?, name)?;
        Some(fits(analysis, origin, name, target, depth.checked_sub(1)?))
    };
    let operands_fit = value
        .columns
        .iter()
        .all(|column| operand_fits(column) == Some(true));
    match value.expr {
        _ if value.plain_column().is_some() => operands_fit,
        _ if !is_number(target) => false,
        Expr::Function(call) if is_one_of(&call.name.to_string(), &["COUNT"]) => true,
        other => operands_fit && subexpressions(other).into_iter().all(keeps_exactness),
    }
}

/// True for an operation whose result is an exact number if its operands are. A literal may be of any type
/// in the next execution of the plan.
fn keeps_exactness(expression: &Expr) -> bool {
    use BinaryOperator::{Minus, Multiply, Plus};
    match expression {
        Expr::Identifier(_) | Expr::CompoundIdentifier(_) | Expr::Nested(_) => true,
        Expr::BinaryOp { op, .. } => matches!(op, Plus | Minus | Multiply),
        Expr::Function(call) => is_one_of(&call.name.to_string(), &["SUM", "MIN", "MAX"]),
        _ => false,
    }
}
