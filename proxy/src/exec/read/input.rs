//! The inputs of an operator: statements that are planned like any other, and whose rows are collected in the
//! proxy instead of being sent to the client.

use super::gather::pushdown_error::is_expression_error;
use super::internal_query;
use super::operator::{NoResult, RunQuery};
use crate::exec::Run;
use crate::session::outcome::Path;
use crate::session::{ExecError, Outcome, Session};
use catalog::ShardId;
use errors::ErrorClass;
use router::analyze::semi_join::JoinKeyType;
use router::bind::args::ParamRef;
use router::bind::filter::FilterText;
use router::bind::key_set::KeySet;
use smallvec::SmallVec;
use std::ops::Range;
use wire::cells::RowShape;
use wire::column::{ResultColumn, column_type};
use wire::resultset::RowFormat;
use wire::rows::{RowBytes, RowEvent, RowReader};

/// The maximum size of all inputs of one operator.
const BYTES_MAX: usize = 16 << 20;

pub(super) const TOO_MANY_ROWS: NoResult = NoResult::Declined("an input has too many rows");
pub(super) const OTHER_COLUMNS: NoResult =
    NoResult::Declined("a table has other columns than the catalog shows");
pub(super) const INEXACT_VALUE: NoResult =
    NoResult::Declined("a value cannot be written as an equivalent literal");

/// The rows of an input.
#[derive(Debug)]
pub(super) struct InputRows {
    pub columns: Vec<ResultColumn>,
    format: RowFormat,
    bytes: Vec<u8>,
    rows: Vec<Range<usize>>,
}

impl InputRows {
    /// Parses a captured response, which must be a result set without warnings.
    fn parse(bytes: Vec<u8>, format: RowFormat, deprecate_eof: bool) -> Result<Self, NoResult> {
        let (mut reader, mut rows, mut at) =
            (RowReader::new(deprecate_eof, BYTES_MAX), Vec::new(), 0);
        loop {
            let (event, taken) = reader.step(&bytes[at..]).map_err(|_| TOO_MANY_ROWS)?;
            match event {
                RowEvent::Columns => {}
                RowEvent::Row(RowBytes::At(row)) => rows.push(at + row.start..at + row.end),
                RowEvent::End(end) if end.warnings == 0 => break,
                // The statement itself may raise other warnings, or none.
                RowEvent::End(_) => return Err(NoResult::Declined("an input raised a warning")),
                _ => return Err(TOO_MANY_ROWS),
            }
            at += taken;
        }
        Ok(Self {
            columns: reader.columns,
            format,
            bytes,
            rows,
        })
    }

    pub(super) fn len(&self) -> usize {
        self.rows.len()
    }

    /// Appends the rows of the same query for other values.
    pub(super) fn append(&mut self, other: Self) {
        let shift = self.bytes.len();
        self.rows
            .extend(other.rows.iter().map(|r| r.start + shift..r.end + shift));
        self.bytes.extend(other.bytes);
    }

    fn shape(&self) -> RowShape<'_> {
        RowShape {
            columns: &self.columns,
            format: self.format,
        }
    }

    /// Replaces `out` with the cells of a row.
    pub(super) fn cells<'r>(
        &'r self,
        row: usize,
        out: &mut Vec<Option<&'r [u8]>>,
    ) -> Result<(), wire::Malformed> {
        out.clear();
        self.shape()
            .each(&self.bytes[self.rows[row].clone()], |_, cell| {
                out.push(cell)
            })
    }

    /// Returns a value as in the text protocol, except that integers have no leading zeros; `None` for NULL.
    pub(super) fn text(&self, row: usize, column: usize) -> Result<Option<Vec<u8>>, NoResult> {
        let cell = self
            .shape()
            .cell(&self.bytes[self.rows[row].clone()], column);
        let (Some(cell), Some(column)) =
            (cell.map_err(|_| INEXACT_VALUE)?, self.columns.get(column))
        else {
            return Ok(None);
        };
        if self.format == RowFormat::Text {
            use column_type::{INT24, LONG, LONGLONG, SHORT, TINY};
            let is_integer = matches!(column.kind, TINY | SHORT | INT24 | LONG | LONGLONG);
            let zeros = cell
                .iter()
                .take(cell.len().saturating_sub(1))
                .take_while(|b| is_integer && **b == b'0');
            return Ok(Some(cell[zeros.count()..].to_vec()));
        }
        Ok(Some(match ParamRef::of_cell(column, Some(cell)) {
            ParamRef::Int(n) => n.to_string().into_bytes(),
            ParamRef::Decimal(bytes) | ParamRef::Bytes(bytes) | ParamRef::Binary(bytes) => {
                bytes.to_vec()
            }
            ParamRef::DateTime(Some(time)) if column.kind == column_type::DATE => {
                time.date_text().into_bytes()
            }
            ParamRef::DateTime(Some(time)) => time.text(column.decimals).into_bytes(),
            _ => return Err(INEXACT_VALUE),
        }))
    }
}

