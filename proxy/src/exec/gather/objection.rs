//! Errors that a shard has for a condition which was sent ahead. The statement itself may never come to that
//! row, so the rows are read again without the condition.

use crate::session::Stop;
use std::ops::RangeInclusive;

/// Errors about values whose SQLSTATE does not say so: arguments, collations, dates, regular expressions.
const OF_VALUES: [RangeInclusive<u16>; 6] = [
    1210..=1210,
    1267..=1271,
    1300..=1300,
    1525..=1525,
    3685..=3700,
    3854..=3854,
];

/// True for an error of an expression, which ends its statement and nothing else.
pub(super) fn is_about_values(stop: &Stop) -> bool {
    let Stop::Server(err) = stop else {
        return false;
    };
    matches!(&err.sqlstate[..], [b'2', b'2', ..] | [b'4', b'2', ..])
        || OF_VALUES.iter().any(|codes| codes.contains(&err.code))
}
