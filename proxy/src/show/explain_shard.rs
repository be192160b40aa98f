//! EXPLAIN SHARD: shows the plan that the proxy would execute.

use crate::cached_plan::WriteSet;
use crate::exec::Run;
use crate::exec::dispatch::admission::check_safe_update;
use crate::exec::dispatch::replica_read;
use crate::session::{ExecResult, Session};
use crate::show::send_result;
use crate::show::sharding_advice::advice;
use router::plan::explain::explain;
use router::{Plan, PlannedStatement, Refusal};
use sql::Lexed;
use wire::resultset::ResultSet;

/// Plans the statement that starts at token `at`, and sends the plan as a result set.
pub(crate) fn run(s: &mut Session, at: usize, run: Run<'_>) -> ExecResult {
    let text = run.text_from(at);
    let mut lexed = Lexed::default();
    lexed
        .read(text, s.client.settings.mode, s.worker.flavor.get())
        .map_err(Refusal::syntax)?;
    let ctx = s.client.plan_context(&s.worker, run.catalog);
    let mut planned = PlannedStatement::of(ctx, text, &lexed);
    if let Err(refusal) = check_safe_update(&s.worker, &WriteSet::of(&planned, text, &lexed)) {
        planned.plan = Plan::Refuse(refusal);
    }
    let mut cx = run.route_context(s);
    cx.args.context = s.client.settings.value_context(&s.worker, true);
    cx.args.text = text;
    cx.args.tokens = &lexed.tokens;
    let mut set = ResultSet::with_text_columns(&["Item", "Value"]);
    for (item, value) in explain(&planned, &cx) {
        set.row([item, value]);
    }
    let reads = replica_read::preference(s, &planned, (text, &lexed.tokens));
    if !reads.is_primary() {
        set.row(["read preference".to_string(), reads.to_string()]);
    }
    if let Some(advice) = advice((ctx, &planned), (text, &lexed), &cx) {
        set.row(["advice".to_string(), advice]);
    }
    Ok(send_result(s, &set, run))
}