/// Runs the inputs of one operator.
pub(super) struct Inputs<'r> {
    run: Run<'r>,
    run_query: RunQuery,
    /// The size of the rows collected so far.
    bytes: usize,
    /// The bytes that the shards sent for them.
    received: usize,
    shards: SmallVec<[ShardId; 2]>,
}

impl<'r> Inputs<'r> {
    pub(super) fn new(run: Run<'r>, run_query: RunQuery) -> Self {
        Self {
            run,
            run_query,
            bytes: 0,
            received: 0,
            shards: SmallVec::new(),
        }
    }

    /// Runs an input. `role` is its name in a profile.
    pub(super) async fn rows(
        &mut self,
        s: &mut Session,
        role: &'static str,
        sql: &FilterText,
    ) -> Result<InputRows, NoResult> {
        let bytes_max = BYTES_MAX.min(s.worker.shared.pool.gather_bytes_max.size());
        let profiled = s.client.statement.profile.enter(role, &sql.text);
        s.io.begin_capture(bytes_max.saturating_sub(self.bytes));
        let (run, run_query) = (
            Run {
                more: 0,
                ..self.run
            },
            self.run_query,
        );
        let execute = async |s: &mut Session, f: &_, run: Run<'_>| run_query(s, f, run).await;
        let done = internal_query::run(s, (&sql.text, &sql.params), run, execute).await;
        let captured = s.io.end_capture();
        let outcome = done.ok_or(NoResult::Unsupported("an input cannot be planned"))?;
        let outcome =
            outcome.and_then(|mut o| o.error.take().map_or(Ok(o), |e| Err(ExecError::Server(*e))));
        let outcome = outcome.map_err(input_error)?;
        let profile = &s.client.statement.profile;
        profile.leave(profiled, &outcome.shards, outcome.output());
        self.received += outcome.bytes;
        self.shards.extend(outcome.shards);
        let captured = captured.ok_or(TOO_MANY_ROWS)?;
        self.bytes += captured.len();
        let rows = InputRows::parse(captured, run.format(), s.client.class.deprecate_eof)?;
        // Column definitions are decoded as UTF-8.
        let is_plain = |name: &String| name.bytes().all(|b| b.is_ascii() && b != 0);
        let has_plain_names = |c: &ResultColumn| {
            [&c.database, &c.table, &c.org_table, &c.name, &c.org_name]
                .into_iter()
                .all(is_plain)
        };
        if !s.client.settings.has_utf8_names() && !rows.columns.iter().all(has_plain_names) {
            return Err(NoResult::Declined(
                "a name is not ASCII, and the client does not use utf8mb4",
            ));
        }
        Ok(rows)
    }

    /// Adds the shards and bytes of the inputs to the operator's outcome.
    pub(super) fn finish(self, mut outcome: Outcome) -> Outcome {
        outcome.shards.extend(self.shards);
        outcome.shards.sort_unstable();
        outcome.shards.dedup();
        Outcome {
            path: Path::MultiShard,
            bytes: outcome.bytes + self.received,
            ..outcome
        }
    }
}

/// The statement itself may never evaluate the expression that failed in an input.
fn input_error(error: ExecError) -> NoResult {
    match &error {
        ExecError::Error(e) if e.class() == ErrorClass::Unsupported => {
            NoResult::Declined("an input is not supported")
        }
        _ if is_expression_error(&error) => NoResult::Declined("an input raised an error"),
        _ => NoResult::Failed(error),
    }
}

/// Returns values of an input as lookup keys.
pub(super) fn key_set(
    s: &Session,
    kind: JoinKeyType,
    values: Vec<Vec<u8>>,
) -> Result<KeySet, NoResult> {
    let kind = match kind {
        // The values are in the character set that the client asked for.
        JoinKeyType::Text if !s.client.settings.sends_utf8() => JoinKeyType::Ascii,
        kind => kind,
    };
    KeySet::new(kind, values).ok_or(INEXACT_VALUE)
}
