//! Plans an ALTER TABLE: asks a server what the statement would do, and chooses how it runs
//! (docs/decisions/schema-changes.md).

use crate::config::DDL_TIMEOUT;
use crate::ddl::DdlExecutor;
use crate::ddl::alter::revert::is_revertible;
use crate::ddl::lock::ddl_lock::DdlLock;
use crate::ddl::lock::lock_tables::toggles_keys;
use crate::exec::Run;
use crate::session::ExecError;
use crate::session::ddl_state::OnlineDdlMode;
use catalog::reshard::NewReshard;
use catalog::{Capability, JobId, JobKind, Rejected, SameName, ShardId, Table, TableDefinition};
use errors::DdlError;
use futures_util::future::join_all;
use meta_client::MetaError;
use router::parse::tokens::is_word;
use router::plan::ddl::alter_method::{AlterFacts, AlterMethod, ServerAlgorithm};
use schema::alter_probe::{ProbeOutcome, ProbedAlter, drop_copy, probe};
use schema::definition_change::{DefinitionChange, retained_columns};
use schema::size::current_table_size;
use shard::{EngineCommand, ServerConn, ShardError};
use sql::ddl::{AlterAction, AlterClauses};
use sql::ident::name_of;
use txn::undo::policy::is_set_up_ahead;

/// A table with this many bytes on one shard is large, however few rows it has.
const LARGE_BYTES: u64 = 64 << 20;

/// An ALTER TABLE, CREATE INDEX or DROP INDEX that is being planned.
#[derive(Clone, Copy)]
pub(super) struct AlterRequest<'a> {
    pub table: &'a Table,
    pub actions: &'a [AlterAction],
    pub clauses: &'a AlterClauses,
    pub run: Run<'a>,
    /// True if rows could be on the wrong shard after a change in place.
    pub changes_key: bool,
}

/// How a statement runs.
pub(super) enum AlterPlan {
    /// The shards apply it to the table itself.
    OnShards(ShardPlan),
    /// A resharding job rebuilds the table, under the DDL lock.
    Rebuild {
        job: Box<NewReshard>,
        lock: Box<DdlLock>,
    },
}

/// How the shards apply a statement.
pub(super) struct ShardPlan {
    pub method: AlterMethod,
    /// True if the table's undo logs stay valid.
    pub keeps_undo_logs: bool,
    /// Why the table is not rebuilt online, if writers are blocked for that reason.
    pub blocks_because: Option<String>,
}

/// Returns the unfinished job of the same statement.
fn job_of<'c>(
    catalog: &'c catalog::Catalog,
    request: AlterRequest<'_>,
) -> Option<&'c catalog::Job> {
    let is_same = |text: &str| text.as_bytes() == request.run.text;
    catalog.jobs.values().find(|job| {
        job.works_on(&request.table.name)
            && matches!(&job.kind, JobKind::Ddl(d) if is_same(&d.statement))
    })
}

impl ShardPlan {
    /// The plan for a statement whose effect is unknown.
    pub(super) fn unknown(method: AlterMethod) -> Self {
        Self {
            method,
            keeps_undo_logs: false,
            blocks_because: None,
        }
    }
}

