//! Rewrites a statement by replacing byte ranges of its text.

use crate::ident::quote_name;
use crate::lexer::Token;
use crate::outline::{Outline, TokenRange};
use std::borrow::Cow;
use std::ops::Range;

/// Maximum length of the name that a server generates for a result column, and for a derived table's column.
const ALIAS_BYTES_MAX: usize = 255;
const COLUMN_NAME_BYTES_MAX: usize = 64;

/// A set of replacements, collected in any order and applied in one pass.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Splices(Vec<(Range<usize>, Vec<u8>)>);

impl Splices {
    /// Replaces `range` by `with`; an empty range inserts.
    pub fn replace(&mut self, range: Range<usize>, with: impl Into<Vec<u8>>) {
        self.0.push((range, with.into()));
    }

    /// True if there are no replacements.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Adds aliases that preserve the names of unaliased result columns whose text has been changed so far.
    pub fn keep_column_names(&mut self, text: &[u8], tokens: &[Token]) {
        let mut changed: Vec<usize> = self.0.iter().map(|(range, _)| range.start).collect();
        changed.sort_unstable();
        let outline = Outline::new(text, tokens).filter(|_| !changed.is_empty());
        for (item, is_outermost) in outline.iter().flat_map(Outline::unaliased_items) {
            let place = item.bytes(tokens);
            let first = changed.get(changed.partition_point(|at| *at < place.start));
            let max = if is_outermost {
                ALIAS_BYTES_MAX
            } else {
                COLUMN_NAME_BYTES_MAX
            };
            if first.is_none_or(|at| *at >= place.end) || place.len() > max {
                continue;
            }
            let name = excerpt(text, tokens, item);
            // An identifier cannot contain NUL or four-byte characters.
            let is_name = |n: &&str| n.chars().all(|c| c != '\0' && c.len_utf8() < 4);
            if let Some(name) = std::str::from_utf8(&name).ok().filter(is_name) {
                self.replace(place.end..place.end, format!(" AS {} ", quote_name(name)));
            }
        }
    }

    /// Like [`Self::apply`], but a replaced range may contain one delimiter of a version comment. Only then
    /// are all such delimiters removed, since that renames the columns that have one in their text.
    pub fn apply_with_version_comments(self, text: &[u8], tokens: &[Token]) -> Vec<u8> {
        let without = without_version_delimiters(text, tokens);
        let has_mark = |(r, _): &(Range<usize>, _)| without.get(r.clone()) != text.get(r.clone());
        if self.0.iter().any(has_mark) {
            self.apply(&without)
        } else {
            self.apply(text)
        }
    }

    /// Returns the rewritten text. Ranges must not overlap, which a debug assertion checks.
    pub fn apply(mut self, text: &[u8]) -> Vec<u8> {
        self.0.sort_by_key(|(r, _)| (r.start, r.end));
        let mut out = Vec::with_capacity(text.len() + 64);
        let mut at = 0;
        for (range, with) in self.0 {
            debug_assert!(
                range.start >= at && range.end <= text.len(),
                "splices overlap"
            );
            out.extend_from_slice(text.get(at..range.start).unwrap_or_default());
            out.extend_from_slice(&with);
            at = range.end;
        }
        out.extend_from_slice(text.get(at..).unwrap_or_default());
        out
    }
}

/// Returns the text of a token range, for use in another statement. This is a slice of the original text
/// unless a version comment starts or ends in it; then each gap between tokens becomes one space.
pub fn excerpt<'t>(text: &'t [u8], tokens: &[Token], range: TokenRange) -> Cow<'t, [u8]> {
    let list = tokens
        .get(range.start as usize..range.end as usize)
        .unwrap_or_default();
    let gap = |pair: &[Token]| {
        text.get(pair[0].end as usize..pair[1].start as usize)
            .unwrap_or_default()
    };
    if !list.windows(2).any(|p| has_version_delimiter(gap(p))) {
        return Cow::Borrowed(text.get(range.bytes(tokens)).unwrap_or_default());
    }
    let mut out = Vec::new();
    for (i, t) in list.iter().enumerate() {
        if i > 0 && list[i - 1].end != t.start {
            out.push(b' ');
        }
        out.extend_from_slice(text.get(t.range()).unwrap_or_default());
    }
    Cow::Owned(out)
}

/// Replaces the delimiters of version comments with spaces, so that the text can be cut between any two
/// tokens. Token offsets do not change.
pub fn without_version_delimiters<'t>(text: &'t [u8], tokens: &[Token]) -> Cow<'t, [u8]> {
    let ends = tokens.iter().map(|t| t.end as usize);
    let starts = tokens.iter().map(|t| t.start as usize);
    let mut out = Cow::Borrowed(text);
    for (from, to) in [0].into_iter().chain(ends).zip(starts.chain([text.len()])) {
        if text.get(from..to).is_some_and(has_version_delimiter) {
            out.to_mut()[from..to].fill(b' ');
        }
    }
    out
}

/// True if the gap between two tokens contains the start (`/*!50100`) or end of a version comment.
fn has_version_delimiter(gap: &[u8]) -> bool {
    let mut i = 0;
    while i + 1 < gap.len() {
        match (gap[i], gap[i + 1]) {
            (b'*', b'/') => return true,
            (b'/', b'*') if matches!(gap.get(i + 2), Some(b'!' | b'M')) => return true,
            (b'/', b'*') => {
                let end = gap[i + 2..].windows(2).position(|w| w == b"*/");
                i += end.map_or(gap.len(), |e| e + 4);
            }
            (b'#', _) | (b'-', b'-') => {
                let end = gap[i..].iter().position(|b| *b == b'\n');
                i += end.map_or(gap.len(), |e| e + 1);
            }
            _ => i += 1,
        }
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Flavor, LexMode, Lexed};

    #[test]
    fn excerpts_have_no_half_comments() {
        let cut = |sql: &str, first: u32, last: u32| {
            let l = Lexed::new(sql.as_bytes(), LexMode::default(), Flavor::default()).unwrap();
            let range = TokenRange::new(first, last);
            String::from_utf8(excerpt(sql.as_bytes(), &l.tokens, range).into_owned()).unwrap()
        };
        assert_eq!(
            cut("a  + /* /*! x */ b # */\n+c", 0, 5),
            "a  + /* /*! x */ b # */\n+c"
        );
        assert_eq!(cut("a /*!50000 + b*/ + c", 0, 3), "a + b");
        assert_eq!(cut("a /*! + b*/ +c", 2, 5), "b +c");
        assert_eq!(cut("a /*M!100100 + */ b", 0, 9), "");
        assert_eq!(cut("f ( a ) -- x\n /*!, b */", 0, 4), "f ( a )");
    }

    #[test]
    fn replacements_apply_in_text_order() {
        let mut s = Splices::default();
        s.replace(4..5, "B");
        s.replace(0..1, "xx");
        s.replace(7..7, "!");
        assert_eq!(s.apply(b"a = b;."), b"xx = B;.!");
    }
}
