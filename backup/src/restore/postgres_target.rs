//! The database that receives a PostgreSQL shard.

use crate::error::{BackupError, failed, refused};
use crate::manifest::BaseCopy;
use crate::progress::TransferProgress;
use crate::repository::Repository;
use catalog::{Capability, Catalog, Shard, State};
use instance::InstanceLogin;
use postgres_shard::dump::{PostgresDatabase, finish};
use tokio::io::AsyncWriteExt;

/// A database that has passed the checks, and the dump for it.
pub(super) struct PostgresTarget<'m> {
    label: String,
    database: PostgresDatabase,
    base: &'m BaseCopy,
}

impl<'m> PostgresTarget<'m> {
    /// Checks the database of the shard's former name on the server at `address`.
    pub(super) async fn check(
        login: Option<&InstanceLogin>,
        address: &(String, u16),
        shard: &Shard,
        base: &'m BaseCopy,
    ) -> Result<Self, BackupError> {
        let label = format!("shard {} at {}:{}", shard.name, address.0, address.1);
        let Some(login) = login else {
            return refused(format!("{label} is on PostgreSQL: pass --postgres-user"));
        };
        let database = PostgresDatabase {
            address: address.clone(),
            ..crate::postgres::database(shard, login)
        };
        database
            .check_empty()
            .await
            .map_err(|why| BackupError::Refused(why.to_string()).on(&label))?;
        Ok(Self {
            label,
            database,
            base,
        })
    }

    pub(super) async fn load(
        &self,
        repository: &Repository,
        catalog: &Catalog,
        progress: &TransferProgress,
    ) -> Result<(), BackupError> {
        let labelled = |why| failed(why).on(&self.label);
        let mut child = self
            .database
            .begin_restore(catalog.databases.keys().map(String::as_str))
            .await
            .map_err(labelled)?;
        let mut input = child
            .stdin
            .take()
            .ok_or_else(|| failed("pg_restore has no input"))?;
        for file in &self.base.files {
            // The program's own error says why it has stopped reading.
            if input
                .write_all(&repository.read_file(file).await?)
                .await
                .is_err()
            {
                break;
            }
            progress.advance(file.bytes).await;
        }
        drop(input);
        finish(child).await.map(drop).map_err(labelled)
    }

    /// Raises the sequences above the ids of the rows.
    pub(super) async fn raise_sequences(&self, state: &mut State) {
        for table in state.catalog.tables.values().filter(|t| {
            t.sharding().is_some()
                && !state
                    .catalog
                    .placement_has(&t.placement, Capability::NativeSql)
        }) {
            if let Some(id) = &table.auto_increment {
                let largest = self.database.largest_id(&table.name, &id.column).await;
                let next = state.sequences.entry(table.id.0).or_insert(1);
                *next = largest.saturating_add(1).max(*next);
            }
        }
    }

    /// Gives the database to the cluster with this name.
    pub(super) async fn release(&self, cluster: &str) -> Result<(), BackupError> {
        self.database
            .end_restore(cluster)
            .await
            .map_err(|why| failed(why).on(&self.label))
    }
}
