//! Asks a server for the plan of a statement that has just succeeded. The client does not wait for it.
//!
//! The EXPLAIN runs with the client's account and settings, on a connection that serves nothing else.

use super::explain::rows_as_text;
use crate::exec::backend::bound_statement::select_params;
use crate::exec::dispatch::plan_choice::context;
use crate::exec::{Run, backend::leased::decode_lossy};
use crate::metrics::count;
use crate::session::{Outcome, Session};
use crate::statistics::recorder::micros;
use catalog::{Capability, ShardId};
use router::bind::{filter::FilterText, node::ShardSql};
use router::parse::{statement_flags::StoredCalls, tokens::is_word};
use router::{Operator, Plan};
use shard::budget::{self, OptionalWork};
use shard::{RowStream, ServerConn, ShardError};
use sql::Statement;
use stats::SampledPlan;
use std::rc::Rc;
use std::time::Duration;
use wire::command::execute::ParamList;

const STATEMENT_BYTES_MAX: usize = 64 << 10;
const TIMEOUT: Duration = Duration::from_secs(3);

/// Returns the part of a statement that is safe to explain. While they plan, servers evaluate constant calls
/// and subqueries, and MariaDB locks the rows that it reads for them.
fn harmless_text(run: Run<'_>) -> Option<&[u8]> {
    let flags = run.plan.flags;
    let is_table = |name| run.catalog.tables.get(name).is_some_and(|t| !t.is_view());
    let runs_code = flags.stored_code || flags.stored_calls != StoredCalls::Unknown;
    let has_effect = flags.sequences || flags.named_locks || flags.may_block || flags.reads_file;
    let needs_session = flags.reads_user_variables || flags.hints_variables;
    let is_unsafe = runs_code || has_effect || needs_session || run.has_word(b"INTO");
    if is_unsafe || run.plan.tables.is_empty() || !run.plan.tables.iter().all(is_table) {
        return None;
    }
    let tokens = &run.lexed.tokens;
    let first_of = |words: &[&str]| {
        let is_listed = |t| words.iter().any(|w| is_word(run.text, t, w.as_bytes()));
        let found = tokens.iter().skip(1).find(|token| is_listed(**token));
        found.map(|token| token.start as usize)
    };
    let is_nested = first_of(&["SELECT", "TABLE"]).is_some();
    match run.plan.statement {
        Statement::Query if !flags.locking => Some(run.text),
        _ if is_nested => None,
        Statement::Query => run.text.get(..first_of(&["FOR", "LOCK"])?),
        Statement::Update | Statement::Delete => {
            let head = run.text.get(..first_of(&["SET", "WHERE"])?)?;
            let joins = first_of(&["JOIN", "STRAIGHT_JOIN", "USING"]).is_some();
            let start = tokens.first()?.start as usize;
            // `DELETE t FROM t` is planned like a join.
            let second = tokens.get(1)?.start as usize;
            let lists_targets = first_of(&["FROM"]).is_some_and(|at| at != second);
            (!joins && !lists_targets && !head.get(start..)?.contains(&b',')).then_some(run.text)
        }
        _ => None,
    }
}

async fn explain(
    conn: &mut ServerConn,
    text: &[u8],
    params: &ParamList,
) -> Result<SampledPlan, ShardError> {
    if !conn.has(Capability::SystemTables) {
        return Ok(SampledPlan::default());
    }
    let id = conn.prepare_explain(text).await?;
    let stream = RowStream::execute(conn, id, params, &[]).await?;
    let (columns, rows) = rows_as_text(conn, stream).await?;
    let result = decode_lossy(columns, rows);
    let named = result.rows.into_iter().map(|row| {
        let cells = row.into_iter().map(Option::unwrap_or_default);
        let names = result.columns.iter().map(|column| column.name.clone());
        names.zip(cells).collect()
    });
    Ok(sampling::plan_of(named.collect(), conn.warnings().await?))
}

