//! COUNT, SUM and AVG of DISTINCT x: shards group by x too, so that each of its values comes once, in
//! order, and the same value of another shard is next to it.

use super::find::Finder;
use super::{Combine, Hidden, Key};
use crate::analyze::block::{Meaning, Piece};
use crate::analyze::calls::Call;
use sql::TokenRange;
use sqlparser::ast::{Expr, FunctionArg, FunctionArgExpr, FunctionArguments};

/// The expression whose different values count.
pub(super) struct Distinct {
    pub key: Key,
    pub tokens: TokenRange,
    /// The column that it is, if it is nothing else.
    column: Option<(Meaning, String)>,
}

impl<'s, 'a> Finder<'s, 'a> {
    /// That of the select list; the outer `None` says that there are several, or that it cannot be compared.
    pub(super) fn distinct(&mut self) -> Option<Option<Distinct>> {
        let mut found: Option<Distinct> = None;
        for n in 0..self.block.items.len() {
            let Some((piece, (call, e))) =
                self.item(n).and_then(|p| Some((p, self.distinct_call(p)?)))
            else {
                continue;
            };
            let by = self.compares(piece, e)?;
            let certain =
                piece.queries.is_empty() && !piece.has_unresolved && !piece.reads_variables;
            // Behind the word DISTINCT.
            let arguments = call.arguments?;
            let tokens = TokenRange::new(arguments.start + 1, arguments.end);
            let copied = certain && self.is_quiet(piece, e) && !self.has_params(tokens);
            if !copied
                || self.is_hidden_by_alias(piece)
                || self.is_long(piece)
                || self.is_bit_column(piece, e)
            {
                return None;
            }
            let column = self.named(piece, e).zip(self.column(piece, e));
            let column = column.map(|(named, column)| (named.meaning, column.name.clone()));
            match &found {
                Some(known) if column.is_some() && known.column == column => {}
                Some(_) => return None,
                None => {
                    found = Some(Distinct {
                        key: self.add(Hidden::Of(by.clone(), tokens), by),
                        tokens,
                        column,
                    });
                }
            }
        }
        Some(found)
    }

    /// The call of such an aggregate, if the piece is nothing else, with its argument.
    fn distinct_call<'p>(&self, piece: &'p Piece<'_>) -> Option<(&'s Call, &'p Expr)> {
        let Expr::Function(f) = piece.expr else {
            return None;
        };
        let only = self.only_aggregate(piece)?;
        let is_it = only.is_distinct && only.name == f.name.to_string();
        if !is_it || only.name.eq_ignore_ascii_case("GROUP_CONCAT") {
            return None;
        }
        let FunctionArguments::List(list) = &f.args else {
            return None;
        };
        match list.args.as_slice() {
            [FunctionArg::Unnamed(FunctionArgExpr::Expr(e))] if list.clauses.is_empty() => {
                Some((only, e))
            }
            _ => None,
        }
    }

    /// What becomes of such an item in the rows of one group.
    pub(super) fn combine_distinct(&mut self, piece: &Piece<'_>) -> Option<Combine> {
        let (call, _) = self.distinct_call(piece)?;
        let name = call.name.trim_matches('`').to_ascii_uppercase();
        // Servers divide a sum of different times to fewer digits than one of numbers.
        let of_times = self.uses_column(piece, |c| c.base_type().contains("time"));
        match name.as_str() {
            "AVG" if of_times => None,
            "COUNT" | "SUM" => Some(Combine::SumOfDifferent),
            "AVG" if !self.hides_digits(piece, call.arguments?) => self.average(call),
            _ => None,
        }
    }
}
