//! Subqueries that are resolved first: shards send their aggregates, and the statement runs with constants in
//! their place, on the same read views.

mod constant;

use super::gather::select::start;
use super::gather::source::Sources;
use super::isolation::isolation_level;
use super::streams::ServerConns;
use super::{Run, in_place, snapshot, write};
use crate::session::{Done, Session, Stop};
use router::Forward;
use router::args::ParamRef;
use router::plan::merge::{ResolveRoute, SubqueryRoute};
use shard::{RowStream, StreamEnd};
use wire::cells::RowShape;
use wire::column::ResultColumn;
use wire::resultset::RowFormat;

/// Has `forward` run the statement with the values of its subqueries. `None` if they cannot be written as
/// constants: nothing was sent to the client then.
pub(super) async fn run(
    s: &mut Session,
    (f, route): (&Forward, &ResolveRoute),
    run: Run<'_>,
    forward: impl AsyncFnOnce(&mut Session, &Forward, Run<'_>) -> Done,
) -> Option<Done> {
    let is_own = match s.client.transactions.consistent_read {
        // It has asked for what no read view shows.
        false if reads_uncommitted(s) => Ok(false),
        true => snapshot::open_for_read(s, f, run).await,
        false => Ok(snapshot::open_hidden(s, f, false)),
    };
    let is_own = match is_own {
        Ok(is_own) => is_own,
        Err(stop) => return Some(Err(stop)),
    };
    let done = match text(s, route, run).await {
        Ok(Some(text)) => in_place::run(s, (&text, &route.params), run, forward).await,
        Ok(None) => None,
        Err(stop) if is_own => Some(Err(stop)),
        Err(stop) => {
            s.check_after_error(&route.shards).await;
            Some(Err(stop))
        }
    };
    if is_own {
        // It has changed nothing, and an error of COMMIT could not follow its rows.
        s.branches.rollback_all().await;
    }
    done.map(|done| {
        let mut outcome = done?;
        outcome.shards.extend(route.shards.iter().copied());
        outcome.shards.sort_unstable();
        outcome.shards.dedup();
        Ok(outcome)
    })
}

fn reads_uncommitted(s: &Session) -> bool {
    isolation_level(s) == shard::Isolation::ReadUncommitted
}

/// The client's text with constants.
async fn text(
    s: &mut Session,
    route: &ResolveRoute,
    run: Run<'_>,
) -> Result<Option<Vec<u8>>, Stop> {
    let time = write::common_time(s).filter(|_| run.plan.traits.clock);
    let steps = s.branches.steps.clone();
    let sources = Sources::new(&s.worker, &s.client, &mut s.branches, (1, true));
    let mut sources = sources.for_client_text();
    let work = async {
        let mut constants = Vec::new();
        for subquery in &route.subqueries {
            let found = ask(&mut sources, subquery, (run, time.as_deref())).await?;
            constants.extend(found.constants(subquery));
        }
        sources.close().await?;
        Ok::<_, Stop>(constants.into_iter().collect::<Option<Vec<String>>>())
    };
    let done = steps.wait((&s.worker, &s.io, &s.client), None, work).await;
    let constants = s.branches.after_steps(&s.client, done).await?;
    Ok(constants.and_then(|all| route.text(&run.route_context(s).args, &all)))
}

/// What shards say of one subquery.
struct Found {
    columns: Vec<ResultColumn>,
    /// For each function, the values that are not NULL.
    values: Vec<Vec<String>>,
    /// No shard warns, and all describe their answers alike.
    is_plain: bool,
}

impl Found {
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

/// All shards work at once. After an error of one, no answer of another stays due.
async fn ask(
    sources: &mut Sources<'_>,
    subquery: &SubqueryRoute,
    (run, time): (Run<'_>, Option<&str>),
) -> Result<Found, Stop> {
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
            Err(stop) => {
                failed = Some(stop);
                break;
            }
        }
    }
    let mut found = Found {
        columns: Vec::new(),
        values: vec![Vec::new(); subquery.functions.len()],
        is_plain: true,
    };
    for (shard, mut rows) in started {
        let conn = sources.server_conn(shard)?;
        while rows.next(conn).await? {
            found.add(&rows);
        }
        match rows.end() {
            Some(StreamEnd::Rows(end)) if end.warnings == 0 => {}
            Some(StreamEnd::Err(err)) => failed = failed.or(Some(Stop::Server(err.clone()))),
            _ => found.is_plain = false,
        }
    }
    failed.map_or(Ok(found), Err)
}
