//! Restores a cluster onto new servers, or only its metadata. Neither needs a running cluster.
//!
//! A restore leaves the metadata in a table on the shards. The first proxy of an empty metadata service
//! imports it ([`import_metadata`]).

mod binlog_load;
mod deferred_indexes;
mod dump_load;
mod handoff;
mod journal;
mod loader;
mod metadata_only;
mod postgres_target;
mod table_copy;
mod tables;
mod target;
mod watchdog;

pub use handoff::import_metadata;
pub use table_copy::ProxyLogin;
pub use tables::{RestoredTable, ScratchServers, TableRestore};

use crate::binlog::table_selection::TableSelection;
use crate::error::{BackupError, failed, refused};
use crate::manifest::{BaseCopy, RestorePoint, StoredFile};
use crate::progress::TransferProgress;
use crate::repository::{ManifestList, Repository};
use crate::restore_points::{PointChoice, PointPlan, ShardChain, Timeline};
use catalog::backup::BackupMethod;
use catalog::{Capability, ShardId, State};
use chrono::{DateTime, NaiveDateTime};
use futures_util::future::{join_all, try_join_all};
use instance::InstanceLogin;
use loader::ShardLoad;
use postgres_target::PostgresTarget;
use serde::Serialize;
use std::collections::{BTreeMap, HashMap};
use std::io::Write;
use target::RestoreTarget;
use watchdog::Watchdog;

/// The length of a cluster's random name, in bytes.
const NAME_BYTES: usize = 16;

/// Parses `2027-01-05 14:30:00`, in UTC, or an RFC 3339 time. Returns Unix milliseconds.
pub fn parse_time(text: &str) -> Result<u64, BackupError> {
    let with_zone = DateTime::parse_from_rfc3339(&text.replace(" +", "+").replace(" -", "-"))
        .ok()
        .map(|time| time.timestamp_millis());
    let parse = |format| NaiveDateTime::parse_from_str(&text.replace('T', " "), format).ok();
    let utc = || parse("%F %T%.f").or_else(|| parse("%F %R"));
    let ms = with_zone.or_else(|| Some(utc()?.and_utc().timestamp_millis()));
    let expected =
        "expected a time such as '2027-01-05 14:30:00' (UTC) or 2027-01-05T15:30:00+01:00";
    ms.and_then(|ms| ms.try_into().ok())
        .ok_or_else(|| BackupError::Refused(expected.to_string()))
}

/// The servers to restore onto.
#[derive(Clone)]
pub struct RestoreServers {
    /// An account with all privileges on each of them.
    pub login: InstanceLogin,
    /// The management account on those that run PostgreSQL.
    pub postgres_login: Option<InstanceLogin>,
    /// The host and port for each shard, by name.
    pub addresses: BTreeMap<String, (String, u16)>,
}

/// How [`ClusterRestore::recover_metadata`] proceeds.
#[derive(Debug, Clone, Copy)]
pub struct MetadataRecoveryOptions {
    /// Only check the shards.
    pub dry_run: bool,
    /// Accept schema changes since the restore point.
    pub force: bool,
}

/// What a restore does, or has done.
#[derive(Debug, Clone, Serialize)]
pub struct RestoreReport {
    /// The time of the restore point, in Unix milliseconds.
    pub point_ms: u64,
    /// The catalog epoch.
    pub epoch: u64,
    /// The shards, in the order of their ids.
    pub shards: Vec<RestoredShard>,
    /// What an administrator should look at.
    pub notes: Vec<String>,
}

/// One shard of a restore.
#[derive(Debug, Clone, Serialize)]
pub struct RestoredShard {
    /// The shard's name.
    pub name: String,
    /// The backup with its base copy.
    pub backup: String,
    /// How that copy was made.
    pub method: BackupMethod,
    /// True if the shard needs a PostgreSQL server.
    pub is_postgres: bool,
    /// The stored size of the copy and the binlogs.
    pub bytes: u64,
    /// The transactions of the restore point.
    pub gtids: String,
}

/// A chosen restore point, and the repository that has it.
pub struct ClusterRestore {
    repository: Repository,
    manifests: ManifestList,
    sizes: HashMap<String, u64>,
    choice: PointChoice,
}

