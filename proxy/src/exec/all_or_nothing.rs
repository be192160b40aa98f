//! Several writes that are one statement to the client: all of them stay, or none.

use super::{transaction, write};
use crate::session::{Session, Stop};
use catalog::ShardId;
use errors::TransactionError;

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
            check_transaction(s, stop_of(&stop)).await?;
            transaction::back_to_savepoint(s, savepoint).await?;
            Err(stop)
        }
    }
}

/// What a server said, and whether it was a deadlock.
fn stop_of(stop: &Stop) -> (u16, String) {
    match stop {
        Stop::Server(err) => (err.code, err.message.clone()),
        Stop::Error(error) => (error.code().number, error.to_string()),
        Stop::Gone => (0, String::new()),
    }
}

/// A deadlock ends the transaction on its shard; then it ends on all of them, which the client must not miss.
async fn check_transaction(s: &mut Session, (code, cause): (u16, String)) -> Result<(), Stop> {
    let open = |s: &Session| -> Vec<ShardId> {
        let open = s.branches.iter().filter(|b| b.open);
        open.map(|b| b.shard).collect()
    };
    for shard in open(s) {
        // The savepoint may still wait to be sent, and is forgotten by the question that follows.
        let confirmed = match s.branches.held(shard)?.clean() {
            Ok(conn) => conn.confirm().await,
            // The question finds that out too.
            Err(_) => Ok(()),
        };
        if let Err(e) = confirmed {
            return Err(s.branches.abort(e).await);
        }
        let autocommit = s.client.settings.autocommit;
        s.branches.check_after_error(shard, autocommit).await;
        if s.branches.get(shard).is_none_or(|b| !b.open) {
            // This error says so, with the cause.
            s.branches.rollback_all().await;
            return Err(match code {
                1213 => TransactionError::Deadlock.into(),
                _ => TransactionError::RolledBack { cause }.into(),
            });
        }
    }
    Ok(())
}
