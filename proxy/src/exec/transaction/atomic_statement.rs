//! Statement atomicity for a client statement that consists of several writes.

use super::{control, cross_shard_write};
use crate::session::{ExecError, Session};

/// Runs the writes atomically: in an implicit transaction, or after a savepoint if the client has a
/// transaction open.
pub(crate) async fn run_atomically<T>(
    s: &mut Session,
    savepoint: &str,
    writes: impl AsyncFnOnce(&mut Session) -> Result<T, ExecError>,
) -> Result<T, ExecError> {
    s.branches.check_aborted().await?;
    let implicit = !s.branches.in_transaction() && s.client.settings.autocommit;
    if implicit {
        s.branches.transaction.open_explicitly()
    } else {
        control::savepoint(s, savepoint).await?
    }
    let done = async {
        if let Some(shard) = s.client.statement.temporary_shard {
            // The first shard needs no XA branch, in which MySQL forbids temporary tables.
            let acquiring = s
                .branches
                .acquire_to_read(&s.worker, &s.client, shard, false);
            acquiring.await?;
        }
        writes(s).await
    };
    let done = done.await;
    match (implicit, done) {
        (_, Err(ExecError::Gone)) => Err(ExecError::Gone),
        (true, Ok(done)) => control::commit_all(s).await.map(|()| done),
        (true, Err(stop)) => {
            cross_shard_write::rollback_implicit(s, &stop).await;
            Err(stop)
        }
        (false, Ok(done)) => {
            control::forget_savepoint(s, savepoint).await?;
            Ok(done)
        }
        // The whole transaction has ended, and the savepoint with it.
        (false, Err(stop)) if !s.branches.in_transaction() => Err(stop),
        (false, Err(stop)) => {
            s.branches.check_transaction(&s.client, &stop).await?;
            control::rollback_to_savepoint(s, savepoint).await?;
            Err(stop)
        }
    }
}
