//! Predicates on tokens: keywords, parentheses, and the positions where a table name may stand.

use sql::budget;
use sql::ident::name_of;
use sql::lexer::{Op, Token, TokenKind};
use sql::parse::is_modifier;
use std::cell::OnceCell;

/// Keywords that start a table list; `OTHER_LISTS` start any other list. ON belongs here: a join condition
/// has no top-level comma, so the table list continues after it.
const LISTS_OF_TABLES: [&[u8]; 10] = [
    b"FROM",
    b"JOIN",
    b"STRAIGHT_JOIN",
    b"ON",
    b"USING",
    b"UPDATE",
    b"TABLE",
    b"TABLES",
    b"DELETE",
    b"VIEW",
];
const OTHER_LISTS: [&[u8]; 16] = [
    b"SELECT",
    b"BY",
    b"SET",
    b"VALUES",
    b"VALUE",
    b"WHERE",
    b"HAVING",
    b"RETURNING",
    b"INTO",
    b"LIMIT",
    b"WINDOW",
    b"CALL",
    b"DO",
    b"WITH",
    b"IN",
    b"OVER",
];

/// True if the token is the keyword `upper`, ignoring case.
pub fn is_word(text: &[u8], t: Token, upper: &[u8]) -> bool {
    budget::spend(1);
    t.kind == TokenKind::Word && text[t.range()].eq_ignore_ascii_case(upper)
}

/// True if the token is one of the upper-case `words`.
pub(crate) fn is_any_word(text: &[u8], token: Token, words: &[impl AsRef<[u8]>]) -> bool {
    words.iter().any(|w| is_word(text, token, w.as_ref()))
}

/// True if there is a token at `at`, and it is one of the upper-case `words`.
pub(crate) fn is_any_word_at(text: &[u8], tokens: &[Token], at: usize, words: &[&str]) -> bool {
    tokens.get(at).is_some_and(|t| is_any_word(text, *t, words))
}

/// True if any token is the word `upper`.
pub(crate) fn has_word(text: &[u8], tokens: &[Token], upper: &[u8]) -> bool {
    tokens.iter().any(|t| is_word(text, *t, upper))
}

/// False if the clause that contains the name at `at` rules out that it is a table.
pub(crate) fn may_be_table(positions: &TablePositions<'_>, at: usize) -> bool {
    let TablePositions { text, tokens, .. } = *positions;
    let is_dot = |i: usize| tokens[i].kind == TokenKind::Op(Op::Dot);
    let is = |i: usize, words: &[&[u8]]| is_any_word(text, tokens[i], words);
    if at > 1 && is_dot(at - 1) && name_of(text, tokens[at - 2]).is_some() {
        // `FROM .t` is a table reference.
        return positions.contains(at - 1);
    }
    let (mut depth, mut is_inside) = (0usize, false);
    for i in (0..at).rev() {
        match tokens[i].kind {
            TokenKind::Op(Op::RParen) => depth += 1,
            TokenKind::Op(Op::LParen) if depth == 0 => is_inside = true,
            TokenKind::Op(Op::LParen) => depth -= 1,
            // ON DUPLICATE KEY UPDATE and USE INDEX FOR ORDER BY do not start a new clause.
            _ if depth > 0 || i > 0 && (is_dot(i - 1) || is(i - 1, &[b"KEY", b"FOR"])) => {}
            _ if is(i, &[b"FROM", b"UPDATE", b"TABLE", b"TABLES", b"DELETE"]) => return true,
            _ if is(i, &[b"INSERT", b"REPLACE", b"INTO"]) => return !is_inside,
            _ if is(
                i,
                &[
                    b"SELECT", b"WHERE", b"SET", b"VALUES", b"HAVING", b"GROUP", b"ORDER",
                ],
            ) =>
            {
                return false;
            }
            _ => {}
        }
    }
    true
}

/// The positions in a statement at which only a table can appear.
pub(crate) struct TablePositions<'a> {
    text: &'a [u8],
    tokens: &'a [Token],
    /// The context after each token, computed in one pass on first use.
    contexts: OnceCell<Vec<ListContext>>,
}

/// The state of the innermost parentheses at some token.
#[derive(Clone, Copy, Default)]
struct ListContext {
    /// A comma here separates tables.
    is_table_list: bool,
    /// A FROM here belongs to a function call, as in `EXTRACT(YEAR FROM x)`.
    is_argument: bool,
}

impl<'a> TablePositions<'a> {
    pub(crate) fn new(text: &'a [u8], tokens: &'a [Token]) -> Self {
        Self {
            text,
            tokens,
            contexts: OnceCell::new(),
        }
    }

    /// True if only a table can appear at `at`, so that the first part of a qualified name there is a
    /// database. After a comma, this holds if the list is a table list.
    pub(crate) fn contains(&self, at: usize) -> bool {
        let Some(before) = at.checked_sub(1).and_then(|b| self.tokens.get(b)) else {
            return false;
        };
        let contexts = self
            .contexts
            .get_or_init(|| list_contexts(self.text, self.tokens));
        let context = contexts[at - 1];
        match before.kind {
            TokenKind::Op(Op::Comma | Op::LParen) => context.is_table_list,
            _ => follows_table_keyword(self.text, self.tokens, at, context),
        }
    }
}

