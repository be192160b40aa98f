//! The lexer. One pass over a statement produces tokens with byte offsets and the digest key.
//!
//! Source: MySQL manual "Language Structure", and MariaDB sql_lex.cc for the edge cases (identifiers that
//! start with digits, version comments, the whitespace required after `--`).

mod error;

pub use error::LexError;

use crate::mode::{CLAUSE_VERSION, Flavor, LexMode, NonAscii};

/// The kind of a token.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TokenKind {
    /// A keyword or unquoted identifier.
    Word,
    /// An identifier in backticks (or double quotes under ANSI_QUOTES).
    QuotedName,
    /// A string literal.
    Str,
    /// An integer.
    Int,
    /// A number with a decimal point.
    Decimal,
    /// A number with an exponent.
    Float,
    /// 0xff or x'ff'.
    Hex,
    /// 0b01 or b'01'.
    Bit,
    /// ?
    Param,
    /// @name
    UserVar,
    /// @@name, with its scope
    SysVar,
    /// An operator or punctuation.
    Op(Op),
    /// An optimizer hint, /*+ ... */, in a position where servers parse one. Elsewhere it is a comment.
    Hint,
}

/// Operators and punctuation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
#[allow(missing_docs)]
pub enum Op {
    LParen = b'(',
    RParen = b')',
    Comma = b',',
    Semicolon = b';',
    Dot = b'.',
    Plus = b'+',
    Minus = b'-',
    Star = b'*',
    Slash = b'/',
    Percent = b'%',
    Eq = b'=',
    Lt = b'<',
    Gt = b'>',
    Not = b'!',
    Tilde = b'~',
    Caret = b'^',
    BitAnd = b'&',
    BitOr = b'|',
    Colon = b':',
    At = b'@',
    LBrace = b'{',
    RBrace = b'}',
    Other = b'\\',
    Le = 1,
    Ge = 2,
    Ne = 3,
    NullSafeEq = 4,
    Shl = 5,
    Shr = 6,
    OrOr = 7,
    AndAnd = 8,
    Assign = 9,
    Arrow = 10,
    LongArrow = 11,
}

/// A token: bytes `start..end` of the text.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Token {
    /// The token kind.
    pub kind: TokenKind,
    /// Offset of the first byte.
    pub start: u32,
    /// Offset just past the last byte.
    pub end: u32,
    /// As an identifier, the token is folded to lower case ([`Flavor::lower_case_names`]).
    pub fold_case: bool,
}

impl Token {
    /// Returns the token's byte range.
    pub fn range(self) -> std::ops::Range<usize> {
        self.start as usize..self.end as usize
    }

    /// True for literals, whose values may differ between executions of the same statement.
    pub fn is_literal(self) -> bool {
        use TokenKind::*;
        matches!(self.kind, Str | Int | Decimal | Float | Hex | Bit)
    }

    /// True for a number in decimal notation.
    pub fn is_number(self) -> bool {
        use TokenKind::*;
        matches!(self.kind, Int | Decimal | Float)
    }
}

/// Maximum number of tokens in a query. It bounds the memory for the rows of a bulk INSERT.
pub(crate) const TOKENS_MAX: usize = 10_000_000;

/// The tokens and digest key of a statement. The buffers are reused to avoid allocation.
#[derive(Debug, Default, Clone)]
pub struct Lexed {
    /// The tokens.
    pub tokens: Vec<Token>,
    /// The digest key: the statement with literals replaced by their class and redundant spaces removed.
    pub key: Vec<u8>,
    /// The statement contains a version comment. Byte offsets inside it remain valid.
    pub version_comment: bool,
    /// An identifier has non-ASCII bytes in a character set other than UTF-8, so it cannot be resolved.
    pub has_undecoded_names: bool,
}

impl Lexed {
    /// Tokenizes `text`, replacing the previous contents.
    pub fn read(&mut self, text: &[u8], mode: LexMode, flavor: Flavor) -> Result<(), LexError> {
        self.tokens.clear();
        self.key.clear();
        self.version_comment = false;
        self.has_undecoded_names = false;
        let mut lexer = Lexer {
            text,
            pos: 0,
            mode,
            flavor,
            in_version: None,
            clause_end: None,
            first: 0,
            out: self,
        };
        lexer.run()
    }

