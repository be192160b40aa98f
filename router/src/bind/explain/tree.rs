//! Explains the inputs of an operator, which are statements with plans of their own.

use super::{Lines, explain, put};
use crate::analyze::context::PlanContext;
use crate::bind::args::{Args, ParamRef};
use crate::bind::context::{RouteContext, SessionFacts};
use crate::bind::filter::FilterText;
use crate::bind::lookup_join::LookupJoinRoute;
use crate::bind::operator::Operator;
use crate::plan::select::lookup_join::InputRole;
use crate::plan::select::strategy::PlanChoice;
use crate::plan::{Plan, PlannedStatement};
use sql::Lexed;

/// The row limit shown for inputs whose limit depends on the proxy's configuration or on earlier inputs.
const SHOWN_LIMIT: usize = 10_000;

/// Like [`explain`], followed by the plan of each input, indented by two spaces per level.
pub fn explain_tree(
    ctx: PlanContext<'_>,
    planned: &PlannedStatement,
    cx: &RouteContext<'_>,
) -> Lines {
    let mut out = explain(planned, cx);
    let Plan::Query(f) = &planned.plan else {
        return out;
    };
    for (role, input) in f.route(cx).iter().flat_map(inputs) {
        put(&mut out, role, String::from_utf8_lossy(&input.text));
        let Ok(lexed) = Lexed::new(&input.text, ctx.mode, ctx.flavor) else {
            continue;
        };
        let params = input
            .params
            .iter()
            .map_while(|n| cx.args.params.get(usize::from(*n)));
        let params: Vec<ParamRef<'_>> = params.copied().collect();
        let inner = RouteContext {
            catalog: cx.catalog,
            args: Args {
                text: &input.text,
                tokens: &lexed.tokens,
                params: &params,
                ..cx.args
            },
            session: SessionFacts {
                choice: PlanChoice::default(),
                ..cx.session
            },
        };
        let mut lines = explain_tree(ctx, &PlannedStatement::of(ctx, &input.text, &lexed), &inner);
        lines.retain(|(item, _)| !["access", "table"].contains(&&**item));
        out.extend(indented(lines));
    }
    out
}

/// The statements whose rows an operator reads, each with its role. A `?` stands for the keys of a lookup.
fn inputs(operator: &Operator) -> Vec<(&'static str, FilterText)> {
    match operator {
        Operator::Subqueries(route) => {
            let aggregates = route.aggregates.iter().map(|s| s.input.clone());
            let key_lists = route.key_lists.iter().map(|s| s.input(SHOWN_LIMIT).0);
            aggregates
                .chain(key_lists)
                .map(|sql| ("subquery", sql))
                .collect()
        }
        Operator::LookupJoin(route) => {
            let all = route.inputs.iter().map(|input| {
                let limit = match input.role {
                    InputRole::Driver => route.first_driver_rows(SHOWN_LIMIT as u64),
                    _ => SHOWN_LIMIT as u64,
                };
                (input.role.name(), input.query_for_any_keys(limit))
            });
            all.collect()
        }
        _ => Vec::new(),
    }
}

pub(super) fn joined(route: &LookupJoinRoute, out: &mut Lines) {
    let mut how = vec![format!("join {} inputs by key", route.inputs.len())];
    how.extend((!route.sort.is_empty()).then(|| "sort".to_string()));
    how.extend((route.offset > 0).then(|| format!("offset {}", route.offset)));
    how.extend(route.limit.map(|limit| format!("limit {limit}")));
    put(out, "merge", how.join(", "));
}

pub(super) fn indented(lines: Lines) -> impl Iterator<Item = (String, String)> {
    lines
        .into_iter()
        .map(|(item, value)| (format!("  {item}"), value))
}
