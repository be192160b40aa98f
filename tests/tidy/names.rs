//! Conventions for type names, tests, unfinished code and module headers.

use super::source::{Source, sources};
use std::collections::BTreeMap;

fn is_test(s: &Source) -> bool {
    let part = |name: &str| s.path.iter().any(|p| p == name);
    part("tests") || part("benches") || part("fuzz") || s.path.ends_with("tests.rs")
}

/// The identifier after each occurrence of `keyword`.
fn words_after<'s>(code: &'s str, keyword: &'s str) -> impl Iterator<Item = &'s str> {
    let name = |rest: &'s str| {
        let end = rest.find(|c: char| !c.is_ascii_alphanumeric() && c != '_');
        &rest[..end.unwrap_or(rest.len())]
    };
    code.match_indices(keyword)
        .map(move |(at, _)| name(&code[at + keyword.len()..]))
}

#[test]
fn public_type_names_are_unique() {
    let mut locations: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for s in sources().iter().filter(|s| !is_test(s)) {
        for kind in ["struct", "enum", "trait", "union", "type"] {
            // Associated types have no `pub` and so do not match.
            let keyword = format!("pub {kind} ");
            let names = words_after(&s.code, &keyword);
            // Types in macro definitions have no literal name.
            for name in names.filter(|n| !n.is_empty()) {
                let location = s.path.display().to_string();
                locations
                    .entry(name.to_string())
                    .or_default()
                    .push(location);
            }
        }
    }
    assert!(
        locations.len() > 100,
        "only {} types found",
        locations.len()
    );
    locations.retain(|_, p| p.len() > 1);
    let shown: Vec<_> = locations
        .iter()
        .map(|(n, p)| format!("{n}: {}", p.join(", ")))
        .collect();
    assert!(
        shown.is_empty(),
        "public types share a name:\n{}",
        shown.join("\n")
    );
}

/// A function that other code calls is a helper; run as a test, it would pass without checking anything.
#[test]
fn helpers_are_not_marked_as_tests() {
    for s in sources() {
        for (at, _) in s.code.match_indices("test]") {
            let Some(name) = words_after(&s.code[at..], "fn ").next() else {
                continue;
            };
            let call = format!(" {name}(");
            let path = format!("::{name}\"");
            let calls = s.code.matches(&call).count();
            // Referenced by name, as the entry point of a child process.
            let named = s.text.matches(&path).count();
            let shown = s.path.display();
            assert!(
                calls == 1 && named == 0,
                "{shown}: the test {name} is used elsewhere"
            );
        }
    }
}

#[test]
fn no_unfinished_code() {
    let words = ["todo!(", "unimplemented!(", "#[ignore"];
    for s in sources() {
        for w in words {
            assert!(!s.code.contains(w), "{} has {w}", s.path.display());
        }
    }
}

#[test]
fn every_file_has_a_module_header() {
    for s in sources() {
        let begins = s.text.starts_with("//!");
        assert!(begins, "{} has no //! module header", s.path.display());
    }
}
