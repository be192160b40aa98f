//! Recovers a cluster whose shards are intact, but whose metadata nodes are all lost.

use super::target::{connect, value};
use super::{MetadataRecoveryOptions, handoff};
use crate::binlog::replay::is_account_statement;
use crate::error::{BackupError, failed, refused};
use crate::manifest::RestorePoint;
use catalog::{Capability, Shard, State};
use ha::server::ReplicationConn;
use instance::InstanceLogin;
use shard::{ConnClass, GtidSet, Login, ResumePoint, ServerConn};
use std::rc::Rc;
use wire::binlog::transactions::{EventReader, Meaning};

/// The server id of the binlog reader.
const SERVER_ID: u32 = 0xDFFF_FFFF;
/// How much of a statement an error shows, in characters.
const STATEMENT_CHARS: usize = 100;

pub(super) async fn recover(
    point: &RestorePoint,
    mut state: State,
    login: &InstanceLogin,
    options: MetadataRecoveryOptions,
) -> Result<(), BackupError> {
    let mut primaries = Vec::new();
    for (shard, part) in state.catalog.shards.values().zip(point.shards.values()) {
        // Every schema change of a PostgreSQL shard is in the dialect shard's binlog too.
        if !shard.has(Capability::Binlog) {
            continue;
        }
        let (host, port) = shard.primary().address();
        let checked = async {
            let mut conn = ReplicationConn::new(connect(login, host, port).await?).await?;
            check_primary(&mut conn, &state.catalog.cluster).await?;
            if !options.force {
                let from = part.gtids.parse().map_err(failed)?;
                let to = conn.executed().await?;
                let unchanged = check_no_schema_change(shard, login, from, &to).await;
                unchanged.map_err(|e| {
                    BackupError::Refused(format!("{e}; restore the whole cluster, or pass --force"))
                })?;
            }
            Ok::<_, BackupError>(conn)
        };
        let label = format!("shard {} at {host}:{port}", shard.name);
        primaries.push(checked.await.map_err(|error| error.on(&label))?);
    }
    if options.dry_run {
        return Ok(());
    }
    for conn in &mut primaries {
        handoff::raise_sequences(conn, &mut state).await?;
    }
    for conn in &mut primaries {
        handoff::leave_state(conn, &state).await?;
    }
    Ok(())
}

async fn check_primary(conn: &mut ReplicationConn, cluster: &str) -> Result<(), BackupError> {
    let owner: Option<String> = value(conn, "SELECT cluster FROM shardwright_sys.owner").await?;
    if owner.is_some_and(|owner| owner != cluster) {
        return refused("the server belongs to another cluster");
    }
    if !conn.status().await?.is_writable {
        return refused("the server is no longer the shard's primary");
    }
    if handoff::has_proxies(conn).await? {
        return refused("a proxy is connected: stop all proxies first");
    }
    Ok(())
}

/// Reads the binlog since the restore point. After a schema change or a cutover, the catalog is outdated.
async fn check_no_schema_change(
    shard: &Shard,
    account: &InstanceLogin,
    mut at: GtidSet,
    end: &GtidSet,
) -> Result<(), BackupError> {
    let login = Login {
        shard: shard.name.as_str().into(),
        host: shard.primary().host.as_str().into(),
        port: shard.primary().port,
        user: account.user.as_str().into(),
        password: account.password.as_str().into(),
        tls: account
            .tls_ca
            .as_deref()
            .map(tls::client_config)
            .transpose()
            .map_err(failed)?,
        account: Default::default(),
        accounts: None,
        adapter: None,
        timeouts: Default::default(),
        term: Default::default(),
    };
    let from = ResumePoint {
        position: None,
        gtids: Some(at.clone()),
    };
    let conn = ServerConn::connect(&login, ConnClass::default(), Rc::default(), 1).await?;
    let mut stream = conn
        .read_binlog(wire::binlog::BinlogReader::new(SERVER_ID), &from)
        .await?;
    let mut reader = EventReader::default();
    while !at.contains(end) || !reader.is_between_transactions() {
        let event = stream.next().await?;
        match reader.read(&event).map_err(failed)? {
            Meaning::Start(gtid, _) => at.advance(gtid),
            Meaning::Statement(statement) if reader.is_between_transactions() => {
                let text = String::from_utf8_lossy(statement.text);
                if !is_account_statement(statement.text) && !text.contains("shardwright_sys") {
                    let start: String = text.chars().take(STATEMENT_CHARS).collect();
                    return refused(format!(
                        "its schema has changed since the last restore point: {start}"
                    ));
                }
            }
            _ => {}
        }
    }
    Ok(())
}
