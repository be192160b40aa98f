//! Restores some tables into the running cluster. Each shard that held their rows is restored onto a scratch
//! server in turn, and the rows are copied in from there. Nothing is replayed on a live shard.

use super::loader::ShardLoad;
use super::table_copy::{IncomingTable, ProxyLogin};
use super::target::{RestoreTarget, check_distinct};
use super::watchdog::Watchdog;
use super::{ClusterRestore, RestoreReport, base_of};
use crate::binlog::table_selection::{TableDependencies, TableSelection};
use crate::dump_format;
use crate::error::{BackupError, failed, malformed, refused};
use crate::progress::TransferProgress;
use crate::restore_points::{PointPlan, ShardChain};
use catalog::backup::BackupMethod;
use catalog::{Capability, Catalog, Placement, ShardId, State, Table, TableName};
use futures_util::StreamExt;
use instance::InstanceLogin;
use serde::Serialize;
use stats::UtcTimestamp;
use std::collections::BTreeMap;
use std::pin::pin;
use wire::binlog::transactions::{self, EventReader, MAGIC, Meaning};

/// The servers on which shards are restored for a moment.
#[derive(Clone)]
pub struct ScratchServers {
    /// An account with all privileges on each of them.
    pub login: InstanceLogin,
    /// The empty server for all shards that `by_shard` lacks.
    pub common: Option<(String, u16)>,
    /// Servers by the name of their shard. A physical backup needs one that runs on its files.
    pub by_shard: BTreeMap<String, (String, u16)>,
}

/// A request to restore tables.
pub struct TableRestore {
    /// Each table's name at the restore point, and the name that it gets.
    pub tables: Vec<(TableName, TableName)>,
    /// Where the shards are restored.
    pub scratch: ScratchServers,
    /// Where the rows are sent.
    pub proxy: ProxyLogin,
    /// Only check the request and the servers.
    pub dry_run: bool,
}

/// A table that was restored.
#[derive(Debug, Clone, Serialize)]
pub struct RestoredTable {
    /// Its name at the restore point.
    pub table: String,
    /// Its name now.
    pub restored_as: String,
    /// Its number of rows; `None` in a dry run.
    pub rows: Option<u64>,
}

/// Returns the shards from which a table's rows are read.
fn sources(catalog: &Catalog, table: &Table) -> Result<Vec<ShardId>, BackupError> {
    let shards = match &table.placement {
        Placement::Sharded(sharding) => sharding.shards().to_vec(),
        Placement::Single(shard) => vec![*shard],
        Placement::Reference => catalog
            .shards_with(Capability::Binlog)
            .into_iter()
            .take(1)
            .collect(),
        Placement::View(_) => Vec::new(),
    };
    let is_archived = |shard: &ShardId| {
        catalog.shards.contains_key(shard) && catalog.shard_has(*shard, Capability::Binlog)
    };
    if table.is_view() || shards.is_empty() || !shards.iter().all(is_archived) {
        return refused(format!(
            "{} is a view, or was on PostgreSQL or an external server: restore the cluster instead",
            table.name
        ));
    }
    Ok(shards)
}

impl ScratchServers {
    async fn check(
        &self,
        catalog: &Catalog,
        plan: &PointPlan<'_>,
        shard: ShardId,
    ) -> Result<RestoreTarget, BackupError> {
        let name = catalog.shard_name(shard);
        let Some(address) = self.by_shard.get(name).or(self.common.as_ref()) else {
            return refused(format!(
                "shard {name} needs an empty server: pass --scratch HOST:PORT"
            ));
        };
        RestoreTarget::check(&self.login, address, catalog, plan, shard).await
    }
}

