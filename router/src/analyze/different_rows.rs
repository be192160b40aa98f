//! Tables of which only the different rows matter: under DISTINCT, in parts of UNION, INTERSECT and EXCEPT,
//! behind IN, and for aggregates that a repeated row does not change. The first row with each value stands
//! for all.

use crate::analyze::Analysis;
use crate::analyze::block::{
    Block, BlockId, Body, FromItem, Meaning, NamedColumn, Piece, Place, Query, QueryId,
};
use crate::analyze::calls::Call;
use crate::analyze::comparison::is_quiet;
use crate::analyze::instance::TableInstanceId;
use catalog::definition::{Column, TableDefinition, UniqueKey};
use sql::{Op, TokenKind, TokenRange};
use sqlparser::ast::{Expr, SetOperator};

/// Longest text that servers group by as a whole: four bytes each are within max_sort_length.
const CHARS_MAX: u32 = 255;

/// Which rows of an instance repeat others, among those that satisfy all its restrictions.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DifferentRows {
    /// Columns that tell rows apart, each with true for a text: those that look different are.
    pub columns: Vec<(String, bool)>,
    /// The primary key, in whose order a server finds rows.
    pub key: Vec<String>,
    /// That is one whole number.
    pub has_number_as_key: bool,
}

impl<'a> Analysis<'a> {
    /// `None` if it may matter how often a row of an instance is there, or no row is twice.
    pub fn different_rows(&self, i: TableInstanceId) -> Option<DifferentRows> {
        let id = self.instances[i].block;
        let (block, table) = (&self.blocks[id], self.instances[i].table()?);
        let (query, definition) = (&self.queries[block.query?], &*table.definition);
        let is_plain = matches!(block.from[..], [FromItem::Instance(_)])
            && !block.has_rollup
            && !self.blocks.iter().any(|b| b.aggregates_around)
            && self.restrictions(i).len() == block.conditions.len();
        if !self.is_read_exactly() || !is_plain {
            return None;
        }
        let items = (0..block.items.len()).map(|n| block.value(n));
        let mut pieces: Vec<&Piece<'a>> = items.collect::<Option<_>>()?;
        pieces.extend(&block.group_by);
        if matches!(query.body, Body::Block(_)) {
            pieces.extend(query.order_by.iter().map(|o| &o.value));
        }
        let has_groups =
            !block.group_by.is_empty() || pieces.iter().any(|p| self.class(p).has_aggregate);
        // What is computed for each row would warn for each.
        let is_noticed = |p: &&Piece<'a>| !self.class(p).has_aggregate && !is_silent(p, definition);
        let repeats = !has_groups && (!block.having.is_empty() || !self.is_taken_as_set(block, id));
        if repeats || pieces.iter().any(is_noticed) || self.is_sorted_from_outside(query) {
            return None;
        }
        let mut columns = Vec::new();
        for piece in pieces.into_iter().chain(&block.having) {
            self.add_columns(piece, (i, definition), &mut columns)?;
        }
        let has_all = |k: &UniqueKey| {
            k.columns
                .iter()
                .all(|c| columns.iter().any(|own| own.0 == *c))
        };
        let mut keys = definition.unique_keys.iter();
        let primary = keys
            .clone()
            .find(|k| k.name == "PRIMARY" && k.partial.is_empty())?;
        let is_number = |c: &String| {
            definition
                .column(c)
                .is_some_and(|c| c.base_type().ends_with("int"))
        };
        (!keys.any(has_all)).then(|| DifferentRows {
            has_number_as_key: matches!(&primary.columns[..], [one] if is_number(one)),
            key: primary.columns.clone(),
            columns,
        })
    }

    /// `(SELECT ...) ORDER BY x` may sort by a column that the SELECT does not name.
    fn is_sorted_from_outside(&self, query: &Query<'_>) -> bool {
        let Place::Operand(around) = query.place else {
            return false;
        };
        let around = &self.queries[around];
        matches!(around.body, Body::Query(_))
            && (!around.order_by.is_empty() || self.is_sorted_from_outside(around))
    }

