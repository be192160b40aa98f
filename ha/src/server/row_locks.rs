//! Finds what keeps a replica's applier waiting for a row lock.

use super::ReplicationConn;
use super::process_list::Thread;
use super::status::{number, text};
use instance::InstanceError;
use shard::GtidSet;
use std::time::{Duration, Instant};

/// `INNODB_TRX` is refreshed only after nobody has read it for 100 ms.
const LISTING_INTERVAL: Duration = Duration::from_millis(500);

/// A transaction that holds row locks, or waits for one.
struct Locker {
    /// `None` for a prepared XA branch.
    thread: Option<Thread>,
    is_waiting: bool,
}

impl Locker {
    fn may_release_locks(&self) -> bool {
        let runs = |thread: &Thread| !thread.is_system || !thread.waits_for_commit_order();
        !self.is_waiting && self.thread.as_ref().is_some_and(runs)
    }
}

/// Returns true if an applier thread waits, and only the end of a prepared branch would release a lock.
fn waits_for_prepared_branch(lockers: &[Locker]) -> bool {
    let is_applier = |locker: &Locker| locker.thread.as_ref().is_some_and(|t| t.is_system);
    lockers
        .iter()
        .any(|locker| locker.is_waiting && is_applier(locker))
        && lockers.iter().any(|locker| locker.thread.is_none())
        && !lockers.iter().any(Locker::may_release_locks)
}

/// The last look at an applier that has work.
pub(super) struct ApplierSample {
    at: Instant,
    executed: GtidSet,
    is_deadlocked: bool,
}

impl ReplicationConn {
    /// Returns nothing unless a transaction waits for a row lock.
    async fn contending_lockers(&mut self) -> Result<Vec<Locker>, InstanceError> {
        let sql = "SELECT trx_mysql_thread_id AS id, trx_state AS state \
            FROM information_schema.INNODB_TRX WHERE trx_rows_locked > 0 OR trx_rows_modified > 0 \
            OR trx_state = 'LOCK WAIT'";
        let rows = self.rows(sql).await?;
        let is_waiting = |row| text(row, "state") == "LOCK WAIT";
        if !rows.iter().any(is_waiting) {
            return Ok(Vec::new());
        }
        let threads = self.threads().await?;
        let locker = |row| Locker {
            thread: threads
                .iter()
                .find(|thread| thread.id == number::<u64>(row, "id"))
                .cloned(),
            is_waiting: is_waiting(row),
        };
        Ok(rows.iter().map(locker).collect())
    }

    /// If a transaction waits for a row lock, kills the clients that hold one. Returns true if any did.
    pub(super) async fn kill_row_lock_holders(&mut self) -> Result<bool, InstanceError> {
        let last = self.row_locks_listed_at;
        if last.is_some_and(|at| at.elapsed() < LISTING_INTERVAL) {
            return Ok(false);
        }
        self.row_locks_listed_at = Some(Instant::now());
        let lockers = self.contending_lockers().await?;
        let mut threads = Vec::from_iter(lockers.into_iter().filter_map(|locker| locker.thread));
        threads.retain(|thread| !thread.is_system && !thread.is_killed);
        for thread in &threads {
            self.kill(thread.id).await?;
        }
        Ok(!threads.is_empty())
    }

    /// On a server that is to be overwritten: frees an applier that STOP REPLICA would wait for.
    pub(super) async fn end_applier_deadlock(&mut self) -> Result<(), InstanceError> {
        let mut lockers = self.contending_lockers().await?;
        // MariaDB retries the transaction of a killed applier thread.
        if self.mariadb && !lockers.is_empty() {
            return self.roll_back_prepared().await;
        }
        lockers.retain(|locker| locker.is_waiting);
        for thread in lockers.into_iter().filter_map(|locker| locker.thread) {
            self.kill(thread.id).await?;
        }
        Ok(())
    }

    /// Returns true if the applier waits for a prepared XA branch, which only it could end. It costs no
    /// request while `executed` advances.
    pub(super) async fn is_applier_deadlocked(
        &mut self,
        executed: &GtidSet,
    ) -> Result<bool, InstanceError> {
        let last = self.applier_sample.as_ref();
        let is_deadlocked = match last.filter(|last| last.executed == *executed) {
            None => false,
            Some(last) if last.at.elapsed() < LISTING_INTERVAL => return Ok(last.is_deadlocked),
            // A table lock may hold up the thread that ends the branch.
            Some(_) => {
                waits_for_prepared_branch(&self.contending_lockers().await?)
                    && !self.is_applier_blocked(0).await?
            }
        };
        self.applier_sample = Some(ApplierSample {
            at: Instant::now(),
            executed: executed.clone(),
            is_deadlocked,
        });
        Ok(is_deadlocked)
    }
}
