//! Finds calls of functions that are not known to be built in. Works on tokens, so that it also covers syntax
//! that the parser does not support.

use crate::parse::functions::{self, NameQuoting};
use crate::parse::tokens::{has_column_list, is_any_word, is_word};
use sql::cursor::{Cursor, is_op_at};
use sql::ident::{is_one_of, name_of};
use sql::outline::SELECT_MODIFIERS;
use sql::{Flavor, LexMode, Op, Token, TokenKind, budget};

/// Keywords that can precede a parenthesis without being a function call.
const NON_CALL_KEYWORDS: [&str; 82] = [
    "UPDATE",
    "IN",
    "VALUES",
    "VALUE",
    "AND",
    "OR",
    "NOT",
    "XOR",
    "EXISTS",
    "OVER",
    "ON",
    "USING",
    "FROM",
    "JOIN",
    "STRAIGHT_JOIN",
    "TABLE",
    "WHERE",
    "HAVING",
    "BY",
    "SELECT",
    "DISTINCT",
    "ALL",
    "ANY",
    "SOME",
    "UNION",
    "EXCEPT",
    "INTERSECT",
    "AS",
    "WHEN",
    "THEN",
    "ELSE",
    "CASE",
    "BETWEEN",
    "LIKE",
    "REGEXP",
    "RLIKE",
    "DIV",
    "INTERVAL",
    "LIMIT",
    "OFFSET",
    "KEY",
    "INDEX",
    "PARTITION",
    "GROUP",
    "WITH",
    "EXPLAIN",
    "IS",
    "DECIMAL",
    "NUMERIC",
    "CHAR",
    "VARCHAR",
    "NCHAR",
    "BINARY",
    "VARBINARY",
    "DATETIME",
    "TIME",
    "LINES",
    "ROWS",
    "INT",
    "DOUBLE",
    "FLOAT",
    "TINYINT",
    "SMALLINT",
    "MEDIUMINT",
    "INTEGER",
    "BIGINT",
    "REAL",
    "FIXED",
    "DEC",
    "BIT",
    "TIMESTAMP",
    "YEAR",
    "DAY_SECOND",
    "DISTINCTROW",
    "HIGH_PRIORITY",
    "SQL_NO_CACHE",
    "SQL_CACHE",
    "SQL_CALC_FOUND_ROWS",
    "SQL_BUFFER_RESULT",
    "SQL_SMALL_RESULT",
    "SQL_BIG_RESULT",
    "SEPARATOR",
];

/// Keywords that only look like calls but need features that temporary tables lack.
const CALL_LIKE_KEYWORDS: [&str; 1] = ["MATCH"];

/// Built-in functions that must be followed directly by the parenthesis. With a space the name refers to a
/// stored function, unless sql_mode has IGNORE_SPACE.
const WITHOUT_SPACE: [&str; 47] = [
    "ADDDATE",
    "BIT_AND",
    "BIT_OR",
    "BIT_XOR",
    "CAST",
    "COUNT",
    "CUME_DIST",
    "CURDATE",
    "CURTIME",
    "DATE_ADD",
    "DATE_SUB",
    "DENSE_RANK",
    "EXTRACT",
    "FIRST_VALUE",
    "GROUP_CONCAT",
    "JSON_ARRAYAGG",
    "JSON_OBJECTAGG",
    "LAG",
    "LEAD",
    "MAX",
    "MEDIAN",
    "MID",
    "MIN",
    "NOW",
    "NTH_VALUE",
    "NTILE",
    "PERCENTILE_CONT",
    "PERCENTILE_DISC",
    "PERCENT_RANK",
    "POSITION",
    "RANK",
    "SESSION_USER",
    "STD",
    "STDDEV",
    "STDDEV_POP",
    "STDDEV_SAMP",
    "SUBDATE",
    "SUBSTR",
    "SUBSTRING",
    "SUM",
    "SYSDATE",
    "SYSTEM_USER",
    "TRIM",
    "TRIM_ORACLE",
    "VARIANCE",
    "VAR_POP",
    "VAR_SAMP",
];

