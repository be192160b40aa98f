//! Imports one table: starts the job, verifies the table on its shards, and adds it to the catalog.

use super::placement::check_placement;
use super::rows;
use super::target::{OpenShards, TargetShard, VerifyError, quoted};
use crate::Cluster;
use crate::connection::connect;
use crate::refusal::refused;
use catalog::stream::StreamBarrier;
use catalog::{
    Catalog, Change, ChangeResult, Command, JobId, JobLease, JobOrigin, JobState, NewJob,
    NewJobKind, Placement, Rejected, ShardId, ShardProgress, Table, TableDefinition, TableId,
    TableName,
};
use meta_client::MetaError;
use schema::dependents::{SearchScope, TableDistribution, blocking_dependents};
use schema::global_index::check_indexed_keys;
use schema::{difference, key, read, rule, side_effects};
use shard::{ServerConn, ShardError};
use sql::shard_by::{Rule, ShardBy};
use std::sync::Arc;
use std::time::Duration;

/// How long to wait for statements and locks on the table, in seconds.
const LOCK_WAIT_S: u32 = 10;

/// The result of an import or its dry run.
pub(crate) struct ImportResult {
    /// The metadata service's result.
    pub answer: ChangeResult,
    /// Notes on what verification found on the shards.
    pub notes: Vec<String>,
}

/// A request to import one table.
pub(crate) struct ImportParams {
    /// The table to import.
    pub name: TableName,
    pub rule: Rule,
    /// The sharding rule as the user wrote it.
    pub clause: String,
    /// The requesting user, for the audit log.
    pub who: String,
    /// Verify only; change nothing.
    pub dry_run: bool,
}

/// Imports a table. Fails with the reason if the table does not pass verification.
pub(crate) async fn import(
    cluster: &Cluster,
    request: ImportParams,
) -> Result<ImportResult, MetaError> {
    let database = &request.name.database;
    if !cluster.catalog().databases.contains_key(database) {
        return Err(refused(format!(
            "database {database} is not in the catalog: run CREATE DATABASE IF NOT EXISTS {database} through \
             a proxy to register it"
        )));
    }
    let mut result = import_into_database(cluster, request).await?;
    result.notes.extend(snapshot_warning(&cluster.catalog()));
    Ok(result)
}

/// Like [`import`], for a caller that has created the database, or would unless this were a dry run.
pub(super) async fn import_into_database(
    cluster: &Cluster,
    request: ImportParams,
) -> Result<ImportResult, MetaError> {
    let catalog = cluster.catalog();
    check_names(&catalog, &request)?;
    let targets = target_shards(cluster, &catalog, &request)?;
    if request.dry_run {
        let verified = verify(cluster, &catalog, &request, &targets, None).await?;
        let answer = ChangeResult::Done {
            epoch: catalog.epoch,
        };
        let notes = verified.notes();
        return Ok(ImportResult { answer, notes });
    }
    let lease = start_job(cluster, &request, &targets).await?;
    let mut catalogs = cluster.meta.watch();
    let is_cancelled = |catalog: &Arc<Catalog>| {
        let state = catalog.jobs.get(&lease.id).map(|job| job.state);
        matches!(state, Some(JobState::Cancelling { .. }))
            || state.is_none() && !catalog.tables.contains_key(&request.name)
    };
    let done = tokio::select! {
        done = run_job(cluster, &request, lease) => done,
        _ = catalogs.wait_for(is_cancelled) => return Err(cancelled()),
    };
    if let Err(error) = &done {
        end_failed_job(cluster, lease, error).await?;
    }
    done
}

fn cancelled() -> MetaError {
    refused("the import was cancelled by another user")
}

