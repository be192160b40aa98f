//! Dropping, renaming and emptying tables; databases.

use super::Change;
use super::progress::exchanges_names;
use super::read_again::referring;
use crate::exec::Run;
use crate::session::Stop;
use catalog::job::Effect;
use catalog::{Placement, ShardId, TableName};
use errors::{ClientError, DdlError, NameError, RightsError};
use router::plan::ddl::alter::check_unused;
use router::plan::ddl::rename::Renames;
use router::plan::ddl::steps::{self, JobStep};
use schema::users::Spread;
use shard::account::Manager;
use sql::ObjectName;
use sql::splice::Splices;
use std::ops::Range;

/// A table goes behind those whose triggers use it: a DROP can stop midway, and no trigger must stay with a
/// name that anything could get.
fn in_order_of_dropping(
    catalog: &catalog::Catalog,
    mut left: Vec<TableName>,
) -> Result<Vec<TableName>, Stop> {
    let mut order = Vec::new();
    while let Some(first) = left.first() {
        let unused = |name: &TableName| {
            let gone = [&order[..], std::slice::from_ref(name)].concat();
            check_unused(catalog, name, &gone)
        };
        let next = left.iter().position(|name| unused(name).is_ok());
        if next.is_none() {
            unused(first)?;
        }
        order.push(left.remove(next.unwrap_or(0)));
    }
    Ok(order)
}

/// MySQL drops all tables or none, in whatever order they refer to each other. So one that a table which
/// stays refers to is tried first, and the others go behind those that refer to them.
fn refused_first(catalog: &catalog::Catalog, mut left: Vec<TableName>) -> Vec<TableName> {
    let children = |name: &TableName| referring(catalog, std::slice::from_ref(name));
    let is_held = |name: &TableName| children(name).iter().any(|c| !left.contains(c));
    let mut order: Vec<TableName> = left.iter().filter(|n| is_held(n)).cloned().collect();
    left.retain(|name| !order.contains(name));
    while !left.is_empty() {
        let is_free = |name: &TableName| {
            children(name)
                .iter()
                .all(|c| c == name || !left.contains(c))
        };
        let next = left.iter().position(is_free).unwrap_or(0);
        order.push(left.remove(next));
    }
    order
}

