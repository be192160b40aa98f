//! SHOW CREATE TABLE of one kind of server in the words of the other. Little is changed, and what comments
//! for certain versions hold is written out: what the other server does not know, it refuses.

use super::Collations;
use crate::foreign_key::without;
use crate::shadow::Definition;
use crate::weights::charset_of;
use catalog::definition::{Column, TableDefinition};
use sql::lexer::{Op, TokenKind};
use sql::literal::unescape;
use sql::splice::Splices;
use sql::{Flavor, LexMode, Lexed};
use std::ops::Range;

/// A column, a key or a check.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DraftItem {
    /// As it stands in CREATE TABLE.
    pub text: String,
    /// The same without AUTO_INCREMENT, which needs a key beside it.
    alone: String,
    need: Need,
}

/// Items may use those of an earlier kind.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Need {
    Column,
    GeneratedColumn,
    KeyOrCheck,
}

impl DraftItem {
    /// False for a key or a check.
    pub fn is_column(&self) -> bool {
        self.need != Need::KeyOrCheck
    }
}

/// A table for the other kind of server, without its foreign keys.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Draft {
    items: Vec<DraftItem>,
    /// What stands behind them.
    options: String,
}

impl Draft {
    /// Of a table whose new columns get the collation `default`, between servers of these flavors; `None` if
    /// the text cannot be read.
    pub fn of(
        create: &str,
        (table, default): (&TableDefinition, &str),
        [from, to]: [Flavor; 2],
        chosen: &Collations,
    ) -> Option<Draft> {
        let text = &match to.mariadb {
            true => without_introducers(&without(create)?, from)?,
            false => without(create)?,
        };
        let lexed = Lexed::new(text.as_bytes(), LexMode::default(), from).ok()?;
        let tokens = &lexed.tokens;
        let words = Words(Definition { text, tokens });
        let (ranges, behind) = words.0.items()?;
        let mut items = Vec::new();
        for range in ranges {
            let name = words
                .0
                .name(range.start)
                .filter(|_| words.0.is_column(&range));
            // One that the catalog does not know yet is found when the definitions are compared.
            let Some(column) = name.and_then(|n| table.column(&n)) else {
                items.push(words.key_or_check(range, to));
                continue;
            };
            items.push(words.column(range, (column, chosen.of(&column.collation)), to));
        }
        let rest = words.options(behind..tokens.len());
        let options = format!("DEFAULT {} {rest}", collated(chosen.of(default)));
        Some(Draft { items, options })
    }

    /// What follows `CREATE TABLE name`.
    pub fn create(&self) -> String {
        let items: Vec<_> = self.items.iter().map(|i| i.text.as_str()).collect();
        format!("({}) {}", items.join(", "), self.options)
    }

    /// The same of a table with these items alone, and a column of its own in case it has no visible one.
    pub fn alone<'d>(items: impl Iterator<Item = &'d DraftItem>) -> String {
        let items: Vec<_> = items.map(|i| i.alone.as_str()).collect();
        format!(
            "(shardwright_trial BIT, {}) ENGINE=InnoDB",
            items.join(", ")
        )
    }

    /// Each behind those that it may use.
    pub fn in_order_of_need(&self) -> Vec<&DraftItem> {
        let mut items: Vec<_> = self.items.iter().collect();
        items.sort_by_key(|i| i.need);
        items
    }
}

/// MySQL shows each text of an expression with its character set in front. MariaDB would store `_utf8mb4'é'`
/// as `'xC3xA9'`, and say nothing.
fn without_introducers(create: &str, flavor: Flavor) -> Option<String> {
    let lexed = Lexed::new(create.as_bytes(), LexMode::default(), flavor).ok()?;
    let mut splices = Splices::default();
    for pair in lexed.tokens.windows(2) {
        let (word, literal) = (create.get(pair[0].range())?, create.get(pair[1].range())?);
        let Some(charset) = word.strip_prefix('_') else {
            continue;
        };
        let digits = match pair[1].kind {
            TokenKind::Str if charset.starts_with("utf8") => {
                splices.replace(pair[0].range(), "");
                continue;
            }
            TokenKind::Str if !literal.is_ascii() => {
                let bytes = unescape(literal.as_bytes(), LexMode::default())?;
                let digits: String = bytes.iter().map(|b| format!("{b:02X}")).collect();
                format!("x'{digits}'")
            }
            TokenKind::Hex => literal.to_string(),
            _ => continue,
        };
        let both = pair[0].range().start..pair[1].range().end;
        splices.replace(both, format!("CONVERT({digits} USING {charset})"));
    }
    String::from_utf8(splices.apply(create.as_bytes())).ok()
}

