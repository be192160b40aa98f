//! Recognizes errors raised by a pushed-down predicate. The statement itself may never evaluate the predicate
//! on that row, so the table is read again without it.

use crate::session::ExecError;
use std::ops::RangeInclusive;

/// Value errors that their SQLSTATE does not identify: arguments, collations, dates, regular expressions.
const VALUE_ERRORS: [RangeInclusive<u16>; 6] = [
    1210..=1210,
    1267..=1271,
    1300..=1300,
    1525..=1525,
    3685..=3700,
    3854..=3854,
];

/// ER_NO_DB_ERROR. A server treats an unknown built-in function as a stored function, and rows are read on
/// connections without a default database.
const NO_DATABASE: u16 = 1046;

/// True for an expression error, which fails its statement but leaves the transaction intact.
pub(in crate::exec) fn is_expression_error(error: &ExecError) -> bool {
    let ExecError::Server(err) = error else {
        return false;
    };
    matches!(&err.sqlstate[..], [b'2', b'2', ..] | [b'4', b'2', ..])
        || err.code == NO_DATABASE
        || VALUE_ERRORS.iter().any(|codes| codes.contains(&err.code))
}
