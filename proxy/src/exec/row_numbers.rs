//! "at row 3": a shard counts the rows that it was sent, and the client gets the statement's number. Where
//! it counts rows that it has, one server's number depends on how that would find them: the shard is named.

use crate::session::diagnostics::{Condition, Diagnostics};
use wire::reply::ErrPacket;

/// What stands in front of the number, which ends the text.
const AT: &str = " at row ";

/// Puts the number that a row has in its statement in the place of a part's, and gives it; `rows` are the
/// places of the part's rows, from 0.
pub(super) fn put_right(text: &mut String, rows: &[usize]) -> Option<usize> {
    let (head, number) = text.rsplit_once(AT)?;
    let of_part: usize = number.parse().ok()?;
    let row = rows.get(of_part.checked_sub(1)?)? + 1;
    *text = format!("{head}{AT}{row}");
    Some(row)
}

/// What must follow a text that ends with the number of a row of this shard.
fn of_shard(text: &str, shard: &str) -> Option<String> {
    text.rsplit_once(AT)?.1.parse::<u64>().ok()?;
    Some(format!(" of shard {shard}"))
}

/// Makes "at row 2 of shard s1" of an error that counts rows.
pub(crate) fn name_in_error(err: &mut ErrPacket, shard: &str) {
    if let Some(of) = of_shard(&err.message, shard) {
        err.append(&of);
    }
}

/// The same of warnings.
pub(crate) fn name_in_warnings(warnings: &mut Diagnostics, shard: &str) {
    for (_, _, text) in &mut warnings.conditions {
        text.extend(of_shard(text, shard));
    }
}

/// Conditions of one part after another, in the order of their rows where all have one.
pub(super) fn sort(conditions: &mut [Condition]) {
    let row = |c: &Condition| c.2.rsplit_once(AT)?.1.parse::<usize>().ok();
    if conditions.iter().all(|c| row(c).is_some()) {
        conditions.sort_by_key(row);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_have_the_numbers_of_the_statement() {
        let mut text = "Data truncated for column 'e' at row 2".to_string();
        assert_eq!(put_right(&mut text, &[0, 5]), Some(6));
        assert_eq!(text, "Data truncated for column 'e' at row 6");
        for other in [
            "Duplicate entry '1' for key 'PRIMARY'",
            "x at row 3",
            "x at row y",
        ] {
            let mut text = other.to_string();
            assert_eq!(put_right(&mut text, &[0, 5]), None);
            assert_eq!(text, other);
        }
    }
}
