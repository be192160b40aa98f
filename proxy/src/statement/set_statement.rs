//! SET STATEMENT variable = value FOR statement. Drivers write it for timeouts and row limits.

use crate::exec::admission::{CarryOut, check_conditions};
use crate::exec::planned_text::PlannedText;
use crate::exec::statement_variables::{remember, while_set};
use crate::exec::{Run, any_shard, leased};
use crate::session::waiting::unless_ended;
use crate::session::{Done, Session, Stop};
use crate::worker::texts::Assigned;
use errors::PrepareError;
use router::{Local, Operator, Plan};
use shard::ShardError;
use shard::verbs::read_back::system_variables;
use sql::set::{Assignment, SetTarget};
use sql::{Op, Token, TokenKind};

/// Runs the statement behind token `at`: sent with its head where one shard has it, else the session has the
/// variables for as long as it runs.
pub(super) async fn run(
    s: &mut Session,
    at: usize,
    run: Run<'_>,
    statement: impl CarryOut,
) -> Done {
    let behind = PlannedText::new(s, run.catalog, run.text_from(at))?;
    let inner = behind.in_place_of(run);
    let plan = inner.plan;
    // Nothing in such a head needs the session, and no server can take its end for another than we do.
    let is_plain = is_constant(run.lexed.tokens.get(..at).unwrap_or_default());
    match &plan.plan {
        Plan::Forward(f) if is_plain && f.is_sent_unchanged() => {
            let shard = match f.route(&inner.route_context(s)) {
                Ok(Operator::One(shard)) => shard,
                Ok(Operator::Any) => any_shard(s, run.catalog),
                _ => return with_variables(s, at, (run, inner), statement).await,
            };
            s.client.authorize(run.catalog, &plan.privileges)?;
            check_conditions(&s.worker, &plan.changes)?;
            s.branches.may_change = plan.changes.clone();
            // The whole text goes there, with what its statement asks of the connection.
            let done = leased::run(s, shard, None, Run { plan, ..run }).await?;
            if !plan.traits.stored_code
                && let Some(branch) = s.branches.get(shard)
            {
                // The variables are what they were.
                branch.conn()?.state_is_known();
            }
            Ok(done)
        }
        _ => with_variables(s, at, (run, inner), statement).await,
    }
}

/// Runs the statement while the session has the variables: whatever shards it needs have them too.
async fn with_variables(
    s: &mut Session,
    at: usize,
    (run, inner): (Run<'_>, Run<'_>),
    statement: impl CarryOut,
) -> Done {
    let text = head(run, at);
    let known = s.worker.statement_variables.borrow().get(text).cloned();
    let assigned = match known {
        Some(assigned) => assigned,
        None => Box::pin(ask(s, text, run)).await?,
    };
    while_set(s, &assigned, async |s| statement(s, inner).await).await
}

/// The assignments between STATEMENT and FOR.
fn head<'a>(run: Run<'a>, at: usize) -> &'a [u8] {
    let tokens = &run.lexed.tokens;
    let start = tokens.get(2).map_or(0, |t| t.start as usize);
    let end = at.checked_sub(2).and_then(|i| tokens.get(i));
    let end = end.map_or(start, |t| t.end as usize);
    run.text.get(start..end).unwrap_or_default()
}

/// Lets a server say whether the variables may stand there, and what their values are; on a connection beside
/// those of the session, whose transaction has nothing to do with it.
async fn ask(s: &mut Session, head: &[u8], run: Run<'_>) -> Result<Assigned, Stop> {
    let text = String::from_utf8_lossy(head).into_owned();
    let sql = format!("SET SESSION {text}").into_bytes();
    let set = PlannedText::new(s, run.catalog, &sql)?;
    let names = session_variables(&set.plan.plan).ok_or(PrepareError::SetStatement {
        only: "variables of the session",
    })?;
    s.branches.release_idle();
    let pool = s.worker.pool(any_shard(s, run.catalog))?;
    let (all, database) = (&s.client.settings.all, s.client.database.on_servers());
    let asking = async {
        let mut lease = pool.lease(s.client.class, all, database).await?;
        let conn = lease.conn()?;
        conn.plan_session(all, database);
        // Not together with SET, which accepts subqueries and other variables.
        conn.check_statement_variables(&text).await?;
        let values = match conn.set_session(&text).await {
            Ok(_) => system_variables(conn, &names).await,
            Err(e) => Err(e),
        };
        // Other sessions must not get a connection with these variables, whatever came of them.
        lease.discard();
        values
    };
    let asked = unless_ended(&s.worker, &s.io, &s.client.info, asking).await?;
    let assigned: Assigned = match asked {
        Ok(values) => values.into(),
        Err(ShardError::Server { err, .. }) => return Err(Stop::Server(err)),
        Err(e) => return Err(e.into()),
    };
    if is_constant(&set.lexed.tokens) {
        remember(s, head, &assigned);
    }
    Ok(assigned)
}

/// The names of the variables that a SET changes, if they are all variables of the session.
fn session_variables(plan: &Plan) -> Option<Vec<String>> {
    let Plan::Local(local) = plan else {
        return None;
    };
    let Local::Set(list) = &**local else {
        return None;
    };
    let name = |a: &Assignment| match &a.target {
        SetTarget::Session(name) => Some(name.clone()),
        _ => None,
    };
    list.iter().map(name).collect()
}

/// True if the values are the same for every session.
fn is_constant(tokens: &[Token]) -> bool {
    let varies = |kind: TokenKind| {
        matches!(
            kind,
            TokenKind::UserVar | TokenKind::SysVar | TokenKind::Op(Op::LParen)
        )
    };
    !tokens.iter().any(|t| varies(t.kind))
}
