//! Runs a job: the statement on each shard in turn, noted before and after.

use super::Change;
use super::on_shard::{Answer, Ends};
use super::progress::{Running, progress_of};
use crate::exec::row_numbers;
use crate::exec::write::add_info;
use crate::session::Stop;
use crate::session::diagnostics::Diagnostics;
use catalog::Placement;
use catalog::job::Effect;
use catalog::{
    Catalog, Command, JobId, JobKind, NewJob, NewJobKind, Rejected, ShardId, ShardProgress,
    TableName,
};
use errors::DdlError;
use futures_util::future::join_all;
use meta_client::{MetaError, Premise};
use router::plan::ddl::steps::JobStep;
use router::traits::is_word;
use shard::ShardError;
use sql::Lexed;
use std::sync::Arc;
use wire::reply::OkPacket;

/// Shards with the same progress that an error names one by one.
const NAMED_MAX: usize = 8;

/// Warnings of a value: that it was changed, or did not fit.
pub(super) const OF_VALUES: [&str; 9] = [
    "1048", "1264", "1265", "1292", "1366", "1406", "1411", "1425", "1526",
];

/// `Records: 2  Duplicates: 0  Warnings: 1` with another last number.
fn with_warnings(info: &[u8], count: usize) -> Vec<u8> {
    let text = String::from_utf8_lossy(info);
    match text.split_once("Warnings: ") {
        Some((before, _)) => format!("{before}Warnings: {count}").into_bytes(),
        None => info.to_vec(),
    }
}

