//! Builds an AST by feeding this crate's tokens to sqlparser.
//!
//! sqlparser never sees the text, so the lexer decides version comments, sql_mode and positions. A byte
//! offset is encoded as line 1, column offset + 1. [`ParseHazard`] lists the constructs that sqlparser is
//! known to parse differently from MySQL. A statement with a hazard may be sent unchanged to a shard that has
//! all its tables, but nothing is inferred from its conditions.

mod dialect;
mod hazard;
mod locking_clause;
mod oracle_mode;
mod prefix_operator;
mod update_delete;

pub use hazard::ParseHazard;
pub use oracle_mode::is_plain_select;
pub use update_delete::verb_at;

use self::dialect::BoundedDialect;
use self::hazard::hazard;
use self::prefix_operator::{Prefix, operand_end};
use crate::budget;
use crate::cursor::{Cursor, is_any_word_at, is_op_at};
use crate::ident::{is_one_of, name_of};
use crate::lexer::{Op, Token, TokenKind};
use crate::literal::unescape;
use crate::mode::LexMode;
use crate::name_case::stored_name;
use crate::outline::SELECT_MODIFIERS;
use sqlparser::ast::Statement as Ast;
use sqlparser::parser::Parser;
use sqlparser::tokenizer::{Location, Span, Token as Pt, TokenWithSpan, Word};
use update_delete::{joining_commas, parser_order, target_stars};

/// Maximum number of chained operators. These limits keep the recursive parser within its stack.
const OPERATORS_MAX: usize = 5_000;
/// Maximum number of UNION, EXCEPT and INTERSECT operators in one statement.
const SET_OPERATIONS_MAX: usize = 200;
/// Maximum nesting depth of parentheses.
const DEPTH_MAX: usize = 100;
/// Maximum number of joins in a query block and the blocks around it. Servers allow 61 tables in one.
const JOINS_MAX: usize = 100;

/// The reason a statement could not be parsed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ParseError {
    /// sqlparser does not recognize the syntax.
    #[error("{0}")]
    Syntax(String),
    /// Too many operators, unions or parentheses to parse safely.
    #[error("the statement has more than {max} {what}")]
    TooLarge {
        /// The construct that exceeds its limit.
        what: &'static str,
        /// The limit.
        max: usize,
    },
}

/// A parsed statement.
#[derive(Debug, Clone)]
pub struct Parsed {
    /// The abstract syntax tree.
    pub ast: Box<Ast>,
    /// If set, the reason why the statement's conditions must not be relied on.
    pub hazard: Option<ParseHazard>,
}

/// Parses one statement.
pub fn parse(text: &[u8], tokens: &[Token], mode: LexMode) -> Result<Parsed, ParseError> {
    check_size(text, tokens)?;
    budget::allocate(tokens.iter().map(|t| tree_bytes(text, *t)).sum());
    let out = parser_tokens(text, tokens, mode);
    let dialect = BoundedDialect::new(tokens.len());
    let mut parser = Parser::new(&dialect).with_tokens_with_locations(out);
    let ast = parser.parse_statement();
    if dialect.is_exhausted() {
        return Err(ParseError::TooLarge {
            what: "ways to read its expressions",
            max: dialect.attempts_max,
        });
    }
    let ast = ast.map_err(|e| ParseError::Syntax(e.to_string()))?;
    let next = parser.next_token();
    if !matches!(next.token, Pt::EOF | Pt::SemiColon) {
        return Err(ParseError::Syntax(format!("unexpected {}", next.token)));
    }
    Ok(Parsed {
        ast: Box::new(ast),
        hazard: hazard(text, tokens, mode),
    })
}

/// Estimates the memory that a token takes in the parser's input and in the AST.
fn tree_bytes(text: &[u8], token: Token) -> usize {
    let written = &text[token.range()];
    let node = match token.kind {
        TokenKind::Word if written.eq_ignore_ascii_case(b"SELECT") => 8_000,
        TokenKind::Op(Op::LParen) => 2_000,
        TokenKind::Word | TokenKind::QuotedName => 800,
        TokenKind::Op(Op::Comma | Op::Dot | Op::RParen) => 100,
        _ => 500,
    };
    node + written.len()
}

