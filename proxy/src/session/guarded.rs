//! A statement that the write guard has stopped (`txn::undo`). Its server has taken back the statement alone,
//! and keeps the lock of the row, which the undo needs: so the whole transaction gives way.

use super::outcome::{Conditions, Outcome};
use super::stop::{Stop, err_packet};
use errors::{ClientError, TransactionError};
use txn::undo::is_killed_by_guard;
use wire::reply::ErrPacket;

fn is(err: &ErrPacket, error: TransactionError) -> bool {
    let error = ClientError::from(error);
    err.code == error.code().number && err.message == error.to_string()
}

/// The guard's error as a shard sends it.
fn is_of_guard(err: &ErrPacket) -> bool {
    is(err, TransactionError::RowInDoubt) || is_killed_by_guard(err.code, &err.message)
}

/// Turns the guard's error into the one that the client gets; other errors stay as they are.
pub(crate) fn reword(err: &mut ErrPacket) {
    if is_of_guard(err) {
        *err = err_packet(&TransactionError::GaveWayToUndo.into());
    }
}

/// True if the guard has ended the statement. An error that the client has not got yet is reworded.
pub(super) fn has_stopped(done: &mut Result<Outcome, Stop>) -> bool {
    match done {
        Ok(outcome) => {
            let has_stopped = outcome.error.as_deref().is_some_and(|err| {
                // A shared connection passes it as it is, and has no transaction.
                is(err, TransactionError::GaveWayToUndo) || is_of_guard(err)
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