    /// True if the tokens were produced with this [`Flavor::lower_case_names`] setting.
    pub fn matches_name_case(&self, lower_case_names: bool) -> bool {
        (self.tokens.first()).is_none_or(|t| t.fold_case == lower_case_names)
    }

    /// Tokenizes `text` into new buffers.
    pub fn new(text: &[u8], mode: LexMode, flavor: Flavor) -> Result<Self, LexError> {
        let mut out = Self::default();
        out.read(text, mode, flavor)?;
        Ok(out)
    }
}

struct Lexer<'a, 'o> {
    text: &'a [u8],
    pos: usize,
    mode: LexMode,
    flavor: Flavor,
    in_version: Option<usize>,
    /// Inside a SHARD BY version comment: the offset at which a server would end that comment.
    clause_end: Option<usize>,
    /// Index of the first token of the current statement.
    first: usize,
    out: &'o mut Lexed,
}

/// True for a byte that can appear in an unquoted identifier.
pub(crate) fn is_name_byte(b: u8) -> bool {
    b.is_ascii_alphanumeric() || b == b'_' || b == b'$' || b >= 0x80
}

impl Lexer<'_, '_> {
    fn at(&self, i: usize) -> u8 {
        self.text.get(i).copied().unwrap_or(0)
    }

    fn run(&mut self) -> Result<(), LexError> {
        while self.pos < self.text.len() {
            let b = self.text[self.pos];
            match b {
                b' ' | b'\t' | b'\n' | b'\r' | 0x0b | 0x0c => self.pos += 1,
                0x80.. if self.is_other_space(b) => self.pos += 1,
                b'a'..=b'z' | b'A'..=b'Z' | b'_' | b'$' | 0x80.. => self.word()?,
                b'0'..=b'9' => self.number(),
                b'\'' => self.quoted(b'\'', TokenKind::Str, self.pos)?,
                b'`' => self.quoted(b'`', TokenKind::QuotedName, self.pos)?,
                b'"' if self.mode.ansi_quotes => {
                    self.quoted(b'"', TokenKind::QuotedName, self.pos)?;
                }
                b'"' => self.quoted(b'"', TokenKind::Str, self.pos)?,
                b'#' => self.skip_line(),
                b'-' if self.at(self.pos + 1) == b'-' && self.space_at(self.pos + 2) => {
                    self.skip_line();
                }
                b'/' if self.at(self.pos + 1) == b'*' => self.comment()?,
                b'*' if self.in_version.is_some() && self.at(self.pos + 1) == b'/' => {
                    self.in_version = None;
                    self.pos += 2;
                    if self.clause_end.take().is_some_and(|end| end != self.pos) {
                        return Err(LexError::Comment(self.pos));
                    }
                }
                b'.' if self.at(self.pos + 1).is_ascii_digit() && !self.after_name() => {
                    self.number();
                }
                b'@' => self.variable()?,
                b'?' => self.push(TokenKind::Param, self.pos, self.pos + 1),
                // `\N` is NULL whatever follows: `\NFROM t` is NULL FROM t.
                b'\\' if self.at(self.pos + 1) == b'N' => {
                    self.push(TokenKind::Word, self.pos, self.pos + 2);
                }
                _ => self.operator(b),
            }
            if self.out.tokens.len() > TOKENS_MAX {
                return Err(LexError::TooMany(TOKENS_MAX));
            }
            if self.clause_end.is_some_and(|end| self.pos > end) {
                return Err(LexError::Comment(self.pos));
            }
        }
        match self.in_version {
            Some(at) => Err(LexError::Comment(at)),
            None => Ok(()),
        }
    }

    /// True if byte `i` is whitespace or a control character, which makes a preceding `--` a comment.
    fn space_at(&self, i: usize) -> bool {
        let byte = self.text.get(i);
        byte.is_none_or(|b| *b <= b' ' || *b == 0x7f || self.is_other_space(*b))
    }

    fn is_other_space(&self, b: u8) -> bool {
        self.mode.non_ascii == NonAscii::OtherWithSpace(b)
    }

    /// True for a byte that can appear in an unquoted identifier in the statement's character set.
    fn is_in_name(&self, b: u8) -> bool {
        is_name_byte(b) && !self.is_other_space(b)
    }

