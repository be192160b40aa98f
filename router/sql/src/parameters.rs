//! Parses the USING clause of EXECUTE and substitutes its values for the `?` markers of a prepared statement.

use crate::cursor::Cursor;
use crate::lexer::{Op, Token, TokenKind};
use crate::literal::{quoted, unescape};
use crate::splice::Splices;
use crate::{Flavor, LexMode};

/// An argument in the USING clause.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum UsingArgument<'t> {
    /// A user variable as written, including its `@`.
    Variable(&'t [u8]),
    /// A literal, interpreted under the current sql_mode.
    Value(ParameterValue),
}

/// The value of a parameter.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ParameterValue {
    /// SQL text of a number, NULL, variable or typed date or time, valid under every sql_mode.
    Literal(Vec<u8>),
    /// The digits of a BIGINT UNSIGNED.
    Unsigned(String),
    /// A string in the client's character set.
    Text(Vec<u8>),
    /// A binary string.
    Bytes(Vec<u8>),
}

/// Parses an optional USING clause up to the end of the statement; returns `None` if it contains anything but
/// variables and literals.
pub fn parse_using(mut cursor: Cursor<'_>) -> Option<Vec<UsingArgument<'_>>> {
    let mut list = Vec::new();
    let mut has_more = cursor.eat("USING");
    while has_more {
        let start = cursor.position();
        let is_null = cursor.is_word("NULL");
        let is_signed = cursor.eat_op(Op::Minus);
        let kind = cursor.next()?.kind;
        let written = cursor.text.get(start..cursor.end_of_last())?;
        let as_written = || UsingArgument::Value(ParameterValue::Literal(written.to_vec()));
        list.push(match kind {
            TokenKind::Int | TokenKind::Decimal | TokenKind::Float => as_written(),
            _ if is_signed => return None,
            TokenKind::UserVar => UsingArgument::Variable(written),
            TokenKind::Str => {
                UsingArgument::Value(ParameterValue::Text(unescape(written, cursor.mode)?.into()))
            }
            _ if is_null => as_written(),
            _ => return None,
        });
        has_more = cursor.eat_op(Op::Comma);
    }
    cursor.at_end().then_some(list)
}

/// Substitutes `values` for the `?` markers in order, preserving result column names. The error describes a
/// parameter position where a literal would have a different meaning.
pub fn substitute(
    text: &[u8],
    tokens: &[Token],
    mode: LexMode,
    flavor: Flavor,
    values: &[ParameterValue],
) -> Result<Vec<u8>, &'static str> {
    let start = Cursor::new(text, tokens, mode);
    if !flavor.mariadb {
        check_mixed_types(start, values)?;
    }
    let mut splices = Splices::default();
    let mut values = values.iter();
    // For each open parenthesis, whether it encloses a list of plain values.
    let mut lists = Vec::new();
    let mut closed_a_list = false;
    for (at, token) in tokens.iter().enumerate() {
        let before = start.at(at.saturating_sub(1));
        match token.kind {
            TokenKind::Op(Op::LParen) => {
                let mut words = ["IN", "VALUES", "VALUE", "ROW"].iter();
                let is_next_row = closed_a_list
                    && before.is_op(Op::Comma)
                    && lists.is_empty()
                    && start.at(at.saturating_sub(2)).is_op(Op::RParen);
                lists.push(is_next_row || words.any(|w| before.is_word(w)));
            }
            TokenKind::Op(Op::RParen) => closed_a_list = lists.pop() == Some(true),
            TokenKind::Word if start.at(at).is_word("SELECT") => {
                closed_a_list = false;
                lists.last_mut().into_iter().for_each(|list| *list = false);
            }
            TokenKind::Param => {
                let is_plain = is_plain_value(start.at(at), lists.last() == Some(&true));
                // MariaDB treats a parameter like a literal. MySQL infers its type from the context.
                if !is_plain && !flavor.mariadb && !start.is_word("CALL") {
                    return Err("in an expression, on MySQL servers");
                }
                if tokens.get(at + 1).is_some_and(|t| t.kind == TokenKind::Str) {
                    return Err("directly before a string literal");
                }
                let value = values.next().ok_or("without a value")?;
                let value = if is_row_count(start.at(at)) {
                    row_count(value, flavor).ok_or("of LIMIT that is not an integer")?
                } else {
                    literal(value, is_plain, mode)
                };
                splices.replace(token.range(), [b" ", &value[..], b" "].concat());
            }
            _ => {}
        }
    }
    splices.keep_column_names(text, tokens);
    Ok(splices.apply(text))
}

