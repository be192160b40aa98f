//! sqlparser, fed with our tokens.
//!
//! The parser never sees text: it gets the tokens of our lexer, so version comments, sql_mode and
//! positions are ours. A position is a byte: line 1, column byte + 1. What the parser is known to
//! read differently from MySQL is listed in [`Doubt`]; a statement with a doubt may be sent whole to
//! a place that holds all its tables, but nothing is concluded from its conditions.

mod change;
mod doubt;
mod plain;
mod prefix;
mod share;

pub use change::verb_at;
pub use doubt::Doubt;
pub use plain::is_plain_select;

use self::doubt::doubt;
use self::prefix::{Prefix, operand_end};
use crate::ident::name_of;
use crate::lexer::{Op, Token, TokenKind};
use crate::literal::unescape;
use crate::mode::LexMode;
use crate::name_case::as_kept;
use change::{joining_commas, parser_order, target_stars};
use sqlparser::ast::Statement as Ast;
use sqlparser::dialect::MySqlDialect;
use sqlparser::parser::Parser;
use sqlparser::tokenizer::{Location, Span, Token as Pt, TokenWithSpan, Word};

/// Limits that keep the recursive parser within its stack.
const OPERATORS_MAX: usize = 5_000;
/// UNION, EXCEPT and INTERSECT in one statement.
const SET_OPERATIONS_MAX: usize = 200;
/// Nested parentheses.
const DEPTH_MAX: usize = 100;

/// Why there is no tree.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ParseError {
    /// The parser does not know this SQL.
    #[error("{0}")]
    Syntax(String),
    /// Too many operators, unions or parentheses to parse safely.
    #[error("the statement has more than {max} {what}")]
    TooLarge {
        /// What there is too much of.
        what: &'static str,
        /// How much is allowed.
        max: usize,
    },
}

/// A parsed statement and what to doubt about it.
#[derive(Debug, Clone)]
pub struct Parsed {
    /// The tree.
    pub ast: Box<Ast>,
    /// Why its conditions must not be used, if so.
    pub doubt: Option<Doubt>,
}

/// Parses one statement.
pub fn parse(text: &[u8], tokens: &[Token], mode: LexMode) -> Result<Parsed, ParseError> {
    check_size(text, tokens)?;
    let out = parser_tokens(text, tokens, mode);
    let mut parser = Parser::new(&MySqlDialect {}).with_tokens_with_locations(out);
    let ast = parser
        .parse_statement()
        .map_err(|e| ParseError::Syntax(e.to_string()))?;
    let next = parser.next_token();
    if !matches!(next.token, Pt::EOF | Pt::SemiColon) {
        return Err(ParseError::Syntax(format!("unexpected {}", next.token)));
    }
    Ok(Parsed {
        ast: Box::new(ast),
        doubt: doubt(text, tokens, mode),
    })
}

/// The tokens as the parser reads them right, each with the place of the one that it stands for.
fn parser_tokens(text: &[u8], tokens: &[Token], mode: LexMode) -> Vec<TokenWithSpan> {
    let mut out = Vec::with_capacity(tokens.len() + 1);
    let (commas, stars) = (joining_commas(text, tokens), target_stars(text, tokens));
    // Operators whose operands have not ended, with the last tokens of these.
    let mut open: Vec<(Prefix, usize)> = Vec::new();
    for i in parser_order(text, tokens) {
        if is_modifier(text, tokens, i) || stars.contains(&i) || share::fills(text, tokens, i) {
            continue;
        }
        let span = span(tokens[i]);
        let placed = |token| TokenWithSpan { token, span };
        if commas.contains(&i) {
            out.extend(["CROSS", "JOIN"].map(Pt::make_keyword).map(placed));
        } else if let Some(prefix) = Prefix::at(text, tokens, i)
            && let Some(end) = operand_end(text, tokens, i)
        {
            out.extend(prefix.opening().map(placed));
            open.push((prefix, end));
        } else if is_remainder(text, tokens, i) {
            out.push(placed(Pt::Mod));
        } else {
            let token = by_place(text, tokens, i).or_else(|| convert(text, tokens[i], mode));
            out.extend(token.map(placed));
        }
        if let Some((prefix, _)) = open.pop_if(|(_, end)| *end == i) {
            out.extend(prefix.closing().map(placed));
        }
    }
    out
}

