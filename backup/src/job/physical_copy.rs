//! Physical base copies: the output of a command that runs `mariadb-backup` or CLONE on a server's host.

use super::context::JobContext;
use super::manifest_writer::ChunkWriter;
use crate::error::{BackupError, failed, refused};
use catalog::{Instance, Shard};
use instance::InstanceConn;
use shard::GtidSet;
use std::process::Stdio;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::process::Command;

/// CLONE sends nothing until it has copied the whole server.
const SILENCE_MAX: Duration = Duration::from_secs(24 * 3600);
const READ_BYTES: usize = 1 << 20;
/// How much of the end of the command's log is kept.
const LOG_BYTES: usize = 64 << 10;
/// What precedes the position in the log of `mariadb-backup`.
const POSITION_LABEL: &str = "GTID of the last change '";

/// Finds a table whose rows MySQL's clone plugin does not copy.
const NOT_CLONED: &str = "SELECT CONCAT(TABLE_SCHEMA, '.', TABLE_NAME) AS name \
    FROM information_schema.TABLES WHERE TABLE_TYPE = 'BASE TABLE' AND ENGINE <> 'InnoDB' \
    AND TABLE_SCHEMA NOT IN ('mysql', 'sys', 'performance_schema') LIMIT 1";

impl super::BackupConfig {
    /// Returns the command for physical backups, or the error that none is configured.
    pub fn physical_command(&self) -> Result<&str, BackupError> {
        match &self.physical_command {
            Some(command) => Ok(command),
            None => refused(
                "a physical backup needs backup.physical_command in the configuration of every proxy",
            ),
        }
    }
}

/// Records the backup's name on a primary, by which a restore recognizes the extracted files.
pub(super) async fn mark(
    cx: &JobContext,
    primary: &mut InstanceConn,
    name: &str,
) -> Result<(), BackupError> {
    cx.shared.config.physical_command()?;
    if primary.is_read_only().await? {
        return Err(failed("its primary is read-only"));
    }
    if !primary.mariadb
        && let Some(row) = primary.rows(NOT_CLONED).await?.first()
    {
        let table = row.get("name").map_or("", String::as_str);
        return refused(format!(
            "CLONE would omit the rows of table {table}: convert it to InnoDB"
        ));
    }
    let table = "shardwright_sys.physical_backup";
    let columns = "one TINYINT NOT NULL PRIMARY KEY, name VARCHAR(64) NOT NULL";
    primary
        .run(&format!(
            "CREATE TABLE IF NOT EXISTS {table} ({columns}) ENGINE=InnoDB"
        ))
        .await?;
    Ok(primary
        .run(&format!("REPLACE INTO {table} VALUES (1, '{name}')"))
        .await?)
}

/// Stores the command's output. Returns the copy's position on MariaDB; a MySQL clone reports its own.
pub(super) async fn copy(
    cx: &JobContext,
    shard: &Shard,
    instance: &Instance,
    chunks: &mut ChunkWriter<'_>,
) -> Result<Option<GtidSet>, BackupError> {
    let mut child = Command::new("sh")
        .args(["-c", cx.shared.config.physical_command()?])
        .envs([
            ("SHARD", &shard.name),
            ("INSTANCE", &instance.name),
            ("HOST", &instance.host),
        ])
        .env("PORT", instance.port.to_string())
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .map_err(|e| failed(format!("cannot run backup.physical_command: {e}")))?;
    let (Some(output), Some(log)) = (child.stdout.take(), child.stderr.take()) else {
        return Err(failed("cannot read from backup.physical_command"));
    };
    let (bytes, log) = tokio::try_join!(store(cx, output, chunks), tail(log))?;
    let status = child.wait().await.map_err(failed)?;
    if !status.success() || bytes == 0 {
        let last = log.lines().last().unwrap_or("it wrote nothing");
        return Err(failed(format!(
            "backup.physical_command failed ({status}): {last}"
        )));
    }
    if !cx.shared.shards.flavor().mariadb {
        return Ok(None);
    }
    let position = log
        .rsplit_once(POSITION_LABEL)
        .and_then(|(_, rest)| rest.split_once('\''));
    match position
        .and_then(|(gtids, _)| gtids.parse::<GtidSet>().ok())
        .filter(|gtids| !gtids.is_empty())
    {
        None => refused(
            "backup.physical_command must pass the log of mariadb-backup on to standard error",
        ),
        position => Ok(position),
    }
}

async fn store(
    cx: &JobContext,
    mut output: impl AsyncRead + Unpin,
    chunks: &mut ChunkWriter<'_>,
) -> Result<usize, BackupError> {
    let mut total = 0;
    loop {
        chunks.buffer.reserve(READ_BYTES);
        let read = tokio::time::timeout(SILENCE_MAX, output.read_buf(&mut chunks.buffer)).await;
        let bytes = read
            .map_err(|_| failed("backup.physical_command hangs"))?
            .map_err(failed)?;
        if bytes == 0 {
            return Ok(total);
        }
        total += bytes;
        chunks.split().await?;
        cx.progress.advance(bytes as u64).await;
    }
}

async fn tail(mut log: impl AsyncRead + Unpin) -> Result<String, BackupError> {
    let mut text = Vec::with_capacity(2 * LOG_BYTES);
    while log.read_buf(&mut text).await.map_err(failed)? > 0 {
        text.drain(..text.len().saturating_sub(LOG_BYTES));
    }
    Ok(String::from_utf8_lossy(&text).into_owned())
}
