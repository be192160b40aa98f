//! Texts of PREPARE that no single connection can keep: those for several shards, for the proxy itself, and
//! those with values of the session. The session keeps them, and EXECUTE runs one as if it had been sent.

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
    let values = values_given(s, BEHIND_NAME, run).await?;
    reading::as_prepared(s, (text, &known.settings), async |s| {
        let current = std::mem::replace(&mut s.client.database, known.database.clone());
        let mut uses = false;
        let noting = async |s: &mut Session, run: Run<'_>| {
            uses = matches!(&run.plan.plan, Plan::Local(l) if matches!(**l, Local::Use(_)));
            statement(s, run).await
        };
        let done = run_with(s, (text, &values), run, noting).await;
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

/// The values of the USING that may stand at a token.
pub(super) async fn values_given(
    s: &mut Session,
    at: usize,
    run: Run<'_>,
) -> Result<Vec<ParameterValue>, Stop> {
    let cursor = Cursor::new(run.text, &run.lexed.tokens, s.client.settings.mode).at(at);
    let given = parameters::given(cursor).ok_or(PrepareError::PreparedText)?;
    let mut values = Vec::with_capacity(given.len());
    for given in given {
        values.push(match given {
            Given::Literal(written) => ParameterValue::Literal(written.to_vec()),
            Given::Variable(name) => value_of(s, &String::from_utf8_lossy(name), run).await?,
        });
    }
    Ok(values)
}

async fn value_of(s: &mut Session, name: &str, run: Run<'_>) -> Result<ParameterValue, Stop> {
    let shard = shard_with_variables(s, run).await?;
    let charset = s.client.settings.all.client_charset().to_string();
    let read = async |conn: &mut ServerConn| conn.parameter_in_variable(name, &charset).await;
    match leased::ask_by(s, shard, read).await? {
        // A quote or backslash could be the second byte of a letter.
        ParameterValue::Text(bytes) | ParameterValue::Bytes(bytes)
            if !bytes.is_ascii() && !wire::charset::is_ascii_safe(&charset) =>
        {
            let place = "beyond ASCII in this character set";
            Err(PrepareError::ParameterPlace { place }.into())
        }
        value => Ok(value),
    }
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