impl ClusterRestore {
    /// Restores tables into the running cluster. The report lists the shards that are read.
    ///
    /// # Errors
    /// A table did not exist at the restore point, its new name is taken, or a scratch server is not empty.
    /// A table that is not complete does not get its name.
    pub async fn restore_tables(
        &self,
        request: &TableRestore,
        progress: &TransferProgress,
    ) -> Result<(RestoreReport, Vec<RestoredTable>), BackupError> {
        let plan = self.plan()?;
        let mut report = self.report()?;
        let State {
            catalog, sequences, ..
        } = self.read_state(plan.point).await?;
        let mut incoming = Vec::new();
        let mut by_shard = BTreeMap::<ShardId, Vec<usize>>::new();
        for (name, destination) in &request.tables {
            let Some(source) = catalog.tables.get(name) else {
                return refused(format!(
                    "there was no table {name} at {}: see shardctl backup history",
                    UtcTimestamp(report.point_ms)
                ));
            };
            for shard in sources(&catalog, source)? {
                by_shard.entry(shard).or_default().push(incoming.len());
            }
            let table = IncomingTable {
                source,
                destination,
                proxy: &request.proxy,
                rows: None,
                next_id: sequences.get(&source.id.0).copied().unwrap_or(1),
            };
            table.check().await?;
            incoming.push(table);
        }
        for shard in by_shard.keys() {
            request.scratch.check(&catalog, &plan, *shard).await?;
        }
        report.shards.retain(|shard| {
            by_shard
                .keys()
                .any(|id| catalog.shard_name(*id) == shard.name)
        });
        if !request.dry_run {
            progress.begin("restoring");
            progress.expect_bytes(report.shards.iter().map(|shard| shard.bytes).sum());
            for (shard, positions) in &by_shard {
                let target = request.scratch.check(&catalog, &plan, *shard).await?;
                let own = incoming
                    .iter_mut()
                    .enumerate()
                    .filter(|(at, _)| positions.contains(at));
                let own = own.map(|(_, table)| table).collect();
                let restored = self
                    .restore_shard(&plan.shards[shard], target, own, progress)
                    .await;
                restored.map_err(|error| self.explain(error, plan.point))?;
            }
        }
        let mut tables = Vec::new();
        for table in &incoming {
            let definition = &table.source.definition;
            if !definition.foreign_keys.is_empty() || !definition.triggers.is_empty() {
                let destination = table.destination;
                report.notes.push(format!(
                    "{destination} lacks the foreign keys and triggers of the original"
                ));
            }
            tables.push(RestoredTable {
                table: table.source.name.to_string(),
                restored_as: table.destination.to_string(),
                rows: if request.dry_run {
                    None
                } else {
                    Some(table.finish().await?)
                },
            });
        }
        Ok((report, tables))
    }

    /// Restores what `tables` need of one shard, copies their rows in, and empties the server again.
    async fn restore_shard(
        &self,
        chain: &ShardChain<'_>,
        mut target: RestoreTarget,
        mut tables: Vec<&mut IncomingTable<'_>>,
        progress: &TransferProgress,
    ) -> Result<(), BackupError> {
        check_distinct(std::slice::from_mut(&mut target)).await?;
        let base = base_of(chain)?;
        // In any other copy, a table whose changes were left out would get in the way of its parent's.
        let selection = if base.method == BackupMethod::Logical && base.row_files.is_some() {
            let dependencies = self.dependencies(chain).await?;
            dependencies.select(tables.iter().map(|table| &table.source.name))
        } else {
            TableSelection::All
        };
        let watchdog = Watchdog::new(std::slice::from_ref(&target), progress);
        let mut load = ShardLoad {
            repository: &self.repository,
            chain,
            base,
            selection: &selection,
            target: &mut target,
            progress,
        };
        let loading = async {
            load.load_rows().await?;
            load.roll_forward().await
        };
        let loaded = watchdog.guard(loading).await;
        loaded.map_err(|error| error.on(&target.label))?;
        for table in &mut tables {
            let copied = table.copy_from(target.connect().await?).await;
            copied.map_err(|error| error.on(&format!("cannot copy {}", table.source.name)))?;
        }
        // The restored events must be gone before the scheduler runs again, so after an error it stays off.
        target.clear().await?;
        target.reset_globals().await;
        target.release().await?;
        Ok(target.conn.run("DO RELEASE_ALL_LOCKS()").await?)
    }

    /// Reads the definitions of a logical base copy, and the DDL in the binlog after it.
    async fn dependencies(&self, chain: &ShardChain<'_>) -> Result<TableDependencies, BackupError> {
        let mut dependencies = TableDependencies::default();
        let mut database = String::new();
        let mut head = pin!(self.repository.read_files(base_of(chain)?.parts().head));
        while let Some(content) = head.next().await {
            let (file, content) = content?;
            let mut rest = &content[..];
            while !rest.is_empty() {
                let (_, statement) = dump_format::take(&mut rest).ok_or_else(|| malformed(file))?;
                if let Some(quoted) = statement
                    .strip_prefix(b"USE `")
                    .and_then(|name| name.strip_suffix(b"`"))
                {
                    database = String::from_utf8_lossy(quoted).replace("``", "`");
                } else if statement.starts_with(b"CREATE TABLE ") {
                    dependencies.add_statement(&database, statement);
                }
            }
        }
        let mut reader = EventReader::default();
        let mut binlog = pin!(
            self.repository
                .read_files(chain.parts.iter().flat_map(|part| &part.binlog))
        );
        while let Some(content) = binlog.next().await {
            let (file, content) = content?;
            let mut events = content.strip_prefix(MAGIC).ok_or_else(|| malformed(file))?;
            while !events.is_empty() {
                let event = transactions::take(&mut events).ok_or_else(|| malformed(file))?;
                if let Meaning::Statement(statement) = reader.read(event).map_err(failed)? {
                    dependencies.add_statement(
                        &String::from_utf8_lossy(statement.database),
                        statement.text,
                    );
                }
            }
        }
        Ok(dependencies)
    }
}
