//! Statements on rows: queries and changes. What else the proxy does runs such statements of its own here.

use super::admission::admitted;
use super::forward::forward;
use super::{
    Run, account_tables, beside_temporary, default_shard_only, hinted, insert, plan,
    session_values, stored_functions, temporary, transaction, virtual_tables,
};
use crate::session::statements::ClientStatement;
use crate::session::{Done, Session, Stop};
use errors::{AdminError, InsertError};
use router::{Local, Plan, Refusal};
use sql::Lexed;

/// Runs one, with all that comes before and after a statement.
pub(crate) async fn run(s: &mut Session, run: Run<'_>) -> Done {
    admitted(s, run, carry_out).await
}

/// Runs one that is admitted.
pub(crate) async fn carry_out(s: &mut Session, run: Run<'_>) -> Done {
    if run.plan.traits.hints_variables && hinted::needs_session(s, run) {
        return Box::pin(hinted::run(s, run, instead)).await;
    }
    let is_routed = matches!(&run.plan.plan, Plan::Forward(_) | Plan::Insert(_));
    if is_routed && !run.plan.tables.is_empty() {
        if s.branches.iter().any(|b| b.pins.may_have_tables()) {
            Box::pin(temporary::check_hidden(s, run)).await?;
        }
        if s.client.transactions.consistent_read {
            Box::pin(transaction::begin_consistently(s, run)).await?;
        }
    }
    let traits = run.plan.traits;
    // Sequences are among what differs from shard to shard.
    match (traits.stored_code || traits.non_deterministic) && !run.plan.tables.is_empty() {
        true => Box::pin(with_stored_objects(s, run)).await,
        false => by_plan(s, run).await,
    }
}

/// A statement that may use stored functions or sequences, which the catalog does not know.
async fn with_stored_objects(s: &mut Session, run: Run<'_>) -> Done {
    let better = stored_functions::plan(s, run).await?;
    let plan = better.as_deref().unwrap_or(run.plan);
    let done = by_plan(s, Run { plan, ..run }).await;
    default_shard_only::explain(s, done, run).await
}

async fn by_plan(s: &mut Session, run: Run<'_>) -> Done {
    match &run.plan.plan {
        Plan::Forward(f) => {
            let mut done = forward(s, f, run).await;
            if let (Some(offset), Ok(outcome)) = (run.plan.offset, &mut done) {
                outcome.count_skipped(offset.rows(&run.route_context(s).args).unwrap_or(0));
            }
            done
        }
        Plan::Insert(_) if run.plan.traits.of_session() => {
            Box::pin(with_session_values(s, run)).await
        }
        Plan::Insert(i) => Box::pin(insert::run(s, i, run)).await,
        Plan::Temporary(t) => Box::pin(beside_temporary::run(s, t, run, self::run)).await,
        Plan::Refuse(r) => Err(r.clone().into()),
        _ => Box::pin(with_stand_ins(s, run)).await,
    }
}

async fn with_stand_ins(s: &mut Session, run: Run<'_>) -> Done {
    let text = stand_in_text(s, run).await?;
    instead(s, &text.ok_or(AdminError::UnknownStatement)?, run).await
}

/// What a shard is to run for a query on tables that no shard has, with the rows of now; `None` for any
/// other statement.
pub(crate) async fn stand_in_text(s: &mut Session, run: Run<'_>) -> Result<Option<Vec<u8>>, Stop> {
    let Plan::Local(local) = &run.plan.plan else {
        return Ok(None);
    };
    Ok(match &**local {
        Local::AccountTables(names) => Some(account_tables::text(s, names, run)),
        Local::VirtualTables(names) => Some(virtual_tables::text(s, names, run).await?),
        _ => None,
    })
}

/// An INSERT by rows with USER() and the like: planned again with their values.
async fn with_session_values(s: &mut Session, run: Run<'_>) -> Done {
    let text = session_values::replace(s, run.text, &run.lexed.tokens);
    if text == run.text {
        return Err(InsertError::InsertSessionFunction.into());
    }
    instead(s, &text, run).await
}

/// Runs a text in the place of the client's, with the same parameters.
pub(crate) async fn instead(s: &mut Session, text: &[u8], run: Run<'_>) -> Done {
    let mode = s.client.settings.mode;
    let mut lexed = Lexed::default();
    let flavor = s.worker.flavor.get();
    lexed.read(text, mode, flavor).map_err(Refusal::syntax)?;
    // Others were asked for rows: tables can have moved meanwhile.
    let catalog = s.client.catalog(&s.worker);
    let plan = plan(&s.worker, &s.client, &catalog, text, &mut lexed);
    let prepared = run.bound.map(|bound| {
        let known = (catalog.epoch, plan.clone());
        let other = ClientStatement::in_place_of(bound.statement, text, &lexed, known);
        (bound, other)
    });
    let bound = prepared.as_ref();
    let bound = bound.map(|(bound, other)| bound.once(other));
    let from_here = Run {
        text,
        lexed: &lexed,
        bound: bound.as_ref(),
        plan: &plan,
        catalog: &catalog,
        ..run
    };
    let done = Box::pin(self::run(s, from_here)).await;
    // It counts as what the client sent.
    s.client.runs(run.plan);
    done
}