impl Session {
    /// Returns what the shards received; `None` if that depended on the results of earlier steps.
    fn explainable_sql(&self, run: Run<'_>) -> Option<ShardSql> {
        let Plan::Query(query) = &run.plan.plan else {
            return None;
        };
        let text = harmless_text(run)?.to_vec();
        let params = Vec::from_iter(0..run.bound.map_or(0, |bound| bound.refs.len() as u16));
        let operator = query.route(&context(self, run, self.client.statement.choice));
        match operator.ok()? {
            Operator::One(_) | Operator::Any | Operator::Scatter(_) | Operator::Lookup(_) => {
                Some(ShardSql::new(&[], &text, &params))
            }
            Operator::Partial(route) if route.gather.is_some() || route.parts.len() > 1 => None,
            split @ (Operator::Merge(_) | Operator::Partial(_)) if !run.plan.flags.locking => {
                split.node().shard_sql(FilterText { text, params }).pop()
            }
            _ => None,
        }
    }

    /// Starts a sample of the statement's plan on its slowest shard; `None` if it gets none.
    pub(crate) fn sample_plan(&self, run: Run<'_>, outcome: &Outcome) -> Option<()> {
        let running = self.client.statement.running.as_ref()?;
        let ended = running.ended.filter(|_| outcome.error.is_none())?;
        let took = ended - running.began;
        let shared = &self.worker.shared;
        if !self.worker.recorder.plan_stride.picks(took, ended)
            || shared.statistics.slow.samples_per_second_max.get() == 0
            || run.text.len() + run.bound.map_or(0, |b| b.values.len()) > STATEMENT_BYTES_MAX
            || run.bound.is_some_and(|bound| !bound.long.is_empty())
        {
            return None;
        }
        let sql = self.explainable_sql(run)?;
        let calls = self.client.statement.calls.all();
        let slowest = calls.iter().max_by_key(|call| call.waited);
        let slowest = slowest.map(|call| ShardId(call.shard));
        let shard = slowest.or(outcome.shards.first().copied())?;
        let class = self.client.class;
        let pool = self.worker.pool(shard).ok()?;
        let login = pool.login.with_account(class.account);
        let digest = running.digest.clone()?;
        let admit = || budget::admit(OptionalWork::Plan, &[login.address()]);
        let epoch = run.catalog.epoch;
        if !shared.statistics.plans().claim(digest.id, epoch, admit) {
            return None;
        }
        let (params, _) = select_params(run.bound, &sql.params);
        let settings = Rc::new(self.client.settings.all.without_user_variables());
        let database = self.client.database.on_servers().cloned();
        let at_ms = self.worker.recorder.ms_at(&shared.registry, ended);
        let shared = shared.clone();
        let sample = async move {
            let conn = ServerConn::connect(&login, class, Rc::default(), 1).await;
            let mut conn = conn.ok()?;
            conn.plan_session(&settings, database.as_ref());
            let plan = explain(&mut conn, &sql.text, &params).await;
            conn.quit().await;
            let plan = plan.inspect_err(|_| count(&shared.metrics.plans_failed));
            let plan = SampledPlan {
                shard: login.shard.to_string(),
                first_ms: at_ms,
                last_ms: at_ms,
                took_us: micros(took),
                ..plan.ok().filter(|plan| !plan.rows.is_empty())?
            };
            count(match plan.scans().next() {
                Some(_) => &shared.metrics.plans_with_scan,
                None => &shared.metrics.plans_without_scan,
            });
            shared.statistics.add_plan(&digest, plan);
            Some(())
        };
        // As a supervised task, it is charged to the server's budget.
        let mut once = Some(sample);
        supervisor::spawn_local("statement_sampling", async move || {
            if let Some(sample) = once.take() {
                let _ = tokio::time::timeout(TIMEOUT, sample).await;
            }
        });
        Some(())
    }
}
