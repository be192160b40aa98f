//! Column pruning: finds the columns of gathered tables that a statement may use, and the indexes worth
//! creating. Building an index takes longer than copying the rows.

use crate::parse::tokens::{is_any_word, is_any_word_at};
use crate::plan::Planner;
use sql::cursor::is_op_at;
use sql::ident::{is_one_of, name_of};
use sql::outline::SELECT_MODIFIERS;
use sql::{Op, TokenKind};
use std::collections::BTreeSet;

/// Keywords, besides the SELECT modifiers, after which `*` expands to columns.
const BEFORE_COLUMNS: [&str; 3] = ["SELECT", "RETURNING", "EXISTS"];
/// Functions that read every row without exposing a column.
const AGGREGATES: [&str; 6] = ["SUM", "COUNT", "AVG", "MIN", "MAX", "DISTINCT"];

/// The identifiers in a statement, in lower case; any of them may be a column.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct UsedNames {
    /// All identifiers.
    pub named: BTreeSet<String>,
    /// Identifiers outside aggregates and sort orders: they may be used for lookups, or reach the client with
    /// their key flags.
    pub shown: BTreeSet<String>,
}

impl UsedNames {
    /// For columns whose use is unknown.
    pub(super) fn of(names: Vec<String>) -> Self {
        let named: BTreeSet<String> = names.into_iter().collect();
        Self {
            shown: named.clone(),
            named,
        }
    }

    /// Adds the identifiers of another use.
    pub(crate) fn extend(&mut self, other: Self) {
        self.named.extend(other.named);
        self.shown.extend(other.shown);
    }
}

impl Planner<'_> {
    /// The identifiers in the statement; `None` if `*` or NATURAL implies further columns.
    pub(super) fn used_names(self) -> Option<UsedNames> {
        let mut out = UsedNames::default();
        for (i, t) in self.tokens.iter().enumerate() {
            if t.kind == TokenKind::Op(Op::Star) && self.means_columns(i) {
                return None;
            }
            let Some(name) = name_of(self.text, *t) else {
                continue;
            };
            if is_one_of(&name, &["natural", "table"]) {
                return None;
            }
            let name = name.to_lowercase();
            if !self.is_counted_or_sorted(i) {
                out.shown.insert(name.clone());
            }
            out.named.insert(name);
        }
        Some(out)
    }

    /// True if the `*` at token `at` expands to columns. False for `COUNT(*)`, multiplication and `EXISTS
    /// (SELECT *)`.
    fn means_columns(self, at: usize) -> bool {
        let Some(before) = at.checked_sub(1) else {
            return true;
        };
        let is = |i: usize, words: &[&str]| is_any_word_at(self.text, self.tokens, i, words);
        match self.tokens[before].kind {
            TokenKind::Op(Op::LParen) => !is_op_at(self.tokens, at + 1, Op::RParen),
            TokenKind::Op(Op::RParen) => false,
            TokenKind::Op(_) | TokenKind::Hint => true,
            _ => {
                let is_under_exists = is(before, &["SELECT"])
                    && is_op_at(self.tokens, at.wrapping_sub(2), Op::LParen)
                    && is(at.wrapping_sub(3), &["EXISTS"]);
                (is(before, &BEFORE_COLUMNS) || is(before, &SELECT_MODIFIERS)) && !is_under_exists
            }
        }
    }

    /// True for an identifier inside `SUM(t.x * 2)` or `ORDER BY x`.
    fn is_counted_or_sorted(self, at: usize) -> bool {
        // Move back to the start of the qualified name.
        let mut first = at;
        while first >= 2 && self.cursor().is_op_at(first - 1, Op::Dot) {
            first -= 2;
        }
        let is_sum = |op| matches!(op, Op::Plus | Op::Minus | Op::Star | Op::Slash);
        let ends = match self.tokens.get(at + 1).map(|t| t.kind) {
            None | Some(TokenKind::Op(Op::RParen | Op::Comma)) => true,
            Some(TokenKind::Op(op)) => is_sum(op),
            Some(_) => false,
        };
        let Some(&before) = self.tokens[..first].last() else {
            return false;
        };
        let begins = match before.kind {
            TokenKind::Op(Op::LParen) => {
                is_any_word_at(self.text, self.tokens, first.wrapping_sub(2), &AGGREGATES)
            }
            TokenKind::Op(op) => is_sum(op),
            TokenKind::Word => is_any_word(self.text, before, &["BY", "DISTINCT"]),
            _ => false,
        };
        begins && ends
    }
}

#[cfg(test)]
mod tests {
    use super::UsedNames;
    use crate::analyze::context::PlanContext;
    use crate::analyze::table_references::ReferencedTables;
    use crate::parse::statement_flags::StatementFlags;
    use crate::plan::Planner;
    use catalog::Catalog;
    use sql::{Flavor, LexMode, Lexed};

    fn of(sql: &str) -> Option<(String, String)> {
        let text = sql.as_bytes();
        let catalog = Catalog::default();
        let mode = LexMode::default();
        let flavor = Flavor::default();
        let lexed = Lexed::new(text, mode, flavor).unwrap();
        let planner = Planner {
            ctx: PlanContext {
                catalog: &catalog,
                database: None,
                in_virtual_database: false,
                mode,
                flavor,
            },
            text,
            tokens: &lexed.tokens,
            flags: StatementFlags::of(text, &lexed.tokens),
            names: &ReferencedTables::default(),
        };
        let UsedNames { named, shown } = planner.used_names()?;
        let columns = |names: std::collections::BTreeSet<String>| {
            let of_one_letter = names.into_iter().filter(|n| "abc".contains(&n[..]));
            of_one_letter.collect::<String>()
        };
        Some((columns(named), columns(shown)))
    }

    #[test]
    fn aggregated_and_sorted_columns_need_no_index() {
        let some = |named: &str, shown: &str| Some((named.to_string(), shown.to_string()));
        assert_eq!(
            of("SELECT SUM(t.a * 2) FROM t WHERE b = 1"),
            some("ab", "b")
        );
        assert_eq!(of("SELECT a, MAX(c) FROM t ORDER BY b"), some("abc", "a"));
        assert_eq!(
            of("SELECT COUNT(*) FROM t JOIN u ON t.a = u.b"),
            some("ab", "ab")
        );
        assert_eq!(of("SELECT (a) * (b) FROM t"), some("ab", "ab"));
        assert_eq!(
            of("SELECT 1 FROM t WHERE EXISTS (SELECT * FROM u WHERE u.c = t.a)"),
            some("ac", "ac")
        );
        assert_eq!(of("SELECT t.* FROM t"), None);
        assert_eq!(of("SELECT a, * FROM t"), None);
    }
}
