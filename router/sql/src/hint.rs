//! Hints in comments: MySQL's SET_VAR, which sets a variable for the whole statement wherever it appears, and
//! the proxy's `shardwright_reads`.

use crate::lexer::{Token, TokenKind};
use std::ops::Range;

/// Name prefixes, suffixes and full names of variables that affect only execution, not the result.
const HARMLESS_PREFIXES: [&str; 3] = ["optimizer_", "range_", "eq_range_"];
const HARMLESS_SUFFIXES: [&str; 2] = ["_buffer_size", "_table_size"];
const HARMLESS: [&str; 7] = [
    "big_tables",
    "internal_tmp_mem_storage_engine",
    "max_execution_time",
    "max_length_for_sort_data",
    "max_seeks_for_key",
    "sql_buffer_result",
    "use_secondary_engine",
];

/// A SET_VAR hint.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SetVar {
    /// The variable name, unquoted and in lower case.
    pub variable: String,
    /// Byte range of the hint within its comment.
    pub range: Range<usize>,
}

/// Returns the value of a comment `/* shardwright_reads=value */` before or after a statement's first token.
/// Comments are not part of the digest, so this must be read from the text of each execution.
pub fn reads_hint<'t>(text: &'t [u8], tokens: &[Token]) -> Option<&'t [u8]> {
    const NAME: &[u8] = b"shardwright_reads";
    let [first, second, ..] = tokens else {
        return None;
    };
    let gaps = [0..first.start, first.end..second.start];
    gaps.into_iter().find_map(|gap| {
        let gap = text.get(gap.start as usize..gap.end as usize)?;
        let mut windows = gap.windows(NAME.len());
        let at = windows.position(|w| w.eq_ignore_ascii_case(NAME))?;
        let rest = gap.get(at + NAME.len()..)?.trim_ascii_start();
        let value = rest.strip_prefix(b"=")?.trim_ascii_start();
        value.split(|b| !b.is_ascii_alphabetic()).next()
    })
}

fn is_harmless(name: &str) -> bool {
    HARMLESS.contains(&name)
        || HARMLESS_PREFIXES.iter().any(|b| name.starts_with(b))
        || HARMLESS_SUFFIXES.iter().any(|e| name.ends_with(e))
}

/// Splits a hint comment into words, quoted strings and punctuation.
fn hint_tokens(comment: &[u8]) -> Vec<Range<usize>> {
    let is_word_byte = |b: &u8| b.is_ascii_alphanumeric() || matches!(b, b'_' | b'$' | 0x80..);
    let mut out = Vec::new();
    let mut at = 0;
    while let Some((first, rest)) = comment.get(at..).and_then(<[u8]>::split_first) {
        let more = match first {
            b'\'' | b'"' | b'`' => rest.iter().position(|b| b == first).map_or(0, |n| n + 1),
            _ if is_word_byte(first) => rest.iter().take_while(|b| is_word_byte(b)).count(),
            _ => 0,
        };
        if !first.is_ascii_whitespace() && *first != 0x0b {
            out.push(at..at + 1 + more);
        }
        at += 1 + more;
    }
    out
}

/// Returns the SET_VAR hints in `comment` (including its delimiters) that may change a statement's result or
/// effects. Syntax checking is left to the server.
pub fn set_vars(comment: &[u8]) -> Vec<SetVar> {
    let hint_tokens = hint_tokens(comment);
    let text = |n: usize| hint_tokens.get(n).map_or(&[][..], |p| &comment[p.clone()]);
    let mut out = Vec::new();
    let mut n = 0;
    while n < hint_tokens.len() {
        if text(n).eq_ignore_ascii_case(b"SET_VAR") && text(n + 1) == b"(" {
            let name = String::from_utf8_lossy(text(n + 2)).to_ascii_lowercase();
            let variable = name.trim_matches(['`', '"']).to_string();
            let last = (n..hint_tokens.len()).find(|n| text(*n) == b")");
            let last = last.unwrap_or(hint_tokens.len() - 1);
            if !is_harmless(&variable) {
                let range = hint_tokens[n].start..hint_tokens[last].end;
                out.push(SetVar { variable, range });
            }
            n = last;
        }
        n += 1;
    }
    out
}

/// True if the server honors the hint comment at token `at`. It ignores hints that are separated from their
/// keyword by anything but whitespace, or whose keyword does not start a query or DML statement.
pub fn is_honored(text: &[u8], tokens: &[Token], at: usize) -> bool {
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

/// Overwrites `hints` with spaces, or the whole comment if no other hint remains.
pub fn blank_out(comment: &mut [u8], hints: &[SetVar]) {
    for hint in hints {
        comment[hint.range.clone()].fill(b' ');
    }
    let non_blank = comment.iter().filter(|b| !b.is_ascii_whitespace());
    if non_blank.eq(b"/*+*/") {
        comment.fill(b' ');
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(comment: &str) -> (Vec<String>, String) {
        let hints = set_vars(comment.as_bytes());
        let mut rest = comment.as_bytes().to_vec();
        blank_out(&mut rest, &hints);
        let names = hints.into_iter().map(|h| h.variable).collect();
        (names, String::from_utf8(rest).unwrap().replace(' ', ""))
    }

    #[test]
    fn hints_that_may_change_the_result_are_found_and_removed() {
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
