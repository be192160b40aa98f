//! Deserializes a catalog. Tables are stored with the id of their table group, which is resolved here.

use crate::Rejected;
use crate::administrator::Administrator;
use crate::backup::BackupState;
use crate::definition::TableDefinition;
use crate::foreign_key_rule::ForeignKeyRule;
use crate::format::{LATEST_FORMAT, too_old};
use crate::group::TableGroup;
use crate::job::{Job, JobId};
use crate::model::*;
use crate::record::TableRecord;
use crate::reshard::Reshard;
use crate::routine::StoredRoutine;
use crate::shard::Shard;
use crate::silence::Silence;
use crate::traffic::TrafficRule;
use crate::user::User;
use serde::Deserialize;
use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::sync::Arc;

#[derive(Deserialize)]
pub(crate) struct StoredCatalog {
    epoch: u64,
    last_id: u64,
    shards: BTreeMap<ShardId, Shard>,
    databases: BTreeMap<String, Database>,
    groups: Vec<TableGroup>,
    tables: Vec<TableRecord>,
    rules: Vec<(TableName, PendingRule)>,
    #[serde(default)]
    foreign_key_rules: Vec<(TableName, Vec<ForeignKeyRule>)>,
    #[serde(default)]
    routines: Vec<StoredRoutine>,
    jobs: BTreeMap<JobId, Job>,
    #[serde(default)]
    joining: BTreeMap<ShardId, Shard>,
    #[serde(default)]
    external_servers: BTreeMap<ShardId, Shard>,
    #[serde(default)]
    removed_shards: BTreeMap<ShardId, Shard>,
    #[serde(default)]
    reshards: BTreeMap<JobId, Reshard>,
    #[serde(default)]
    moved: BTreeMap<TableId, u64>,
    #[serde(default)]
    users: BTreeMap<String, User>,
    #[serde(default)]
    traffic: BTreeMap<u64, TrafficRule>,
    #[serde(default)]
    silences: BTreeMap<u64, Silence>,
    #[serde(default)]
    cluster: String,
    #[serde(default)]
    globals: BTreeMap<String, String>,
    #[serde(default)]
    lower_case_names: bool,
    #[serde(default)]
    settings: BTreeMap<String, String>,
    #[serde(default)]
    failover_leader: u64,
    #[serde(default)]
    evacuated_zones: BTreeSet<String>,
    #[serde(default)]
    backups: BackupState,
    #[serde(default)]
    administrators: BTreeMap<String, Administrator>,
    #[serde(default)]
    format: u32,
}

impl TryFrom<StoredCatalog> for Catalog {
    type Error = Rejected;

    fn try_from(s: StoredCatalog) -> Result<Catalog, Rejected> {
        if s.format > LATEST_FORMAT {
            let why = too_old("this version", LATEST_FORMAT, s.format);
            return Err(Rejected::Invalid(why));
        }
        let groups = s.groups.into_iter().map(|g| (g.id, Arc::new(g)));
        let mut catalog = Catalog {
            epoch: s.epoch,
            last_id: s.last_id,
            shards: s.shards,
            databases: s.databases,
            groups: Arc::new(groups.collect()),
            tables: Arc::default(),
            rules: s.rules.into_iter().collect(),
            foreign_key_rules: s.foreign_key_rules.into_iter().collect(),
            routines: Arc::default(),
            jobs: s.jobs,
            joining: s.joining,
            external_servers: s.external_servers,
            removed_shards: s.removed_shards,
            reshards: s.reshards.into_iter().map(|(n, r)| (n, r.into())).collect(),
            moved: Arc::new(s.moved),
            users: Arc::new(s.users),
            traffic: Arc::new(s.traffic),
            silences: Arc::new(s.silences),
            cluster: s.cluster,
            globals: Arc::new(s.globals),
            lower_case_names: s.lower_case_names,
            settings: s.settings,
            failover_leader: s.failover_leader,
            evacuated_zones: s.evacuated_zones,
            backups: s.backups,
            administrators: Arc::new(s.administrators),
            format: s.format,
        };
        catalog.put_routines(s.routines);
        // Share equal definitions, which are common when each tenant has its own database.
        let mut definitions: HashSet<Arc<TableDefinition>> = HashSet::new();
        for mut table in s.tables {
            let name = table.name.clone();
            match definitions.get(&table.definition) {
                Some(known) => table.definition = known.clone(),
                None => drop(definitions.insert(table.definition.clone())),
            }
            let put = catalog.put_record(table);
            put.map_err(|why| Rejected::Invalid(format!("table {name}: {why}")))?;
        }
        Ok(catalog)
    }
}