    /// True directly after an identifier, where a dot is a qualifier even if a digit follows.
    fn after_name(&self) -> bool {
        self.out.tokens.last().is_some_and(|t| {
            t.end as usize == self.pos && matches!(t.kind, TokenKind::Word | TokenKind::QuotedName)
        })
    }

    fn push(&mut self, kind: TokenKind, start: usize, end: usize) {
        self.pos = end;
        self.out.tokens.push(Token {
            kind,
            start: start as u32,
            end: end as u32,
            fold_case: self.flavor.lower_case_names,
        });
        let key = &mut self.out.key;
        let text = &self.text[start..end];
        if self.mode.non_ascii != NonAscii::Utf8 {
            use TokenKind::{QuotedName, UserVar, Word};
            let is_name = matches!(kind, Word | QuotedName | UserVar);
            self.out.has_undecoded_names |= is_name && !text.is_ascii();
        }
        match kind {
            TokenKind::Word => {
                key.push(b' ');
                key.extend_from_slice(text);
            }
            TokenKind::QuotedName | TokenKind::UserVar | TokenKind::SysVar | TokenKind::Hint => {
                key.push(0x10);
                key.extend_from_slice(text);
            }
            TokenKind::Str => key.push(0x11),
            TokenKind::Int => key.push(0x12),
            TokenKind::Decimal => key.push(0x13),
            TokenKind::Float => key.push(0x14),
            TokenKind::Hex => key.push(0x15),
            TokenKind::Bit => key.push(0x16),
            TokenKind::Param => key.push(b'?'),
            TokenKind::Op(op) => {
                // `max (x)` may call a different function than `max(x)`.
                let before = self.out.tokens.iter().rev().nth(1);
                let is_apart = |t: &Token| t.kind == TokenKind::Word && t.end as usize != start;
                if op == Op::LParen && before.is_some_and(is_apart) {
                    key.push(0x17);
                }
                key.push(op as u8);
            }
        }
    }

    fn word(&mut self) -> Result<(), LexError> {
        let start = self.pos;
        let b = self.text[start] | 0x20;
        // An identifier follows a dot: t.x'a' is t.x with the alias a. But 1..x'41' is a range.
        let is_named = || self.after_dot(start) && (start < 2 || self.text[start - 2] != b'.');
        if self.at(start + 1) == b'\'' && !is_named() {
            match b {
                b'x' => {
                    self.digits_in_quotes(TokenKind::Hex, |b| b.is_ascii_hexdigit());
                    return Ok(());
                }
                b'b' => {
                    self.digits_in_quotes(TokenKind::Bit, |b| matches!(b, b'0' | b'1'));
                    return Ok(());
                }
                b'n' => {
                    self.pos += 1;
                    return self.quoted(b'\'', TokenKind::Str, start);
                }
                _ => {}
            }
        }
        self.name(start);
        Ok(())
    }

    /// Scans x'41' or b'01', which ends at the first quote. If it contains a non-digit, the server rejects
    /// the statement whatever follows, but still runs earlier statements in the packet.
    fn digits_in_quotes(&mut self, kind: TokenKind, is_digit: fn(&u8) -> bool) {
        let start = self.pos;
        let first = self.pos + 2;
        let digits = self.text[first..].iter().take_while(|b| is_digit(b));
        let end = first + digits.count();
        let quote = usize::from(self.at(end) == b'\'');
        self.push(kind, start, end + quote);
    }

    fn number(&mut self) {
        let start = self.pos;
        if self.after_dot(start) {
            return self.name(start);
        }
        if self.text[start] == b'0' && matches!(self.at(start + 1), b'x' | b'b') {
            let hex = self.at(start + 1) == b'x';
            let ok = |b: u8| {
                if hex {
                    b.is_ascii_hexdigit()
                } else {
                    matches!(b, b'0' | b'1')
                }
            };
            let end = self.end_of(start + 2, ok);
            if end > start + 2 && !self.is_in_name(self.at(end)) {
                let kind = if hex { TokenKind::Hex } else { TokenKind::Bit };
                return self.push(kind, start, end);
            }
            return self.name(start);
        }
        let mut end = self.digits(start);
        let mut kind = TokenKind::Int;
        if self.at(end) == b'.' {
            kind = TokenKind::Decimal;
            end = self.digits(end + 1);
        }
        if self.at(end) | 0x20 == b'e' {
            let sign = usize::from(matches!(self.at(end + 1), b'+' | b'-'));
            if self.at(end + 1 + sign).is_ascii_digit() {
                let end = self.digits(end + 1 + sign);
                return self.push(TokenKind::Float, start, end);
            }
        }
        if kind == TokenKind::Int && end < self.text.len() && self.is_in_name(self.text[end]) {
            return self.name(start);
        }
        self.push(kind, start, end);
    }

