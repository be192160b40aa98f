//! Code, messages and docs use the standard terms of the field; CONTRIBUTING.md has the table.

use super::source::{files, root};

/// Paraphrases that are never right here, each with the standard term.
const PARAPHRASES: [(&str, &str); 27] = [
    ("over several shards", "cross-shard, distributed"),
    ("beside home", "participant"),
    ("home shard", "coordinator shard, default shard"),
    ("all clear", "lock-check bypass"),
    ("write guard", "global row lock"),
    ("change of structure", "schema change"),
    ("changes of structure", "schema changes"),
    ("rehearsal", "validation"),
    ("on copies", "on temporary tables"),
    ("stand in", "temporary table"),
    ("sent ahead", "pushed down"),
    ("way back", "rollback window"),
    ("redistribution", "resharding"),
    ("guest", "external server"),
    ("guests", "external servers"),
    ("rights", "privileges"),
    ("who may do everything", "superuser"),
    ("trouble", "error"),
    ("whole number", "integer"),
    ("whole numbers", "integers"),
    ("place in the log", "binlog position"),
    ("give way", "be the deadlock victim"),
    ("gives way", "is the deadlock victim"),
    ("folder", "directory"),
    ("folders", "directories"),
    ("statements a second", "QPS"),
    ("begin in a second", "QPS limit"),
];

/// The files that must name the paraphrases.
const EXEMPT: [&str; 2] = ["tests/tidy/terminology.rs", "CONTRIBUTING.md"];

const EXTENSIONS: [&str; 10] = [
    "rs", "md", "html", "js", "py", "sh", "sql", "toml", "yml", "svg",
];

/// Splits text into lower-case words, also within `snake_case` and `CamelCase` names and across line breaks.
/// Each word is surrounded by single spaces, and a word that ends a clause is followed by a period.
fn words(text: &str) -> String {
    let mut out = String::from(" ");
    let mut previous = ' ';
    for c in text.chars() {
        let starts_word = c.is_uppercase() && previous.is_lowercase();
        if (starts_word || !c.is_alphanumeric()) && !out.ends_with(' ') {
            out.push(' ');
        }
        if c.is_alphanumeric() {
            out.extend(c.to_lowercase());
        } else if ".,;:(){}=|".contains(c) {
            out.push_str(". ");
        }
        previous = c;
    }
    out + " "
}

fn paraphrases_in(text: &str) -> Vec<String> {
    let words = words(text);
    let found = PARAPHRASES.iter().filter_map(|(phrase, term)| {
        let is_used = words.contains(&format!(" {phrase} "));
        is_used.then(|| format!("write \"{term}\" instead of \"{phrase}\""))
    });
    found.collect()
}

#[test]
fn no_file_paraphrases_a_standard_term() {
    let mut found = Vec::new();
    for path in files(&EXTENSIONS) {
        let name = path.display().to_string();
        if !EXEMPT.contains(&name.as_str()) {
            let text = std::fs::read(root().join(&path)).unwrap();
            let text = format!("{name}\n{}", String::from_utf8_lossy(&text));
            found.extend(
                paraphrases_in(&text)
                    .iter()
                    .map(|advice| format!("{name}: {advice}")),
            );
        }
    }
    assert!(found.is_empty(), "{}", found.join("\n"));
}

#[test]
fn paraphrases_are_found_in_names_and_wrapped_comments() {
    for text in [
        "fn close_way_back()",
        "struct AllClear;",
        "// a read over\n// several shards",
    ] {
        assert_eq!(paraphrases_in(text).len(), 1, "{text}");
    }
    assert!(paraphrases_in("Troubleshooting: either way, back up first").is_empty());
}
