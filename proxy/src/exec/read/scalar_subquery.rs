//! Evaluates scalar subqueries first: the shards return their aggregates, and the statement then runs with
//! constants in place of the subqueries, on the same read views.

mod constant;

use super::gather::shard_query::start;
use super::gather::source::Sources;
use super::internal_query;
use crate::exec::Run;
use crate::exec::backend::row_streams::ServerConns;
use crate::exec::session_state::isolation::isolation_level;
use crate::exec::transaction::{cross_shard_write, snapshot};
use crate::session::{ExecError, ExecResult, Session};
use router::QueryPlan;
use router::args::ParamRef;
use router::plan::select::merge::{ResolveRoute, SubqueryRoute};
use shard::{RowStream, StreamEnd};
use wire::cells::RowShape;
use wire::column::ResultColumn;
use wire::resultset::RowFormat;

/// Evaluates the subqueries and has `forward` run the statement with their values. Returns `None`, with
/// nothing sent to the client, if the values cannot be written as constants.
pub(crate) async fn run(
    s: &mut Session,
    (f, route): (&QueryPlan, &ResolveRoute),
    run: Run<'_>,
    forward: impl AsyncFnOnce(&mut Session, &QueryPlan, Run<'_>) -> ExecResult,
) -> Option<ExecResult> {
    // A session that has asked for uncommitted rows gets no read view, which would not show them.
    let is_own = !reads_uncommitted(s) && snapshot::open_hidden(s, f);
    let result = match rewrite(s, route, run).await {
        Ok(Some(text)) => internal_query::run(s, (&text, &route.params), run, forward).await,
        Ok(None) => None,
        Err(error) if is_own => Some(Err(error)),
        Err(error) => {
            s.check_after_error(&route.shards).await;
            Some(Err(error))
        }
    };
    if is_own {
        // The transaction changed nothing, and a COMMIT error could not follow the rows anyway.
        s.branches.rollback_all().await;
    }
    result.map(|result| {
        let mut outcome = result?;
        outcome.shards.extend(route.shards.iter().copied());
        outcome.shards.sort_unstable();
        outcome.shards.dedup();
        Ok(outcome)
    })
}

fn reads_uncommitted(s: &Session) -> bool {
    isolation_level(s) == shard::Isolation::ReadUncommitted
}

/// Returns the client's SQL with constants in place of the subqueries.
async fn rewrite(
    s: &mut Session,
    route: &ResolveRoute,
    run: Run<'_>,
) -> Result<Option<Vec<u8>>, ExecError> {
    let time = cross_shard_write::common_time(s).filter(|_| run.plan.flags.clock);
    let steps = s.branches.steps.clone();
    let sources = Sources::new(&s.worker, &s.client, &mut s.branches, (1, true));
    let mut sources = sources.for_client_text();
    let work = async {
        let mut constants = Vec::new();
        for subquery in &route.subqueries {
            let partials = query_shards(&mut sources, subquery, (run, time.as_deref())).await?;
            constants.extend(partials.constants(subquery));
        }
        sources.close().await?;
        Ok::<_, ExecError>(constants.into_iter().collect::<Option<Vec<String>>>())
    };
    let result = steps.wait((&s.worker, &s.io, &s.client), None, work).await;
    let constants = s.branches.after_steps(&s.client, result).await?;
    Ok(constants.and_then(|all| route.text(&run.route_context(s).args, &all)))
}

/// The shards' partial aggregates for one subquery.
struct Partials {
    columns: Vec<ResultColumn>,
    /// The non-NULL values of each aggregate function.
    values: Vec<Vec<String>>,
    /// No shard raised a warning, and all returned the same column definitions.
    is_plain: bool,
}

impl Partials {
    fn add(&mut self, rows: &RowStream) {
        let (columns, format) = (rows.columns(), RowFormat::Binary);
        if self.columns.is_empty() {
            self.columns = columns.to_vec();
        }
        self.is_plain &= self.columns == columns;
        for (values, n) in self.values.iter_mut().zip((1..columns.len()).step_by(2)) {
            let cell = RowShape { columns, format }.cell(rows.row(), n);
            match cell.map(|value| ParamRef::of_cell(&columns[n], value)) {
                Ok(ParamRef::Null) => {}
                Ok(ParamRef::Bytes(text)) => {
                    values.push(String::from_utf8_lossy(text).into_owned())
                }
                _ => self.is_plain = false,
            }
        }
    }

    fn constants(&self, subquery: &SubqueryRoute) -> Vec<Option<String>> {
        let constant = |(n, function): (usize, &&str)| {
            let column = self.columns.get(2 * n).filter(|_| self.is_plain)?;
            constant::constant((subquery, function), column, self.values.get(n)?)
        };
        subquery
            .functions
            .iter()
            .enumerate()
            .map(constant)
            .collect()
    }
}

/// Runs a subquery on all its shards in parallel. If one fails, the other responses are still read to the
/// end.
async fn query_shards(
    sources: &mut Sources<'_>,
    subquery: &SubqueryRoute,
    (run, time): (Run<'_>, Option<&str>),
) -> Result<Partials, ExecError> {
    for &shard in &subquery.shards {
        sources.conn(shard).await?;
    }
    let (mut started, mut failed) = (Vec::new(), None);
    for &shard in &subquery.shards {
        let starting = async {
            let conn = sources.conn(shard).await?;
            if let Some(time) = time {
                conn.plan_clock(time);
            }
            start(conn, &subquery.select, (&subquery.params, run.bound)).await
        };
        match starting.await {
            Ok(rows) => started.push((shard, rows)),
            Err(error) => {
                failed = Some(error);
                break;
            }
        }
    }
    let mut partials = Partials {
        columns: Vec::new(),
        values: vec![Vec::new(); subquery.functions.len()],
        is_plain: true,
    };
    for (shard, mut rows) in started {
        let conn = sources.server_conn(shard)?;
        while rows.next(conn).await? {
            partials.add(&rows);
        }
        match rows.end() {
            Some(StreamEnd::Rows(end)) if end.warnings == 0 => {}
            Some(StreamEnd::Err(err)) => failed = failed.or(Some(ExecError::Server(err.clone()))),
            _ => partials.is_plain = false,
        }
    }
    failed.map_or(Ok(partials), Err)
}
