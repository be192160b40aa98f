//! Finds the threads that wait for a server's disk or for a lock.
//!
//! `information_schema.PROCESSLIST` is no use here: its temporary table needs a working disk.

use super::status::{number, text};
use super::{PROBE_TIMEOUT, ReplicationConn};
use crate::observation::{SlowCommit, StrandedCommits};
use instance::{InstanceError, NamedValues};
use shard::{GtidSet, Heartbeat};
use std::time::{Duration, Instant};
use supervisor::Backoff;

/// How often the threads of a server that commits nothing are listed.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);
/// A thread that waits for disk space checks once a second whether it was killed.
const KILL_TIMEOUT: Duration = Duration::from_secs(5);
const KILL_POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The age from which a statement is slow, in seconds.
const SLOW_S: u64 = 2;
/// The states of a thread whose disk is full, on MariaDB and on MySQL.
const WAITING_FOR_SPACE: [&str; 2] = [
    "waiting for someone to free space",
    "waiting for disk space",
];
/// The states of an applier thread that waits for an earlier one, on MariaDB and on MySQL.
const WAITING_FOR_COMMIT_ORDER: [&str; 2] = [
    "waiting for prior transaction to commit",
    "waiting for preceding transaction to commit",
];
/// The states in which a thread writes a commit.
const COMMITTING: [&str; 4] = [
    "commit",
    "waiting for handler commit",
    "writing to binlog",
    "query end",
];
/// The statements that write a commit while their state still says `starting`.
const COMMIT_STATEMENTS: [&str; 3] = ["commit", "xa prepare", "xa commit"];

/// The last look at a server's commits.
pub(super) struct CommitSample {
    at: Instant,
    executed: GtidSet,
    slow_commit: Option<SlowCommit>,
}

/// A row of the process list, in lower case.
#[derive(Clone)]
pub(super) struct Thread {
    pub id: u64,
    pub is_system: bool,
    /// Its client gets no response.
    pub is_killed: bool,
    age_s: u64,
    state: String,
    statement: String,
}

impl Thread {
    fn read(row: &NamedValues) -> Self {
        Self {
            id: number(row, "id"),
            is_system: text(row, "user") == "system user",
            is_killed: text(row, "command") == "Killed",
            age_s: number(row, "time"),
            state: text(row, "state").to_lowercase(),
            statement: text(row, "info").to_lowercase(),
        }
    }

    fn waits_for_space(&self) -> bool {
        WAITING_FOR_SPACE.contains(&self.state.as_str())
    }

    fn runs_commit_statement(&self) -> bool {
        COMMIT_STATEMENTS
            .iter()
            .any(|verb| self.statement.starts_with(verb))
    }

    /// Needs no `INNODB_TRX`, which stays outdated for as long as anyone polls it quickly.
    fn commits_dml(&self) -> bool {
        let mut verbs = ["insert", "update", "delete", "replace"].into_iter();
        self.state.ends_with("commit") && verbs.any(|verb| self.statement.starts_with(verb))
    }

    fn may_be_committing(&self) -> bool {
        self.waits_for_space()
            || COMMITTING.contains(&self.state.as_str())
            || (self.state == "starting" && self.runs_commit_statement())
    }

    fn waits_for_lock(&self) -> bool {
        self.state.starts_with("waiting for ") && self.state.ends_with(" lock")
    }

    pub(super) fn waits_for_commit_order(&self) -> bool {
        WAITING_FOR_COMMIT_ORDER.contains(&self.state.as_str())
    }

    fn writes_relay_log(&self) -> bool {
        self.is_system && (self.waits_for_space() || self.state.starts_with("queueing"))
    }
}

/// Returns the failure of a probe that still waits on the server, if there is one.
fn hanging_probe(threads: Vec<Thread>) -> Option<InstanceError> {
    let hangs = threads
        .iter()
        .any(|t| t.age_s >= PROBE_TIMEOUT.as_secs() && t.statement == "show replica status");
    hangs.then(
        || match threads.into_iter().find(Thread::writes_relay_log) {
            Some(receiver) => InstanceError::RelayLogStalled(receiver.state),
            None => InstanceError::Timeout,
        },
    )
}

impl ReplicationConn {
    pub(super) async fn threads(&mut self) -> Result<Vec<Thread>, InstanceError> {
        let is_used = |name: &[u8]| {
            matches!(
                name,
                b"Id" | b"User" | b"Command" | b"Time" | b"State" | b"Info"
            )
        };
        let rows = self.projected_rows("SHOW PROCESSLIST", is_used).await?;
        Ok(rows.iter().map(Thread::read).collect())
    }

    /// Returns the commits that wait for the disk. It costs no request while `executed` advances.
    pub(super) async fn slow_commit(
        &mut self,
        executed: &GtidSet,
    ) -> Result<Option<SlowCommit>, InstanceError> {
        let slow_commit = match self
            .commit_sample
            .as_ref()
            .filter(|s| s.executed == *executed)
        {
            None => None,
            Some(sample) if sample.at.elapsed() < SAMPLE_INTERVAL => return Ok(sample.slow_commit),
            Some(_) => self.find_slow_commit().await?,
        };
        self.commit_sample = Some(CommitSample {
            at: Instant::now(),
            executed: executed.clone(),
            slow_commit,
        });
        Ok(slow_commit)
    }

