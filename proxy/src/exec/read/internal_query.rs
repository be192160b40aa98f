//! Internal queries that the proxy runs instead of, or ahead of, the client's statement.

use crate::cached_plan::{CachedPlan, InputPlan};
use crate::exec::backend::bound_statement::BoundStatement;
use crate::exec::{Run, complete_key, new_plan, plan};
use crate::session::Session;
use crate::session::prepared_statements::ClientStatement;
use router::parse::statement_flags::StoredCalls;
use router::{Plan, QueryPlan};
use sql::Lexed;
use std::rc::Rc;
use wire::command::execute::ParamList;
use wire::resultset::RowFormat;

/// The maximum number of plans that a parent keeps. A key list needs one per power of two of its length.
const INPUT_PLANS_MAX: usize = 32;
/// The maximum size of the cache key of such a plan, which bounds the size of the plan.
const KEY_BYTES_MAX: usize = 4 << 10;
/// The free space that any such plan fits in.
const ROOM_BYTES: usize = 32 * KEY_BYTES_MAX;

/// Plans and runs a query that uses a subset of the client's parameters. The query reads no more than the
/// client's statement, which has been admitted, and is planned against the same catalog.
pub(crate) async fn run<T>(
    s: &mut Session,
    sql: (&[u8], &[u16]),
    run: Run<'_>,
    execute: impl AsyncFnOnce(&mut Session, &QueryPlan, Run<'_>) -> T,
) -> Option<T> {
    run_in_format(s, sql, run.format(), run, execute).await
}

/// Like [`run`], but can get binary rows for a statement that is not prepared.
pub(crate) async fn run_in_format<T>(
    s: &mut Session,
    (text, params): (&[u8], &[u16]),
    format: RowFormat,
    run: Run<'_>,
    execute: impl AsyncFnOnce(&mut Session, &QueryPlan, Run<'_>) -> T,
) -> Option<T> {
    let mut lexed = Lexed::default();
    lexed
        .read(text, s.client.settings.mode, s.worker.flavor.get())
        .ok()?;
    let plan = input_plan(s, text, &mut lexed, run);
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
    let is_binary = format == RowFormat::Binary;
    let internal = || {
        ClientStatement::internal(
            &s.client.database,
            &s.client.settings.plain,
            text,
            &lexed,
            (run.catalog.epoch, plan.clone()),
        )
    };
    let statement = statement.or_else(|| is_binary.then(internal));
    let (nulls, types, values) = list.into_parts();
    let bound = match run.bound.zip(statement.as_ref()) {
        Some((all, statement)) => {
            Some(all.with_param_subset(statement, params, (&nulls, types, &values, long))?)
        }
        None => statement.as_ref().map(BoundStatement::without_params),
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

/// Returns the plan that `parent` has for a query, making it on first use. Plans for which the parent has no
/// room go to the plan cache, where they can be evicted.
fn input_plan(s: &Session, text: &[u8], lexed: &mut Lexed, parent: Run<'_>) -> Rc<CachedPlan> {
    let digest_bytes = lexed.key.len();
    complete_key(&s.client, lexed);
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
    let budget = s.worker.input_plan_bytes.clone();
    if inputs.len() == INPUT_PLANS_MAX
        || digest_bytes > KEY_BYTES_MAX
        || budget.available_permits() < ROOM_BYTES
    {
        lexed.key.truncate(digest_bytes);
        return plan(&s.worker, &s.client, parent.catalog, text, lexed);
    }
    let calls = StoredCalls::Unknown;
    let plan = new_plan(&s.worker, &s.client, parent.catalog, (text, lexed), calls);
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
