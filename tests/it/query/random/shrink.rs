//! Shrinks a statement that differs to a minimal statement that still differs.
//!
//! The shrinker knows no grammar: most candidates are not valid SQL, and a server rejects those quickly.

use super::grammar::{Kind, MARK, Sql};
use super::literals::Literal;
use std::ops::Range;

/// A word, symbol or literal, with its leading whitespace.
#[derive(Clone)]
struct Piece {
    text: String,
    literals: Vec<Literal>,
}

fn is_of_word(c: char) -> bool {
    c.is_alphanumeric() || "_.@".contains(c) || c == MARK
}

/// Returns the end of the first piece. ORDER BY forms one piece with all that follows it, including LIMIT and
/// window frames: with only a part of it, two servers may differ and both be right.
fn first_end(text: &str) -> usize {
    let rest = text.trim_start();
    let mut depth = 0;
    let closes = |c| {
        depth += i32::from(c == '(') - i32::from(c == ')');
        depth < 0
    };
    let end = match rest.chars().next() {
        _ if rest.starts_with("ORDER BY") => rest.find(closes),
        Some('\'') => rest[1..].find('\'').map(|n| n + 2),
        Some(c) if is_of_word(c) => rest.find(|c| !is_of_word(c)),
        c => c.map(char::len_utf8),
    };
    text.len() - rest.len() + end.unwrap_or(rest.len())
}

fn pieces(sql: &Sql) -> Vec<Piece> {
    let mut rest = sql.skeleton.as_str();
    let mut literals = sql.literals.iter().cloned();
    let mut out = Vec::new();
    while !rest.is_empty() {
        let (text, after) = rest.split_at(first_end(rest));
        out.push(Piece {
            text: text.to_string(),
            literals: literals.by_ref().take(text.matches(MARK).count()).collect(),
        });
        rest = after;
    }
    out
}

fn without(sql: &Sql, pieces: &[Piece], cuts: &[Range<usize>; 2]) -> Sql {
    let mut out = Sql::new(sql.kind, false, String::new(), Vec::new());
    for (n, piece) in pieces.iter().enumerate() {
        if cuts.iter().any(|cut| cut.contains(&n)) {
            continue;
        }
        if out.skeleton.ends_with(is_of_word) && piece.text.starts_with(is_of_word) {
            out.skeleton.push(' ');
        }
        out.skeleton += &piece.text;
        out.literals.extend(piece.literals.iter().cloned());
    }
    out.skeleton = out.skeleton.trim().to_string();
    let keeps_order = cuts.iter().all(|cut| !cut.contains(&(pieces.len() - 1)));
    out.is_ordered = sql.is_ordered && keeps_order;
    out.warns_by_row = sql.warns_by_row;
    out
}

/// Returns the candidate deletions, largest first: a range with balanced parentheses, everything around a
/// subquery, or a pair of parentheses with or without the preceding word.
fn cuts(pieces: &[Piece]) -> Vec<[Range<usize>; 2]> {
    let text = |n: usize| pieces[n].text.trim();
    let mut out = Vec::new();
    for from in 0..pieces.len() {
        let mut depth = 0;
        for last in from..pieces.len() {
            depth += i32::from(text(last) == "(") - i32::from(text(last) == ")");
            if depth < 0 {
                break;
            }
            if depth > 0 {
                continue;
            }
            out.push([from..last + 1, 0..0]);
            if text(from) == "(" && text(last) == ")" {
                out.push([0..from + 1, last..pieces.len()]);
                out.push([from..from + 1, last..last + 1]);
                out.push([from.saturating_sub(1)..from + 1, last..last + 1]);
            }
        }
    }
    out.sort_by_key(|[a, b]| std::cmp::Reverse(a.len() + b.len()));
    out
}

/// Returns a statement that differs and that no further deletion can shrink.
pub async fn smallest(sql: &Sql, mut differs: impl AsyncFnMut(&Sql) -> bool) -> Sql {
    let mut best = sql.clone();
    'smaller: loop {
        let pieces = pieces(&best);
        for cut in cuts(&pieces) {
            let candidate = without(&best, &pieces, &cut);
            if !candidate.skeleton.is_empty() && differs(&candidate).await {
                best = candidate;
                continue 'smaller;
            }
        }
        return best;
    }
}

#[tokio::test]
async fn shrinking_keeps_literals_in_place_and_order_by_intact() {
    let number = |n: i32| Literal {
        text: n.to_string(),
        value: Some(n.into()),
    };
    let text = "SELECT a, ABS(b) FROM t WHERE a = ? AND (b = ? OR c = ?) ORDER BY a, b LIMIT 2";
    let literals = (1..=3).map(number).collect();
    let sql = Sql::new(
        Kind::Select,
        true,
        text.replace('?', &MARK.to_string()),
        literals,
    );
    let differs = async |s: &Sql| s.text().contains("b = 2") && s.text().contains("LIMIT");
    let found = smallest(&sql, differs).await;
    let (text, values) = found.prepared();
    assert_eq!(text, "b = ? ORDER BY a, b LIMIT 2");
    assert_eq!(values, vec![mysql_async::Value::from(2)].into());
    assert!(found.is_ordered);
}
