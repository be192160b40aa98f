//! `PARTITION (...)` on a gathered table: the shards send the rows of those partitions, and the statement
//! runs without the clause, because temporary tables are not partitioned.

use super::Gather;
use crate::analyze::Analysis;
use crate::analyze::instance::TableInstance;
use crate::plan::Planner;
use crate::statement_flags::is_word;
use catalog::{SameName, Table};
use sql::splice::excerpt;
use sql::{Op, Token, TokenKind, TokenRange};

impl Planner<'_> {
    /// Assigns the PARTITION clauses to their tables. The error says why a gather cannot reproduce the
    /// selection.
    pub(super) fn select_partitions(
        self,
        gather: &mut Gather,
        analysis: Option<&Analysis<'_>>,
    ) -> Result<(), &'static str> {
        if let Some(a) = analysis {
            self.assign_clauses(gather, a)?;
        }
        let given = gather.tables.iter().map(|t| t.partitions.len());
        if given.sum::<usize>() < self.partition_clauses() {
            return Err(
                "temporary tables have no partitions, and its PARTITION clause cannot be pushed down",
            );
        }
        // Match the format in which servers store view definitions.
        let mut views = gather.tables.iter().filter_map(|t| t.computed());
        match views.any(|query| query.contains("` PARTITION (")) {
            true => Err(
                "temporary tables have no partitions, and a view that it reads has a PARTITION \
                clause",
            ),
            false => Ok(()),
        }
    }

    /// Counts the occurrences of `PARTITION (` in the statement.
    pub(in crate::plan) fn partition_clauses(self) -> usize {
        let begins = |pair: &&[Token]| {
            is_word(self.text, pair[0], b"PARTITION") && pair[1].kind == TokenKind::Op(Op::LParen)
        };
        self.tokens.windows(2).filter(begins).count()
    }

    fn assign_clauses(self, gather: &mut Gather, a: &Analysis<'_>) -> Result<(), &'static str> {
        let words = |at: &TokenRange| excerpt(self.text, a.tokens, *at).to_ascii_uppercase();
        for copied in &mut gather.tables {
            let is_use = |i: &&TableInstance| i.table().is_some_and(|t| t.name == copied.name);
            let uses = Vec::from_iter(a.instances.iter().filter(is_use));
            let clauses = Vec::from_iter(uses.iter().filter_map(|i| clause(a, i)));
            let Some(first) = clauses.first().map(words) else {
                continue;
            };
            let mut named = self.names.tables.iter();
            if named.any(|t| self.is_computed(t)) {
                return Err(
                    "it has a PARTITION clause and reads a view that is materialized from temporary \
                    tables",
                );
            }
            if clauses.len() < uses.len() || clauses.iter().any(|c| words(c) != first) {
                return Err("it uses one table twice, with different PARTITION clauses");
            }
            if !first.is_ascii() {
                return Err("its PARTITION clause has non-ASCII characters");
            }
            let mut tables = uses.iter().flat_map(|i| i.table());
            if tables.any(|table| may_change_partition(a, table)) {
                return Err("it selects partitions and may move rows out of them");
            }
            copied.partitions = clauses;
        }
        Ok(())
    }
}

fn clause(a: &Analysis<'_>, instance: &TableInstance) -> Option<TokenRange> {
    let (outline, place) = a.outline.as_ref().zip(instance.tokens)?;
    let has_database = outline.is_op(place.start + 1, Op::Dot);
    let at = place.start + if has_database { 3 } else { 1 };
    let is_there = at < place.end && outline.is_word(at, &["PARTITION"]);
    let names = outline.inside(at + 1).filter(|_| is_there)?;
    Some(TokenRange::new(at, names.end + 1))
}

/// True if a row may leave the selected partitions, which servers reject (error 1748). Partitioning columns
/// are always part of the primary key.
fn may_change_partition(a: &Analysis<'_>, table: &Table) -> bool {
    let definition = &table.definition;
    let assignments = a.blocks.iter().flat_map(|b| &b.assignments);
    let assigned = assignments.flat_map(|a| a.column.last());
    let assigned = Vec::from_iter(assigned.map(|name| &*name.value));
    let primary = definition
        .unique_keys
        .iter()
        .filter(|k| k.name == "PRIMARY");
    let mut key = primary
        .flat_map(|k| &k.columns)
        .flat_map(|c| definition.column(c));
    let by_trigger = definition
        .triggers
        .iter()
        .any(|t| t.event == "BEFORE UPDATE");
    !assigned.is_empty()
        && key.any(|c| {
            let is_it = |name: &&str| name.is_name(&c.name) || name.is_name("_rowid");
            by_trigger
                || c.on_update.is_some()
                || c.generated.is_some()
                || assigned.iter().any(is_it)
        })
}