impl AlterRequest<'_> {
    /// Returns the old and the new name of each column that the statement retains.
    pub(super) fn retained_columns(&self) -> Vec<(String, String)> {
        retained_columns(
            &self.table.definition,
            self.actions,
            &self.clauses.dropped_columns,
        )
    }

    /// Returns true for a DROP INDEX statement that names no unique key.
    fn drops_plain_index(&self) -> bool {
        let Run { text, lexed, .. } = self.run;
        let keys = &self.table.definition.unique_keys;
        let mut names = lexed.tokens.iter().filter_map(|t| name_of(text, *t));
        let first = lexed.tokens.first();
        first.is_some_and(|t| is_word(text, *t, b"DROP"))
            // In another character set, the name would not compare equal.
            && text.is_ascii()
            && !names.any(|name| keys.iter().any(|key| key.name.is_name(&name)))
    }

    /// Returns true for CREATE INDEX without UNIQUE, whose effect is known without a trial run.
    fn creates_plain_index(&self) -> bool {
        let Run { text, lexed, .. } = self.run;
        matches!(lexed.tokens[..], [first, second, ..]
            if is_word(text, first, b"CREATE") && is_word(text, second, b"INDEX"))
    }

    /// Falls back to `plan`, unless the statement needs the rebuild that is impossible for the reason `why`.
    fn without_rebuild(&self, why: &str, plan: ShardPlan) -> Result<AlterPlan, ExecError> {
        if self.changes_key {
            let table = self.table.name.to_string();
            let why = why.to_string();
            return Err(DdlError::AlterShardingKey { table, why }.into());
        }
        Ok(AlterPlan::OnShards(plan))
    }
}

