//! The parser of SHOW CREATE TABLE output. Every part keeps its position, so that derived statements can
//! reuse the server's own text. A client's CREATE TABLE has many more forms; see [`crate::ddl`].

use crate::cursor::{Cursor, is_any_word_at, is_op_at};
use crate::ident::spelling_of;
use crate::lexer::{Lexed, Op, Token};
use crate::mode::{Flavor, LexMode};
use crate::outline::TokenRange;
use crate::splice::excerpt;
use std::ops::Range;

/// A table definition as a server prints it.
#[derive(Debug)]
pub struct ShownTable<'a> {
    /// The parsed text.
    pub text: &'a str,
    /// Its tokens, including those in the version comments that the server would run.
    pub tokens: Vec<Token>,
    /// The columns, indexes and constraints, in order.
    pub items: Vec<TableItem>,
    /// The tokens of the items, with the parentheses around them.
    pub item_list: Range<usize>,
    /// The table options, in order.
    pub options: Vec<ShownOption<'a>>,
    /// The tokens of the PARTITION BY clause.
    pub partitioning: Option<Range<usize>>,
}

/// What a [`TableItem`] defines.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TableItemKind {
    /// A column.
    Column,
    /// The primary key.
    PrimaryKey,
    /// Another unique key.
    UniqueKey,
    /// An ordinary index.
    Key,
    /// A FULLTEXT, SPATIAL or VECTOR index.
    SpecialKey,
    /// A foreign key.
    ForeignKey,
    /// A CHECK constraint that is not part of a column.
    Check,
    /// An application-time or system-time period.
    Period,
}

/// A column, index or constraint.
#[derive(Debug)]
pub struct TableItem {
    /// What it defines.
    pub kind: TableItemKind,
    /// The name: `PRIMARY` for the primary key, and empty if there is none.
    pub name: String,
    /// All its tokens.
    pub tokens: Range<usize>,
    /// The tokens after the name and the keywords of the kind. Those of a column start with its type.
    pub details: Range<usize>,
    /// Its bytes, including whole version comments.
    pub bytes: Range<usize>,
    /// What it indexes, if it [is a plain key](Self::is_plain_key).
    pub parts: Vec<ShownKeyPart>,
}

/// An indexed column or expression.
#[derive(Debug)]
pub struct ShownKeyPart {
    /// `None` for an expression.
    pub column: Option<String>,
    /// The length of an indexed prefix.
    pub prefix: Option<u32>,
    /// DESC.
    pub is_descending: bool,
}

/// `[DEFAULT] name=value`, or one word of an option that has another form.
#[derive(Debug)]
pub struct ShownOption<'a> {
    /// The name in upper case.
    pub name: String,
    /// The value with its quotes; empty if there is none.
    pub value: &'a str,
    /// All its tokens.
    pub tokens: Range<usize>,
}

impl TableItem {
    fn parse(cursor: &mut Cursor<'_>) -> Option<Self> {
        let first = cursor.index;
        let from = cursor.end_of_last();
        let constraint = cursor.eat("CONSTRAINT").then(|| cursor.spelling());
        let kind = item_kind(cursor);
        let name = match kind {
            TableItemKind::PrimaryKey => Some("PRIMARY".to_string()),
            _ => constraint.unwrap_or_else(|| cursor.spelling()),
        };
        let mut details = *cursor;
        cursor.skip_item()?;
        let to = cursor.position();
        let padded = cursor.text.get(from..to)?;
        let start = to - padded.trim_ascii_start().len();
        let mut item = Self {
            kind,
            name: name.unwrap_or_default(),
            tokens: first..cursor.index,
            details: details.index..cursor.index,
            bytes: start..start + padded.trim_ascii().len(),
            parts: Vec::new(),
        };
        if item.is_plain_key() {
            details.skip_until(|next| next.is_op(Op::LParen))?;
            details.expect_op(Op::LParen)?;
            item.parts = details.list(key_part)?;
        }
        Some(item)
    }

    /// True for a column.
    pub fn is_column(&self) -> bool {
        self.kind == TableItemKind::Column
    }

    /// True for the primary key.
    pub fn is_primary_key(&self) -> bool {
        self.kind == TableItemKind::PrimaryKey
    }

    /// True for a primary or unique key.
    pub fn is_unique_key(&self) -> bool {
        self.is_primary_key() || self.kind == TableItemKind::UniqueKey
    }

    /// True for a primary key, a unique key or an ordinary index.
    pub fn is_plain_key(&self) -> bool {
        self.is_unique_key() || self.kind == TableItemKind::Key
    }

