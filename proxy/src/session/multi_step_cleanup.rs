//! Cleans up a session's branches after a multi-step operation has failed or was interrupted.

use super::branches::Branches;
use super::client_state::ClientState;
use super::exec_error::ExecError;
use catalog::ShardId;
use errors::number::ER_LOCK_WAIT_TIMEOUT;
use wire::reply::ErrPacket;

impl Branches {
    /// Returns true for a lock wait timeout on a shard that is configured to roll back the whole transaction
    /// on timeout, as its clients then expect.
    pub(crate) fn is_final_timeout(&self, shard: ShardId, err: &ErrPacket) -> bool {
        let branch = self.iter().find(|b| b.shard == shard);
        let known = || branch?.lease.pool().health.known();
        err.code == ER_LOCK_WAIT_TIMEOUT
            && known().is_some_and(|d| d.defaults.rolls_back_on_timeout())
    }

    /// Must follow `Steps::wait`. Ensures that no KILL remains pending for a later statement, and that a
    /// transaction that ended on one shard is rolled back on all.
    pub(crate) async fn after_steps<T>(
        &mut self,
        client: &ClientState,
        done: Result<T, ExecError>,
    ) -> Result<T, ExecError> {
        match done {
            Ok(done) => Ok(done),
            Err(error) => Err(Box::pin(self.after_failed_steps(client, error)).await),
        }
    }

    async fn after_failed_steps(&mut self, client: &ClientState, error: ExecError) -> ExecError {
        let steps = &client.statement.steps;
        let is_gone = matches!(error, ExecError::Gone);
        // Keep the list until the end, so that a timeout cannot cut this cleanup short.
        let killed = steps.killed.borrow().clone();
        for branch in self.iter_mut() {
            let Ok(conn) = branch.idle_conn() else {
                continue;
            };
            let mut killed = killed.iter();
            let is_usable = match killed.find(|(t, _)| t.is(&conn.shard, conn.thread_id)) {
                None => true,
                Some((_, is_acknowledged)) => {
                    *is_acknowledged && !is_gone && conn.absorb_late_kill().await.is_ok()
                }
            };
            if !is_usable {
                branch.lease.discard();
            }
        }
        let is_lost = self.iter().any(|b| b.lease.is_dirty());
        let checked = if is_gone || is_lost {
            // The end of the statement rolls back the remaining branches and reports it.
            Ok(())
        } else {
            self.check_transaction(client, &error).await
        };
        steps.killed.borrow_mut().clear();
        checked.err().unwrap_or(error)
    }
}
