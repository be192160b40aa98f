//! Internal queries that the proxy runs instead of, or ahead of, the client's statement.

use crate::cached_plan::{CachedPlan, InputPlan};
use crate::exec::backend::bound_statement::{BoundStatement, select_params};
use crate::exec::{Run, complete_key, new_plan, plan};
use crate::session::Session;
use crate::session::client_state::ClientState;
use crate::worker::Worker;
use router::parse::statement_flags::StoredCalls;
use router::{Plan, QueryPlan};
use sql::Lexed;
use std::rc::Rc;
use wire::resultset::RowFormat;

/// The maximum number of plans that a parent keeps. A key list needs one per power of two of its length.
const INPUT_PLANS_MAX: usize = 32;
/// The maximum size of the cache key of such a plan, which bounds the size of the plan.
const KEY_BYTES_MAX: usize = 4 << 10;
/// The free space that any such plan fits in.
const ROOM_BYTES: usize = 32 * KEY_BYTES_MAX;

/// Plans and runs a query that uses a subset of the client's parameters. The query reads no more than the
/// client's statement, which has been admitted, and is planned against the same catalog.
/// A binary `format` gives binary rows even for a statement that is not prepared.
pub(crate) async fn run<T>(
    session: &mut Session,
    text: &[u8],
    params: &[u16],
    format: RowFormat,
    run: Run<'_>,
    execute: impl AsyncFnOnce(&mut Session, &QueryPlan, Run<'_>) -> T,
) -> Option<T> {
    let mut lexed = session.lex(text).ok()?;
    let plan = input_plan(&session.worker, &session.client, text, &mut lexed, run);
    let Plan::Query(query) = &plan.plan else {
        return None;
    };
    let (list, long) = select_params(run.bound, params);
    let (nulls, types, values) = list.into_parts();
    let mut bound = BoundStatement::new(text.into(), &nulls, types, &values, long).ok()?;
    bound.has_declined_cursor = run.bound.is_some_and(|all| all.has_declined_cursor);
    let is_binary = run.bound.is_some() || format == RowFormat::Binary;
    let inner = Run {
        text,
        lexed: &lexed,
        bound: is_binary.then_some(&bound),
        plan: &plan,
        ..run
    };
    Some(execute(session, query, inner).await)
}

/// Returns the plan that `parent` has for a query, making it on first use. Plans for which the parent has no
/// room go to the plan cache, where they can be evicted.
fn input_plan(
    worker: &Worker,
    client: &ClientState,
    text: &[u8],
    lexed: &mut Lexed,
    parent: Run<'_>,
) -> Rc<CachedPlan> {
    let digest_bytes = lexed.key.len();
    complete_key(client, lexed);
    let mut inputs = parent.plan.inputs.borrow_mut();
    let mut same_key = inputs.iter().filter(|input| *input.key == *lexed.key);
    let fits = |input: &&InputPlan| {
        input
            .plan
            .ordinals
            .key_suffix(text, &lexed.tokens)
            .is_none()
    };
    if let Some(input) = same_key.find(fits) {
        return input.plan.clone();
    }
    let budget = worker.input_plan_bytes.clone();
    if inputs.len() == INPUT_PLANS_MAX
        || digest_bytes > KEY_BYTES_MAX
        || budget.available_permits() < ROOM_BYTES
    {
        lexed.key.truncate(digest_bytes);
        return plan(worker, client, parent.catalog, text, lexed);
    }
    let calls = StoredCalls::Unknown;
    let plan = new_plan(worker, client, parent.catalog, text, lexed, calls);
    let bytes = plan.bytes(lexed.tokens.len()) + lexed.key.len();
    if plan.is_cacheable
        && let Ok(permit) = budget.try_acquire_many_owned(bytes as u32)
    {
        inputs.push(InputPlan {
            key: lexed.key[..].into(),
            plan: plan.clone(),
            _bytes: permit,
        });
    }
    plan
}
