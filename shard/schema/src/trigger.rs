//! Static analysis of trigger bodies: their effects on the session and on rows other than their own.

mod colocation;
mod keywords;
mod statements;
mod sync;

pub(crate) use colocation::check_colocated;
pub use sync::{definer_of, names, sync_triggers};

use catalog::definition::{Trigger, TriggerAnalysis};
use keywords::{CLAUSE_KEYWORDS, OPERATOR_KEYWORDS, PLAIN_KEYWORDS, SESSION_KEYWORDS, TYPES};
use router::parse::functions::{Effects, RowScope, find};
use sql::ident::name_of;
use sql::{Flavor, LexMode, Lexed, Op, Token, TokenKind};
use statements::Statements;

/// Longer bodies are not analyzed, because the catalog stores the body of every analyzed trigger.
const BODY_BYTES_MAX: usize = 16 << 10;

/// Analyzes a trigger, given its name, its timing and event (`BEFORE INSERT`), and its body in the given
/// mode.
pub fn read(name: String, event: String, body: &str, (flavor, mode): (Flavor, LexMode)) -> Trigger {
    let with = (flavor, mode);
    let analysis = Body::read(body, with, |b| b.analysis()).flatten();
    let preserves_session =
        analysis.is_some() || Body::read(body, with, |b| b.preserves_session()) == Some(true);
    Trigger {
        name,
        event,
        preserves_session,
        analysis,
    }
}

/// A tokenized trigger body.
#[derive(Clone, Copy)]
struct Body<'a> {
    text: &'a [u8],
    tokens: &'a [Token],
    flavor: Flavor,
}

