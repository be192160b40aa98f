//! A new table that gets its rows from the proxy. Its job lasts until they are committed, so it enters the
//! catalog with all of them or never; meanwhile the session that fills it is the only one that knows it.

use super::on_shard::Ends;
use super::progress::Running;
use super::turn::Turn;
use super::{Change, exists};
use crate::exec::{Run, transaction};
use crate::session::turns::Met;
use crate::session::{Done, Session, Stop};
use catalog::job::Effect;
use catalog::{Command, JobId, JobKind, Placement, ShardProgress, Table, TableId};
use errors::{ClientError, DdlError};
use router::plan::ddl::filling::{filling, is_filling};
use router::plan::ddl::text::SchemaObject;
use sql::ddl::CreateTable;
use txn::TransactionMode;

/// A table that is on its shards, and in no catalog.
pub(super) struct Unfilled {
    job: Running,
    pub table: Table,
}

impl Change<'_> {
    /// Makes the table of `run`, which has no query, for the client's `statement`, which has one.
    pub(super) async fn make_unfilled(
        &mut self,
        t: &CreateTable,
        statement: &[u8],
        run: Run<'_>,
    ) -> Result<Unfilled, Stop> {
        let name = self.full_name(&t.table)?;
        if !run.catalog.databases.contains_key(&name.database) {
            return Err(ClientError::unknown_database(&name.database).into());
        }
        if self.find(&name).is_some() {
            // Made meanwhile: the statement begins anew, and finds what IF NOT EXISTS and the like ask for.
            self.client.turns.met = Some(Met::Changed);
            return Err(exists(&name).into());
        }
        let (sql, (shards, by)) = self.text_and_place(t, &name, run).await?;
        self.check_charsets(&sql, &shards).await?;
        let statement = filling(&String::from_utf8_lossy(statement));
        let mut job = self
            .start_job(&statement, vec![name.clone()], &shards)
            .await?;
        if job.resumed {
            // Nobody knows which rows it has got.
            self.drop_unfilled(&mut job).await?;
            job = self
                .start_job(&statement, vec![name.clone()], &shards)
                .await?;
        }
        self.check_users(&job, &name, by.spread(), &shards).await?;
        let made = async {
            // From here on, whatever has this name on a shard is the job's to drop.
            if !self.shards_with(&name, &shards).await?.is_empty() {
                return Err(exists(&name).into());
            }
            self.run_job(&mut job, &sql).await?;
            let mut table = self.table_entry(&name, by, shards[0], None).await?;
            // It draws ids before the catalog could number it. No table has the number of a job.
            table.id = TableId(job.id.0);
            self.check_references(&table)?;
            self.raise_ids(&table, run).await?;
            Ok(table)
        };
        match made.await {
            Ok(table) => Ok(Unfilled { job, table }),
            Err(stop) => {
                self.give_up(&mut job).await;
                Err(stop)
            }
        }
    }

    /// Drops the table of a job wherever it may be, and ends the job.
    async fn drop_unfilled(&mut self, job: &mut Running) -> Result<(), Stop> {
        for name in job.objects.clone() {
            let drop = SchemaObject::Table.drop_if_exists(&name.quoted());
            for n in 0..job.shards.len() {
                if matches!(
                    job.shards[n].1,
                    ShardProgress::Done | ShardProgress::Sent { .. }
                ) {
                    // This fails if the job has ended after all, and else keeps it from ending well.
                    self.note_progress(job, n, job.sent(n, "it was to be dropped"))
                        .await?;
                    self.run_on(job.shards[n].0, &drop, Ends::WithKill).await?;
                }
            }
        }
        self.abandon_job(job).await
    }

    /// As on one server, a table without its rows does not stay. Where it has to, its job hides it.
    async fn give_up(&mut self, job: &mut Running) {
        if !self.worker.catalog().jobs.contains_key(&job.id) {
            return;
        }
        self.client.info.set_cleaning_up(true);
        let dropped = tokio::time::timeout(self.patience(), self.drop_unfilled(job)).await;
        self.client.info.set_cleaning_up(false);
        if !matches!(dropped, Ok(Ok(()))) {
            tracing::warn!(
                job = job.id.0,
                "a new table without its rows stays, hidden by its job"
            );
        }
    }

    /// Gives a job up together with its table, if it is one that fills; false if the job is still there.
    pub(super) async fn cancel_filling(&mut self, id: JobId) -> bool {
        let catalog = self.worker.catalog();
        let found = catalog.jobs.get(&id).filter(|job| is_filling(job));
        let Some((JobKind::Ddl(d), objects)) = found.map(|job| (&job.kind, &job.objects)) else {
            return false;
        };
        let mut job = Running::new(id, d.shards.clone(), objects.clone(), Turn::default());
        let dropped = tokio::time::timeout(self.patience(), self.drop_unfilled(&mut job)).await;
        let is_gone = matches!(dropped, Ok(Ok(())));
        if !is_gone {
            let text = "the unfinished table could not be dropped on all shards: drop it there";
            self.notes
                .warn(super::settled::BEHIND_CODE, text.to_string());
        }
        is_gone
    }
}

impl Unfilled {
    /// Has the rows written, commits them, and shows the table to all; or drops it.
    pub(super) async fn fill(
        mut self,
        s: &mut Session,
        rows: impl AsyncFnOnce(&mut Session) -> Done,
    ) -> Done {
        let (job, effect) = (self.job.id, Effect::put_table(&self.table));
        s.client.turns.filling = Some(Box::new(Command::FinishJob { job, effect }));
        let chosen = s.client.transactions.mode;
        if s.client.transaction_mode(&s.worker) == TransactionMode::Compensating {
            // A table that a job works on keeps no images. It needs none: half of its rows are never seen.
            s.client.transactions.mode = Some(TransactionMode::BestEffort);
        }
        let mark = s.io.mark();
        let mut done = rows(s).await;
        let is_good = |done: &Done| done.as_ref().is_ok_and(|outcome| outcome.error.is_none());
        if is_good(&done)
            && let Err(stop) = self.finish(s).await
        {
            // The OK is queued already.
            s.io.rewind(mark);
            done = Err(stop);
        }
        s.client.transactions.mode = chosen;
        s.client.turns.filling = None;
        if !is_good(&done) {
            s.branches.rollback_all().await;
            Change::of(s).give_up(&mut self.job).await;
        }
        done
    }

    async fn finish(&self, s: &mut Session) -> Result<(), Stop> {
        // Without autocommit too: the rows are one with the table.
        transaction::commit_all(s).await?;
        let mut change = Change::of(s);
        let now = change.worker.shared.meta.watch().borrow().clone();
        let has_it = |id| self.job.shards.iter().any(|(shard, _)| shard == id);
        let mut all = now.shards.keys().chain(now.joining.keys());
        if !matches!(self.table.placement, Placement::Single(_)) && !all.all(has_it) {
            // A shard has come meanwhile, and has not got the table.
            return Err(DdlError::JobCancelled.into());
        }
        change
            .finish_job(&self.job, Effect::put_table(&self.table))
            .await
    }
}
