//! Stored functions in a statement that needs several shards: their definitions say whether it can run.
//!
//! They are read for each execution. The catalog does not change with a function, so nothing that was kept
//! could be known to be true still.

use super::{Run, new_plan};
use crate::plans::CachedPlan;
use crate::session::waiting::unless_ended;
use crate::session::{Session, Stop};
use catalog::{Catalog, ShardId, TableName};
use errors::ErrorClass;
use router::Plan;
use router::stored_function::{StoredCalls, StoredFunction, called};
use shard::account::AccountId;
use shard::{ConnClass, Lease};
use sql::ident::quote_qualified;
use std::collections::BTreeSet;
use std::rc::Rc;

/// Functions that a statement may call, also through others.
const CALLED_MAX: usize = 100;

/// Another plan for a statement that is refused, if its stored functions turn out to allow one.
pub(super) async fn plan(s: &Session, run: Run<'_>) -> Result<Option<Rc<CachedPlan>>, Stop> {
    let is_refused = match &run.plan.plan {
        Plan::Forward(f) if f.traits.stored_code => {
            let routed = f.route(&run.route_context(s));
            routed.is_err_and(|refusal| refusal.class() == ErrorClass::Unsupported)
        }
        _ => false,
    };
    if !is_refused {
        return Ok(None);
    }
    let (database, flavor) = (s.client.database.name(), s.worker.flavor.get());
    let names = called((run.text, &run.lexed.tokens), database, flavor);
    let Some(names) = names.filter(|names| !names.is_empty()) else {
        return Ok(None);
    };
    let looking_up = allowed_by(s, run.catalog, names);
    let calls = unless_ended(&s.worker, &s.io, &s.client.info, looking_up).await??;
    let again = || {
        new_plan(
            &s.worker,
            &s.client,
            run.catalog,
            (run.text, run.lexed),
            calls,
        )
    };
    Ok((calls != StoredCalls::Unknown).then(again))
}

/// What these functions allow, with the routines that they call.
async fn allowed_by(
    s: &Session,
    catalog: &Catalog,
    functions: Vec<TableName>,
) -> Result<StoredCalls, Stop> {
    let mut left = Vec::from_iter(functions.into_iter().map(|f| ("FUNCTION", f)));
    let (mut allowed, mut seen) = (StoredCalls::ByRow, BTreeSet::new());
    while let Some((kind, name)) = left.pop() {
        if !seen.insert((kind, name.clone())) {
            continue;
        }
        let function = of_every_shard(s, catalog, (kind, &name)).await?;
        let Some(function) = function.filter(|_| seen.len() <= CALLED_MAX) else {
            return Ok(StoredCalls::Unknown);
        };
        allowed = allowed.min(function.allows);
        left.extend(function.calls.into_iter().map(|f| ("FUNCTION", f)));
        left.extend(function.procedures.into_iter().map(|p| ("PROCEDURE", p)));
    }
    Ok(allowed)
}

/// A routine that all shards define alike, and that uses its arguments alone.
async fn of_every_shard(
    s: &Session,
    catalog: &Catalog,
    (kind, name): (&str, &TableName),
) -> Result<Option<StoredFunction>, Stop> {
    let quoted = quote_qualified(&name.database, &name.table);
    let mut first = None;
    for shard in catalog.shard_ids() {
        let mut lease = own_lease(s, shard).await?;
        let Some(definition) = lease.conn()?.routine_definition(kind, &quoted).await? else {
            return Ok(None);
        };
        if *first.get_or_insert_with(|| definition.clone()) != definition {
            return Ok(None);
        }
    }
    let flavor = s.worker.flavor.get();
    Ok(first
        .and_then(|(create, mode)| StoredFunction::read((&create, &mode), &name.database, flavor)))
}

/// A connection of the proxy's own account, which sees every definition.
pub(super) async fn own_lease(s: &Session, shard: ShardId) -> Result<Lease, Stop> {
    let class = ConnClass {
        account: AccountId::OWN,
        ..s.client.class
    };
    let settings = Rc::default();
    let mut lease = s.worker.pool(shard)?.lease(class, &settings, None).await?;
    lease.conn()?.plan_session(&settings, None);
    Ok(lease)
}