    async fn find_slow_commit(&mut self) -> Result<Option<SlowCommit>, InstanceError> {
        let mut threads = self.threads().await?;
        // On MySQL, recovery's XA COMMIT queues behind the session's, in a state that does not say so.
        let commits_branch = |thread: &Thread| thread.statement.starts_with("xa commit");
        if threads
            .iter()
            .any(|t| commits_branch(t) && t.waits_for_lock())
        {
            threads.retain(|thread| !(commits_branch(thread) && thread.state == "starting"));
        }
        threads.retain(|thread| thread.age_s >= SLOW_S && thread.may_be_committing());
        if threads.is_empty() {
            return Ok(None);
        }
        // A statement that rolls back is in `query end` too, for as long as that takes.
        let sql = "SELECT trx_mysql_thread_id AS id, trx_rows_modified AS changed \
            FROM information_schema.INNODB_TRX WHERE trx_rows_modified > 0 AND trx_state <> 'ROLLING BACK'";
        let writers = self.rows(sql).await?;
        let changed_rows = |thread: &Thread| {
            let own = writers
                .iter()
                .find(|row| number::<u64>(row, "id") == thread.id);
            own.map(|row| number::<u64>(row, "changed"))
        };
        // DDL and large sorts pass through the same states, and may take any time.
        threads.retain(|thread| {
            thread.runs_commit_statement() || thread.commits_dml() || changed_rows(thread).is_some()
        });
        Ok((!threads.is_empty()).then(|| SlowCommit {
            rows: threads.iter().filter_map(changed_rows).sum(),
            waits_for_space: threads.iter().any(Thread::waits_for_space),
        }))
    }

    /// Tells whose commits wait on a primary to which no replica is connected.
    pub(super) async fn stranded_commits(&mut self) -> Result<StrandedCommits, InstanceError> {
        let mut threads = self.threads().await?;
        threads.retain(|thread| {
            thread.state.starts_with("waiting for semi-sync") || thread.may_be_committing()
        });
        threads.retain(|thread| thread.statement != Heartbeat::COMMIT);
        let account_change_age_s = threads
            .iter()
            .filter(|thread| !self.mariadb && shard::account::changes_accounts(&thread.statement))
            .map(|thread| thread.age_s)
            .max();
        Ok(match account_change_age_s {
            Some(SLOW_S..) => StrandedCommits::BlockingLogins,
            Some(_) => StrandedCommits::OfAccounts,
            None if threads.iter().all(|thread| thread.is_killed) => StrandedCommits::None,
            None => StrandedCommits::OfClients,
        })
    }

    /// Fails if an earlier probe still waits, usually for a receiver that cannot write. Each further one
    /// would hang too, until the server has no connections left.
    pub(crate) async fn check_no_probe_hangs(&mut self) -> Result<(), InstanceError> {
        hanging_probe(self.threads().await?).map_or(Ok(()), Err)
    }

    /// Returns true if an applier waits for a table, and is at least `behind_s` seconds behind.
    pub(super) async fn is_applier_blocked(
        &mut self,
        behind_s: u64,
    ) -> Result<bool, InstanceError> {
        let threads = self.threads().await?;
        Ok(threads
            .iter()
            .any(|t| t.is_system && t.waits_for_lock() && t.age_s >= behind_s))
    }

    /// Kills a MySQL receiver that waits for disk space, which STOP REPLICA would wait for. Returns true if
    /// there was one.
    pub(super) async fn kill_receiver_without_space(&mut self) -> Result<bool, InstanceError> {
        if self.mariadb {
            return Ok(false);
        }
        let mut threads = self.threads().await?;
        threads.retain(|thread| thread.is_system && thread.waits_for_space());
        for thread in &threads {
            self.kill(thread.id).await?;
        }
        Ok(!threads.is_empty())
    }

    /// Also waits until that receiver has noticed the kill, because STOP REPLICA would cancel it.
    pub(super) async fn end_receiver_without_space(&mut self) -> Result<(), InstanceError> {
        let mut retries = Backoff::fixed(KILL_POLL_INTERVAL).within(KILL_TIMEOUT);
        while self.kill_receiver_without_space().await? {
            if !retries.wait().await {
                return Err(InstanceError::Timeout);
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::observation::ProbeFailure;

    fn failure(probe_age_s: u64, receiver_state: &str) -> Option<ProbeFailure> {
        let receiver = Thread {
            id: 1,
            is_system: true,
            is_killed: false,
            age_s: 60,
            state: receiver_state.to_string(),
            statement: String::new(),
        };
        let probe = Thread {
            id: 2,
            is_system: false,
            is_killed: false,
            age_s: probe_age_s,
            state: "starting".to_string(),
            statement: "show replica status".to_string(),
        };
        hanging_probe(vec![receiver, probe]).map(|error| ProbeFailure::from(&error))
    }

    #[test]
    fn no_probe_follows_one_that_has_just_timed_out() {
        let full = "waiting for someone to free space";
        assert_eq!(failure(0, full), None);
        assert_eq!(failure(1, full), Some(ProbeFailure::DiskStalled));
        assert_eq!(failure(1, ""), Some(ProbeFailure::Silent));
    }
}