impl Body<'_> {
    fn read<T>(
        text: &str,
        (flavor, mode): (Flavor, LexMode),
        analyze: impl FnOnce(Body<'_>) -> T,
    ) -> Option<T> {
        // Servers show the strings in a body with backslash escapes, whatever the mode.
        let may_escape = |c: char| c == '\\' || c == '\'' || c == '"' || c.is_control();
        let is_unsupported =
            mode.oracle_grammar || mode.no_backslash_escapes && text.contains(may_escape);
        if is_unsupported || text.len() > BODY_BYTES_MAX {
            return None;
        }
        let lexed = Lexed::new(text.as_bytes(), mode, flavor).ok()?;
        let body = Body {
            text: text.as_bytes(),
            tokens: &lexed.tokens,
            flavor,
        };
        let is_variable = |t: &Token| matches!(t.kind, TokenKind::UserVar | TokenKind::SysVar);
        (!body.tokens.iter().any(is_variable)).then(|| analyze(body))
    }

    fn is_op(&self, at: Option<usize>, op: Op) -> bool {
        let token = at.and_then(|i| self.tokens.get(i));
        token.is_some_and(|t| t.kind == TokenKind::Op(op))
    }

    fn is(&self, at: Option<usize>, upper: &str) -> bool {
        let token = at.and_then(|i| self.tokens.get(i));
        token.is_some_and(|t| self.is_word(*t, upper))
    }

    fn is_word(&self, t: Token, upper: &str) -> bool {
        t.kind == TokenKind::Word && self.text[t.range()].eq_ignore_ascii_case(upper.as_bytes())
    }

    fn is_one_of(&self, t: Token, list: &str) -> bool {
        list.split_ascii_whitespace().any(|w| self.is_word(t, w))
    }

    /// Returns true if the token calls a built-in function that has no side effects and depends only on its
    /// arguments, the clock and randomness. A name followed by a space may be a stored function.
    fn calls_known(&self, at: usize) -> bool {
        self.effects_at(at).is_some()
    }

    fn effects_at(&self, at: usize) -> Option<Effects> {
        let t = *self.tokens.get(at)?;
        let next = self.tokens.get(at + 1)?;
        if next.kind != TokenKind::Op(Op::LParen) || next.start as usize != t.range().end {
            return None;
        }
        let name = name_of(self.text, t)?;
        let function = find(&name, t.kind != TokenKind::Word, self.flavor)?;
        let Effects { clock, random, .. } = function.effects;
        let harmless = Effects {
            clock,
            random,
            ..Effects::default()
        };
        let of_rows = function.kind != RowScope::Window;
        (of_rows && function.effects == harmless).then_some(harmless)
    }

    /// Analyzes a body that only computes columns of its row, rejects the row, or runs statements of
    /// supported forms. Every token must be recognized, so that none can refer to another table, a stored
    /// function or session state; otherwise returns `None`.
    fn analysis(&self) -> Option<TriggerAnalysis> {
        let locals = self.locals()?;
        let mut statements = Statements::of(*self, &locals)?;
        let mut out = TriggerAnalysis {
            body: String::from_utf8_lossy(self.text).into_owned(),
            ..TriggerAnalysis::default()
        };
        for (i, t) in self.tokens.iter().enumerate() {
            let before = i.checked_sub(1);
            let Some(name) = name_of(self.text, *t).filter(|_| !statements.is_consumed(i)) else {
                continue;
            };
            if self.is_op(before, Op::Dot) {
                if self.is(i.checked_sub(2), "NEW") {
                    // Column names are case-insensitive, which is only unambiguous for ASCII.
                    if !name.is_ascii() {
                        return None;
                    }
                    self.record_new_column(&mut out, i, name.to_ascii_lowercase());
                } else if !self.is(i.checked_sub(2), "OLD") {
                    return None;
                }
                continue;
            }
            let is_row = self.is_one_of(*t, "NEW OLD") && self.is_op(Some(i + 1), Op::Dot);
            let called = self.is_op(Some(i + 1), Op::LParen);
            let list = if called {
                OPERATOR_KEYWORDS
            } else {
                PLAIN_KEYWORDS
            };
            let is_collation = self.is(before, "COLLATE") || self.is(before, "USING");
            let known = self.calls_known(i)
                || self.is_one_of(*t, list)
                || self.is_one_of(*t, TYPES)
                || is_collation;
            let local =
                t.kind == TokenKind::Word && !called && locals.contains(&name.to_lowercase());
            if !(is_row || known || local) {
                statements.record_column(i)?;
            }
        }
        self.assigns_known(&locals, &statements).then_some(())?;
        out.statements = statements.into_statements();
        Some(out)
    }

    /// Returns the variables declared as in `DECLARE a, b INT DEFAULT 0`. Returns `None` if one may be scoped
    /// to an inner block, outside of which its name means something else.
    fn locals(&self) -> Option<Vec<String>> {
        let blocks = self.tokens.iter().filter(|t| self.is_word(**t, "BEGIN"));
        let mut out = Vec::new();
        if blocks.count() > 1 && self.tokens.iter().any(|t| self.is_word(*t, "DECLARE")) {
            return None;
        }
        for i in 0..self.tokens.len() {
            let mut at = i + 1;
            while self.is(Some(i), "DECLARE") && at < self.tokens.len() {
                let token = self.tokens[at];
                let name = name_of(self.text, token).filter(|_| token.kind == TokenKind::Word);
                out.extend(name.map(|n| n.to_lowercase()));
                if !self.is_op(Some(at + 1), Op::Comma) {
                    break;
                }
                at += 2;
            }
        }
        Some(out)
    }

    /// Records that the column of NEW at this token is read or assigned.
    fn record_new_column(&self, out: &mut TriggerAnalysis, at: usize, column: String) {
        let list = if self.begins_assignment(at - 2) {
            &mut out.sets
        } else {
            &mut out.reads
        };
        if !list.contains(&column) {
            list.push(column);
        }
    }

    /// Returns true if the token follows SET or a comma and is the target of `=` or `:=`. A comparison after
    /// a comma in a function call looks the same, and is treated as an assignment.
    fn begins_assignment(&self, at: usize) -> bool {
        let before = at.checked_sub(1);
        let target_end = if self.is_op(Some(at + 1), Op::Dot) {
            at + 3
        } else {
            at + 1
        };
        (self.is(before, "SET") || self.is_op(before, Op::Comma))
            && [Op::Eq, Op::Assign]
                .iter()
                .any(|op| self.is_op(Some(target_end), *op))
    }

    /// Returns true if SET assigns only columns of NEW, local variables, or the items of a SIGNAL.
    fn assigns_known(&self, locals: &[String], statements: &Statements<'_>) -> bool {
        let own = (0..self.tokens.len()).filter(|i| !statements.is_consumed(*i));
        let mut targets = own.clone().filter(|i| self.begins_assignment(*i));
        let known = |i: usize| {
            let name = name_of(self.text, self.tokens[i]).unwrap_or_default();
            self.is(Some(i), "NEW") && self.is_op(Some(i + 1), Op::Dot)
                || self.is_one_of(self.tokens[i], "MESSAGE_TEXT MYSQL_ERRNO")
                || locals.contains(&name.to_lowercase())
        };
        let first_known = |i: usize| !self.is(Some(i), "SET") || self.begins_assignment(i + 1);
        targets.all(known) && own.clone().all(first_known)
    }

    fn preserves_session(&self) -> bool {
        let may_change_session = |(i, t): (usize, &Token)| {
            self.is_one_of(*t, SESSION_KEYWORDS)
                || self.is_word(*t, "INTO") && !self.is_insert(i)
                || self.calls_unknown(i)
        };
        let semicolon = |t: &Token| t.kind == TokenKind::Op(Op::Semicolon);
        let mut statements = self.tokens.split(semicolon);
        !self.tokens.iter().enumerate().any(may_change_session)
            && statements.all(|s| self.sets_row_only(s))
    }

    /// Returns true if the INTO at this token belongs to INSERT rather than SELECT.
    fn is_insert(&self, at: usize) -> bool {
        let before = at.checked_sub(1);
        self.is(before, "INSERT") || self.is(before, "IGNORE")
    }

    fn calls_unknown(&self, at: usize) -> bool {
        if !self.is_op(Some(at + 1), Op::LParen) {
            return false;
        }
        let token = self.tokens[at];
        if name_of(self.text, token).is_none() {
            return false;
        }
        let qualified = self.is_op(at.checked_sub(1), Op::Dot);
        let mut words = [OPERATOR_KEYWORDS, CLAUSE_KEYWORDS].into_iter();
        let known = self.calls_known(at) || words.any(|l| self.is_one_of(token, l));
        let column_list = self.is(at.checked_sub(if qualified { 3 } else { 1 }), "INTO");
        !column_list && (qualified || !known)
    }

    /// Returns true if a SET statement assigns only columns of NEW. The SET of an UPDATE or INSERT is
    /// ignored.
    fn sets_row_only(&self, statement: &[Token]) -> bool {
        let Some(at) = statement.iter().position(|t| self.is_word(*t, "SET")) else {
            return true;
        };
        let (before, rest) = statement.split_at(at);
        if before.iter().any(|t| self.is_one_of(*t, "UPDATE INSERT")) {
            return true;
        }
        let mut depth = 0i32;
        for (i, t) in rest.iter().enumerate() {
            match t.kind {
                TokenKind::Op(Op::LParen) => depth += 1,
                TokenKind::Op(Op::RParen) => depth -= 1,
                _ => {}
            }
            let begins = i == 0 || depth == 0 && t.kind == TokenKind::Op(Op::Comma);
            let row = |next: &[Token]| {
                self.is_word(next[0], "NEW") && next[1].kind == TokenKind::Op(Op::Dot)
            };
            if begins && !rest.get(i + 1..i + 3).is_some_and(row) {
                return false;
            }
        }
        true
    }
}

#[cfg(test)]
mod tests;
