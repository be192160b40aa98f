//! Reverts an ALTER TABLE that failed on one shard's data after other shards applied it. Those shards get
//! their old definition back if no data is lost that way, and the client gets the server's error.

use crate::config::DDL_TIMEOUT;
use crate::ddl::DdlExecutor;
use crate::ddl::job::execution::DATA_WARNING_CODES;
use crate::ddl::job::progress::ActiveJob;
use crate::ddl::job::shard_execution::{CancelOn, ShardResponse};
use crate::exec::Run;
use crate::session::ExecError;
use catalog::{Capability, ShardId, ShardProgress, TableName};
use futures_util::future::join_all;
use router::parse::tokens::is_word;
use router::plan::ddl::text::alter_table;
use schema::reverse_alter::reverse;
use shard::ShardError;
use shard::commands::ddl_validation::is_data_error;
use sql::ddl::AlterAction;

/// Keywords of changes that remove rows, which is not visible in the table definition.
const ROW_REMOVING_KEYWORDS: [&str; 5] = ["IGNORE", "TRUNCATE", "DISCARD", "IMPORT", "EXCHANGE"];

/// Returns true if the definitions before and after capture the statement's whole effect: no rows are
/// removed, and no column takes over another's name.
pub(crate) fn is_revertible(actions: &[AlterAction], run: Run<'_>) -> bool {
    let has = |word: &str| {
        run.lexed
            .tokens
            .iter()
            .any(|t| is_word(run.text, *t, word.as_bytes()))
    };
    let columns = actions
        .iter()
        .filter(|a| matches!(a, AlterAction::Column(_)))
        .count();
    let frees_name = columns > 0 && ["DROP", "CHANGE", "RENAME"].into_iter().any(has);
    !(ROW_REMOVING_KEYWORDS.into_iter().any(has) || frees_name && (columns > 1 || has("ADD")))
}