/// True for a built-in function whose name refers to a stored function when a space follows it.
pub(super) fn needs_no_space(name: &str) -> bool {
    is_one_of(name, &WITHOUT_SPACE)
}

/// Functions that are built in only with arguments; without any, servers look for a stored function.
const WITH_ARGUMENTS: [&str; 7] = [
    "GEOMETRYCOLLECTION",
    "LINESTRING",
    "MULTILINESTRING",
    "MULTIPOINT",
    "MULTIPOLYGON",
    "POINT",
    "POLYGON",
];

/// True if the context shows that a non-reserved keyword is used as syntax and not as a function name.
fn is_grammar(text: &[u8], tokens: &[Token], at: usize, name: &str) -> bool {
    let before = at.checked_sub(1).and_then(|i| tokens.get(i));
    let word = |words: &[&[u8]]| before.is_some_and(|t| is_any_word(text, *t, words));
    let kind = before.map(|t| t.kind);
    let is_value = matches!(
        kind,
        Some(TokenKind::Str | TokenKind::Param | TokenKind::Op(Op::RParen))
    );
    let is = |i: usize, w: &[u8]| tokens.get(i).is_some_and(|t| is_word(text, *t, w));
    match name.to_ascii_uppercase().as_str() {
        "COLUMNS" | "ESCAPE" | "AGAINST" => is_value,
        "ANALYSE" => word(&[b"PROCEDURE"]),
        // VALUES(column) is an argument.
        "LATERAL" => {
            is(at + 2, b"SELECT")
                || is(at + 2, b"WITH")
                || is(at + 2, b"VALUES") && is(at + 3, b"ROW")
        }
        "DO" => is(at + 2, b"SELECT") || text[..tokens[at].start as usize].trim_ascii().is_empty(),
        "JSON_TABLE" => has_path_and_columns(text, &tokens[at + 1..]),
        "OF" => word(&[b"AS", b"UPDATE", b"SHARE"]),
        _ => false,
    }
}

/// True for `(..., 'path' COLUMNS (`, which no argument list contains. A preceding FROM is not enough,
/// because a call can follow FROM too.
fn has_path_and_columns(text: &[u8], group: &[Token]) -> bool {
    let mut c = Cursor::new(text, group, LexMode::default()).at(1);
    let is_path = |c: &Cursor<'_>| c.peek().is_some_and(|t| t.kind == TokenKind::Str);
    c.skip_until(|c| c.is_op(Op::RParen) || is_path(c) && c.is_word_at(1, "COLUMNS"));
    is_path(&c) && c.is_op_at(2, Op::LParen)
}

/// False for a modifier such as SQL_CACHE that does not follow SELECT: it may be a function name.
fn is_modifier_in_place(text: &[u8], tokens: &[Token], at: usize, name: &str) -> bool {
    let starts = |name: &str| name.len() > 4 && name[..4].eq_ignore_ascii_case("SQL_");
    if !name.is_ascii() || !starts(name) {
        return true;
    }
    // DISTINCT and ALL also occur in aggregate calls.
    let is_modifier = |t: &&Token| is_any_word(text, **t, &SELECT_MODIFIERS);
    let verb = tokens[..at].iter().rfind(|t| !is_modifier(t));
    verb.is_some_and(|t| is_word(text, *t, b"SELECT"))
}

/// The name of the first apparent call of a stored or loadable function.
pub(crate) fn stored_call(text: &[u8], tokens: &[Token], flavor: Flavor) -> Option<String> {
    let at = stored_calls(text, tokens, flavor).next()?;
    name_of(text, tokens[at])
}

/// The token indexes of the names of all apparent stored or loadable function calls.
pub fn stored_calls(text: &[u8], tokens: &[Token], flavor: Flavor) -> impl Iterator<Item = usize> {
    find(text, tokens, flavor, &CALL_LIKE_KEYWORDS)
}

/// The name of the first apparent call of a function that is not known to be built in, in any syntax.
pub(crate) fn unknown_call(text: &[u8], tokens: &[Token], flavor: Flavor) -> Option<String> {
    let at = find(text, tokens, flavor, &[]).next()?;
    name_of(text, tokens[at])
}

