//! The inputs of an operator: statements that are planned like any other, and whose rows are collected in the
//! proxy instead of being sent to the client.

mod collector;

pub(crate) use collector::TOO_MANY_ROWS;

use self::collector::{Collection, Collector};
use super::gather::pushdown_error::is_expression_error;
use super::internal_query;
use crate::exec::Run;
use crate::exec::operator::{Execute, NoResult, RunQuery, Tree};
use crate::session::client_state::ClientState;
use crate::session::outcome::Path;
use crate::session::{ExecError, Outcome, Session};
use catalog::ShardId;
use errors::ErrorClass;
use router::analyze::semi_join::JoinKeyType;
use router::bind::args::ParamRef;
use router::bind::filter::FilterText;
use router::bind::key_set::KeySet;
use router::bind::node::Node;
use smallvec::SmallVec;
use std::ops::Range;
use wire::cells::RowShape;
use wire::column::{ResultColumn, column_type};
use wire::resultset::RowFormat;

/// The maximum size of all inputs of one operator.
const BYTES_MAX: usize = 16 << 20;
/// The maximum size of the keys of one input. Their literals must fit any `max_allowed_packet` in use.
const KEY_BYTES_MAX: usize = 128 << 10;

pub(crate) const OTHER_COLUMNS: NoResult =
    NoResult::Declined("a table has other columns than the catalog shows");
pub(crate) const INEXACT_VALUE: NoResult =
    NoResult::Declined("a value cannot be written as an equivalent literal");

/// The rows of an input.
#[derive(Debug)]
pub(crate) struct InputRows {
    pub columns: Vec<ResultColumn>,
    format: RowFormat,
    bytes: Vec<u8>,
    rows: Vec<Range<usize>>,
}

impl Collection for InputRows {
    fn new(columns: &[ResultColumn], format: RowFormat) -> Self {
        Self {
            columns: columns.to_vec(),
            format,
            bytes: Vec::new(),
            rows: Vec::new(),
        }
    }

    fn add(&mut self, row: &[u8]) -> Result<(), NoResult> {
        let start = self.bytes.len();
        self.bytes.extend_from_slice(row);
        self.rows.push(start..self.bytes.len());
        Ok(())
    }
}

impl InputRows {
    pub(crate) fn len(&self) -> usize {
        self.rows.len()
    }

    /// Appends the rows of the same query for other values.
    pub(crate) fn append(&mut self, other: Self) {
        let shift = self.bytes.len();
        self.rows
            .extend(other.rows.iter().map(|r| r.start + shift..r.end + shift));
        self.bytes.extend(other.bytes);
    }

    pub(super) fn row(&self, row: usize) -> &[u8] {
        &self.bytes[self.rows[row].clone()]
    }

    pub(super) fn shape(&self) -> RowShape<'_> {
        RowShape {
            columns: &self.columns,
            format: self.format,
        }
    }

    /// Replaces `out` with the cells of a row.
    pub(crate) fn cells<'r>(
        &'r self,
        row: usize,
        out: &mut Vec<Option<&'r [u8]>>,
    ) -> Result<(), wire::Malformed> {
        out.clear();
        self.shape().each(self.row(row), |_, cell| out.push(cell))
    }

    /// Returns the [`cell_text`] of a value.
    pub(crate) fn text(&self, row: usize, column: usize) -> Result<Option<Vec<u8>>, NoResult> {
        cell_text(&self.shape(), self.row(row), column)
    }
}

