//! SHOW UNSUPPORTED: the features of a single server that the cluster refuses, from the error catalog.

use errors::ErrorClass;
use errors::docs::entries;
use wire::resultset::ResultSet;

/// Lists one row per refusal, with its name and explanation as in docs/reference/errors.md.
pub(crate) fn rows() -> ResultSet {
    let columns = ["Name", "Error", "Message", "Description"];
    let mut set = ResultSet::with_text_columns(&columns);
    for entry in entries().filter(|e| e.class == ErrorClass::Unsupported) {
        let words: Vec<_> = entry.explanation.split_whitespace().collect();
        set.row([
            entry.name.to_string(),
            entry.code.number.to_string(),
            entry.text.to_string(),
            words.join(" "),
        ]);
    }
    set
}
