//! EXPLAIN SHARD: the plan that would run.

use crate::exec::Run;
use crate::exec::admission::check_conditions;
use crate::plans::MayChange;
use crate::session::{Done, Session};
use crate::show::advice::advice;
use crate::show::answer;
use router::plan::explain::explain;
use router::{Plan, Planned, Refusal};
use sql::Lexed;
use wire::resultset::ResultSet;

/// Plans the statement behind the words and prints its plan.
pub(crate) fn run(s: &mut Session, at: usize, run: Run<'_>) -> Done {
    let text = run.text_from(at);
    let mut lexed = Lexed::default();
    lexed
        .read(text, s.client.settings.mode, s.worker.flavor.get())
        .map_err(Refusal::syntax)?;
    let ctx = s.client.plan_context(&s.worker, run.catalog);
    let mut planned = Planned::of(ctx, text, &lexed);
    if let Err(refusal) = check_conditions(&s.worker, &MayChange::of(&planned, text, &lexed)) {
        planned.plan = Plan::Refuse(refusal);
    }
    let mut cx = run.route_context(s);
    cx.args.text = text;
    cx.args.tokens = &lexed.tokens;
    let mut set = ResultSet::with_text_columns(&["Item", "Value"]);
    for (item, value) in explain(&planned, &cx) {
        set.row([item, value]);
    }
    if let Some(advice) = advice((ctx, &planned), (text, &lexed), &cx) {
        set.row(["advice".to_string(), advice]);
    }
    Ok(answer(s, &set, run))
}