/// Words behind SELECT that say how a server is to work, not what the rows are.
const SELECT_MODIFIERS: [&str; 8] = [
    "HIGH_PRIORITY",
    "STRAIGHT_JOIN",
    "SQL_SMALL_RESULT",
    "SQL_BIG_RESULT",
    "SQL_BUFFER_RESULT",
    "SQL_CACHE",
    "SQL_NO_CACHE",
    "SQL_CALC_FOUND_ROWS",
];
/// The same behind UPDATE and DELETE, and IGNORE, which concerns each row by itself.
const WRITE_MODIFIERS: [&str; 3] = ["LOW_PRIORITY", "QUICK", "IGNORE"];

/// True for a modifier behind its verb: the parser would take it for a column or a table, and STRAIGHT_JOIN
/// may be taken for a join.
pub fn is_modifier(text: &[u8], tokens: &[Token], at: usize) -> bool {
    let word = |i: usize, list: &[&str]| {
        let t = tokens[i];
        let w = &text[t.range()];
        t.kind == TokenKind::Word && list.iter().any(|m| w.eq_ignore_ascii_case(m.as_bytes()))
    };
    let behind = |list: &[&str], also: &[&str]| match word(at, list) {
        true => (0..at).rev().find(|i| !word(*i, list) && !word(*i, also)),
        false => None,
    };
    if let Some(verb) = behind(&WRITE_MODIFIERS, &[]) {
        return word(verb, &["UPDATE", "DELETE"]) && verb == verb_at(text, tokens);
    }
    behind(
        &SELECT_MODIFIERS,
        &["ALL", "DISTINCT", "DISTINCTROW", "UNIQUE"],
    )
    .is_some_and(|i| {
        let qualified = i > 0 && tokens[i - 1].kind == TokenKind::Op(Op::Dot);
        word(i, &["SELECT"]) && !qualified
    })
}

/// True for the operator MOD, which the parser knows as `%` only. The function has two arguments.
fn is_remainder(text: &[u8], tokens: &[Token], at: usize) -> bool {
    let op = |i: usize, op| tokens.get(i).map(|t| t.kind) == Some(TokenKind::Op(op));
    if !is_word(text, tokens, at, b"MOD") || at == 0 || op(at - 1, Op::Dot) || op(at + 1, Op::Dot) {
        return false;
    }
    if !op(at + 1, Op::LParen) || is_word(text, tokens, at + 2, b"SELECT") {
        return true;
    }
    let mut depth = 0usize;
    for t in &tokens[at + 1..] {
        match t.kind {
            TokenKind::Op(Op::LParen) => depth += 1,
            TokenKind::Op(Op::RParen) if depth == 1 => break,
            TokenKind::Op(Op::RParen) => depth -= 1,
            TokenKind::Op(Op::Comma) if depth == 1 => return false,
            _ => {}
        }
    }
    true
}

/// Tokens outside of parentheses.
pub fn top_level(tokens: &[Token]) -> impl Iterator<Item = usize> {
    let mut depth = 0usize;
    tokens.iter().enumerate().filter_map(move |(i, t)| {
        match t.kind {
            TokenKind::Op(Op::LParen) => depth += 1,
            TokenKind::Op(Op::RParen) => depth = depth.saturating_sub(1),
            _ => {}
        }
        (depth == 0).then_some(i)
    })
}

fn is_word(text: &[u8], tokens: &[Token], at: usize, upper: &[u8]) -> bool {
    let word = |t: &Token| t.kind == TokenKind::Word && text[t.range()].eq_ignore_ascii_case(upper);
    tokens.get(at).is_some_and(word)
}

/// The token that begins at the position the parser reports, by binary search.
pub fn token_at(tokens: &[Token], span: Span) -> Option<u32> {
    let byte = u32::try_from(span.start.column.checked_sub(1)?).ok()?;
    tokens
        .binary_search_by_key(&byte, |t| t.start)
        .ok()
        .map(|i| i as u32)
}

fn span(t: Token) -> Span {
    let at = |byte: u32| Location {
        line: 1,
        column: u64::from(byte) + 1,
    };
    Span {
        start: at(t.start),
        end: at(t.end),
    }
}

