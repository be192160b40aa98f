//! Determines what a failed statement has left of the transaction on each shard.

use super::Branches;
use crate::session::branch::Branch;
use crate::session::client_state::ClientState;
use crate::session::exec_error::{ExecError, ExecResult};
use crate::session::transaction::Transaction;
use crate::worker::lock_waits;
use catalog::ShardId;
use errors::Retry::AfterCheck;
use errors::number::{ER_ERROR_DURING_COMMIT, ER_LOCK_DEADLOCK};
use errors::{SessionError, TransactionError};
use futures_util::future::join_all;

impl Branches {
    /// After an error, asks the servers whether a transaction is open. If a branch was rolled back (by a
    /// deadlock, for example), rolls back all others. Under autocommit=0 the failed statement may also have
    /// opened a transaction. Returns the first shard whose branch has ended.
    pub(crate) async fn check_each_after_error(
        &mut self,
        shards: &[ShardId],
        autocommit: bool,
    ) -> Option<ShardId> {
        let may_be_open = self
            .iter()
            .filter(|b| b.open || !autocommit)
            .map(|b| b.shard);
        let asked = Vec::from_iter(may_be_open.filter(|shard| shards.contains(shard)));
        let answers = self
            .run_on_each(&asked, async |conn| conn.is_transaction_open().await)
            .await;
        for (shard, open) in answers {
            let Some(branch) = self.get(shard) else {
                continue;
            };
            let was_open = branch.open;
            let is_lost = open.is_err();
            branch.open =
                open.unwrap_or(false) || branch.conn().is_ok_and(|c| c.begun_under_locks());
            if !branch.open && was_open {
                self.rollback_all().await;
                if is_lost {
                    // The server did not roll back, so the current error does not tell the client.
                    self.transaction = Transaction::Aborted;
                }
                return Some(shard);
            }
        }
        None
    }

    /// Checks all branches after a statement has failed with `failure`. A deadlock rolls back one shard's
    /// branch; the others are then rolled back too, and the returned error tells the client.
    pub(crate) async fn check_transaction(
        &mut self,
        client: &ClientState,
        failure: &ExecError,
    ) -> Result<(), ExecError> {
        let open: Vec<ShardId> = self.iter().filter(|b| b.open).map(|b| b.shard).collect();
        // Flush queued savepoints first, because the check would discard them. It detects lost connections.
        let mut usable = open.clone();
        usable.retain(|shard| self.get(*shard).is_some_and(|b| !b.lease.is_dirty()));
        let confirmed = self
            .run_on_each(&usable, async |conn| conn.confirm().await)
            .await;
        if let Some(error) = confirmed.into_values().find_map(Result::err) {
            return Err(self.abort(error).await);
        }
        let mut final_timeouts = open.clone();
        final_timeouts.retain(
            |shard| matches!(failure, ExecError::Server(err) if self.is_final_timeout(*shard, err)),
        );
        let autocommit = client.settings.autocommit;
        let Some(ended) = self.check_each_after_error(&open, autocommit).await else {
            return Ok(());
        };
        // The error returned below reports the rollback and its cause.
        self.rollback_all().await;
        let (code, cause) = match failure {
            ExecError::Server(err) if final_timeouts.contains(&ended) => {
                return Err(ExecError::Server(err.clone()));
            }
            ExecError::Server(err) => (err.code, err.message.clone()),
            ExecError::Error(error) => (error.code().number, error.to_string()),
            ExecError::Gone => (0, String::new()),
        };
        Err(match code {
            ER_LOCK_DEADLOCK => TransactionError::Deadlock.into(),
            _ => TransactionError::RolledBack { cause }.into(),
        })
    }

    /// Releases the metadata locks that a statement has left outside the transaction's branches, which the
    /// session's COMMIT would not reach.
    async fn release_stray_locks(&mut self) {
        let holders = self.iter_mut().filter(|b| b.may_hold_stray_locks());
        let releasing = holders.map(|branch| async move {
            if let Ok(conn) = branch.idle_conn()
                && conn.release_stray_locks().await.is_err()
            {
                branch.lease.discard();
            }
        });
        join_all(releasing).await;
    }

    /// Releases idle connections after a statement. If it failed and a branch was lost, reports the loss.
    pub(crate) async fn finish_statement(&mut self, done: ExecResult) -> ExecResult {
        let was_victim = lock_waits::was_victim(self.watch.take()).await;
        if was_victim && done.is_err() {
            self.rollback_all().await;
        }
        if self.iter().any(Branch::may_hold_stray_locks) {
            Box::pin(self.release_stray_locks()).await;
        }
        self.release_idle();
        match done {
            Ok(outcome) => Ok(outcome),
            Err(ExecError::Gone) => Err(ExecError::Gone),
            Err(failure) => {
                // A procedure may have committed before it began the transaction that is lost.
                let may_have_committed = matches!(
                    &failure,
                    ExecError::Error(error) if error.code().number == ER_ERROR_DURING_COMMIT
                );
                let lost = self
                    .check_aborted()
                    .await
                    .err()
                    .filter(|_| !may_have_committed);
                // An in-doubt outcome takes precedence: the client must learn of it first.
                let is_in_doubt =
                    matches!(&failure, ExecError::Error(e) if e.retry() == AfterCheck);
                if self.lost_locks && !is_in_doubt {
                    return Err(SessionError::SessionStateLost.into());
                }
                Err(if was_victim {
                    TransactionError::Deadlock.into()
                } else {
                    lost.unwrap_or(failure)
                })
            }
        }
    }
}
