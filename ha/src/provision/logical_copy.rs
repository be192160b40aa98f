//! Provisions a MariaDB server from a dump of the primary's snapshot.

use super::attempt::{Attempt, ProgressCell};
use crate::server::{InstanceConn, InstanceError};
use crate::snapshot::{
    ServerSnapshot, SnapshotError, SnapshotPurpose, StatementSink, user_databases,
};
use errors::number::{ER_BAD_FIELD_ERROR, ER_NO_SUCH_TABLE, ER_SP_DOES_NOT_EXIST, ER_VIEW_INVALID};
use jobs::JobError;
use mysql_async::prelude::Queryable;
use shard::ShardDirectory;

/// The position of a partial copy. No primary has it, so the server cannot pass for a replica.
const PARTIAL_COPY_GTID: &str = "4294967295-1-1";
const INVALID_OBJECT: [u16; 4] = [
    ER_NO_SUCH_TABLE,
    ER_BAD_FIELD_ERROR,
    ER_SP_DOES_NOT_EXIST,
    ER_VIEW_INVALID,
];

impl From<SnapshotError> for JobError {
    fn from(error: SnapshotError) -> Self {
        match error {
            SnapshotError::Unsupported(why) => JobError::Permanent(why),
            other => JobError::Transient(other.to_string()),
        }
    }
}

/// Runs the statements of a dump on the target.
struct Restore<'a> {
    server: &'a mut InstanceConn,
    progress: &'a ProgressCell,
    done_bytes: u64,
    total_bytes: u64,
}

impl StatementSink for Restore<'_> {
    async fn write(&mut self, object: &str, statement: &[u8]) -> Result<(), SnapshotError> {
        if let Err(error) = self.server.conn.query_drop(statement).await {
            let error = InstanceError::from(error);
            let why = format!("cannot restore {object}: {error}");
            if error
                .code()
                .is_some_and(|code| INVALID_OBJECT.contains(&code))
            {
                return Err(SnapshotError::Unsupported(format!(
                    "{why}; repair or drop it on the primary"
                )));
            }
            return Err(SnapshotError::Interrupted(why));
        }
        self.done_bytes += statement.len() as u64;
        self.progress.set_bytes(self.done_bytes, self.total_bytes);
        Ok(())
    }
}

/// Replaces the databases, accounts and GTID position of `server`, the locked target, with the primary's.
pub(super) async fn run(
    attempt: &Attempt<'_>,
    server: &mut InstanceConn,
    shards: &ShardDirectory,
) -> Result<(), JobError> {
    let shard = attempt.shard;
    let progress = attempt.progress;
    let handle = shards
        .shard_or_external(&shard.name)
        .filter(|handle| handle.is_current(shard));
    let unknown = || {
        JobError::Transient(format!(
            "this proxy is not connected to shard {}",
            shard.name
        ))
    };
    let handle = handle.ok_or_else(unknown)?;
    let packet_max = server.conn.query_first("SELECT @@max_allowed_packet").await;
    let packet_max: usize = packet_max.map_err(InstanceError::from)?.unwrap_or(1 << 20);

    // The snapshot comes first, so that a refusal leaves the target as it is.
    progress.set_stage("taking a snapshot");
    let primary = shard.primary();
    let reader = attempt.connect(primary).await?;
    let locker = attempt.connect(primary).await?;
    let login = handle.privileged_login();
    let snapshot =
        ServerSnapshot::take(reader, locker, login, SnapshotPurpose::Replica, packet_max).await?;

    progress.set_stage("dropping the old data");
    attempt.isolate(server).await?;
    server
        .run("SET SESSION foreign_key_checks = 0, lock_wait_timeout = 60, max_statement_time = 0")
        .await?;
    server.run("RESET MASTER").await?;
    server
        .run(&format!(
            "SET GLOBAL gtid_slave_pos = '{PARTIAL_COPY_GTID}'"
        ))
        .await?;
    for database in user_databases(server).await? {
        server.run(&format!("DROP DATABASE {database}")).await?;
    }

    progress.set_stage("copying");
    let state = snapshot.position.clone();
    let total_bytes = snapshot.estimated_bytes();
    snapshot
        .dump(&mut Restore {
            server,
            progress,
            done_bytes: 0,
            total_bytes,
        })
        .await?;
    // The server refuses this if anything else has written to it since the reset.
    server
        .run(&format!("SET GLOBAL gtid_binlog_state = '{state}'"))
        .await?;
    Ok(server
        .run(&format!(
            "SET GLOBAL gtid_slave_pos = '{}'",
            state.position()
        ))
        .await?)
}
