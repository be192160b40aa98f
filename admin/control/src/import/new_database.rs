//! Creates the database of an import on all shards, and adds it to the catalog.

use crate::Cluster;
use crate::connection::connect;
use crate::refusal::refused;
use catalog::job::Effect;
use catalog::{Catalog, Command, JobId, NewJob, NewJobKind, Rejected, ShardId, TableName};
use meta_client::MetaError;
use router::analyze::scope::{is_reserved_database, is_system_schema};
use router::analyze::system_tables::virtual_tables::is_own;
use shard::account::ManagementConn;
use shard::{ServerConn, ShardError};
use sql::Flavor;
use sql::ident::quote_name;
use std::time::Duration;
use stream::barrier::{self, unchecked_statement};
use supervisor::Backoff;

/// How often, and at what interval, the creation is tried while others change the catalog.
const ATTEMPTS_MAX: u32 = 5;
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// A database that a server has, and the catalog lacks.
pub(super) struct NewDatabase<'a> {
    name: &'a str,
    default_shard: ShardId,
    /// `None` for a server of the other kind, whose collation the shards may lack.
    collation: Option<String>,
}

impl<'a> NewDatabase<'a> {
    /// Reads the database from the server that it is imported from, and validates its name.
    pub(super) async fn read(
        cluster: &Cluster,
        source: &mut ServerConn,
        name: &'a str,
    ) -> Result<Self, MetaError> {
        let catalog = cluster.catalog();
        if is_system_schema(name) || is_reserved_database(name) || is_own(&catalog, name) {
            return Err(refused(format!(
                "{name} is a system database and cannot be imported"
            )));
        }
        catalog::user::check_database(name).map_err(refused)?;
        let Some(collation) = source.database_collation(name).await.map_err(refused)? else {
            return Err(refused(format!("{} has no database {name}", source.shard)));
        };
        let is_same_kind =
            Flavor::from_version(&source.version).mariadb == cluster.flavor().mariadb;
        let own = catalog.shard_named(&source.shard).map(|shard| shard.id);
        let default_shard = own.or_else(|| catalog.default_shard(None));
        Ok(Self {
            name,
            default_shard: default_shard.ok_or_else(|| refused("the cluster has no shards"))?,
            collation: is_same_kind.then_some(collation),
        })
    }

    /// Creates the database on behalf of `who`. An interruption leaves at most empty databases on the shards,
    /// which the next import uses.
    pub(super) async fn create(&mut self, cluster: &Cluster, who: &str) -> Result<(), MetaError> {
        let mut retries = Backoff::fixed(RETRY_PAUSE).attempts(ATTEMPTS_MAX);
        loop {
            let catalog = cluster.catalog();
            if catalog.databases.contains_key(self.name) {
                return Ok(());
            }
            let command = self.command(&catalog, (cluster.incarnation)());
            catalog.apply(&command)?;
            self.create_on_shards(cluster, &catalog).await?;
            let collate = self
                .collation
                .as_ref()
                .map(|name| format!(" COLLATE {name}"));
            let create =
                unchecked_statement(self.name, self.statement() + &collate.unwrap_or_default());
            let barrier = barrier::write(&cluster.shards, &catalog, vec![create]).await?;
            match cluster
                .meta
                .propose_as(who, command.with_barrier(barrier), Some(catalog.epoch))
                .await
            {
                // Repeat, for the accounts of a proxy that has started in the meantime.
                Ok(catalog) => return self.create_on_shards(cluster, &catalog).await,
                Err(MetaError::Rejected(Rejected::Epoch { .. })) if retries.wait().await => {}
                Err(error) => return Err(error),
            }
        }
    }

    fn statement(&self) -> String {
        format!("CREATE DATABASE IF NOT EXISTS {}", quote_name(self.name))
    }

    /// Builds a schema change that starts and finishes at once. It is valid only at the catalog's epoch.
    fn command(&self, catalog: &Catalog, owner: u64) -> Command {
        let start = Command::StartJob(NewJob {
            database: None,
            objects: vec![TableName::new(self.name, "")],
            shards: Vec::new(),
            kind: NewJobKind::Ddl(self.statement()),
            owner,
            origin: Default::default(),
        });
        let finish = Command::FinishJob {
            job: JobId(catalog.last_id + 1),
            effect: Effect::CreateDatabase {
                name: self.name.to_string(),
                default_shard: self.default_shard,
            },
        };
        Command::JobSteps(vec![start, finish])
    }

    async fn create_on_shards(
        &mut self,
        cluster: &Cluster,
        catalog: &Catalog,
    ) -> Result<(), MetaError> {
        for shard in catalog.shards.values() {
            let handle = cluster.shard_handle(&shard.name)?;
            let created = async {
                let mut conn = connect(handle.privileged_login()).await?;
                conn.run(&self.statement()).await?;
                match &self.collation {
                    Some(collation) => conn.put_database_collation(self.name, collation).await?,
                    None => self.collation = conn.database_collation(self.name).await?,
                }
                if let Some(manager) = &handle.manager {
                    ManagementConn::connect(manager)
                        .await?
                        .grant_all(self.name)
                        .await?;
                }
                Ok::<_, ShardError>(())
            };
            let created = created.await;
            created.map_err(|error| {
                refused(format!("cannot create database {}: {error}", self.name))
            })?;
        }
        Ok(())
    }
}
