//! Tables of an order that change the kind of server: their rules are read by what they will be there.

use crate::Cluster;
use admin_types::reshard::GuestChoices;
use catalog::guest::Translation;
use catalog::{Catalog, NewReshard, ShardId, Table, TableName};
use rebalance::across::translate;
use rebalance::moves::shards_with;
use schema::translate::{Collations, has_other_collation};
use std::collections::BTreeMap;
use std::sync::Arc;

/// What the servers have said of them.
pub(super) struct Across {
    /// With each of them defined as it will be, and placed as it is.
    pub catalog: Catalog,
    translations: BTreeMap<TableName, Arc<Translation>>,
    /// What stands in the way, with what to do about it.
    pub obstacles: Vec<String>,
}

impl Across {
    /// Each table comes with the guest that it goes to; without one it leaves a guest.
    pub(super) async fn ask(
        cluster: &Cluster,
        catalog: &Catalog,
        tables: Vec<(Arc<Table>, Option<ShardId>)>,
        choices: &GuestChoices,
    ) -> Result<Across, String> {
        if tables.is_empty() && !choices.collations.is_empty() {
            return Err("--collation is for tables that come from a guest or go to one".into());
        }
        let collations = Collations::new(&choices.collations)?;
        let mut out = Across {
            catalog: catalog.clone(),
            translations: BTreeMap::new(),
            obstacles: Vec::new(),
        };
        for (table, guest) in &tables {
            if let Some(guest) = guest {
                out.check_leaves((table, *guest), &tables, choices.to_guest)?;
            }
            let from = shards_with(&table.placement, &catalog.shard_ids());
            let to = guest.or_else(|| catalog.default_shard(Some(&table.name.database)));
            let way = from.first().copied().zip(to).ok_or("there is no shard")?;
            let servers = (cluster.meta.clone(), cluster.shards.clone());
            let asked = translate(servers, table, way, &collations).await;
            match asked.map_err(|e| e.to_string())? {
                Ok(translation) => {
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

    /// Of a table that goes to a guest.
    fn check_leaves(
        &mut self,
        (table, guest): (&Table, ShardId),
        all: &[(Arc<Table>, Option<ShardId>)],
        is_confirmed: bool,
    ) -> Result<(), String> {
        let (name, to) = (&table.name, self.catalog.shard_name(guest));
        if self.catalog.guest_of(&table.placement).is_some() {
            return Err(format!(
                "{name} is on a guest: move it to the shards before it goes to {to}"
            ));
        }
        if !is_confirmed {
            self.obstacles.push(format!(
                "no proxy serves {name} once it is on the guest {to}: say --to-guest if that is meant"
            ));
        }
        for key in &table.definition.foreign_keys {
            if !all
                .iter()
                .any(|(t, g)| t.name == key.table && *g == Some(guest))
            {
                self.obstacles.push(format!(
                    "{name} refers to {}, which does not go to {to} with it: move both",
                    key.table
                ));
            }
        }
        Ok(())
    }

    /// The jobs with their translations; why there are none, together with the other obstacles.
    pub(super) fn entered_into(
        &self,
        jobs: Result<Vec<NewReshard>, String>,
    ) -> Result<Vec<NewReshard>, String> {
        let mut jobs = jobs.map_err(|why| [&[why], &self.obstacles[..]].concat().join("; "))?;
        for moved in jobs.iter_mut().flat_map(|job| &mut job.tables) {
            moved.translation = self.translations.get(&moved.name).cloned();
        }
        Ok(jobs)
    }

    /// What will not be as it was.
    pub(super) fn notes(&self) -> Vec<String> {
        let mut out = Vec::new();
        for (name, t) in &self.translations {
            for (before, after) in t.before.columns.iter().zip(&t.after.columns) {
                let (column, was, is) = (&before.name, &before.collation, &after.collation);
                if before.base_type() == "json" {
                    out.push(format!(
                        "{name}.{column} becomes MariaDB's JSON, which is a text"
                    ));
                } else if has_other_collation(before, after) {
                    out.push(format!(
                        "{name}.{column} is compared by {is} instead of {was}"
                    ));
                }
            }
        }
        out
    }
}
