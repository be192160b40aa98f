//! Lookup join: reads the rows of a driving input, looks up the rows of each further input by their keys, and
//! joins them in the proxy. All inputs are read before the first row is sent.

mod joined_rows;
mod lookup;

use super::input::{InputRows, Inputs, OTHER_COLUMNS, TOO_MANY_ROWS};
use super::limit::Limit;
use super::output::{Flushing, Output};
use crate::exec::Run;
use crate::exec::operator::{Attempt, Execute, NoResult, Tree};
use crate::exec::sink::writer::SinkWriter;
use crate::exec::sink::{Row, RowSink};
use crate::session::outcome::Conditions;
use crate::session::{ExecError, Outcome, Session};
use joined_rows::JoinedRows;
use router::bind::lookup_join::LookupJoinRoute;
use router::plan::select::lookup_join::InputRole;
use wire::cells::RowShape;
use wire::column::ResultColumn;

/// Factor by which the number of driver rows grows while a page is incomplete.
const GROWTH: u64 = 8;
/// The maximum number of joined rows, and of the rows of an input other than the driver.
const ROWS_MAX: u64 = 100_000;
const NOT_NULL_FLAG: u16 = 1;

impl Execute for LookupJoinRoute {
    /// Joins the inputs and sends the result.
    async fn execute(&self, session: &mut Session, run: Run<'_>, tree: Tree<'_>) -> Attempt {
        let pool = &session.worker.shared.pool;
        let driver_max = pool.gather_keys_max as u64;
        let rows_max = ROWS_MAX.min(pool.gather_rows_max.get());
        let mut driver_rows = self.first_driver_rows(driver_max);
        let mut inputs = Inputs::new(run, tree.run_query);
        let mut joined = loop {
            let first = &self.inputs[0];
            let driver: InputRows = inputs
                .collect(session, first.role.name(), &first.query(&[], driver_rows))
                .await?;
            let has_all = (driver.len() as u64) < driver_rows;
            if !has_all && self.wanted().is_none_or(|wanted| wanted > driver_max) {
                return Err(TOO_MANY_ROWS);
            }
            let joined = join(session, &mut inputs, self, driver, rows_max).await?;
            if has_all
                || self
                    .wanted()
                    .is_some_and(|wanted| joined.len() as u64 >= wanted)
            {
                break joined;
            }
            if driver_rows > driver_max {
                return Err(TOO_MANY_ROWS);
            }
            driver_rows = driver_rows.saturating_mul(GROWTH).min(driver_max + 1);
        };
        joined.sort(&self.sort)?;
        Ok(inputs.finish(send(session, self, &joined, run).await?))
    }
}

/// Joins the driver's rows with all further inputs.
async fn join(
    session: &mut Session,
    inputs: &mut Inputs<'_>,
    route: &LookupJoinRoute,
    driver: InputRows,
    rows_max: u64,
) -> Result<JoinedRows, NoResult> {
    if driver.columns.len() != route.inputs[0].width {
        return Err(OTHER_COLUMNS);
    }
    let mut joined = JoinedRows::new(driver);
    for (n, input) in route.inputs.iter().enumerate().skip(1) {
        let keys = joined.keys(&input.keys)?;
        let (rows, matches) = lookup::run(session, inputs, input, &keys, rows_max).await?;
        // Rows beyond the page need no further lookups.
        let wanted = route
            .wanted()
            .filter(|wanted| route.keeps_rows_from(n + 1) && *wanted <= rows_max);
        let matches = keys.iter().map(|key| {
            key.as_ref()
                .and_then(|k| matches.get(k))
                .map_or(&[][..], |m| m)
        });
        joined.join(input.role, rows, matches, wanted.unwrap_or(rows_max + 1));
        if joined.len() as u64 > rows_max {
            return Err(TOO_MANY_ROWS);
        }
    }
    Ok(joined)
}

fn result_columns(route: &LookupJoinRoute, joined: &JoinedRows) -> Option<Vec<ResultColumn>> {
    let columns = route.output.iter().map(|at| {
        let mut column = joined.input(at.input)?.columns.get(at.column)?.clone();
        if route.inputs[at.input].role == InputRole::Left {
            column.flags &= !NOT_NULL_FLAG;
        }
        Some(column)
    });
    columns.collect()
}

async fn send(
    session: &mut Session,
    route: &LookupJoinRoute,
    joined: &JoinedRows,
    run: Run<'_>,
) -> Attempt {
    let columns = result_columns(route, joined).ok_or(OTHER_COLUMNS)?;
    let shape = RowShape {
        columns: &columns,
        format: run.format(),
    };
    let writer = SinkWriter::new(session, run);
    writer.begin(&mut session.io, &columns);
    let out = Output::new(&writer, shape, Flushing::WhenFull);
    let limit = Limit::new(route.limit, &out);
    let mut cells = vec![Vec::new(); route.inputs.len()];
    let mut encoded = Vec::new();
    for row in 0..joined.len() {
        if limit.has_enough() {
            break;
        }
        // The proxy itself has parsed or written these rows.
        joined.cells(row, &mut cells).map_err(|_| ExecError::Gone)?;
        let output = route
            .output
            .iter()
            .map(|at| cells[at.input].get(at.column).copied().flatten());
        encoded.clear();
        shape.put_row(output, &mut encoded);
        limit.push(&mut session.io, Row::new(&columns, &encoded));
        writer.flush_if_full(&mut session.io).await?;
    }
    let rows_sent = Some(writer.rows.get());
    let found_rows = Some(limit.seen.get());
    writer.end(session, 0);
    Ok(Outcome {
        row_count: Some(-1),
        found_rows,
        rows_sent,
        conditions: Conditions::Cleared,
        ..Outcome::default()
    })
}
