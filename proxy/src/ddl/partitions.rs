//! ADD, DROP, TRUNCATE and REORGANIZE PARTITION, and SET INTERVAL, for tables with a range or list rule.

use super::DdlExecutor;
use super::job::partitions::PartitionOutcome;
use super::table::create::invalid_rule;
use crate::exec::Run;
use crate::session::ExecError;
use crate::worker::partition_maintenance::utc_now;
use catalog::partition_job::PartitionCommand;
use catalog::{Command, GrantLevel, Placement, Privilege, SameName, Sharding, Table, TableName};
use errors::{ClientError, DdlError, PartitionError};
use router::RequiredPrivilege;
use router::plan::engine_limits::check_partition_shards;
use schema::partition::plan::{PartitionPlan, PartitionPlanner, affected_rows, uncovered_rows};
use schema::partition::{interval, rows};
use schema::rule_clause::rule_of;
use sql::ObjectName;
use sql::shard_by::{ClauseError, IntervalOption, PartitionAction};
use std::sync::Arc;

impl DdlExecutor<'_> {
    /// Runs an ALTER TABLE if it manages the partitions of the table's sharding rule. Returns false for any
    /// other, including one for the partitions that the table has on each shard by PARTITION BY.
    pub(super) async fn alter_partitions(
        &mut self,
        table: &ObjectName,
        run: Run<'_>,
    ) -> Result<bool, ExecError> {
        let cursor = run.cursor(self.client);
        let Some(parsed) = PartitionAction::parse(cursor) else {
            return Ok(false);
        };
        let catalog = self.worker.catalog();
        let (name, table) = self.table(table)?;
        let Some(mut planner) = PartitionPlanner::new(&catalog, &table) else {
            if parsed.is_ok_and(|action| action.is_only_for_rules()) {
                let table = name.to_string();
                let why = "it has no RANGE or LIST rule".to_string();
                return Err(PartitionError::UnsupportedPartitionChange { table, why }.into());
            }
            return Ok(false);
        };
        let statement = String::from_utf8_lossy(run.text);
        let own = catalog.jobs.values().find(|job| {
            let is_same = job.objects.first() == Some(&name) && job.statement_text() == statement;
            is_same && job.partition_job().is_some()
        });
        if own.is_none()
            && self
                .is_for_native_partitions(&table, &planner, &parsed)
                .await?
        {
            return Ok(false);
        }
        if self.is_under_locks() {
            return Err(DdlError::DdlUnderLockTables.into());
        }
        let action = parsed.map_err(ClientError::syntax)?;
        if let Some(job) = own {
            self.require(Privilege::Alter, &job.objects)?;
            let outcome = self.resume_partition_job(job.id).await?;
            return self.report_outcome(&name, outcome).map(|()| true);
        }
        // Another job's partitions may be half changed.
        self.check_free(std::slice::from_ref(&name), run).await?;
        if let PartitionAction::SetInterval(option) = action {
            self.set_interval(&table, planner, option, &statement)
                .await?;
            return Ok(true);
        }
        let plan = planner.plan(&action)?;
        planner.notes.iter().for_each(|note| self.notes.note(note));
        if let Some(plan) = plan {
            self.change_partitions(&table, plan, &statement).await?;
        }
        Ok(true)
    }

    /// Decides between the two kinds of partitions. A statement that could mean either is for the native
    /// ones, unless it names partitions.
    async fn is_for_native_partitions(
        &self,
        table: &Table,
        planner: &PartitionPlanner<'_>,
        parsed: &Result<PartitionAction, ClauseError>,
    ) -> Result<bool, ExecError> {
        let shard = table.defining_shard(&self.worker.catalog());
        let is_for_rule = parsed
            .as_ref()
            .is_ok_and(PartitionAction::is_only_for_rules);
        let Some(shard) = shard.filter(|_| !is_for_rule) else {
            return Ok(false);
        };
        let read = async {
            let mut conn = self.connect_privileged(shard).await?;
            rows::native_partitions(&mut conn, &table.name).await
        };
        let native = self.cancellable(read).await??;
        let names = parsed.as_ref().map_or(&[][..], PartitionAction::names);
        if !names.iter().any(|name| planner.position(name).is_some()) {
            return Ok(!native.is_empty());
        }
        match names.iter().find(|name| native.iter().any(|n| n.is_name(name))) {
            None => Ok(false),
            Some(name) => Err(planner
                .unsupported(format!(
                    "the statement names partitions of its sharding rule, but {name} is one of PARTITION BY; \
                     use separate statements, or rename the rule's partition with REORGANIZE PARTITION ... ON"
                ))
                .into()),
        }
    }

    /// Fails unless the user has a privilege on each of the tables. Views only follow their tables.
    fn require(&self, privilege: Privilege, tables: &[TableName]) -> Result<(), ExecError> {
        let grants = self.client.privileges(&self.worker.catalog())?;
        let tables = tables
            .iter()
            .filter(|name| self.find(name).is_some_and(|t| !t.is_view()));
        let mut levels = tables.map(|name| GrantLevel::Table(name.clone()));
        match levels.find(|level| !grants.on(level).has(privilege)) {
            None => Ok(()),
            Some(level) => {
                let missing = RequiredPrivilege::On(privilege.into(), level);
                Err(missing.error(&self.client.user.account()).into())
            }
        }
    }

    async fn change_partitions(
        &mut self,
        table: &Table,
        plan: PartitionPlan,
        statement: &str,
    ) -> Result<(), ExecError> {
        let change = plan.task.change.clone();
        if change.changes_rule() {
            self.require(Privilege::Alter, &plan.objects)?;
        }
        check_partition_shards(&self.worker.catalog(), table, change.after.shards())?;
        // Rows that must move are found before the fence would refuse their writers.
        let may_move = change.emptied.is_empty() && !change.is_catalog_only();
        if may_move
            && self
                .any_table_with_rows(&plan, affected_rows)
                .await?
                .is_some()
        {
            return self.reshard_partitions(table, &plan).await;
        }
        match self.start_partition_job(&plan, statement).await? {
            PartitionOutcome::InUse(_) if may_move => self.reshard_partitions(table, &plan).await,
            outcome => self.report_outcome(&table.name, outcome),
        }
    }

    fn report_outcome(
        &mut self,
        table: &TableName,
        outcome: PartitionOutcome,
    ) -> Result<(), ExecError> {
        match outcome {
            PartitionOutcome::Applied => Ok(()),
            PartitionOutcome::Emptied(other) => {
                let text = format!(
                    "The rows of {table} were deleted, but the partitions remain, because {other} in the \
                     same table group still uses them; run the statement for that table too"
                );
                self.notes.add_warning(text);
                Ok(())
            }
            PartitionOutcome::InUse(other) => Err(PartitionOutcome::in_use_error(table, &other)),
        }
    }

    /// Starts the resharding job for a REORGANIZE PARTITION that moves rows.
    async fn reshard_partitions(
        &mut self,
        table: &Table,
        plan: &PartitionPlan,
    ) -> Result<(), ExecError> {
        if let Some(table) = self.any_table_with_rows(plan, uncovered_rows).await? {
            let table = table.to_string();
            return Err(PartitionError::PartitionRowsUncovered { table }.into());
        }
        let catalog = self.worker.catalog();
        if !self.client.has_global(&catalog, Privilege::Super) {
            let what = "REORGANIZE PARTITION that moves rows between shards";
            let missing = RequiredPrivilege::Global(Privilege::Super, what);
            return Err(missing.error(&self.client.user.account()).into());
        }
        let sharding = Sharding {
            key: table.sharding().map(|s| s.key.clone()).unwrap_or_default(),
            group: Arc::new(plan.task.change.after.clone()),
        };
        let after = Table {
            placement: Placement::Sharded(Box::new(sharding)),
            ..table.clone()
        };
        let rule = rule_of(&catalog, &after).ok_or(DdlError::JobCancelled)?;
        self.start_resharding(table.name.clone(), rule.to_string())
            .await?;
        let text = "Rows must move between shards, so the new partitions take effect at the cutover of a \
                    resharding job; follow it with SHOW RESHARD JOBS";
        self.notes.add_warning(text.to_string());
        Ok(())
    }

    /// Sets or removes the INTERVAL option, after adding the partitions that are due.
    async fn set_interval(
        &mut self,
        table: &Table,
        mut planner: PartitionPlanner<'_>,
        option: Option<IntervalOption>,
        statement: &str,
    ) -> Result<(), ExecError> {
        let catalog = self.worker.catalog();
        let name = &table.name;
        let mut rule = rule_of(&catalog, table).ok_or(DdlError::JobCancelled)?;
        rule.options.interval = option;
        interval::check_shards(&catalog, &rule)?;
        let stored = interval::interval_of(&rule, &table.definition)
            .map_err(|why| invalid_rule(name, why))?;
        if stored.is_some() {
            self.require(Privilege::Alter, &planner.group_members())?;
        }
        if stored.as_ref().is_some_and(|i| i.expire_after.is_some()) {
            self.require(Privilege::Drop, std::slice::from_ref(name))?;
            planner.check_deletable()?;
        }
        let due = utc_now().and_then(|now| interval::due_addition(&catalog, &rule, now));
        if let Some(plan) = due.map(|add| planner.plan(&add)).transpose()?.flatten() {
            // Under the client's text, repeating the statement would only resume this job.
            let text = format!("create the partitions for {statement}");
            self.start_partition_job(&plan, &text).await?;
        }
        let command = Command::Partition(PartitionCommand::SetInterval(name.clone(), stored));
        let epoch = self.propose(command).await?.epoch;
        self.await_propagation(epoch).await;
        Ok(())
    }
}
