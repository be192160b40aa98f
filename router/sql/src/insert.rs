//! Parser for INSERT and REPLACE: rows, values and their positions.
//!
//! Positions are token indexes, so that a cached plan serves every statement with the same digest.

use crate::TokenRange;
use crate::cursor::Cursor;
use crate::decode_call::{DecodeCall, DecodeCallSite};
use crate::ident::ObjectName;
use crate::lexer::{Op, Token, TokenKind};
use std::ops::Range;
use std::sync::Arc;

/// How a duplicate key is handled.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum InsertVerb {
    /// The statement fails.
    Insert,
    /// The new row is skipped.
    Ignore,
    /// The existing row is deleted.
    Replace,
}

impl InsertVerb {
    /// Builds the statement for a quoted table and column list; `rows` is a query or a VALUES clause.
    pub fn text(self, table: &str, columns: &str, rows: &str) -> String {
        let verb = match self {
            Self::Insert => "INSERT",
            Self::Ignore => "INSERT IGNORE",
            Self::Replace => "REPLACE",
        };
        format!("{verb} INTO {table} ({columns}) {rows}")
    }
}

/// The kind of a value in a row.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ValueKind {
    /// A literal, optionally negated.
    Literal {
        /// Index of the literal's token.
        token: u32,
        /// The literal is preceded by a minus sign.
        negated: bool,
    },
    /// The parameter with this 0-based index.
    Param(u16),
    /// NULL.
    Null,
    /// DEFAULT.
    Default,
    /// An expression.
    Expression,
}

/// A value in a row.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Value {
    /// Token range.
    pub tokens: Range<u32>,
    /// The kind of value.
    pub kind: ValueKind,
    /// Set if the value is an expression that consists of one [`DecodeCall`].
    pub decode_call: Option<DecodeCallSite>,
}

/// A row of VALUES.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Row {
    /// Token range, parentheses included.
    pub tokens: Range<u32>,
    /// Indexes of the parameters in the row.
    pub params: Range<u16>,
    /// The row's values.
    pub values: Vec<Value>,
}

/// The source of the inserted rows.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum InsertSource {
    /// VALUES (...), (...). The rows are shared, because they can be millions.
    Values(Arc<Vec<Row>>),
    /// SET a = 1, b = 2, treated as one row.
    Set(Vec<Value>),
    /// SELECT, TABLE or WITH, starting at this token index.
    Select(u32),
}

/// The row alias `AS new (a, b)`, by which ON DUPLICATE KEY UPDATE refers to the row being inserted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RowAlias {
    /// The alias.
    pub name: String,
    /// Column aliases in order, and the token range of their list including the parentheses.
    pub columns: Option<(Vec<String>, Range<u32>)>,
}

/// An INSERT or REPLACE statement.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Insert {
    /// REPLACE rather than INSERT.
    pub replace: bool,
    /// INSERT IGNORE.
    pub ignore: bool,
    /// The table.
    pub table: ObjectName,
    /// The column list, if any.
    pub columns: Option<Vec<String>>,
    /// Token index of the parenthesis that closes the column list.
    pub columns_close: Option<u32>,
    /// The rows.
    pub source: InsertSource,
    /// Token index just past the rows.
    pub tail: u32,
    /// Number of parameters before `tail`.
    pub params_in_rows: u16,
    /// The row alias, which is the first part of the tail.
    pub alias: Option<RowAlias>,
    /// Columns assigned by ON DUPLICATE KEY UPDATE.
    pub on_duplicate: Option<Vec<String>>,
    /// The statement has a RETURNING clause.
    pub returning: bool,
}

impl Insert {
    /// The verb that the REPLACE and IGNORE keywords make.
    pub fn verb(&self) -> InsertVerb {
        match (self.replace, self.ignore) {
            (true, _) => InsertVerb::Replace,
            (false, true) => InsertVerb::Ignore,
            (false, false) => InsertVerb::Insert,
        }
    }
}

/// Parses INSERT or REPLACE; returns `None` for other statements and for unrecognized syntax.
pub fn parse(mut cursor: Cursor<'_>) -> Option<Insert> {
    let replace = cursor.eat("REPLACE");
    if !replace && !cursor.eat("INSERT") {
        return None;
    }
    let mut ignore = false;
    loop {
        if cursor.eat("IGNORE") {
            ignore = true;
        } else if !cursor.eat_any(&["LOW_PRIORITY", "HIGH_PRIORITY", "DELAYED"])
            && !eat_hint(&mut cursor)
        {
            break;
        }
    }
    cursor.eat("INTO");
    let table = cursor.object_name()?;
    if cursor.eat("PARTITION") {
        cursor.skip_group()?;
    }
    let mut columns = None;
    let mut columns_close = None;
    if cursor.is_op(Op::LParen) && !cursor.is_word_at(1, "SELECT") && !cursor.is_word_at(1, "WITH")
    {
        columns = Some(column_list(&mut cursor)?);
        columns_close = Some(cursor.index as u32 - 1);
    }
    let mut params = 0;
    let source = source(&mut cursor, &mut columns, &mut params)?;
    if let InsertSource::Select(_) = source {
        skip_query(&mut cursor, &mut params)?;
    }
    let tail = cursor.index as u32;
    let alias = if cursor.eat("AS") {
        Some(row_alias(&mut cursor)?)
    } else {
        None
    };
    let (on_duplicate, returning) = tail_clauses(&mut cursor)?;
    let params_in_rows = params;
    Some(Insert {
        replace,
        ignore,
        table,
        columns,
        columns_close,
        source,
        tail,
        params_in_rows,
        alias,
        on_duplicate,
        returning,
    })
}

