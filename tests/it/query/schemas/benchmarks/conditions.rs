//! Extracts the predicates of a query with a rough parser. A missed predicate only makes the result smaller.

use super::tables::Table;
use std::collections::BTreeMap;

/// A column of a table reference: an index into `Conditions::uses` and a column index.
pub type ColumnPos = (usize, usize);

/// A table reference in a FROM clause.
pub struct TableRef {
    /// The index of the table in the benchmark's table list.
    pub table: usize,
    /// Whether the table is read by a scalar subquery, which must not return more than one row.
    pub is_scalar: bool,
    alias: String,
    block: usize,
}

#[derive(Default)]
pub struct Conditions {
    pub uses: Vec<TableRef>,
    /// Pairs of columns that must be equal.
    pub joins: Vec<(ColumnPos, ColumnPos)>,
    /// Values that satisfy the predicates on a column; `None` is NULL. If the list is empty, any value except
    /// NULL may do.
    pub values: BTreeMap<ColumnPos, Vec<Option<String>>>,
}

/// A lower-case word, a number, a string with its opening quote, or a symbol.
#[derive(Default)]
struct Token {
    text: String,
    /// The start positions of the enclosing SELECTs, innermost first.
    blocks: Vec<usize>,
    /// The keyword that starts the token's clause.
    clause: String,
}

fn words(sql: &str) -> Vec<String> {
    let mut out = Vec::new();
    let mut rest = sql.trim_start();
    while let Some(first) = rest.chars().next() {
        let until =
            |continues: fn(char) -> bool| rest.find(|c| !continues(c)).unwrap_or(rest.len());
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
    // The start position, parenthesis depth and current clause of each open query block.
    let mut open: Vec<(usize, usize, String)> = Vec::new();
    let mut out = Vec::new();
    let mut depth = 0;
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
            // Without an alias, this is some other word, which never qualifies a column.
            let alias = self.text(at + 1 + usize::from(self.text(at + 1) == "as"));
            let alias = alias.to_string();
            let block = token.blocks[0];
            let is_scalar = block > 1 && self.text(block - 2) == "=";
            self.found.uses.push(TableRef {
                table,
                is_scalar,
                alias,
                block,
            });
        }
    }

    /// Resolves the column name at token `at`. Returns the column and the position after the name.
    fn column(&self, at: usize) -> Option<(ColumnPos, usize)> {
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
        let column_ref = self.tokens.get(at)?.blocks.iter().find_map(in_block)?;
        Some((column_ref, at_name + 1))
    }

    /// Parses a string, or a sum of numbers plus `offset`. Returns the value and the position after it. The
    /// interval after a date is ignored.
    fn constant(&self, mut at: usize, offset: f64) -> Option<(String, usize)> {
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
                return sum.map(|sum: f64| ((sum + offset).to_string(), at));
            };
            sum = Some(sum.unwrap_or(0.0) + sign * n);
            at = at_number + 1;
        }
    }

    /// Returns values that satisfy the operator at token `at` and its operands.
    fn values(&self, at: usize) -> Vec<Option<String>> {
        let one = |more| self.constant(at + 1, more).map(|c| c.0);
        let value = match self.text(at) {
            "=" | ">=" | "<=" | "between" => one(0.0),
            ">" => one(1.0).map(|v| if v.parse::<f64>().is_ok() { v } else { v + "1" }),
            "<" => one(-1.0).map(|v| if v.contains('.') { "0".to_string() } else { v }),
            "like" => one(0.0).map(|v| v.replace('%', "")),
            "is" if self.text(at + 1) == "null" => return vec![None],
            "in" => {
                let mut list = Vec::new();
                let mut next = at + 1;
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
        let Some((column_ref, end)) = self
            .column(at)
            .filter(|_| is_condition && self.text(at - 1) != ".")
        else {
            return;
        };
        if let Some((other, _)) = self.column(end + 1).filter(|_| self.text(end) == "=") {
            return self.found.joins.push((column_ref, other));
        }
        let values = self.values(end);
        let is_further_pattern = self.text(end) == "like" && self.text(at - 1) == "and";
        let known = self.found.values.entry(column_ref).or_default();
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