    /// True for `CONSTRAINT name CHECK ...`.
    pub fn is_named_check(&self) -> bool {
        self.kind == TableItemKind::Check && !self.name.is_empty()
    }

    /// Returns the column with which a plain key starts.
    pub fn first_column(&self) -> Option<&str> {
        self.parts.first()?.column.as_deref()
    }
}

fn item_kind(cursor: &mut Cursor<'_>) -> TableItemKind {
    const KEYWORDS: [(&[&str], TableItemKind); 9] = [
        (&["PRIMARY", "KEY"], TableItemKind::PrimaryKey),
        (&["UNIQUE", "KEY"], TableItemKind::UniqueKey),
        (&["KEY"], TableItemKind::Key),
        (&["FULLTEXT", "KEY"], TableItemKind::SpecialKey),
        (&["SPATIAL", "KEY"], TableItemKind::SpecialKey),
        (&["VECTOR", "KEY"], TableItemKind::SpecialKey),
        (&["FOREIGN", "KEY"], TableItemKind::ForeignKey),
        (&["CHECK"], TableItemKind::Check),
        (&["PERIOD", "FOR"], TableItemKind::Period),
    ];
    let found = KEYWORDS
        .into_iter()
        .find(|(words, _)| cursor.eat_all(words));
    found.map_or(TableItemKind::Column, |(_, kind)| kind)
}

fn key_part(cursor: &mut Cursor<'_>) -> Option<ShownKeyPart> {
    let column = cursor.spelling();
    let mut prefix = None;
    if column.is_some() && cursor.is_op(Op::LParen) {
        let digits = cursor.bytes(cursor.peek_at(1)?);
        prefix = Some(std::str::from_utf8(digits).ok()?.parse().ok()?);
    }
    cursor.skip_item()?;
    Some(ShownKeyPart {
        column,
        prefix,
        is_descending: cursor.at(cursor.index - 1).is_word("DESC"),
    })
}

fn table_option<'a>(text: &'a str, cursor: &mut Cursor<'_>) -> Option<ShownOption<'a>> {
    let first = cursor.index;
    cursor.eat("DEFAULT");
    let name = text.get(cursor.next()?.range())?;
    let mut value = "";
    if cursor.eat_op(Op::Eq) {
        value = text.get(cursor.next()?.range())?;
    }
    Some(ShownOption {
        name: name.to_ascii_uppercase(),
        value,
        tokens: first..cursor.index,
    })
}

impl<'a> ShownTable<'a> {
    /// Parses the whole output, or the part after the table's name. Names may be quoted in any style.
    pub fn parse(text: &'a str, flavor: Flavor) -> Option<Self> {
        // In every sql_mode, servers print strings in single quotes and with backslash escapes.
        let mode = LexMode {
            ansi_quotes: true,
            ..LexMode::default()
        };
        let tokens = Lexed::new(text.as_bytes(), mode, flavor).ok()?.tokens;
        let mut cursor = Cursor::new(text.as_bytes(), &tokens, mode);
        cursor.skip_until(|next| next.is_op(Op::LParen))?;
        let open = cursor.index;
        cursor.expect_op(Op::LParen)?;
        let items = cursor.list(TableItem::parse)?;
        cursor.expect_op(Op::RParen)?;
        let item_list = open..cursor.index;
        let mut options = Vec::new();
        while !cursor.at_end() && !cursor.is_word("PARTITION") {
            options.push(table_option(text, &mut cursor)?);
        }
        let partitioning = (!cursor.at_end()).then_some(cursor.index..tokens.len());
        Some(Self {
            text,
            tokens,
            items,
            item_list,
            options,
            partitioning,
        })
    }

    /// Returns the items of one kind.
    pub fn items_of(&self, kind: TableItemKind) -> impl Iterator<Item = &TableItem> {
        self.items.iter().filter(move |item| item.kind == kind)
    }

    /// Returns the columns.
    pub fn columns(&self) -> impl Iterator<Item = &TableItem> {
        self.items_of(TableItemKind::Column)
    }

    /// Returns the primary key, the unique keys and the ordinary indexes.
    pub fn plain_keys(&self) -> impl Iterator<Item = &TableItem> {
        self.items.iter().filter(|item| item.is_plain_key())
    }

