//! The definitions of the client's columns, where shards send their rows by another plan than the client's
//! statement has: flags and types say whether a column went through a temporary table.

use super::group::put_row;
use super::request::request_with;
use super::send::{failed, send};
use super::stop::stop;
use super::value::{UNSIGNED, little_endian};
use crate::exec::{Run, leased};
use crate::session::waiting::unless_ended;
use crate::session::{Session, Stop};
use router::plan::merge::MergeRoute;
use wire::Malformed;
use wire::cells::{RowShape, is_bare};
use wire::column::{ResultColumn, column_type as t};
use wire::resultset::RowFormat;

/// Runs the client's statement on the first shard and drops its rows; `None` if the route needs none of that.
pub(super) async fn columns(
    s: &mut Session,
    route: &MergeRoute,
    run: Run<'_>,
) -> Result<Option<Vec<ResultColumn>>, Stop> {
    let Some(text) = route.fold.as_ref().and_then(|f| f.description.as_ref()) else {
        return Ok(None);
    };
    leased::acquire_all(s, &route.shards, run.plan.traits).await?;
    let count = run.route_context(s).args.params.len();
    let request = request_with(s, text, (0..count).map(|n| n as u16), run);
    let mut streams = send(s, route, [(0, &request)].into_iter(), run).await?;
    let reading = async {
        while streams.next_of(0, &mut s.branches).await? {}
        Ok::<_, Stop>(streams.get(0).1.columns().to_vec())
    };
    let columns = unless_ended(&s.worker, &s.io, &s.client.info, reading).await;
    let stopped = stop(s, &mut streams).await;
    match columns.and_then(|columns| columns) {
        Ok(columns) => stopped.map(|()| Some(columns)),
        Err(error) => Err(failed(s, route, (error, stopped), false).await),
    }
}

/// True if cells of the columns that shards have `sent` can travel as those of the `described` ones.
pub(super) fn agrees(described: &[ResultColumn], sent: &[ResultColumn], format: RowFormat) -> bool {
    let is_alike = |(a, b): (&ResultColumn, &ResultColumn)| {
        let has_lengths = format == RowFormat::Text || !is_bare(a.kind) && !is_bare(b.kind);
        let are_whole = width(a.kind).and(width(b.kind)).is_some();
        a.collation == b.collation && (a.kind == b.kind || has_lengths || are_whole)
    };
    described.len() == sent.len() && described.iter().zip(sent).all(is_alike)
}

/// Bytes of a whole number in a binary row.
fn width(kind: u8) -> Option<usize> {
    match kind {
        t::TINY => Some(1),
        t::SHORT | t::YEAR => Some(2),
        t::LONG | t::INT24 => Some(4),
        t::LONGLONG => Some(8),
        _ => None,
    }
}

/// Gives the whole numbers in a row of the `sent` columns the widths of the `described` ones.
pub(super) fn restate(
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
                let bytes = number.ok_or(Malformed("a whole number"))?.to_le_bytes();
                Some(bytes[..width].to_vec())
            }
            (cell, _) => cell.map(<[u8]>::to_vec),
        });
    }
    row.clear();
    put_row(&cells, sent, row);
    Ok(())
}
