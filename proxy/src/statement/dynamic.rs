//! Dynamic SQL: PREPARE and EXECUTE IMMEDIATE as statements.

use super::named_text;
use crate::exec::admission::{CarryOut, check_conditions};
use crate::exec::{Run, call, leased};
use crate::plans::CachedPlan;
use crate::session::branch::Branch;
use crate::session::statements::{PreparedText, TextKeeper};
use crate::session::{Done, Outcome, Session, Stop};
use crate::worker::in_use::Using;
use catalog::ShardId;
use errors::PrepareError;
use router::traits::is_word;
use router::{Plan, Planned, Refusal, Target};
use shard::ServerConn;
use sql::cursor::Cursor;
use sql::ident::spelling_of;
use sql::user_variable::one_spelling;
use sql::{Lexed, TokenKind};
use std::rc::Rc;
use wire::reply::OkPacket;

/// The statement name that stands at a token; names ignore case.
fn prepared_name(run: Run<'_>, at: usize) -> Option<String> {
    let token = run.lexed.tokens.get(at)?;
    Some(one_spelling(&spelling_of(run.text, *token)?))
}

fn lex(s: &Session, text: &str) -> Result<Lexed, Stop> {
    let (mode, flavor) = (s.client.settings.mode, s.worker.flavor.get());
    Ok(Lexed::new(text.as_bytes(), mode, flavor).map_err(Refusal::syntax)?)
}

/// The text that PREPARE ... FROM or EXECUTE IMMEDIATE means: a literal, or a user variable's value.
async fn text_of(s: &mut Session, literal: Option<&str>, run: Run<'_>) -> Result<String, Stop> {
    match literal {
        Some(text) => Ok(text.to_string()),
        None => text_in_variable(s, run).await,
    }
}

async fn text_in_variable(s: &mut Session, run: Run<'_>) -> Result<String, Stop> {
    let mut c = Cursor::new(run.text, &run.lexed.tokens, s.client.settings.mode);
    let is_immediate = c.eat_all(&["EXECUTE", "IMMEDIATE"]);
    let is_prepare = !is_immediate && c.eat("PREPARE") && c.name().is_some() && c.eat("FROM");
    let variable = c.next().filter(|t| t.kind == TokenKind::UserVar);
    let is_whole = is_prepare && c.at_end() || is_immediate && (c.at_end() || c.is_word("USING"));
    let variable = variable.filter(|_| is_whole);
    let variable = variable.ok_or(PrepareError::PreparedText)?;
    let name = String::from_utf8_lossy(c.bytes(variable)).into_owned();
    let shard = named_text::shard_with_variables(s, run).await?;
    let charset = s.client.settings.all.client_charset().to_string();
    let read = async |conn: &mut ServerConn| conn.text_in_variable(&name, &charset).await;
    let bytes = leased::ask_by(s, shard, read).await?;
    let text = bytes.and_then(|b| String::from_utf8(b).ok());
    let text = text.filter(|t| !t.is_empty());
    text.ok_or_else(|| Refusal::syntax(format!("{name} holds no statement")).into())
}

/// PREPARE name FROM text: a connection that knows it stays with the session.
pub(super) async fn prepare(s: &mut Session, literal: Option<&str>, run: Run<'_>) -> Done {
    // The name means the new text from here on, wherever it was known before, and nothing if that fails.
    let name = forget_prepared(s, run, 1);
    let inner = text_of(s, literal, run).await?;
    let lexed = lex(s, &inner)?;
    let ctx = s.client.plan_context(&s.worker, run.catalog);
    let planned = Planned::of(ctx, inner.as_bytes(), &lexed);
    s.client.authorize(run.catalog, &planned.privileges)?;
    let home = home_of(s, &planned, inner.as_bytes(), &lexed, run)?;
    let name = name.ok_or_else(|| Refusal::syntax("a prepared text needs a name"))?;
    let max = s.worker.shared.config.prepared_per_session_max;
    if s.client.statements.texts.len() >= max {
        return Err(PrepareError::TooManyPrepared { max }.into());
    }
    let mut text = PreparedText {
        text: inner.into(),
        mode: s.client.settings.mode,
        database: s.client.database.clone(),
        settings: s.client.settings.plain.clone(),
        keeper: TextKeeper::Session,
    };
    // A server would answer USER() and the like for its connection to the proxy.
    let Some(shard) = home.filter(|_| !planned.traits.of_session()) else {
        return named_text::keep(s, name, text, run).await;
    };
    let branch = s
        .branches
        .acquire(&s.worker, &s.client, shard, true)
        .await?;
    branch.pins.sql_prepare = true;
    branch.prepared_names.push(name.clone());
    let epoch = run.catalog.epoch;
    text.keeper = TextKeeper::Server { epoch };
    s.client.statements.texts.insert(name, text);
    leased::run(s, shard, None, run).await
}

