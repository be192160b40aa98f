//! Texts of PREPARE that no single connection can keep: those for several shards, for the proxy itself, and
//! those with values of the session. The session keeps them, and EXECUTE runs one as if it had been sent.

use super::typed_values;
use crate::exec::admission::CarryOut;
use crate::exec::planned_text::PlannedText;
use crate::exec::{Run, columns, default_shard, leased, reading};
use crate::session::statements::PreparedText;
use crate::session::{Done, Outcome, Session, Stop};
use catalog::ShardId;
use errors::PrepareError;
use router::{Local, Plan, Refusal};
use shard::ServerConn;
use sql::cursor::Cursor;
use sql::parameters::{self, Given, ParameterValue};
use sql::{Lexed, TokenKind};
use wire::reply::OkPacket;

/// Keeps a text under a name, once a shard has found its tables and columns.
pub(super) async fn keep(s: &mut Session, name: String, text: PreparedText, run: Run<'_>) -> Done {
    let planned = PlannedText::new(s, run.catalog, text.text.as_bytes())?;
    let inner = planned.in_place_of(run);
    check_alone(inner)?;
    columns::of_statement(s, inner).await?;
    s.client.statements.texts.insert(name, text.clone());
    let ok = OkPacket {
        info: b"Statement prepared".to_vec(),
        ..OkPacket::default()
    };
    s.put_ok(ok, run.more);
    Ok(Outcome::nothing())
}

/// EXECUTE name [USING ...], in the database and with the modes of its PREPARE.
pub(super) async fn execute(
    s: &mut Session,
    known: &PreparedText,
    run: Run<'_>,
    statement: impl CarryOut,
) -> Done {
    const BEHIND_NAME: usize = 2;
    let text = known.text.as_bytes();
    let mut values = values_given(s, (text, BEHIND_NAME), run).await?;
    reading::as_prepared(s, (text, &known.settings), async |s| {
        let current = std::mem::replace(&mut s.client.database, known.database.clone());
        let mut uses = false;
        let noting = async |s: &mut Session, run: Run<'_>| {
            uses = matches!(&run.plan.plan, Plan::Local(l) if matches!(**l, Local::Use(_)));
            statement(s, run).await
        };
        let refusal = |place| PrepareError::ParameterPlace { place };
        let fitted = typed_values::fit(s, (text, &mut values), run, refusal);
        let done = match Box::pin(fitted).await {
            Ok(()) => run_with(s, (text, &values), run, noting).await,
            Err(stop) => Err(stop),
        };
        if !(uses && done.is_ok()) {
            s.client.database = current;
        }
        done
    })
    .await
}

/// Runs a text with these values for its `?`.
pub(super) async fn run_with(
    s: &mut Session,
    (text, values): (&[u8], &[ParameterValue]),
    run: Run<'_>,
    statement: impl CarryOut,
) -> Done {
    let (mode, flavor) = (s.client.settings.mode, s.worker.flavor.get());
    let tokens = Lexed::new(text, mode, flavor)
        .map_err(Refusal::syntax)?
        .tokens;
    if tokens.iter().filter(|t| t.kind == TokenKind::Param).count() != values.len() {
        return Err(PrepareError::WrongValues.into());
    }
    let text = parameters::with_values((text, &tokens), (mode, flavor), values);
    let text = text.map_err(|place| PrepareError::ParameterPlace { place })?;
    // Values may have been asked for: tables can have moved meanwhile.
    let catalog = s.worker.catalog();
    let planned = PlannedText::new(s, &catalog, &text)?;
    let inner = Run {
        catalog: &catalog,
        ..planned.in_place_of(run)
    };
    check_alone(inner)?;
    Box::pin(statement(s, inner)).await
}

/// Refuses several statements in one text, and dynamic SQL inside of dynamic SQL.
fn check_alone(run: Run<'_>) -> Result<(), Stop> {
    let is_single = sql::split::statements(run.text, &run.lexed.tokens).len() == 1;
    let is_nested = matches!(&run.plan.plan, Plan::Local(l) if matches!(
        **l,
        Local::ExecuteImmediate(_) | Local::Prepare(_) | Local::ExecutePrepared
    ));
    match is_nested || !is_single || run.bound.is_some() {
        true => Err(PrepareError::NestedDynamic.into()),
        false => Ok(()),
    }
}

/// The values for a text, of the USING that may stand at a token.
pub(super) async fn values_given(
    s: &mut Session,
    (text, at): (&[u8], usize),
    run: Run<'_>,
) -> Result<Vec<ParameterValue>, Stop> {
    let (mode, flavor) = (s.client.settings.mode, s.worker.flavor.get());
    let is_call = Lexed::new(text, mode, flavor)
        .is_ok_and(|l| Cursor::new(text, &l.tokens, mode).is_word("CALL"));
    let cursor = Cursor::new(run.text, &run.lexed.tokens, mode).at(at);
    let given = parameters::given(cursor).ok_or(PrepareError::PreparedText)?;
    let mut values = Vec::with_capacity(given.len());
    for given in given {
        values.push(match given {
            Given::Value(value) => value,
            // A procedure may assign it.
            Given::Variable(name) if is_call => ParameterValue::Literal(name.to_vec()),
            Given::Variable(name) => value_of(s, &String::from_utf8_lossy(name), run).await?,
        });
    }
    values
        .iter()
        .try_for_each(|value| check_letters(s, value))?;
    Ok(values)
}

/// Refuses a string that would not come out of a literal as it is: a quote or backslash could be the second
/// byte of a letter, or the client's character set lack letters that the connection's has.
fn check_letters(s: &Session, value: &ParameterValue) -> Result<(), PrepareError> {
    let (ParameterValue::Text(bytes) | ParameterValue::Bytes(bytes)) = value else {
        return Ok(());
    };
    let charset = s.client.settings.all.client_charset();
    let is_text = matches!(value, ParameterValue::Text(_));
    let may_have_lost = is_text && charset != "utf8mb4" && bytes.contains(&b'?');
    match may_have_lost || !bytes.is_ascii() && !wire::charset::is_ascii_safe(charset) {
        true => Err(PrepareError::ParameterPlace {
            place: "that has letters beyond ASCII, or `?`, in this character set",
        }),
        false => Ok(()),
    }
}

/// The value of a user variable, named with its `@`.
pub(super) async fn value_of(
    s: &mut Session,
    name: &str,
    run: Run<'_>,
) -> Result<ParameterValue, Stop> {
    let shard = shard_with_variables(s, run).await?;
    let charset = s.client.settings.all.client_charset().to_string();
    let read = async |conn: &mut ServerConn| conn.parameter_in_variable(name, &charset).await;
    Ok(leased::ask_by(s, shard, read).await?)
}

/// A shard whose connection has the session's user variables.
pub(super) async fn shard_with_variables(s: &mut Session, run: Run<'_>) -> Result<ShardId, Stop> {
    let pinned = s.branches.iter().find(|b| !b.pins.is_empty());
    let shard = match pinned {
        // What was assigned inside a statement is known there alone.
        Some(branch) => branch.shard,
        None => default_shard(s, run.catalog)?,
    };
    let acquired = s.branches.acquire(&s.worker, &s.client, shard, true);
    acquired.await?;
    Ok(shard)
}