    fn digits(&self, start: usize) -> usize {
        self.end_of(start, |b| b.is_ascii_digit())
    }

    /// The end of the run of bytes from `start` that `accepts`.
    fn end_of(&self, start: usize, accepts: impl Fn(u8) -> bool) -> usize {
        let mut end = start;
        while end < self.text.len() && accepts(self.text[end]) {
            end += 1;
        }
        end
    }

    fn name(&mut self, start: usize) {
        let end = self.end_of(start, |b| self.is_in_name(b));
        self.push(TokenKind::Word, start, end.max(start + 1));
    }

    fn after_dot(&self, start: usize) -> bool {
        let Some(last) = self.out.tokens.last() else {
            return false;
        };
        last.kind == TokenKind::Op(Op::Dot) && last.end as usize == start
    }

    fn quoted(&mut self, quote: u8, kind: TokenKind, start: usize) -> Result<(), LexError> {
        let escapes = kind == TokenKind::Str && !self.mode.no_backslash_escapes;
        let mut i = self.pos + 1;
        loop {
            match self.text.get(i) {
                None => return Err(LexError::Quote(start)),
                Some(b'\\') if escapes => i += 2,
                Some(&b) if b == quote => {
                    if self.at(i + 1) != quote {
                        break;
                    }
                    i += 2;
                }
                Some(_) => i += 1,
            }
        }
        self.push(kind, start, i + 1);
        Ok(())
    }

    fn skip_line(&mut self) {
        self.pos = self.end_of(self.pos, |b| b != b'\n');
    }

    fn comment(&mut self) -> Result<(), LexError> {
        let start = self.pos;
        let maria = self.at(start + 2) == b'M' && self.at(start + 3) == b'!';
        if self.at(start + 2) == b'!' || maria {
            let digits = start + if maria { 4 } else { 3 };
            let mut end = self.digits(digits).min(digits + 6);
            if end < digits + 5 {
                end = digits;
            }
            let version = self.text[digits..end]
                .iter()
                .fold(0u32, |v, b| v * 10 + u32::from(b - b'0'));
            self.out.version_comment = true;
            if version == CLAUSE_VERSION && self.has_clause(end) {
                self.skip_nested(start)?;
                self.in_version = Some(start);
                self.clause_end = Some(self.pos);
                self.pos = end;
                return Ok(());
            }
            return match self.flavor.runs(version, maria) {
                Some(true) => {
                    self.in_version = Some(start);
                    self.pos = end;
                    Ok(())
                }
                Some(false) => self.skip_nested(start),
                None => Err(LexError::VersionsDiffer(start)),
            };
        }
        let mut i = start + 2;
        while i + 1 < self.text.len() && !(self.text[i] == b'*' && self.text[i + 1] == b'/') {
            i += 1;
        }
        if i + 1 >= self.text.len() {
            return Err(LexError::Comment(start));
        }
        if self.at(start + 2) == b'+' && self.flavor.has_hints() && self.after_verb() {
            self.push(TokenKind::Hint, start, i + 2);
        } else {
            self.pos = i + 2;
        }
        Ok(())
    }

    /// True after a keyword that optimizer hints can follow.
    fn after_verb(&self) -> bool {
        let last = self.out.tokens.last();
        last.filter(|t| t.kind == TokenKind::Word).is_some_and(|t| {
            let verbs = ["SELECT", "INSERT", "REPLACE", "UPDATE", "DELETE"];
            verbs.iter().any(|v| self.is_word(*t, v))
        })
    }

    fn is_word(&self, token: Token, word: &str) -> bool {
        self.text[token.range()].eq_ignore_ascii_case(word.as_bytes())
    }

