//! Names of user variables, which ignore case and, on MariaDB, some accents.

use std::collections::HashMap;
use std::sync::LazyLock;

/// A line for all letters beyond ASCII that MariaDB's utf8mb3_general_ci takes for one and that have as many
/// bytes: its table of variables compares names of equal length alone, so that `@é` is `@È` but not `@e`.
const SAME_LETTERS: &str = include_str!("same_letters.txt");

static FIRST_OF: LazyLock<HashMap<char, char>> = LazyLock::new(|| {
    let lines = SAME_LETTERS.lines();
    let pairs = lines.filter_map(|line| line.chars().next().map(|first| (line, first)));
    pairs
        .flat_map(|(line, first)| line.chars().map(move |c| (c, first)))
        .collect()
});

/// The name in `@name`, in the spelling that stands for all those that mean the same variable; `None` if
/// it has escapes, or is not UTF-8.
pub fn user_variable_name(raw: &[u8]) -> Option<String> {
    let s = std::str::from_utf8(raw.get(1..)?).ok()?;
    let s = match s.chars().next()? {
        quote @ ('`' | '\'' | '"') => s
            .get(1..s.len() - 1)
            .filter(|s| !s.is_empty() && !s.contains([quote, '\\']))?,
        _ => s,
    };
    Some(one_spelling(s))
}

/// The spelling of a name that stands for all those that mean the same variable.
pub fn one_spelling(name: &str) -> String {
    let one = |c: char| match c.is_ascii() {
        true => c.to_ascii_lowercase(),
        false => FIRST_OF.get(&c).copied().unwrap_or(c),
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