    /// Returns the value of the table option with this upper-case name.
    pub fn option(&self, name: &str) -> Option<&'a str> {
        let found = self.options.iter().find(|option| option.name == name);
        found.map(|option| option.value)
    }

    /// True for WITH SYSTEM VERSIONING.
    pub fn is_versioned(&self) -> bool {
        self.option("VERSIONING").is_some()
    }

    /// True if the table has a period.
    pub fn has_period(&self) -> bool {
        self.items_of(TableItemKind::Period).next().is_some()
    }

    /// Returns the text without the AUTO_INCREMENT counter, which changes with the data.
    pub fn without_counter(&self) -> String {
        let mut options = self.options.iter();
        let Some(counter) = options.find(|option| option.name == "AUTO_INCREMENT") else {
            return self.text.to_string();
        };
        let bytes = self.bytes(counter.tokens.clone());
        [self.text[..bytes.start].trim_end(), &self.text[bytes.end..]].concat()
    }

    /// Returns the position of the first keyword `word` in an item's details.
    pub fn find_word(&self, item: &TableItem, word: &str) -> Option<usize> {
        item.details.clone().find(|at| self.is_word(*at, word))
    }

    /// True if an item's details contain the keyword `word`.
    pub fn has_word(&self, item: &TableItem, word: &str) -> bool {
        self.find_word(item, word).is_some()
    }

    /// True if the token at `at` is the keyword `word`.
    pub fn is_word(&self, at: usize, word: &str) -> bool {
        self.is_any_word(at, &[word])
    }

    /// True if the token at `at` is one of these keywords.
    pub fn is_any_word(&self, at: usize, words: &[&str]) -> bool {
        is_any_word_at(self.text.as_bytes(), &self.tokens, at, words)
    }

    /// True if the token at `at` is `op`.
    pub fn is_op(&self, at: usize, op: Op) -> bool {
        is_op_at(&self.tokens, at, op)
    }

    /// Returns the position after the token at `at`, or after the parentheses that it opens.
    pub fn group_end(&self, at: usize) -> usize {
        let mut cursor = Cursor::new(self.text.as_bytes(), &self.tokens, LexMode::default()).at(at);
        cursor.skip_group();
        cursor.index
    }

    /// Returns the identifiers and keywords at these positions, without quotes.
    pub fn names(&self, positions: impl Iterator<Item = usize>) -> Vec<String> {
        let name = |at: usize| spelling_of(self.text.as_bytes(), *self.tokens.get(at)?);
        positions.filter_map(name).collect()
    }

    /// Returns the byte range of a token range.
    pub fn bytes(&self, tokens: Range<usize>) -> Range<usize> {
        token_range(tokens).bytes(&self.tokens)
    }

    /// Returns the text of a token range, without the delimiters of version comments.
    pub fn slice(&self, tokens: Range<usize>) -> String {
        let text = excerpt(self.text.as_bytes(), &self.tokens, token_range(tokens));
        String::from_utf8_lossy(&text).into_owned()
    }

    /// Like [`Self::slice`], with each of the sorted `cuts` replaced by its string.
    pub fn splice(&self, tokens: Range<usize>, cuts: &[(Range<usize>, String)]) -> String {
        let mut pieces = Vec::new();
        let mut from = tokens.start;
        for (cut, replacement) in cuts {
            pieces.extend([self.slice(from..cut.start), replacement.clone()]);
            from = cut.end;
        }
        pieces.push(self.slice(from..tokens.end));
        pieces.retain(|piece| !piece.is_empty());
        pieces.join(" ")
    }
}

fn token_range(tokens: Range<usize>) -> TokenRange {
    TokenRange::new(tokens.start as u32, tokens.end.max(tokens.start) as u32)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_are_found_in_every_quoting_style() {
        let create = "CREATE TABLE `t` (\n  `period` text COMMENT ',)' /*!80023 INVISIBLE */,\n  \
            UNIQUE KEY `u` (`period`(9) DESC,((1 + 1))),\n  CONSTRAINT `c` CHECK (1)\n) \
            ENGINE=InnoDB DEFAULT CHARSET=latin1\n/*!50100 PARTITION BY KEY () */";
        for quote in ["`", "\"", ""] {
            let text = create.replace('`', quote);
            let shown = ShownTable::parse(&text, Flavor::from_version("8.4.0")).unwrap();
            let names = Vec::from_iter(shown.items.iter().map(|item| item.name.as_str()));
            assert_eq!(names, ["period", "u", "c"]);
            assert!(text[shown.items[0].bytes.clone()].ends_with("INVISIBLE */"));
            let parts = &shown.items[1].parts;
            assert_eq!(parts[0].prefix, Some(9));
            assert!(parts[0].is_descending && parts[1].column.is_none());
            assert!(shown.items[2].is_named_check() && !shown.has_period());
            assert_eq!(shown.option("CHARSET"), Some("latin1"));
            assert!(shown.partitioning.is_some());
        }
    }
}
