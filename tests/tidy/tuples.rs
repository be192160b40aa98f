//! Tuples do not replace parameter lists or separate statements.
//!
//! Closures, extractors such as `Path((a, b))`, and `let ... else`, which tests several values, are allowed.

use super::source::sources;

/// Splits `code` at the first of `ends` that is outside brackets; the second part starts with it.
fn split_outside_brackets<'a>(code: &'a str, ends: &[char]) -> (&'a str, &'a str) {
    let mut depth = 0;
    for (at, character) in code.char_indices() {
        match character {
            _ if depth == 0 && ends.contains(&character) => return code.split_at(at),
            '(' | '[' | '{' => depth += 1,
            ')' | ']' | '}' => depth -= 1,
            _ => {}
        }
    }
    (code, "")
}

/// The text after the tuple with which `code` starts, if it starts with one.
fn after_tuple(code: &str) -> Option<&str> {
    let inside = code.trim_start().strip_prefix('(')?;
    let (_, rest) = split_outside_brackets(inside, &[',', ')']);
    let (_, rest) = split_outside_brackets(rest.strip_prefix(',')?, &[')']);
    rest.strip_prefix(')')
}

/// Checks the text after `let`.
fn is_paired_let(code: &str) -> bool {
    let end = after_tuple(code).and_then(|rest| {
        let (_, value) = split_outside_brackets(rest, &['=', ';']);
        after_tuple(value.strip_prefix('=')?)
    });
    end.is_some_and(|end| end.starts_with(';'))
}

/// Checks the text after `fn`.
fn has_tuple_parameter(code: &str) -> bool {
    let (signature, _) = split_outside_brackets(code, &['{', ';']);
    signature.match_indices(": ").any(|(at, colon)| {
        let before = &signature[..at];
        // A tuple pattern may also take apart a type alias or a reference.
        let opening = before
            .strip_suffix(')')
            .and_then(|rest| rest.rsplit_once('('));
        let is_pattern = opening.is_some_and(|(start, inside)| {
            start.ends_with([' ', '(', '&']) && inside.contains(',') && !inside.contains(')')
        });
        is_pattern || after_tuple(&signature[at + colon.len()..]).is_some()
    })
}

/// The numbers of the offending lines.
fn violations(code: &str) -> Vec<usize> {
    let functions = code.match_indices("fn ");
    let functions = functions.filter(|(at, word)| has_tuple_parameter(&code[at + word.len()..]));
    let lets = code.match_indices("let ");
    let lets = lets.filter(|(at, word)| is_paired_let(&code[at + word.len()..]));
    let found = functions.chain(lets);
    found.map(|(at, _)| code[..=at].lines().count()).collect()
}

#[test]
fn no_tuple_parameters_or_paired_lets() {
    let mut found = Vec::new();
    for source in sources() {
        for line in violations(&source.code) {
            found.push(format!("{}:{line}", source.path.display()));
        }
    }
    assert!(
        found.is_empty(),
        "pass or bind these values separately, or give them a struct:\n{}",
        found.join("\n")
    );
}

#[test]
fn only_the_packing_of_values_is_rejected() {
    for rejected in [
        "fn f(a: u8, (b, c): (u8, u8)) {}",
        "fn f<T: Fn(u8)>(pair: (T, [u8; 2]));",
        "fn f((a, b): Pair) {}",
        "let (a, mut b) = (f(1, 2), 3);",
        "let (a, b): (u8, u8) =\n (1, 2);",
    ] {
        assert_eq!(violations(rejected), [1], "{rejected}");
    }
    for allowed in [
        "fn f(Path((a, b)): Path<(u8, u8)>, State(c): State<C>) {}",
        "fn f(pairs: &[(u8, u8)]) -> (u8, u8) { g(|(a, b): (u8, u8)| a) }",
        "let (a, b) = (self.split)(x, y);",
        "let (Some(a), Some(b)) = (x, y) else { return };",
    ] {
        assert!(violations(allowed).is_empty(), "{allowed}");
    }
}