/// Converts the tokens to a sequence that sqlparser parses correctly, each with its source token's span.
fn parser_tokens(text: &[u8], tokens: &[Token], mode: LexMode) -> Vec<TokenWithSpan> {
    let mut out = Vec::with_capacity(tokens.len() + 1);
    let commas = joining_commas(text, tokens);
    let stars = target_stars(text, tokens);
    // Prefix operators whose operand is still open, each with the index of the operand's last token.
    let mut open: Vec<(Prefix, usize)> = Vec::new();
    let params = Vec::from_iter((0..tokens.len()).filter(|i| tokens[*i].kind == TokenKind::Param));
    for i in parser_order(text, tokens) {
        if is_modifier(text, tokens, i)
            || stars.binary_search(&i).is_ok()
            || locking_clause::is_dropped(text, tokens, i)
        {
            continue;
        }
        let span = span(tokens[i], params.partition_point(|at| *at < i));
        let placed = |token| TokenWithSpan { token, span };
        if commas.contains(&i) {
            out.extend(["CROSS", "JOIN"].map(Pt::make_keyword).map(placed));
        } else if let Some(prefix) = Prefix::at(text, tokens, i)
            && let Some(end) = operand_end(text, tokens, i)
        {
            out.extend(prefix.opening().map(placed));
            open.push((prefix, end));
        } else if is_mod_operator(text, tokens, i) {
            out.push(placed(Pt::Mod));
        } else {
            let token =
                convert_reserved_word(text, tokens, i).or_else(|| convert(text, tokens[i], mode));
            out.extend(token.map(placed));
        }
        if let Some((prefix, _)) = open.pop_if(|(_, end)| *end == i) {
            out.extend(prefix.closing().map(placed));
        }
    }
    out
}

/// The SELECT modifiers that affect the result rows. The others affect only execution.
const QUANTIFIERS: [&str; 4] = ["ALL", "DISTINCT", "DISTINCTROW", "UNIQUE"];
/// UPDATE and DELETE modifiers that affect only execution, plus IGNORE, which applies to each row separately.
const WRITE_MODIFIERS: [&str; 3] = ["LOW_PRIORITY", "QUICK", "IGNORE"];

/// True for a modifier after its verb. sqlparser would mistake it for a column or table name, or
/// STRAIGHT_JOIN for a join.
pub fn is_modifier(text: &[u8], tokens: &[Token], at: usize) -> bool {
    let word = |i: usize, list: &[&str]| is_any_word_at(text, tokens, i, list);
    let verb_before = |modifiers: &[&str]| (0..at).rfind(|i| !word(*i, modifiers));
    if word(at, &WRITE_MODIFIERS) {
        return verb_before(&WRITE_MODIFIERS)
            .is_some_and(|i| word(i, &["UPDATE", "DELETE"]) && i == verb_at(text, tokens));
    }
    let start = Cursor::new(text, tokens, LexMode::default());
    word(at, &SELECT_MODIFIERS)
        && !word(at, &QUANTIFIERS)
        && verb_before(&SELECT_MODIFIERS).is_some_and(|i| start.is_word_at(i, "SELECT"))
}

/// True for the MOD operator, which sqlparser supports only as `%`. The MOD function has two arguments.
fn is_mod_operator(text: &[u8], tokens: &[Token], at: usize) -> bool {
    let op = |i: usize, op| is_op_at(tokens, i, op);
    if !is_word(text, tokens, at, b"MOD") || at == 0 || op(at - 1, Op::Dot) || op(at + 1, Op::Dot) {
        return false;
    }
    if !op(at + 1, Op::LParen) || is_word(text, tokens, at + 2, b"SELECT") {
        return true;
    }
    let mut argument = Cursor::new(text, tokens, LexMode::default()).at(at + 2);
    argument.skip_item();
    !argument.is_op(Op::Comma)
}

/// Returns the indexes of the tokens outside parentheses.
pub fn top_level(tokens: &[Token]) -> impl Iterator<Item = usize> {
    let mut depth = 0usize;
    tokens.iter().enumerate().filter_map(move |(i, t)| {
        budget::spend(1);
        match t.kind {
            TokenKind::Op(Op::LParen) => depth += 1,
            TokenKind::Op(Op::RParen) => depth = depth.saturating_sub(1),
            _ => {}
        }
        (depth == 0).then_some(i)
    })
}