    /// True if the SHARD BY clause of a CREATE TABLE starts at `at`. Servers skip the enclosing comment, so
    /// nothing else may be tokenized inside one.
    fn has_clause(&self, at: usize) -> bool {
        let tokens = &self.out.tokens[self.first..];
        let mut head = tokens.iter().take(5);
        let creates = head.next().is_some_and(|t| self.is_word(*t, "CREATE"));
        let before = ["OR", "REPLACE", "TEMPORARY"];
        let kind = head.find(|t| !before.iter().any(|w| self.is_word(**t, w)));
        let is_table = kind.is_some_and(|t| self.is_word(*t, "TABLE"));
        let clause = self.text[at..].trim_ascii_start();
        let shards = clause
            .get(..6)
            .is_some_and(|w| w.eq_ignore_ascii_case(b"SHARD "));
        creates && is_table && shards
    }

    /// Skips a version comment that is not executed. It may contain one level of plain comments.
    fn skip_nested(&mut self, start: usize) -> Result<(), LexError> {
        let mut i = start + 2;
        let mut inside = false;
        loop {
            match (self.text.get(i), self.at(i + 1)) {
                (None, _) => return Err(LexError::Comment(start)),
                (Some(b'*'), b'/') if inside => inside = false,
                (Some(b'*'), b'/') => break,
                (Some(b'/'), b'*') if !inside => inside = true,
                _ => {
                    i += 1;
                    continue;
                }
            }
            i += 2;
        }
        self.pos = i + 2;
        Ok(())
    }

    fn variable(&mut self) -> Result<(), LexError> {
        let start = self.pos;
        let system = self.at(start + 1) == b'@';
        self.pos += if system { 2 } else { 1 };
        let kind = if system {
            TokenKind::SysVar
        } else {
            TokenKind::UserVar
        };
        let b = self.at(self.pos);
        if matches!(b, b'`' | b'\'' | b'"') {
            // String-quoted variable names use string escapes; identifier-quoted names do not.
            let inner = match b {
                b'`' => TokenKind::QuotedName,
                b'"' if self.mode.ansi_quotes => TokenKind::QuotedName,
                _ => TokenKind::Str,
            };
            let at = self.pos;
            self.quoted(b, inner, at)?;
            let end = self.pos;
            self.out.tokens.pop();
            self.push(kind, start, end);
            return Ok(());
        }
        let end = self.end_of(self.pos, |b| self.is_in_name(b) || b == b'.');
        if end == self.pos {
            self.push(TokenKind::Op(Op::At), start, self.pos);
        } else {
            self.push(kind, start, end);
        }
        Ok(())
    }

    fn operator(&mut self, first: u8) {
        let next = self.at(self.pos + 1);
        let third = self.at(self.pos + 2);
        let (op, len) = match (first, next, third) {
            (b'<', b'=', b'>') => (Op::NullSafeEq, 3),
            (b'-', b'>', b'>') => (Op::LongArrow, 3),
            (b'<', b'=', _) => (Op::Le, 2),
            (b'>', b'=', _) => (Op::Ge, 2),
            (b'<', b'>', _) | (b'!', b'=', _) => (Op::Ne, 2),
            (b'<', b'<', _) => (Op::Shl, 2),
            (b'>', b'>', _) => (Op::Shr, 2),
            (b'|', b'|', _) => (Op::OrOr, 2),
            (b'&', b'&', _) => (Op::AndAnd, 2),
            (b':', b'=', _) => (Op::Assign, 2),
            (b'-', b'>', _) => (Op::Arrow, 2),
            _ => (single(first), 1),
        };
        self.push(TokenKind::Op(op), self.pos, self.pos + len);
        if op == Op::Semicolon {
            self.first = self.out.tokens.len();
        }
    }
}

fn single(b: u8) -> Op {
    use Op::*;
    let all = [
        LParen, RParen, Comma, Semicolon, Dot, Plus, Minus, Star, Slash, Percent, Eq, Lt, Gt, Not,
        Tilde, Caret, BitAnd, BitOr, Colon, LBrace, RBrace,
    ];
    all.into_iter().find(|op| *op as u8 == b).unwrap_or(Other)
}

#[cfg(test)]
mod tests;