/// True if the `?` at the cursor is only compared, stored or used as a row count, not computed with.
fn is_plain_value(cursor: Cursor<'_>, is_in_list: bool) -> bool {
    let back = |n: usize| cursor.at(cursor.index.saturating_sub(n));
    let before = back(1);
    let after = cursor.peek_at(1).map(|t| t.kind);
    let compares = [
        Op::Eq,
        Op::Lt,
        Op::Gt,
        Op::Le,
        Op::Ge,
        Op::Ne,
        Op::NullSafeEq,
    ];
    let words = ["LIKE", "BETWEEN", "LIMIT", "OFFSET"];
    let begins = compares.iter().any(|op| before.is_op(*op))
        || words.iter().any(|w| before.is_word(w))
        || before.is_word("AND") && back(3).is_word("BETWEEN")
        || before.is_op(Op::Comma) && (is_in_list || back(3).is_word("LIMIT"))
        || before.is_op(Op::LParen) && is_in_list;
    let ends = match after {
        None | Some(TokenKind::Op(Op::Comma | Op::RParen | Op::Semicolon)) => true,
        Some(TokenKind::Word) => !["DIV", "MOD", "COLLATE"]
            .iter()
            .any(|w| cursor.is_word_at(1, w)),
        Some(_) => false,
    };
    begins && ends
}

/// True if the `?` at the cursor is an argument of LIMIT, OFFSET or FETCH.
fn is_row_count(cursor: Cursor<'_>) -> bool {
    let back = |n: usize| cursor.at(cursor.index.saturating_sub(n));
    back(1).is_word("LIMIT")
        || back(1).is_word("OFFSET")
        || back(2).is_word("FETCH")
        || back(1).is_op(Op::Comma) && back(3).is_word("LIMIT")
}

/// Returns the digits of an integer row count. MariaDB also accepts `'2'` and `2.0`.
fn row_count(value: &ParameterValue, flavor: Flavor) -> Option<Vec<u8>> {
    let written = match value {
        ParameterValue::Unsigned(digits) => digits.as_str(),
        ParameterValue::Literal(written) => str::from_utf8(written).ok()?,
        ParameterValue::Text(text) if flavor.mariadb => str::from_utf8(text).ok()?,
        _ => return None,
    };
    let mut digits = written;
    if flavor.mariadb {
        digits = digits.strip_suffix("e0").unwrap_or(digits);
        if let Some((whole, fraction)) = digits.split_once('.') {
            digits = fraction.bytes().all(|b| b == b'0').then_some(whole)?;
        }
    }
    let is_integer = !digits.is_empty() && digits.bytes().all(|b| b.is_ascii_digit());
    is_integer.then(|| digits.into())
}