/// Words that the parser takes for an operator behind an operand, whether MySQL does or not.
const OPERATOR_WORDS: [&str; 18] = [
    "AT", "BETWEEN", "COLLATE", "DIV", "GLOB", "ILIKE", "IN", "IS", "LIKE", "MATCH", "MEMBER",
    "MOD", "NOTNULL", "OVERLAPS", "REGEXP", "RLIKE", "SIMILAR", "XOR",
];

/// Each operator of a chain makes the tree one deeper, and whoever walks or drops it recurses as deep. The
/// first comparison of each item in a list, or of each part of AND, OR and CASE, makes no chain longer.
fn check_size(text: &[u8], tokens: &[Token]) -> Result<(), ParseError> {
    let (mut operators, mut unions, mut deepest) = (0, 0, 0);
    // Whether this item has had its first, and the same of those around its parentheses.
    let (mut is_chain, mut around) = (false, Vec::new());
    let mut follows_value = false;
    for t in tokens {
        let is = |list: &[&str]| {
            let word = &text[t.range()];
            list.iter().any(|w| word.eq_ignore_ascii_case(w.as_bytes()))
        };
        match t.kind {
            TokenKind::Op(Op::LParen) => {
                around.push(std::mem::take(&mut is_chain));
                deepest = deepest.max(around.len());
            }
            TokenKind::Op(Op::RParen) => is_chain = around.pop().unwrap_or(is_chain),
            TokenKind::Op(Op::Comma) => is_chain = false,
            TokenKind::Op(Op::Dot | Op::Semicolon) => {}
            TokenKind::Op(Op::OrOr | Op::AndAnd) => (operators, is_chain) = (operators + 1, false),
            TokenKind::Op(Op::Plus | Op::Minus | Op::Star | Op::Not) => operators += 1,
            TokenKind::Op(_) => operators += usize::from(std::mem::replace(&mut is_chain, true)),
            TokenKind::Word if is(&["OR", "AND"]) => (operators, is_chain) = (operators + 1, false),
            TokenKind::Word if is(&["NOT", "CASE", "OPERATOR"]) => operators += 1,
            // Elsewhere the parser may take them for names, in the middle of a chain.
            TokenKind::Word if follows_value && is(&["WHEN", "THEN"]) => is_chain = false,
            TokenKind::Word if is(&OPERATOR_WORDS) => {
                operators += usize::from(std::mem::replace(&mut is_chain, true));
            }
            TokenKind::Word if is(&["UNION", "EXCEPT", "INTERSECT", "MINUS"]) => unions += 1,
            _ => {}
        }
        follows_value = matches!(
            t.kind,
            TokenKind::Int
                | TokenKind::Decimal
                | TokenKind::Str
                | TokenKind::Param
                | TokenKind::Op(Op::RParen)
        );
    }
    for (n, max, what) in [
        (operators, OPERATORS_MAX, "operators"),
        (unions, SET_OPERATIONS_MAX, "set operations"),
        (deepest, DEPTH_MAX, "nested parentheses"),
    ] {
        if n > max {
            return Err(ParseError::TooLarge { what, max });
        }
    }
    Ok(())
}

/// Reserved words that the parser would take for columns, which they are beside a dot alone.
fn by_place(text: &[u8], tokens: &[Token], at: usize) -> Option<Pt> {
    const VALUES: [&[u8]; 4] = [b"UTC_DATE", b"UTC_TIME", b"UTC_TIMESTAMP", b"CURRENT_USER"];
    let is = |word: &[u8]| is_word(text, tokens, at, word);
    let is_op = |i: usize, op| tokens.get(i).map(|t| t.kind) == Some(TokenKind::Op(op));
    if is_op(at.wrapping_sub(1), Op::Dot) || is_op(at + 1, Op::Dot) {
        return None;
    }
    if share::begins(text, tokens, at) {
        return Some(Pt::make_keyword("FOR"));
    }
    let is_query = || (0..at).any(|i| is_word(text, tokens, i, b"SELECT"));
    if (is(b"UNIQUE") || is(b"DISTINCTROW")) && is_query() {
        return Some(Pt::make_keyword("DISTINCT"));
    }
    // MySQL has columns of this name, and may assign one.
    let role =
        (!is_op(at + 1, Op::Eq) && !is_op(at + 1, Op::Assign)).then_some(&b"CURRENT_ROLE"[..]);
    let mut values = VALUES.into_iter().chain(role);
    let value = values.find(|w| is(w) && !is_op(at + 1, Op::LParen))?;
    Some(Pt::Word(Word {
        // No column has a name that ends in a space.
        value: format!("{} ", String::from_utf8_lossy(value)),
        quote_style: None,
        keyword: sqlparser::keywords::Keyword::NoKeyword,
    }))
}