impl Change<'_> {
    /// The names of a DROP of tables or `views`. No server drops anything if one is there twice, nor MySQL
    /// if one is missing.
    pub(super) fn to_drop(
        &self,
        objects: &[ObjectName],
        views: bool,
        if_exists: bool,
    ) -> Result<Vec<TableName>, Stop> {
        let mut names = Vec::new();
        for object in objects {
            let name = self.full_name(object)?;
            if names.contains(&name) {
                return Err(NameError::NamedTwice { table: name.table }.into());
            }
            names.push(name);
        }
        let is_missing = |name: &&TableName| self.find(name).is_none_or(|t| t.is_view() != views);
        let missing = Vec::from_iter(names.iter().filter(is_missing).map(|n| n.to_string()));
        if if_exists || missing.is_empty() || self.worker.flavor.get().mariadb {
            return Ok(names);
        }
        let tables = missing.join(",");
        Err(NameError::UnknownTables { tables }.into())
    }

    pub(super) async fn drop_tables(
        &mut self,
        tables: &[ObjectName],
        if_exists: bool,
    ) -> Result<(), Stop> {
        let mut names = self.to_drop(tables, false, if_exists)?;
        let mariadb = self.worker.flavor.get().mariadb;
        if !mariadb {
            names = refused_first(&self.worker.catalog(), names);
        }
        let (mut missing, mut views) = (Vec::new(), Vec::new());
        for name in in_order_of_dropping(&self.worker.catalog(), names)? {
            let Some(entry) = self.find(&name) else {
                if !self.drop_sequence(&name).await? {
                    missing.push(name);
                }
                continue;
            };
            if entry.is_view() {
                match mariadb {
                    true => views.push(name),
                    false => missing.push(name),
                }
                continue;
            }
            let step = steps::drop_table(&self.worker.catalog(), &entry);
            self.step_on_held(step, Effect::DropTables(vec![name]))
                .await?;
        }
        self.missing(&views, if_exists, |view| NameError::IsView { view })?;
        self.missing(&missing, if_exists, |tables| NameError::UnknownTables {
            tables,
        })
    }

    /// The error of names that are not there, or a note of each under IF EXISTS.
    pub(super) fn missing(
        &mut self,
        missing: &[TableName],
        if_exists: bool,
        error: impl Fn(String) -> NameError,
    ) -> Result<(), Stop> {
        if missing.is_empty() {
            return Ok(());
        }
        let names = missing.iter().map(|n| n.to_string());
        if if_exists {
            names.for_each(|name| self.notes.note(&error(name).into()));
            return Ok(());
        }
        Err(error(names.collect::<Vec<_>>().join(",")).into())
    }

    pub(super) async fn truncate(&mut self, table: &ObjectName) -> Result<(), Stop> {
        let (_, entry) = self.table(table)?;
        let step = steps::truncate(&self.worker.catalog(), &entry);
        self.step_on_held(step, Effect::Nothing).await
    }

    pub(super) async fn rename_tables(
        &mut self,
        pairs: &[(ObjectName, ObjectName)],
        if_exists: bool,
        run: Run<'_>,
    ) -> Result<(), Stop> {
        if let [pair] = pairs
            && self.rename_sequence(pair, run).await?
        {
            return Ok(());
        }
        let named = pairs
            .iter()
            .map(|(from, to)| Ok((self.full_name(from)?, self.full_name(to)?)));
        let named = named.collect::<Result<_, Stop>>()?;
        let Renames {
            pairs: renames,
            placements,
            shards,
            missing,
        } = Renames::of(&self.worker.catalog(), named, if_exists)?;
        missing.iter().for_each(|m| self.notes.note(m));
        if renames.is_empty() {
            return Ok(());
        }
        let objects = renames
            .iter()
            .flat_map(|(a, b)| [a.clone(), b.clone()])
            .collect();
        let sql = String::from_utf8_lossy(run.text).into_owned();
        let names = renames.iter().map(|(_, to)| to.clone()).collect();
        let step = JobStep {
            objects,
            shards,
            sql,
        };
        self.rename(step, renames, &placements).await?;
        self.renamed(names).await;
        Ok(())
    }

    /// Runs a RENAME. No view or routine may have waited for one of the new names.
    pub(super) async fn rename(
        &mut self,
        step: JobStep,
        renames: Vec<(TableName, TableName)>,
        placements: &[(TableName, Placement)],
    ) -> Result<(), Stop> {
        let mut job = self
            .start_job(&step.sql, step.objects, &step.shards)
            .await?;
        if let Some(&n) = job.in_doubt().first().filter(|_| exchanges_names(&renames)) {
            return Err(self.exchange_in_doubt(&job, n));
        }
        for (name, placement) in placements {
            let spread = Spread::of(placement);
            self.check_users(&job, name, spread, &step.shards).await?;
        }
        let tables = renames.iter().map(|(from, _)| from).filter(|t| {
            let known = self.find(t);
            known.is_some_and(|t| !t.is_view())
        });
        let tables: Vec<_> = tables.cloned().collect();
        // Who says NOWAIT is not made to wait by us either.
        let waits = !step.sql.to_ascii_uppercase().contains("NOWAIT");
        if waits && !tables.is_empty() {
            self.hold(&job, &tables, (&step.shards, true)).await?;
        }
        let done = self.run_job(&mut job, &step.sql).await;
        self.held.clear();
        done?;
        self.finish_job(&job, Effect::Rename(renames)).await
    }

    /// A server gives foreign keys that it named itself other names with their table.
    pub(super) async fn renamed(&mut self, mut names: Vec<TableName>) {
        names.extend(referring(&self.worker.catalog(), &names));
        self.read_again(&names).await;
    }

    pub(super) async fn create_database(
        &mut self,
        name: &str,
        if_not_exists: bool,
        shard: Option<&(Range<usize>, String)>,
        run: Run<'_>,
    ) -> Result<(), Stop> {
        let catalog = self.worker.catalog();
        let is_own =
            router::scope::is_of_shards(name) || router::virtual_tables::is_own(&catalog, name);
        if is_own || catalog.databases.contains_key(name) {
            let database = name.to_string();
            let exists = NameError::DatabaseExists { database };
            if if_not_exists {
                self.notes.note(&exists.into());
                // MySQL counts the database, MariaDB does not.
                self.ok.affected_rows = u64::from(!self.worker.flavor.get().mariadb);
                return Ok(());
            }
            return Err(exists.into());
        }
        catalog::user::check_database(name).map_err(|why| DdlError::DatabaseName { why })?;
        let mut splices = Splices::default();
        let default_shard = match shard {
            Some((range, shard)) => {
                splices.replace(range.clone(), "");
                let found = catalog.shard_named(shard).map(|s| s.id);
                found.ok_or_else(|| schema::rule::unknown_shard(&catalog, shard))?
            }
            None => catalog
                .default_shard(None)
                .ok_or_else(router::plan::no_shards)?,
        };
        let sql = String::from_utf8_lossy(&splices.apply(run.text)).into_owned();
        let effect = Effect::CreateDatabase {
            name: name.to_string(),
            default_shard,
        };
        let objects = vec![TableName::new(name, "")];
        let shards = catalog.shard_ids();
        let mut job = self.start_job(&sql, objects, &shards).await?;
        // A proxy that starts now finds the job in the catalog and counts the database as there.
        if let Err(e) = self.open_to_accounts(&shards, name).await {
            self.abandon_unless_begun(&job).await?;
            return Err(e);
        }
        self.run_job(&mut job, &sql).await?;
        self.share_default(&mut job, name, default_shard).await?;
        self.finish_job(&job, effect).await
    }

    /// Lets the accounts of all proxies into a database.
    async fn open_to_accounts(&self, shards: &[ShardId], database: &str) -> Result<(), Stop> {
        for shard in shards {
            if let Some(login) = self.manager_of(*shard) {
                Manager::connect(&login).await?.grant_all(database).await?;
            }
        }
        Ok(())
    }

    /// Takes the rights in a dropped database away. One that stays is no danger, only untidy.
    async fn close_to_accounts(&self, shards: &[ShardId], database: &str) {
        for shard in shards {
            let Some(login) = self.manager_of(*shard) else {
                continue;
            };
            let revoked = async { Manager::connect(&login).await?.revoke_all(database).await };
            if let Err(error) = revoked.await {
                tracing::warn!(%error, database, "rights in a dropped database stay");
            }
        }
    }

    pub(super) async fn drop_database(&mut self, name: &str, if_exists: bool) -> Result<(), Stop> {
        let catalog = self.worker.catalog();
        if router::scope::is_system_schema(name) {
            let database = name.to_string();
            return Err(RightsError::SystemDatabase { database }.into());
        }
        if !catalog.databases.contains_key(name) {
            let database = name.to_string();
            let missing = NameError::DatabaseMissing { database };
            if if_exists {
                self.notes.note(&missing.into());
                return Ok(());
            }
            return Err(missing.into());
        }
        let step = steps::drop_database(&catalog, name);
        let shards = step.shards.clone();
        let effect = Effect::DropDatabase(name.to_string());
        // The job runs without the database that it drops.
        let current = self.client.database.take_if(name);
        let dropped = self.step(step, effect).await;
        if dropped.is_err() {
            self.client.database.put_back(current);
        }
        dropped?;
        self.close_to_accounts(&shards, name).await;
        Ok(())
    }

    pub(super) async fn alter_database(
        &mut self,
        name: Option<&str>,
        run: Run<'_>,
    ) -> Result<(), Stop> {
        let database = name
            .or(self.client.database.name())
            .ok_or_else(ClientError::no_database)?;
        let sql = String::from_utf8_lossy(run.text).into_owned();
        let (catalog, database) = (self.worker.catalog(), database.to_string());
        let step = steps::of_database(&catalog, &database, sql);
        let mut job = self
            .start_job(&step.sql, step.objects, &step.shards)
            .await?;
        self.run_job(&mut job, &step.sql).await?;
        if let Some(known) = catalog.databases.get(&database) {
            self.share_default(&mut job, &database, known.default_shard)
                .await?;
        }
        self.finish_job(&job, Effect::Nothing).await
    }
}
