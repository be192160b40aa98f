//! Moves a whole database to an external server.

use super::{ReshardParams, start};
use crate::Cluster;
use crate::refusal::refused;
use admin_types::reshard::TableRule;
use catalog::ChangeResult;
use catalog::global_index::is_index_table;
use meta_client::MetaError;
use sql::shard_by::{Rule, ShardBy};

/// Plans or starts one job that gives every table of `database` the rule `SINGLE ON server`.
pub(crate) async fn leave(
    cluster: &Cluster,
    database: &str,
    server: &str,
    mut request: ReshardParams,
) -> Result<(ChangeResult, Vec<String>), MetaError> {
    let catalog = cluster.catalog();
    if !catalog.databases.contains_key(database) {
        return Err(refused(format!("there is no database {database}")));
    }
    if catalog.external_server_named(server).is_none() {
        return Err(refused(format!(
            "there is no external server {server}: add it with shardctl shard add {server} HOST --external"
        )));
    }
    let rule = Rule {
        by: ShardBy::Single {
            shard: Some(server.to_string()),
        },
        with: None,
        options: Default::default(),
    };
    let tables = catalog
        .tables
        .values()
        .filter(|table| table.name.database == database);
    for table in tables.filter(|table| !table.is_view() && !is_index_table(&table.name.table)) {
        let asked = TableRule {
            table: table.name.to_string(),
            clause: rule.to_string(),
        };
        request.rules.push((rule.clone(), asked));
    }
    request.external.to_external = true;
    start(cluster, request).await
}