impl DdlExecutor<'_> {
    /// Chooses how the statement runs.
    pub(super) async fn plan_alter(
        &mut self,
        request: AlterRequest<'_>,
    ) -> Result<AlterPlan, ExecError> {
        let table = request.table;
        let clauses = request.clauses;
        let catalog = self.worker.catalog();
        let direct = || ShardPlan::unknown(AlterMethod::Direct);
        let resumed = job_of(&catalog, request);
        let shards = self.shards_of(table);
        let first = shards
            .first()
            .filter(|s| self.management_login(**s).is_some());
        let Some(&first) = first.filter(|_| !self.is_under_locks()) else {
            let why = "the session holds table locks, or a shard has no management account";
            return request.without_rebuild(why, direct());
        };
        // A shard that has applied the statement would not accept it again.
        if resumed.is_some_and(|job| !job.changed_shards(true).is_empty()) {
            return request.without_rebuild("a job has begun to apply it", direct());
        }
        let must_stay_online = request.changes_key
            || clauses.lock == Some("NONE")
            || self.client.online_ddl == OnlineDdlMode::Postpone
            || self.is_large(table, &shards).await?;
        let unknown = ShardPlan::unknown(if must_stay_online {
            AlterMethod::Direct
        } else {
            AlterMethod::Small
        });
        let has_undo_logs = is_set_up_ahead(&catalog, self.worker.flavor.get());
        let is_adapted = !catalog.placement_has(&table.placement, Capability::NativeSql);
        if !(must_stay_online || has_undo_logs || is_adapted) || !self.client.ddl.changed.is_empty()
        {
            return request.without_rebuild("it has already changed another table", unknown);
        }
        if !clauses.fits_empty_copy
            || request.creates_plain_index() && !must_stay_online && !is_adapted
        {
            return self.plan_unprobed(request, unknown);
        }
        let is_resumed = resumed.is_some();
        let lock = self.lock_for_planning(table, first, is_resumed).await?;
        let probed = match self.probe_on(first, request).await? {
            Ok(probed) => probed,
            Err(error) => {
                lock.release().await;
                return request.without_rebuild(&format!("a trial run failed: {error}"), unknown);
            }
        };
        if is_adapted && let Err(error) = self.validate_on_adapters(request, &probed).await {
            lock.release().await;
            return Err(error);
        }
        let keeps_undo_logs =
            without_defaults(&probed.definition) == without_defaults(&table.definition);
        // MariaDB stores a long unique key in a hidden column.
        self.client.ddl.keeps_rows |=
            clauses.only_adds_indexes && !probed.create.contains("USING HASH");
        let facts = AlterFacts {
            algorithm: self.algorithm_for_writers(clauses, probed.algorithm),
            may_diverge: shards.len() > 1 && can_fail(request, &probed),
            outdates_undo_logs: has_undo_logs && !keeps_undo_logs,
            must_stay_online,
        };
        let mut plan = ShardPlan {
            method: facts.method(),
            keeps_undo_logs,
            blocks_because: None,
        };
        if plan.method == AlterMethod::Rebuild || request.changes_key {
            match self.plan_online_rebuild(request, &probed).await? {
                Ok(job) => {
                    return Ok(AlterPlan::Rebuild {
                        job: Box::new(job),
                        lock: Box::new(lock),
                    });
                }
                Err(why) => plan = fall_back(request, facts, plan, why)?,
            }
        }
        lock.release().await;
        Ok(AlterPlan::OnShards(plan))
    }

    /// Counts a long change in place as blocking if the change stream holds writes until its end.
    fn algorithm_for_writers(
        &self,
        clauses: &AlterClauses,
        algorithm: ServerAlgorithm,
    ) -> ServerAlgorithm {
        let holds_writes = self.worker.catalog().is_streaming() && !self.client.ddl.keeps_rows;
        match algorithm {
            ServerAlgorithm::InPlace if holds_writes && !clauses.only_drops_indexes => {
                ServerAlgorithm::Blocking
            }
            _ => algorithm,
        }
    }

    /// Checks that PostgreSQL can hold the new definition. Its shards come last, so a statement that the rows
    /// may not fit is tried there first, unless the other shards could revert it.
    async fn validate_on_adapters(
        &self,
        request: AlterRequest<'_>,
        probed: &ProbedAlter,
    ) -> Result<(), ExecError> {
        let name = &request.table.name;
        let catalog = self.worker.catalog();
        schema::adapted_definition(name, &probed.create).map_err(errors::ClientError::from)?;
        if is_revertible(request.actions, request.run) || !can_fail(request, probed) {
            return Ok(());
        }
        let arguments = [
            &*name.database,
            &name.table,
            &probed.create,
            &String::from_utf8_lossy(request.run.text),
        ];
        for shard in self
            .shards_of(request.table)
            .into_iter()
            .filter(|shard| !catalog.shard_has(*shard, Capability::NativeSql))
        {
            let trial = async {
                let mut conn = self.connect_for_ddl(&self.ddl_login(shard)?).await?;
                conn.ask_engine(EngineCommand::TryAlter, &arguments).await
            };
            self.cancellable(trial).await??;
        }
        Ok(())
    }

    /// Plans a statement that cannot be tried on an empty copy of its table.
    fn plan_unprobed(
        &self,
        request: AlterRequest<'_>,
        mut plan: ShardPlan,
    ) -> Result<AlterPlan, ExecError> {
        let why = "a rebuild cannot add or drop foreign keys, partition the table, or use IGNORE or ORDER BY";
        let checks = self.client.settings.all.get("foreign_key_checks");
        let adds_key = request
            .actions
            .iter()
            .any(|a| matches!(a, AlterAction::ForeignKey(_)));
        if adds_key
            && plan.method == AlterMethod::Direct
            && checks.is_none_or(crate::session::settings::is_on)
        {
            let advice = "the server validates a new foreign key by copying the table; \
                          foreign_key_checks = 0 skips that";
            plan.blocks_because = Some(advice.to_string());
        }
        plan.keeps_undo_logs = toggles_keys(request.run)
            || request.creates_plain_index()
            || request.drops_plain_index() && !self.is_parent_or_child(&request.table.name);
        request.without_rebuild(why, plan)
    }

    /// Returns true if copying the table on some shard takes too long to buffer statements meanwhile.
    async fn is_large(&self, table: &Table, shards: &[ShardId]) -> Result<bool, ExecError> {
        let rows_min = self.worker.catalog().integer_setting("online_ddl_rows_min");
        let size = async |shard: &ShardId| {
            let read = async |conn: &mut ServerConn| current_table_size(conn, &table.name).await;
            self.read_metadata(*shard, read).await.ok()?
        };
        let sizes = join_all(shards.iter().map(size));
        let sizes = self.cancellable(sizes).await?;
        // The job reports a shard that does not respond.
        Ok(sizes
            .iter()
            .flatten()
            .any(|s| s.rows >= rows_min || s.bytes >= LARGE_BYTES))
    }

    /// Takes the DDL lock. Fails, and asks for a restart where that helps, if another job has the table.
    async fn lock_for_planning(
        &mut self,
        table: &Table,
        shard: ShardId,
        has_own_job: bool,
    ) -> Result<DdlLock, ExecError> {
        let objects = [table.name.clone()];
        let lock = self.acquire_ddl_lock(&objects, Some(&shard)).await?;
        match self.worker.catalog().check_unlocked(&objects) {
            Err(busy) if !has_own_job => {
                if let Rejected::Busy(job, ..) = &busy {
                    self.record_conflict(JobId(*job), &objects, Some(&shard))
                        .await;
                }
                lock.release().await;
                Err(MetaError::from(busy).into())
            }
            _ => Ok(lock),
        }
    }

    /// Tries the statement on an empty copy. The outer error is the client's; the inner one only means that
    /// the effect is unknown.
    async fn probe_on(
        &self,
        shard: ShardId,
        request: AlterRequest<'_>,
    ) -> Result<Result<ProbedAlter, ShardError>, ExecError> {
        let trial = async {
            let mut manager = self.connect_for_definitions(shard).await?;
            // SQL from the client runs only with the user's own privileges.
            let mut user = self.connect_for_ddl(&self.ddl_login(shard)?).await?;
            probe(
                &mut user,
                &mut manager,
                request.table,
                request.run.text,
                request.clauses,
            )
            .await
        };
        let outcome = self.cancellable(trial).await;
        if outcome.is_err() {
            let discard = async {
                drop_copy(&mut self.connect_privileged(shard).await?, request.table).await
            };
            // `shardctl inspect` reports a copy that remains.
            let _ = tokio::time::timeout(DDL_TIMEOUT, discard).await;
        }
        match outcome? {
            Ok(ProbeOutcome::Altered(probed)) => Ok(Ok(probed)),
            Ok(ProbeOutcome::Invalid(err)) => Err(ExecError::Server(err)),
            Err(error @ ShardError::Server { .. }) => Ok(Err(error)),
            // A change that may block for hours must not start just because a connection was lost.
            Err(error) => Err(error.into()),
        }
    }
}

