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

/// ER_NO_DB_ERROR. A server that lacks a built-in function takes it for a stored one, and rows are read on
/// connections without a database.
const NO_DATABASE: u16 = 1046;

/// True for an error of an expression, which ends its statement and nothing else.
pub(super) fn is_about_values(stop: &Stop) -> bool {
    let Stop::Server(err) = stop else {
        return false;
    };
    matches!(&err.sqlstate[..], [b'2', b'2', ..] | [b'4', b'2', ..])
        || err.code == NO_DATABASE
        || OF_VALUES.iter().any(|codes| codes.contains(&err.code))
}
