//! Aggregates whose value depends on the order of all rows: sums of floating-point numbers, variances and
//! GROUP_CONCAT. Shards group by the primary key too, so that each row is a group of its own, and the proxy
//! folds the merged rows in the order in which one server reads them.

mod concat;
mod double;

use super::find::{CHARS_MAX, Finder, chars_of};
use super::group::Group;
use super::{Combine, Hidden, Key};
use crate::analyze::block::{FromItem, Piece};
use crate::analyze::calls::Call;
use crate::analyze::class::Class;
use crate::analyze::comparison::{Comparison, of_column};
use crate::analyze::condition::source;
use crate::args::{Args, Source};
use crate::plan::forward::RouteContext;
use catalog::SameName;
use catalog::definition::TableDefinition;
use sql::ident::quote_name;
use sql::splice::Splices;
use sql::{TokenKind, TokenRange};
use sqlparser::ast::{Expr, Function};

pub use concat::FoldedText;
pub use double::{FoldedDouble, Statistic};

/// The order in which the aggregates of a statement need the rows of a group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct RowOrder {
    /// Columns, each true if it descends.
    columns: Vec<(String, bool)>,
    /// Only the different values of the column count, not the rows.
    is_distinct: bool,
}

/// What shards are asked beyond the groups of the client.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Fold {
    /// The first token of the select list.
    first_item: u32,
    /// The token behind which shards group by more.
    groups_end: u32,
    /// What they group by there.
    group_by: String,
    /// What they sort by behind the groups.
    pub order_by: String,
    /// The last token of the query, if it has no LIMIT.
    unlimited_end: Option<u32>,
    /// Columns of the client's statement may be described otherwise than those that shards send.
    needs_description: bool,
    is_in_key_order: bool,
    keeps_group_order: bool,
    has_table_of_groups: bool,
}

/// The same for one execution.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FoldRoute {
    /// The client's statement with all its parameters, which one shard runs for the definitions of the
    /// columns.
    pub description: Option<Vec<u8>>,
    /// The rows of a group come by their primary key: the first is the one that a server shows.
    pub is_in_key_order: bool,
    /// Groups come in the order in which a server makes them, by which it counts rows in its warnings.
    pub keeps_group_order: bool,
    rounds_as_cursor: bool,
    /// One server keeps the groups in a temporary table while it reads the rows.
    has_table_of_groups: bool,
}

impl FoldRoute {
    /// True if one server would round the value to the decimals of its column, in the table of a cursor.
    /// A sum keeps its digits, and so does a variance that goes there straight from the rows.
    pub fn rounds(&self, folded: &FoldedDouble) -> bool {
        let keeps_digits = match folded.statistic {
            Statistic::Sum => folded.is_bare,
            Statistic::Average => false,
            Statistic::Spread { .. } => folded.is_bare && !self.has_table_of_groups,
        };
        self.rounds_as_cursor && !keeps_digits
    }
}

impl Fold {
    /// Makes shards group by more.
    pub(super) fn splice(&self, args: &Args<'_>, has_groups: bool, splices: &mut Splices) {
        let place = |token| TokenRange::new(token, token + 1).bytes(args.tokens);
        let (start, end) = (place(self.first_item).start, place(self.groups_end).end);
        // Sorting the rows is several times faster than a temporary table with a group for each.
        splices.replace(start..start, " SQL_BIG_RESULT ");
        let before = if has_groups { ", " } else { " GROUP BY " };
        splices.replace(end..end, format!("{before}{}", self.group_by));
    }

    pub(super) fn route(&self, cx: &RouteContext<'_>) -> FoldRoute {
        let args = &cx.args;
        let description = self.needs_description.then(|| {
            let mut splices = Splices::default();
            if let Some(token) = self.unlimited_end {
                let end = TokenRange::new(token, token + 1).bytes(args.tokens).end;
                splices.replace(end..end, " LIMIT 1");
            }
            splices.apply(args.text)
        });
        FoldRoute {
            description,
            is_in_key_order: self.is_in_key_order,
            keeps_group_order: self.keeps_group_order,
            rounds_as_cursor: cx.session.rounds_as_cursor,
            has_table_of_groups: self.has_table_of_groups,
        }
    }
}

