//! Stored functions in cross-shard statements: their definitions determine whether the statement can run.
//!
//! The definitions are read for every execution. Changing a function does not change the catalog, so a cache
//! could not be invalidated.

use crate::cached_plan::CachedPlan;
use crate::exec::{Run, new_plan};
use crate::session::{ExecError, Session};
use crate::worker::Worker;
use catalog::{Capability, Catalog, TableName};
use errors::ErrorClass;
use router::analyze::stored_function::{StoredFunction, called};
use router::parse::statement_flags::StoredCalls;
use router::{Plan, Target};
use sql::ident::quote_qualified;
use std::collections::BTreeSet;
use std::rc::Rc;

/// Maximum number of functions that a statement may call, including indirect calls.
const CALLED_MAX: usize = 100;

/// Replans a refused statement if the definitions of its stored functions allow it to run.
pub(crate) async fn plan(
    session: &Session,
    run: Run<'_>,
) -> Result<Option<Rc<CachedPlan>>, ExecError> {
    let is_refused = match &run.plan.plan {
        Plan::Query(f) if f.flags.stored_code && !matches!(f.target, Target::Routine(_)) => {
            let routed = f.route(&run.route_context(session));
            routed.is_err_and(|refusal| refusal.class() == ErrorClass::Unsupported)
        }
        _ => false,
    };
    if !is_refused {
        return Ok(None);
    }
    let database = session.client.database.name();
    let flavor = session.worker.flavor.get();
    let names = called(run.text, &run.lexed.tokens, database, flavor);
    let Some(names) = names.filter(|names| !names.is_empty()) else {
        return Ok(None);
    };
    let looking_up = classify_calls(&session.worker, run.catalog, names);
    let calls = session.cancellable(looking_up).await??;
    let replan = || {
        new_plan(
            &session.worker,
            &session.client,
            run.catalog,
            run.text,
            run.lexed,
            calls,
        )
    };
    Ok((calls != StoredCalls::Unknown).then(replan))
}

/// Classifies these functions together with the routines that they call.
async fn classify_calls(
    worker: &Worker,
    catalog: &Catalog,
    functions: Vec<TableName>,
) -> Result<StoredCalls, ExecError> {
    let mut pending = Vec::from_iter(functions.into_iter().map(|f| ("FUNCTION", f)));
    let mut allowed = StoredCalls::PerRow;
    let mut seen = BTreeSet::new();
    while let Some((kind, name)) = pending.pop() {
        if !seen.insert((kind, name.clone())) {
            continue;
        }
        let function = load_routine(worker, catalog, kind, &name).await?;
        let Some(function) = function.filter(|_| seen.len() <= CALLED_MAX) else {
            return Ok(StoredCalls::Unknown);
        };
        allowed = allowed.min(function.allows);
        pending.extend(function.calls.into_iter().map(|f| ("FUNCTION", f)));
        pending.extend(function.procedures.into_iter().map(|p| ("PROCEDURE", p)));
    }
    Ok(allowed)
}

/// Loads a routine. Returns `None` unless all shards define it identically and it depends only on its
/// arguments.
async fn load_routine(
    worker: &Worker,
    catalog: &Catalog,
    kind: &str,
    name: &TableName,
) -> Result<Option<StoredFunction>, ExecError> {
    let quoted = quote_qualified(&name.database, &name.table);
    let mut first = None;
    for shard in catalog.shards_with(Capability::StoredObjects) {
        let mut lease = worker.own_lease(shard).await?;
        let Some(definition) = lease.conn()?.routine_definition(kind, &quoted).await? else {
            return Ok(None);
        };
        let (first_create, first_mode) = &*first.get_or_insert_with(|| definition.clone());
        let (create, mode) = &definition;
        if mode != first_mode || without_definer(create) != without_definer(first_create) {
            return Ok(None);
        }
    }
    let flavor = worker.flavor.get();
    Ok(first
        .and_then(|(create, mode)| StoredFunction::read(&create, &mode, &name.database, flavor)))
}

/// Skips `CREATE DEFINER=...`: an adopted server keeps its own definer, on which the result of a function of
/// its arguments does not depend.
fn without_definer(create: &str) -> &str {
    let keywords = [" AGGREGATE ", " FUNCTION ", " PROCEDURE "].into_iter();
    let start = keywords.filter_map(|keyword| create.find(keyword)).min();
    &create[start.unwrap_or(0)..]
}
