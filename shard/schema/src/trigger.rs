//! What a trigger does, as far as its text shows it: to the session that runs it, and to other rows than
//! its own.

mod made;
mod placed;
mod statements;
mod words;

pub use made::{bring, definer_of, names};
pub(crate) use placed::check_others;

use catalog::definition::{OfRow, Trigger};
use router::functions::{Effects, RowScope, find};
use sql::ident::name_of;
use sql::{Flavor, LexMode, Lexed, Op, Token, TokenKind};
use statements::Statements;
use words::{CHANGES, IN_FRONT, OF_TABLES, PLAIN, TYPES};

/// Longer ones are not judged: the catalog keeps those whose every word is known.
const BODY_BYTES_MAX: usize = 16 << 10;

/// A trigger by its name, when it runs (`BEFORE INSERT`), and its body, as this mode reads it.
pub fn read(name: String, event: String, body: &str, (flavor, mode): (Flavor, LexMode)) -> Trigger {
    let with = (flavor, mode);
    let of_row = Body::read(body, with, |b| b.of_row()).flatten();
    let is_harmless = of_row.is_some() || Body::read(body, with, |b| b.is_harmless()) == Some(true);
    Trigger {
        name,
        event,
        is_harmless,
        of_row,
    }
}

/// The text of a trigger and its tokens.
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
        judge: impl FnOnce(Body<'_>) -> T,
    ) -> Option<T> {
        // Servers show the texts in a body as they would be written with backslashes.
        let may_escape = |c: char| c == '\\' || c == '\'' || c == '"' || c.is_control();
        let is_odd = mode.foreign_grammar || mode.no_backslash_escapes && text.contains(may_escape);
        if is_odd || text.len() > BODY_BYTES_MAX {
            return None;
        }
        let lexed = Lexed::new(text.as_bytes(), mode, flavor).ok()?;
        let body = Body {
            text: text.as_bytes(),
            tokens: &lexed.tokens,
            flavor,
        };
        let of_session = |t: &Token| matches!(t.kind, TokenKind::UserVar | TokenKind::SysVar);
        (!body.tokens.iter().any(of_session)).then(|| judge(body))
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

    /// Whether the built-in function at a token changes nothing, and depends on its arguments, the time and
    /// chance alone. With a space behind the name it may be a stored function.
    fn calls_known(&self, at: usize) -> bool {
        self.effects_at(at).is_some()
    }

    fn effects_at(&self, at: usize) -> Option<Effects> {
        let (t, next) = (*self.tokens.get(at)?, self.tokens.get(at + 1)?);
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

    /// What it does if it computes columns of its row, refuses it or has statements of known forms, and
    /// nothing else: every word is known, so that none can name another table, a stored function or anything
    /// of the session.
    fn of_row(&self) -> Option<OfRow> {
        let locals = self.locals()?;
        let mut statements = Statements::of(*self, &locals)?;
        let mut out = OfRow {
            body: String::from_utf8_lossy(self.text).into_owned(),
            ..OfRow::default()
        };
        for (i, t) in self.tokens.iter().enumerate() {
            let before = i.checked_sub(1);
            let Some(name) = name_of(self.text, *t).filter(|_| !statements.has_read(i)) else {
                continue;
            };
            if self.is_op(before, Op::Dot) {
                if self.is(i.checked_sub(2), "NEW") {
                    // Names of columns are compared without their case, which is clear in ASCII.
                    if !name.is_ascii() {
                        return None;
                    }
                    self.note_new(&mut out, i, name.to_ascii_lowercase());
                } else if !self.is(i.checked_sub(2), "OLD") {
                    return None;
                }
                continue;
            }
            let is_row = self.is_one_of(*t, "NEW OLD") && self.is_op(Some(i + 1), Op::Dot);
            let called = self.is_op(Some(i + 1), Op::LParen);
            let list = if called { IN_FRONT } else { PLAIN };
            let is_collation = self.is(before, "COLLATE") || self.is(before, "USING");
            let known = self.calls_known(i)
                || self.is_one_of(*t, list)
                || self.is_one_of(*t, TYPES)
                || is_collation;
            let local =
                t.kind == TokenKind::Word && !called && locals.contains(&name.to_lowercase());
            if !(is_row || known || local) {
                statements.note_column(i)?;
            }
        }
        self.assigns_known(&locals, &statements).then_some(())?;
        out.others = statements.into_rows();
        Some(out)
    }

    /// Names that DECLARE gives to variables: `DECLARE a, b INT DEFAULT 0`; `None` if they may hold for a
    /// part of the body only, and mean something else outside.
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

    /// Notes a column of the new row that is read or assigned at this token.
    fn note_new(&self, out: &mut OfRow, at: usize, column: String) {
        let list = match self.begins_assignment(at - 2) {
            true => &mut out.sets,
            false => &mut out.reads,
        };
        if !list.contains(&column) {
            list.push(column);
        }
    }

    /// True behind SET and a comma, in front of what `=` could assign to. A comparison behind the comma of
    /// a call looks the same: it is taken for an assignment.
    fn begins_assignment(&self, at: usize) -> bool {
        let before = at.checked_sub(1);
        let target_end = match self.is_op(Some(at + 1), Op::Dot) {
            true => at + 3,
            false => at + 1,
        };
        (self.is(before, "SET") || self.is_op(before, Op::Comma))
            && [Op::Eq, Op::Assign]
                .iter()
                .any(|op| self.is_op(Some(target_end), *op))
    }

    /// What SET assigns is of the new row, a variable of the trigger's own, or the text of a SIGNAL.
    fn assigns_known(&self, locals: &[String], statements: &Statements<'_>) -> bool {
        let own = (0..self.tokens.len()).filter(|i| !statements.has_read(*i));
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

    fn is_harmless(&self) -> bool {
        let fishy = |(i, t): (usize, &Token)| {
            self.is_one_of(*t, CHANGES)
                || self.is_word(*t, "INTO") && !self.is_insert(i)
                || self.calls_unknown(i)
        };
        let semicolon = |t: &Token| t.kind == TokenKind::Op(Op::Semicolon);
        let mut statements = self.tokens.split(semicolon);
        !self.tokens.iter().enumerate().any(fishy) && statements.all(|s| self.sets_row_only(s))
    }

    /// INTO of INSERT, not of SELECT.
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
        let mut words = [IN_FRONT, OF_TABLES].into_iter();
        let known = self.calls_known(at) || words.any(|l| self.is_one_of(token, l));
        let column_list = self.is(at.checked_sub(if qualified { 3 } else { 1 }), "INTO");
        !column_list && (qualified || !known)
    }

    /// A SET of its own assigns columns of the new row only; that of an UPDATE is about a table.
    fn sets_row_only(&self, statement: &[Token]) -> bool {
        let Some(at) = statement.iter().position(|t| self.is_word(*t, "SET")) else {
            return true;
        };
        let (before, behind) = statement.split_at(at);
        if before.iter().any(|t| self.is_one_of(*t, "UPDATE INSERT")) {
            return true;
        }
        let mut depth = 0i32;
        for (i, t) in behind.iter().enumerate() {
            match t.kind {
                TokenKind::Op(Op::LParen) => depth += 1,
                TokenKind::Op(Op::RParen) => depth -= 1,
                _ => {}
            }
            let begins = i == 0 || depth == 0 && t.kind == TokenKind::Op(Op::Comma);
            let row = |next: &[Token]| {
                self.is_word(next[0], "NEW") && next[1].kind == TokenKind::Op(Op::Dot)
            };
            if begins && !behind.get(i + 1..i + 3).is_some_and(row) {
                return false;
            }
        }
        true
    }
}

#[cfg(test)]
mod tests;