    /// Adds the columns that a piece uses; `None` if it uses more, or counts rows.
    fn add_columns(
        &self,
        piece: &Piece<'a>,
        (i, definition): (TableInstanceId, &TableDefinition),
        out: &mut Vec<(String, bool)>,
    ) -> Option<()> {
        let class = self.class(piece);
        let is_unknown = class.has_window || class.has_unknown_call || class.is_odd;
        if is_unknown || piece.has_unresolved || !piece.queries.is_empty() {
            return None;
        }
        for call in piece
            .calls
            .iter()
            .map(|c| &self.calls[*c])
            .filter(|c| c.is_aggregate())
        {
            let is = |names: [&str; 2]| names.iter().any(|n| call.name.eq_ignore_ascii_case(n));
            let ignores_repeats =
                is(["MIN", "MAX"]) || call.is_distinct && is(["COUNT", "GROUP_CONCAT"]);
            self.plain_arguments(call, piece)
                .filter(|_| ignores_repeats)?;
        }
        for named in &piece.columns {
            let column = definition.column(&named.name.last()?.value);
            let column = match (named.meaning, column) {
                (Meaning::Item(_), None) => continue,
                // The name of an item may mean the column too.
                (Meaning::Item(_), Some(column)) => column,
                (Meaning::Instance(own), Some(column)) if own == i => column,
                _ => return None,
            };
            let column = (column.name.clone(), is_grouped_as_text(column)?);
            if !out.contains(&column) {
                out.push(column);
            }
        }
        Some(())
    }

    /// The columns in the parentheses of an aggregate, if nothing is computed there.
    pub(crate) fn plain_arguments<'p>(
        &self,
        call: &Call,
        piece: &'p Piece<'a>,
    ) -> Option<Vec<&'p NamedColumn<'a>>> {
        const WORDS: [&str; 6] = ["DISTINCT", "ORDER", "BY", "ASC", "DESC", "SEPARATOR"];
        let (arguments, outline) = (call.arguments?, self.outline.as_ref()?);
        let is_inside = |c: &&NamedColumn<'_>| c.tokens.is_some_and(|t| arguments.holds(t));
        let columns: Vec<_> = piece.columns.iter().filter(is_inside).collect();
        let is_plain = |at: u32| {
            let token = TokenRange::new(at, at + 1);
            let is_text = self
                .tokens
                .get(at as usize)
                .is_some_and(|t| t.kind == TokenKind::Str);
            columns
                .iter()
                .any(|c| c.tokens.is_some_and(|t| t.holds(token)))
                || outline.is_op(at, Op::Comma)
                || outline.is_word(at, &WORDS)
                || is_text && outline.is_word(at - 1, &["SEPARATOR"])
        };
        (arguments.start..arguments.end)
            .all(is_plain)
            .then_some(columns)
    }

    /// True if equal rows of a block become one before anything counts them.
    fn is_taken_as_set(&self, block: &Block<'a>, id: BlockId) -> bool {
        if block.is_distinct() {
            return true;
        }
        let (mut operand, mut next) = (None::<QueryId>, block.query);
        while let Some(q) = next {
            let query = &self.queries[q];
            let is_it = |body: &Body<'_>| match body {
                Body::Block(b) => *b == id,
                Body::Query(inner) => Some(*inner) == operand,
                _ => false,
            };
            let is_cut =
                query.limit.is_some() || query.offset.is_some() || query.ast.fetch.is_some();
            match is_made_distinct(&query.body, &is_it) {
                _ if counts_repeats(&query.body) => return false,
                Some(true) => return true,
                Some(false) if !is_cut => {}
                _ => return false,
            }
            let Place::Operand(around) = query.place else {
                return self.is_set(query);
            };
            (operand, next) = (Some(q), Some(around));
        }
        false
    }
}

/// Whether an operator above an operand removes duplicates; `None` if it is not in this body.
fn is_made_distinct(body: &Body<'_>, is_it: &impl Fn(&Body<'_>) -> bool) -> Option<bool> {
    match body {
        Body::Set {
            all, left, right, ..
        } => {
            let below = is_made_distinct(left, is_it).or_else(|| is_made_distinct(right, is_it))?;
            Some(below || !all)
        }
        body => is_it(body).then_some(false),
    }
}

/// True with INTERSECT ALL or EXCEPT ALL.
fn counts_repeats(body: &Body<'_>) -> bool {
    matches!(body, Body::Set { operator, all, left, right }
        if *all && *operator != SetOperator::Union || counts_repeats(left) || counts_repeats(right))
}

/// True if computing it cannot warn.
fn is_silent(piece: &Piece<'_>, definition: &TableDefinition) -> bool {
    piece.plain_column().is_some()
        || matches!(piece.expr, Expr::Value(_))
        || is_quiet(piece.expr, &|_| Some(definition))
}

/// `None` if values that a server puts into one group may look different even as bytes.
pub(crate) fn is_grouped_as_text(column: &Column) -> Option<bool> {
    let length = column.data_type.split(['(', ')']).nth(1);
    let is_short = length
        .and_then(|n| n.parse::<u32>().ok())
        .is_some_and(|n| n <= CHARS_MAX);
    match column.base_type() {
        "tinyint" | "smallint" | "mediumint" | "int" | "bigint" | "decimal" | "date"
        | "datetime" | "timestamp" | "time" | "year" | "enum" | "set" => Some(false),
        "binary" | "varbinary" if is_short => Some(false),
        "char" | "varchar" if is_short => Some(true),
        _ => None,
    }
}
