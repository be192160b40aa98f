//! Server errors are referred to by their names in `errors::number`.

use crate::source::sources;

/// Whether code has an error number in a `u16` constant or next to an error's `code`. Quantities are told
/// apart by their separator, as in `2_048`.
fn has_error_number(code: &str) -> bool {
    let words = Vec::from_iter(code.split(|c: char| !c.is_alphanumeric() && c != '_'));
    let is_error = |word: &&str| matches!(word.parse::<u16>(), Ok(1001..5000));
    let is_port = |word: &&str| word.split('_').any(|part| part.starts_with("PORT"));
    let is_constant = words.contains(&"const") && words.contains(&"u16");
    (is_constant || words.contains(&"code"))
        && words.iter().any(is_error)
        && !words.iter().any(is_port)
}

#[test]
fn error_numbers_come_from_one_list() {
    assert!(has_error_number("const NOT_SUPPORTED: u16 = 1235;"));
    assert!(has_error_number("[1205, 1213].contains(&err.code)"));
    let mut found = Vec::new();
    for source in sources() {
        if source.path.starts_with("protocol/errors") {
            continue;
        }
        let lines = Vec::from_iter(source.code.lines().take(source.tests_begin()));
        // Keeps a long list together with its declaration.
        let code = lines.join("\n").replace("[\n", "[");
        for line in code.lines().filter(|line| has_error_number(line)) {
            found.push(format!("{}: {}", source.path.display(), line.trim()));
        }
    }
    assert!(found.is_empty(), "use errors::number: {found:#?}");
}
