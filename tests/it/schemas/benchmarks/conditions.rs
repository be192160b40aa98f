//! What a query asks of its rows, read roughly: a condition that is missed only makes an answer emptier.

use super::tables::Table;
use std::collections::BTreeMap;

/// A column of one use of a table: positions in `Conditions::uses` and in the table.
pub type Place = (usize, usize);

/// A table in a FROM clause.
pub struct Use {
    /// Its position among the tables.
    pub table: usize,
    /// It is read by a subquery that must not find several rows.
    pub is_scalar: bool,
    alias: String,
    block: usize,
}

#[derive(Default)]
pub struct Conditions {
    pub uses: Vec<Use>,
    /// Columns that must be equal.
    pub joins: Vec<(Place, Place)>,
    /// Values that satisfy a condition on a column; `None` is NULL. Without any, all but NULL may do.
    pub values: BTreeMap<Place, Vec<Option<String>>>,
}

/// A word in lower case, a number, a text with its first quote, or a sign.
#[derive(Default)]
struct Token {
    text: String,
    /// Where the SELECT begins that it belongs to, then those around it.
    blocks: Vec<usize>,
    /// The word that began its clause.
    clause: String,
}

fn words(sql: &str) -> Vec<String> {
    let (mut out, mut rest) = (Vec::new(), sql.trim_start());
    while let Some(first) = rest.chars().next() {
        let until = |goes_on: fn(char) -> bool| rest.find(|c| !goes_on(c)).unwrap_or(rest.len());
        let end = match first {
            '\'' => rest[1..].find('\'').unwrap() + 2,
            '0'..='9' => until(|c| c.is_ascii_digit() || c == '.'),
            '<' | '>' | '!' => until(|c| "<>!=".contains(c)),
            c if c.is_alphabetic() => until(|c| c.is_alphanumeric() || c == '_'),
            c => c.len_utf8(),
        };
        out.push(match first {
            '\'' => rest[..end - 1].to_string(),
            _ => rest[..end].to_lowercase(),
        });
        rest = rest[end..].trim_start();
    }
    out
}

fn tokens(sql: &str) -> Vec<Token> {
    // Number, depth of parentheses and clause of the blocks that are open.
    let mut open: Vec<(usize, usize, String)> = Vec::new();
    let (mut out, mut depth) = (Vec::new(), 0);
    for (n, text) in words(sql).into_iter().enumerate() {
        match text.as_str() {
            "(" => depth += 1,
            ")" => {
                depth -= 1;
                open.retain(|b| b.1 <= depth);
            }
            "select" => {
                open.retain(|b| b.1 < depth);
                open.push((n, depth, text.clone()));
            }
            "from" | "where" | "group" | "having" | "order" => {
                if let Some(block) = open.last_mut().filter(|b| b.1 == depth) {
                    block.2.clone_from(&text);
                }
            }
            _ => {}
        }
        out.push(Token {
            text,
            blocks: open.iter().rev().map(|b| b.0).collect(),
            clause: open.last().map(|b| b.2.clone()).unwrap_or_default(),
        });
    }
    out
}

struct Reader<'a> {
    tables: &'a [Table],
    tokens: Vec<Token>,
    found: Conditions,
}