/// Verifies the table and adds it to the catalog. An interrupted attempt is resumed.
pub(super) async fn run_job(
    cluster: &Cluster,
    request: &ImportParams,
    lease: JobLease,
) -> Result<ImportResult, MetaError> {
    let job = lease.id;
    let catalog = cluster.catalog();
    let objects = vec![request.name.clone()];
    let statements = Duration::from_secs(LOCK_WAIT_S.into());
    if let Err(why) = cluster
        .wait_for_epoch(catalog.epoch, objects, statements)
        .await
    {
        return Err(refused(format!(
            "{why}; nothing was changed. Retry when that has finished, or after the proxy is fenced \
             (shardctl proxy list, fence)"
        )));
    }
    let targets = target_shards(cluster, &catalog, request)?;
    let verified = verify(cluster, &cluster.catalog(), request, &targets, Some(job)).await?;
    for target in &targets {
        let done = Command::Progress {
            job,
            shard: target.id,
            progress: ShardProgress::Done,
        };
        let done = done.as_job_owner(job, lease.owner);
        cluster.meta.propose_as(&request.who, done, None).await?;
    }
    let notes = verified.notes();
    let barrier = write_barrier(cluster, &verified.table, &targets).await?;
    let change = Change::FinishImport {
        job,
        table: Box::new((&verified.table).into()),
        next: verified.next,
        barrier,
    };
    let answer = cluster.meta.submit(&request.who, change, None).await?;
    drop(verified);
    Ok(ImportResult { answer, notes })
}

/// Marks the point from which the change stream has the table, unless it is on an external server.
async fn write_barrier(
    cluster: &Cluster,
    table: &Table,
    targets: &[TargetShard],
) -> Result<Option<StreamBarrier>, MetaError> {
    let catalog = cluster.catalog();
    let source = targets
        .iter()
        .find(|target| catalog.shards.contains_key(&target.id));
    let Some(source) = source.filter(|_| catalog.is_streaming() && !table.is_view()) else {
        return Ok(None);
    };
    let mut conn = connect(&source.login).await.map_err(refused)?;
    let create = rebalance::streamed_creation(&mut conn, &table.name)
        .await
        .map_err(refused)?;
    Ok(stream::barrier::write(&cluster.shards, &catalog, vec![create]).await?)
}

/// Warns that tables which enter the cluster with their rows are empty for the change stream's consumers.
pub(super) fn snapshot_warning(catalog: &Catalog) -> Option<String> {
    let warning =
        "warning: the change stream lacks imported rows; its consumers need a new snapshot";
    catalog.is_streaming().then(|| warning.to_string())
}

/// Records the error and removes the job. An import changes nothing until it finishes.
pub(super) async fn end_failed_job(
    cluster: &Cluster,
    lease: JobLease,
    error: &MetaError,
) -> Result<(), MetaError> {
    let job = lease.id;
    let error = error.to_string();
    let report = Change::ReportJobError { job, error };
    cluster.meta.submit("", report, None).await?;
    abandon(cluster, lease).await
}

/// Removes the job, unless it has ended or has another owner.
pub(super) async fn abandon(cluster: &Cluster, lease: JobLease) -> Result<(), MetaError> {
    let abandon = Command::AbandonJob { job: lease.id }.as_job_owner(lease.id, lease.owner);
    match cluster.meta.propose(abandon, None).await {
        Ok(_) | Err(MetaError::Rejected(_)) => Ok(()),
        Err(error) => Err(error),
    }
}

fn check_names(catalog: &Catalog, request: &ImportParams) -> Result<(), MetaError> {
    let name = &request.name;
    if catalog.tables.contains_key(name) {
        return Err(Rejected::Exists(format!("table {name}")).into());
    }
    if rule::named_external_server(catalog, &request.rule.by).is_some() {
        return Ok(());
    }
    let checked = rule::check_shard_names(catalog, &request.rule.by);
    checked.map_err(refused)
}

