//! Converts parameter values to the types that a MySQL server infers for them, before they become literals.

use crate::exec::Run;
use crate::exec::dispatch::planned_statement::PlannedText;
use crate::exec::dispatch::{cutover_buffer, prepare_metadata};
use crate::session::{ExecError, Session};
use errors::PrepareError;
use router::bind::parameter_types::{self, inner_query};
use sql::cursor::Cursor;
use sql::parameters::{ParameterValue, check_mixed_types};
use wire::column::ResultColumn;

/// Converts `values` to the current parameter types of `text`. `refusal` builds the error for a value that no
/// literal can represent.
pub(crate) async fn fit(
    session: &mut Session,
    text: &[u8],
    values: &mut [ParameterValue],
    run: Run<'_>,
    refusal: fn(&'static str) -> PrepareError,
) -> Result<(), ExecError> {
    if session.worker.flavor.get().mariadb || values.is_empty() {
        return Ok(());
    }
    // Release idle connections before the session waits for others.
    session.branches.release_idle();
    let PlannedText { plan, lexed, .. } = plan_after_cutover(session, text).await?;
    let Some(query) = inner_query(&plan.plan, text, &lexed.tokens) else {
        return if parameter_types::takes_values(&plan.plan) {
            Ok(())
        } else {
            fit_to_text(session, text, values, run, refusal).await
        };
    };
    let inner = query.parameters.iter().filter_map(|n| values.get(*n));
    let mut inner = Vec::from_iter(inner.cloned());
    fit_to_text(session, &query.text, &mut inner, run, refusal).await?;
    for (n, fitted) in query.parameters.into_iter().zip(inner) {
        if let Some(value) = values.get_mut(n) {
            *value = fitted;
        }
    }
    Ok(())
}

async fn fit_to_text(
    session: &mut Session,
    text: &[u8],
    values: &mut [ParameterValue],
    run: Run<'_>,
    refusal: fn(&'static str) -> PrepareError,
) -> Result<(), ExecError> {
    let planned = plan_after_cutover(session, text).await?;
    let inner = planned.in_place_of(run).with_bound(None);
    let lexed = inner.lexed;
    session
        .client
        .authorize(inner.catalog, &inner.plan.privileges)?;
    let prepared = prepare_metadata::describe(session, inner).await?;
    session.branches.release_idle();
    let Some(prepared) = prepared else {
        return if inner.has_word(b"SELECT") {
            Err(refusal("in DDL that contains a query (on MySQL servers)").into())
        } else {
            Ok(())
        };
    };
    let type_of = |definition: &Vec<u8>| ResultColumn::decode(definition).map(|c| c.kind);
    let types: Result<Vec<_>, _> = prepared.params.iter().map(type_of).collect();
    let types = types.map_err(|_| refusal("whose type cannot be determined"))?;
    let start = Cursor::new(text, &lexed.tokens, session.client.settings.mode);
    let fitted = parameter_types::fit(text, &lexed.tokens, &types, values);
    Ok(fitted
        .and_then(|()| check_mixed_types(start, values))
        .map_err(refusal)?)
}

/// Plans `text`, first waiting for any resharding cutover of its tables.
pub(super) async fn plan_after_cutover<'t>(
    session: &mut Session,
    text: &'t [u8],
) -> Result<PlannedText<'t>, ExecError> {
    let planned = PlannedText::current(session, text)?;
    match &planned.plan.resharding {
        Some(held) if !cutover_buffer::may_proceed(session, held, &planned.plan)? => {
            let waiting = cutover_buffer::wait_for_cutover(session, held, text, &planned.lexed);
            Box::pin(waiting).await
        }
        _ => Ok(planned),
    }
}