/// The two kinds differ in the collation that a character set has by itself.
fn collated(collation: &str) -> String {
    let charset = charset_of(collation).unwrap_or_default();
    format!("CHARACTER SET {charset} COLLATE {collation}")
}

struct Words<'a>(Definition<'a>);

impl Words<'_> {
    fn is(&self, at: usize, kind: TokenKind) -> bool {
        self.0.tokens.get(at).is_some_and(|t| t.kind == kind)
    }

    /// Behind a token, with the parentheses that it opens or that follow it without a space.
    fn end_of(&self, at: usize) -> usize {
        let (tokens, opens) = (self.0.tokens, TokenKind::Op(Op::LParen));
        let is_call = self.is(at + 1, opens) && tokens[at].end == tokens[at + 1].start;
        let mut depth = 0;
        for (i, token) in tokens.iter().enumerate().skip(at + usize::from(is_call)) {
            depth += i32::from(token.kind == opens);
            depth -= i32::from(token.kind == TokenKind::Op(Op::RParen));
            if depth <= 0 {
                return i + 1;
            }
        }
        tokens.len()
    }

    /// Pieces of text without these ranges, which are in order.
    fn without(&self, range: Range<usize>, cuts: &[(Range<usize>, String)]) -> String {
        let (mut out, mut from) = (Vec::new(), range.start);
        for (cut, instead) in cuts {
            out.extend([self.0.slice(from..cut.start), instead.clone()]);
            from = cut.end;
        }
        out.push(self.0.slice(from..range.end));
        out.retain(|piece| !piece.is_empty());
        out.join(" ")
    }

    fn column(
        &self,
        range: Range<usize>,
        (c, collation): (&Column, &str),
        to: Flavor,
    ) -> DraftItem {
        let mut at = self.end_of(range.start + 1);
        let (mut cuts, mut counter) = (Vec::new(), None);
        if !collation.is_empty() {
            cuts.push((at..at, collated(collation)));
        }
        while at < range.end {
            let (is, mut end) = (|word| self.0.is_word(at, word), self.end_of(at));
            if is("CHARACTER") || is("COLLATE") {
                end = at + if is("COLLATE") { 2 } else { 3 };
                cuts.push((at..end, String::new()));
            } else if is("AUTO_INCREMENT") {
                counter = Some(at..end);
            } else if is("DEFAULT") && !to.mariadb && self.is_expression(at + 1, c) {
                end = self.end_of(at + 1);
                cuts.push((at + 1..end, format!("({})", self.0.slice(at + 1..end))));
            }
            at = end;
        }
        let text = self.without(range.clone(), &cuts);
        cuts.extend(counter.map(|word| (word, String::new())));
        cuts.sort_by_key(|(cut, _)| (cut.start, cut.end));
        DraftItem {
            text,
            alone: self.without(range, &cuts),
            need: match c.generated {
                Some(_) => Need::GeneratedColumn,
                None => Need::Column,
            },
        }
    }

    /// True for a default that MySQL takes in parentheses only.
    fn is_expression(&self, at: usize, c: &Column) -> bool {
        let is_long = c.base_type().ends_with("text") || c.base_type().ends_with("blob");
        let is_moment = matches!(c.base_type(), "datetime" | "timestamp");
        let is_call = self.is(at, TokenKind::Word) && self.end_of(at) > at + 1;
        is_call && !(is_moment && self.0.is_word(at, "CURRENT_TIMESTAMP"))
            || is_long && (self.is(at, TokenKind::Str) || self.is(at, TokenKind::Hex))
            || self.is(at, TokenKind::QuotedName)
    }

    fn key_or_check(&self, mut range: Range<usize>, to: Flavor) -> DraftItem {
        let is_check =
            self.0.is_word(range.start, "CONSTRAINT") && self.0.is_word(range.start + 2, "CHECK");
        if is_check && !to.mariadb {
            // MySQL wants each name once in a database, MariaDB once in a table: it gives its own.
            range.start += 2;
        }
        let text = self.0.slice(range);
        DraftItem {
            alone: text.clone(),
            text,
            need: Need::KeyOrCheck,
        }
    }

    /// Without character set and collation, and without the word that a table is not encrypted.
    fn options(&self, range: Range<usize>) -> String {
        let mut cuts = Vec::new();
        for at in range
            .clone()
            .filter(|at| self.0.slice(at + 1..at + 2) == "=")
        {
            let is = |word| self.0.is_word(at, word);
            let is_plain = is("ENCRYPTION") && self.0.slice(at + 2..at + 3) == "'N'";
            if is("CHARSET") || is("COLLATE") || is_plain {
                let start = at - usize::from(self.0.is_word(at - 1, "DEFAULT"));
                cuts.push((start..at + 3, String::new()));
            }
        }
        self.without(range, &cuts)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn draft(create: &str, columns: &[(&str, &str, &str)], versions: [&str; 2]) -> Draft {
        let column = |(name, data_type, collation): &(&str, &str, &str)| Column {
            name: name.to_string(),
            data_type: data_type.to_string(),
            collation: collation.to_string(),
            ..Column::default()
        };
        let table = TableDefinition {
            columns: columns.iter().map(column).collect(),
            ..TableDefinition::default()
        };
        let mut chosen = Collations::default();
        chosen.insert("utf8mb4_0900_ai_ci", "utf8mb4_bin");
        let flavors = versions.map(Flavor::from_version);
        Draft::of(create, (&table, "utf8mb4_0900_ai_ci"), flavors, &chosen).unwrap()
    }

    #[test]
    fn what_mariadb_would_skip_as_a_comment_is_written_out() {
        let create = "CREATE TABLE `t` (`a` int NOT NULL AUTO_INCREMENT /*!80023 INVISIBLE */, \
            `e` enum('a?') COLLATE utf8mb4_0900_ai_ci COMMENT 'COLLATE x', PRIMARY KEY (`a`)) \
            ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_0900_ai_ci /*!80016 ENCRYPTION='Y' */";
        let columns = [("a", "int", ""), ("e", "enum('a?')", "utf8mb4_0900_ai_ci")];
        let made = draft(create, &columns, ["8.4.0", "10.11.6-MariaDB"]);
        assert_eq!(
            made.create(),
            "(`a` int NOT NULL AUTO_INCREMENT INVISIBLE, \
             `e` enum('a?') CHARACTER SET utf8mb4 COLLATE utf8mb4_bin COMMENT 'COLLATE x', \
             PRIMARY KEY (`a`)) \
             DEFAULT CHARACTER SET utf8mb4 COLLATE utf8mb4_bin ENGINE=InnoDB ENCRYPTION='Y'"
        );
        assert_eq!(made.items[0].alone, "`a` int NOT NULL INVISIBLE");
    }

    #[test]
    fn mariadb_gets_texts_without_a_character_set_in_front() {
        let check = "CHECK (`_a` IN (_utf8mb4'é', _latin1'a', _latin1'é', _latin1 x'E9'))";
        let made = without_introducers(check, Flavor::from_version("8.4.0")).unwrap();
        let wanted = "CHECK (`_a` IN ('é', _latin1'a', CONVERT(x'C3A9' USING latin1), \
            CONVERT(x'E9' USING latin1)))";
        assert_eq!(made, wanted);
    }

    #[test]
    fn mysql_gets_expressions_in_parentheses() {
        let create = "CREATE TABLE `t` (`a` blob DEFAULT 'x', `b` binary(36) DEFAULT uuid(), \
            `c` datetime DEFAULT current_timestamp(), CONSTRAINT `CONSTRAINT_1` CHECK (`a` > 0)) \
            ENGINE=InnoDB";
        let columns = [
            ("a", "blob", ""),
            ("b", "binary(36)", ""),
            ("c", "datetime", ""),
        ];
        let made = draft(create, &columns, ["10.11.6-MariaDB", "8.4.0"]).create();
        let items = "(`a` blob DEFAULT ('x'), `b` binary(36) DEFAULT (uuid()), \
            `c` datetime DEFAULT current_timestamp(), CHECK (`a` > 0))";
        assert!(made.starts_with(items), "{made}");
    }
}