/// Returns a value as in the text protocol, except that integers have no leading zeros; `None` for NULL.
fn cell_text(shape: &RowShape<'_>, row: &[u8], column: usize) -> Result<Option<Vec<u8>>, NoResult> {
    let cell = shape.cell(row, column);
    let (Some(cell), Some(column)) = (cell.map_err(|_| INEXACT_VALUE)?, shape.columns.get(column))
    else {
        return Ok(None);
    };
    if shape.format == RowFormat::Text {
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

/// The values in the first column of an input, for a [`key_set`].
pub(crate) struct InputKeys {
    columns: Vec<ResultColumn>,
    format: RowFormat,
    bytes: usize,
    pub values: Vec<Vec<u8>>,
    pub nulls: usize,
}

impl Collection for InputKeys {
    fn new(columns: &[ResultColumn], format: RowFormat) -> Self {
        Self {
            columns: columns.to_vec(),
            format,
            bytes: 0,
            values: Vec::new(),
            nulls: 0,
        }
    }

    fn add(&mut self, row: &[u8]) -> Result<(), NoResult> {
        let shape = RowShape {
            columns: &self.columns,
            format: self.format,
        };
        let Some(value) = cell_text(&shape, row, 0)? else {
            self.nulls += 1;
            return Ok(());
        };
        self.bytes += value.len();
        if self.bytes > KEY_BYTES_MAX {
            return Err(TOO_MANY_ROWS);
        }
        self.values.push(value);
        Ok(())
    }
}

/// Runs the inputs of one operator.
pub(crate) struct Inputs<'r> {
    run: Run<'r>,
    run_query: RunQuery,
    /// The size of the rows collected so far.
    bytes: usize,
    /// The bytes that the shards sent for them.
    received: usize,
    shards: SmallVec<[ShardId; 2]>,
}

impl<'r> Inputs<'r> {
    pub(crate) fn new(run: Run<'r>, run_query: RunQuery) -> Self {
        Self {
            run,
            run_query,
            bytes: 0,
            received: 0,
            shards: SmallVec::new(),
        }
    }

    /// Runs an input. `role` is its name in a profile.
    pub(crate) async fn collect<C: Collection>(
        &mut self,
        session: &mut Session,
        role: &'static str,
        sql: &FilterText,
    ) -> Result<C, NoResult> {
        let run_query = self.run_query;
        let execute =
            async |session: &mut Session, f: &_, run: Run<'_>| run_query(session, f, run).await;
        let input = async |session: &mut Session, run: Run<'_>| {
            let done =
                internal_query::run(session, &sql.text, &sql.params, run.format(), run, execute)
                    .await;
            let outcome = done.ok_or(NoResult::Unsupported("an input cannot be planned"))?;
            outcome.and_then(Outcome::into_result).map_err(input_error)
        };
        self.collect_from(session, role, &sql.text, input).await
    }

    /// Runs an input that was bound with its parent.
    pub(crate) async fn collect_child<C: Collection>(
        &mut self,
        session: &mut Session,
        child: &(impl Execute + Node),
        tree: Tree<'_>,
    ) -> Result<C, NoResult> {
        let input = async |session: &mut Session, run: Run<'_>| {
            Box::pin(child.execute(session, run, tree)).await
        };
        self.collect_from(session, child.properties().name, b"", input)
            .await
    }

    async fn collect_from<C: Collection>(
        &mut self,
        session: &mut Session,
        role: &'static str,
        sql: &[u8],
        input: impl AsyncFnOnce(&mut Session, Run<'_>) -> Result<Outcome, NoResult>,
    ) -> Result<C, NoResult> {
        let bytes_max = BYTES_MAX.min(session.worker.shared.pool.gather_bytes_max.size());
        let profiled = session.client.statement.profile.enter(role, sql);
        let sink = Collector::<C>::new(
            &session.client,
            self.run.format(),
            bytes_max.saturating_sub(self.bytes),
        );
        let outcome = input(session, self.run.with_sink(&sink)).await?;
        let profile = &session.client.statement.profile;
        profile.leave_with_outcome(profiled, &outcome);
        self.received += outcome.bytes;
        self.shards.extend(outcome.shards);
        self.bytes += sink.bytes.get();
        sink.finish()
    }

    /// Adds the shards and bytes of the inputs to the operator's outcome.
    pub(crate) fn finish(self, mut outcome: Outcome) -> Outcome {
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
pub(in crate::exec) fn input_error(error: ExecError) -> NoResult {
    match &error {
        ExecError::Error(e) if e.class() == ErrorClass::Unsupported => {
            NoResult::Declined("an input is not supported")
        }
        _ if is_expression_error(&error) => NoResult::Declined("an input raised an error"),
        _ => NoResult::Failed(error),
    }
}

/// Returns values of an input as lookup keys.
pub(crate) fn key_set(
    client: &ClientState,
    kind: JoinKeyType,
    values: Vec<Vec<u8>>,
) -> Result<KeySet, NoResult> {
    let kind = match kind {
        // The values are in the character set that the client asked for.
        JoinKeyType::Text if !client.settings.sends_utf8() => JoinKeyType::Ascii,
        kind => kind,
    };
    KeySet::new(kind, values).ok_or(INEXACT_VALUE)
}