fn is_word(text: &[u8], tokens: &[Token], at: usize, upper: &[u8]) -> bool {
    budget::spend(1);
    let word = |t: &Token| t.kind == TokenKind::Word && text[t.range()].eq_ignore_ascii_case(upper);
    tokens.get(at).is_some_and(word)
}

/// Returns the index of the token at which a sqlparser span starts, by binary search.
pub fn token_at(tokens: &[Token], span: Span) -> Option<u32> {
    let byte = u32::try_from(span.start.column.checked_sub(1)?).ok()?;
    tokens
        .binary_search_by_key(&byte, |t| t.start)
        .ok()
        .map(|i| i as u32)
}

/// Returns the number of parameters before the token that has this span, among the parsed tokens.
pub fn params_before(span: Span) -> Option<u16> {
    u16::try_from(span.end.line.checked_sub(1)?).ok()
}

/// The line of the end carries `params_before`: counting them for each item of a list would be quadratic.
fn span(token: Token, params_before: usize) -> Span {
    let at = |byte: u32| Location {
        line: 1,
        column: u64::from(byte) + 1,
    };
    Span {
        start: at(token.start),
        end: Location {
            line: 1 + params_before as u64,
            ..at(token.end)
        },
    }
}

/// Words that sqlparser treats as an operator after an operand, whether or not MySQL does.
const OPERATOR_WORDS: [&str; 18] = [
    "AT", "BETWEEN", "COLLATE", "DIV", "GLOB", "ILIKE", "IN", "IS", "LIKE", "MATCH", "MEMBER",
    "MOD", "NOTNULL", "OVERLAPS", "REGEXP", "RLIKE", "SIMILAR", "XOR",
];

