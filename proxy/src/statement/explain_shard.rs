//! EXPLAIN SHARD shows the plan that the proxy would execute. EXPLAIN ANALYZE SHARD executes it, and shows
//! what each operator did.

use crate::cached_plan::WriteSet;
use crate::exec::Run;
use crate::exec::dispatch::admission::check_safe_update;
use crate::exec::dispatch::planned_statement::PlannedText;
use crate::exec::dispatch::repartition_choice::{self, GatherSize};
use crate::exec::dispatch::statement::run_substitute;
use crate::exec::dispatch::{plan_choice, replica_read, stored_functions};
use crate::exec::sink::DiscardSink;
use crate::schema_change;
use crate::session::{ExecError, ExecResult, Session};
use crate::show::send_result;
use crate::show::sharding_advice::advice;
use catalog::{Capability, Placement};
use errors::ReadError;
use router::bind::explain::explain_chosen;
use router::parse::statement_flags::StoredCalls;
use router::parse::tokens::is_word;
use router::plan::select::strategy::PlanChoice;
use router::{Access, Plan, PlannedStatement};
use shard::ShardError;
use shard::commands::engine::TranslationOutcome;
use sql::Statement;
use wire::resultset::ResultSet;

/// Plans the statement that starts at token `at`, and sends the plan as a result set.
pub(crate) async fn run(session: &mut Session, at: usize, run: Run<'_>) -> ExecResult {
    let text = run.text_from(at);
    let explained = PlannedText::new(session, run.catalog, text)?;
    let mut words = run.lexed.tokens.iter().take(at);
    if words.any(|t| is_word(run.text, *t, b"ANALYZE")) {
        return match &explained.plan.plan {
            Plan::Query(f)
                if f.access == Access::Read && explained.plan.statement == Statement::Query =>
            {
                analyze(session, text, run).await
            }
            Plan::Refuse(refusal) => Err(refusal.clone().into()),
            _ => Err(ReadError::AnalyzeShardNeedsQuery.into()),
        };
    }
    let inner = explained.in_place_of(run);
    let steps = match &inner.plan.plan {
        Plan::Ddl(planned) => match Box::pin(schema_change::dispatch::explain(
            session,
            &planned.ddl,
            inner,
        ))
        .await
        {
            Ok(steps) => steps,
            Err(error) => vec![("error".to_string(), error.into_message()?)],
        },
        _ => Vec::new(),
    };
    let replanned = stored_functions::plan(session, inner).await?;
    let plan = replanned.as_deref().unwrap_or(inner.plan);
    let mut choice = PlanChoice::default();
    let mut chosen = None;
    if let Plan::Query(f) = &plan.plan {
        let inner = Run { plan, ..inner };
        choice = plan_choice::choose(session, f, choice, inner).await?;
        if let Ok(operator) = f.route(&plan_choice::context(session, inner, choice)) {
            chosen = Box::pin(repartition_choice::instead_of(
                session,
                f,
                &operator,
                choice,
                GatherSize::Unknown,
                inner,
            ))
            .await?;
        }
    }
    let calls = match replanned.as_deref().map(|replanned| &replanned.plan) {
        Some(Plan::Query(f)) => f.flags.stored_calls,
        _ => StoredCalls::Unknown,
    };
    let lexed = explained.lexed;
    let ctx = session.client.plan_context(&session.worker, run.catalog);
    let mut planned = PlannedStatement::with_calls(ctx, text, &lexed, calls);
    if let Err(refusal) = check_safe_update(&session.worker, &WriteSet::of(&planned, text, &lexed))
    {
        planned.plan = Plan::Refuse(refusal);
    }
    let mut cx = run.route_context(session);
    cx.args.context.now_s = session.client.settings.now_s();
    cx.session.choice = choice;
    cx.args.text = text;
    cx.args.tokens = &lexed.tokens;
    let mut set = ResultSet::with_text_columns(&["Item", "Value"]);
    let mut sent = None;
    for (item, value) in explain_chosen(&planned, &cx, Some(ctx), chosen) {
        // A merge changes the statement before the shards translate it.
        if item == "sql"
            && value
                .get(..6)
                .is_some_and(|verb| verb.eq_ignore_ascii_case("select"))
        {
            sent = Some(value.clone());
        }
        set.row([item, value]);
    }
    let sent = sent.as_ref().map_or(text, String::as_bytes);
    if let Some(line) = translation(session, &planned, sent, run).await? {
        set.row(line);
    }
    let reads = replica_read::preference(session, &planned, text, &lexed.tokens);
    if !reads.is_primary() {
        set.row(["read preference".to_string(), reads.to_string()]);
    }
    for (item, value) in steps {
        set.row([item, value]);
    }
    // The plans for all candidate keys share one budget.
    let advise = || advice(ctx, &planned, text, &lexed, &cx);
    if let Ok(Some(advice)) = sql::budget::within(lexed.tokens.len(), advise) {
        set.row(["advice".to_string(), advice]);
    }
    Ok(send_result(session, &set, run))
}

