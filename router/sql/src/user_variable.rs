//! Normalizes user variable names, which are case-insensitive and, on MariaDB, partly accent-insensitive.

use std::collections::HashMap;
use std::sync::LazyLock;

/// Each line lists non-ASCII letters that have the same byte length and are equal in utf8mb3_general_ci.
/// MariaDB only compares variable names of equal length, so `@é` equals `@È` but not `@e`.
const SAME_LETTERS: &str = include_str!("same_letters.txt");

static CANONICAL_LETTER: LazyLock<HashMap<char, char>> = LazyLock::new(|| {
    let lines = SAME_LETTERS.lines();
    let pairs = lines.filter_map(|line| line.chars().next().map(|first| (line, first)));
    pairs
        .flat_map(|(line, first)| line.chars().map(move |c| (c, first)))
        .collect()
});

/// Returns the canonical form of the name in `@name`, or `None` if it contains escapes or is not UTF-8.
pub fn user_variable_name(raw: &[u8]) -> Option<String> {
    let s = std::str::from_utf8(raw.get(1..)?).ok()?;
    let s = match s.chars().next()? {
        quote @ ('`' | '\'' | '"') => s
            .get(1..s.len() - 1)
            .filter(|s| !s.is_empty() && !s.contains([quote, '\\']))?,
        _ => s,
    };
    Some(canonical_name(s))
}

/// Returns the canonical spelling shared by all names that refer to the same variable.
pub fn canonical_name(name: &str) -> String {
    let one = |c: char| {
        if c.is_ascii() {
            c.to_ascii_lowercase()
        } else {
            CANONICAL_LETTER.get(&c).copied().unwrap_or(c)
        }
    };
    name.chars().map(one).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_that_mean_the_same_variable() {
        let same =
            |a: &str, b: &str| user_variable_name(a.as_bytes()) == user_variable_name(b.as_bytes());
        assert!(same("@Abc", "@`aBC`"));
        assert!(same("@é", "@'È'"));
        assert!(same("@Ώ", "@ω"));
        assert!(!same("@é", "@e"));
        assert!(!same("@ı", "@i"));
        assert!(!same("@`a `", "@a"));
    }
}