/// The one shard that a text to prepare is for, whatever its parameters will be.
fn home_of(
    s: &Session,
    planned: &Planned,
    text: &[u8],
    lexed: &Lexed,
    run: Run<'_>,
) -> Result<Option<ShardId>, Stop> {
    match &planned.plan {
        Plan::Refuse(r) => Err(r.clone().into()),
        Plan::Temporary(t) => Err(t.refusal.clone().into()),
        Plan::Definition(shard, _) | Plan::Variables(shard) => Ok(Some(*shard)),
        Plan::Insert(_) => Ok(None),
        Plan::List(list) if list.of_triggers => Ok(None),
        Plan::List(list) => Ok(list.others.is_empty().then_some(list.home)),
        Plan::Databases(shard) if !s.client.user.is_of_cluster() => Ok(Some(*shard)),
        Plan::Local(_) | Plan::Ddl(_) | Plan::Databases(_) | Plan::Routine(..) => Ok(None),
        Plan::Forward(f) => Ok(match &f.target {
            Target::Fixed(shard) => Some(*shard),
            // What a parameter says is not known yet, and a later USE must not change what the
            // statement would have to ask: neither can lead anywhere.
            Target::Schema(need) if !need.follows_database() => {
                let args = s.client.args(&s.worker.text_keys, text, &lexed.tokens, &[]);
                Some(need.shard(run.catalog, &args)?)
            }
            _ => None,
        }),
    }
}

/// EXECUTE name, DEALLOCATE PREPARE name, DROP PREPARE name: by whoever has the text.
pub(super) async fn execute_prepared(
    s: &mut Session,
    run: Run<'_>,
    statement: impl CarryOut,
) -> Done {
    let tokens = &run.lexed.tokens;
    let executes = tokens
        .first()
        .is_some_and(|t| is_word(run.text, *t, b"EXECUTE"));
    let name = prepared_name(run, if executes { 1 } else { 2 });
    let known = name.as_ref().and_then(|n| s.client.statements.texts.get(n));
    if let Some(known) = known.filter(|t| t.keeper == TextKeeper::Session).cloned() {
        if executes {
            return named_text::execute(s, &known, run, statement).await;
        }
        forget_prepared(s, run, 2);
        s.put_ok(OkPacket::default(), run.more);
        return Ok(Outcome::nothing());
    }
    let knows = |b: &&Branch| name.as_ref().is_some_and(|n| b.prepared_names.contains(n));
    let Some(shard) = s.branches.iter().find(knows).map(|b| b.shard) else {
        let handler = name.unwrap_or_default();
        let command = match executes {
            true => "EXECUTE",
            false => "DEALLOCATE PREPARE",
        };
        return Err(PrepareError::UnknownHandler { handler, command }.into());
    };
    let used = match name {
        Some(name) if executes => still_there(s, &name, shard, run).await?,
        _ => {
            forget_prepared(s, run, 2);
            None
        }
    };
    let mut traits = run.plan.traits;
    if let Some((_, plan)) = &used {
        traits.calc_found_rows |= plan.traits.calc_found_rows;
        traits.sets_last_insert_id |= plan.traits.sets_last_insert_id;
    }
    let request = leased::request(s, run);
    leased::run_request(s, shard, (request, None, traits), run).await
}

/// A prepared text means what its names mean now, and needs rights that its user has now: the table that it
/// was prepared for may be gone, another one of its name have rows elsewhere, or its rows be on their way.
/// What it uses is noted until the answer is dropped; its plan comes along.
async fn still_there(
    s: &mut Session,
    name: &str,
    shard: ShardId,
    run: Run<'_>,
) -> Result<Option<(Using, Rc<CachedPlan>)>, Stop> {
    let Some(known) = s.client.statements.texts.get(name).cloned() else {
        return Ok(None);
    };
    let text = known.text.as_bytes();
    let lexed = Lexed::new(text, known.mode, s.worker.flavor.get()).map_err(Refusal::syntax)?;
    let now = (s.client.database.clone(), s.client.settings.mode);
    (s.client.database, s.client.settings.mode) = (known.database.clone(), known.mode);
    let open = super::typed_values::when_open(s, text, lexed.clone()).await;
    (s.client.database, s.client.settings.mode) = now;
    let (catalog, plan) = open?;
    s.client.authorize(&catalog, &plan.privileges)?;
    check_conditions(&s.worker, &plan.changes)?;
    let run = Run {
        catalog: &catalog,
        plan: &plan,
        ..run
    };
    let using = run.uses_catalog(s);
    let epoch = catalog.epoch;
    if known.keeper != (TextKeeper::Server { epoch }) {
        if home_of(s, &plan, text, &lexed, run)? != Some(shard) {
            return Err(PrepareError::NeedsPrepare.into());
        }
        if let Some(known) = s.client.statements.texts.get_mut(name) {
            known.keeper = TextKeeper::Server { epoch };
        }
    }
    if plan.traits.runs_statements {
        call::check(s, shard, (text, &lexed.tokens)).await?;
    }
    Ok(Some((using, plan)))
}

/// No connection is asked for this name any more.
fn forget_prepared(s: &mut Session, run: Run<'_>, at: usize) -> Option<String> {
    let name = prepared_name(run, at);
    for branch in s.branches.iter_mut() {
        branch.prepared_names.retain(|n| Some(n) != name.as_ref());
    }
    if let Some(name) = &name {
        s.client.statements.texts.remove(name);
    }
    name
}

/// Runs the text as if it had been sent, so that it is routed like any other.
pub(super) async fn execute_immediate(
    s: &mut Session,
    literal: Option<&str>,
    run: Run<'_>,
    statement: impl CarryOut,
) -> Done {
    const BEHIND_TEXT: usize = 3;
    let text = text_of(s, literal, run).await?;
    if !s.worker.flavor.get().mariadb {
        return Err(PrepareError::NestedDynamic.into());
    }
    let values = named_text::values_given(s, (text.as_bytes(), BEHIND_TEXT), run).await?;
    named_text::run_with(s, (text.as_bytes(), &values), run, statement).await
}