/// The token indexes of MATCH, AGAINST and similar keywords, which look like calls and need the base table.
pub(crate) fn base_table_keywords(
    text: &[u8],
    tokens: &[Token],
    flavor: Flavor,
) -> impl Iterator<Item = usize> {
    let functions: Vec<usize> = stored_calls(text, tokens, flavor).collect();
    find(text, tokens, flavor, &[]).filter(move |at| functions.binary_search(at).is_err())
}

fn find(
    text: &[u8],
    tokens: &[Token],
    flavor: Flavor,
    also: &'static [&'static str],
) -> impl Iterator<Item = usize> {
    let is = move |i: usize, op| is_op_at(tokens, i, op);
    (0..tokens.len()).filter(move |i| {
        let t = &tokens[*i];
        let i = *i;
        if !is(i + 1, Op::LParen) {
            return false;
        }
        let Some(name) = name_of(text, *t) else {
            return false;
        };
        let quoted = t.kind != TokenKind::Word;
        let qualified = i > 0 && is(i - 1, Op::Dot);
        let mut keywords = NON_CALL_KEYWORDS.iter().chain(also);
        let keyword = !quoted && !qualified && keywords.any(|w| name.eq_ignore_ascii_case(w));
        // MySQL has removed this modifier, so there it is a name even after SELECT.
        let is_dropped = !flavor.mariadb && name.eq_ignore_ascii_case("SQL_CACHE");
        let keyword = keyword && !is_dropped && is_modifier_in_place(text, tokens, i, &name);
        let is_stored_form = needs_no_space(&name) && tokens[i + 1].start != t.end;
        let empty = is(i + 2, Op::RParen);
        let is_stored_form = is_stored_form || empty && is_one_of(&name, &WITH_ARGUMENTS);
        let known = !qualified
            && !is_stored_form
            && functions::find(&name, NameQuoting::of(quoted), flavor).is_some();
        // Some of these keywords need features that temporary tables lack.
        let base_table_keywords = is_one_of(&name, &["AGAINST", "OF"]);
        let may_be_grammar = !quoted && !qualified && (!base_table_keywords || !also.is_empty());
        let is_member_of =
            !quoted && name.eq_ignore_ascii_case("OF") && follows_member(text, tokens, i);
        let keyword =
            keyword || is_member_of || may_be_grammar && is_grammar(text, tokens, i, &name);
        let names_columns = has_column_list(text, tokens, i)
            || is_column_list(text, tokens, i)
            || is_alias(text, tokens, i);
        !(keyword || known || names_columns)
    })
}

/// True after MEMBER, where no call can occur.
fn follows_member(text: &[u8], tokens: &[Token], at: usize) -> bool {
    let before = at.checked_sub(1).and_then(|i| tokens.get(i));
    before.is_some_and(|t| is_word(text, *t, b"MEMBER"))
}

/// True for `(SELECT ...) AS q (a, b)`, and for `SET a = 1 AS q (b)` of an INSERT.
fn is_alias(text: &[u8], tokens: &[Token], at: usize) -> bool {
    let before = |n: usize| at.checked_sub(n).and_then(|i| tokens.get(i));
    let is_as = before(1).is_some_and(|t| is_word(text, *t, b"AS"));
    let preceding = before(if is_as { 2 } else { 1 });
    let is_upsert = || {
        let mut rest = tokens
            .iter()
            .skip(at)
            .inspect(|_| budget::spend(1))
            .skip_while(|t| t.kind != TokenKind::Op(Op::RParen));
        rest.nth(2).is_some_and(|t| is_word(text, *t, b"DUPLICATE"))
    };
    preceding.is_some_and(|t| t.kind == TokenKind::Op(Op::RParen)) || is_as && is_upsert()
}

/// True for `q (a, b) AS (` in a WITH clause.
fn is_column_list(text: &[u8], tokens: &[Token], at: usize) -> bool {
    let mut c = Cursor::new(text, tokens, LexMode::default()).at(at + 1);
    c.name_list().is_some() && c.eat("AS") && c.is_op(Op::LParen)
}
