//! Corrects "at row 3" in errors and warnings. A shard numbers the rows that it was sent, so the number is
//! mapped to the row's position in the statement. For stored rows, a single server's number depends on its
//! access path, so the shard's name is appended instead.

use crate::session::diagnostics::{Condition, Diagnostics};
use shard::commands::warnings::shard_suffix;
use wire::reply::ErrPacket;

/// The text before the row number that ends a message.
const AT: &str = " at row ";

/// Replaces a part's row number in `text` with the row's number in the statement, and returns it. `rows`
/// holds the zero-based statement positions of the part's rows.
pub(crate) fn renumber(text: &mut String, rows: &[usize]) -> Option<usize> {
    let (head, number) = text.rsplit_once(AT)?;
    let part_row: usize = number.parse().ok()?;
    let row = rows.get(part_row.checked_sub(1)?)? + 1;
    *text = format!("{head}{AT}{row}");
    Some(row)
}

/// Turns "at row 2" in an error into "at row 2 of shard s1".
pub(crate) fn add_shard_to_error(err: &mut ErrPacket, shard: &str) {
    if let Some(suffix) = shard_suffix(&err.message, shard) {
        err.append(&suffix);
    }
}

/// Turns "at row 2" in each warning into "at row 2 of shard s1".
pub(crate) fn add_shard_to_warnings(warnings: &mut Diagnostics, shard: &str) {
    for (_, _, text) in &mut warnings.conditions {
        text.extend(shard_suffix(text, shard));
    }
}

/// Sorts the concatenated conditions of all parts by row number, if every one has a row number.
pub(crate) fn sort(conditions: &mut [Condition]) {
    let row = |c: &Condition| c.2.rsplit_once(AT)?.1.parse::<usize>().ok();
    if conditions.iter().all(|c| row(c).is_some()) {
        conditions.sort_by_key(row);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn renumbers_rows_by_statement_position() {
        let mut text = "Data truncated for column 'e' at row 2".to_string();
        assert_eq!(renumber(&mut text, &[0, 5]), Some(6));
        assert_eq!(text, "Data truncated for column 'e' at row 6");
        for other in [
            "Duplicate entry '1' for key 'PRIMARY'",
            "x at row 3",
            "x at row y",
        ] {
            let mut text = other.to_string();
            assert_eq!(renumber(&mut text, &[0, 5]), None);
            assert_eq!(text, other);
        }
    }
}
