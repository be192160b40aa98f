//! The server-wide locks under which a snapshot is taken.

use errors::number::{ER_LOCK_DEADLOCK, ER_LOCK_WAIT_TIMEOUT};
use instance::{InstanceConn, InstanceError};

const NOT_GRANTED: [u16; 2] = [ER_LOCK_WAIT_TIMEOUT, ER_LOCK_DEADLOCK];
const LONG_STATEMENTS: &str = "SELECT 1 FROM information_schema.PROCESSLIST \
    WHERE COMMAND IN ('Query', 'Execute') AND TIME > 1 AND USER <> 'system user' \
    AND STATE <> 'Waiting for backup lock' LIMIT 1";

/// The connection that holds the locks. Its `wait_timeout` releases them if this process freezes.
pub(crate) struct SnapshotLocks(pub InstanceConn);

impl SnapshotLocks {
    pub(crate) async fn block_ddl(&mut self) -> Result<(), InstanceError> {
        let server = &mut self.0;
        server
            .run("SET SESSION lock_wait_timeout = 10, wait_timeout = 30")
            .await?;
        if !server.mariadb {
            return server.run("LOCK INSTANCE FOR BACKUP").await;
        }
        server.run("BACKUP STAGE START").await?;
        server.run("BACKUP STAGE BLOCK_DDL").await
    }

    /// Returns false if that would stall the server's clients.
    pub(crate) async fn block_commits(&mut self) -> Result<bool, InstanceError> {
        let server = &mut self.0;
        // MySQL's flush blocks a table until its running statements end, even after a timeout.
        if !server.mariadb && !server.rows(LONG_STATEMENTS).await?.is_empty() {
            return Ok(false);
        }
        server
            .run("SET SESSION lock_wait_timeout = 1, wait_timeout = 1")
            .await?;
        let lock = if server.mariadb {
            "BACKUP STAGE BLOCK_COMMIT"
        } else {
            "FLUSH TABLES WITH READ LOCK"
        };
        match server.run(lock).await {
            Err(error) if error.code().is_some_and(|code| NOT_GRANTED.contains(&code)) => Ok(false),
            locked => locked.map(|()| true),
        }
    }

    pub(crate) async fn release(&mut self) -> Result<(), InstanceError> {
        let server = &mut self.0;
        let unlock = if server.mariadb {
            "BACKUP STAGE END"
        } else {
            "UNLOCK TABLES; UNLOCK INSTANCE"
        };
        server.run(unlock).await?;
        server.run("SET SESSION wait_timeout = 30").await
    }
}