/// Returns the shards that must have the table.
fn target_shards(
    cluster: &Cluster,
    catalog: &Catalog,
    request: &ImportParams,
) -> Result<Vec<TargetShard>, MetaError> {
    let ids = match &request.rule.by {
        ShardBy::Single { shard: Some(name) } => catalog
            .server_named(name)
            .map(|s| s.id)
            .into_iter()
            .collect(),
        ShardBy::Single { shard: None } => {
            let default_shard = catalog.default_shard(Some(&request.name.database));
            default_shard.into_iter().collect()
        }
        _ => catalog.shard_ids(),
    };
    let target = |id: ShardId| {
        let name = catalog.shard_name(id).to_string();
        let handle = cluster.shard_handle(&name)?;
        let login = handle.privileged_login().clone();
        Ok(TargetShard { id, name, login })
    };
    ids.into_iter().map(target).collect()
}

/// Starts the import job, which blocks access to the table: statements treat the names of a running job as
/// unknown.
async fn start_job(
    cluster: &Cluster,
    request: &ImportParams,
    targets: &[TargetShard],
) -> Result<JobLease, MetaError> {
    let objects = vec![request.name.clone()];
    let command = Command::StartJob(NewJob {
        database: Some(request.name.database.clone()),
        objects: objects.clone(),
        shards: targets.iter().map(|p| p.id).collect(),
        kind: NewJobKind::Import(request.clause.clone()),
        owner: (cluster.incarnation)(),
        origin: Arc::new(JobOrigin {
            user: request.who.clone(),
            is_automatic: true,
            ..JobOrigin::default()
        }),
    });
    let catalog = cluster.meta.propose_as(&request.who, command, None).await?;
    let is_ours = |lease: &JobLease| {
        catalog
            .jobs
            .get(&lease.id)
            .is_some_and(|j| j.objects == objects)
    };
    let ours = catalog.job_leases().find(is_ours);
    ours.ok_or_else(cancelled)
}

/// The result of verifying a table.
struct VerifiedTable {
    table: Table,
    next: Option<u64>,
    rows: u64,
    /// Connections that hold the table locks until they are dropped.
    _locks: Vec<ServerConn>,
}

impl VerifiedTable {
    fn notes(&self) -> Vec<String> {
        let kind = self.table.placement.kind();
        let mut notes = vec![match &self.table.placement {
            Placement::Sharded(_) => {
                format!("{kind}: {} rows are on the correct shards", self.rows)
            }
            Placement::Reference => format!("{kind}: {} rows, identical on every shard", self.rows),
            _ => format!("{kind}: rows are not verified"),
        }];
        if self.table.has_incomplete_index() {
            notes.push("a job builds the global indexes; see shardctl index list".to_string());
        }
        notes.extend(self.next.map(|n| format!("the next id is {n}")));
        notes
    }
}

/// Connects to each target shard and reads its definition of the table.
async fn read_definitions<'a>(
    name: &TableName,
    targets: &'a [TargetShard],
) -> Result<Vec<(&'a TargetShard, TableDefinition, ServerConn)>, MetaError> {
    let mut infos = Vec::new();
    for p in targets {
        let fetch = async {
            let mut conn = connect(&p.login).await?;
            let info = read::table(&mut conn, name).await?;
            Ok::<_, ShardError>((info, conn))
        };
        let (info, conn) = fetch.await.map_err(refused)?;
        let info =
            info.ok_or_else(|| refused(format!("there is no table {name} on {}", p.name)))?;
        infos.push((p, info.definition, conn));
    }
    Ok(infos)
}

