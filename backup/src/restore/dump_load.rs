//! Runs the files of a logical copy: some in order, and those with rows in parallel and exactly once.

use super::deferred_indexes;
use super::journal::{self, EntryKind};
use super::target::RestoreTarget;
use crate::binlog::replay::STALE_GRANT;
use crate::binlog::table_selection::TableSelection;
use crate::dump_format;
use crate::error::{BackupError, failed, malformed};
use crate::manifest::StoredFile;
use crate::progress::TransferProgress;
use crate::repository::Repository;
use dump::{ACCOUNT_OBJECT, WRITER_SETTINGS, is_definer};
use errors::number::{
    ER_BAD_FIELD_ERROR, ER_NO_SUCH_TABLE, ER_NO_SUCH_USER, ER_SP_DOES_NOT_EXIST, ER_VIEW_INVALID,
};
use futures_util::StreamExt;
use futures_util::future::try_join_all;
use instance::{InstanceConn, InstanceError};
use mysql_async::prelude::Queryable;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::Duration;
use supervisor::Backoff;

/// The connections that load one shard.
const WRITERS: usize = 4;
/// Attempts of one file or index build, each on a new connection, and the pauses between them.
const ATTEMPTS_MAX: u32 = 4;
const RETRY_PAUSE_MIN: Duration = Duration::from_millis(250);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(2);
const INVALID_VIEW: [u16; 5] = [
    ER_NO_SUCH_TABLE,
    ER_BAD_FIELD_ERROR,
    ER_SP_DOES_NOT_EXIST,
    ER_VIEW_INVALID,
    ER_NO_SUCH_USER,
];

/// Loads files onto one server.
#[derive(Clone, Copy)]
pub(super) struct DumpLoad<'l> {
    pub repository: &'l Repository,
    pub selection: &'l TableSelection,
    pub target: &'l RestoreTarget,
    pub progress: &'l TransferProgress,
}

impl DumpLoad<'_> {
    pub(super) async fn connect(self) -> Result<InstanceConn, BackupError> {
        let mut conn = self.target.connect().await?;
        conn.run(WRITER_SETTINGS).await?;
        Ok(conn)
    }

    /// Runs files in order, and records the views and accounts that could not be restored.
    pub(super) async fn in_order(self, files: &[StoredFile]) -> Result<(), BackupError> {
        let mut conn = self.connect().await?;
        let own_accounts = journal::read(&mut conn, EntryKind::OwnAccount).await?;
        let mut skipped = BTreeMap::new();
        let mut files = std::pin::pin!(self.repository.read_files(files));
        while let Some(content) = files.next().await {
            let (file, content) = content?;
            run_dump(&mut conn, file, &content, &own_accounts, &mut skipped).await?;
            self.progress.advance(file.bytes).await;
        }
        Ok(journal::write(&mut conn, EntryKind::Skipped, &skipped).await?)
    }

    /// Loads the files that are not loaded yet, and then builds the deferred indexes.
    pub(super) async fn rows(self, files: &[StoredFile]) -> Result<(), BackupError> {
        let mut conn = self.connect().await?;
        let loaded = journal::read(&mut conn, EntryKind::RowFile).await?;
        let deferred = journal::read(&mut conn, EntryKind::DeferredIndexes).await?;
        drop(conn);
        let load = async |conn: &mut InstanceConn, file: &StoredFile| {
            if !loaded.contains_key(&file.path) {
                let content = self.repository.read_file(file).await?;
                load_once(conn, file, &content, self.selection).await?;
            }
            self.progress.advance(file.bytes).await;
            Ok(())
        };
        self.in_parallel(files.iter(), load).await?;
        let build = async |conn: &mut InstanceConn, (table, complete): (&String, &String)| {
            deferred_indexes::build(conn, table, complete).await
        };
        self.in_parallel(deferred.iter(), build).await
    }

    /// Runs `work` for each item, which must be safe to repeat.
    async fn in_parallel<T: Copy>(
        self,
        items: impl Iterator<Item = T>,
        work: impl AsyncFn(&mut InstanceConn, T) -> Result<(), BackupError>,
    ) -> Result<(), BackupError> {
        let items = RefCell::new(items);
        let next = || items.borrow_mut().next();
        let attempt = async |idle: Option<InstanceConn>, item: T| {
            let mut conn = match idle {
                Some(conn) => conn,
                None => self.connect().await?,
            };
            work(&mut conn, item).await.map(|()| conn)
        };
        let writer = async || {
            let mut idle = None;
            while let Some(item) = next() {
                let mut retries =
                    Backoff::doubling(RETRY_PAUSE_MIN, RETRY_PAUSE_MAX).attempts(ATTEMPTS_MAX);
                idle = loop {
                    match attempt(idle.take(), item).await {
                        Err(BackupError::Failed(_)) if retries.wait().await => {}
                        ended => break Some(ended?),
                    }
                };
            }
            Ok(())
        };
        try_join_all((0..WRITERS).map(|_| writer())).await.map(drop)
    }
}

/// Loads a file in one transaction with its entry in the journal.
async fn load_once(
    conn: &mut InstanceConn,
    file: &StoredFile,
    mut content: &[u8],
    selection: &TableSelection,
) -> Result<(), BackupError> {
    conn.run("BEGIN").await?;
    if journal::claim_row_file(conn, &file.path).await? {
        while !content.is_empty() {
            let (object, statement) =
                dump_format::take(&mut content).ok_or_else(|| malformed(file))?;
            if !selection.has_quoted(object) {
                continue;
            }
            let inserted = conn
                .conn
                .query_drop(statement)
                .await
                .map_err(InstanceError::from);
            inserted.map_err(|error| failed(format!("cannot restore {object}: {error}")))?;
        }
    }
    Ok(conn.run("COMMIT").await?)
}

async fn run_dump(
    conn: &mut InstanceConn,
    file: &StoredFile,
    mut content: &[u8],
    own_accounts: &BTreeMap<String, String>,
    skipped: &mut BTreeMap<String, String>,
) -> Result<(), BackupError> {
    while !content.is_empty() {
        let (object, statement) = dump_format::take(&mut content).ok_or_else(|| malformed(file))?;
        let account = object.strip_prefix(ACCOUNT_OBJECT);
        if account.is_some_and(|name| own_accounts.contains_key(name) && !is_definer(name)) {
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
