//! The branches after work in many steps has failed, or was ended.

use super::branches::Branches;
use super::client_state::ClientState;
use super::stop::Stop;
use catalog::ShardId;
use wire::reply::ErrPacket;

/// ER_LOCK_WAIT_TIMEOUT.
const LOCK_WAIT_TIMEOUT: u16 = 1205;

impl Branches {
    /// True for a lock wait timeout, if that ends transactions on a shard, as its clients expect then.
    pub(crate) fn is_final_timeout(&self, shard: ShardId, err: &ErrPacket) -> bool {
        let branch = self.iter().find(|b| b.shard == shard);
        let known = || branch?.lease.pool().health.known();
        err.code == LOCK_WAIT_TIMEOUT && known().is_some_and(|d| d.defaults.rolls_back_on_timeout())
    }

    /// After `Steps::wait`: no KILL is left for a later statement, and a transaction that has ended on one
    /// shard has on all.
    pub(crate) async fn after_steps<T>(
        &mut self,
        client: &ClientState,
        done: Result<T, Stop>,
    ) -> Result<T, Stop> {
        match done {
            Ok(done) => Ok(done),
            Err(stop) => Err(Box::pin(self.after_failed_steps(client, stop)).await),
        }
    }

    async fn after_failed_steps(&mut self, client: &ClientState, stop: Stop) -> Stop {
        let (steps, is_gone) = (self.steps.clone(), matches!(stop, Stop::Gone));
        // They stay noted until the end: a limit of time must not cut this short.
        let killed = steps.killed.borrow().clone();
        for branch in self.iter_mut() {
            let Ok(conn) = branch.clean() else { continue };
            let mut killed = killed.iter();
            let is_usable = match killed.find(|(t, _)| t.is(&conn.shard, conn.thread_id)) {
                None => true,
                Some((_, is_sure)) => *is_sure && !is_gone && conn.take_late_kill().await.is_ok(),
            };
            if !is_usable {
                branch.lease.discard();
            }
        }
        let is_lost = self.iter().any(|b| b.lease.is_dirty());
        let checked = match is_gone || is_lost {
            // The end of the statement rolls back what is left, and says so.
            true => Ok(()),
            false => self.check_transaction(client, &stop).await,
        };
        steps.killed.borrow_mut().clear();
        checked.err().unwrap_or(stop)
    }
}