fn convert(text: &[u8], t: Token, mode: LexMode) -> Option<Pt> {
    let raw = String::from_utf8_lossy(text.get(t.range())?);
    Some(match t.kind {
        TokenKind::Word if raw == "\\N" => Pt::make_keyword("NULL"),
        TokenKind::Word => Pt::make_word(&as_kept(&raw, t.folds), None),
        TokenKind::QuotedName => Pt::make_word(&name_of(text, t)?, Some('`')),
        TokenKind::Str => {
            let bytes = unescape(&text[t.range()], mode)?;
            Pt::SingleQuotedString(String::from_utf8_lossy(&bytes).into_owned())
        }
        TokenKind::Int | TokenKind::Decimal | TokenKind::Float => {
            Pt::Number(raw.into_owned(), false)
        }
        TokenKind::Hex => Pt::HexStringLiteral(raw.into_owned()),
        TokenKind::Bit => Pt::SingleQuotedByteStringLiteral(raw.into_owned()),
        TokenKind::Param => Pt::Placeholder("?".to_string()),
        TokenKind::UserVar | TokenKind::SysVar => Pt::Word(Word {
            value: raw.into_owned(),
            quote_style: None,
            keyword: sqlparser::keywords::Keyword::NoKeyword,
        }),
        TokenKind::Hint => return None,
        TokenKind::Op(op) => operator(op, mode),
    })
}

