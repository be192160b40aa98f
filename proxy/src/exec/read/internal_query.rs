//! Internal queries that the proxy runs instead of, or ahead of, the client's statement.

use crate::exec::{Run, plan};
use crate::session::Session;
use crate::session::prepared_statements::ClientStatement;
use router::{Plan, QueryPlan};
use sql::Lexed;
use wire::command::execute::ParamList;

/// Plans and runs a query that uses a subset of the client's parameters. The query reads no more than the
/// client's statement, which has been admitted, and is planned against the same catalog.
pub(crate) async fn run<T>(
    s: &mut Session,
    (text, params): (&[u8], &[u16]),
    run: Run<'_>,
    execute: impl AsyncFnOnce(&mut Session, &QueryPlan, Run<'_>) -> T,
) -> Option<T> {
    let mut lexed = Lexed::default();
    lexed
        .read(text, s.client.settings.mode, s.worker.flavor.get())
        .ok()?;
    let plan = plan(&s.worker, &s.client, run.catalog, text, &mut lexed);
    let Plan::Query(f) = &plan.plan else {
        return None;
    };
    let (mut list, mut long) = (ParamList::default(), Vec::new());
    let statement = run.bound.map(|bound| {
        params
            .iter()
            .for_each(|n| bound.copy_param(*n, &mut list, &mut long));
        let known = (run.catalog.epoch, plan.clone());
        let mut statement = ClientStatement::in_place_of(bound.statement, text, &lexed, known);
        statement.params = params.len();
        statement
    });
    let (nulls, types, values) = list.into_parts();
    let bound = match run.bound.zip(statement.as_ref()) {
        Some((all, statement)) => {
            Some(all.with_param_subset(statement, params, (&nulls, types, &values, long))?)
        }
        None => None,
    };
    let inner = Run {
        text,
        lexed: &lexed,
        bound: bound.as_ref(),
        plan: &plan,
        ..run
    };
    Some(execute(s, f, inner).await)
}
