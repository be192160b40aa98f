//! Runs subqueries first, and then the statement with constants in their place, on the same read views.

mod constant;

use super::input::{INEXACT_VALUE, InputKeys, InputRows, Inputs, TOO_MANY_ROWS, key_set};
use super::internal_query;
use crate::exec::Run;
use crate::exec::operator::{Attempt, Execute, NoResult, Tree};
use crate::session::Session;
use router::bind::subquery::SubqueriesRoute;
use sql::splice::Splices;

impl Execute for SubqueriesRoute {
    /// Evaluates the subqueries, and runs the statement with their values.
    async fn execute(&self, session: &mut Session, run: Run<'_>, tree: Tree<'_>) -> Attempt {
        let mut inputs = Inputs::new(run, tree.run_query);
        let mut splices = Splices::default();
        let args = run.route_context(session).args;
        for subquery in &self.aggregates {
            let rows: InputRows = inputs.collect(session, "subquery", &subquery.input).await?;
            let mut constants = Vec::new();
            for (n, column) in rows.columns.iter().enumerate().filter(|_| rows.len() == 1) {
                let value = rows
                    .text(0, n)?
                    .map(|v| String::from_utf8_lossy(&v).into_owned());
                constants.push(constant::constant(subquery, column, value).ok_or(INEXACT_VALUE)?);
            }
            subquery
                .replace(&args, &constants, &mut splices)
                .ok_or(INEXACT_VALUE)?;
        }
        for subquery in &self.key_lists {
            let (sql, rows_max) = subquery.input(session.worker.shared.pool.gather_keys_max);
            let keys: InputKeys = inputs.collect(session, "subquery", &sql).await?;
            if keys.values.len() + keys.nulls > rows_max {
                return Err(TOO_MANY_ROWS);
            }
            let set = key_set(&session.client, subquery.kind, keys.values)?;
            subquery.replace(&args, &set, keys.nulls > 0, &mut splices);
        }
        let text = splices.apply(run.text);
        let profiled = session.client.statement.profile.enter("statement", &text);
        let execute = async |session: &mut Session, f: &_, run: Run<'_>| {
            (tree.run_query)(session, f, run).await
        };
        let done =
            internal_query::run(session, &text, &self.params, run.format(), run, execute).await;
        let outcome = done.ok_or(NoResult::Declined(
            "the statement cannot be planned with the constants",
        ))??;
        let profile = &session.client.statement.profile;
        profile.leave_with_outcome(profiled, &outcome);
        Ok(inputs.finish(outcome))
    }
}
