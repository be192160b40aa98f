//! Whether the aggregates of a SELECT add up from those of each shard.

use super::part::{Aggregate, GroupColumn, Part};
use crate::analyze::block::{Body, FromItem, Meaning, NamedColumn, Piece, Place};
use crate::analyze::calls::Call;
use crate::analyze::comparison::Comparison;
use crate::analyze::condition::source;
use crate::analyze::different_rows::is_grouped_as_text;
use crate::args::Source;
use crate::plan::merge::find::Finder;
use catalog::definition::TableDefinition;
use sql::{TokenKind, TokenRange};
use sqlparser::ast::{Expr, Value};

impl<'s, 'a> Finder<'s, 'a> {
    /// The statement itself, whose subqueries are in its conditions and answered by each shard.
    pub(super) fn whole_statement(&self) -> Option<Part> {
        // Shards are sent FROM and WHERE alone, which a WITH in front of them gives other names.
        let has_names = !self.query.ctes.is_empty();
        let is_alone = self.computed_pieces()?.iter().all(|p| p.queries.is_empty());
        self.part().filter(|_| is_alone && !has_names)
    }

    /// A SELECT anywhere in a statement, if it needs nothing but the rows of one sharded table.
    pub(in crate::plan::merge) fn inner_part(&self) -> Option<Part> {
        let (a, block) = (self.a, self.block);
        let [instance] = block.instances[..] else {
            return None;
        };
        a.instances[instance].sharding()?;
        let is_own = |c: &NamedColumn<'_>| match c.meaning {
            Meaning::Instance(i) => i == instance,
            Meaning::Item(_) => true,
            Meaning::Unknown => false,
        };
        let mut all = self.computed_pieces()?.into_iter().chain(&block.conditions);
        let is_of_row =
            |p: &Piece<'_>| p.queries.is_empty() && !p.has_unresolved && a.class(p).is_of_one_row();
        if !all.all(|p| p.columns.iter().all(is_own)) || !block.conditions.iter().all(is_of_row) {
            return None;
        }
        self.part()
            .filter(|p| !p.has_average() || self.gives_decimals())
    }

    /// False behind IN and ANY, where a server may compare an average as a floating-point number.
    fn gives_decimals(&self) -> bool {
        let mut query = self.query;
        while let Place::Operand(around) = query.place {
            query = &self.a.queries[around];
        }
        !matches!(query.place, Place::Expression(_)) || self.a.is_value(query)
    }

    /// What is computed from its groups; `None` with a star.
    fn computed_pieces(&self) -> Option<Vec<&'s Piece<'a>>> {
        let block = self.block;
        let items = (0..block.items.len()).map(|n| self.item(n));
        let mut out: Vec<&Piece<'_>> = items.collect::<Option<_>>()?;
        out.extend(block.group_by.iter().chain(&block.having));
        // That of a UNION is not the block's.
        if matches!(self.query.body, Body::Block(_)) {
            out.extend(self.query.order_by.iter().map(|o| &o.value));
        }
        Some(out)
    }

    fn part(&self) -> Option<Part> {
        let block = self.block;
        let [FromItem::Instance(id)] = block.from[..] else {
            return None;
        };
        if block.is_distinct() || self.has_windows() {
            return None;
        }
        let instance = &self.a.instances[id];
        let table = instance.table()?;
        let clauses = block.clauses?;
        let from = clauses.from?.whole;
        let end = clauses.conditions.map_or(from.end, |c| c.whole.end);
        let mut out = Part {
            instance: id,
            table: table.name.clone(),
            alias: instance.label.clone(),
            columns: Vec::new(),
            calls: Vec::new(),
            counted: Vec::new(),
            positions: block
                .group_by
                .iter()
                .filter_map(|g| self.position(g))
                .collect(),
            source: TokenRange::new(from.start, end),
        };
        for piece in self.computed_pieces()? {
            self.add_piece(piece, &table.definition, &mut out)?;
        }
        let is_new = |c: &GroupColumn| out.columns.iter().all(|g| g.name != c.name);
        out.counted.retain(is_new);
        let names = out.columns.iter().chain(&out.counted).map(|c| &c.name);
        let is_plain = names
            .chain([&out.alias, &out.table.database])
            .all(|n| n.is_ascii());
        // Of no rows there is one group, or with GROUP BY none: each shard must say which.
        let has_groups = block.group_by.is_empty() || !out.columns.is_empty();
        (is_plain && has_groups && !out.calls.is_empty()).then_some(out)
    }

    /// Notes what a part of the statement needs; `None` if that does not do.
    fn add_piece(
        &self,
        piece: &'s Piece<'a>,
        definition: &TableDefinition,
        out: &mut Part,
    ) -> Option<()> {
        if piece.has_unresolved || piece.is_odd || piece.reads_variables {
            return None;
        }
        let (mut calls, mut places) = (Vec::new(), Vec::new());
        let aggregates = piece.calls.iter().map(|c| &self.a.calls[*c]);
        for call in aggregates.filter(|c| c.is_aggregate()) {
            places.push(call.tokens?);
            match call.is_distinct {
                true => self.add_counted(call, piece, definition, out)?,
                false => calls.push(self.aggregate_of(call, piece, definition)?),
            }
        }
        let is_inside = |t: &TokenRange| places.iter().any(|o| o != t && o.holds(*t));
        let stands_apart = |q: &usize| {
            let query = &self.a.queries[*q];
            query.outer.is_empty() && query.tokens.is_some_and(|t| !is_inside(&t))
        };
        if places.iter().any(is_inside)
            || !piece.queries.iter().all(stands_apart)
            || !self.keeps_averages(piece, &calls)
        {
            return None;
        }
        let is_group = self.is_group(piece);
        for column in &piece.columns {
            if column.tokens.is_some_and(|t| is_inside(&t)) {
                continue;
            }
            match column.meaning {
                Meaning::Item(_) => {}
                Meaning::Instance(_) if is_group || self.is_grouped_by(column) => {
                    let name = &column.name.last()?.value;
                    let column = group_column(definition, name, self.is_grouped_by(column))?;
                    if !out.columns.contains(&column) {
                        out.columns.push(column);
                    }
                }
                _ => return None,
            }
        }
        for call in calls {
            if !out.calls.contains(&call) {
                out.calls.push(call);
            }
        }
        Some(())
    }

    /// COUNT(DISTINCT a, b) stays as it is: shards group by these columns too.
    fn add_counted(
        &self,
        call: &Call,
        piece: &Piece<'_>,
        definition: &TableDefinition,
        out: &mut Part,
    ) -> Option<()> {
        if !call.name.eq_ignore_ascii_case("COUNT") {
            return None;
        }
        for column in self.a.plain_arguments(call, piece)? {
            let name = &column.name.last()?.value;
            let own = column.meaning == Meaning::Instance(out.instance);
            // Servers count long texts by all their bytes, and may group by the first ones.
            is_grouped_as_text(definition.column(name)?)?;
            let column = group_column(definition, name, true).filter(|_| own)?;
            if !out.counted.contains(&column) {
                out.counted.push(column);
            }
        }
        Some(())
    }

    /// True if nothing makes a floating-point number of an average: a server has more digits for that than it
    /// shows, and than a quotient of sums has.
    fn keeps_averages(&self, piece: &Piece<'_>, aggregates: &[Aggregate]) -> bool {
        const DECIMAL: [&str; 6] = ["COALESCE", "IFNULL", "NULLIF", "IF", "ROUND", "TRUNCATE"];
        if !aggregates.iter().any(|a| a.function == "AVG") {
            return true;
        }
        let calls = piece.calls.iter().map(|c| &self.a.calls[*c]);
        let mut others = calls.filter(|c| !c.is_aggregate());
        let is_decimal = |c: &Call| DECIMAL.iter().any(|d| c.name.eq_ignore_ascii_case(d));
        let Some(range) = piece.tokens else {
            return false;
        };
        let mut tokens = (range.start..range.end).filter(|at| {
            let token = TokenRange::new(*at, *at + 1);
            !aggregates.iter().any(|a| a.whole.holds(token))
        });
        let may_be_double = |at: u32| {
            let kind = self.a.tokens.get(at as usize).map(|t| t.kind);
            matches!(
                kind,
                Some(TokenKind::Float | TokenKind::Str | TokenKind::Param)
            )
        };
        let text = piece.expr.to_string().to_ascii_uppercase();
        let is_cast = [" DOUBLE", " FLOAT", " REAL"]
            .iter()
            .any(|t| text.contains(t));
        others.all(is_decimal) && !tokens.any(may_be_double) && !is_cast && piece.queries.is_empty()
    }

    /// The number in `GROUP BY 2`: where it stands, and its value in this text.
    fn position(&self, group: &Piece<'_>) -> Option<(Source, u64)> {
        let Expr::Value(value) = group.expr else {
            return None;
        };
        let Value::Number(digits, _) = &value.value else {
            return None;
        };
        source(self.a.tokens, group.expr).zip(digits.parse().ok())
    }

    /// What an item of GROUP BY stands for.
    fn grouped_by(&self, group: &'s Piece<'a>) -> Option<&'s Piece<'a>> {
        match self.position(group) {
            Some((_, n)) => self.item(usize::try_from(n).ok()?.checked_sub(1)?),
            None => self.meant(group),
        }
    }

    /// True if it is an expression of GROUP BY, or written like one.
    fn is_group(&self, piece: &Piece<'_>) -> bool {
        let mut groups = self.block.group_by.iter();
        groups.any(|g| {
            let meant = self.grouped_by(g);
            std::ptr::eq(g, piece) || meant.is_some_and(|m| m.expr == piece.expr)
        })
    }

    /// True if GROUP BY names the column itself.
    fn is_grouped_by(&self, column: &NamedColumn<'_>) -> bool {
        let last = |c: &NamedColumn<'_>| c.name.last().map(|n| n.value.to_lowercase());
        let mut groups = self
            .block
            .group_by
            .iter()
            .filter_map(|g| self.grouped_by(g));
        groups.any(|g| g.plain_column().is_some_and(|c| last(c) == last(column)))
    }

    /// An aggregate whose values over parts of the rows add up to that over all.
    fn aggregate_of(
        &self,
        call: &'s Call,
        piece: &Piece<'_>,
        definition: &TableDefinition,
    ) -> Option<Aggregate> {
        let (whole, arguments) = (call.tokens?, call.arguments?);
        if self.hides_digits(piece, arguments) || self.has_params(whole) {
            return None;
        }
        let name = call.name.trim_matches('`').to_ascii_uppercase();
        let known = [
            "SUM", "COUNT", "AVG", "MIN", "MAX", "BIT_AND", "BIT_OR", "BIT_XOR",
        ];
        let function = *known.iter().find(|k| **k == name)?;
        if matches!(function, "MIN" | "MAX") {
            // Of equal texts, which one a server shows depends on the order of its rows.
            let inside = |c: &&NamedColumn<'_>| c.tokens.is_some_and(|t| arguments.holds(t));
            for column in piece.columns.iter().filter(inside) {
                let name = &column.name.last()?.value;
                let by = crate::analyze::comparison::of_column(definition, name)?;
                let is_moment = definition.column(name)?.data_type.starts_with("timestamp");
                if is_moment || !matches!(by, Comparison::Value | Comparison::Bytes) {
                    return None;
                }
            }
        }
        Some(Aggregate {
            function,
            whole,
            arguments,
        })
    }
}

/// A column whose values come back the same from a table that is made of them.
fn group_column(definition: &TableDefinition, name: &str, is_plain: bool) -> Option<GroupColumn> {
    let column = definition.column(name)?;
    let is = |kinds: &[&str]| kinds.iter().any(|k| column.data_type.starts_with(k));
    let is_text = is(&["char", "varchar"]);
    let exact = [
        "tinyint",
        "smallint",
        "mediumint",
        "int",
        "bigint",
        "decimal",
        "date",
        "time(",
        "year",
        "binary",
        "varbinary",
    ];
    let known = column.data_type == "time" || is(&exact) || is_text && is_plain;
    known.then(|| GroupColumn {
        name: column.name.clone(),
        is_text,
    })
}