fn base_of<'m>(chain: &ShardChain<'m>) -> Result<&'m BaseCopy, BackupError> {
    let base = chain.parts.first().and_then(|part| part.base.as_ref());
    base.ok_or_else(|| failed("the restore point has no base copy"))
}

impl ClusterRestore {
    /// Reads a repository's manifests.
    pub async fn open(repository: Repository, choice: PointChoice) -> Result<Self, BackupError> {
        repository.check_key()?;
        let manifests = repository.manifests().await?;
        let sizes = repository.file_sizes(None).await?;
        Ok(Self {
            repository,
            manifests,
            sizes,
            choice,
        })
    }

    /// Returns true if the restore point needs MariaDB servers, and false if it needs MySQL.
    pub fn is_mariadb(&self) -> Result<bool, BackupError> {
        Ok(self.plan()?.manifest.mariadb)
    }

    fn timeline(&self, damaged: Option<&str>) -> Timeline<'_> {
        let intact = |file: &StoredFile| {
            self.sizes.get(&file.path) == Some(&file.bytes) && Some(file.path.as_str()) != damaged
        };
        Timeline::new(self.manifests.iter(), intact)
    }

    fn plan(&self) -> Result<PointPlan<'_>, BackupError> {
        let plan = self.timeline(None).plan(&self.choice);
        // The last points could be the unreadable ones.
        if let (Some(path), PointChoice::Latest, Ok(_)) =
            (self.manifests.damaged.first(), &self.choice, &plan)
        {
            let nearest = self.timeline(None).describe_nearest(u64::MAX);
            return refused(format!(
                "the file {path} is damaged or altered; {nearest}: pass it to --to-time"
            ));
        }
        // Names a file if the point would be usable with all files.
        let complete = || {
            Timeline::new(self.manifests.iter(), |_| true)
                .plan(&self.choice)
                .ok()
        };
        plan.map_err(|error| {
            let needed = complete().into_iter().flat_map(|plan| {
                let parts = plan.shards.into_values().flat_map(|chain| chain.parts);
                parts
                    .flat_map(|part| part.files())
                    .chain([&plan.point.state])
            });
            let mut lost = needed.filter(|file| self.sizes.get(&file.path) != Some(&file.bytes));
            match lost.next() {
                Some(file) => error.on(&format!("the file {} is missing or truncated", file.path)),
                None => match self.manifests.damaged.first() {
                    Some(path) => error.on(&format!("the file {path} is damaged or altered")),
                    None => error,
                },
            }
        })
    }

    /// Adds the nearest usable restore point to the error about a damaged file.
    fn explain(&self, error: BackupError, point: &RestorePoint) -> BackupError {
        let BackupError::Damaged { path, .. } = &error else {
            return error;
        };
        let nearest = self.timeline(Some(path)).describe_nearest(point.time_ms);
        BackupError::Refused(format!("{error}; {nearest}, once that file is removed"))
    }

    /// Describes the restore.
    ///
    /// # Errors
    /// The chosen point is not usable. The error names the nearest one that is.
    pub fn report(&self) -> Result<RestoreReport, BackupError> {
        let plan = self.plan()?;
        let mut shards = Vec::new();
        for (chain, part) in plan.shards.values().zip(plan.point.shards.values()) {
            shards.push(RestoredShard {
                name: part.name.clone(),
                backup: chain.backup.to_string(),
                method: base_of(chain)?.method,
                is_postgres: base_of(chain)?.is_postgres,
                bytes: chain
                    .parts
                    .iter()
                    .flat_map(|part| part.files())
                    .map(|file| file.bytes)
                    .sum(),
                gtids: part.gtids.clone(),
            });
        }
        let point_ms = match self.choice {
            PointChoice::Time(ms) => ms.clamp(plan.point.time_ms, plan.point.until_ms),
            _ => plan.point.until_ms,
        };
        Ok(RestoreReport {
            point_ms,
            epoch: plan.point.epoch,
            shards,
            notes: Vec::from_iter(self.repository.authentication_warning()),
        })
    }

    async fn read_state(&self, point: &RestorePoint) -> Result<State, BackupError> {
        let text = self
            .repository
            .read_file(&point.state)
            .await
            .map_err(|e| self.explain(e, point))?;
        let unreadable =
            |e| BackupError::Refused(format!("{} is from another version: {e}", point.state.path));
        serde_json::from_slice(&text).map_err(unreadable)
    }

    /// Checks the servers as [`Self::run`] does, and changes nothing.
    pub async fn dry_run(&self, servers: &RestoreServers) -> Result<RestoreReport, BackupError> {
        let plan = self.plan()?;
        let state = self.read_state(plan.point).await?;
        let addresses = assign(plan.point, servers)?;
        check_targets(&plan, &state.catalog, servers, &addresses).await?;
        self.report()
    }

    /// Restores the point as a new cluster.
    ///
    /// # Errors
    /// A server is not empty or of another kind, or a file is damaged. A repeated restore continues.
    pub async fn run(
        &self,
        servers: &RestoreServers,
        progress: &TransferProgress,
    ) -> Result<RestoreReport, BackupError> {
        let plan = self.plan()?;
        let mut report = self.report()?;
        let mut state = self.read_state(plan.point).await?;
        let addresses = assign(plan.point, servers)?;
        let (mut targets, postgres) =
            check_targets(&plan, &state.catalog, servers, &addresses).await?;
        progress.begin("restoring");
        progress.expect_bytes(report.shards.iter().map(|shard| shard.bytes).sum());
        let watchdog = Watchdog::new(&targets, progress);
        let chains = plan.shards.iter();
        let chains = chains.filter(|(id, _)| state.catalog.shard_has(**id, Capability::Binlog));
        let mut loads = Vec::new();
        for (target, (_, chain)) in targets.iter_mut().zip(chains) {
            loads.push(ShardLoad {
                repository: &self.repository,
                chain,
                base: base_of(chain)?,
                selection: &TableSelection::All,
                target,
                progress,
            });
        }
        let dumps = postgres
            .iter()
            .map(|target| target.load(&self.repository, &state.catalog, progress));
        let loading = async { tokio::try_join!(load_shards(loads), try_join_all(dumps)) };
        let loaded = watchdog.guard(loading).await;
        for target in &targets {
            target.reset_globals().await;
        }
        let (notes, _) = loaded.map_err(|error| self.explain(error, plan.point))?;
        report.notes.extend(notes);
        progress.begin("finishing");
        report.notes.extend(losses(&state));
        let mut name = [0; NAME_BYTES];
        aws_lc_rs::rand::fill(&mut name).map_err(failed)?;
        state.relocate(hex::encode(name), &addresses);
        state.catalog.backups.restored_ms = Some(report.point_ms);
        let handing_over = hand_over(&mut targets, &postgres, &mut state);
        report.notes.extend(watchdog.guard(handing_over).await?);
        Ok(report)
    }

    /// Prepares the backed-up cluster's own shards for a new metadata service, after all its nodes were lost.
    pub async fn recover_metadata(
        &self,
        login: &InstanceLogin,
        options: MetadataRecoveryOptions,
    ) -> Result<RestoreReport, BackupError> {
        let point = self.plan()?.point;
        let state = self.read_state(point).await?;
        metadata_only::recover(point, state, login, options).await?;
        self.report()
    }

    /// Writes the base copy of a shard: SQL, or the stream of a physical backup.
    pub async fn extract(
        &self,
        shard: &str,
        out: &mut impl Write,
        progress: &TransferProgress,
    ) -> Result<(), BackupError> {
        let plan = self.plan()?;
        let mut chains = plan.shards.values().zip(plan.point.shards.values());
        let Some((chain, _)) = chains.find(|(_, part)| part.name == shard) else {
            return refused(format!("the restore point has no shard {shard}"));
        };
        let files = &base_of(chain)?.files;
        progress.begin("extracting");
        progress.expect_bytes(files.iter().map(|file| file.bytes).sum());
        for file in files {
            let content = self
                .repository
                .read_file(file)
                .await
                .map_err(|e| self.explain(e, plan.point))?;
            out.write_all(&content)
                .and_then(|()| out.flush())
                .map_err(failed)?;
            progress.advance(file.bytes).await;
        }
        Ok(())
    }
}

