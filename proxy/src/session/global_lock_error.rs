//! Handles a statement rejected by the global row lock check (`txn::undo`). The server rolls back only the
//! statement and keeps the row lock, which the pending undo needs, so the whole transaction must roll back.

use super::exec_error::{ExecError, err_packet, shard_error};
use super::outcome::{Conditions, Outcome};
use errors::number::ER_PARSE_ERROR;
use errors::{ClientError, TransactionError};
use txn::undo::is_killed_by_lock_check;
use wire::reply::ErrPacket;

fn is_error(err: &ErrPacket, error: TransactionError) -> bool {
    let error = ClientError::from(error);
    err.code == error.code().number && err.message == error.to_string()
}

/// Returns true for the lock check's error as a shard sends it.
fn is_lock_check_error(err: &ErrPacket) -> bool {
    is_error(err, TransactionError::RowInDoubt) || is_killed_by_lock_check(err.code, &err.message)
}

/// Replaces the lock check's error with the one for the client. Other errors are unchanged.
pub(crate) fn rewrite_error(err: &mut ErrPacket) {
    if is_lock_check_error(err) {
        *err = err_packet(&TransactionError::RolledBackForUndo.into());
    }
}

/// Returns true if the statement met a table whose trigger the server failed to parse, as happens when a
/// deadlock victim is killed at that moment.
pub(super) fn met_broken_trigger(done: &Result<Outcome, ExecError>) -> bool {
    // The trigger is unknown if parsing ended before its name.
    let prefixes = ["Trigger '", "Unknown trigger "];
    shard_error(done).is_some_and(|err| {
        err.code == ER_PARSE_ERROR && prefixes.iter().any(|p| err.message.starts_with(p))
    })
}

/// Returns true if the lock check rejected the statement. Rewrites the error unless it was relayed.
pub(super) fn was_rejected(done: &mut Result<Outcome, ExecError>) -> bool {
    match done {
        Ok(outcome) => {
            let is_rejected = outcome.error.as_deref().is_some_and(|err| {
                // A pipelined connection relays the error unchanged, and has no transaction.
                is_error(err, TransactionError::RolledBackForUndo) || is_lock_check_error(err)
            });
            if is_rejected {
                // The shard's conditions only describe the internals of the check.
                outcome.conditions = Conditions::Cleared;
            }
            is_rejected
        }
        Err(ExecError::Server(err)) => {
            rewrite_error(err);
            is_error(err, TransactionError::RolledBackForUndo)
        }
        Err(_) => false,
    }
}
