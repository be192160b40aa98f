//! Plans subqueries that run first, as statements of their own. Constants then replace them, and the
//! resulting statement is planned normally (Vitess's pull-out subqueries).

pub(crate) mod aggregate;
pub(crate) mod key_list;

use crate::analyze::Analysis;
use crate::parse::statement_flags::StatementFlags;
use crate::plan::Planner;
use crate::plan::routing::temporary_tables::temporary_instances;
use aggregate::AggregateSubquery;
use key_list::KeyListSubquery;
use sql::{Token, TokenRange};

/// The subqueries of a statement that run first, in text order.
#[derive(Debug, Clone)]
pub(crate) struct Subqueries(pub(crate) Vec<Subquery>);

#[derive(Debug, Clone)]
pub(crate) enum Subquery {
    Aggregate(AggregateSubquery),
    KeyList(KeyListSubquery),
}

impl Subquery {
    /// The tokens that are rewritten.
    pub(crate) fn tokens(&self) -> TokenRange {
        match self {
            Self::Aggregate(s) => s.whole,
            Self::KeyList(s) => s.condition,
        }
    }

    fn reads_one_temporary_table(&self, analysis: &Analysis<'_>) -> bool {
        let is_read = |tokens: Option<TokenRange>| tokens.is_some_and(|t| self.takes(t));
        analysis
            .instances
            .iter()
            .filter(|i| is_read(i.tokens))
            .count()
            == 1
            && temporary_instances(analysis).any(|i| is_read(i.tokens))
    }

    /// True if a token moves from the statement to the subquery's input.
    pub(crate) fn takes(&self, at: TokenRange) -> bool {
        match self {
            Self::Aggregate(s) => {
                s.part.source.holds(at) || s.part.calls.iter().any(|c| c.whole.holds(at))
            }
            Self::KeyList(s) => s.condition.holds(at),
        }
    }
}

impl Planner<'_> {
    /// Finds the subqueries in conditions whose values can be replaced with equivalent constants.
    pub(super) fn subqueries(self, analysis: &Analysis<'_>) -> Option<Subqueries> {
        let mut found = Vec::new();
        for block in &analysis.blocks {
            for condition in block.conditions.iter().chain(&block.having) {
                let aggregates = condition
                    .queries
                    .iter()
                    .filter_map(|q| aggregate::plan(analysis, block, condition, *q));
                found.extend(
                    aggregates
                        .filter(|s| self.can_combine(&s.part))
                        .map(Subquery::Aggregate),
                );
            }
            let key_lists = block
                .conditions
                .iter()
                .filter_map(|c| key_list::plan(analysis, block, c));
            found.extend(key_lists.map(Subquery::KeyList));
        }
        // A result column takes its name and type from its text.
        let items = analysis.blocks.iter().flat_map(|b| &b.items);
        found.retain(|s| {
            items
                .clone()
                .all(|i| i.tokens.is_some_and(|t| !t.holds(s.tokens())))
        });
        found.sort_by_key(|s| s.tokens().start);
        // A nested subquery is planned with the input that contains it.
        found.dedup_by(|inner, outer| outer.tokens().holds(inner.tokens()));
        let temporary_count = temporary_instances(analysis).count();
        if temporary_count > 0 {
            // No resulting statement may combine a temporary table with another table.
            found.retain(|s| s.reads_one_temporary_table(analysis));
        }
        (found.len() >= temporary_count.max(1) && self.reads_clock_once(&found))
            .then_some(Subqueries(found))
    }

    /// The subqueries that may run before an UPDATE or DELETE: those on temporary tables need no locks.
    pub(in crate::plan) fn subqueries_of_write(
        self,
        analysis: &Analysis<'_>,
    ) -> Option<Subqueries> {
        temporary_instances(analysis).next()?;
        self.is_decomposable(analysis)
            .then(|| self.subqueries(analysis))?
    }

    /// False if several of the resulting statements read the clock: they would see different times.
    fn reads_clock_once(self, subqueries: &[Subquery]) -> bool {
        let statement_of = |at: u32| {
            subqueries
                .iter()
                .position(|s| s.takes(TokenRange::new(at, at + 1)))
        };
        let has_clock = |statement: &Option<usize>| {
            let own = self
                .tokens
                .iter()
                .zip(0u32..)
                .filter(|(_, at)| statement_of(*at) == *statement);
            let tokens: Vec<Token> = own.map(|(t, _)| *t).collect();
            StatementFlags::of(self.text, &tokens).clock
        };
        let statements = (0..subqueries.len()).map(Some).chain([None]);
        !self.flags.clock || statements.filter(has_clock).count() < 2
    }
}
