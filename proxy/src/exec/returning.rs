//! INSERT ... RETURNING where several shards have its rows: they come back in the order of the statement.

use super::Run;
use super::write::{self, Carried, Write};
use crate::session::outcome::Path;
use crate::session::{Done, Outcome, Session};
use catalog::ShardId;
use errors::AvailabilityError;
use router::plan::insert::RowId;
use shard::conn::ServerAnswer;
use std::collections::HashSet;
use wire::Malformed;
use wire::cells::RowShape;
use wire::column::ResultColumn;
use wire::result_writer::ResultWriter;
use wire::resultset::RowFormat;
use wire::rows::RowsEnd;

/// What is to come back.
pub(super) struct Returning<'a> {
    /// The places that each part's rows have in the statement.
    pub places: Vec<Vec<usize>>,
    /// Behind the client's columns stands the id of each row.
    pub with_ids: bool,
    /// The ids that were generated, in the order of their rows.
    pub generated: &'a [u64],
    /// Which rows have these, and the ids of the others.
    pub ids: &'a [RowId],
}

/// The rows for the client.
struct Returned {
    columns: Vec<ResultColumn>,
    rows: Vec<Vec<u8>>,
    /// The first generated id that a row has.
    insert_id: Option<u64>,
}

/// Runs the parts, and answers with their rows once all are done.
pub(super) async fn run(
    s: &mut Session,
    write: Write,
    returning: Returning<'_>,
    run: Run<'_>,
) -> Done {
    let shards: Vec<ShardId> = write.parts.iter().map(|(shard, _)| *shard).collect();
    let counted = if write.replicated { 1 } else { shards.len() };
    let Carried {
        answers, warnings, ..
    } = write::carry_out(s, write).await?;
    let counted = answers.get(..counted).unwrap_or(&answers);
    let returned = returning.rows(counted, run.format()).map_err(|e| {
        let names = shards.iter().map(|s| run.catalog.shard_name(*s));
        let shard = names.collect::<Vec<_>>().join(", ");
        let what = e.to_string();
        AvailabilityError::ProtocolBroken { shard, what }
    })?;
    let end = RowsEnd {
        warnings: counted.iter().fold(0, |n, a| n.saturating_add(a.warnings)),
        status: s.status() | run.more,
    };
    let caps = s.io.capabilities;
    s.io.put_packets(|out, seq| {
        let mut writer = ResultWriter::begin(out, seq, &returned.columns, caps, end.status);
        for row in &returned.rows {
            writer.row(out, seq, row);
        }
        writer.end(out, seq, end);
    });
    Ok(Outcome {
        path: Path::Several,
        row_count: Some(-1),
        found_rows: Some(returned.rows.len() as u64),
        insert_id: returned.insert_id,
        conditions: warnings.into(),
        bytes: returned.rows.iter().map(Vec::len).sum(),
        shards: shards.into(),
        ..Default::default()
    })
}

impl Returning<'_> {
    fn id_of_each_place(&self) -> Vec<Option<u64>> {
        let mut generated = self.generated.iter().copied();
        let id = |row: &RowId| match row {
            RowId::Generated => generated.next(),
            other => other.given(),
        };
        self.ids.iter().map(id).collect()
    }

    fn rows(&self, answers: &[ServerAnswer], format: RowFormat) -> Result<Returned, Malformed> {
        let (mut columns, mut rows, mut ids) = (Vec::new(), Vec::new(), HashSet::new());
        let of_place = self.id_of_each_place();
        for (answer, places) in answers.iter().zip(&self.places) {
            let (of_part, raw) = answer.raw_rows()?;
            let shape = RowShape {
                columns: &of_part,
                format,
            };
            let visible = of_part.len().checked_sub(usize::from(self.with_ids));
            let visible = visible.ok_or(Malformed("rows of RETURNING have no columns"))?;
            // Under IGNORE there may be fewer rows than places; only their ids say which.
            let (mut places, mut skipped) = (places.iter(), places.len().saturating_sub(raw.len()));
            for row in raw {
                let mut cut = Vec::with_capacity(row.len());
                shape.put_first(row, visible, &mut cut)?;
                let id = match self.with_ids {
                    true => shape.cell(row, visible)?.and_then(|c| number(c, format)),
                    false => None,
                };
                ids.extend(id);
                let is_its = |place: &usize| id.is_some() && of_place.get(*place) == Some(&id);
                let passed = places
                    .clone()
                    .take(skipped + 1)
                    .position(is_its)
                    .unwrap_or(0);
                skipped -= passed;
                let place = places.nth(passed);
                rows.push((
                    *place.ok_or(Malformed("RETURNING has more rows than were sent"))?,
                    cut,
                ));
            }
            columns = of_part;
            columns.truncate(visible);
        }
        rows.sort_by_key(|(place, _)| *place);
        let is_new = |id: &&u64| !self.with_ids || ids.contains(id);
        let new = self.generated.iter().find(is_new);
        Ok(Returned {
            insert_id: new.copied().filter(|_| !rows.is_empty()),
            columns,
            rows: rows.into_iter().map(|(_, row)| row).collect(),
        })
    }
}

/// An id in a cell: digits, or little endian.
fn number(cell: &[u8], format: RowFormat) -> Option<u64> {
    match format {
        RowFormat::Text => std::str::from_utf8(cell).ok()?.parse().ok(),
        RowFormat::Binary => {
            let mut bytes = [0; 8];
            bytes.get_mut(..cell.len())?.copy_from_slice(cell);
            Some(u64::from_le_bytes(bytes))
        }
    }
}