async fn verify(
    cluster: &Cluster,
    catalog: &Catalog,
    request: &ImportParams,
    targets: &[TargetShard],
    job: Option<JobId>,
) -> Result<VerifiedTable, MetaError> {
    let name = &request.name;
    let mut infos = read_definitions(name, targets).await?;
    let Some((_, model, _)) = infos.first() else {
        return Err(refused("the cluster has no shards"));
    };
    let model = &model.clone();
    for (p, definition, _) in &infos[1..] {
        if let Some(what) = difference(definition, model, &targets[0].name) {
            return Err(refused(format!("{name} differs on {}: {what}", p.name)));
        }
    }
    let placement = match &request.rule.by {
        ShardBy::Single { .. } if model.view.is_some() => Placement::View(targets[0].id),
        ShardBy::Single { .. } => Placement::Single(targets[0].id),
        ShardBy::Reference => Placement::Reference,
        _ => {
            rule::placement(catalog, Some(&name.database), &request.rule, model).map_err(refused)?
        }
    };
    side_effects::check(catalog, name, &placement, model).map_err(refused)?;
    let table = Table {
        id: TableId(0),
        name: name.clone(),
        placement,
        definition: model.clone().into(),
        auto_increment: key::auto_increment(model),
        options: rule::table_options(&request.rule, model)
            .map_err(refused)?
            .into(),
    };
    if let Some(spread) = TableDistribution::of(&cluster.catalog(), &table.placement) {
        check_no_dependents(name, spread, &mut infos).await?;
    }
    let mut rows = 0;
    let mut next = None;
    if !request.dry_run && !matches!(table.placement, Placement::Single(_) | Placement::View(_)) {
        lock(name, &mut infos).await?;
    }
    match &table.placement {
        Placement::Single(_) | Placement::View(_) => {}
        Placement::Reference => {
            check_no_foreign_keys(name, &mut infos).await?;
            rows = rows::check_identical(name, &mut infos).await?;
            next = rows::next_id(name, &table.auto_increment, &mut infos).await?;
        }
        Placement::Sharded(_) => {
            check_indexed_keys(catalog, &table).map_err(refused)?;
            check_no_foreign_keys(name, &mut infos).await?;
            let shards = targets.iter().map(|target| target.id).collect();
            rows = check_placement(cluster, &table, shards, job).await?;
            rows::check_unique(cluster, catalog, &table, job).await?;
            next = rows::next_id(name, &table.auto_increment, &mut infos).await?;
        }
    }
    let _locks = infos.into_iter().map(|(_, _, conn)| conn).collect();
    Ok(VerifiedTable {
        table,
        next,
        rows,
        _locks,
    })
}

/// Takes a read lock on the table, which waits for transactions that have written to it and blocks new
/// writes.
async fn lock(name: &TableName, infos: &mut OpenShards<'_>) -> Result<(), MetaError> {
    for (p, _, conn) in infos {
        let locked = async {
            let wait = format!("SET SESSION lock_wait_timeout = {LOCK_WAIT_S}");
            conn.run(&wait).await?;
            let sql = format!("LOCK TABLES {} READ", quoted(name));
            conn.run(&sql).await
        };
        let locked: Result<_, ShardError> = locked.await;
        locked.map_err(|e| refused(format!("cannot lock {name} on {}: {e}", p.name)))?;
    }
    Ok(())
}

/// Refuses a table that views or routines use, because they would still see only their own server's rows.
async fn check_no_dependents(
    name: &TableName,
    spread: TableDistribution,
    infos: &mut OpenShards<'_>,
) -> Result<(), MetaError> {
    for (p, _, conn) in infos {
        let found = blocking_dependents(conn, name, spread, &SearchScope::Server)
            .await
            .map_err(VerifyError::from)?;
        if let Some(first) = found.first() {
            return Err(refused(format!(
                "the {first} on {} uses {name} locally, so it would read or change only part of the rows: \
                 drop it",
                p.name
            )));
        }
    }
    Ok(())
}

/// Refuses a table with foreign keys. ALTER TABLE through the proxy verifies that a foreign key stays within
/// one shard; an import does not.
async fn check_no_foreign_keys(
    name: &TableName,
    infos: &mut OpenShards<'_>,
) -> Result<(), MetaError> {
    for (p, definition, conn) in infos {
        let own = definition.foreign_keys.first().map(|k| k.name.clone());
        let found = match own {
            Some(own) => Some(own),
            None => read::referencing_foreign_keys(conn, name)
                .await
                .map_err(VerifyError::from)?
                .pop(),
        };
        if let Some(key) = found {
            return Err(refused(format!(
                "foreign key {key} from or to {name} on {} may cross shards: drop it, import the table, \
                 then add it again with ALTER TABLE through a proxy, which validates it",
                p.name
            )));
        }
    }
    Ok(())
}
