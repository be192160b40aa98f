//! Replays the archived binlog of one shard on its base copy.

use super::target::RestoreTarget;
use crate::binlog::replay::{self, Replay, Step, binlog_statement};
use crate::error::{BackupError, failed, malformed, refused};
use crate::progress::TransferProgress;
use crate::repository::Repository;
use crate::restore_points::ShardChain;
use errors::number::ER_LOCK_WAIT_TIMEOUT;
use futures_util::StreamExt;
use instance::{InstanceConn, InstanceError};
use mysql_async::prelude::Queryable;
use std::time::Duration;
use supervisor::Backoff;
use wire::binlog::transactions::{self, MAGIC};

/// The size at which events are sent.
const PACKET_BYTES: usize = 1 << 20;
/// How long, and how often, a statement that does not get its tables is repeated.
const LOCK_RETRY_TIME: Duration = Duration::from_secs(60);
const LOCK_RETRY_PAUSE: Duration = Duration::from_millis(20);

/// Applies the chain's binlog files.
pub(super) async fn run(
    repository: &Repository,
    chain: &ShardChain<'_>,
    mut replay: Replay,
    target: &RestoreTarget,
    progress: &TransferProgress,
) -> Result<(), BackupError> {
    let mut conn = target.connect().await?;
    conn.run(replay::SESSION).await?;
    let files = chain.parts.iter().flat_map(|part| &part.binlog);
    let mut files = std::pin::pin!(repository.read_files(files));
    while let Some(content) = files.next().await {
        let (file, content) = content?;
        let mut events = content.strip_prefix(MAGIC).ok_or_else(|| malformed(file))?;
        let stopped =
            |error: &dyn std::fmt::Display| failed(format!("cannot replay {}: {error}", file.path));
        while !events.is_empty() {
            let event = transactions::take(&mut events).ok_or_else(|| malformed(file))?;
            replay.read(event).map_err(|error| stopped(&error))?;
        }
        run_steps(&mut conn, replay.take_steps())
            .await
            .map_err(|error| stopped(&error))?;
        progress.advance(file.bytes).await;
    }
    let missing = replay.finish();
    if !missing.is_empty() {
        return refused(format!("the archived binlog lacks {missing}"));
    }
    Ok(run_steps(&mut conn, replay.take_steps()).await?)
}

/// Repeats a statement that does not get its tables. A cutover renames them with NOWAIT, which fails whenever
/// one of InnoDB's background threads is using them.
async fn run_patiently(conn: &mut InstanceConn, sql: &[u8]) -> Result<(), InstanceError> {
    let mut retries = Backoff::fixed(LOCK_RETRY_PAUSE).within(LOCK_RETRY_TIME);
    loop {
        match conn.conn.query_drop(sql).await.map_err(InstanceError::from) {
            Err(e)
                if e.code() == Some(ER_LOCK_WAIT_TIMEOUT)
                    && conn.mariadb
                    && retries.wait().await => {}
            done => return done,
        }
    }
}

/// MariaDB answers a BINLOG statement as if it were the last of its packet, so each is sent alone.
async fn run_steps(conn: &mut InstanceConn, steps: Vec<Step>) -> Result<(), InstanceError> {
    let mut events = Vec::new();
    for step in steps {
        if !events.is_empty() && (events.len() > PACKET_BYTES || matches!(step, Step::Sql(..))) {
            conn.run(&binlog_statement(&std::mem::take(&mut events)))
                .await?;
        }
        match step {
            Step::Events(more) => events.extend(more),
            Step::Sql(sql, expected) => {
                let Err(error) = run_patiently(conn, &sql).await else {
                    continue;
                };
                if !error
                    .code()
                    .is_some_and(|code| expected.is_none_or(|codes| codes.contains(&code)))
                {
                    return Err(error);
                }
            }
        }
    }
    if !events.is_empty() {
        conn.run(&binlog_statement(&events)).await?;
    }
    Ok(())
}
