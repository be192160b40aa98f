//! The clause `PARTITION (...)` after a table name. Temporary tables have no partitions, so the fetch gets
//! the clause, and the statement loses it.

use super::{Gather, RowLocation};
use crate::analyze::Analysis;
use crate::parse::tokens::is_word;
use catalog::TableName;
use sql::cursor::is_op_at;
use sql::splice::{Splices, excerpt};
use sql::{Op, Token, TokenRange};

impl Gather {
    /// Moves each clause to the fetch of its table, if `may_select` allows that. `None` if a clause belongs
    /// to no table that the statement reads exactly once.
    pub(in crate::plan) fn select_partitions(
        &mut self,
        analysis: &Analysis<'_>,
        text: &[u8],
        may_select: impl Fn(&TableName) -> bool,
    ) -> Option<()> {
        for clause in clauses(text, analysis.tokens) {
            let mut instances = analysis
                .instances
                .iter()
                .filter(|i| i.tokens.is_some_and(|own| own.holds(clause)));
            let table = instances.find_map(|instance| instance.table())?;
            let copied = self
                .tables
                .iter_mut()
                .find(|copied| copied.name == table.name)?;
            let is_plain = analysis.is_exactly_analyzed()
                && analysis.instances_of(table.id).len() == 1
                && !matches!(copied.rows, RowLocation::Anywhere)
                && may_select(&table.name);
            let clause = excerpt(text, analysis.tokens, clause);
            let clause = std::str::from_utf8(&clause)
                .ok()
                .filter(|clause| is_plain && clause.is_ascii())?;
            copied.partitions = Some(clause.to_string());
            // The reads that find the first rows name no partitions.
            for own in copied.uses.iter_mut().flat_map(|uses| &mut uses.0) {
                own.first = None;
            }
        }
        self.leading = None;
        self.tables
            .iter()
            .all(|copied| !copied.is_view)
            .then_some(())
    }
}

/// The statement without its PARTITION clauses.
pub fn without_partitions(text: &[u8], tokens: &[Token]) -> Vec<u8> {
    let mut splices = Splices::default();
    for clause in clauses(text, tokens) {
        splices.replace(clause.bytes(tokens), " ");
    }
    splices.apply_with_version_comments(text, tokens)
}

fn clauses(text: &[u8], tokens: &[Token]) -> Vec<TokenRange> {
    let begins = |at: &usize| {
        is_word(text, tokens[*at], b"PARTITION") && is_op_at(tokens, at + 1, Op::LParen)
    };
    let clause = |start: usize| {
        let last = (start..tokens.len()).find(|at| is_op_at(tokens, *at, Op::RParen))?;
        Some(TokenRange::new(start as u32, last as u32 + 1))
    };
    (0..tokens.len())
        .filter(begins)
        .filter_map(clause)
        .collect()
}