/// An aggregate, and what stands around it.
struct Wrapped<'e> {
    aggregate: &'e Function,
    /// ROUND, with the token of its digits if it has any.
    round: Option<Option<u32>>,
    is_bare: bool,
}

impl<'s, 'a> Finder<'s, 'a> {
    /// What becomes of a part of a piece that is such an aggregate; `item` is its place in the select list.
    pub(super) fn folded(
        &mut self,
        piece: &Piece<'a>,
        e: &Expr,
        item: Option<usize>,
    ) -> Option<Combine> {
        let class = Class {
            has_aggregate: false,
            ..self.a.class(piece)
        };
        // Its arguments are computed more than once.
        let repeats = class.is_of_one_row() && !class.effects.waits;
        if !repeats || !piece.queries.is_empty() || piece.has_unresolved {
            return None;
        }
        let call = self.only_aggregate(piece)?;
        let wrapped = self.wrapped(call, e)?;
        let (combine, order) = match call.name.eq_ignore_ascii_case("GROUP_CONCAT") {
            true => self.folded_text(piece, call, &wrapped, item?)?,
            false => self.folded_double(piece, call, &wrapped)?,
        };
        self.row_orders.push(order);
        Some(combine)
    }

    /// The aggregate of a piece that has one alone.
    pub(super) fn only_aggregate(&self, piece: &Piece<'_>) -> Option<&'s Call> {
        let calls = piece.calls.iter().map(|c| &self.a.calls[*c]);
        let mut aggregates = calls.filter(|c| c.is_aggregate());
        aggregates.next().filter(|_| aggregates.next().is_none())
    }

    /// Finds the call inside of ROUND, COALESCE and IFNULL with literals. Where an aggregate is NULL it is so
    /// for each of its rows, so shards say what becomes of that.
    fn wrapped<'e>(&self, call: &Call, e: &'e Expr) -> Option<Wrapped<'e>> {
        let f = match e {
            Expr::Nested(e) => return self.wrapped(call, e),
            Expr::Function(f) => f,
            _ => return None,
        };
        if call.name == f.name.to_string() {
            return Some(Wrapped {
                aggregate: f,
                round: None,
                is_bare: true,
            });
        }
        let all = super::expressions::arguments(f, &["COALESCE", "IFNULL", "ROUND"])?;
        let (first, rest) = all.split_first()?;
        let inner = self.wrapped(call, first)?;
        let literal = |e: &&Expr| match source(self.a.tokens, e)? {
            Source::Literal { token, negated } => Some((token, negated)),
            _ => None,
        };
        let rest: Vec<_> = rest.iter().map(literal).collect::<Option<_>>()?;
        let is_round = f.name.to_string().eq_ignore_ascii_case("ROUND");
        let round = match (is_round, inner.round, &rest[..]) {
            (false, round, _) => round,
            (true, None, []) => Some(None),
            (true, None, [(token, false)]) if self.is_kind(*token, TokenKind::Int) => {
                Some(Some(*token))
            }
            _ => return None,
        };
        Some(Wrapped {
            round,
            is_bare: false,
            ..inner
        })
    }

    fn is_kind(&self, token: u32, kind: TokenKind) -> bool {
        let token = self.a.tokens.get(token as usize);
        token.is_some_and(|t| t.kind == kind)
    }

    /// Adds a column with the value of a literal, as servers read it.
    fn add_literal(&mut self, token: u32) -> usize {
        self.add_column(Hidden::Around("", TokenRange::new(token, token + 1), ""))
    }

    /// The alias and the definition of the table, if the query reads one alone.
    fn only_table(&self) -> Option<(&'s str, &'s TableDefinition)> {
        let [FromItem::Instance(id)] = self.block.from[..] else {
            return None;
        };
        let instance = &self.a.instances[id];
        Some((&instance.alias, &instance.table()?.definition))
    }

    /// The order by some columns, and then by the primary key.
    fn order_of_rows(&self, mut columns: Vec<(String, bool)>) -> Option<RowOrder> {
        let mut unique = self.only_table()?.1.unique_keys.iter();
        let primary = unique.find(|k| k.name == "PRIMARY" && k.partial.is_empty())?;
        // GROUP_CONCAT puts a row in front of those that it ties with.
        let is_descending = !columns.is_empty();
        for name in &primary.columns {
            if !columns.iter().any(|(known, _)| known.is_name(name)) {
                columns.push((name.clone(), is_descending));
            }
        }
        Some(RowOrder {
            columns,
            is_distinct: false,
        })
    }

    /// True if a value beside the folded ones changes in a temporary table, which one server may use where
    /// shards sort: MIN and MAX of ZEROFILL get zeros there, and computed floating-point numbers are rounded.
    pub(super) fn depends_on_plan(&self, columns: &[Combine]) -> bool {
        let is_filled = |p: &Piece<'_>| self.uses_column(p, |c| c.data_type.contains("zerofill"));
        let changes = |(n, combine): (usize, &Combine)| match (self.item(n), combine) {
            (Some(p), Combine::First) => self.computes_floats(p, p.expr),
            (Some(p), Combine::Min(..) | Combine::Max(..)) => {
                let argument = self.aggregate(p, p.expr).and_then(|(_, e)| e);
                is_filled(p) || argument.is_some_and(|e| self.computes_floats(p, e))
            }
            _ => false,
        };
        columns.iter().enumerate().any(changes)
    }

    /// True if a server that reads the primary key meets one group after the other, or there are none.
    fn is_grouped_by_key(&self, groups: &[Group<'s, 'a>]) -> Option<bool> {
        let key = self.order_of_rows(Vec::new())?.columns;
        let is_column = |(g, (name, _)): (&Group<'s, 'a>, &(String, bool))| {
            let column = self.column(g.piece, g.piece.expr);
            column.is_some_and(|c| c.name.is_name(name))
        };
        Some(groups.iter().zip(&key).all(is_column))
    }

    /// Adds the keys by which rows come within `groups`, which come in `order`.
    pub(super) fn fold(
        &mut self,
        rows: &RowOrder,
        (groups, order): (&[Group<'s, 'a>], &[(usize, bool)]),
        keys: &mut Vec<(Key, bool)>,
    ) -> Option<Fold> {
        let (alias, definition) = self.only_table()?;
        let (mut group_by, mut order_by) = (Vec::new(), Vec::new());
        for (column, is_descending) in &rows.columns {
            let is_short = chars_of(definition.column(column)?) <= CHARS_MAX;
            let by = of_column(definition, column).filter(|_| is_short)?;
            // The client's text may be in another character set than ours.
            let name = format!("{}.{}", quote_name(alias), quote_name(column));
            let name = Some(name).filter(|n| n.is_ascii())?;
            group_by.push(name.clone());
            order_by.push(format!(
                "{name}{}",
                if *is_descending { " DESC" } else { "" }
            ));
            if rows.is_distinct && matches!(by, Comparison::Text(_)) {
                // The proxy must see whether equal texts are written differently.
                group_by.push(format!("CAST({name} AS BINARY)"));
            }
            let hidden = Hidden::Column(by.selected(&name).unwrap_or(name));
            keys.push((self.add(hidden, by), *is_descending));
        }
        let is_concat = |c: &Call| c.name.eq_ignore_ascii_case("GROUP_CONCAT");
        // For GROUP_CONCAT a server sorts, as shards do here.
        let sorts_once = self.calls().any(is_concat) && self.query.order_by.is_empty();
        let end = self.query.tokens?.end.checked_sub(1)?;
        Some(Fold {
            first_item: self.block.clauses?.items?.content.start,
            groups_end: self.end_of_groups()?,
            group_by: group_by.join(", "),
            order_by: order_by.join(", "),
            unlimited_end: self.query.limit.is_none().then_some(end),
            needs_description: !groups.is_empty() && !sorts_once,
            is_in_key_order: self.order_of_rows(Vec::new()).as_ref() == Some(rows),
            keeps_group_order: order.iter().map(|(g, _)| *g).eq(0..groups.len()),
            has_table_of_groups: !self.calls().any(is_concat)
                && self.is_grouped_by_key(groups) == Some(false),
        })
    }
}