fn operator(op: Op, mode: LexMode) -> Pt {
    match op {
        Op::LParen => Pt::LParen,
        Op::RParen => Pt::RParen,
        Op::Comma => Pt::Comma,
        Op::Semicolon => Pt::SemiColon,
        Op::Dot => Pt::Period,
        Op::Plus => Pt::Plus,
        Op::Minus => Pt::Minus,
        Op::Star => Pt::Mul,
        Op::Slash => Pt::Div,
        Op::Percent => Pt::Mod,
        Op::Eq => Pt::Eq,
        Op::Lt => Pt::Lt,
        Op::Gt => Pt::Gt,
        Op::Not => Pt::ExclamationMark,
        Op::Tilde => Pt::Tilde,
        Op::Caret => Pt::Caret,
        Op::BitAnd => Pt::Ampersand,
        Op::BitOr => Pt::Pipe,
        Op::Colon => Pt::Colon,
        Op::At => Pt::AtSign,
        Op::LBrace => Pt::LBrace,
        Op::RBrace => Pt::RBrace,
        Op::Other => Pt::Char('\\'),
        Op::Le => Pt::LtEq,
        Op::Ge => Pt::GtEq,
        Op::Ne => Pt::Neq,
        Op::NullSafeEq => Pt::Spaceship,
        Op::Shl => Pt::ShiftLeft,
        Op::Shr => Pt::ShiftRight,
        Op::OrOr if mode.pipes_as_concat => Pt::StringConcat,
        Op::OrOr => Pt::make_keyword("OR"),
        Op::AndAnd => Pt::make_keyword("AND"),
        Op::Assign => Pt::Assignment,
        Op::Arrow => Pt::Arrow,
        Op::LongArrow => Pt::LongArrow,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Flavor, Lexed};

    fn p(sql: &str) -> Result<Parsed, ParseError> {
        let l = Lexed::new(sql.as_bytes(), LexMode::default(), Flavor::default()).unwrap();
        parse(sql.as_bytes(), &l.tokens, LexMode::default())
    }

    #[test]
    fn pipes_are_or() {
        let text = p("select 1 from t where x=2 || y and id=1")
            .unwrap()
            .ast
            .to_string();
        assert_eq!(text, "SELECT 1 FROM t WHERE x = 2 OR y AND id = 1");
    }

    #[test]
    fn modifiers_are_no_names() {
        for (sql, read) in [
            (
                "update low_priority ignore t set a = 1",
                "UPDATE t SET a = 1",
            ),
            (
                "delete quick from t where a = 1",
                "DELETE FROM t WHERE a = 1",
            ),
            (
                "select sql_no_cache distinct high_priority a from t",
                "SELECT DISTINCT a FROM t",
            ),
            (
                "select (select sql_cache a from t) from u",
                "SELECT (SELECT a FROM t) FROM u",
            ),
            (
                "select a from `ignore` quick",
                "SELECT a FROM `ignore` quick",
            ),
        ] {
            let ast = p(sql).unwrap().ast.to_string();
            assert_eq!(ast, read, "{sql}");
        }
    }

    #[test]
    fn tables_of_changes_may_be_listed() {
        for (sql, read) in [
            (
                "update t, u set t.a = 1, u.b = 2",
                "UPDATE t CROSS JOIN u SET t.a = 1, u.b = 2",
            ),
            (
                "delete t.* from t where a = 1",
                "DELETE t FROM t WHERE a = 1",
            ),
            (
                "delete from t.* using t join u using (a)",
                "DELETE FROM t USING t JOIN u USING(a)",
            ),
        ] {
            assert_eq!(p(sql).unwrap().ast.to_string(), read, "{sql}");
        }
        assert!(p("update t, u right join v on u.a = v.a set t.a = 1").is_err());
    }

    #[test]
    fn doubts() {
        let d = |s: &str| p(s).unwrap().doubt;
        assert_eq!(
            d("select 1 from t where a xor b and id=1"),
            Some(Doubt::Xor)
        );
        assert_eq!(
            d("select 1 from t where a = 'x' 'y'"),
            Some(Doubt::AdjacentStrings)
        );
        assert_eq!(
            d("select 1 from t where binary -a = 'x'"),
            Some(Doubt::Prefix)
        );
        assert_eq!(d("select 1 from t where a = 1"), None);
    }

    #[test]
    fn monsters_are_refused_not_crashed() {
        let unions = vec!["select 1"; 20_000].join(" union ");
        assert!(matches!(p(&unions), Err(ParseError::TooLarge { .. })));
        let ors = format!(
            "select 1 from t where {}",
            vec!["a=1"; 200_000].join(" or ")
        );
        assert!(matches!(p(&ors), Err(ParseError::TooLarge { .. })));
        let deep = format!("select {}1{}", "(".repeat(5000), ")".repeat(5000));
        assert!(matches!(p(&deep), Err(ParseError::TooLarge { .. })));
        let big = format!(
            "select 1 from t where a in ({})",
            vec!["1"; 100_000].join(",")
        );
        assert!(p(&big).is_ok());
    }

    #[test]
    fn chains_of_any_operator_are_bounded() {
        for link in [
            "% 1",
            "/ (1)",
            "= 1",
            "| f(1, 2)",
            "div 1",
            "mod 1",
            "is null",
            "in (1, 2)",
            "xor a",
            "% t.when",
        ] {
            let sql = format!(
                "select 1 from t where a {}",
                format!("{link} ").repeat(6_000)
            );
            assert!(
                matches!(p(&sql), Err(ParseError::TooLarge { .. })),
                "{link}"
            );
        }
        let cases = "when id = 1 then 2 ".repeat(6_000);
        assert!(p(&format!("update t set a = case {cases} end")).is_ok());
        let pairs = vec!["a = 1"; 6_000].join(", ");
        assert!(p(&format!("select {pairs}")).is_ok());
    }

    #[test]
    fn mod_is_an_operator_or_a_function() {
        let sql =
            "select a mod 2, a mod (f(b, 1)), mod(a, 2), t.mod, a mod (select 1 from t, u) from t";
        let read = "SELECT a % 2, a % (f(b, 1)), mod(a, 2), t.mod, a % (SELECT 1 FROM t, u) FROM t";
        assert_eq!(p(sql).unwrap().ast.to_string(), read);
    }

    #[test]
    fn positions_are_bytes() {
        let sql = "select 'ä' from t where id = 5";
        let l = Lexed::new(sql.as_bytes(), LexMode::default(), Flavor::default()).unwrap();
        let parsed = parse(sql.as_bytes(), &l.tokens, LexMode::default()).unwrap();
        let Ast::Query(q) = *parsed.ast else { panic!() };
        let select = q.body.as_select().unwrap().clone();
        let Some(sqlparser::ast::Expr::BinaryOp { right, .. }) = select.selection else {
            panic!()
        };
        let sqlparser::ast::Expr::Value(v) = *right else {
            panic!()
        };
        let i = token_at(&l.tokens, v.span).unwrap();
        assert_eq!(&sql[l.tokens[i as usize].range()], "5");
    }
}
