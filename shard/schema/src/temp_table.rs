//! Defines the temporary table that replaces a real table in a gather. It has the same name, columns, keys
//! and collations, so that a statement gives the same result and metadata on it.

mod view;

pub use view::{ViewColumns, temp_table_for_view};

use catalog::SameName;
use sql::cursor::Cursor;
use sql::ident::{quote_name, quote_qualified, spelling_of};
use sql::splice::excerpt;
use sql::{Flavor, LexMode, Lexed, Op, Token, TokenKind, TokenRange};
use std::collections::BTreeSet;
use std::ops::Range;

/// Character sets that do not always round-trip through utf8mb4.
pub const LOSSY_CHARSETS: [&str; 9] = [
    "big5", "gbk", "gb2312", "gb18030", "sjis", "cp932", "ujis", "eucjpms", "euckr",
];

/// The definition of a temporary table for a gather.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TempTableDefinition {
    /// The CREATE TEMPORARY TABLE statement.
    pub create: String,
    /// Column names, in order.
    pub columns: Vec<String>,
    /// A variant without keys, if the only key is an integer primary key.
    pub keyless: Option<KeylessVariant>,
}

impl TempTableDefinition {
    /// Adds a DOUBLE column that is loaded last, and that `SELECT *` omits.
    pub fn add_invisible_double(&mut self, database: &str, table: &str, column: &str) {
        let head = format!("{} (", quote_qualified(database, table));
        let longer = format!("{head}{} DOUBLE INVISIBLE, ", quote_name(column));
        self.create = self.create.replacen(&head, &longer, 1);
        self.columns.push(column.to_string());
        self.keyless = None;
    }
}

/// A temporary table that stores rows in insertion order. It loads three times as fast, but can only be
/// scanned.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeylessVariant {
    /// The CREATE TEMPORARY TABLE statement.
    pub create: String,
    /// Indexes of the primary key columns, by which the inserted rows must be sorted.
    pub order: Vec<usize>,
}

/// A validation message that says why no temporary table can be derived from a definition.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct UnsupportedDefinition(String);

impl<S: Into<String>> From<S> for UnsupportedDefinition {
    fn from(why: S) -> Self {
        Self(why.into())
    }
}

/// Builds the temporary table definition from SHOW CREATE TABLE output.
///
/// `keeps` selects the columns that the statement may use, and `shows` those whose keys may matter. The
/// primary key is always retained. The error says why the table cannot be gathered.
pub fn temp_table_for_table(
    create: &str,
    flavor: Flavor,
    (database, table): (&str, &str),
    keeps: impl Fn(&str) -> bool,
    shows: impl Fn(&str) -> bool,
) -> Result<TempTableDefinition, UnsupportedDefinition> {
    let mode = LexMode::default();
    let lexed = Lexed::new(create.as_bytes(), mode, flavor).map_err(|e| e.to_string())?;
    let tokens = &lexed.tokens[..];
    let d = Definition {
        text: create,
        tokens,
    };
    let (mut items, end) = d.items().ok_or("its definition could not be read")?;
    items.retain(|i| {
        let is_secondary = d.is_plain_key(i) && !d.is_word(i.start, "PRIMARY");
        !is_secondary || i.clone().filter_map(|t| d.name(t)).any(|n| shows(&n))
    });
    let retained = d.retained_columns(&items, keeps);
    let mut columns = Vec::new();
    // Each column definition as it is, and without AUTO_INCREMENT.
    let mut parts = Vec::new();
    let mut without_auto_increment = Vec::new();
    for item in items.iter().filter(|i| d.is_column(i)) {
        let name = d.name(item.start).ok_or("a column has no name")?;
        if retained.contains(&name) {
            parts.push(d.column(item)?);
            without_auto_increment.push(d.without_auto_increment(item)?);
            columns.push(name);
        }
    }
    let mut keys = Vec::new();
    for item in items.iter().filter(|i| !d.is_column(i)) {
        keys.extend(d.key(item, &columns)?);
    }
    for (n, column) in columns.iter().enumerate() {
        // AUTO_INCREMENT is visible to clients, but is only allowed on the first column of a key.
        let first = format!("({}", quote_name(column));
        if !keys.iter().any(|key| key.contains(&first)) {
            parts[n] = without_auto_increment[n].clone();
        }
    }
    let name = quote_qualified(database, table);
    let options = d.options(end)?;
    let create = |parts: &[String], engine: &str| {
        format!(
            "CREATE TEMPORARY TABLE {name} ({}) ENGINE={engine}{options}",
            parts.join(", ")
        )
    };
    let keyless = integer_key(&keys, &parts).map(|order| {
        let mut parts = parts.clone();
        order
            .iter()
            .for_each(|n| parts[*n] = without_auto_increment[*n].clone());
        let create = create(&parts, "MyISAM");
        KeylessVariant { create, order }
    });
    parts.extend(keys);
    let create = create(&parts, "InnoDB");
    Ok(TempTableDefinition {
        create,
        columns,
        keyless,
    })
}

