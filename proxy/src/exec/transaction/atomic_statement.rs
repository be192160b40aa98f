//! Statement atomicity for a client statement that consists of several writes.

use super::{control, cross_shard_write};
use crate::session::settings::UserVariables;
use crate::session::{ExecError, Session};

/// Runs the writes atomically: in an implicit transaction, or after a savepoint if the client has a
/// transaction open.
pub(crate) async fn run_atomically<T>(
    session: &mut Session,
    savepoint: &str,
    writes: impl AsyncFnOnce(&mut Session) -> Result<T, ExecError>,
) -> Result<T, ExecError> {
    session.branches.check_aborted().await?;
    let implicit = session.autocommits();
    if implicit {
        session.branches.transaction.open_explicitly()
    } else {
        control::savepoint(&session.client, &mut session.branches, savepoint).await?
    }
    let done = async {
        if let Some(shard) = session.client.statement.temporary_shard {
            // The first shard needs no XA branch, in which MySQL forbids temporary tables.
            let acquiring = session.acquire_to_read(shard, UserVariables::Unused);
            acquiring.await?;
        }
        writes(session).await
    };
    let done = done.await;
    match (implicit, done) {
        (_, Err(ExecError::Gone)) => Err(ExecError::Gone),
        (true, Ok(done)) => control::commit_all(session).await.map(|()| done),
        (true, Err(stop)) => {
            cross_shard_write::rollback_implicit(&mut session.branches, &stop).await;
            Err(stop)
        }
        (false, Ok(done)) => {
            control::forget_savepoint(&mut session.branches, savepoint).await?;
            Ok(done)
        }
        // The whole transaction has ended, and the savepoint with it.
        (false, Err(stop)) if !session.branches.in_transaction() => Err(stop),
        (false, Err(stop)) => {
            session
                .branches
                .check_transaction(&session.client, &stop)
                .await?;
            control::rollback_to_savepoint(&mut session.branches, savepoint).await?;
            Err(stop)
        }
    }
}
