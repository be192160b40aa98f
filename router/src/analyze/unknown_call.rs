//! Calls of functions that are not known to be built in, found in the tokens: for statements whose syntax the
//! parser may not know.

use crate::functions;
use crate::traits::is_word;
use sql::ident::name_of;
use sql::outline::SELECT_MODIFIERS;
use sql::{Flavor, Op, Token, TokenKind};

/// Words that stand in front of a parenthesis without calling anything.
const NO_CALLS: [&str; 82] = [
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

/// Words that only look like calls, but need what copies of rows lack.
const LIKE_CALLS: [&str; 1] = ["MATCH"];

/// Built-in functions that are called without a space before the parenthesis alone: with one, a stored
/// function of the name is, unless sql_mode has IGNORE_SPACE.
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

/// True for the name of a built-in function that is another's with a space behind it.
pub(super) fn needs_no_space(name: &str) -> bool {
    let mut names = WITHOUT_SPACE.iter();
    names.any(|w| name.eq_ignore_ascii_case(w))
}

/// Built in with arguments; without any, servers look for a stored function.
const WITH_ARGUMENTS: [&str; 7] = [
    "GEOMETRYCOLLECTION",
    "LINESTRING",
    "MULTILINESTRING",
    "MULTIPOINT",
    "MULTIPOLYGON",
    "POINT",
    "POLYGON",
];

/// True for a word of the grammar that servers let functions be called, too: what stands around it tells.
fn is_grammar(text: &[u8], tokens: &[Token], at: usize, name: &str) -> bool {
    let before = at.checked_sub(1).and_then(|i| tokens.get(i));
    let word = |words: &[&[u8]]| before.is_some_and(|t| words.iter().any(|w| is_word(text, *t, w)));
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

/// True for `(..., 'path' COLUMNS (`, which no list of arguments has. A call can stand behind FROM too.
fn has_path_and_columns(text: &[u8], group: &[Token]) -> bool {
    let mut depth = 0usize;
    for three in group.windows(3) {
        match three[0].kind {
            TokenKind::Op(Op::LParen) => depth += 1,
            TokenKind::Op(Op::RParen) if depth <= 1 => return false,
            TokenKind::Op(Op::RParen) => depth -= 1,
            TokenKind::Str if depth == 1 && is_word(text, three[1], b"COLUMNS") => {
                return three[2].kind == TokenKind::Op(Op::LParen);
            }
            _ => {}
        }
    }
    false
}

/// False for a word such as SQL_CACHE that does not stand behind SELECT: a function can be called that.
fn is_modifier_in_place(text: &[u8], tokens: &[Token], at: usize, name: &str) -> bool {
    let starts = |name: &str| name.len() > 4 && name[..4].eq_ignore_ascii_case("SQL_");
    if !name.is_ascii() || !starts(name) {
        return true;
    }
    // DISTINCT and ALL also stand in calls of aggregates.
    let is_modifier = |t: &&Token| {
        SELECT_MODIFIERS
            .iter()
            .any(|w| is_word(text, **t, w.as_bytes()))
    };
    let verb = tokens[..at].iter().rfind(|t| !is_modifier(t));
    verb.is_some_and(|t| is_word(text, *t, b"SELECT"))
}

/// A function that is stored in a database or loaded, as far as one can tell.
pub(crate) fn stored_call(text: &[u8], tokens: &[Token], flavor: Flavor) -> Option<String> {
    let at = stored_calls(text, tokens, flavor).next()?;
    name_of(text, tokens[at])
}

/// Where the names of such functions stand.
pub fn stored_calls(text: &[u8], tokens: &[Token], flavor: Flavor) -> impl Iterator<Item = usize> {
    find(text, tokens, flavor, &LIKE_CALLS)
}

/// The first thing that looks like a call of a function which is not known to be built in, whatever the
/// statement's syntax is.
pub(crate) fn unknown_call(text: &[u8], tokens: &[Token], flavor: Flavor) -> Option<String> {
    let at = find(text, tokens, flavor, &[]).next()?;
    name_of(text, tokens[at])
}

/// Where MATCH, AGAINST and the like stand: they only look like calls, and need the real table.
pub(crate) fn needs_table(
    text: &[u8],
    tokens: &[Token],
    flavor: Flavor,
) -> impl Iterator<Item = usize> {
    let functions: Vec<usize> = stored_calls(text, tokens, flavor).collect();
    find(text, tokens, flavor, &[]).filter(move |at| !functions.contains(at))
}

fn find(
    text: &[u8],
    tokens: &[Token],
    flavor: Flavor,
    also: &'static [&'static str],
) -> impl Iterator<Item = usize> {
    let is = move |i: usize, op| tokens.get(i).map(|t| t.kind) == Some(TokenKind::Op(op));
    (0..tokens.len()).filter(move |i| {
        let (i, t) = (*i, &tokens[*i]);
        if !is(i + 1, Op::LParen) {
            return false;
        }
        let Some(name) = name_of(text, *t) else {
            return false;
        };
        let quoted = t.kind != TokenKind::Word;
        let qualified = i > 0 && is(i - 1, Op::Dot);
        let mut keywords = NO_CALLS.iter().chain(also);
        let keyword = !quoted && !qualified && keywords.any(|w| name.eq_ignore_ascii_case(w));
        // MySQL has dropped this modifier, so it is a name there even behind SELECT.
        let is_dropped = !flavor.mariadb && name.eq_ignore_ascii_case("SQL_CACHE");
        let keyword = keyword && !is_dropped && is_modifier_in_place(text, tokens, i, &name);
        let apart = needs_no_space(&name) && tokens[i + 1].start != t.end;
        let empty = is(i + 2, Op::RParen);
        let apart = apart || empty && WITH_ARGUMENTS.iter().any(|w| name.eq_ignore_ascii_case(w));
        let known = !qualified && !apart && functions::find(&name, quoted, flavor).is_some();
        // Copies of rows lack what some of them need.
        let needs_table = ["AGAINST", "OF"]
            .iter()
            .any(|w| name.eq_ignore_ascii_case(w));
        let may_be_grammar = !quoted && !qualified && (!needs_table || !also.is_empty());
        let is_member_of =
            !quoted && name.eq_ignore_ascii_case("OF") && follows_member(text, tokens, i);
        let keyword =
            keyword || is_member_of || may_be_grammar && is_grammar(text, tokens, i, &name);
        let names_columns = crate::names::has_column_list(text, tokens, i)
            || is_column_list(text, tokens, i)
            || is_alias(text, tokens, i);
        !(keyword || known || names_columns)
    })
}

/// True behind MEMBER, where no call can stand.
fn follows_member(text: &[u8], tokens: &[Token], at: usize) -> bool {
    let before = at.checked_sub(1).and_then(|i| tokens.get(i));
    before.is_some_and(|t| is_word(text, *t, b"MEMBER"))
}

/// True for `(SELECT ...) AS q (a, b)`, and for `SET a = 1 AS q (b)` of an INSERT.
fn is_alias(text: &[u8], tokens: &[Token], at: usize) -> bool {
    let before = |n: usize| at.checked_sub(n).and_then(|i| tokens.get(i));
    let is_as = before(1).is_some_and(|t| crate::traits::is_word(text, *t, b"AS"));
    let behind = before(if is_as { 2 } else { 1 });
    let is_upsert = || {
        let mut rest = tokens
            .iter()
            .skip(at)
            .skip_while(|t| t.kind != TokenKind::Op(Op::RParen));
        rest.nth(2).is_some_and(|t| is_word(text, *t, b"DUPLICATE"))
    };
    behind.is_some_and(|t| t.kind == TokenKind::Op(Op::RParen)) || is_as && is_upsert()
}

/// True for `q (a, b) AS (` of a WITH.
fn is_column_list(text: &[u8], tokens: &[Token], at: usize) -> bool {
    let op = |t: &Token, op| t.kind == TokenKind::Op(op);
    let mut rest = tokens.iter().skip(at + 2);
    for t in rest.by_ref() {
        if op(t, Op::RParen) {
            break;
        }
        if !op(t, Op::Comma) && name_of(text, *t).is_none() {
            return false;
        }
    }
    let is_as = rest
        .next()
        .is_some_and(|t| crate::traits::is_word(text, *t, b"AS"));
    is_as && rest.next().is_some_and(|t| op(t, Op::LParen))
}