/// Returns the indexes in `columns` of the key columns, if the only key is an ascending integer primary key.
fn integer_key(keys: &[String], columns: &[String]) -> Option<Vec<usize>> {
    let [key] = keys else { return None };
    let names = key.strip_prefix("PRIMARY KEY (")?.strip_suffix(')')?;
    let position = |name: &str| {
        let types = [" tinyint", " smallint", " mediumint", " int", " bigint"];
        let is_integer = |rest: &str| types.iter().any(|t| rest.starts_with(t));
        columns
            .iter()
            .position(|c| c.strip_prefix(name).is_some_and(is_integer))
    };
    names.split(',').map(position).collect()
}

/// Tokenized SHOW CREATE TABLE output.
pub(crate) struct Definition<'a> {
    pub text: &'a str,
    pub tokens: &'a [Token],
}

impl Definition<'_> {
    fn is_op(&self, at: usize, op: Op) -> bool {
        self.tokens.get(at).map(|t| t.kind) == Some(TokenKind::Op(op))
    }

    pub(crate) fn is_word(&self, at: usize, word: &str) -> bool {
        let t = self.tokens.get(at);
        t.is_some_and(|t| t.kind == TokenKind::Word && self.raw(*t).eq_ignore_ascii_case(word))
    }

    fn raw(&self, t: Token) -> &str {
        self.text.get(t.range()).unwrap_or_default()
    }

    pub(crate) fn name(&self, at: usize) -> Option<String> {
        spelling_of(self.text.as_bytes(), *self.tokens.get(at)?)
    }

    /// Returns the source text of a token range, including the contents of versioned comments.
    pub(crate) fn slice(&self, tokens: Range<usize>) -> String {
        let range = TokenRange::new(tokens.start as u32, tokens.end.max(tokens.start) as u32);
        let text = excerpt(self.text.as_bytes(), self.tokens, range);
        String::from_utf8_lossy(&text).into_owned()
    }

    /// Returns the token ranges of the comma-separated items in the outer parentheses, and the index of the
    /// token that follows them.
    pub(crate) fn items(&self) -> Option<(Vec<Range<usize>>, usize)> {
        let open = (0..self.tokens.len()).find(|i| self.is_op(*i, Op::LParen))?;
        let mut depth = 0usize;
        let mut start = open + 1;
        let mut out = Vec::new();
        for i in open + 1..self.tokens.len() {
            match self.tokens[i].kind {
                TokenKind::Op(Op::LParen) => depth += 1,
                TokenKind::Op(Op::RParen) if depth == 0 => {
                    out.push(start..i);
                    return Some((out, i + 1));
                }
                TokenKind::Op(Op::RParen) => depth -= 1,
                TokenKind::Op(Op::Comma) if depth == 0 => {
                    out.push(start..i);
                    start = i + 1;
                }
                _ => {}
            }
        }
        None
    }

    /// A column definition starts with a quoted name, a key with a keyword.
    pub(crate) fn is_column(&self, item: &Range<usize>) -> bool {
        let first = self.tokens.get(item.start);
        first.is_some_and(|t| t.kind != TokenKind::Word)
    }

    /// Returns the columns to retain: the used ones, those that their defaults reference, and those that
    /// share a key with them, so that column flags are unchanged. The primary key is always retained, so that
    /// rows have their usual order.
    fn retained_columns(
        &self,
        items: &[Range<usize>],
        keeps: impl Fn(&str) -> bool,
    ) -> BTreeSet<String> {
        let columns = items.iter().filter(|i| self.is_column(i));
        let columns: Vec<String> = columns.filter_map(|i| self.name(i.start)).collect();
        let mut retained: BTreeSet<String> = columns.iter().filter(|c| keeps(c)).cloned().collect();
        let keys = items.iter().filter(|i| self.is_plain_key(i));
        let keys: Vec<(bool, Vec<String>)> = keys
            .map(|i| {
                let names = i.clone().filter_map(|t| self.name(t));
                let names = names.filter(|n| columns.contains(n)).collect();
                (self.is_word(i.start, "PRIMARY"), names)
            })
            .collect();
        // A table needs a visible column, and the row count matters even if no column is used.
        let is_visible =
            |i: &&Range<usize>| !(i.start + 1..i.end).any(|t| self.is_word(t, "INVISIBLE"));
        let visible = items
            .iter()
            .filter(|i| self.is_column(i))
            .filter(is_visible);
        let visible: Vec<String> = visible.filter_map(|i| self.name(i.start)).collect();
        let primary = keys.iter().filter(|k| k.0).flat_map(|k| &k.1);
        if !retained.iter().chain(primary).any(|c| visible.contains(c)) {
            retained.extend(visible.into_iter().next());
        }
        loop {
            let before = retained.len();
            for (primary, names) in &keys {
                if *primary || names.iter().any(|n| retained.contains(n)) {
                    retained.extend(names.iter().cloned());
                }
            }
            for item in items.iter().filter(|i| self.is_column(i)) {
                if self
                    .name(item.start)
                    .is_some_and(|name| retained.contains(&name))
                {
                    retained.extend(self.referenced_by_default(item, &columns));
                }
            }
            if retained.len() == before {
                break;
            }
        }
        retained
    }

    /// Returns the columns that the default expression of `item` may reference.
    fn referenced_by_default(&self, item: &Range<usize>, columns: &[String]) -> Vec<String> {
        let default_tokens = item.clone().skip_while(|t| !self.is_word(*t, "DEFAULT"));
        let quoted = default_tokens.filter(|t| self.tokens[*t].kind == TokenKind::QuotedName);
        let names: Vec<String> = quoted.filter_map(|t| self.name(t)).collect();
        let is_named = |c: &&String| names.iter().any(|n| n.is_name(c));
        columns.iter().filter(is_named).cloned().collect()
    }

    pub(crate) fn is_plain_key(&self, item: &Range<usize>) -> bool {
        let plain = ["PRIMARY", "UNIQUE", "KEY"];
        plain.iter().any(|w| self.is_word(item.start, w))
    }

    /// Returns a column definition as an ordinary column: generated columns are loaded like the others.
    fn column(&self, item: &Range<usize>) -> Result<String, String> {
        let mut out = String::new();
        let mut at = item.start;
        let mut put = |text: &str| {
            if !(out.is_empty() || text.is_empty()) {
                out.push(' ');
            }
            out.push_str(text);
        };
        let mut from = at;
        while at < item.end {
            let generated = self.is_word(at, "GENERATED") && self.is_word(at + 1, "ALWAYS");
            let short = self.is_word(at, "AS") && self.is_op(at + 1, Op::LParen);
            let check = self.is_word(at, "CHECK") && self.is_op(at + 1, Op::LParen);
            // This check is what tells clients that a string column is JSON.
            let check = check && !self.is_word(at + 2, "json_valid");
            if generated && self.is_word(at + 3, "ROW") {
                return Err("it is system-versioned".to_string());
            }
            if self.is_word(at, "SET") && self.is_lossy(at + 1)
                || self.is_word(at, "CHARSET") && self.is_lossy(at + 1)
            {
                return Err(format!(
                    "a column has the character set {}, which does not always round-trip through utf8mb4",
                    self.raw(self.tokens[at + 1])
                ));
            }
            if !(generated || short || check) {
                at += 1;
                continue;
            }
            put(&self.slice(from..at));
            at += if generated { 3 } else { 1 };
            at = self
                .group_end(at)
                .ok_or("a generated column could not be read")?;
            while ["VIRTUAL", "STORED", "PERSISTENT"]
                .iter()
                .any(|w| self.is_word(at, w))
            {
                at += 1;
            }
            from = at;
        }
        put(&self.slice(from..item.end));
        Ok(out)
    }

    /// Like `column`, but with a default instead of AUTO_INCREMENT; an invisible column needs one or the
    /// other.
    fn without_auto_increment(&self, item: &Range<usize>) -> Result<String, String> {
        let Some(at) = item.clone().find(|t| self.is_word(*t, "AUTO_INCREMENT")) else {
            return self.column(item);
        };
        let before = self.column(&(item.start..at))?;
        Ok(format!(
            "{before} DEFAULT 0 {}",
            self.column(&(at + 1..item.end))?
        ))
    }

    pub(crate) fn is_lossy(&self, at: usize) -> bool {
        let at = if self.is_op(at, Op::Eq) { at + 1 } else { at };
        LOSSY_CHARSETS.iter().any(|c| self.is_word(at, c))
    }

    fn group_end(&self, open: usize) -> Option<usize> {
        let mut c = Cursor::new(self.text.as_bytes(), self.tokens, LexMode::default());
        c.index = open;
        c.skip_group()?;
        Some(c.index)
    }

    /// Returns the definition of an ordinary key whose columns are all retained. Other kinds of keys find
    /// nothing that a table scan would not.
    fn key(&self, item: &Range<usize>, columns: &[String]) -> Result<Option<String>, String> {
        if self.is_word(item.start, "PERIOD") {
            return Err("it has a period".to_string());
        }
        if !self.is_plain_key(item) {
            return Ok(None);
        }
        let open = item.clone().find(|i| self.is_op(*i, Op::LParen));
        let Some(open) = open else { return Ok(None) };
        let mut depth = 0usize;
        for i in open..item.end {
            match self.tokens[i].kind {
                TokenKind::Op(Op::LParen) => depth += 1,
                TokenKind::Op(Op::RParen) => {
                    depth -= 1;
                    if depth == 0 {
                        break;
                    }
                }
                // A functional key part (MySQL 8) is not a plain column name.
                _ if depth > 1 && self.tokens[i].kind != TokenKind::Int => return Ok(None),
                _ if depth == 1 => {
                    let direction = self.is_word(i, "ASC") || self.is_word(i, "DESC");
                    let known = self.name(i).is_some_and(|n| columns.contains(&n));
                    let comma = self.is_op(i, Op::Comma);
                    if !(direction || known || comma) {
                        return Ok(None);
                    }
                }
                _ => {}
            }
        }
        Ok(Some(self.slice(item.clone())))
    }

    /// Returns the table's default character set and collation, which apply to columns without their own.
    pub(crate) fn options(&self, from: usize) -> Result<String, String> {
        let mut out = String::new();
        for i in from..self.tokens.len() {
            if self.is_word(i, "VERSIONING") {
                return Err("it is system-versioned".to_string());
            }
            if self.is_word(i, "PARTITION") {
                break;
            }
            if self.is_word(i, "CHARSET") && self.is_lossy(i + 1) {
                return Err(
                    "its character set does not always round-trip through utf8mb4".to_string(),
                );
            }
            for option in ["CHARSET", "COLLATE"] {
                if self.is_word(i, option) && self.is_op(i + 1, Op::Eq) {
                    out += &format!(" {option}={}", self.slice(i + 2..i + 3));
                }
            }
        }
        Ok(out)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CREATE: &str = "CREATE TABLE `t` (\n  `id` bigint(20) NOT NULL AUTO_INCREMENT,\n  \
        `a,b` varchar(20) CHARACTER SET latin1 DEFAULT 'x, GENERATED ALWAYS AS (1)',\n  \
        `g` int(11) GENERATED ALWAYS AS (`id` + (1)) VIRTUAL,\n  \
        `j` longtext CHARACTER SET utf8mb4 COLLATE utf8mb4_bin CHECK (json_valid(`j`)),\n  \
        PRIMARY KEY (`id`,`g`),\n  UNIQUE KEY `u` (`a,b`(10)),\n  FULLTEXT KEY `f` (`j`),\n  \
        CONSTRAINT `c` FOREIGN KEY (`g`) REFERENCES `o` (`x`)\n) ENGINE=InnoDB AUTO_INCREMENT=5 \
        DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_general_ci COMMENT='a COLLATE=b'\n PARTITION BY HASH (`id`)";

    #[test]
    fn keys_and_collations_are_retained() {
        let all = temp_table_for_table(CREATE, Flavor::default(), ("d", "t"), |_| true, |_| true)
            .unwrap();
        assert_eq!(all.columns, ["id", "a,b", "g", "j"]);
        assert_eq!(
            all.create,
            "CREATE TEMPORARY TABLE `d`.`t` (`id` bigint(20) NOT NULL AUTO_INCREMENT, `a,b` \
             varchar(20) CHARACTER SET \
             latin1 DEFAULT 'x, GENERATED ALWAYS AS (1)', `g` int(11), `j` longtext CHARACTER SET utf8mb4 \
             COLLATE utf8mb4_bin CHECK (json_valid(`j`)), PRIMARY KEY (`id`,`g`), \
             UNIQUE KEY `u` (`a,b`(10))) ENGINE=InnoDB \
             CHARSET=utf8mb4 COLLATE=utf8mb4_general_ci"
        );
    }

    #[test]
    fn unused_columns_and_their_keys_are_omitted() {
        let some = temp_table_for_table(
            CREATE,
            Flavor::default(),
            ("d", "t"),
            |c| c == "g",
            |_| true,
        )
        .unwrap();
        assert_eq!(some.columns, ["id", "g"]);
        assert!(some.create.contains("PRIMARY KEY") && !some.create.contains("UNIQUE"));
        let plain = CREATE.replace("PRIMARY KEY (`id`,`g`),", "");
        let none = temp_table_for_table(&plain, Flavor::default(), ("d", "t"), |_| false, |_| true)
            .unwrap();
        assert_eq!(none.columns, ["id"]);
        assert!(!none.create.contains("KEY"));
    }

    #[test]
    fn unsupported_tables_are_refused() {
        let lossy = "CREATE TABLE `t` (`a` varchar(3) CHARACTER SET sjis)";
        assert!(
            temp_table_for_table(lossy, Flavor::default(), ("d", "t"), |_| true, |_| true).is_err()
        );
        let versioned = "CREATE TABLE `t` (`a` int) ENGINE=InnoDB WITH SYSTEM VERSIONING";
        assert!(
            temp_table_for_table(versioned, Flavor::default(), ("d", "t"), |_| true, |_| true)
                .is_err()
        );
        assert!(
            temp_table_for_table(
                "CREATE VIEW `v` AS select 1",
                Flavor::default(),
                ("d", "v"),
                |_| true,
                |_| true
            )
            .is_err()
        );
    }
}