impl Reader<'_> {
    fn text(&self, at: usize) -> &str {
        self.tokens.get(at).map_or("", |t| &t.text)
    }

    fn table(&mut self, at: usize) {
        let token = &self.tokens[at];
        let table = self.tables.iter().position(|t| t.name == token.text);
        let is_listed =
            token.clause == "from" && ["from", ",", "join"].contains(&self.text(at - 1));
        if let Some(table) = table.filter(|_| is_listed) {
            // Where there is no alias, this is a word that stands in front of no column.
            let alias = self.text(at + 1 + usize::from(self.text(at + 1) == "as"));
            let (alias, block) = (alias.to_string(), token.blocks[0]);
            let is_scalar = block > 1 && self.text(block - 2) == "=";
            self.found.uses.push(Use {
                table,
                is_scalar,
                alias,
                block,
            });
        }
    }

    /// The column that is named here, and where its name ends.
    fn column(&self, at: usize) -> Option<(Place, usize)> {
        let qualifier = (self.text(at + 1) == ".").then(|| self.text(at));
        let at_name = if qualifier.is_some() { at + 2 } else { at };
        let in_block = |block: &usize| {
            self.found.uses.iter().enumerate().find_map(|(n, u)| {
                let table = &self.tables[u.table];
                let is_meant =
                    u.block == *block && qualifier.is_none_or(|q| q == u.alias || q == table.name);
                let column = table
                    .columns
                    .iter()
                    .position(|c| c.name == self.text(at_name));
                column.filter(|_| is_meant).map(|c| (n, c))
            })
        };
        let place = self.tokens.get(at)?.blocks.iter().find_map(in_block)?;
        Some((place, at_name + 1))
    }

    /// A text, or a sum of numbers plus `more`, and where it ends. Of a date with an interval, the date.
    fn constant(&self, mut at: usize, more: f64) -> Option<(String, usize)> {
        while ["(", "cast"].contains(&self.text(at)) {
            at += 1;
        }
        if let Some(text) = self.text(at).strip_prefix('\'') {
            return Some((text.to_string(), at + 1));
        }
        let mut sum = None;
        loop {
            let sign = if self.text(at) == "-" { -1.0 } else { 1.0 };
            let at_number = at + usize::from(["+", "-"].contains(&self.text(at)));
            let Ok(n) = self.text(at_number).parse::<f64>() else {
                return sum.map(|sum: f64| ((sum + more).to_string(), at));
            };
            (sum, at) = (Some(sum.unwrap_or(0.0) + sign * n), at_number + 1);
        }
    }

    /// Values that satisfy the operator at `at` and what follows it.
    fn values(&self, at: usize) -> Vec<Option<String>> {
        let one = |more| self.constant(at + 1, more).map(|c| c.0);
        let value = match self.text(at) {
            "=" | ">=" | "<=" | "between" => one(0.0),
            ">" => one(1.0).map(|v| if v.parse::<f64>().is_ok() { v } else { v + "1" }),
            "<" => one(-1.0).map(|v| if v.contains('.') { "0".to_string() } else { v }),
            "like" => one(0.0).map(|v| v.replace('%', "")),
            "is" if self.text(at + 1) == "null" => return vec![None],
            "in" => {
                let (mut list, mut next) = (Vec::new(), at + 1);
                while ["(", ","].contains(&self.text(next)) {
                    let Some((value, end)) = self.constant(next + 1, 0.0) else {
                        break;
                    };
                    list.push(Some(value));
                    next = end;
                }
                return list;
            }
            _ => None,
        };
        value.into_iter().map(Some).collect()
    }

    fn condition(&mut self, at: usize) {
        let is_condition = ["from", "where"].contains(&self.tokens[at].clause.as_str());
        let Some((place, end)) = self
            .column(at)
            .filter(|_| is_condition && self.text(at - 1) != ".")
        else {
            return;
        };
        if let Some((other, _)) = self.column(end + 1).filter(|_| self.text(end) == "=") {
            return self.found.joins.push((place, other));
        }
        let values = self.values(end);
        let is_further_pattern = self.text(end) == "like" && self.text(at - 1) == "and";
        let known = self.found.values.entry(place).or_default();
        match (known.last_mut(), values.first()) {
            (Some(Some(text)), Some(Some(more))) if is_further_pattern => text.push_str(more),
            _ => known.extend(values),
        }
    }
}

pub fn read(tables: &[Table], sql: &str) -> Conditions {
    let mut reader = Reader {
        tables,
        tokens: tokens(sql),
        found: Conditions::default(),
    };
    for at in 1..reader.tokens.len() {
        reader.table(at);
    }
    for at in 1..reader.tokens.len() {
        reader.condition(at);
    }
    reader.found
}