/// Refuses an IN list or BETWEEN that has a parameter and mixes strings and numbers. As literals they would
/// all be compared as DOUBLE, whereas MySQL gives each parameter the type of the column.
pub fn check_mixed_types(start: Cursor<'_>, values: &[ParameterValue]) -> Result<(), &'static str> {
    if mixes_types(start, start.rest(), values) {
        Err("in an IN list or a BETWEEN that mixes strings and numbers, on MySQL servers")
    } else {
        Ok(())
    }
}

fn mixes_types(start: Cursor<'_>, tokens: &[Token], values: &[ParameterValue]) -> bool {
    let mut values = values.iter();
    // For each value token, whether it is a string.
    let is_string = Vec::from_iter(tokens.iter().map(|token| match token.kind {
        TokenKind::Str => Some(true),
        TokenKind::Int | TokenKind::Decimal | TokenKind::Float => Some(false),
        TokenKind::Param => match values.next()? {
            ParameterValue::Text(_) | ParameterValue::Bytes(_) => Some(true),
            ParameterValue::Literal(word) if word.eq_ignore_ascii_case(b"NULL") => None,
            ParameterValue::Literal(_) | ParameterValue::Unsigned(_) => Some(false),
        },
        _ => None,
    }));
    (0..tokens.len()).any(|at| {
        let items = compared_together(start.at(at));
        let has = |kind| items.iter().any(|n| is_string.get(*n) == Some(&Some(kind)));
        let is_parameter = |n: &usize| tokens.get(*n).is_some_and(|t| t.kind == TokenKind::Param);
        has(true) && has(false) && items.iter().any(is_parameter)
    })
}

/// Returns the token indexes of the IN list items, or of the BETWEEN bounds, at the cursor.
fn compared_together(cursor: Cursor<'_>) -> Vec<usize> {
    let at = cursor.index;
    if cursor.is_word("BETWEEN") && cursor.is_word_at(2, "AND") {
        return vec![
            at + 1,
            at + 3 + usize::from(cursor.at(at + 3).is_op(Op::Minus)),
        ];
    }
    let mut items = Vec::new();
    if !cursor.is_word("IN") || !cursor.at(at + 1).is_op(Op::LParen) {
        return items;
    }
    let mut depth = 0;
    for n in 2.. {
        match cursor.peek_at(n).map(|t| t.kind) {
            Some(TokenKind::Op(Op::LParen)) => depth += 1,
            Some(TokenKind::Op(Op::RParen)) if depth > 0 => depth -= 1,
            None | Some(TokenKind::Op(Op::RParen)) => break,
            _ if depth > 0 => {}
            _ if cursor.is_word_at(n, "SELECT") => return Vec::new(),
            _ => items.push(at + n),
        }
    }
    items
}

fn literal(value: &ParameterValue, is_plain: bool, mode: LexMode) -> Vec<u8> {
    match value {
        ParameterValue::Literal(written) => written.clone(),
        // The planner can route on a plain integer.
        ParameterValue::Unsigned(digits) if is_plain => digits.clone().into(),
        ParameterValue::Unsigned(digits) => format!("CAST({digits} AS UNSIGNED)").into(),
        ParameterValue::Bytes(bytes) => [b"_binary", &quoted(bytes, mode)[..]].concat(),
        ParameterValue::Text(text) => quoted(text, mode),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Lexed;

    fn filled(text: &str, mariadb: bool, value: ParameterValue) -> Result<String, &'static str> {
        let mode = LexMode::default();
        let flavor = Flavor {
            mariadb,
            ..Flavor::default()
        };
        let lexed = Lexed::new(text.as_bytes(), mode, flavor).unwrap();
        let values = vec![value; text.matches('?').count()];
        let text = substitute(text.as_bytes(), &lexed.tokens, mode, flavor, &values)?;
        let words: Vec<_> = str::from_utf8(&text).unwrap().split_whitespace().collect();
        Ok(words.join(" "))
    }

    #[test]
    fn values_keep_their_meaning_and_columns_their_names() {
        let unsigned = ParameterValue::Unsigned("7".into());
        assert_eq!(
            filled("SELECT ?-9 FROM t WHERE a=?", true, unsigned).unwrap(),
            "SELECT CAST(7 AS UNSIGNED) -9 AS `?-9` FROM t WHERE a= 7"
        );
        let text = ParameterValue::Text(br"' OR \".to_vec());
        assert_eq!(
            filled("DO ?", true, text.clone()).unwrap(),
            r"DO ''' OR \\'"
        );
        assert!(filled("SELECT ? 'name'", true, text).is_err());
    }

    #[test]
    fn on_mysql_parameters_in_expressions_are_refused() {
        let on_mysql = |text| filled(text, false, ParameterValue::Literal("1".into()));
        for plain in [
            "SELECT a FROM t WHERE a IN (?, ?) AND b BETWEEN ? AND ? OR c LIKE ? LIMIT ?, ?",
            "INSERT INTO t VALUES (?, f(a), ?), (?, 1, ?) ON DUPLICATE KEY UPDATE v = ?",
        ] {
            assert!(on_mysql(plain).is_ok(), "{plain}");
        }
        for computed in [
            "SELECT ? FROM t",
            "SELECT a FROM t ORDER BY a, ?",
            "SELECT a FROM t WHERE a = ? + 1",
            "SELECT a FROM t WHERE a IN (SELECT b FROM u ORDER BY b, ?)",
            "INSERT INTO t VALUES (f(?))",
        ] {
            assert!(on_mysql(computed).is_err(), "{computed}");
        }
    }

    #[test]
    fn on_mysql_mixed_strings_and_numbers_are_refused() {
        let text = || ParameterValue::Text("7".into());
        for mixed in [
            "DO b IN (?, 6)",
            "DO b NOT IN (f(1), -6, ?)",
            "DO b BETWEEN ? AND -6",
        ] {
            assert!(filled(mixed, false, text()).is_err(), "{mixed}");
            assert!(filled(mixed, true, text()).is_ok(), "{mixed}");
        }
        for alike in [
            "DO b IN (?, '6', f(1), NULL) AND c IN (1, 'x')",
            "DO b IN (SELECT 1 FROM t WHERE a = ?)",
            "DO b BETWEEN ? AND ? AND 1",
        ] {
            assert!(filled(alike, false, text()).is_ok(), "{alike}");
        }
    }

    #[test]
    fn limit_must_be_an_integer() {
        let limit = |mariadb, value| filled("SELECT 1 LIMIT ?, ?", mariadb, value);
        let number = |n: &str| ParameterValue::Literal(n.into());
        for two in [
            ParameterValue::Text("2".into()),
            number("2.0"),
            number("2e0"),
        ] {
            assert_eq!(limit(true, two.clone()).unwrap(), "SELECT 1 LIMIT 2 , 2");
            assert!(limit(false, two).is_err());
        }
        for other in ["2.5", "-1", "NULL", "2.0e1"] {
            assert!(limit(true, number(other)).is_err(), "{other}");
        }
    }

    #[test]
    fn using_accepts_variables_and_literals() {
        let read = |text: &'static str| {
            let mode = LexMode::default();
            let lexed = Lexed::new(text.as_bytes(), mode, Flavor::default()).unwrap();
            let c = Cursor::new(text.as_bytes(), &lexed.tokens, mode);
            parse_using(c).map(|list| list.len())
        };
        assert_eq!(read(";"), Some(0));
        assert_eq!(read("USING @a, -1.5, 'x', null;"), Some(4));
        for other in [
            "USING",
            "USING @a,",
            "USING @a + 1",
            "USING -@a",
            "USING DEFAULT",
        ] {
            assert_eq!(read(other), None, "{other}");
        }
    }
}
