//! Validates a server that is to become a shard or an external server.

use super::{Controller, invalid};
use admin_types::report::Severity;
use admin_types::shard::PostgresShardRequest;
use catalog::Change;
use meta_client::MetaError;

/// Validates a shard name, which appears in sharding rules and file names.
fn check_shard_name(name: &str) -> Result<(), MetaError> {
    let plain = |b: u8| b.is_ascii_alphanumeric() || b == b'_' || b == b'-';
    if (1..=64).contains(&name.len()) && name.bytes().all(plain) {
        return Ok(());
    }
    Err(invalid(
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
        let (command, notes) = self
            .tasks
            .admit_postgres(request, dry_run)
            .await
            .map_err(invalid)?;
        Ok((Change::Catalog(command), notes))
    }

    /// Inspects a prospective shard. A critical finding is an error unless `force` is set; other problems
    /// become notes.
    pub(super) async fn validate_server(
        &self,
        server: (&str, &str, u16),
        (force, as_external): (bool, bool),
    ) -> Result<Vec<String>, MetaError> {
        check_shard_name(server.0)?;
        let found = self.tasks.probe(server, as_external).await;
        let bad = found.iter().find(|f| f.severity == Severity::Critical);
        if let (Some(first), false) = (bad, force) {
            return Err(invalid(format!(
                "{}: {}; {}",
                first.subject, first.text, first.advice
            )));
        }
        let noted = found.iter().filter(|f| f.severity >= Severity::Warning);
        Ok(noted
            .map(|f| {
                if f.advice.is_empty() {
                    format!("{}: {}", f.subject, f.text)
                } else {
                    format!("{}: {}; {}", f.subject, f.text, f.advice)
                }
            })
            .collect())
    }
}
