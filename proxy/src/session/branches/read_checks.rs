//! Runs a session's checks of [`txn::read_validation`], and turns their failures into errors.

use super::Branches;
use crate::session::client_state::ClientState;
use crate::session::exec_error::ExecError;
use crate::worker::Worker;
use crate::worker::failover_buffer::Progress;
use catalog::ShardId;
use errors::{AvailabilityError, TransactionError};
use shard::ShardError;
use std::time::{Duration, Instant};
use tokio::task::{JoinError, JoinSet};
use txn::read_validation::{ReadCheck, ReadCheckError, StatementReads};

/// A long transaction validates its reads this often, so that it neither keeps an undo waiting for its locks
/// nor fails for every undo during its life.
const VALIDATION_INTERVAL: Duration = Duration::from_secs(1);

impl Branches {
    /// Waits until the commits that a statement must see are visible on `shards`.
    pub(crate) async fn await_commits(
        &mut self,
        worker: &Worker,
        client: &ClientState,
        shards: &[ShardId],
        reads: StatementReads,
    ) -> Result<(), ExecError> {
        if let Some(usage) = reads.snapshot
            && let Err(shard) = self.reads.early_snapshots.admit(shards, usage)
        {
            let shard = worker.catalog().shard_name(shard).to_string();
            return Err(TransactionError::EarlySnapshot { shard }.into());
        }
        let check = self.reads.check_before(shards, reads);
        if check.is_empty() {
            return Ok(());
        }
        Box::pin(self.pass_check(worker, client, check)).await
    }

    async fn pass_check(
        &mut self,
        worker: &Worker,
        client: &ClientState,
        check: ReadCheck,
    ) -> Result<(), ExecError> {
        self.check_aborted().await?;
        let _shown = client.info.show_wait("commit of another transaction", None);
        let timeout = worker.shared.transactions.snapshot_wait();
        loop {
            for &shard in &check.prepared {
                // A former primary lists other branches than the one that the statement will read.
                if !self.is_open_on(shard)
                    && let Err(error) = worker
                        .wait_for_primary(shard, Progress::Admitted, Some(&client.info))
                        .await
                {
                    return Err(self.abort(error).await);
                }
            }
            match worker.read_validator.run(check.clone(), timeout).await {
                Ok(()) => break,
                Err(error) => self.retry_check(worker, client, error).await?,
            }
        }
        // Replicas get a late commit only now.
        self.has_written |= self.reads.has_late_commit();
        self.reads.passed(&check);
        client.statement.has_awaited_commits.set(true);
        Ok(())
    }

    /// Records that the running statement is about to use a shard.
    pub(super) fn note_visit(
        &mut self,
        client: &ClientState,
        shard: ShardId,
        is_transactional: bool,
    ) {
        if let Some(reads) = client.statement.reads {
            self.reads.visit(shard, reads, Instant::now());
        } else if is_transactional && client.statement.write_set.borrow().locks_reads {
            self.reads.note_possible_snapshot(shard, Instant::now());
        }
    }

    fn is_open_on(&self, shard: ShardId) -> bool {
        self.iter()
            .any(|branch| branch.shard == shard && branch.open)
    }

    /// Returns the statement's error, unless a failover may follow within `failover_buffer_ms`.
    async fn retry_check(
        &mut self,
        worker: &Worker,
        client: &ClientState,
        error: ReadCheckError,
    ) -> Result<(), ExecError> {
        let id = error.shard();
        let shard = worker.catalog().shard_name(id).to_string();
        match error {
            ReadCheckError::Undone(_) => {
                self.rollback_all().await;
                Err(TransactionError::ReadUndone { shard }.into())
            }
            ReadCheckError::Unfinished(_, gid) => {
                let gid = gid.to_string();
                Err(TransactionError::EarlierCommitUnfinished { gid, shard }.into())
            }
            ReadCheckError::Unavailable(_, why) => {
                let why = why.to_string();
                let error = ShardError::from(AvailabilityError::Unreachable { shard, why });
                if self.is_open_on(id)
                    || !worker.retries_after(id, Some(&error), &client.info).await
                {
                    return Err(self.abort(error).await);
                }
                Ok(())
            }
        }
    }

    /// Starts to validate all reads so far. Returns true if any validation is running.
    pub(crate) fn start_validation(&mut self, worker: &Worker) -> bool {
        let check = self.reads.take_validation();
        if !check.is_empty() {
            let validator = worker.read_validator.clone();
            let timeout = worker.shared.transactions.snapshot_wait();
            self.validations
                .spawn_local(async move { validator.run(check, timeout).await });
        }
        !self.validations.is_empty()
    }

    /// Starts a validation that overlaps the client's next statements, if one is due. A statement that has
    /// already paid for a check should not make COMMIT pay for another.
    pub(crate) fn validate_in_background(&mut self, worker: &Worker, client: &ClientState) {
        let is_due = self.reads.unvalidated_since().is_some_and(|since| {
            client.statement.has_awaited_commits.get() || since.elapsed() > VALIDATION_INTERVAL
        });
        if is_due && self.validations.is_empty() {
            self.start_validation(worker);
        }
    }

    /// Waits for the running validations. After an error, the caller must roll back.
    pub(crate) async fn finish_validation(
        &mut self,
        worker: &Worker,
    ) -> Result<(), TransactionError> {
        while let Some(done) = self.validations.join_next().await {
            validation_result(worker, done)?;
        }
        Ok(())
    }

    /// Rolls back if a validation has failed by now.
    pub(crate) async fn check_validation(&mut self, worker: &Worker) -> Result<(), ExecError> {
        if let Some(done) = self.validations.try_join_next()
            && let Err(error) = validation_result(worker, done)
        {
            self.rollback_all().await;
            return Err(error.into());
        }
        Ok(())
    }

    /// Forgets the locks and reads of a transaction that has ended.
    pub(crate) fn forget_reads(&mut self) {
        self.reads.end_transaction();
        if !self.validations.is_empty() {
            self.validations = JoinSet::new();
        }
    }
}

fn validation_result(
    worker: &Worker,
    done: Result<Result<(), ReadCheckError>, JoinError>,
) -> Result<(), TransactionError> {
    done.map_err(|_| TransactionError::LostBranch)?
        .map_err(|error| {
            let shard = worker.catalog().shard_name(error.shard()).to_string();
            match error {
                ReadCheckError::Unavailable(_, why) => {
                    let cause = format!("its reads on shard {shard} cannot be validated: {why}");
                    TransactionError::RolledBack { cause }
                }
                _ => TransactionError::ReadUndone { shard },
            }
        })
}