/// Loads all shards, and returns notes.
async fn load_shards(mut loads: Vec<ShardLoad<'_>>) -> Result<Vec<String>, BackupError> {
    let rows = loads.iter_mut().map(async |load| {
        let loaded = load.load_rows().await;
        loaded.map_err(|error| error.on(&load.target.label))
    });
    let mut notes = Vec::from_iter(try_join_all(rows).await?.into_iter().flatten());
    // One shard's error must not interrupt the others now, which would then start again.
    let replays = loads.iter_mut().map(async |load| {
        let replayed = load.roll_forward().await;
        replayed.map_err(|error| error.on(&load.target.label))
    });
    for replayed in join_all(replays).await {
        notes.extend(replayed?);
    }
    Ok(notes)
}

/// Connects to the server of each shard, and checks that it may be overwritten.
async fn check_targets<'m>(
    plan: &PointPlan<'m>,
    catalog: &catalog::Catalog,
    servers: &RestoreServers,
    addresses: &BTreeMap<ShardId, (String, u16)>,
) -> Result<(Vec<RestoreTarget>, Vec<PostgresTarget<'m>>), BackupError> {
    let mut targets = Vec::new();
    let mut postgres = Vec::new();
    for (id, chain) in &plan.shards {
        let address = &addresses[id];
        let base = base_of(chain)?;
        if let Some(shard) = catalog.shards.get(id).filter(|_| base.is_postgres) {
            let database = |id| Some(&catalog.shards.get(id)?.postgres.as_ref()?.database);
            if addresses.iter().any(|(other, same)| {
                other != id && same == address && database(other) == database(id)
            }) {
                return refused(format!(
                    "the server of shard {} is given for another shard too",
                    shard.name
                ));
            }
            postgres.push(
                PostgresTarget::check(servers.postgres_login.as_ref(), address, shard, base)
                    .await?,
            );
        } else {
            targets.push(RestoreTarget::check(&servers.login, address, catalog, plan, *id).await?);
        }
    }
    target::check_distinct(&mut targets).await?;
    Ok((targets, postgres))
}

