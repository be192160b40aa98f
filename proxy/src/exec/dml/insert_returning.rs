//! Cross-shard INSERT ... RETURNING: returns the rows in statement order.

use crate::exec::Run;
use crate::exec::sink::Row;
use crate::exec::sink::writer::SinkWriter;
use crate::exec::transaction::cross_shard_write::{Write, WriteResult};
use crate::session::outcome::Path;
use crate::session::{ExecResult, Outcome, Session};
use errors::AvailabilityError;
use router::bind::insert::RowId;
use shard::conn::ServerResponse;
use std::collections::HashSet;
use wire::Malformed;
use wire::cells::RowShape;
use wire::column::ResultColumn;
use wire::resultset::RowFormat;

/// The information needed to reassemble the returned rows.
pub(crate) struct Returning<'a> {
    /// For each part, the positions of its rows in the statement.
    pub positions: Vec<Vec<usize>>,
    /// Each row has its id as an extra column after the client's columns.
    pub with_ids: bool,
    /// The generated ids, in row order.
    pub generated: &'a [u64],
    /// For each row, its explicit id or that it has a generated one.
    pub ids: &'a [RowId],
}

/// The result set for the client.
struct ReturnedRows {
    columns: Vec<ResultColumn>,
    rows: Vec<Vec<u8>>,
    /// The first generated id that belongs to a returned row.
    insert_id: Option<u64>,
}

/// Sends the rows that the parts of `write` returned to the client.
pub(crate) fn respond(
    session: &mut Session,
    write: &Write,
    result: WriteResult,
    returning: Returning<'_>,
    run: Run<'_>,
) -> ExecResult {
    let shards = write.distinct_shards();
    let responses = result.responses;
    let warnings = result.warnings;
    let counted = if write.replicated { 1 } else { responses.len() };
    let counted = responses.get(..counted).unwrap_or(&responses);
    let returned = returning.rows(counted, run.format()).map_err(|e| {
        let names = shards.iter().map(|s| run.catalog.shard_name(*s));
        let shard = names.collect::<Vec<_>>().join(", ");
        let what = e.to_string();
        AvailabilityError::ProtocolViolation { shard, what }
    })?;
    let writer = SinkWriter::new(session, run);
    writer.begin(&mut session.io, &returned.columns);
    for row in &returned.rows {
        writer.push(&mut session.io, Row::new(&returned.columns, row));
    }
    let warning_count = counted
        .iter()
        .fold(0u16, |n, a| n.saturating_add(a.warnings));
    writer.end(session, warning_count);
    Ok(Outcome {
        path: Path::MultiShard,
        row_count: Some(-1),
        found_rows: Some(returned.rows.len() as u64),
        insert_id: returned.insert_id,
        conditions: warnings.into(),
        bytes: returned.rows.iter().map(Vec::len).sum(),
        shards,
        ..Default::default()
    })
}

impl Returning<'_> {
    fn ids_by_position(&self) -> Vec<Option<u64>> {
        let mut generated = self.generated.iter().copied();
        let id = |row: &RowId| match row {
            RowId::Generated => generated.next(),
            other => other.given(),
        };
        self.ids.iter().map(id).collect()
    }

    fn rows(
        &self,
        responses: &[ServerResponse],
        format: RowFormat,
    ) -> Result<ReturnedRows, Malformed> {
        let mut columns = Vec::new();
        let mut rows = Vec::new();
        let mut ids = HashSet::new();
        let id_at = self.ids_by_position();
        for (result, positions) in responses.iter().zip(&self.positions) {
            let (part_columns, raw) = result.raw_rows()?;
            let shape = RowShape {
                columns: &part_columns,
                format,
            };
            let visible = part_columns.len().checked_sub(usize::from(self.with_ids));
            let visible = visible.ok_or(Malformed("RETURNING result has no columns"))?;
            // With IGNORE there may be fewer rows than positions; only the ids tell which were skipped.
            let mut positions = positions.iter();
            let mut skipped = positions.len().saturating_sub(raw.len());
            for row in raw {
                let mut cut = Vec::with_capacity(row.len());
                shape.put_first(row, visible, &mut cut)?;
                let id = if self.with_ids {
                    shape.cell(row, visible)?.and_then(|c| parse_id(c, format))
                } else {
                    None
                };
                ids.extend(id);
                let matches_id =
                    |position: &usize| id.is_some() && id_at.get(*position) == Some(&id);
                let passed = positions
                    .clone()
                    .take(skipped + 1)
                    .position(matches_id)
                    .unwrap_or(0);
                skipped -= passed;
                let position = positions.nth(passed);
                rows.push((
                    *position.ok_or(Malformed(
                        "RETURNING result has more rows than were inserted",
                    ))?,
                    cut,
                ));
            }
            columns = part_columns;
            columns.truncate(visible);
        }
        rows.sort_by_key(|(position, _)| *position);
        let is_new = |id: &&u64| !self.with_ids || ids.contains(id);
        let new = self.generated.iter().find(is_new);
        Ok(ReturnedRows {
            insert_id: new.copied().filter(|_| !rows.is_empty()),
            columns,
            rows: rows.into_iter().map(|(_, row)| row).collect(),
        })
    }
}

/// Parses an id: decimal digits in the text protocol, little-endian in the binary protocol.
fn parse_id(cell: &[u8], format: RowFormat) -> Option<u64> {
    match format {
        RowFormat::Text => std::str::from_utf8(cell).ok()?.parse().ok(),
        RowFormat::Binary => {
            let mut bytes = [0; 8];
            bytes.get_mut(..cell.len())?.copy_from_slice(cell);
            Some(u64::from_le_bytes(bytes))
        }
    }
}
