//! Recognizes errors raised by a pushed-down predicate. The statement itself may never evaluate the predicate
//! on that row, so the table is read again without it.

use crate::session::ExecError;
use errors::number::{
    ER_CANNOT_CONVERT_STRING, ER_CANT_AGGREGATE_2COLLATIONS, ER_CANT_AGGREGATE_NCOLLATIONS,
    ER_INVALID_CHARACTER_STRING, ER_NO_DB_ERROR, ER_REGEXP_ILLEGAL_ARGUMENT,
    ER_REGEXP_PATTERN_TOO_BIG, ER_WRONG_ARGUMENTS, ER_WRONG_VALUE,
};
use std::ops::RangeInclusive;

/// Value errors that their SQLSTATE does not identify: arguments, collations, dates, regular expressions.
const VALUE_ERRORS: [RangeInclusive<u16>; 6] = [
    ER_WRONG_ARGUMENTS..=ER_WRONG_ARGUMENTS,
    ER_CANT_AGGREGATE_2COLLATIONS..=ER_CANT_AGGREGATE_NCOLLATIONS,
    ER_INVALID_CHARACTER_STRING..=ER_INVALID_CHARACTER_STRING,
    ER_WRONG_VALUE..=ER_WRONG_VALUE,
    ER_REGEXP_ILLEGAL_ARGUMENT..=ER_REGEXP_PATTERN_TOO_BIG,
    ER_CANNOT_CONVERT_STRING..=ER_CANNOT_CONVERT_STRING,
];

/// True for an expression error, which fails its statement but leaves the transaction intact.
pub(in crate::exec) fn is_expression_error(error: &ExecError) -> bool {
    let ExecError::Server(err) = error else {
        return false;
    };
    matches!(&err.sqlstate[..], [b'2', b'2', ..] | [b'4', b'2', ..])
        // A server treats an unknown built-in function as a stored function, and rows are read on
        // connections without a default database.
        || err.code == ER_NO_DB_ERROR
        || VALUE_ERRORS.iter().any(|codes| codes.contains(&err.code))
}