/// Gives the loaded servers to the cluster of `state`, and returns notes.
async fn hand_over(
    targets: &mut [RestoreTarget],
    postgres: &[PostgresTarget<'_>],
    state: &mut State,
) -> Result<Vec<String>, BackupError> {
    let mut notes = Vec::new();
    for target in postgres {
        target.raise_sequences(state).await;
    }
    for target in targets.iter_mut() {
        handoff::raise_sequences(&mut target.conn, state).await?;
    }
    for target in targets.iter_mut() {
        notes.extend(
            target
                .finish(state)
                .await
                .map_err(|error| error.on(&target.label))?,
        );
    }
    for target in postgres {
        target.release(&state.catalog.cluster).await?;
    }
    for target in targets {
        target.release().await?;
    }
    Ok(notes)
}

/// Returns the address of each of the point's shards.
fn assign(
    point: &RestorePoint,
    servers: &RestoreServers,
) -> Result<BTreeMap<ShardId, (String, u16)>, BackupError> {
    let address = |id: &ShardId, name| Some((*id, servers.addresses.get(name)?.clone()));
    let found = BTreeMap::from_iter(
        point
            .shards
            .iter()
            .filter_map(|(id, part)| address(id, &part.name)),
    );
    if found.len() == point.shards.len() && found.len() == servers.addresses.len() {
        return Ok(found);
    }
    let wanted = Vec::from_iter(
        point
            .shards
            .values()
            .map(|part| format!("--shard {}=HOST:PORT", part.name)),
    );
    refused(format!(
        "each shard of the restore point needs one empty server: pass {}",
        wanted.join(" ")
    ))
}

/// Describes what the new cluster lacks of the backed-up one.
fn losses(state: &State) -> Vec<String> {
    let catalog = &state.catalog;
    let mut notes = Vec::new();
    for (id, job) in &catalog.reshards {
        let outcome = if job.phase.is_cut_over() {
            "is finished"
        } else {
            "is cancelled"
        };
        notes.push(format!(
            "resharding job {} {outcome}: {}",
            id.0, job.spec.text
        ));
    }
    for (id, job) in &catalog.jobs {
        notes.push(format!(
            "job {} was unfinished, see shardctl job list: {}",
            id.0,
            job.statement_text()
        ));
    }
    for server in catalog.external_servers.values() {
        notes.push(format!(
            "the tables on external server {} are not restored",
            server.name
        ));
    }
    notes
}