fn eat_hint(c: &mut Cursor<'_>) -> bool {
    let matched = c.peek().is_some_and(|t| t.kind == TokenKind::Hint);
    c.index += usize::from(matched);
    matched
}

/// Parses a column list such as `(a, t.b)`, which may be empty.
fn column_list(cursor: &mut Cursor<'_>) -> Option<Vec<String>> {
    cursor.eat_op(Op::LParen);
    if cursor.eat_op(Op::RParen) {
        return Some(Vec::new());
    }
    let names = cursor.list(Cursor::column_name)?;
    cursor.eat_op(Op::RParen).then_some(names)
}

fn source(
    cursor: &mut Cursor<'_>,
    columns: &mut Option<Vec<String>>,
    params: &mut u16,
) -> Option<InsertSource> {
    if cursor.eat("VALUES") || cursor.eat("VALUE") {
        let rows = cursor.list(|c| row(c, params))?;
        return Some(InsertSource::Values(Arc::new(rows)));
    }
    if cursor.eat("SET") {
        let (names, values) = assignments(cursor, params)?;
        *columns = Some(names);
        return Some(InsertSource::Set(values));
    }
    let select = cursor.is_op(Op::LParen)
        || cursor.is_word("SELECT")
        || cursor.is_word("WITH")
        || cursor.is_word("TABLE");
    select.then_some(InsertSource::Select(cursor.index as u32))
}

/// Skips the source query, stopping at the INSERT clauses that follow it.
fn skip_query(cursor: &mut Cursor<'_>, params: &mut u16) -> Option<()> {
    let mut depth = 0usize;
    while let Some(t) = cursor.peek() {
        match t.kind {
            TokenKind::Op(Op::LParen) => depth += 1,
            TokenKind::Op(Op::RParen) => depth = depth.checked_sub(1)?,
            TokenKind::Op(Op::Semicolon) if depth == 0 => break,
            TokenKind::Param => *params = params.checked_add(1)?,
            _ if depth > 0 => {}
            _ if cursor.is_word("ON")
                && cursor.is_word_at(1, "DUPLICATE")
                && cursor.is_word_at(2, "KEY") =>
            {
                break;
            }
            _ if cursor.is_word("RETURNING") => break,
            _ => {}
        }
        cursor.next();
    }
    Some(())
}

fn row(cursor: &mut Cursor<'_>, params: &mut u16) -> Option<Row> {
    cursor.eat("ROW");
    let start = cursor.index as u32;
    let first = *params;
    cursor.expect_op(Op::LParen)?;
    let mut values = Vec::new();
    if !cursor.is_op(Op::RParen) {
        values = cursor.list(|c| value(c, params))?;
    }
    cursor.expect_op(Op::RParen)?;
    values.shrink_to_fit();
    Some(Row {
        tokens: start..cursor.index as u32,
        params: first..*params,
        values,
    })
}

/// Parses one value, up to a top-level comma, a closing parenthesis or the end of the rows.
fn value(cursor: &mut Cursor<'_>, params: &mut u16) -> Option<Value> {
    let start = cursor.index;
    let first_param = *params;
    let mut depth = 0usize;
    while let Some(t) = cursor.peek() {
        match t.kind {
            TokenKind::Op(Op::LParen) => depth += 1,
            TokenKind::Op(Op::RParen) if depth == 0 => break,
            TokenKind::Op(Op::RParen) => depth -= 1,
            TokenKind::Op(Op::Comma | Op::Semicolon) if depth == 0 => break,
            TokenKind::Param => *params = params.checked_add(1)?,
            TokenKind::Word
                if depth == 0 && cursor.is_word("ON") && cursor.is_word_at(1, "DUPLICATE") =>
            {
                break;
            }
            TokenKind::Word if depth == 0 && cursor.is_any(&["RETURNING", "AS"]) => break,
            _ => {}
        }
        cursor.next();
    }
    let mut at = cursor.at(start);
    let kind = value_kind(&at, cursor.index - start, first_param)?;
    let decodes = kind == ValueKind::Expression
        && DecodeCall::parse(&mut at, first_param).is_some()
        && at.index == cursor.index;
    Some(Value {
        tokens: start as u32..cursor.index as u32,
        kind,
        decode_call: decodes.then_some(DecodeCallSite {
            token: start as u32,
            params_before: first_param,
        }),
    })
}

