//! MySQL's SET_VAR hints. One shard gets them as they are. For several, the session has the variables while
//! the statement runs without these hints, so that every step of the proxy's own follows them.

use super::statement_variables::{remember, while_set};
use super::{Run, any_shard};
use crate::session::waiting::unless_ended;
use crate::session::{Done, Session, Stop};
use crate::worker::texts::Assigned;
use errors::PrepareError;
use router::{Operator, Plan};
use shard::verbs::read_back::hinted_variables;
use sql::hint::{SetVar, blank_out, is_followed, set_vars};
use sql::{Token, TokenKind};

/// Ids are the proxy's to give, and few warnings would hide those about the hint.
const REFUSED: [&str; 2] = ["insert_id", "max_error_count"];
/// Modes by which a statement is read: a server has done so before it follows a hint.
const READING_MODES: [&str; 6] = [
    "ANSI_QUOTES",
    "HIGH_NOT_PRECEDENCE",
    "IGNORE_SPACE",
    "NO_BACKSLASH_ESCAPES",
    "PIPES_AS_CONCAT",
    "REAL_AS_FLOAT",
];

fn refused(only: &'static str) -> Stop {
    PrepareError::SetVarHint { only }.into()
}

/// False if a statement with such hints runs as any other does.
pub(super) fn needs_session(s: &Session, run: Run<'_>) -> bool {
    match &run.plan.plan {
        _ if s.worker.flavor.get().mariadb => false,
        Plan::Refuse(_) => false,
        // No variable has a say in which shard that is.
        Plan::Forward(f) => !matches!(
            f.route(&run.route_context(s)),
            Ok(Operator::One(_) | Operator::Any)
        ),
        _ => true,
    }
}

/// Has the text without these hints run `instead`.
pub(super) async fn run(
    s: &mut Session,
    run: Run<'_>,
    instead: impl AsyncFnOnce(&mut Session, &[u8], Run<'_>) -> Done,
) -> Done {
    let tokens = run.lexed.tokens.iter().enumerate();
    let comments = tokens.filter(|(_, t)| t.kind == TokenKind::Hint);
    let mut comments = comments
        .map(|(at, t)| (at, t.range(), set_vars(&run.text[t.range()])))
        .filter(|(.., hints)| !hints.is_empty());
    let (Some((at, place, hints)), None) = (comments.next(), comments.next()) else {
        return Err(refused("hints that stand in one comment"));
    };
    // Passed on, it could come to stand where a shard follows it.
    if !is_followed(run.text, &run.lexed.tokens, at) {
        return Err(refused(
            "hints right behind the first word of a query or a change",
        ));
    }
    let comment = &run.text[place.clone()];
    let known = s.worker.statement_variables.borrow().get(comment).cloned();
    let assigned = match known {
        Some(assigned) => assigned,
        None => ask(s, comment, &hints, run).await?,
    };
    check_reading(s, &assigned, run)?;
    let mut text = run.text.to_vec();
    blank_out(&mut text[place], &hints);
    while_set(s, &assigned, async |s| instead(s, &text, run).await).await
}

/// Lets a server say what the values are, on a connection beside those of the session.
async fn ask(
    s: &mut Session,
    comment: &[u8],
    hints: &[SetVar],
    run: Run<'_>,
) -> Result<Assigned, Stop> {
    let names = Vec::from_iter(hints.iter().map(|h| h.variable.clone()));
    if names.iter().any(|n| REFUSED.contains(&n.as_str())) {
        return Err(refused(
            "other variables than insert_id and max_error_count",
        ));
    }
    s.branches.release_idle();
    let shard = any_shard(s, run.catalog);
    let (pool, fresh) = (s.worker.pool(shard)?, &s.worker.fresh);
    let asking = async {
        let mut lease = pool.lease(s.client.class, fresh, None).await?;
        let conn = lease.conn()?;
        conn.plan_session(fresh, None);
        hinted_variables(conn, &String::from_utf8_lossy(comment), &names).await
    };
    let assigned: Assigned = match unless_ended(&s.worker, &s.io, &s.client.info, asking).await?? {
        Some(values) => values.into(),
        None => return Err(refused("hints that a server takes without a warning")),
    };
    // A timestamp of 0 is the time of asking.
    if !names.iter().any(|n| n == "timestamp") {
        remember(s, comment, &assigned);
    }
    Ok(assigned)
}

/// Refuses variables under which the text would be read otherwise than under the session's.
fn check_reading(s: &Session, assigned: &Assigned, run: Run<'_>) -> Result<(), Stop> {
    let value = |name: &str| assigned.iter().find(|(n, _)| n == name).map(|(_, v)| v);
    if let Some(hinted) = value("sql_mode") {
        let default = s.worker.shared.defaults().sql_mode().to_string();
        let own = s.client.settings.all.get("sql_mode").unwrap_or(&default);
        let differs = |mode: &&str| own.contains(mode) != hinted.contains(mode);
        if READING_MODES.iter().any(differs) {
            return Err(refused("a sql_mode that reads text as the session's does"));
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
    match value("time_zone").is_some() && run.lexed.tokens.windows(2).any(has_offset) {
        true => Err(refused(
            "time_zone without TIMESTAMP literals that have an offset",
        )),
        false => Ok(()),
    }
}
