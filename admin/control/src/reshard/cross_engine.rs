//! Tables of a resharding request that move between MySQL and MariaDB. Their sharding rules are evaluated
//! against their translated definitions.

use crate::Cluster;
use admin_types::reshard::ExternalServerOptions;
use catalog::external_server::Translation;
use catalog::{Catalog, NewReshard, ShardId, Table, TableName};
use rebalance::ddl::cross_engine::translate;
use schema::translate::{CollationMap, has_other_collation};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The translated definitions of tables that move between engines.
pub(super) struct CrossEngineTables {
    /// The catalog with each such table's translated definition and its current placement.
    pub catalog: Catalog,
    translations: BTreeMap<TableName, Arc<Translation>>,
    /// Problems that block the move, each with its remedy.
    pub obstacles: Vec<String>,
}

impl CrossEngineTables {
    /// Translates the tables' definitions. Each table is paired with the external server that it moves to, or
    /// with `None` if it moves from one.
    pub(super) async fn translate_tables(
        cluster: &Cluster,
        catalog: &Catalog,
        tables: Vec<(Arc<Table>, Option<ShardId>)>,
        choices: &ExternalServerOptions,
    ) -> Result<CrossEngineTables, String> {
        if tables.is_empty() && !choices.collations.is_empty() {
            return Err(
                "--collation applies only to tables that move from or to an external server".into(),
            );
        }
        let collations = CollationMap::new(&choices.collations).map_err(|e| e.to_string())?;
        let mut out = CrossEngineTables {
            catalog: catalog.clone(),
            translations: BTreeMap::new(),
            obstacles: Vec::new(),
        };
        for (table, external) in &tables {
            if let Some(external) = external {
                out.check_export(table, *external, &tables, choices.to_external)?;
            }
            let from = catalog.shards_defining(&table.placement);
            let to = external.or_else(|| catalog.default_shard(Some(&table.name.database)));
            let (from, to) = from
                .first()
                .copied()
                .zip(to)
                .ok_or("the cluster has no shards")?;
            let meta = cluster.meta.clone();
            let shards = cluster.shards.clone();
            let translated = translate(meta, shards, table, from, to, &collations).await;
            match translated.map_err(|e| e.to_string())? {
                Ok(None) if choices.collations.is_empty() => {}
                Ok(None) => return Err("--collation applies only between MySQL and MariaDB".into()),
                Ok(Some(translation)) => {
                    out.catalog.insert_table(Table {
                        definition: translation.after.clone(),
                        ..Table::clone(table)
                    });
                    out.translations
                        .insert(table.name.clone(), Arc::new(translation));
                }
                Err(found) => out.obstacles.extend(found),
            }
        }
        Ok(out)
    }

    /// Validates a table that moves to an external server.
    fn check_export(
        &mut self,
        table: &Table,
        external: ShardId,
        all: &[(Arc<Table>, Option<ShardId>)],
        is_confirmed: bool,
    ) -> Result<(), String> {
        let name = &table.name;
        let to = self.catalog.shard_name(external);
        if self.catalog.external_server_of(&table.placement).is_some() {
            return Err(format!(
                "{name} is on an external server: move it to the shards before moving it to {to}"
            ));
        }
        if !is_confirmed {
            self.obstacles.push(format!(
                "no proxy serves {name} once it is on the external server {to}: pass --to-external to confirm"
            ));
        }
        for key in &table.definition.foreign_keys {
            if !all
                .iter()
                .any(|(t, g)| t.name == key.table && *g == Some(external))
            {
                self.obstacles.push(format!(
                    "{name} references {}, which is not moving to {to} with it: move both",
                    key.table
                ));
            }
        }
        Ok(())
    }

    /// Attaches the translations to the jobs. If planning failed, returns its error together with the other
    /// obstacles.
    pub(super) fn attach_to(
        &self,
        jobs: Result<Vec<NewReshard>, String>,
    ) -> Result<Vec<NewReshard>, String> {
        let mut jobs = jobs.map_err(|why| [&[why], &self.obstacles[..]].concat().join("; "))?;
        for moved in jobs.iter_mut().flat_map(|job| &mut job.tables) {
            moved.translation = self.translations.get(&moved.name).cloned();
        }
        Ok(jobs)
    }

    /// Describes the column types and collations that the move changes.
    pub(super) fn notes(&self) -> Vec<String> {
        let mut out = Vec::new();
        for (name, t) in &self.translations {
            for (before, after) in t.before.columns.iter().zip(&t.after.columns) {
                let column = &before.name;
                let was = &before.collation;
                let is = &after.collation;
                if before.base_type() == "json" {
                    out.push(format!(
                        "{name}.{column} becomes MariaDB's JSON, which is a string type"
                    ));
                } else if has_other_collation(before, after) {
                    out.push(format!(
                        "{name}.{column} will use collation {is} instead of {was}"
                    ));
                }
            }
        }
        out
    }
}
