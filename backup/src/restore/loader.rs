//! Loads one shard: runs its dump, and replays its binlog.

use super::target::{RestoreTarget, clone_position};
use crate::binlog::replay::{self, Replay, STALE_GRANT, Step, binlog_statement};
use crate::dump_format;
use crate::error::{BackupError, failed, refused};
use crate::manifest::{BaseCopy, StoredFile};
use crate::progress::TransferProgress;
use crate::repository::Repository;
use crate::restore_points::ShardChain;
use catalog::backup::BackupMethod;
use errors::number::{
    ER_BAD_FIELD_ERROR, ER_LOCK_WAIT_TIMEOUT, ER_NO_SUCH_TABLE, ER_NO_SUCH_USER,
    ER_SP_DOES_NOT_EXIST, ER_VIEW_INVALID,
};
use futures_util::{Stream, StreamExt, stream};
use ha::server::{InstanceConn, InstanceError};
use ha::snapshot::{ACCOUNT_OBJECT, is_definer};
use mysql_async::prelude::Queryable;
use shard::GtidSet;
use std::collections::{BTreeMap, HashSet};
use std::time::Duration;
use supervisor::Backoff;
use wire::binlog::transactions::{self, MAGIC};

/// The size at which events are sent.
const PACKET_BYTES: usize = 1 << 20;
/// Number of files that are read at once.
const READS_MAX: usize = 2;
const INVALID_VIEW: [u16; 5] = [
    ER_NO_SUCH_TABLE,
    ER_BAD_FIELD_ERROR,
    ER_SP_DOES_NOT_EXIST,
    ER_VIEW_INVALID,
    ER_NO_SUCH_USER,
];
/// How long, and how often, a statement with that error is repeated.
const LOCK_RETRY_TIME: Duration = Duration::from_secs(60);
const LOCK_RETRY_PAUSE: Duration = Duration::from_millis(20);

type Content<'f> = Result<(&'f StoredFile, Vec<u8>), BackupError>;

fn read<'f>(
    repository: &'f Repository,
    files: impl Iterator<Item = &'f StoredFile>,
) -> impl Stream<Item = Content<'f>> {
    let reads = files.map(move |file| async move { Ok((file, repository.read_file(file).await?)) });
    stream::iter(reads).buffered(READS_MAX)
}

fn malformed(file: &StoredFile) -> BackupError {
    BackupError::Damaged {
        path: file.path.clone(),
        why: "is malformed",
    }
}

/// Returns notes about the views and accounts that could not be restored.
pub(super) async fn load(
    repository: &Repository,
    chain: &ShardChain<'_>,
    base: &BaseCopy,
    target: &mut RestoreTarget,
    progress: &TransferProgress,
) -> Result<Vec<String>, BackupError> {
    let parse = |text: Option<&String>| {
        text.map_or("", String::as_str)
            .parse::<GtidSet>()
            .map_err(failed)
    };
    let from = parse(chain.parts.first().map(|part| &part.from))?;
    let end = parse(chain.parts.last().map(|part| &part.gtids))?;
    let position = match &base.position {
        None => clone_position(&mut target.conn).await?,
        known => parse(known.as_ref())?,
    };
    if base.position.is_none() && !(position.contains(&from) && end.contains(&position)) {
        return refused("the extracted files are not from the time of this backup");
    }
    let own_accounts = target.begin(base.method).await?;
    let mut skipped = BTreeMap::new();
    if base.method == BackupMethod::Logical {
        let mut conn = target.connect_for_load().await?;
        let mut files = std::pin::pin!(read(repository, base.files.iter()));
        while let Some(content) = files.next().await {
            let (file, content) = content?;
            run_dump(&mut conn, file, &content, &own_accounts, &mut skipped).await?;
            progress.advance(file.bytes).await;
        }
    } else {
        progress
            .advance(base.files.iter().map(|file| file.bytes).sum())
            .await;
    }
    let mut conn = target.connect_for_load().await?;
    conn.run(replay::SESSION).await?;
    let mut replay = Replay::new(from, position, end, conn.mariadb);
    let mut files = std::pin::pin!(read(
        repository,
        chain.parts.iter().flat_map(|part| &part.binlog)
    ));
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
    run_steps(&mut conn, replay.take_steps()).await?;
    let note =
        |(object, why)| format!("{}: {object} was not restored in full: {why}", target.label);
    Ok(skipped.into_iter().map(note).collect())
}

async fn run_dump(
    conn: &mut InstanceConn,
    file: &StoredFile,
    mut content: &[u8],
    own_accounts: &HashSet<String>,
    skipped: &mut BTreeMap<String, String>,
) -> Result<(), BackupError> {
    while !content.is_empty() {
        let (object, statement) = dump_format::take(&mut content).ok_or_else(|| malformed(file))?;
        let account = object.strip_prefix(ACCOUNT_OBJECT);
        if account.is_some_and(|name| own_accounts.contains(name) && !is_definer(name)) {
            continue;
        }
        let Err(error) = conn
            .conn
            .query_drop(statement)
            .await
            .map_err(InstanceError::from)
        else {
            continue;
        };
        // A view that was invalid on the source too, or an administrator's account, is no reason to stop.
        let is_skipped = match (error.code(), account) {
            (Some(code), Some(_)) if STALE_GRANT.contains(&code) => continue,
            (Some(_), Some(_)) if names_recreated_role(statement) => continue,
            (Some(_), Some(name)) => !is_definer(name),
            (Some(code), None) => object.starts_with("view ") && INVALID_VIEW.contains(&code),
            (None, _) => false,
        };
        if !is_skipped {
            return Err(failed(format!("cannot restore {object}: {error}")));
        }
        skipped.insert(object.to_string(), error.to_string());
    }
    Ok(())
}

/// The new cluster creates these roles.
fn names_recreated_role(statement: &[u8]) -> bool {
    statement.starts_with(b"GRANT `shardwright_commit`")
        || statement.starts_with(b"GRANT `shardwright_temporary`")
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
