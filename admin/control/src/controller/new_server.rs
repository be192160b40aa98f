//! Validates a server that is to become a shard or an external server.

use super::Controller;
use crate::Cluster;
use crate::postgres::admission::admit;
use crate::refusal::refused;
use admin_types::report::Finding;
use admin_types::shard::PostgresShardRequest;
use catalog::Change;
use meta_client::MetaError;

/// Validates a shard name, which appears in sharding rules and file names.
fn check_shard_name(name: &str) -> Result<(), MetaError> {
    let plain = |b: u8| b.is_ascii_alphanumeric() || b == b'_' || b == b'-';
    if (1..=64).contains(&name.len()) && name.bytes().all(plain) {
        return Ok(());
    }
    Err(refused(
        "a shard name must consist of 1 to 64 letters, digits, _ and -",
    ))
}

impl Controller {
    /// Checks the servers of a PostgreSQL shard. Returns the change that records them, and notes.
    pub(super) async fn admit_postgres(
        &self,
        request: PostgresShardRequest,
        dry_run: bool,
    ) -> Result<(Change, Vec<String>), MetaError> {
        check_shard_name(&request.name)?;
        let work = async move |cluster: &Cluster| admit(cluster, request, dry_run).await;
        let (command, notes) = self.tasks.spawn(work, Err).await.map_err(refused)?;
        Ok((Change::Catalog(command), notes))
    }

    /// Inspects a prospective shard or external server.
    pub(super) async fn probe_server(
        &self,
        name: &str,
        host: &str,
        port: u16,
        as_external: bool,
    ) -> Result<Vec<Finding>, MetaError> {
        check_shard_name(name)?;
        Ok(self.tasks.probe(name, host, port, as_external).await)
    }
}
