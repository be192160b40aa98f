//! SET_VAR in MySQL's optimizer hints: a variable has a value for one statement, wherever the hint stands.

use crate::lexer::{Token, TokenKind};
use std::ops::Range;

/// Variables that say how a server works, and not what it answers; by how their names begin or end.
const HARMLESS_BEGINNINGS: [&str; 3] = ["optimizer_", "range_", "eq_range_"];
const HARMLESS_ENDS: [&str; 2] = ["_buffer_size", "_table_size"];
const HARMLESS: [&str; 7] = [
    "big_tables",
    "internal_tmp_mem_storage_engine",
    "max_execution_time",
    "max_length_for_sort_data",
    "max_seeks_for_key",
    "sql_buffer_result",
    "use_secondary_engine",
];

/// One SET_VAR.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SetVar {
    /// In lower case, without quotes.
    pub variable: String,
    /// Where it stands in its comment.
    pub place: Range<usize>,
}

fn is_harmless(name: &str) -> bool {
    HARMLESS.contains(&name)
        || HARMLESS_BEGINNINGS.iter().any(|b| name.starts_with(b))
        || HARMLESS_ENDS.iter().any(|e| name.ends_with(e))
}

/// Words, what stands in quotes, and signs.
fn pieces(comment: &[u8]) -> Vec<Range<usize>> {
    let is_letter = |b: &u8| b.is_ascii_alphanumeric() || matches!(b, b'_' | b'$' | 0x80..);
    let (mut out, mut at) = (Vec::new(), 0);
    while let Some((first, rest)) = comment.get(at..).and_then(<[u8]>::split_first) {
        let more = match first {
            b'\'' | b'"' | b'`' => rest.iter().position(|b| b == first).map_or(0, |n| n + 1),
            _ if is_letter(first) => rest.iter().take_while(|b| is_letter(b)).count(),
            _ => 0,
        };
        if !first.is_ascii_whitespace() && *first != 0x0b {
            out.push(at..at + 1 + more);
        }
        at += 1 + more;
    }
    out
}

/// Those of a comment, given with its signs, that may change what a statement answers or does. Whether they
/// are well formed is for a server to say.
pub fn set_vars(comment: &[u8]) -> Vec<SetVar> {
    let pieces = pieces(comment);
    let text = |n: usize| pieces.get(n).map_or(&[][..], |p| &comment[p.clone()]);
    let (mut out, mut n) = (Vec::new(), 0);
    while n < pieces.len() {
        if text(n).eq_ignore_ascii_case(b"SET_VAR") && text(n + 1) == b"(" {
            let name = String::from_utf8_lossy(text(n + 2)).to_ascii_lowercase();
            let variable = name.trim_matches(['`', '"']).to_string();
            let last = (n..pieces.len()).find(|n| text(*n) == b")");
            let last = last.unwrap_or(pieces.len() - 1);
            if !is_harmless(&variable) {
                let place = pieces[n].start..pieces[last].end;
                out.push(SetVar { variable, place });
            }
            n = last;
        }
        n += 1;
    }
    out
}

/// True if a server follows the hints that are token `at`. It passes over those that anything but blanks
/// parts from their word, and those behind a word that begins no query or change.
pub fn is_followed(text: &[u8], tokens: &[Token], at: usize) -> bool {
    let (Some([earlier @ .., verb, hint]), next) = (tokens.get(..=at), tokens.get(at + 1)) else {
        return false;
    };
    let is = |token: Option<&Token>, words: &[&str]| {
        let token = token.map_or(&[][..], |t| &text[t.range()]);
        (words.iter()).any(|w| token.eq_ignore_ascii_case(w.as_bytes()))
    };
    let between = &text[verb.range().end..hint.range().start];
    let is_function = is(Some(verb), &["INSERT", "REPLACE"]) && is(next, &["("]);
    hint.kind == TokenKind::Hint
        && between.iter().all(u8::is_ascii_whitespace)
        && !is(earlier.last(), &[".", "FOR", "KEY"])
        && !is_function
}

/// Puts blanks in their places, and in that of the comment if it has nothing else.
pub fn blank_out(comment: &mut [u8], hints: &[SetVar]) {
    for hint in hints {
        comment[hint.place.clone()].fill(b' ');
    }
    let signs = comment.iter().filter(|b| !b.is_ascii_whitespace());
    if signs.eq(b"/*+*/") {
        comment.fill(b' ');
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(comment: &str) -> (Vec<String>, String) {
        let (hints, mut rest) = (set_vars(comment.as_bytes()), comment.as_bytes().to_vec());
        blank_out(&mut rest, &hints);
        let names = hints.into_iter().map(|h| h.variable).collect();
        (names, String::from_utf8(rest).unwrap().replace(' ', ""))
    }

    #[test]
    fn hints_that_may_change_an_answer_are_found_and_taken_out() {
        let (names, rest) = read("/*+ BKA(`set_var(`) set_var (`Time_Zone` = 'a'')') */");
        assert_eq!(names, ["time_zone"]);
        assert_eq!(rest, "/*+BKA(`set_var(`)*/");
        let (names, rest) = read("/*+SET_VAR(timestamp=1)SET_VAR(sql_mode='')*/");
        assert_eq!((names.len(), &*rest), (2, ""));
        let harmless = "/*+SET_VAR(sort_buffer_size=1M)SET_VAR(optimizer_switch='mrr=off')*/";
        assert_eq!(read(harmless), (Vec::new(), harmless.to_string()));
        assert_eq!(read("/*+ SET_VAR(time_zone='a */").0, ["time_zone"]);
    }
}