impl DdlExecutor<'_> {
    /// Reads the table's definition from each shard (they may differ); empty if the change cannot be
    /// reverted.
    pub(crate) async fn definitions_before(
        &self,
        job: &ActiveJob,
        name: &TableName,
        actions: &[AlterAction],
        run: Run<'_>,
    ) -> Vec<(ShardId, String)> {
        let shards = job.pending();
        if shards.len() < 2 || !is_revertible(actions, run) {
            return Vec::new();
        }
        let read = async |shard| Some((shard, self.definition_on(shard, name).await?));
        join_all(shards.into_iter().map(read))
            .await
            .into_iter()
            .flatten()
            .collect()
    }

    pub(crate) async fn definition_on(&self, shard: ShardId, name: &TableName) -> Option<String> {
        let read = self.read_metadata(shard, async |conn| {
            schema::exact_definition::rounded_definition(conn, name).await
        });
        let read = tokio::time::timeout(DDL_TIMEOUT, read).await.ok()?;
        read.ok()
    }

    /// Tries to revert a partially applied job. Returns the error that replaces the "partially applied"
    /// error, or `None` if nothing was reverted.
    pub(crate) async fn revert_alter(
        &mut self,
        job: &mut ActiveJob,
        name: &TableName,
        before: &[(ShardId, String)],
    ) -> Result<Option<ExecError>, ExecError> {
        let Some(refusal) = job.failures.first().cloned() else {
            return Ok(None);
        };
        let Some(reverts) = self.plan_reverts(job, name, before).await else {
            return Ok(None);
        };
        let failure = self.run_reverts(job, name, before, reverts).await?;
        Ok(Some(failure.unwrap_or(refusal.into())))
    }

    /// Returns the index in the job of each shard that has applied it, with the clauses that revert it there.
    /// `None` if there is no such shard, or one cannot be reverted.
    pub(crate) async fn plan_reverts(
        &self,
        job: &ActiveJob,
        name: &TableName,
        before: &[(ShardId, String)],
    ) -> Option<Vec<(usize, String)>> {
        if !self.may_revert(job) {
            return None;
        }
        let mut reverts = Vec::new();
        for (i, (shard, progress)) in job.shards.iter().enumerate() {
            if *progress == ShardProgress::Done {
                reverts.push((i, self.revert_clauses(*shard, name, before).await?));
            }
        }
        (!reverts.is_empty()).then_some(reverts)
    }

    /// Runs planned reverts and abandons the job. If one fails, returns the "partially applied" error.
    pub(crate) async fn run_reverts(
        &mut self,
        job: &mut ActiveJob,
        name: &TableName,
        before: &[(ShardId, String)],
        reverts: Vec<(usize, String)>,
    ) -> Result<Option<ExecError>, ExecError> {
        for (i, clauses) in reverts {
            let shard = job.shards[i].0;
            // If this proxy crashes now, a retry of the statement must not skip this shard.
            let undoing = job.sent(i, "revert was started");
            self.record_progress(job, i, undoing).await?;
            let sql = alter_table(&name.quoted(), &clauses);
            let done = self.run_in_strict_mode(shard, &sql).await;
            if matches!(done, Err(ShardError::Server { .. })) {
                self.record_progress(job, i, ShardProgress::Done).await?;
            }
            let remaining = self.revert_clauses(shard, name, before).await;
            if done.is_err() || remaining.is_none_or(|clauses| !clauses.is_empty()) {
                tracing::warn!(table = %name, error = ?done.err(), "cannot revert ALTER TABLE");
                return Ok(Some(self.partial_failure(job)));
            }
        }
        self.abandon_job(job).await?;
        Ok(None)
    }

    /// Returns true if every shard responded, all failures are data errors, and no value was truncated.
    fn may_revert(&self, job: &ActiveJob) -> bool {
        let is_caused_by_data =
            |e: &ShardError| matches!(e, ShardError::Server { err, .. } if is_data_error(err));
        let has_responded = |(shard, p): &(ShardId, ShardProgress)| {
            matches!(p, ShardProgress::Done | ShardProgress::Failed(_))
                || *p == ShardProgress::Pending
                    && !self
                        .worker
                        .catalog()
                        .shard_has(*shard, Capability::NativeSql)
        };
        let settings = &self.client.settings.all;
        let sees_warnings = ["max_error_count", "sql_notes"]
            .iter()
            .all(|v| settings.get(v) != Some("0"));
        let mut codes = self.notes.conditions.iter().map(|(_, code, _)| &**code);
        let truncated =
            codes.any(|code| DATA_WARNING_CODES.contains(&code.parse::<u16>().unwrap_or(0)));
        job.failures.iter().all(is_caused_by_data)
            && job.shards.iter().all(has_responded)
            && sees_warnings
            && !truncated
    }

    /// Runs `sql` in strict mode, so that values written since the ALTER TABLE are never truncated.
    async fn run_in_strict_mode(&mut self, shard: ShardId, sql: &str) -> ShardResponse {
        let mut strict = (*self.client.settings.all).clone();
        strict.set("sql_mode", "'STRICT_ALL_TABLES,NO_AUTO_VALUE_ON_ZERO'");
        let original = std::mem::replace(&mut self.client.settings.all, self.worker.intern(strict));
        let done = self.run_on(shard, sql, CancelOn::Kill).await;
        self.client.settings.all = original;
        done
    }

    /// Returns the ALTER TABLE clauses that restore a shard's table; `None` if there are none, or if the
    /// session's character set would corrupt them.
    async fn revert_clauses(
        &self,
        shard: ShardId,
        name: &TableName,
        before: &[(ShardId, String)],
    ) -> Option<String> {
        let (_, before) = before.iter().find(|(s, _)| *s == shard)?;
        let now = self.definition_on(shard, name).await?;
        let clauses = reverse(before, &now, self.worker.flavor.get())?;
        (self.client.settings.is_utf8() || clauses.is_ascii()).then_some(clauses)
    }
}