/// Returns a definition without the column defaults that undo triggers do not depend on: all but an ENUM's.
fn without_defaults(definition: &TableDefinition) -> TableDefinition {
    let mut definition = definition.clone();
    for column in &mut definition.columns {
        if column.base_type() != "enum" {
            column.default = None;
        }
    }
    definition
}

/// Returns true if existing rows may not fit the new definition.
fn can_fail(request: AlterRequest<'_>, probed: &ProbedAlter) -> bool {
    let columns = request.retained_columns();
    let names = columns.iter().map(|(old, new)| (old, new));
    let change = DefinitionChange::new(&request.table.definition, &probed.definition, names);
    request.clauses.has_check || change.can_fail()
}

/// Adapts the plan of a statement that cannot run as an online rebuild for the reason `why`.
fn fall_back(
    request: AlterRequest<'_>,
    facts: AlterFacts,
    plan: ShardPlan,
    why: String,
) -> Result<ShardPlan, DdlError> {
    let table = request.table.name.to_string();
    let lock = request.clauses.lock;
    let is_blocking = facts.algorithm == ServerAlgorithm::Blocking;
    if request.changes_key {
        return Err(DdlError::AlterShardingKey { table, why });
    }
    if is_blocking && lock == Some("NONE") {
        return Err(DdlError::LockNoneUnsupported { table, why });
    }
    let was_asked_for = matches!(lock, Some("SHARED" | "EXCLUSIVE"));
    Ok(ShardPlan {
        method: AlterMethod::Direct,
        blocks_because: ((is_blocking || facts.outdates_undo_logs) && !was_asked_for)
            .then_some(why),
        ..plan
    })
}
