//! The text of a DDL statement, with its tokens.

use crate::failure::DdlResult;
use router::Refusal;
use router::parse::tokens::{has_word, is_word};
use sql::cursor::Cursor;
use sql::ddl::{AlterAction, Ddl};
use sql::{Flavor, LexMode, Lexed, Op, Token, TokenKind};

/// A statement in UTF-8.
#[derive(Clone, Copy)]
pub struct DdlText<'a> {
    /// The text.
    pub text: &'a [u8],
    /// Its tokens.
    pub tokens: &'a [Token],
    /// The mode in which it was tokenized.
    pub mode: LexMode,
}

impl<'a> DdlText<'a> {
    pub(crate) fn cursor(self) -> Cursor<'a> {
        Cursor::new(self.text, self.tokens, self.mode)
    }

    pub(crate) fn has_word(self, word: &str) -> bool {
        has_word(self.text, self.tokens, word.as_bytes())
    }

    pub(crate) fn has_any_word(self, words: &[&str]) -> bool {
        words.iter().any(|word| self.has_word(word))
    }

    /// Returns true if the statement has the table option AUTO_INCREMENT, as opposed to the column attribute.
    pub(crate) fn sets_next_id(self) -> bool {
        self.tokens.windows(2).any(|pair| {
            is_word(self.text, pair[0], b"AUTO_INCREMENT")
                && matches!(pair[1].kind, TokenKind::Op(Op::Eq) | TokenKind::Int)
        })
    }

    /// Returns true for exactly `ALTER TABLE name DISABLE KEYS` or `ENABLE KEYS`.
    pub fn toggles_keys(self) -> bool {
        let mut cursor = self.cursor();
        cursor.eat_all(&["ALTER", "TABLE"])
            && cursor.object_name().is_some()
            && cursor.eat_any(&["DISABLE", "ENABLE"])
            && cursor.eat("KEYS")
            && cursor
                .rest()
                .iter()
                .all(|token| token.kind == TokenKind::Op(Op::Semicolon))
    }

    pub(crate) fn sql(self) -> String {
        String::from_utf8_lossy(self.text).into_owned()
    }
}

/// A statement that was rewritten, or read from a stored plan.
pub(crate) struct ParsedDdl {
    sql: String,
    lexed: Lexed,
    mode: LexMode,
    pub ddl: Ddl,
}

impl ParsedDdl {
    pub(crate) fn new(sql: &str, mode: LexMode, flavor: Flavor) -> DdlResult<Self> {
        let lexed = Lexed::new(sql.as_bytes(), mode, flavor).map_err(Refusal::syntax)?;
        let parsed = sql::ddl::parse(Cursor::new(sql.as_bytes(), &lexed.tokens, mode));
        let ddl = parsed.ok_or_else(|| Refusal::syntax("expected a DDL statement"))?;
        Ok(Self {
            sql: sql.to_string(),
            ddl: ddl.map_err(Refusal::syntax)?,
            lexed,
            mode,
        })
    }

    pub(crate) fn text(&self) -> DdlText<'_> {
        DdlText {
            text: self.sql.as_bytes(),
            tokens: &self.lexed.tokens,
            mode: self.mode,
        }
    }
}

/// Returns what ALTER TABLE, CREATE INDEX or DROP INDEX does to columns and keys.
pub(crate) fn actions_of(ddl: &Ddl) -> Vec<AlterAction> {
    match ddl {
        Ddl::AlterTable { actions, .. } => actions.clone(),
        Ddl::CreateIndex {
            unique: true,
            columns,
            ..
        } => vec![AlterAction::UniqueKey(columns.clone())],
        _ => Vec::new(),
    }
}
