//! Gets the client's column definitions when the shards run a rewritten query with a different execution
//! plan. Column flags and types reveal whether a column went through an internal temporary table.

use super::drain::drain_all;
use super::group::put_row;
use super::request::request_with;
use super::shard_reads::{client_error, send};
use super::value::{UNSIGNED, little_endian};
use crate::exec::Run;
use crate::exec::backend::leased;
use crate::session::cancellation::cancellable;
use crate::session::{ExecError, Session};
use router::bind::merge::MergeRoute;
use wire::Malformed;
use wire::cells::{RowShape, is_unprefixed};
use wire::column::{ResultColumn, column_type as t};
use wire::resultset::RowFormat;

/// Runs the client's statement on the first shard, discards its rows and returns its columns. Returns `None`
/// if the route does not need this.
pub(super) async fn columns(
    s: &mut Session,
    route: &MergeRoute,
    run: Run<'_>,
) -> Result<Option<Vec<ResultColumn>>, ExecError> {
    let Some(text) = route.fold.as_ref().and_then(|f| f.metadata_sql.as_ref()) else {
        return Ok(None);
    };
    leased::acquire_all(s, &route.shards, run.plan.flags).await?;
    let count = run.route_context(s).args.params.len();
    let request = request_with(s, text, (0..count).map(|n| n as u16), run);
    let mut streams = send(s, route, [(0, &request)].into_iter(), run).await?;
    let reading = async {
        while streams.next_of(0, &mut s.branches).await? {}
        Ok::<_, ExecError>(streams.get(0).1.columns().to_vec())
    };
    let columns = cancellable(&s.worker, &s.io, &s.client.info, reading).await;
    let stopped = drain_all(s, &mut streams).await;
    match columns.and_then(|columns| columns) {
        Ok(columns) => stopped.map(|()| Some(columns)),
        Err(error) => Err(client_error(s, route, (error, stopped), false).await),
    }
}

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

/// Re-encodes the integers in a row of `sent` columns to the widths of the `described` columns.
pub(super) fn reencode(
    row: &mut Vec<u8>,
    sent: &RowShape<'_>,
    described: &[ResultColumn],
) -> Result<(), Malformed> {
    let pairs = || sent.columns.iter().zip(described);
    if sent.format == RowFormat::Text || pairs().all(|(a, b)| width(a.kind) == width(b.kind)) {
        return Ok(());
    }
    let mut cells = Vec::new();
    for (n, (from, to)) in pairs().enumerate() {
        cells.push(match (sent.cell(row, n)?, width(to.kind)) {
            (Some(cell), Some(width)) => {
                let number = little_endian(cell, from.flags & UNSIGNED != 0);
                let bytes = number.ok_or(Malformed("integer value"))?.to_le_bytes();
                Some(bytes[..width].to_vec())
            }
            (cell, _) => cell.map(<[u8]>::to_vec),
        });
    }
    row.clear();
    put_row(&cells, sent, row);
    Ok(())
}