/// Returns the row that shows how a PostgreSQL shard would run the statement, if one has its rows.
async fn translation(
    session: &Session,
    planned: &PlannedStatement,
    text: &[u8],
    run: Run<'_>,
) -> Result<Option<[String; 2]>, ExecError> {
    let tables = planned
        .tables
        .iter()
        .filter_map(|name| run.catalog.tables.get(name));
    let shards = tables
        .filter(|t| t.placement != Placement::Reference)
        .flat_map(|t| run.catalog.shards_defining(&t.placement));
    let is_on_rows = matches!(
        planned.statement,
        Statement::Query | Statement::Insert(_) | Statement::Update | Statement::Delete
    );
    let Some(shard) = shards
        .into_iter()
        .find(|shard| is_on_rows && !run.catalog.shard_has(*shard, Capability::NativeSql))
    else {
        return Ok(None);
    };
    let mut lease = session.lease_aside(shard).await?;
    let conn = lease.conn()?;
    conn.confirm().await?;
    let (item, value) = match conn
        .explain_translation(&String::from_utf8_lossy(text))
        .await
    {
        Ok(TranslationOutcome::Translated(sql)) => ("postgresql sql", sql),
        Ok(TranslationOutcome::Declined(why)) => ("not translated", why),
        Err(ShardError::Server { err, .. }) => {
            ("not translated", format!("as a whole: {}", err.message))
        }
        Err(lost) => return Err(lost.into()),
    };
    Ok(Some([item.to_string(), value]))
}

/// Runs a query, discards its rows, and sends a row for each operator.
async fn analyze(session: &mut Session, text: &[u8], run: Run<'_>) -> ExecResult {
    session.client.statement.profile.start();
    let profiled = session.client.statement.profile.enter("statement", b"");
    let done = run_substitute(session, text, run.with_sink(&DiscardSink)).await;
    if let Ok(outcome) = &done {
        let profile = &session.client.statement.profile;
        profile.leave_with_outcome(profiled, outcome);
    }
    let nodes = session.client.statement.profile.finish();
    done?.into_result()?;
    let mut set =
        ResultSet::with_text_columns(&["Operator", "Shards", "Rows", "Bytes", "Time_ms", "Detail"]);
    for node in nodes {
        let shards = Vec::from_iter(node.shards.iter().map(|s| run.catalog.shard_name(*s)));
        let (rows, bytes) = node
            .output
            .map(|(rows, bytes)| (rows.to_string(), bytes.to_string()))
            .unwrap_or_default();
        let time = format!("{:.3}", node.time.as_secs_f64() * 1e3);
        set.row([
            "  ".repeat(node.depth) + node.operator,
            shards.join(", "),
            rows,
            bytes,
            time,
            node.detail,
        ]);
    }
    Ok(send_result(session, &set, run))
}
