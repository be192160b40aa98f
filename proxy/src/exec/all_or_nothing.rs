//! Several writes that are one statement to the client: all of them stay, or none.

use super::{transaction, write};
use crate::session::{Session, Stop};

/// Runs the writes in a transaction of their own, or, where the client has one open, behind a savepoint.
pub(crate) async fn all_or_nothing<T>(
    s: &mut Session,
    savepoint: &str,
    writes: impl AsyncFnOnce(&mut Session) -> Result<T, Stop>,
) -> Result<T, Stop> {
    s.branches.check_aborted().await?;
    let own = !s.branches.in_transaction() && s.client.settings.autocommit;
    match own {
        true => s.branches.transaction.open_explicitly(),
        false => transaction::savepoint(s, savepoint).await?,
    }
    let done = writes(s).await;
    match (own, done) {
        (_, Err(Stop::Gone)) => Err(Stop::Gone),
        (true, Ok(done)) => transaction::commit_all(s).await.map(|()| done),
        (true, Err(stop)) => {
            write::undo_own(s, &stop).await;
            Err(stop)
        }
        (false, Ok(done)) => {
            transaction::forget_savepoint(s, savepoint).await?;
            Ok(done)
        }
        // The whole transaction is over, and the savepoint with it.
        (false, Err(stop)) if !s.branches.in_transaction() => Err(stop),
        (false, Err(stop)) => {
            s.branches.check_transaction(&s.client, &stop).await?;
            transaction::back_to_savepoint(s, savepoint).await?;
            Err(stop)
        }
    }
}
