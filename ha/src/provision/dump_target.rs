//! The MariaDB server that receives a dump: clears it, runs the statements, and gives it their position.

use super::attempt::{Attempt, ProgressCell};
use crate::server::ReplicationConn;
use dump::{SnapshotError, StatementSink, WRITER_SETTINGS, user_databases};
use errors::number::{ER_BAD_FIELD_ERROR, ER_NO_SUCH_TABLE, ER_SP_DOES_NOT_EXIST, ER_VIEW_INVALID};
use futures_util::future::try_join_all;
use instance::{InstanceConn, InstanceError};
use jobs::JobError;
use mysql_async::prelude::Queryable;
use shard::GtidSet;
use std::time::Duration;

const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(20);
/// The position of a partial copy. No primary has it, so the server cannot pass for a replica.
const PARTIAL_COPY_GTID: &str = "4294967295-1-1";
const INVALID_OBJECT: [u16; 4] = [
    ER_NO_SUCH_TABLE,
    ER_BAD_FIELD_ERROR,
    ER_SP_DOES_NOT_EXIST,
    ER_VIEW_INVALID,
];

/// Runs the statements of a dump on the target.
pub(super) struct DumpWriter<'a> {
    pub server: &'a mut InstanceConn,
    pub progress: &'a ProgressCell,
}

impl StatementSink for DumpWriter<'_> {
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
        self.progress.add_bytes(statement.len() as u64);
        Ok(())
    }
}

/// Drops the databases and the GTIDs of `server`, the locked target.
pub(super) async fn clear(
    attempt: &Attempt<'_>,
    server: &mut ReplicationConn,
) -> Result<(), JobError> {
    attempt.progress.set_stage("dropping the old data");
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
    Ok(())
}

/// Opens connections that write rows beside `server`, the locked one.
pub(super) async fn connect_writers(
    attempt: &Attempt<'_>,
    server: &mut InstanceConn,
    count: usize,
) -> Result<Vec<InstanceConn>, JobError> {
    let connect = async |_| {
        let mut writer = attempt.connect(attempt.target).await?;
        writer
            .run("SET SESSION sql_log_bin = 0, lock_wait_timeout = 60")
            .await?;
        writer.run(WRITER_SETTINGS).await?;
        Ok::<_, JobError>(writer)
    };
    let writers = try_join_all((0..count).map(connect)).await?;
    // The lock is still held, so a later owner will kill these connections too.
    server.run("DO 0").await?;
    Ok(writers)
}

/// Runs `rows`, and meanwhile keeps the locked connection from timing out.
pub(super) async fn while_locked(
    server: &mut InstanceConn,
    rows: impl Future<Output = Result<(), SnapshotError>>,
) -> Result<(), SnapshotError> {
    let mut rows = std::pin::pin!(rows);
    loop {
        match tokio::time::timeout(KEEPALIVE_INTERVAL, &mut rows).await {
            Ok(result) => return result,
            Err(_) => server.run("DO 0").await?,
        }
    }
}

/// Makes the copy a server that has executed `position`.
pub(super) async fn set_position(
    server: &mut InstanceConn,
    position: &GtidSet,
) -> Result<(), InstanceError> {
    // The server refuses this if anything else has written to it since the reset.
    server
        .run(&format!("SET GLOBAL gtid_binlog_state = '{position}'"))
        .await?;
    server
        .run(&format!(
            "SET GLOBAL gtid_slave_pos = '{}'",
            position.position()
        ))
        .await
}
