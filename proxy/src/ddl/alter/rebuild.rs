//! Runs an ALTER TABLE as an online rebuild: starts a resharding job, and waits for its cutover.

use super::planning::AlterRequest;
use crate::ddl::DdlExecutor;
use crate::ddl::lock::ddl_lock::DdlLock;
use crate::exec::Run;
use crate::registry::Kill;
use crate::session::ddl_state::OnlineDdlMode;
use crate::session::{ExecError, packet_of};
use catalog::job_history::JobOutcome;
use catalog::reshard::{Goal, NewReshard, ReshardStep};
use catalog::{Capability, Catalog, Command, JobId, Reshard, Table, TableName};
use errors::DdlError;
use rebalance::planning::rebuild::{RebuildRequest, plan_rebuild};
use rebalance::preflight::job_checks::{PreflightReport, run_preflight};
use rebalance::{MOVE_DATABASE, STAGE_NO_ROLLBACK};
use schema::alter_probe::ProbedAlter;
use std::time::Duration;

/// A rebuild copies at most this many rows of other tables for each row of the altered table.
const OTHER_ROWS_MAX: u64 = 100;
/// The altered table needs this many times its size on disk: for the shadow table and for the binlog.
const TIMES_ON_DISK: u64 = 2;
/// How often a waiting statement checks a job that is being rolled back.
const ROLLBACK_POLL: Duration = Duration::from_secs(1);

/// Returns true if the job has given the table its new definition, and will not take that back by itself.
fn is_applied(catalog: &Catalog, job: &Reshard) -> bool {
    let is_unchecked = job.spec.conversion().is_some_and(|(name, conversion)| {
        let table = catalog.tables.get(name);
        conversion.needs_index_check && table.is_some_and(|t| t.has_incomplete_index())
    });
    job.phase.is_cut_over() && job.failure.is_none() && !is_unchecked
}

/// Returns the first reason in a report not to start the job.
fn obstacle(report: &PreflightReport, may_block: bool) -> Option<String> {
    let own = report.estimates.first().map_or(0, |e| e.rows);
    let all: u64 = report.estimates.iter().map(|e| e.rows).sum();
    let shares = || report.estimates.iter().flat_map(|e| &e.shares);
    let is_full = |(shard, free): &(&String, &u64)| {
        let needed: u64 = shares()
            .filter(|(s, _)| s == *shard)
            .map(|(_, bytes)| bytes)
            .sum();
        **free < TIMES_ON_DISK * needed
    };
    let full = report.free_bytes.iter().find(is_full);
    let full = full.map(|(shard, _)| format!("shard {shard} lacks the disk space"));
    let children = "its much larger child tables would have to be copied too; LOCK=NONE does that";
    let children = (may_block && all - own > OTHER_ROWS_MAX * own).then(|| children.to_string());
    report.obstacles.first().cloned().or(full).or(children)
}

