//! Splits a condition into its conjuncts or disjuncts.

use super::{Outline, TokenRange};
use crate::lexer::Op;

impl Outline<'_> {
    /// Splits `range` at its top-level ORs. Returns it unsplit if it has a CASE, an assignment or `||`.
    pub fn disjuncts(&self, range: TokenRange) -> Vec<TokenRange> {
        let is_unclear = |at| {
            self.is_word(at, &["CASE"]) || self.is_op(at, Op::OrOr) || self.is_op(at, Op::Assign)
        };
        if self.top_level(range).any(is_unclear) {
            return vec![range];
        }
        self.split(range, |at| self.is_word(at, &["OR"]))
    }

    /// Splits `range` at its top-level ANDs. Returns it unsplit if it has an operator of lower precedence.
    pub fn conjuncts(&self, range: TokenRange) -> Vec<TokenRange> {
        let mut out = Vec::new();
        let mut start = range.start;
        // a BETWEEN b AND c, CASE WHEN a AND b THEN c END
        let mut between = 0u32;
        let mut cases = 0u32;
        for at in self.top_level(range) {
            if self.is_word(at, &["CASE"]) {
                cases += 1;
            } else if self.is_word(at, &["END"]) {
                cases = cases.saturating_sub(1);
            } else if cases > 0 {
                continue;
            } else if self.is_word(at, &["BETWEEN"]) {
                between += 1;
            } else if self.is_word(at, &["OR", "XOR"])
                || self.is_op(at, Op::OrOr)
                || self.is_op(at, Op::Assign)
            {
                return vec![range];
            } else if self.is_op(at, Op::AndAnd) || self.is_word(at, &["AND"]) {
                if between > 0 && !self.is_op(at, Op::AndAnd) {
                    between -= 1;
                    continue;
                }
                out.push(TokenRange::new(start, at));
                start = at + 1;
            }
        }
        out.push(TokenRange::new(start, range.end));
        out
    }
}
