//! The definition of a temporary table that stands in for a real one: same name, columns, keys and
//! collations, so that a statement on it means and shows the same.

mod view;

pub use view::{ViewColumns, shadow_of_view};

use catalog::SameName;
use sql::cursor::Cursor;
use sql::ident::{quote_name, quote_qualified, spelling_of};
use sql::splice::excerpt;
use sql::{Flavor, LexMode, Lexed, Op, Token, TokenKind, TokenRange};
use std::collections::BTreeSet;
use std::ops::Range;

/// Character sets whose text does not always come back the same from utf8mb4.
pub const LOSSY_CHARSETS: [&str; 9] = [
    "big5", "gbk", "gb2312", "gb18030", "sjis", "cp932", "ujis", "eucjpms", "euckr",
];

/// A stand-in for a table.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Shadow {
    /// CREATE TEMPORARY TABLE.
    pub create: String,
    /// Its columns, in order.
    pub columns: Vec<String>,
    /// The same without a key, if its only one is a primary key of whole numbers.
    pub keyless: Option<Keyless>,
}

/// A stand-in that keeps rows as they come: it is filled three times as fast, and can only be read through.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Keyless {
    /// CREATE TEMPORARY TABLE.
    pub create: String,
    /// The places of the primary key's columns, by which rows must come.
    pub order: Vec<usize>,
}

/// Makes one from what SHOW CREATE TABLE says. `keeps` says which columns a statement may use, and `shows`
/// of which the keys may matter; the primary key stays in any case.
/// An error says what keeps the table from having a stand-in.
pub fn shadow(
    (create, flavor): (&str, Flavor),
    (database, table): (&str, &str),
    keeps: impl Fn(&str) -> bool,
    shows: impl Fn(&str) -> bool,
) -> Result<Shadow, String> {
    let mode = LexMode::default();
    let lexed = Lexed::new(create.as_bytes(), mode, flavor).map_err(|e| e.to_string())?;
    let tokens = &lexed.tokens[..];
    let d = Definition {
        text: create,
        tokens,
    };
    let (mut items, end) = d.items().ok_or("its definition could not be read")?;
    items.retain(|i| {
        let may_go = d.is_plain_key(i) && !d.is_word(i.start, "PRIMARY");
        !may_go || i.clone().filter_map(|t| d.name(t)).any(|n| shows(&n))
    });
    let kept = d.kept(&items, keeps);
    let mut columns = Vec::new();
    // As they are, and as they are where they may not count.
    let (mut parts, mut uncounted) = (Vec::new(), Vec::new());
    for item in items.iter().filter(|i| d.is_column(i)) {
        let name = d.name(item.start).ok_or("a column without a name")?;
        if kept.contains(&name) {
            parts.push(d.column(item)?);
            uncounted.push(d.uncounted(item)?);
            columns.push(name);
        }
    }
    let mut keys = Vec::new();
    for item in items.iter().filter(|i| !d.is_column(i)) {
        keys.extend(d.key(item, &columns)?);
    }
    for (n, column) in columns.iter().enumerate() {
        // Clients see that a column has it; without a key that begins with it, it cannot.
        let first = format!("({}", quote_name(column));
        if !keys.iter().any(|key| key.contains(&first)) {
            parts[n] = uncounted[n].clone();
        }
    }
    let (name, options) = (quote_qualified(database, table), d.options(end)?);
    let create = |parts: &[String], engine: &str| {
        format!(
            "CREATE TEMPORARY TABLE {name} ({}) ENGINE={engine}{options}",
            parts.join(", ")
        )
    };
    let keyless = integer_key(&keys, &parts).map(|order| {
        let mut parts = parts.clone();
        order.iter().for_each(|n| parts[*n] = uncounted[*n].clone());
        let create = create(&parts, "MyISAM");
        Keyless { create, order }
    });
    parts.extend(keys);
    let create = create(&parts, "InnoDB");
    Ok(Shadow {
        create,
        columns,
        keyless,
    })
}

/// The places among the definitions of columns that the only key has, if that is an ascending primary key of
/// whole numbers.
fn integer_key(keys: &[String], columns: &[String]) -> Option<Vec<usize>> {
    let [key] = keys else { return None };
    let names = key.strip_prefix("PRIMARY KEY (")?.strip_suffix(')')?;
    let place = |name: &str| {
        let types = [" tinyint", " smallint", " mediumint", " int", " bigint"];
        let is_integer = |rest: &str| types.iter().any(|t| rest.starts_with(t));
        columns
            .iter()
            .position(|c| c.strip_prefix(name).is_some_and(is_integer))
    };
    names.split(',').map(place).collect()
}

