//! The privileges that INSERT, REPLACE, UPDATE and DELETE require.

use super::tables::Certainty;
use super::{PrivilegeCollector, targets};
use crate::parse::tokens::INSERT_MODIFIERS;
use catalog::Privilege::{Delete, Insert, Select, Update};
use catalog::{Capability, SameName};
use sql::ident::name_of;
use sql::{ObjectName, Op, TokenKind};

const BEFORE_TABLE: [&str; 3] = ["QUICK", "INTO", "FROM"];

impl PrivilegeCollector<'_> {
    /// Collects the privileges of the DML statement that starts at token `start`.
    pub(super) fn dml(&mut self, start: usize) {
        let end = self.tokens.len();
        let rest = self.tokens.get(start..).unwrap_or_default();
        let at_verb = self.cursor(start + sql::parse::verb_at(self.text, rest));
        let mut c = at_verb;
        let verb = c.eat_one(&["INSERT", "REPLACE", "UPDATE", "DELETE"]);
        while c.eat_any(&INSERT_MODIFIERS) || c.eat_any(&BEFORE_TABLE) {}
        let first_at = c.index;
        // On MySQL, RETURNING can be an alias, which would hide the tables after it.
        let is_ambiguous = !self.ctx.flavor.mariadb && self.has("RETURNING");
        let changed = || targets::of(self.ctx, at_verb).filter(|_| !is_ambiguous);
        let (privileges, targets): (&[_], _) = match verb {
            Some("INSERT") if self.find(&["DUPLICATE", "KEY", "UPDATE"]).is_some() => {
                (&[Insert, Update], None)
            }
            Some("INSERT") => (&[Insert], None),
            Some("REPLACE") => (&[Insert, Delete], None),
            Some("UPDATE") => (&[Update], changed()),
            Some(_) => (&[Delete], changed()),
            None => (&[Insert, Update, Delete], None),
        };
        let inserts = matches!(verb, Some("INSERT" | "REPLACE"));
        let first = c.object_name();
        let targets = if inserts {
            first.clone().map(|table| vec![table])
        } else {
            targets
        };
        for privilege in privileges {
            match &targets {
                Some(targets) => targets
                    .iter()
                    .for_each(|table| self.on_rows(*privilege, table)),
                None => {
                    let all = self.table_names(start..end).into_iter();
                    all.for_each(|table| self.rows_of(*privilege, table.name, Certainty::Possible));
                }
            }
        }
        if privileges == [Insert, Update] && self.ctx.flavor.mariadb {
            // MariaDB wants SELECT even on the columns that are only assigned.
            first.iter().for_each(|table| self.on_rows(Select, table));
        }
        match (first, targets.as_deref()) {
            (Some(first), Some([only])) if first == *only && (inserts || !self.joins(c.index)) => {
                // Reading starts where a statement can refer to the rows that are already there.
                let old_rows = self
                    .find(&["DUPLICATE", "KEY"])
                    .or(self.find(&["RETURNING"]));
                if let Some(from) = if inserts { old_rows } else { Some(c.index) } {
                    self.reads_target(only, from);
                }
                self.sources(first_at, c.index);
            }
            _ => self.reads(start..end),
        }
    }

    /// Returns the token index of a sequence of keywords.
    pub(super) fn find(&self, words: &[&str]) -> Option<usize> {
        (0..self.tokens.len()).find(|at| self.cursor(*at).eat_all(words))
    }

    /// True if more tables may follow the first one of an UPDATE or DELETE, which ends at token `at`.
    fn joins(&self, at: usize) -> bool {
        let mut c = self.cursor(at);
        c.eat("AS");
        let ends = |c: &sql::cursor::Cursor<'_>| {
            let words = ["SET", "WHERE", "ORDER", "LIMIT", "RETURNING"];
            c.at_end() || c.is_op(Op::Semicolon) || words.iter().any(|word| c.is_word(word))
        };
        !(ends(&c) || c.name().is_some() && ends(&c))
    }

    /// Requires SELECT on the tables that a single-table statement reads. Its target spans the tokens from
    /// `target_at` to `after`.
    fn sources(&mut self, target_at: usize, after: usize) {
        // Common table expressions precede the target.
        self.reads(0..target_at);
        let is_query = |at: &usize| self.cursor(*at).is_any(&["SELECT", "TABLE"]);
        let end = self.tokens.len();
        self.reads((after..end).find(is_query).unwrap_or(end)..end);
    }

    /// True if the token at `at` is part of the name that starts an assignment.
    fn is_assigned(&self, at: usize) -> bool {
        let start = if at > 1 && self.is_op(at - 1, Op::Dot) {
            at - 2
        } else {
            at
        };
        let mut c = self.cursor(start);
        let before = self.cursor(start.saturating_sub(1));
        let starts_item =
            before.is_word("SET") || before.is_word("UPDATE") || before.is_op(Op::Comma);
        starts_item && c.object_name().is_some() && (c.is_op(Op::Eq) || c.is_op(Op::Assign))
    }

    /// Requires SELECT on the target if the tokens from `from` on read its rows. Affected rows and errors
    /// about values reveal their data.
    fn reads_target(&mut self, target: &ObjectName, from: usize) {
        let Some(name) = self.ctx.full_name(target) else {
            return;
        };
        let table = self.ctx.catalog.tables.get(&name);
        let columns = table.map_or(&[][..], |t| &t.definition.columns[..]);
        let mut is_certain = false;
        let mut is_possible = false;
        let mut in_assignments = false;
        let has_subquery = self.has("SELECT");
        let mut depth = 0usize;
        for at in from..self.tokens.len() {
            let c = self.cursor(at);
            let is_assigned = in_assignments && depth == 0 && self.is_assigned(at);
            match self.tokens[at].kind {
                TokenKind::Op(Op::LParen) => depth += 1,
                TokenKind::Op(Op::RParen) => depth = depth.saturating_sub(1),
                _ if depth == 0 && (c.is_word("SET") || c.is_word("UPDATE")) => {
                    in_assignments = true
                }
                _ if depth == 0 && c.is_any(&["WHERE", "ORDER", "RETURNING"]) => {
                    in_assignments = false;
                    is_possible = true;
                    is_certain |= c.is_word("RETURNING") && self.is_op(at + 1, Op::Star);
                }
                _ if is_assigned || self.is_op(at + 1, Op::LParen) => {}
                _ => {
                    let word = name_of(self.text, self.tokens[at]).unwrap_or_default();
                    let is_column = columns.iter().any(|column| column.name.is_name(&word));
                    is_possible |=
                        is_column || !word.is_ascii() || word.eq_ignore_ascii_case("_rowid");
                    // In a subquery, it may be another table's column.
                    is_certain |= is_column && (depth == 0 || !has_subquery);
                }
            }
        }
        if is_certain || is_possible || columns.is_empty() {
            // A PostgreSQL shard may run the write on a temporary table, where no server checks privileges.
            let is_unchecked = table.is_some_and(|t| {
                !self
                    .ctx
                    .catalog
                    .placement_has(&t.placement, Capability::Grants)
            });
            self.rows_of(Select, name, Certainty::of(is_certain || is_unchecked));
        }
    }
}
