//! The functions for `utf8mb4_0900_ai_ci`. MySQL applies no contractions and no padding in it, so the key of
//! a string is the concatenation of its characters' weights. Source: Unicode Technical Standard #10.

use super::UCA;
use crate::names::{array, literal};
use std::collections::HashMap;

/// Follows each sample. No other character has its weight.
const SEPARATOR: char = '\t';
const SEPARATOR_WEIGHT: u16 = 0x0201;
/// A contraction of the standard. MariaDB's collation of the same name applies it, and is refused.
const CONTRACTION: &str = "и\u{306}";
/// The code points that share the first of their two implicit weights.
const IMPLICIT_BLOCK: u32 = 0x8000;

/// Returns the characters whose weights are read. Those between them are unassigned, and their implicit
/// weights count up from that of the preceding sample.
fn samples() -> impl Iterator<Item = char> {
    let unassigned = |range: std::ops::Range<u32>| range.step_by(IMPLICIT_BLOCK as usize);
    let all = (1..0x3_0000)
        .chain(unassigned(0x3_0000..0xe_0000))
        .chain(0xe_0000..=0xe_0200)
        .chain(unassigned(0xe_8000..0x11_0000));
    all.filter_map(char::from_u32)
}

pub(super) fn repertoire() -> String {
    let all = samples()
        .filter(|c| *c != SEPARATOR)
        .flat_map(|c| [c, SEPARATOR]);
    all.chain(CONTRACTION.chars()).collect()
}

/// Returns each sample with its weights, as characters in the same order.
fn decode(weights: &[u8]) -> Option<Vec<(char, Vec<char>)>> {
    let weights = Vec::from_iter(
        weights
            .chunks_exact(2)
            .map(|b| u16::from_be_bytes([b[0], b[1]])),
    );
    // This skips the surrogates, which are no characters.
    let character = |weight: &u16| {
        let weight = u32::from(*weight);
        char::from_u32(weight + (weight & IMPLICIT_BLOCK))
    };
    let mut parts = weights.split(|weight| *weight == SEPARATOR_WEIGHT);
    let mut all = Vec::new();
    for c in samples() {
        let own = if c == SEPARATOR {
            &[SEPARATOR_WEIGHT]
        } else {
            parts.next()?
        };
        all.push((c, own.iter().map(character).collect::<Option<Vec<_>>>()?));
    }
    let contracted = parts
        .next()?
        .iter()
        .map(character)
        .collect::<Option<Vec<_>>>()?;
    let is_base = |(c, own): &(char, Vec<char>)| CONTRACTION.starts_with(*c) && *own == contracted;
    (parts.next().is_none() && all.iter().any(is_base)).then_some(all)
}

/// Returns the body that computes any string's key. It searches runs of characters that differ only in their
/// last weight, which counts up.
fn lookup(all: &[(char, Vec<char>)]) -> String {
    let mut runs = Vec::from_iter(all.iter().map(|(c, weights)| {
        let last = weights.split_last();
        (
            *c as i32,
            last.map(|(last, leading)| (leading, *last as i32 - *c as i32)),
        )
    }));
    runs.dedup_by_key(|(_, run)| *run);
    let starts = array(runs.iter().map(|(start, _)| Some(start.to_string())));
    let offsets = array(
        runs.iter()
            .map(|(_, run)| run.map(|(_, offset)| offset.to_string())),
    );
    // Unlike those of text[], the elements of jsonb are found without a scan.
    let leading = runs
        .iter()
        .map(|(_, run)| format!("\"{}\"", String::from_iter(run.unwrap_or_default().0)));
    format!(
        "DECLARE c text; n int; k text := ''; BEGIN FOREACH c IN ARRAY string_to_array(s, NULL) LOOP \
         n := width_bucket(ascii(c), '{starts}'::int[]); \
         k := k || ('[{}]'::jsonb ->> (n - 1)) || coalesce(chr(ascii(c) + ('{}'::int[])[n]), ''); \
         END LOOP; RETURN k; END",
        Vec::from_iter(leading).join(","),
        offsets
    )
}

/// Returns the kind and body of each function; `None` if `weights` is not MySQL's result for [`repertoire`].
pub(super) fn bodies(weights: &[u8]) -> Option<Vec<(&'static str, String)>> {
    let all = decode(weights)?;
    let mut ascii = Vec::from_iter(all.iter().take_while(|(c, _)| c.is_ascii()));
    // translate() drops the characters at the end that have no replacement.
    ascii.sort_by_key(|(_, weights)| weights.is_empty());
    ascii
        .iter()
        .all(|(_, weights)| weights.len() <= 1)
        .then_some(())?;
    let key = format!(
        "BEGIN IF octet_length(s) = char_length(s) THEN RETURN translate(s, {}, {}); END IF; \
         RETURN shardwright_sys.weights_{UCA}(s); END",
        literal(&String::from_iter(ascii.iter().map(|(c, _)| c))),
        literal(&String::from_iter(
            ascii.iter().flat_map(|(_, weights)| weights)
        ))
    );
    // LIKE compares single characters: by their weights, but ideographs by their code points. So it is enough
    // to fold what equals an ASCII character, if the pattern has only those two kinds.
    let printable = ascii.iter().filter(|(c, _)| !c.is_control());
    let printable: HashMap<_, _> = printable
        .map(|(c, weights)| (weights, c.to_ascii_uppercase()))
        .collect();
    let equals = all
        .iter()
        .filter_map(|(c, weights)| Some((*c, *printable.get(weights)?)));
    let (from, to): (String, String) = equals.filter(|(c, to)| c != to).unzip();
    let fold = format!(
        "BEGIN IF octet_length(s) = char_length(s) THEN RETURN upper(s COLLATE \"C\"); END IF; \
         RETURN translate(s, {}, {}); END",
        literal(&from),
        literal(&to)
    );
    let pattern = "BEGIN IF s COLLATE \"C\" ~ '[^ -~\\u4E00-\\u9FD5]' THEN \
                   RAISE invalid_parameter_value; END IF; RETURN upper(s COLLATE \"C\"); END";
    Some(vec![
        ("weights", lookup(&all)),
        ("fold", fold),
        ("pattern", pattern.to_string()),
        ("key", key),
    ])
}
