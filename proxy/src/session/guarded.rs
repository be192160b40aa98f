//! A statement that the write guard has stopped (`txn::undo`). Its server has taken back the statement alone,
//! and keeps the lock of the row, which the undo needs: so the whole transaction gives way.

use super::outcome::{Conditions, Outcome};
use super::stop::{Stop, err_packet};
use errors::{ClientError, TransactionError};
use wire::reply::ErrPacket;

/// ER_TOO_LONG_IDENT.
const NAME_TOO_LONG: u16 = 1059;

fn is(err: &ErrPacket, error: TransactionError) -> bool {
    let error = ClientError::from(error);
    err.code == error.code().number && err.message == error.to_string()
}

/// The guard stops a statement by a KILL of its own, which no handler inside can catch. Its words come in the
/// refusal of a name then, cut short (decision 41).
fn is_killed_by_guard(err: &ErrPacket) -> bool {
    err.code == NAME_TOO_LONG && {
        let words = ClientError::from(TransactionError::RowInDoubt).to_string();
        let start = words.split(';').next();
        start.is_some_and(|start| err.message.contains(start))
    }
}

/// Turns the guard's error into the one that the client gets; other errors stay as they are.
pub(crate) fn reword(err: &mut ErrPacket) {
    if is(err, TransactionError::RowInDoubt) || is_killed_by_guard(err) {
        *err = err_packet(&TransactionError::GaveWayToUndo.into());
    }
}

/// True if the guard has ended the statement. An error that the client has not got yet is reworded.
pub(super) fn has_stopped(done: &mut Result<Outcome, Stop>) -> bool {
    match done {
        Ok(outcome) => {
            let has_stopped = outcome.error.as_deref().is_some_and(|err| {
                // A shared connection passes it as it is, and has no transaction.
                is(err, TransactionError::GaveWayToUndo) || is(err, TransactionError::RowInDoubt)
            });
            if has_stopped {
                // The shard's own are about how the guard did it.
                outcome.conditions = Conditions::Cleared;
            }
            has_stopped
        }
        Err(Stop::Server(err)) => {
            reword(err);
            is(err, TransactionError::GaveWayToUndo)
        }
        Err(_) => false,
    }
}
