//! Passes restored metadata to the first proxy, through a table on the shards.

use super::target::value;
use crate::error::{BackupError, failed};
use crate::repository::codec;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use catalog::{Change, Placement, State};
use dump::account_names;
use instance::InstanceConn;
use meta_client::{MetaError, MetaService};
use mysql_async::prelude::Queryable;
use shard::Login;
use shard::account::{AccountName, ManagementConn};
use sql::ident::quote_name;
use sql::literal::quote_string;
use std::time::Duration;

/// The compressed bytes in one row; a multiple of 3, so that the rows' Base64 can be concatenated.
const PIECE_BYTES: usize = 3 << 16;
/// How long the imported catalog may take to reach this proxy.
const IMPORT_TIMEOUT: Duration = Duration::from_secs(30);

/// Returns true if a proxy is connected to the server.
pub(super) async fn has_proxies(conn: &mut InstanceConn) -> Result<bool, BackupError> {
    let users: Vec<String> = conn
        .conn
        .query("SELECT USER FROM information_schema.PROCESSLIST")
        .await?;
    Ok(users.iter().any(|user| AccountName::read(user).is_some()))
}

/// Raises the sequences above the ids that one shard has ever stored.
pub(super) async fn raise_sequences(
    conn: &mut InstanceConn,
    state: &mut State,
) -> Result<(), BackupError> {
    for table in state.catalog.tables.values() {
        let is_spread = matches!(
            table.placement,
            Placement::Sharded(_) | Placement::Reference
        );
        let Some(id) = table
            .auto_increment
            .as_ref()
            .filter(|_| is_spread && !table.is_view())
        else {
            continue;
        };
        let [database, name] =
            [&table.name.database, &table.name.table].map(|text| quote_string(text));
        let counter = format!(
            "SELECT AUTO_INCREMENT FROM information_schema.TABLES \
             WHERE TABLE_SCHEMA = {database} AND TABLE_NAME = {name}"
        );
        let largest = format!(
            "SELECT GREATEST(MAX({}), 0) FROM {}",
            quote_name(&id.column),
            table.name.quoted()
        );
        // An unfinished schema change may have renamed the column; the counter is then enough.
        let largest = value::<u64>(conn, &largest)
            .await
            .unwrap_or_default()
            .unwrap_or(0);
        let counter = value::<u64>(conn, &counter).await?.unwrap_or(1);
        let next = state.sequences.entry(table.id.0).or_insert(1);
        *next = counter.max(largest.saturating_add(1)).max(*next);
    }
    Ok(())
}

/// Stores the metadata on a server. Drops the accounts of earlier proxies, whose names new ones will use.
pub(super) async fn leave_state(conn: &mut InstanceConn, state: &State) -> Result<(), BackupError> {
    for (user, account) in account_names(conn).await? {
        if AccountName::read(&user).is_some() {
            conn.run(&format!("DROP USER IF EXISTS {account}")).await?;
        }
    }
    // The restored metadata is older on purpose. The backup of an earlier version lacks the table.
    let has_record = "SELECT 1 FROM information_schema.TABLES \
        WHERE TABLE_SCHEMA = 'shardwright_sys' AND TABLE_NAME = 'metadata_changes'";
    if value::<u8>(conn, has_record).await?.is_some() {
        conn.run("DELETE FROM shardwright_sys.metadata_changes")
            .await?;
    }
    let table = "shardwright_sys.restored_state";
    conn.run(&format!("DROP TABLE IF EXISTS {table}")).await?;
    conn.run(&format!(
        "CREATE TABLE {table} (n INT PRIMARY KEY, piece MEDIUMTEXT NOT NULL) ENGINE=InnoDB"
    ))
    .await?;
    let bytes = codec::compress(&serde_json::to_vec(state).map_err(failed)?)?;
    conn.run("BEGIN").await?;
    for (n, piece) in bytes.chunks(PIECE_BYTES).enumerate() {
        conn.run(&format!(
            "INSERT INTO {table} VALUES ({n}, '{}')",
            STANDARD.encode(piece)
        ))
        .await?;
    }
    Ok(conn.run("COMMIT").await?)
}

fn decode(text: &str) -> Option<State> {
    serde_json::from_slice(&zstd::decode_all(&STANDARD.decode(text).ok()?[..]).ok()?).ok()
}

/// Imports the metadata that a restore has left on the shards, if the metadata service is empty, and removes
/// it from them. Unreachable shards are skipped.
///
/// # Errors
/// The metadata is unreadable, or the service does not accept it.
pub async fn import_metadata(meta: &dyn MetaService, shards: &[Login]) -> Result<(), BackupError> {
    let mut updates = meta.watch();
    let catalog = updates.borrow().clone();
    // A leftover must not be imported years later.
    if catalog.epoch > 0 && catalog.backups.restored_ms.is_none() {
        return Ok(());
    }
    for login in shards {
        let Ok(mut conn) = ManagementConn::connect(login).await else {
            continue;
        };
        let Ok(Some(text)) = conn.restored_state().await else {
            continue;
        };
        if updates.borrow().epoch == 0 {
            let unreadable = || {
                failed(format!(
                    "the restore of shard {} is incomplete: repeat it",
                    login.shard
                ))
            };
            match meta
                .submit(
                    "restore",
                    Change::Import(decode(&text).ok_or_else(unreadable)?.into()),
                    None,
                )
                .await
            {
                // Another proxy was faster.
                Ok(_) | Err(MetaError::Rejected(_)) => {}
                Err(error) => return Err(error.into()),
            }
            let imported = tokio::time::timeout(
                IMPORT_TIMEOUT,
                updates.wait_for(|catalog| catalog.epoch > 0),
            );
            drop(imported.await.map_err(failed)?.map_err(failed)?);
            tracing::info!("imported the restored metadata");
        }
        let cluster = updates.borrow().cluster.clone();
        if conn.owner().await? == Some(cluster) {
            conn.drop_restored_state().await?;
        }
    }
    Ok(())
}
