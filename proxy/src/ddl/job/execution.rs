//! Runs a DDL job: executes the statement on each shard, and records progress before and after.

use super::progress::{ActiveJob, is_final_rejection, progress_of};
use super::shard_execution::{CancelOn, ShardResponse};
use crate::config::DDL_TIMEOUT;
use crate::ddl::DdlExecutor;
use crate::exec::backend::row_numbers;
use crate::exec::transaction::cross_shard_write::add_info;
use crate::session::ExecError;
use crate::session::diagnostics::Diagnostics;
use catalog::Placement;
use catalog::job::Effect;
use catalog::{Capability, Catalog, Command, JobKind, ShardId, ShardProgress, TableName};
use errors::DdlError;
use errors::number::{
    ER_BAD_NULL_ERROR, ER_DATA_TOO_LONG, ER_NO_PARTITION_FOR_GIVEN_VALUE, ER_TOO_BIG_SCALE,
    ER_TRUNCATED_WRONG_VALUE, ER_TRUNCATED_WRONG_VALUE_FOR_FIELD, ER_WARN_DATA_OUT_OF_RANGE,
    ER_WRONG_VALUE_FOR_TYPE, WARN_DATA_TRUNCATED,
};
use futures_util::future::join_all;
use meta_client::Precondition;
use router::parse::tokens::is_word;
use router::plan::ddl::steps::{JobStep, referencing_table_shard};
use shard::ShardError;
use sql::Lexed;
use wire::reply::OkPacket;

/// The maximum number of shards in the same state that an error lists by name.
const NAMED_MAX: usize = 8;

/// Codes of warnings about a value that was truncated, converted or out of range.
pub(crate) const DATA_WARNING_CODES: [u16; 9] = [
    ER_BAD_NULL_ERROR,
    ER_WARN_DATA_OUT_OF_RANGE,
    WARN_DATA_TRUNCATED,
    ER_TRUNCATED_WRONG_VALUE,
    ER_TRUNCATED_WRONG_VALUE_FOR_FIELD,
    ER_DATA_TOO_LONG,
    ER_WRONG_VALUE_FOR_TYPE,
    ER_TOO_BIG_SCALE,
    ER_NO_PARTITION_FOR_GIVEN_VALUE,
];

/// Replaces the warning count in an info string such as `Records: 2  Duplicates: 0  Warnings: 1`.
fn with_warnings(info: &[u8], count: usize) -> Vec<u8> {
    let text = String::from_utf8_lossy(info);
    match text.split_once("Warnings: ") {
        Some((before, _)) => format!("{before}Warnings: {count}").into_bytes(),
        None => info.to_vec(),
    }
}