/// The text of SHOW CREATE TABLE and its tokens.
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

    /// The text of some tokens; what comments for certain versions hold is part of it.
    pub(crate) fn slice(&self, tokens: Range<usize>) -> String {
        let range = TokenRange::new(tokens.start as u32, tokens.end.max(tokens.start) as u32);
        let text = excerpt(self.text.as_bytes(), self.tokens, range);
        String::from_utf8_lossy(&text).into_owned()
    }

    /// Token ranges between the commas of the outer parentheses, and the token behind them.
    pub(crate) fn items(&self) -> Option<(Vec<Range<usize>>, usize)> {
        let open = (0..self.tokens.len()).find(|i| self.is_op(*i, Op::LParen))?;
        let (mut depth, mut start, mut out) = (0usize, open + 1, Vec::new());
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

    /// Columns begin with their quoted name; keys with a word.
    pub(crate) fn is_column(&self, item: &Range<usize>) -> bool {
        let first = self.tokens.get(item.start);
        first.is_some_and(|t| t.kind != TokenKind::Word)
    }

    /// Columns that stay: those that are used, those that their defaults name, and those that share a key
    /// with one, so that columns show the same flags. The primary key stays in any case: rows then have
    /// their usual order.
    fn kept(&self, items: &[Range<usize>], keeps: impl Fn(&str) -> bool) -> BTreeSet<String> {
        let columns = items.iter().filter(|i| self.is_column(i));
        let columns: Vec<String> = columns.filter_map(|i| self.name(i.start)).collect();
        let mut kept: BTreeSet<String> = columns.iter().filter(|c| keeps(c)).cloned().collect();
        let keys = items.iter().filter(|i| self.is_plain_key(i));
        let keys: Vec<(bool, Vec<String>)> = keys
            .map(|i| {
                let names = i.clone().filter_map(|t| self.name(t));
                let names = names.filter(|n| columns.contains(n)).collect();
                (self.is_word(i.start, "PRIMARY"), names)
            })
            .collect();
        // A table needs a visible column, and rows count.
        let is_visible =
            |i: &&Range<usize>| !(i.start + 1..i.end).any(|t| self.is_word(t, "INVISIBLE"));
        let visible = items
            .iter()
            .filter(|i| self.is_column(i))
            .filter(is_visible);
        let visible: Vec<String> = visible.filter_map(|i| self.name(i.start)).collect();
        let primary = keys.iter().filter(|k| k.0).flat_map(|k| &k.1);
        if !kept.iter().chain(primary).any(|c| visible.contains(c)) {
            kept.extend(visible.into_iter().next());
        }
        loop {
            let before = kept.len();
            for (primary, names) in &keys {
                if *primary || names.iter().any(|n| kept.contains(n)) {
                    kept.extend(names.iter().cloned());
                }
            }
            for item in items.iter().filter(|i| self.is_column(i)) {
                if self
                    .name(item.start)
                    .is_some_and(|name| kept.contains(&name))
                {
                    kept.extend(self.named_by_default(item, &columns));
                }
            }
            if kept.len() == before {
                break;
            }
        }
        kept
    }

    /// Those of the columns that the default of one may be computed from.
    fn named_by_default(&self, item: &Range<usize>, columns: &[String]) -> Vec<String> {
        let behind = item.clone().skip_while(|t| !self.is_word(*t, "DEFAULT"));
        let quoted = behind.filter(|t| self.tokens[*t].kind == TokenKind::QuotedName);
        let names: Vec<String> = quoted.filter_map(|t| self.name(t)).collect();
        let is_named = |c: &&String| names.iter().any(|n| n.is_name(c));
        columns.iter().filter(is_named).cloned().collect()
    }

    pub(crate) fn is_plain_key(&self, item: &Range<usize>) -> bool {
        let plain = ["PRIMARY", "UNIQUE", "KEY"];
        plain.iter().any(|w| self.is_word(item.start, w))
    }

    /// A column as a plain one: what a server computes is filled like the rest.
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
            // Clients are told by it that a text is JSON.
            let check = check && !self.is_word(at + 2, "json_valid");
            if generated && self.is_word(at + 3, "ROW") {
                return Err("it is system-versioned".to_string());
            }
            if self.is_word(at, "SET") && self.is_lossy(at + 1)
                || self.is_word(at, "CHARSET") && self.is_lossy(at + 1)
            {
                return Err(format!(
                    "a column has the character set {}, whose text does not always come back the same",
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
                .behind_group(at)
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

    /// The same with a default instead of AUTO_INCREMENT: an invisible column must have one of them.
    fn uncounted(&self, item: &Range<usize>) -> Result<String, String> {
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

    fn behind_group(&self, open: usize) -> Option<usize> {
        let mut c = Cursor::new(self.text.as_bytes(), self.tokens, LexMode::default());
        c.index = open;
        c.skip_group()?;
        Some(c.index)
    }

    /// A key whose columns are all there; those of other kinds find nothing that a plain look would not.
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
                // An expression in a key (MySQL 8) is more than a name.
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

    /// The table's own character set and collation, which columns without one have.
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
                return Err("its character set does not always come back the same".to_string());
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
    fn keys_and_collations_stay() {
        let all = shadow((CREATE, Flavor::default()), ("d", "t"), |_| true, |_| true).unwrap();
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
    fn columns_that_no_one_uses_go_with_their_keys() {
        let some = shadow(
            (CREATE, Flavor::default()),
            ("d", "t"),
            |c| c == "g",
            |_| true,
        )
        .unwrap();
        assert_eq!(some.columns, ["id", "g"]);
        assert!(some.create.contains("PRIMARY KEY") && !some.create.contains("UNIQUE"));
        let plain = CREATE.replace("PRIMARY KEY (`id`,`g`),", "");
        let none = shadow((&plain, Flavor::default()), ("d", "t"), |_| false, |_| true).unwrap();
        assert_eq!(none.columns, ["id"]);
        assert!(!none.create.contains("KEY"));
    }

    #[test]
    fn what_cannot_be_shadowed_says_so() {
        let lossy = "CREATE TABLE `t` (`a` varchar(3) CHARACTER SET sjis)";
        assert!(shadow((lossy, Flavor::default()), ("d", "t"), |_| true, |_| true).is_err());
        let versioned = "CREATE TABLE `t` (`a` int) ENGINE=InnoDB WITH SYSTEM VERSIONING";
        assert!(
            shadow(
                (versioned, Flavor::default()),
                ("d", "t"),
                |_| true,
                |_| true
            )
            .is_err()
        );
        assert!(
            shadow(
                ("CREATE VIEW `v` AS select 1", Flavor::default()),
                ("d", "v"),
                |_| true,
                |_| true
            )
            .is_err()
        );
    }
}
