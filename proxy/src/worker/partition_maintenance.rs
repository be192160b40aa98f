//! Starts the jobs that create and expire the partitions of tables with an INTERVAL option.
//!
//! Every proxy does this. The catalog accepts a job only for the partitions that it was planned for, and only
//! one at a time, so each change happens once.

use super::Worker;
use crate::config::DDL_TIMEOUT;
use catalog::partition_job::PartitionCommand;
use catalog::temporal::DateTime;
use catalog::{Catalog, Command, JobOrigin, JobState, NewJob, NewJobKind, Table};
use ddl::utc_now;
use schema::partition::plan::{PartitionPlanner, child_tables};
use schema::partition::{interval, rows};
use schema::rule_clause::rule_of;
use sql::shard_by::PartitionAction;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// How often the tables are checked while the catalog does not change.
const POLL_INTERVAL: Duration = Duration::from_secs(60);
/// The pause after a catalog change, so that a series of changes causes one pass.
const SETTLE: Duration = Duration::from_millis(500);
/// The pause before this proxy tries a change again that was refused, has failed or was cancelled.
const RETRY_INTERVAL: Duration = Duration::from_secs(600);
/// The user of the jobs, in the job list and the audit log.
const USER: &str = "partition maintenance";

/// When each recent change was tried, by table id and description.
type Attempts = HashMap<(u64, String), Instant>;

impl Worker {
    /// Maintains the partitions for the lifetime of the proxy.
    pub(crate) async fn maintain_partitions(&self) {
        let mut updates = self.shared.meta.watch();
        let mut attempts = Attempts::new();
        loop {
            let catalog = updates.borrow_and_update().clone();
            attempts.retain(|_, at| at.elapsed() < RETRY_INTERVAL);
            for table in catalog
                .tables
                .values()
                .filter(|t| t.options.interval.is_some())
            {
                self.maintain_table(&catalog, table, &mut attempts).await;
            }
            supervisor::succeeded();
            let _ = tokio::time::timeout(POLL_INTERVAL, updates.changed()).await;
            tokio::time::sleep(SETTLE).await;
        }
    }

    async fn maintain_table(&self, catalog: &Catalog, table: &Table, attempts: &mut Attempts) {
        let is_free = catalog
            .check_unlocked(std::slice::from_ref(&table.name))
            .is_ok();
        let (Some(now), true) = (utc_now(), is_free) else {
            return;
        };
        let rule = rule_of(catalog, table);
        if let Some(add) = rule.and_then(|rule| interval::due_addition(catalog, &rule, now))
            && self
                .start_maintenance(catalog, table, add, None, attempts)
                .await
        {
            return;
        }
        let is_due = |table: &Table| interval::due_expiry(catalog, table, now).is_some();
        // A parent's rows can be deleted only after its children's.
        if !is_due(table)
            || child_tables(catalog, table)
                .into_iter()
                .any(|child| is_due(child))
        {
            return;
        }
        // One wrong clock must not delete rows.
        let confirmed = self
            .shard_time(catalog, table)
            .await
            .map(|time| time.min(now));
        if let Some((drop, bound)) =
            confirmed.and_then(|now| interval::due_expiry(catalog, table, now))
        {
            self.start_maintenance(catalog, table, drop, Some(bound), attempts)
                .await;
        }
    }

    async fn shard_time(&self, catalog: &Catalog, table: &Table) -> Option<DateTime> {
        let shards = self.shared.shards();
        let handle = shards.get(catalog.shard_name(table.defining_shard(catalog)?))?;
        let read = async {
            let mut conn = txn::undo::driver::connect(handle.privileged_login()).await?;
            rows::utc_time(&mut conn).await
        };
        tokio::time::timeout(DDL_TIMEOUT, read).await.ok()?.ok()?
    }

    /// Hands a change to the job runner. Returns true if a job has started.
    async fn start_maintenance(
        &self,
        catalog: &Catalog,
        table: &Table,
        action: PartitionAction,
        expires_below: Option<String>,
        attempts: &mut Attempts,
    ) -> bool {
        let text = interval::describe(table, &action);
        let attempt = (table.id.0, text.clone());
        let planner =
            PartitionPlanner::new(catalog, table).filter(|_| !attempts.contains_key(&attempt));
        let mut plan = match planner.map(|mut planner| planner.plan(&action)) {
            Some(Ok(Some(plan))) => plan,
            Some(Err(error)) => {
                tracing::warn!(%error, "cannot {text}");
                attempts.insert(attempt, Instant::now());
                return false;
            }
            _ => return false,
        };
        plan.task.expires_below = expires_below;
        self.drop_fences_for_partitions(&plan).await;
        let origin = JobOrigin {
            user: USER.to_string(),
            statement: Some(text.clone()),
            is_automatic: true,
            ..JobOrigin::default()
        };
        let job = NewJob {
            database: Some(table.name.database.clone()),
            shards: plan.shards(),
            objects: plan.objects,
            kind: NewJobKind::Ddl(text),
            owner: 0,
            origin: Arc::new(origin),
        };
        let task = plan.task;
        let state = JobState::Background;
        let start = Command::Partition(PartitionCommand::Start { job, task, state });
        // In a later catalog the option may be gone. Any change of the catalog leads to another pass.
        let is_started = catalog.apply(&start).is_ok()
            && self
                .shared
                .meta
                .propose_as(USER, start, Some(catalog.epoch))
                .await
                .is_ok();
        if is_started {
            attempts.insert(attempt, Instant::now());
        }
        is_started
    }
}
