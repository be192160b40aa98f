//! Provisions a MariaDB server from a logical backup. Replication then supplies what has happened since.

use super::attempt::Attempt;
use super::dump_target::{self, DumpWriter};
use crate::server::ReplicationConn;
use catalog::{Catalog, ShardId};
use dump::{SnapshotError, StatementSink, is_in_system_tables};
use futures_util::StreamExt;
use futures_util::future::{LocalBoxFuture, try_join_all};
use futures_util::stream::LocalBoxStream;
use instance::{InstanceConn, InstanceError};
use jobs::JobError;
use mysql_async::Row;
use mysql_async::prelude::Queryable;
use shard::GtidSet;
use std::time::Duration;
use tokio::sync::Mutex;

/// The connections that load rows.
const WRITERS: usize = 4;
/// How long the storage and the primary may take to show whether a backup can be used.
const FIND_TIMEOUT: Duration = Duration::from_secs(60);
/// When the management account got its password, in Unix seconds.
const PASSWORD_CHANGED: &str = "\
    SELECT CAST(IFNULL(JSON_VALUE(Priv, '$.password_last_changed'), 0) AS UNSIGNED) \
    FROM mysql.global_priv WHERE BINARY CONCAT(User, '@', Host) = BINARY CURRENT_USER()";

/// A statement of a dump.
pub struct DumpStatement {
    /// What it restores.
    pub object: String,
    /// Its text, which need not be valid UTF-8.
    pub text: Vec<u8>,
}

/// The statements of each of some files, or why one cannot be read.
pub type DumpFiles = LocalBoxStream<'static, Result<Vec<DumpStatement>, String>>;

/// One shard's [dump](dump) in a backup.
pub struct StoredDump {
    /// The backup's name.
    pub backup: String,
    /// When the backup began, in Unix milliseconds.
    pub started_ms: u64,
    /// The transactions that the dump contains.
    pub position: GtidSet,
    /// The shard's count of divergences at that time.
    pub divergences: u32,
    /// The approximate size of the statements.
    pub bytes: u64,
    /// The replica supplement, and then the head.
    pub head: DumpFiles,
    /// The rows.
    pub rows: DumpFiles,
    /// The tail.
    pub tail: DumpFiles,
}

/// Returns the latest dump of a shard from which a replica can start, or why there is none.
pub type StoredDumpFinder = fn(&Catalog, ShardId) -> LocalBoxFuture<'_, Result<StoredDump, String>>;

/// Returns the latest dump, or why the target cannot start from it.
pub(super) async fn find(
    attempt: &Attempt<'_>,
    finder: StoredDumpFinder,
) -> Result<StoredDump, String> {
    let checked = async {
        let dump = finder(attempt.catalog, attempt.shard.id).await?;
        if dump.divergences != attempt.shard.replication.divergences {
            return Err(format!("an instance has diverged since {}", dump.backup));
        }
        let checked = check_primary(attempt, &dump.position, dump.started_ms).await;
        checked.map_err(|error| format!("{}: {error}", dump.backup))?;
        Ok(dump)
    };
    let checked = tokio::time::timeout(FIND_TIMEOUT, checked).await;
    checked.unwrap_or_else(|_| Err("the backup storage does not respond".to_string()))
}

/// Fails unless a server with the data and the accounts of a backup can follow the primary.
async fn check_primary(
    attempt: &Attempt<'_>,
    position: &GtidSet,
    started_ms: u64,
) -> Result<(), JobError> {
    let mut primary = attempt.connect(attempt.shard.primary()).await?;
    let changed_s = primary.conn.query_first::<u64, _>(PASSWORD_CHANGED).await;
    let changed_s = changed_s.map_err(InstanceError::from)?;
    let why = if changed_s.is_none_or(|changed_s| changed_s * 1_000 > started_ms) {
        "it has an earlier password of the management account"
    } else if !primary.executed().await?.contains(position) {
        "a failover has lost some of its transactions"
    } else if !binlog_start(&mut primary)
        .await?
        .is_some_and(|start| position.contains(&start))
    {
        "the primary's binlog no longer reaches back to it"
    } else {
        return attempt.check_own_commits(position).await;
    };
    Err(JobError::Transient(why.to_string()))
}

/// Returns the transactions before the oldest binlog file.
async fn binlog_start(primary: &mut InstanceConn) -> Result<Option<GtidSet>, InstanceError> {
    let oldest: Option<Row> = primary.conn.query_first("SHOW BINARY LOGS").await?;
    let name: Option<String> = oldest.and_then(|row| row.get_opt(0)?.ok());
    let name = sql::literal::quote_string(&name.unwrap_or_default());
    let sql = format!("SELECT BINLOG_GTID_POS({name}, 4)");
    let start: Option<Option<String>> = primary.conn.query_first(sql).await?;
    Ok(start.flatten().and_then(|start| start.parse().ok()))
}

/// Replaces the databases, accounts and GTID position of `server`, the locked target, with the backup's.
pub(super) async fn load(
    attempt: &Attempt<'_>,
    server: &mut ReplicationConn,
    dump: StoredDump,
) -> Result<(), JobError> {
    let progress = attempt.progress;
    dump_target::clear(attempt, server).await?;
    progress.set_stage(&format!("loading {}", dump.backup));
    progress.set_bytes(0, dump.bytes);
    let mut conns = dump_target::connect_writers(attempt, server, WRITERS).await?;
    let loading = async {
        server.run(dump::WRITER_SETTINGS).await?;
        run_files(&Mutex::new(dump.head), DumpWriter { server, progress }).await?;
        let rows = Mutex::new(dump.rows);
        let writers = conns
            .iter_mut()
            .map(|server| run_files(&rows, DumpWriter { server, progress }));
        dump_target::while_locked(server, async { try_join_all(writers).await.map(drop) }).await?;
        run_files(&Mutex::new(dump.tail), DumpWriter { server, progress }).await
    };
    // Whatever is wrong with the backup, another donor may do.
    let failed = |error| JobError::Transient(format!("cannot load {}: {error}", dump.backup));
    loading.await.map_err(failed)?;
    // The binlog may have expired meanwhile.
    check_primary(attempt, &dump.position, dump.started_ms).await?;
    dump_target::set_position(server, &dump.position).await?;
    tracing::info!(
        instance = attempt.target.name,
        donor = dump.backup,
        "copied an instance"
    );
    Ok(())
}

/// Runs files until none is left. Other writers may take some of them.
async fn run_files(
    files: &Mutex<DumpFiles>,
    mut writer: DumpWriter<'_>,
) -> Result<(), SnapshotError> {
    loop {
        let Some(file) = files.lock().await.next().await else {
            return Ok(());
        };
        for statement in file.map_err(SnapshotError::Interrupted)? {
            if !is_in_system_tables(&statement.object) {
                writer.write(&statement.object, &statement.text).await?;
            }
        }
    }
}