impl DdlExecutor<'_> {
    /// Plans and checks the job. The inner error says why the table cannot be rebuilt online.
    pub(super) async fn plan_online_rebuild(
        &mut self,
        request: AlterRequest<'_>,
        probed: &ProbedAlter,
    ) -> Result<Result<NewReshard, String>, ExecError> {
        let table = request.table;
        let catalog = self.worker.catalog();
        if !catalog.placement_has(&table.placement, Capability::Binlog) {
            return Ok(Err("tables on PostgreSQL are altered in place".to_string()));
        }
        if let Some(lock @ ("SHARED" | "EXCLUSIVE")) = request.clauses.lock {
            return Ok(Err(format!("the statement has LOCK={lock}")));
        }
        if catalog
            .check_unlocked(std::slice::from_ref(&table.name))
            .is_err()
        {
            return Ok(Err("the statement resumes an earlier job".to_string()));
        }
        if catalog.databases.contains_key(MOVE_DATABASE) {
            return Ok(Err(format!("a user database is named {MOVE_DATABASE}")));
        }
        let renamed = self
            .alteration(request.actions, request.run)
            .with_new_names(table);
        let mut altered = Table {
            auto_increment: schema::key::auto_increment(&probed.definition),
            definition: probed.definition.clone().into(),
            ..renamed.clone()
        };
        self.record_foreign_keys(&mut altered);
        let time_zone = self.client.settings.all.get("time_zone");
        let planned = RebuildRequest {
            table,
            renamed: &renamed,
            altered: catalog.without_outdated_options(altered),
            create: &probed.create,
            columns: request.retained_columns(),
            statement: &String::from_utf8_lossy(request.run.text),
            clauses: request.clauses,
            sql_mode: &self.sql_mode_on(self.shards_of(table)[0]).await?,
            time_zone: time_zone.unwrap_or_default().trim_matches('\''),
            time: self
                .clock
                .as_deref()
                .or(self.client.settings.all.get("timestamp")),
            postpones_cutover: self.client.online_ddl == OnlineDdlMode::Postpone,
        };
        let mut job = match plan_rebuild(&catalog, planned) {
            Ok(job) => job,
            Err(refusal) => return Ok(Err(refusal.to_string())),
        };
        let is_checked_late = job.conversion().is_some_and(|(_, c)| c.needs_index_check);
        if is_checked_late && catalog.is_streaming() && self.client.ddl.keeps_rows {
            return Ok(Err(
                "the change stream needs its unique keys verified first".to_string(),
            ));
        }
        let sql = request.clauses.with_default_options(request.run.text);
        job.set_streamed(Vec::from_iter(self.stream_statement(&sql).await?));
        let shared = &self.worker.shared;
        let report = run_preflight(shared.meta.clone(), shared.directory.clone(), &mut job);
        let report = self.cancellable(report).await?;
        let report = report.map_err(|why| DdlError::RebuildNotStarted {
            table: table.name.to_string(),
            why: why.to_string(),
        })?;
        let is_optional = request.clauses.lock.is_none() && job.goal == Goal::CutOver;
        Ok(obstacle(&report, is_optional && !request.changes_key).map_or(Ok(job), Err))
    }

    /// Starts the job and waits for it. The lock makes other DDL on the table wait meanwhile.
    pub(super) async fn rebuild(
        &mut self,
        name: &TableName,
        job: NewReshard,
        lock: DdlLock,
    ) -> Result<(), ExecError> {
        let started = self.propose(Command::StartReshard(job)).await;
        let done = match started {
            Ok(catalog) => match catalog.reshards.iter().find(|(_, r)| r.moves(name)) {
                Some((id, _)) => self.await_rebuild(*id, name).await,
                None => Err(DdlError::JobCancelled.into()),
            },
            Err(refused) => Err(refused),
        };
        lock.release().await;
        done
    }

    /// Returns the unfinished rebuild that this statement has started earlier, if there is one.
    pub(super) fn running_rebuild(&self, name: &TableName, run: Run<'_>) -> Option<JobId> {
        let catalog = self.worker.catalog();
        let mut jobs = catalog.reshards.iter();
        let found = jobs.find(|(_, job)| {
            let conversion = job.spec.conversion();
            conversion.is_some_and(|(t, c)| t == name && c.statement.as_bytes() == run.text)
                && job.spec.goal != Goal::Finished
                && !is_applied(&catalog, job)
        });
        found.map(|(id, _)| *id)
    }

    /// Waits until the job has applied the change or has ended. KILL cancels the job; it outlasts a lost
    /// connection, as a server's ALTER TABLE does.
    pub(super) async fn await_rebuild(
        &mut self,
        job: JobId,
        name: &TableName,
    ) -> Result<(), ExecError> {
        let wait = self.rebuild_result(job, name);
        match self.cancellable(wait).await {
            Ok(result) => result?,
            Err(stop) => {
                let is_killed = self.client.info.kill_state() != Kill::No
                    && !self.worker.shared.registry.is_draining();
                let driver = 0;
                let step = ReshardStep::Cancel;
                // After the cutover it is too late, as it is for a server that is committing the change.
                let is_late = is_killed
                    && self
                        .propose(Command::Reshard { job, driver, step })
                        .await
                        .is_err()
                    && self
                        .worker
                        .shared
                        .catalog()
                        .reshards
                        .get(&job)
                        .is_some_and(|r| r.phase.is_cut_over());
                if !is_late {
                    return Err(stop);
                }
            }
        }
        let catalog = self.worker.shared.catalog();
        self.worker.set_catalog(catalog.clone());
        self.await_propagation(catalog.epoch).await;
        self.client.ddl.changed.push(name.clone());
        self.client.ddl.outdated_undo_logs.push(name.clone());
        let is_open =
            |r: &Reshard| r.spec.goal == Goal::CutOver && r.spec.limits.rollback_window_s > 0;
        if catalog.reshards.get(&job).is_some_and(|r| is_open(r)) {
            let table = name.to_string();
            let job = job.0;
            self.notes
                .note(&DdlError::RebuildReversible { table, job }.into());
        }
        Ok(())
    }

    async fn rebuild_result(&self, id: JobId, name: &TableName) -> Result<(), ExecError> {
        let meta = &self.worker.shared.meta;
        let mut catalogs = meta.watch();
        // This proxy's copy may be older than the catalog that has the job.
        let epoch = self.worker.catalog().epoch;
        catalogs
            .wait_for(|c| c.epoch >= epoch)
            .await
            .map_err(|_| ExecError::Gone)?;
        loop {
            let catalog = catalogs.borrow_and_update().clone();
            let Some(job) = catalog.reshards.get(&id) else {
                break;
            };
            if is_applied(&catalog, job) {
                return Ok(());
            }
            if let Some(failure) = job.failure.as_ref().filter(|_| job.phase.is_cut_over()) {
                let state = meta.state().await?;
                if state
                    .reshards
                    .get(&id)
                    .is_some_and(|p| p.stage == STAGE_NO_ROLLBACK)
                {
                    let why = failure.message.clone();
                    let table = name.to_string();
                    let job = id.0;
                    return Err(DdlError::RebuildNotRolledBack { why, table, job }.into());
                }
            }
            if let Ok(Err(_)) = tokio::time::timeout(ROLLBACK_POLL, catalogs.changed()).await {
                return Err(ExecError::Gone);
            }
        }
        let state = meta.state().await?;
        let record = state.job_history.iter().rev().find(|r| r.job == id);
        match record.map(|r| (r.ended, &r.error_code, &r.error)) {
            Some((_, Some((code, sqlstate)), message)) => Err(ExecError::Server(packet_of(
                *code,
                sqlstate,
                message.clone(),
            ))),
            Some((Some((_, JobOutcome::Completed)), ..)) => Ok(()),
            _ => Err(DdlError::JobCancelled.into()),
        }
    }
}