impl Change<'_> {
    /// Changes the catalog. This worker plans by it from now on, others soon.
    pub(super) async fn propose(&mut self, command: Command) -> Result<Arc<Catalog>, Stop> {
        let catalog = self
            .worker
            .shared
            .meta
            .propose_as(&self.client.user.name, command, None)
            .await;
        let catalog = catalog?;
        self.worker.set_catalog(catalog.clone());
        Ok(catalog)
    }

    /// Starts a job, or takes up the one that the same statement began.
    pub(super) async fn start_job(
        &mut self,
        statement: &str,
        objects: Vec<TableName>,
        shards: &[ShardId],
    ) -> Result<Running, Stop> {
        // A database gets the default of one shard instead.
        if objects.iter().any(|o| !o.table.is_empty()) {
            Box::pin(self.check_charsets(statement, shards)).await?;
        }
        let turn = self.take_turn(&objects, shards.first()).await?;
        let catalog = self.worker.catalog();
        let same = catalog.jobs.values().find_map(|j| match &j.kind {
            JobKind::Ddl(d) if d.statement == statement && j.objects == objects => Some((j.id, d)),
            _ => None,
        });
        let (id, progress) = match same {
            Some((id, job)) => (id, job.shards.clone()),
            None => {
                let id = self.new_job(statement, &objects, shards).await?;
                let pending = shards.iter().map(|s| (*s, ShardProgress::Pending));
                (id, pending.collect())
            }
        };
        let mut job = Running::new(id, progress, objects, turn);
        let is_truncate = self.is_truncate(statement);
        for n in 0..job.shards.len() {
            if is_truncate && job.shards[n].1 == ShardProgress::Done {
                job.shards[n].1 = job.sent(n, "rows may have come since");
            }
        }
        // Who does not know of the job may plan against the old structure while it changes.
        let mut ready = match job.resumed {
            true => Ok(()),
            false => {
                self.settled(self.worker.catalog().epoch, &job.objects)
                    .await
            }
        };
        if ready.is_ok() {
            ready = self.keep_no_images(&job.objects, &job.shards).await;
        }
        if let Err(why) = ready {
            self.abandon_unless_begun(&job).await?;
            return Err(why);
        }
        Ok(job)
    }

    async fn new_job(
        &mut self,
        statement: &str,
        objects: &[TableName],
        shards: &[ShardId],
    ) -> Result<JobId, Stop> {
        let command = Command::StartJob(NewJob {
            database: self.client.database.name().map(str::to_string),
            objects: objects.to_vec(),
            shards: shards.to_vec(),
            kind: NewJobKind::Ddl(statement.to_string()),
        });
        let catalog = self.propose_job(command, (objects, shards.first())).await?;
        // The catalog may have gone on since: the job is known by what it locks, not by its number.
        let ours = catalog.jobs.values().find(|j| j.objects == objects);
        Ok(ours.ok_or(DdlError::JobCancelled)?.id)
    }

    /// Enters a job into the catalog, when none of another session is in its way.
    async fn propose_job(
        &mut self,
        command: Command,
        own: (&[TableName], Option<&ShardId>),
    ) -> Result<Arc<Catalog>, Stop> {
        loop {
            let (meta, user) = (&self.worker.shared.meta, &self.client.user.name);
            let proposed = meta.propose_as(user, command.clone(), None).await;
            if let Err(MetaError::Rejected(Rejected::Busy(job, ..))) = &proposed {
                self.note_worker(JobId(*job), own).await;
                if self.has_waited(own.0).await? {
                    continue;
                }
            }
            let catalog = proposed?;
            self.worker.set_catalog(catalog.clone());
            return Ok(catalog);
        }
    }

    /// Runs the statement on every shard that has not done it. On the first failure with nothing done
    /// anywhere the job is given up and the shard's own error returned; else the error tells how far
    /// each shard is, and the same statement takes the job up again.
    pub(super) async fn run_job(&mut self, job: &mut Running, sql: &str) -> Result<(), Stop> {
        self.run_job_or_undo(job, sql, None).await
    }

    /// The same; what takes the statement back, if anything does, runs where it was done before another shard
    /// refused it.
    pub(super) async fn run_job_or_undo(
        &mut self,
        job: &mut Running,
        sql: &str,
        undo: Option<&str>,
    ) -> Result<(), Stop> {
        job.failures.clear();
        for i in 0..job.shards.len() {
            if job.shards[i].1 == ShardProgress::Done {
                continue;
            }
            let begun = job.has_begun();
            if begun && let Some(answers) = self.run_on_rest(job, i, sql).await? {
                // Once a shard has taken it, the others do it at once: it may take long.
                for (i, answer) in answers {
                    self.note_answer(job, i, (answer, sql)).await?;
                }
                break;
            }
            // A statement that is done on a shard is not ended by the client's leaving.
            let ends = match begun || job.resumed {
                true => Ends::WithKill,
                false => Ends::WithClient,
            };
            self.note_sent(job, i).await?;
            let answer = self.run_on(job.shards[i].0, sql, ends).await;
            self.note_answer(job, i, (answer, sql)).await?;
            if !job.failures.is_empty() && (undo.is_some() || !job.has_begun()) {
                break;
            }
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
            self.abandon_job(job).await?;
            return Err(first.into());
        }
        Err(self.half_done(job))
    }

    /// Runs it on all shards from number `from` on that have not done it; `None` where that needs
    /// connections of the session.
    async fn run_on_rest(
        &mut self,
        job: &Running,
        from: usize,
        sql: &str,
    ) -> Result<Option<Vec<(usize, Answer)>>, Stop> {
        if self.holds_tables() || self.is_under_locks() {
            return Ok(None);
        }
        let rest = job.shards.iter().enumerate().skip(from);
        let rest = rest.filter(|(_, (_, progress))| *progress != ShardProgress::Done);
        let mut logins = Vec::new();
        for (i, (shard, _)) in rest {
            let Some(login) = self.login_of_change(*shard) else {
                return Ok(None);
            };
            logins.push((i, login));
        }
        for (i, _) in &logins {
            self.note_sent(job, *i).await?;
        }
        let run = logins.iter().map(async |(i, login)| {
            let answer = match login {
                Ok(login) => self.run_as(login, sql, Ends::WithKill).await,
                Err(e) => Err(e.clone()),
            };
            (*i, answer)
        });
        Ok(Some(join_all(run).await))
    }

    /// Notes in the catalog alone that shard number `i` is about to get a statement.
    pub(super) async fn note_sent(&mut self, job: &Running, i: usize) -> Result<(), Stop> {
        let note = Command::Progress {
            job: job.id,
            shard: job.shards[i].0,
            progress: job.sent(i, "no answer yet"),
        };
        self.propose(note).await.map(drop)
    }

    /// Notes what a shard said.
    async fn note_answer(
        &mut self,
        job: &mut Running,
        i: usize,
        (mut answer, sql): (Answer, &str),
    ) -> Result<(), Stop> {
        let shard = job.shards[i].0;
        self.name_shard_of_rows(job, shard, &mut answer);
        if let Ok(said) = &mut answer {
            let on_database = job.objects.iter().any(|o| o.table.is_empty());
            let is_reference = |o| {
                self.find(o)
                    .is_some_and(|t| t.placement == Placement::Reference)
            };
            let once = on_database || job.objects.iter().all(is_reference);
            self.note_ddl_ok(said, (once, job.has_begun()), sql);
        }
        let progress = progress_of(job, i, &answer);
        if progress != ShardProgress::Done {
            job.failures.extend(answer.err());
        }
        self.note_progress(job, i, progress).await
    }

    /// "at row 2" is one server's number only where a shard has all rows.
    fn name_shard_of_rows(&self, job: &Running, shard: ShardId, answer: &mut Answer) {
        let catalog = self.worker.catalog();
        let mut tables = job
            .objects
            .iter()
            .filter_map(|name| catalog.tables.get(name));
        if job.shards.len() < 2 || !tables.any(|t| t.sharding().is_some()) {
            return;
        }
        let name = catalog.shard_name(shard);
        match answer {
            Ok((_, warnings)) => row_numbers::name_in_warnings(warnings, name),
            Err(ShardError::Server { err, .. }) => row_numbers::name_in_error(err, name),
            Err(_) => {}
        }
    }

    /// Rows and texts of the shards add up, but a database or a reference table is one object on however many
    /// shards. All warn of the same; of names that are not there the job knows itself.
    fn note_ddl_ok(
        &mut self,
        (ok, warnings): &mut (OkPacket, Diagnostics),
        (once, begun): (bool, bool),
        sql: &str,
    ) {
        let mut warnings = std::mem::take(warnings);
        if begun {
            // What is said of the table is said once, what is said of its rows for all of them.
            warnings
                .conditions
                .retain(|(_, code, _)| OF_VALUES.contains(&&**code));
        }
        let of_rows = warnings.conditions.len();
        if !["DROP", "RENAME"].iter().any(|w| sql.starts_with(w)) {
            self.notes.add(warnings);
        }
        let sum = &mut self.ok;
        if once && *sum != OkPacket::default() {
            return;
        }
        sum.affected_rows = sum.affected_rows.saturating_add(ok.affected_rows);
        sum.info = match begun {
            false => add_info(&sum.info, &ok.info),
            true => add_info(&sum.info, &with_warnings(&ok.info, of_rows)),
        };
    }

    fn is_truncate(&self, statement: &str) -> bool {
        let (mode, flavor) = (self.client.settings.mode, self.worker.flavor.get());
        let lexed = Lexed::new(statement.as_bytes(), mode, flavor).unwrap_or_default();
        let first = lexed.tokens.first();
        first.is_some_and(|t| is_word(statement.as_bytes(), *t, b"TRUNCATE"))
    }

    pub(super) fn half_done(&self, job: &Running) -> Stop {
        let catalog = self.worker.catalog();
        let (mut failed, mut pending, mut done) = (Vec::new(), Vec::new(), Vec::new());
        for (shard, progress) in &job.shards {
            let name = catalog.shard_name(*shard);
            match progress {
                ShardProgress::Failed(why) => failed.push(format!("{name}: {why}")),
                ShardProgress::Sent { last, .. } => {
                    failed.push(format!("{name}: perhaps done, {last}"))
                }
                ShardProgress::Pending => pending.push(format!("{name}: not tried")),
                ShardProgress::Done => done.push(format!("{name}: done")),
            }
        }
        // Clients get 512 bytes: what went wrong comes first, and many shards are counted.
        let count = |names: Vec<String>, what| match names.len() {
            0..=NAMED_MAX => names,
            n => vec![format!("{n} shards: {what}")],
        };
        failed.extend(count(pending, "not tried"));
        failed.extend(count(done, "done"));
        DdlError::JobHalfDone {
            job: job.id.0,
            progress: failed.join("; "),
        }
        .into()
    }

    /// Notes how far shard number `i` of the job is.
    pub(super) async fn note_progress(
        &mut self,
        job: &mut Running,
        i: usize,
        progress: ShardProgress,
    ) -> Result<(), Stop> {
        job.shards[i].1 = progress.clone();
        let (job, shard) = (job.id, job.shards[i].0);
        self.propose(Command::Progress {
            job,
            shard,
            progress,
        })
        .await
        .map(drop)
    }

    /// Ends a job whose statement is done everywhere.
    pub(super) async fn finish_job(&mut self, job: &Running, effect: Effect) -> Result<(), Stop> {
        let catalog = self
            .propose(Command::FinishJob {
                job: job.id,
                effect,
            })
            .await?;
        self.followed(catalog.epoch).await;
        self.client
            .turns
            .changed
            .extend(job.objects.iter().cloned());
        job.turn.end().await;
        Ok(())
    }

    /// Gives a job up; what it did on the shards must have been undone.
    pub(super) async fn abandon_job(&mut self, job: &Running) -> Result<(), Stop> {
        // Bound to an epoch: if it arrives late, the statement may have been repeated by then.
        let premise = Premise {
            epoch: self.worker.catalog().epoch,
            holds: |_: &Catalog| true,
            patience: self.patience(),
        };
        let (meta, user) = (&self.worker.shared.meta, &self.client.user.name);
        let abandon = Command::AbandonJob { job: job.id };
        let catalog = premise.propose(&**meta, user, abandon).await?;
        self.worker.set_catalog(catalog.clone());
        // Who comes next must not take it for one that was left.
        self.followed(catalog.epoch).await;
        job.turn.end().await;
        Ok(())
    }

    /// The same before anything is sent. One that was taken up stays until it is done on all shards.
    pub(super) async fn abandon_unless_begun(&mut self, job: &Running) -> Result<(), Stop> {
        match job.resumed {
            true => Ok(()),
            false => self.abandon_job(job).await,
        }
    }

    /// Undoes what a job did, where it did it; false if a shard did not let it, which the operator's log
    /// shows.
    pub(super) async fn undo_job(&mut self, job: &mut Running, sql: &str) -> bool {
        let mut undone = true;
        for i in 0..job.shards.len() {
            if job.shards[i].1 != ShardProgress::Done {
                continue;
            }
            // If this proxy dies now, who repeats the statement must not leave the shard out.
            let undoing = job.sent(i, "it was to be undone");
            if self.note_progress(job, i, undoing).await.is_err() {
                return false;
            }
            if let Err(e) = self.run_on(job.shards[i].0, sql, Ends::WithKill).await {
                tracing::warn!(error = %e, sql, "what was done could not be undone");
                undone = false;
            }
        }
        undone
    }

    /// A whole job without anything special.
    pub(super) async fn step(&mut self, step: JobStep, effect: Effect) -> Result<(), Stop> {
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