impl DdlExecutor<'_> {
    /// Starts a job, or resumes the one that the same statement started earlier.
    pub(crate) async fn start_job(
        &mut self,
        statement: &str,
        objects: Vec<TableName>,
        shards: &[ShardId],
    ) -> Result<ActiveJob, ExecError> {
        let mut related = self.tables_to_hold(&objects);
        if related.is_empty() {
            return self
                .start_staged_job(statement, objects, shards, None)
                .await;
        }
        // The stages let open transactions finish before their writes are held.
        related.retain(|table| !objects.contains(table));
        let mut job =
            Box::pin(self.start_staged_job(statement, objects, shards, Some(related))).await?;
        if !job.resumed
            && let Err(why) = Box::pin(self.take_tables_from_writers(&mut job)).await
        {
            self.abandon_unless_begun(&job).await?;
            return Err(why);
        }
        Ok(job)
    }

    /// Like [`Self::start_job`]. With `related`, the job goes through stages, and starts with its undo logs.
    pub(crate) async fn start_staged_job(
        &mut self,
        sql: &str,
        objects: Vec<TableName>,
        shards: &[ShardId],
        related: Option<Vec<TableName>>,
    ) -> Result<ActiveJob, ExecError> {
        let shards = &self.worker.catalog().with_dialect_shard(shards);
        let planned = self.planned_keys.as_ref();
        let sent = planned.and_then(|keys| keys.client_statement(sql));
        let statement = sent.as_deref().unwrap_or(sql);
        // A database instead copies the default collation of one shard.
        if objects.iter().any(|o| !o.table.is_empty()) {
            Box::pin(self.check_charsets(statement, shards)).await?;
        }
        let ddl_lock = self.acquire_ddl_lock(&objects, shards.first()).await?;
        let catalog = self.worker.catalog();
        let same = catalog.jobs.values().find_map(|j| match &j.kind {
            JobKind::Ddl(d) if d.statement == statement && j.objects == objects => Some((j.id, d)),
            _ => None,
        });
        self.check_background_job(same.map(|(id, _)| id))?;
        let owner = (self.worker.shared.incarnation)();
        let (id, progress) = match same {
            Some((id, job)) => {
                self.attach(id, owner).await?;
                // A former owner may have recorded more before it was locked out.
                let now = self.worker.catalog();
                match now.jobs.get(&id).map(|job| &job.kind) {
                    Some(JobKind::Ddl(now)) => (id, now.shards.clone()),
                    _ => (id, job.shards.clone()),
                }
            }
            None => {
                let id = self
                    .new_job(statement, related, &objects, shards, owner)
                    .await?;
                let pending = shards.iter().map(|s| (*s, ShardProgress::Pending));
                (id, pending.collect())
            }
        };
        let mut job = ActiveJob::new(id, owner, progress, objects, ddl_lock);
        job.cancel_watch = Some(self.watch_job(id, owner));
        let referencing = referencing_table_shard(&catalog, &job.objects);
        if let Some(shard) = referencing.filter(|_| !job.resumed) {
            job.put_first(shard);
        }
        let is_truncate = self.is_truncate(statement);
        for n in 0..job.shards.len() {
            if is_truncate && job.shards[n].1 == ShardProgress::Done {
                job.shards[n].1 = job.sent(n, "rows may have been inserted since");
            }
        }
        let mut ready = if job.resumed {
            Ok(())
        } else {
            Box::pin(self.prepare_first_attempt(&mut job, sql)).await
        };
        if ready.is_ok() && !self.keeps_undo_logs(&job) {
            ready = self.disable_undo_logs(&job).await;
        }
        if let Err(why) = ready {
            self.abandon_unless_begun(&job).await?;
            return Err(why);
        }
        Ok(job)
    }

    async fn prepare_first_attempt(
        &mut self,
        job: &mut ActiveJob,
        sql: &str,
    ) -> Result<(), ExecError> {
        job.streamed.statement = self.stream_statement(sql).await?;
        if let (Some(statement), [database]) = (&mut job.streamed.statement, &job.objects[..])
            && database.table.is_empty()
        {
            // Consumers filter by it.
            statement.database = Some(database.database.clone());
        }
        self.check_holdable(job).await?;
        // A proxy that has not seen the job could plan against the old schema while it changes.
        self.await_epoch(self.worker.catalog().epoch, &job.objects)
            .await
    }

    /// Runs the statement on every shard that has not applied it. If it fails with nothing applied, the job
    /// is abandoned and the shard's error is returned. Otherwise the error lists the state of each shard, and
    /// repeating the statement resumes the job.
    pub(crate) async fn run_job(
        &mut self,
        job: &mut ActiveJob,
        sql: &str,
    ) -> Result<(), ExecError> {
        self.run_job_or_undo(job, sql, None).await
    }

    /// Like [`Self::run_job`], but if a shard rejects the statement, runs `undo` on those that applied it.
    pub(crate) async fn run_job_or_undo(
        &mut self,
        job: &mut ActiveJob,
        sql: &str,
        undo: Option<&str>,
    ) -> Result<(), ExecError> {
        job.failures.clear();
        for i in 0..job.shards.len() {
            if job.shards[i].1 == ShardProgress::Done {
                continue;
            }
            // PostgreSQL copies the dialect shard's definition, which must have been changed.
            if !job.failures.is_empty()
                && !self
                    .worker
                    .catalog()
                    .shard_has(job.shards[i].0, Capability::NativeSql)
            {
                break;
            }
            let begun = job.has_begun();
            if (begun || job.is_parallel)
                && let Some(responses) = self.run_on_remaining(job, i, sql).await?
            {
                // Once one shard has accepted the statement, the rest run it in parallel: it may take long.
                for (i, response) in responses {
                    self.note_response(job, i, response, sql);
                }
                if job.failures.is_empty() {
                    continue;
                }
                break;
            }
            // Once any shard has applied the statement, a client disconnect must not cancel it.
            let cancel_on = if begun || job.resumed {
                CancelOn::Kill
            } else {
                CancelOn::DisconnectOrKill
            };
            self.record_sent(job, &[i]).await?;
            let response = self.run_on(job.shards[i].0, sql, cancel_on).await;
            self.note_response(job, i, response, sql);
            if !job.failures.is_empty() && (undo.is_some() || !job.has_begun()) {
                break;
            }
        }
        if !job.defers_progress || !job.failures.is_empty() {
            self.flush_progress().await?;
        }
        let Some(first) = job.failures.first().cloned() else {
            return Ok(());
        };
        let is_known = !job.resumed && job.in_doubt().is_empty();
        let refused = is_known && matches!(&first, ShardError::Server { .. });
        if let Some(undo) = undo.filter(|_| refused)
            && self.undo_job(job, undo).await
        {
            self.abandon_job(job).await?;
            return Err(first.into());
        }
        if !job.may_have_begun() {
            if self.client.ddl.background_job != Some(job.id) {
                self.abandon_job(job).await?;
            }
            return Err(first.into());
        }
        Err(self.partial_failure(job))
    }

    /// Runs the statement in parallel on the unfinished shards from index `from` on that have its engine.
    /// Returns `None` if it needs a lock handover, or the session's or pooled connections.
    async fn run_on_remaining(
        &mut self,
        job: &ActiveJob,
        from: usize,
        sql: &str,
    ) -> Result<Option<Vec<(usize, ShardResponse)>>, ExecError> {
        if self.needs_lock_handover() || self.is_under_locks() {
            return Ok(None);
        }
        let rest = job.shards.iter().enumerate().skip(from);
        let catalog = self.worker.catalog();
        let is_native = |shard| catalog.shard_has(shard, Capability::NativeSql);
        let starts_native = is_native(job.shards[from].0);
        let rest = rest.filter(|(_, (shard, progress))| {
            *progress != ShardProgress::Done && is_native(*shard) == starts_native
        });
        let mut logins = Vec::new();
        for (i, (shard, _)) in rest {
            let Some(login) = self.statement_login(*shard) else {
                return Ok(None);
            };
            logins.push((i, login));
        }
        let indexes = Vec::from_iter(logins.iter().map(|(i, _)| *i));
        self.record_sent(job, &indexes).await?;
        let locks = Vec::from_iter(
            indexes
                .iter()
                .map(|i| self.take_table_lock(job.shards[*i].0)),
        );
        let executor = &*self;
        let run = logins
            .into_iter()
            .zip(locks)
            .map(|((i, login), lock)| async move {
                let response = match (lock, login) {
                    (Some(mut lock), _) => {
                        executor
                            .run_on_connection(&mut lock.conn, &lock.login, sql, CancelOn::Kill)
                            .await
                    }
                    (None, Ok(login)) => executor.run_as(&login, sql, CancelOn::Kill).await,
                    (None, Err(error)) => Err(error),
                };
                (i, response)
            });
        Ok(Some(join_all(run).await))
    }

    /// Notes a shard's response in the job, and queues its progress.
    fn note_response(
        &mut self,
        job: &mut ActiveJob,
        shard_index: usize,
        mut response: ShardResponse,
        sql: &str,
    ) {
        let shard = job.shards[shard_index].0;
        self.qualify_row_numbers(job, shard, &mut response);
        if let Ok((ok, warnings)) = &mut response {
            self.add_to_totals(job, ok, std::mem::take(warnings), sql);
        }
        let progress = progress_of(job, shard_index, &response);
        if progress != ShardProgress::Done {
            self.client.ddl.was_rejected |= response.as_ref().is_err_and(is_final_rejection);
            job.failures.extend(response.err());
        }
        job.shards[shard_index].1 = progress.clone();
        self.queue_progress(job, shard_index, progress);
    }

    /// Adds the shard's name to messages like "at row 2", since row numbers of a sharded table are per shard.
    fn qualify_row_numbers(&self, job: &ActiveJob, shard: ShardId, response: &mut ShardResponse) {
        let catalog = self.worker.catalog();
        let mut tables = job
            .objects
            .iter()
            .filter_map(|name| catalog.tables.get(name));
        if job.shards.len() < 2 || !tables.any(|t| t.sharding().is_some()) {
            return;
        }
        let name = catalog.shard_name(shard);
        match response {
            Ok((_, warnings)) => row_numbers::add_shard_to_warnings(warnings, name),
            Err(ShardError::Server { err, .. }) => row_numbers::add_shard_to_error(err, name),
            Err(_) => {}
        }
    }

    /// Adds a shard's OK packet and warnings to the totals. For a database or a reference table,
    /// only one shard counts. Warnings that all shards repeat are kept once; the job reports missing names
    /// itself.
    fn add_to_totals(
        &mut self,
        job: &ActiveJob,
        ok: &OkPacket,
        mut warnings: Diagnostics,
        sql: &str,
    ) {
        let on_database = job.objects.iter().any(|o| o.table.is_empty());
        let is_reference = |o| {
            self.find(o)
                .is_some_and(|t| t.placement == Placement::Reference)
        };
        let once = on_database || job.objects.iter().all(is_reference);
        let begun = job.has_begun();
        if begun {
            // Keep warnings about the table from the first shard, and warnings about rows from all.
            warnings.conditions.retain(|(_, code, _)| {
                DATA_WARNING_CODES.contains(&code.parse::<u16>().unwrap_or(0))
            });
        }
        let row_warnings = warnings.conditions.len();
        if !["DROP", "RENAME"].iter().any(|w| sql.starts_with(w)) {
            self.notes.add(warnings);
        }
        let sum = &mut self.ok;
        if once && *sum != OkPacket::default() {
            return;
        }
        sum.affected_rows = sum.affected_rows.saturating_add(ok.affected_rows);
        sum.info = if begun {
            add_info(&sum.info, &with_warnings(&ok.info, row_warnings))
        } else {
            add_info(&sum.info, &ok.info)
        };
    }

    fn is_truncate(&self, statement: &str) -> bool {
        let mode = self.client.settings.mode;
        let flavor = self.worker.flavor.get();
        let lexed = Lexed::new(statement.as_bytes(), mode, flavor).unwrap_or_default();
        let first = lexed.tokens.first();
        first.is_some_and(|t| is_word(statement.as_bytes(), *t, b"TRUNCATE"))
    }

    pub(crate) fn partial_failure(&self, job: &ActiveJob) -> ExecError {
        let catalog = self.worker.catalog();
        let mut failed = Vec::new();
        let mut pending = Vec::new();
        let mut done = Vec::new();
        for (shard, progress) in &job.shards {
            let name = catalog.shard_name(*shard);
            match progress {
                ShardProgress::Failed(why) => failed.push(format!("{name}: {why}")),
                ShardProgress::Sent { last, .. } => {
                    failed.push(format!("{name}: outcome unknown, {last}"))
                }
                ShardProgress::Pending => pending.push(format!("{name}: not started")),
                ShardProgress::Done => done.push(format!("{name}: done")),
            }
        }
        // Clients show at most 512 bytes, so list failures first and summarize long lists.
        let count = |names: Vec<String>, what| match names.len() {
            0..=NAMED_MAX => names,
            n => vec![format!("{n} shards: {what}")],
        };
        failed.extend(count(pending, "not started"));
        failed.extend(count(done, "done"));
        let continues = self.outlasts_failure(job);
        let job = job.id.0;
        let progress = failed.join("; ");
        if continues {
            DdlError::JobInterrupted { job, progress }.into()
        } else {
            DdlError::JobPartiallyApplied { job, progress }.into()
        }
    }

    /// Returns true if the job should go on without its client, because a failover will bring the failed
    /// shard back. A paused job would keep distributed transactions from using the table.
    fn outlasts_failure(&self, job: &ActiveJob) -> bool {
        let catalog = self.worker.catalog();
        let ddl = &self.client.ddl;
        let unfinished = job.shards.iter().filter(|(_, p)| *p != ShardProgress::Done);
        let mut unfinished = unfinished.filter_map(|(id, _)| catalog.shards.get(id));
        !ddl.was_rejected
            && ddl
                .origin
                .as_ref()
                .is_some_and(|origin| origin.is_automatic)
            && unfinished.any(|shard| !shard.replicas().is_empty())
    }

    /// Finishes a job that all shards have applied, and applies `effect` to the catalog.
    pub(crate) async fn finish_job(
        &mut self,
        job: &ActiveJob,
        effect: Effect,
    ) -> Result<(), ExecError> {
        Box::pin(self.refresh_views(job, &effect)).await?;
        // Undo triggers name the indexes of foreign keys, and a new index can replace one of those.
        if !self.keeps_undo_logs(job) || job.objects.iter().any(|o| self.is_parent_or_child(o)) {
            self.client
                .ddl
                .outdated_undo_logs
                .extend_from_slice(&job.objects);
        }
        let finish = Command::FinishJob {
            job: job.id,
            effect,
        };
        let before = self.worker.catalog();
        let catalog = self
            .propose_with_statement(job, job.as_owner(finish))
            .await?;
        if let Some(finished) = before.jobs.get(&job.id) {
            self.worker.shared.mark_schema_change(finished);
        }
        self.client.ddl.lease = None;
        self.await_propagation(catalog.epoch).await;
        self.client.ddl.changed.extend(job.objects.iter().cloned());
        job.ddl_lock.release().await;
        Ok(())
    }

    /// Abandons a job. Its changes on the shards must already be undone.
    pub(crate) async fn abandon_job(&mut self, job: &ActiveJob) -> Result<(), ExecError> {
        self.queued_progress.clear();
        // Tie it to an epoch: if the proposal is delayed, the job may have been resumed by then.
        let precondition = Precondition {
            epoch: self.worker.catalog().epoch,
            holds: |_: &Catalog| true,
            timeout: DDL_TIMEOUT,
        };
        let meta = &self.worker.shared.meta;
        let user = &self.client.user.name;
        let abandon = job.as_owner(Command::AbandonJob { job: job.id });
        let catalog = precondition.propose(&**meta, user, abandon).await?;
        self.worker.set_catalog(catalog.clone());
        // The next session must not mistake the job for an interrupted one.
        self.await_propagation(catalog.epoch).await;
        job.ddl_lock.release().await;
        Ok(())
    }

    /// Abandons a job before anything is sent. A resumed job is kept until all shards have applied it, and
    /// one of the job runner for its next attempt.
    pub(crate) async fn abandon_unless_begun(&mut self, job: &ActiveJob) -> Result<(), ExecError> {
        if job.resumed || self.client.ddl.background_job == Some(job.id) {
            Ok(())
        } else {
            self.abandon_job(job).await
        }
    }

    /// Runs `sql` to undo the job on the shards that applied it. Returns false if that fails on any shard.
    pub(crate) async fn undo_job(&mut self, job: &mut ActiveJob, sql: &str) -> bool {
        let mut undone = true;
        for i in 0..job.shards.len() {
            if job.shards[i].1 != ShardProgress::Done {
                continue;
            }
            // If this proxy crashes now, a retry of the statement must not skip this shard.
            let undoing = job.sent(i, "undo was started");
            if self.record_progress(job, i, undoing).await.is_err() {
                return false;
            }
            if let Err(e) = self.run_on(job.shards[i].0, sql, CancelOn::Kill).await {
                tracing::warn!(error = %e, sql, "cannot undo a DDL statement on a shard");
                undone = false;
            }
        }
        undone
    }

    /// Like [`Self::step`], for a change to the shards that consumers of the change stream must not see.
    pub(crate) async fn internal_step(
        &mut self,
        step: JobStep,
        effect: Effect,
    ) -> Result<(), ExecError> {
        let mut job = self
            .start_job(&step.sql, step.objects, &step.shards)
            .await?;
        job.streamed.statement = None;
        self.run_job(&mut job, &step.sql).await?;
        self.finish_job(&job, effect).await
    }

    /// Starts, runs and finishes a job that needs no special handling.
    pub(crate) async fn step(&mut self, step: JobStep, effect: Effect) -> Result<(), ExecError> {
        let JobStep {
            objects,
            shards,
            sql,
        } = step;
        let mut job = self.start_job(&sql, objects, &shards).await?;
        self.run_job(&mut job, &sql).await?;
        self.finish_job(&job, effect).await
    }
}
