//! Items of select lists that a server names by their text: who changes that text must give them the name.

use super::{Outline, TokenRange};
use crate::lexer::{Op, TokenKind};

/// Reserved words that end a value, and END, which a CASE takes before an alias can.
const LAST_OF_VALUES: [&str; 5] = ["NULL", "TRUE", "FALSE", "CURRENT_USER", "END"];
/// Reserved words behind which a value must follow.
const BEFORE_VALUES: [&str; 9] = [
    "AND", "OR", "XOR", "NOT", "LIKE", "REGEXP", "DIV", "MOD", "COLLATE",
];

impl Outline<'_> {
    /// The items of all SELECTs that certainly have no alias, each with true if it stands in no parentheses.
    pub(crate) fn unnamed_items(&self) -> Vec<(TokenRange, bool)> {
        let (whole, mut out) = (self.whole(), Vec::new());
        let mut around: Vec<TokenRange> = Vec::new();
        for at in whole.start..whole.end {
            around.pop_if(|inside| inside.end == at);
            around.extend(self.inside(at));
            if self.is_word(at, &["SELECT"])
                && let Some(items) = self.select(at, around.last().unwrap_or(&whole).end).items
            {
                let unnamed = self
                    .list(items.content)
                    .into_iter()
                    .filter(|i| self.is_unnamed(*i));
                out.extend(unnamed.map(|item| (item, around.is_empty())));
            }
        }
        out
    }

    fn is_unnamed(&self, item: TokenRange) -> bool {
        if item.end <= item.start + 1 {
            return !item.is_empty();
        }
        let mut between = (item.start + 1..item.end).step_by(2);
        if between.all(|at| self.is_op(at, Op::Dot)) {
            // A column has its own name, and a star none.
            return false;
        }
        let (before, last) = (item.end - 2, item.end - 1);
        let kind = |at| self.token(at).map(|t| t.kind);
        let could_be_alias = matches!(
            kind(last),
            Some(TokenKind::Word | TokenKind::QuotedName | TokenKind::Str)
        );
        let count = |word| {
            (item.start..item.end)
                .filter(|at| self.is_word(*at, &[word]))
                .count()
        };
        let ends_value = self.is_word(last, &LAST_OF_VALUES) && count("END") == count("CASE");
        let is_operand = match kind(before) {
            Some(TokenKind::Op(op)) => !matches!(op, Op::RParen | Op::RBrace),
            _ => self.is_word(before, &BEFORE_VALUES),
        };
        !could_be_alias || ends_value || is_operand
    }
}