/// True if the name at `at`, which precedes a parenthesis, is a table followed by its column list. After any
/// other keyword (`FROM`, `LIKE`, `UPDATE`) such a name is a function call.
pub fn has_column_list(text: &[u8], tokens: &[Token], at: usize) -> bool {
    let is = |i: usize, words: &[&str]| is_any_word_at(text, tokens, i, words);
    let Some(mut before) = at.checked_sub(1) else {
        return false;
    };
    if is(before, &["INTO", "TABLE", "REFERENCES"]) {
        return true;
    }
    // INSERT IGNORE t (a).
    let modifiers = ["LOW_PRIORITY", "HIGH_PRIORITY", "DELAYED", "IGNORE"];
    while before > 0 && is(before, &modifiers) {
        before -= 1;
    }
    is(before, &["INSERT", "REPLACE"])
}

/// Returns the context after each token.
fn list_contexts(text: &[u8], tokens: &[Token]) -> Vec<ListContext> {
    let is = |at: usize, words: &[&[u8]]| {
        let word = tokens.get(at).filter(|t| t.kind == TokenKind::Word);
        let word = word.map(|t| &text[t.range()]);
        word.is_some_and(|word| words.iter().any(|w| word.eq_ignore_ascii_case(w)))
    };
    let is_op = |at: usize, op| tokens.get(at).map(|t| t.kind) == Some(TokenKind::Op(op));
    budget::spend(4 * tokens.len());
    let mut contexts = Vec::with_capacity(tokens.len());
    let mut context = ListContext::default();
    let mut outer = Vec::new();
    for (at, token) in tokens.iter().enumerate() {
        let before = at.wrapping_sub(1);
        match token.kind {
            TokenKind::Op(Op::LParen) => {
                outer.push(context);
                // Parentheses can group tables: `FROM (a, b)`, `JOIN ((a JOIN b) ...`.
                if !is_op(before, Op::Comma) && !is_op(before, Op::LParen) {
                    context.is_table_list = is(before, &[b"FROM", b"JOIN", b"STRAIGHT_JOIN"])
                        && !context.is_argument
                        && !is_modifier(text, tokens, before);
                }
                context.is_argument = is(
                    before,
                    &[b"EXTRACT", b"TRIM", b"SUBSTRING", b"SUBSTR", b"MID"],
                );
            }
            TokenKind::Op(Op::RParen) => context = outer.pop().unwrap_or_default(),
            // ON DUPLICATE KEY UPDATE starts assignments; a name after a dot is not a keyword.
            TokenKind::Word if is_op(before, Op::Dot) || is(before, &[b"KEY", b"FOR"]) => {}
            TokenKind::Word if is(at, &LISTS_OF_TABLES) => {
                context.is_table_list |= !is_modifier(text, tokens, at)
            }
            TokenKind::Word if is(at, &OTHER_LISTS) => context.is_table_list = false,
            _ => {}
        }
        contexts.push(context);
    }
    contexts
}

fn follows_table_keyword(text: &[u8], tokens: &[Token], at: usize, context: ListContext) -> bool {
    let word = |i: Option<usize>, list: &[&[u8]]| {
        let t = i.and_then(|i| tokens.get(i));
        t.is_some_and(|t| is_any_word(text, *t, list))
    };
    let before = at.checked_sub(1);
    // A name after a dot, as in `information_schema.TABLES`, is not a keyword.
    if at >= 2
        && tokens
            .get(at - 2)
            .is_some_and(|t| t.kind == TokenKind::Op(Op::Dot))
    {
        return false;
    }
    if word(
        before,
        &[
            b"JOIN",
            b"STRAIGHT_JOIN",
            b"INTO",
            b"TABLE",
            b"TABLES",
            b"REFERENCES",
        ],
    ) {
        return !before.is_some_and(|b| is_modifier(text, tokens, b));
    }
    if word(before, &[b"FROM"]) {
        return !context.is_argument;
    }
    if word(before, &[b"UPDATE"]) {
        return !word(at.checked_sub(2), &[b"KEY", b"FOR"]);
    }
    let modifiers = [
        &b"LOW_PRIORITY"[..],
        b"HIGH_PRIORITY",
        b"DELAYED",
        b"IGNORE",
        b"INSERT",
        b"REPLACE",
    ];
    let changes = word(Some(0), &[b"INSERT", b"REPLACE", b"UPDATE"]);
    changes && word(before, &modifiers) || word(before, &[b"LIKE"]) && word(Some(0), &[b"CREATE"])
}

/// Index of the innermost opening parenthesis that encloses `at`.
pub(crate) fn enclosing(tokens: &[Token], at: usize) -> Option<usize> {
    let mut depth = 0usize;
    for i in (0..at).rev() {
        budget::spend(1);
        match tokens.get(i)?.kind {
            TokenKind::Op(Op::RParen) => depth += 1,
            TokenKind::Op(Op::LParen) if depth == 0 => return Some(i),
            TokenKind::Op(Op::LParen) => depth -= 1,
            _ => {}
        }
    }
    None
}
