//! Tracks whether a session still holds named locks (GET_LOCK), so that one that holds none survives a change
//! of primary. A server cannot list a connection's locks, so it is asked about each name that was used.

use crate::exec::Run;
use crate::session::branches::Branches;
use crate::worker::Worker;
use router::bind::args::ParamRef;
use sql::ident::name_of;
use sql::{Op, TokenKind};

/// Maximum number of tracked names. A session that holds more counts as a lock holder from then on.
const NAMES_MAX: usize = 64;
/// Maximum length of a lock name on MariaDB.
const NAME_BYTES_MAX: usize = 192;

/// Updates the session's pins after a statement that calls a named-lock function, whatever its result.
pub(crate) async fn update(worker: &Worker, branches: &mut Branches, run: Run<'_>) {
    let pinned = branches
        .iter_mut()
        .filter(|b| b.pins.named_locks || b.pins.released_locks);
    let Some(branch) = pinned.max_by_key(|b| b.pins.named_locks) else {
        return;
    };
    branch.pins.named_locks = true;
    let names = &mut branch.lock_names;
    for name in requested_names(run) {
        match name {
            Some(name) if names.known.contains(&name) => {}
            Some(name) if names.known.len() < NAMES_MAX => names.known.push(name),
            _ => names.is_incomplete = true,
        }
    }
    // A prepared statement or a cursor can take locks unnoticed.
    names.is_incomplete |= branch.pins.sql_prepare || branch.pins.cursor;
    if names.is_incomplete || !worker.may_fail_over() {
        return;
    }
    if !names.known.is_empty() {
        let known = names.known.clone();
        let held = async { branch.idle_conn()?.held_locks(&known).await };
        // A lost connection is handled when the statement ends.
        let Ok(held) = held.await else { return };
        branch.lock_names.known = held;
    }
    if branch.lock_names.known.is_empty() {
        branch.pins.named_locks = false;
        branch.pins.released_locks = true;
    }
}

/// Returns the name in each call of GET_LOCK, or `None` where it is not known.
fn requested_names(run: Run<'_>) -> impl Iterator<Item = Option<String>> {
    let tokens = &run.lexed.tokens;
    let is_call = move |at: &usize| {
        name_of(run.text, tokens[*at]).is_some_and(|name| name.eq_ignore_ascii_case("GET_LOCK"))
    };
    (0..tokens.len())
        .filter(is_call)
        .map(move |at| name_in_call(run, at))
}

/// Returns the first argument of the call at token `at`, if it is a string literal or a parameter that means
/// the same in every character set and `sql_mode`.
fn name_in_call(run: Run<'_>, at: usize) -> Option<String> {
    let (before, call) = run.lexed.tokens.split_at_checked(at)?;
    let [_, _, argument, comma, ..] = call else {
        return None;
    };
    let name = match argument.kind {
        _ if comma.kind != TokenKind::Op(Op::Comma) => return None,
        TokenKind::Str => {
            let literal = run.text.get(argument.range())?;
            literal.strip_prefix(b"'")?.strip_suffix(b"'")?
        }
        TokenKind::Param => {
            let number = before.iter().filter(|t| t.kind == TokenKind::Param).count();
            match run.bound?.refs.get(number)? {
                ParamRef::Bytes(bytes) | ParamRef::Binary(bytes) => *bytes,
                _ => return None,
            }
        }
        _ => return None,
    };
    let is_plain = |byte: &u8| matches!(*byte, b' '..=b'~') && !b"'\\".contains(byte);
    (name.len() <= NAME_BYTES_MAX && name.iter().all(is_plain))
        .then(|| String::from_utf8_lossy(name).into_owned())
}