/// Enforces the size limits. Each operator in a chain deepens the AST by one level, and walking or dropping
/// the AST recurses that deep. The first comparison in a list item or in an operand of AND, OR or CASE does
/// not lengthen a chain.
fn check_size(text: &[u8], tokens: &[Token]) -> Result<(), ParseError> {
    let mut operators = 0;
    let mut unions = 0;
    let mut deepest = 0;
    // Whether the current item has had its first comparison, and a stack of this flag for enclosing items.
    let mut is_chain = false;
    let mut enclosing = Vec::new();
    let mut follows_value = false;
    for t in tokens {
        let is = |list: &[&str]| is_one_of(&text[t.range()], list);
        match t.kind {
            TokenKind::Op(Op::LParen) => {
                enclosing.push(std::mem::take(&mut is_chain));
                deepest = deepest.max(enclosing.len());
            }
            TokenKind::Op(Op::RParen) => is_chain = enclosing.pop().unwrap_or(is_chain),
            TokenKind::Op(Op::Comma) => is_chain = false,
            TokenKind::Op(Op::Dot | Op::Semicolon) => {}
            TokenKind::Op(Op::OrOr | Op::AndAnd) => {
                operators += 1;
                is_chain = false;
            }
            TokenKind::Op(Op::Plus | Op::Minus | Op::Star | Op::Not) => operators += 1,
            TokenKind::Op(_) => operators += usize::from(std::mem::replace(&mut is_chain, true)),
            TokenKind::Word if is(&["OR", "AND"]) => {
                operators += 1;
                is_chain = false;
            }
            TokenKind::Word if is(&["NOT", "CASE", "OPERATOR"]) => operators += 1,
            // In other positions sqlparser may treat these as identifiers in the middle of a chain.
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
        (longest_join(text, tokens), JOINS_MAX, "joins"),
    ] {
        if n > max {
            return Err(ParseError::TooLarge { what, max });
        }
    }
    Ok(())
}

/// Returns the length of the longest chain of joins, which parser and analysis follow by recursion.
fn longest_join(text: &[u8], tokens: &[Token]) -> usize {
    let mut joins = joining_commas(text, tokens).len();
    let mut longest = joins;
    let mut enclosing = Vec::new();
    for (at, token) in tokens.iter().enumerate() {
        let is = |word: &[u8]| is_word(text, tokens, at, word);
        match token.kind {
            TokenKind::Op(Op::LParen) => enclosing.push(joins),
            TokenKind::Op(Op::RParen) => joins = enclosing.pop().unwrap_or(joins),
            TokenKind::Word if is(b"JOIN") || is(b"STRAIGHT_JOIN") => joins += 1,
            TokenKind::Word if starts_set_operand(text, tokens, at) => {
                joins = enclosing.last().copied().unwrap_or(0)
            }
            _ => {}
        }
        longest = longest.max(joins);
    }
    longest
}

/// True for the SELECT of `UNION [ALL] SELECT`. Elsewhere sqlparser may take these words for identifiers.
fn starts_set_operand(text: &[u8], tokens: &[Token], at: usize) -> bool {
    let is = |back: usize, word: &[u8]| is_word(text, tokens, at.wrapping_sub(back), word);
    is(0, b"SELECT")
        && (is(1, b"UNION") || is(2, b"UNION") && (is(1, b"ALL") || is(1, b"DISTINCT")))
}

/// Converts reserved words that sqlparser would mistake for columns. They are columns only next to a dot.
fn convert_reserved_word(text: &[u8], tokens: &[Token], at: usize) -> Option<Pt> {
    const VALUES: [&[u8]; 4] = [b"UTC_DATE", b"UTC_TIME", b"UTC_TIMESTAMP", b"CURRENT_USER"];
    let is = |word: &[u8]| is_word(text, tokens, at, word);
    let is_op = |i: usize, op| is_op_at(tokens, i, op);
    if is_op(at.wrapping_sub(1), Op::Dot) || is_op(at + 1, Op::Dot) {
        return None;
    }
    if locking_clause::starts_share_mode(text, tokens, at) {
        return Some(Pt::make_keyword("FOR"));
    }
    let is_query = || (0..at).any(|i| is_word(text, tokens, i, b"SELECT"));
    if (is(b"UNIQUE") || is(b"DISTINCTROW")) && is_query() {
        return Some(Pt::make_keyword("DISTINCT"));
    }
    // MySQL allows a column with this name, so it may be an assignment target.
    let role =
        (!is_op(at + 1, Op::Eq) && !is_op(at + 1, Op::Assign)).then_some(&b"CURRENT_ROLE"[..]);
    let mut values = VALUES.into_iter().chain(role);
    let value = values.find(|w| is(w) && !is_op(at + 1, Op::LParen))?;
    Some(Pt::Word(Word {
        // No column name ends in a space.
        value: format!("{} ", String::from_utf8_lossy(value)),
        quote_style: None,
        keyword: sqlparser::keywords::Keyword::NoKeyword,
    }))
}

fn convert(text: &[u8], token: Token, mode: LexMode) -> Option<Pt> {
    let raw = String::from_utf8_lossy(text.get(token.range())?);
    Some(match token.kind {
        TokenKind::Word if raw == "\\N" => Pt::make_keyword("NULL"),
        TokenKind::Word => Pt::make_word(&stored_name(&raw, token.fold_case), None),
        TokenKind::QuotedName => Pt::make_word(&name_of(text, token)?, Some('`')),
        TokenKind::Str => {
            let bytes = unescape(&text[token.range()], mode)?;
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
    fn modifiers_are_not_identifiers() {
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
    fn multi_table_update_and_delete_are_parsed() {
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
    fn hazards_are_detected() {
        let d = |s: &str| p(s).unwrap().hazard;
        assert_eq!(
            d("select 1 from t where a xor b and id=1"),
            Some(ParseHazard::Xor)
        );
        assert_eq!(
            d("select 1 from t where a = 'x' 'y'"),
            Some(ParseHazard::AdjacentStrings)
        );
        assert_eq!(
            d("select 1 from t where binary -a = 'x'"),
            Some(ParseHazard::Prefix)
        );
        assert_eq!(d("select 1 from t where a = 1"), None);
    }

    #[test]
    fn huge_statements_are_refused_without_a_crash() {
        let unions = vec!["select 1"; 20_000].join(" union ");
        assert!(matches!(p(&unions), Err(ParseError::TooLarge { .. })));
        let ors = format!(
            "select 1 from t where {}",
            vec!["a=1"; 200_000].join(" or ")
        );
        assert!(matches!(p(&ors), Err(ParseError::TooLarge { .. })));
        let deep = format!("select {}1{}", "(".repeat(5000), ")".repeat(5000));
        assert!(matches!(p(&deep), Err(ParseError::TooLarge { .. })));
        let joins = format!("select 1 from t{}", " join t".repeat(5_000));
        assert!(matches!(p(&joins), Err(ParseError::TooLarge { .. })));
        assert!(p(&["select 1 from t join u"; 150].join(" union all ")).is_ok());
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