fn value_kind(at: &Cursor<'_>, count: usize, param: u16) -> Option<ValueKind> {
    let first = at.peek().filter(|_| count > 0)?;
    if count == 2 && at.is_op(Op::Minus) && at.peek_at(1)?.is_number() {
        return Some(ValueKind::Literal {
            token: at.index as u32 + 1,
            negated: true,
        });
    }
    if count != 1 {
        return Some(ValueKind::Expression);
    }
    Some(match first.kind {
        TokenKind::Param => ValueKind::Param(param),
        TokenKind::Word if at.is_word("NULL") => ValueKind::Null,
        TokenKind::Word if at.is_word("DEFAULT") => ValueKind::Default,
        _ if first.is_literal() => ValueKind::Literal {
            token: at.index as u32,
            negated: false,
        },
        _ => ValueKind::Expression,
    })
}

fn assignments(cursor: &mut Cursor<'_>, params: &mut u16) -> Option<(Vec<String>, Vec<Value>)> {
    let pairs = cursor.list(|c| {
        let name = c.column_name()?;
        c.expect_op(Op::Eq).or_else(|| c.expect_op(Op::Assign))?;
        Some((name, value(c, params)?))
    })?;
    Some(pairs.into_iter().unzip())
}

fn row_alias(cursor: &mut Cursor<'_>) -> Option<RowAlias> {
    let name = cursor.name()?;
    let start = cursor.index as u32;
    let columns = if cursor.is_op(Op::LParen) {
        Some((cursor.name_list()?, start..cursor.index as u32))
    } else {
        None
    };
    Some(RowAlias { name, columns })
}

/// Parses ON DUPLICATE KEY UPDATE and detects RETURNING.
fn tail_clauses(cursor: &mut Cursor<'_>) -> Option<(Option<Vec<String>>, bool)> {
    let mut on_duplicate = None;
    if cursor.eat_all(&["ON", "DUPLICATE", "KEY", "UPDATE"]) {
        let mut ignored = 0;
        on_duplicate = Some(assignments(cursor, &mut ignored)?.0);
    }
    let returning = cursor.is_word("RETURNING");
    (returning || cursor.at_end()).then_some((on_duplicate, returning))
}

/// Converts a token range to a byte range.
pub fn bytes_of(tokens: &[Token], range: &Range<u32>) -> Range<usize> {
    TokenRange::new(range.start, range.end).bytes(tokens)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Flavor, LexMode, Lexed};

    fn p(sql: &str) -> Option<Insert> {
        let l = Lexed::new(sql.as_bytes(), LexMode::default(), Flavor::default()).unwrap();
        parse(Cursor::new(sql.as_bytes(), &l.tokens, LexMode::default()))
    }

    #[test]
    fn rows_and_values() {
        let i = p(
            "INSERT IGNORE INTO d.t (a, `b`, c) VALUES (1, -2, now(3)), (?, NULL, DEFAULT) \
                   ON DUPLICATE KEY UPDATE c = VALUES(c) + ?, b = 1",
        )
        .unwrap();
        assert!(i.ignore && !i.replace);
        assert_eq!(i.table.to_string(), "d.t");
        assert_eq!(i.columns.unwrap(), ["a", "b", "c"]);
        let InsertSource::Values(rows) = i.source else {
            panic!()
        };
        assert!(matches!(
            rows[0].values[1].kind,
            ValueKind::Literal { negated: true, .. }
        ));
        assert_eq!(rows[0].values[2].kind, ValueKind::Expression);
        let kinds: Vec<_> = rows[1].values.iter().map(|v| v.kind).collect();
        assert_eq!(
            kinds,
            [ValueKind::Param(0), ValueKind::Null, ValueKind::Default]
        );
        assert_eq!(rows[1].params, 0..1);
        assert_eq!(i.on_duplicate.unwrap(), ["c", "b"]);
        assert_eq!(i.params_in_rows, 1);
    }

    #[test]
    fn other_forms() {
        assert!(
            matches!(p("REPLACE t SET a=1, b=?").unwrap().source, InsertSource::Set(v) if v.len() == 2)
        );
        assert!(matches!(
            p("insert into t select * from u").unwrap().source,
            InsertSource::Select(3)
        ));
        assert!(matches!(
            p("insert into t (a) (select 1)").unwrap().source,
            InsertSource::Select(6)
        ));
        let copy = p(
            "insert into t (a) with q as (select ? a) select a from q on duplicate key update a = ?, b = 2",
        );
        let copy = copy.unwrap();
        assert_eq!((copy.tail, copy.params_in_rows), (18, 1));
        assert_eq!(copy.on_duplicate.unwrap(), ["a", "b"]);
        assert!(p("insert into t table u returning a").unwrap().returning);
        assert!(p("insert t values ()").is_some());
        assert!(p("insert t values (1,2) returning a").unwrap().returning);
        assert!(p("insert into t values (1").is_none());
        assert!(p("insert into t values (1) garbage").is_none());
    }
}
