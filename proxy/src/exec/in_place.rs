//! A read of the proxy's own making, in the place of the client's statement or ahead of it.

use super::{Run, plan};
use crate::session::Session;
use crate::session::statements::ClientStatement;
use router::{Forward, Plan};
use sql::Lexed;
use wire::command::execute::ParamList;

/// Runs a text that has some of the client's parameters. It reads no more than the client's, which was
/// admitted, and is planned by the same catalog.
pub(super) async fn run<T>(
    s: &mut Session,
    (text, params): (&[u8], &[u16]),
    run: Run<'_>,
    forward: impl AsyncFnOnce(&mut Session, &Forward, Run<'_>) -> T,
) -> Option<T> {
    let mut lexed = Lexed::default();
    lexed
        .read(text, s.client.settings.mode, s.worker.flavor.get())
        .ok()?;
    let plan = plan(&s.worker, &s.client, run.catalog, text, &mut lexed);
    let Plan::Forward(f) = &plan.plan else {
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
            Some(all.some_of(statement, params, (&nulls, types, &values, long))?)
        }
        None => None,
    };
    let from_here = Run {
        text,
        lexed: &lexed,
        bound: bound.as_ref(),
        plan: &plan,
        ..run
    };
    Some(forward(s, f, from_here).await)
}
