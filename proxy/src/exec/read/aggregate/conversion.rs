//! Converts a fold's values to the client's column types. The shards run a rewritten query, and types depend
//! on whether a column went through an internal temporary table.

use crate::exec::read::value::little_endian;
use wire::cells::is_unprefixed;
use wire::column::{ResultColumn, column_type as t};
use wire::resultset::RowFormat;

/// True if values of the `sent` columns can be passed to the client as values of the `described` columns.
pub(super) fn is_compatible(
    described: &[ResultColumn],
    sent: &[ResultColumn],
    format: RowFormat,
) -> bool {
    let is_alike = |(a, b): (&ResultColumn, &ResultColumn)| {
        let has_lengths =
            format == RowFormat::Text || !is_unprefixed(a.kind) && !is_unprefixed(b.kind);
        let are_integers = width(a.kind).and(width(b.kind)).is_some();
        // MySQL reports a date or time as binary only if it went through an internal temporary table.
        let are_temporal =
            a.kind == b.kind && matches!(a.kind, t::DATE | t::TIME | t::DATETIME | t::TIMESTAMP);
        let has_same_encoding = a.collation == b.collation || are_temporal;
        has_same_encoding && (a.kind == b.kind || has_lengths || are_integers)
    };
    described.len() == sent.len() && described.iter().zip(sent).all(is_alike)
}

/// Returns the size in bytes of an integer type in the binary protocol.
fn width(kind: u8) -> Option<usize> {
    match kind {
        t::TINY => Some(1),
        t::SHORT | t::YEAR => Some(2),
        t::LONG | t::INT24 => Some(4),
        t::LONGLONG => Some(8),
        _ => None,
    }
}

/// Returns a binary integer with the width of the column `to`; `None` if the cell needs no conversion.
pub(super) fn resized(cell: &[u8], from: &ResultColumn, to: &ResultColumn) -> Option<Vec<u8>> {
    let width = width(to.kind).filter(|width| *width != cell.len())?;
    let number = little_endian(cell, from.flags)?;
    Some(number.to_le_bytes()[..width].to_vec())
}
