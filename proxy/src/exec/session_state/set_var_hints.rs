//! MySQL's `SET_VAR` hints. A single-shard statement passes them through. For a cross-shard statement, the
//! hints are removed and the variables are set on the session while it runs, so that every internal step
//! honours them.

use super::statement_variables::{cache_values, run_with_variables};
use crate::exec::backend::side_connections::run_on_shard;
use crate::exec::{Run, any_shard};
use crate::session::client_state::ClientState;
use crate::session::{ExecError, ExecResult, Session};
use crate::worker::Worker;
use crate::worker::text_caches::Assigned;
use errors::PrepareError;
use router::{Operator, Plan};
use shard::commands::variable_literals::hinted_variables;
use sql::hint::{SetVar, blank_out, is_honored, set_vars};
use sql::{Token, TokenKind};

/// Variables that cannot be hinted: the proxy generates ids itself, and a low warning limit would hide
/// warnings about the hint.
const UNSUPPORTED: [&str; 2] = ["insert_id", "max_error_count"];
/// SQL modes that affect parsing, which a server finishes before it applies a hint.
const PARSER_MODES: [&str; 6] = [
    "ANSI_QUOTES",
    "HIGH_NOT_PRECEDENCE",
    "IGNORE_SPACE",
    "NO_BACKSLASH_ESCAPES",
    "PIPES_AS_CONCAT",
    "REAL_AS_FLOAT",
];

fn unsupported(only: &'static str) -> ExecError {
    PrepareError::SetVarHint { only }.into()
}

/// Returns true if the statement's hints must be applied to the session instead of passed through.
pub(crate) fn needs_session(session: &Session, run: Run<'_>) -> bool {
    match &run.plan.plan {
        _ if session.worker.flavor.get().mariadb => false,
        Plan::Refuse(_) => false,
        // No variable affects the choice of shard.
        Plan::Query(f) => !matches!(
            f.route(&run.route_context(session)),
            Ok(Operator::One(_) | Operator::Any)
        ),
        _ => true,
    }
}

/// Sets the hinted variables on the session and passes the text without the hints to `execute`.
pub(crate) async fn run(
    session: &mut Session,
    run: Run<'_>,
    execute: impl AsyncFnOnce(&mut Session, &[u8], Run<'_>) -> ExecResult,
) -> ExecResult {
    let tokens = run.lexed.tokens.iter().enumerate();
    let comments = tokens.filter(|(_, t)| t.kind == TokenKind::Hint);
    let mut comments = comments
        .map(|(at, t)| (at, t.range(), set_vars(&run.text[t.range()])))
        .filter(|(.., hints)| !hints.is_empty());
    let (Some((at, range, hints)), None) = (comments.next(), comments.next()) else {
        return Err(unsupported("hints within a single comment"));
    };
    // If passed on, an ignored hint could end up in a position where a shard applies it.
    if !is_honored(run.text, &run.lexed.tokens, at) {
        return Err(unsupported(
            "hints directly after the first keyword of a query or DML statement",
        ));
    }
    let comment = &run.text[range.clone()];
    let cached = session
        .worker
        .statement_variables
        .borrow()
        .get(comment)
        .cloned();
    let assigned = match cached {
        Some(assigned) => assigned,
        None => evaluate_hints(session, comment, &hints, run).await?,
    };
    check_parsing(&session.worker, &session.client, &assigned, run)?;
    let mut text = run.text.to_vec();
    blank_out(&mut text[range], &hints);
    run_with_variables(session, &assigned, async |session| {
        execute(session, &text, run).await
    })
    .await
}

/// Has a server evaluate the hinted values, on a connection separate from the session's.
async fn evaluate_hints(
    session: &mut Session,
    comment: &[u8],
    hints: &[SetVar],
    run: Run<'_>,
) -> Result<Assigned, ExecError> {
    let names = Vec::from_iter(hints.iter().map(|h| h.variable.clone()));
    if names.iter().any(|n| UNSUPPORTED.contains(&n.as_str())) {
        return Err(unsupported(
            "variables other than insert_id and max_error_count",
        ));
    }
    session.branches.release_idle();
    let shard = any_shard(session, run.catalog);
    let evaluating = run_on_shard(session, shard, async |conn| {
        hinted_variables(conn, &String::from_utf8_lossy(comment), &names).await
    });
    let refusal = || unsupported("hints that the server accepts without a warning");
    let assigned: Assigned = evaluating.await?.ok_or_else(refusal)?.into();
    // Not cacheable: a timestamp of 0 evaluates to the current time.
    if !names.iter().any(|n| n == "timestamp") {
        cache_values(&session.worker, comment, &assigned);
    }
    Ok(assigned)
}

/// Refuses variables under which the text would parse differently than under the session's settings.
fn check_parsing(
    worker: &Worker,
    client: &ClientState,
    assigned: &Assigned,
    run: Run<'_>,
) -> Result<(), ExecError> {
    let value = |name: &str| assigned.iter().find(|(n, _)| n == name).map(|(_, v)| v);
    if let Some(hinted) = value("sql_mode") {
        let default = worker.shared.defaults().sql_mode().to_string();
        let current = client.settings.all.get("sql_mode").unwrap_or(&default);
        let differs = |mode: &&str| current.contains(mode) != hinted.contains(mode);
        if PARSER_MODES.iter().any(differs) {
            return Err(unsupported(
                "a sql_mode that parses statements the same way as the session's",
            ));
        }
    }
    let text = |t: &Token| &run.text[t.range()];
    let has_offset = |pair: &[Token]| {
        let words: [&[u8]; 2] = [b"TIMESTAMP", b"ts"];
        let literal = text(&pair[1]);
        let mut time = literal.iter().skip_while(|b| **b != b':');
        pair[1].kind == TokenKind::Str
            && words.iter().any(|w| text(&pair[0]).eq_ignore_ascii_case(w))
            && time.any(|b| matches!(b, b'+' | b'-'))
    };
    if value("time_zone").is_some() && run.lexed.tokens.windows(2).any(has_offset) {
        Err(unsupported(
            "time_zone only if no TIMESTAMP literal has an offset",
        ))
    } else {
        Ok(())
    }
}
