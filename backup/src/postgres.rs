//! What backups and restores share about PostgreSQL shards.

use crate::error::{BackupError, refused};
use catalog::{Capability, Catalog, Shard};
use instance::InstanceLogin;
use postgres_shard::dump::PostgresDatabase;

/// Refuses restore points between full backups if a shard has no binlog: they would leave it out.
pub fn check_archivable(catalog: &Catalog) -> Result<(), BackupError> {
    match catalog
        .shards
        .values()
        .find(|shard| !shard.has(Capability::Binlog))
    {
        None => Ok(()),
        Some(shard) => refused(format!(
            "point-in-time recovery would leave out the PostgreSQL shard {}: schedule full backups with \
             --no-archive",
            shard.name
        )),
    }
}

/// Returns the database of a PostgreSQL shard on its primary.
pub(crate) fn database(shard: &Shard, login: &InstanceLogin) -> PostgresDatabase {
    PostgresDatabase {
        address: (shard.primary().host.clone(), shard.primary().port),
        name: shard
            .postgres
            .as_ref()
            .map(|servers| servers.database.clone())
            .unwrap_or_default(),
        user: login.user.clone(),
        password: login.password.clone(),
        tls_ca: login.tls_ca.clone(),
    }
}
