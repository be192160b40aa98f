//! Finds the rows with a given prefix through its index, which a server does not use for `LEFT(column, n)`.
//!
//! A server cuts the bounds of a range down to the prefix length. So each condition here reads only the index
//! records of one prefix, and together they hold for all its rows.

use crate::plan::global_keys::value::KeyPart;
use catalog::TextRule;
use catalog::column_type::TypeParts;
use catalog::global_index::ValueClass;
use catalog::text::Repertoire;
use sql::ident::quote_name;

impl KeyPart {
    /// An indexable condition that holds at least for the rows with this prefix; `None` for a whole column,
    /// and if there is none.
    pub(super) fn prefix_range(&self, value: &[u8]) -> Option<String> {
        let length = self.prefix? as usize;
        let name = quote_name(&self.column.name);
        let text = String::from_utf8_lossy(value);
        let given = match self.class {
            ValueClass::Bytes => value.len(),
            _ => text.chars().count(),
        };
        let mut pattern = Vec::new();
        for byte in value {
            if b"%_!".contains(byte) {
                pattern.push(b'!');
            }
            pattern.push(*byte);
        }
        pattern.extend(std::iter::repeat_n(b' ', length.saturating_sub(given)));
        pattern.push(b'%');
        let mut any = vec![
            format!("{name} = {}", self.literal(value)),
            format!("{name} LIKE {} ESCAPE '!'", self.literal(&pattern)),
        ];
        if self.column.has_expansions() {
            any.push(self.other_spellings(&text, length)?);
        }
        Some(format!("({})", any.join(" OR ")))
    }

    /// LIKE compares single characters, but under the Unicode Collation Algorithm `ß` equals `ss`, and some
    /// characters are ignored. One of those, NUL, pads the bounds; the lowest of the others is the tab.
    fn other_spellings(&self, text: &str, length: usize) -> Option<String> {
        let collation = &self.column.collation;
        let highest = match Repertoire::of(collation) {
            _ if collation.ends_with("_ai_ci") => "\u{fffd}",
            Repertoire::Unicode => "\u{10ffff}",
            Repertoire::BasicPlane | Repertoire::Other => "\u{ffff}",
        };
        let pads = TextRule::of_collation(collation)?.pad_space;
        let text = text.trim_end_matches(|c: char| pads && c == ' ');
        let padding = "\0".repeat(length.saturating_sub(text.chars().count()));
        // A value may consist of the lowest or highest character up to the end of its column.
        let count = match self.column.base_type() {
            "tinytext" => u32::from(u8::MAX),
            "text" => u32::from(u16::MAX),
            _ => TypeParts::of(&self.column).first?,
        };
        let start = self.literal(format!("{text}{padding}").as_bytes());
        let bound = |rest: &str| {
            format!(
                "CONCAT({start}, REPEAT({}, {count}))",
                self.literal(rest.as_bytes())
            )
        };
        let low = bound(if pads { "\t" } else { "" });
        let name = quote_name(&self.column.name);
        Some(format!("{name} BETWEEN {low} AND {}", bound(highest)))
    }
}
