//! Asks the servers about an ALTER TABLE: how large its table is, and what it would do to an empty copy.

use super::AlterRequest;
use crate::SHORT_WAIT;
use crate::context::DdlContext;
use crate::failure::{DdlFailure, DdlResult, FailureKind};
use crate::plan::shard_statement::DdlAccount;
use crate::step::execution::checksum;
use catalog::{Capability, ShardId};
use errors::DdlError;
use futures_util::future::try_join_all;
use schema::alter_probe::{ProbeOutcome, ProbedAlter, copy_of, probe};
use schema::size::{TableSize, current_table_size};
use schema::trial_copy::{AlterTrial, AlteredCopy, create_copy, describe_copy, drop_copy};
use shard::ShardError;
use sql::ident::{name_of, quote_name};

/// What a shard has of the table.
pub(super) struct ShardTable {
    pub shard: ShardId,
    /// SHOW CREATE TABLE.
    pub create: String,
    pub size: Option<TableSize>,
}

/// Reads the table's definition and size from each shard, which also shows that all are up.
pub(super) async fn read_shards(
    cx: &DdlContext<'_>,
    request: AlterRequest<'_>,
    shards: &[ShardId],
) -> DdlResult<Vec<ShardTable>> {
    let name = &request.table.name;
    let read = async |shard: &ShardId| {
        let size = cx.read_metadata(*shard, async |conn| current_table_size(conn, name).await);
        Ok::<_, ShardError>(ShardTable {
            shard: *shard,
            size: size.await?,
            create: cx.show_create(*shard, name).await?,
        })
    };
    Ok(cx
        .interruptible(try_join_all(shards.iter().map(read)))
        .await??)
}

/// Runs `work`, which uses the table's empty copy on a shard, and drops the copy if it is interrupted.
async fn with_copy<T>(
    cx: &DdlContext<'_>,
    request: AlterRequest<'_>,
    shard: ShardId,
    work: impl Future<Output = Result<T, ShardError>>,
) -> DdlResult<T> {
    let outcome = cx.interruptible(work).await;
    if outcome.is_err() {
        let discard = async {
            drop_copy(
                &mut cx.connect_privileged(shard).await?,
                &copy_of(request.table),
            )
            .await
        };
        // `shardctl inspect` reports a copy that remains.
        let _ = tokio::time::timeout(SHORT_WAIT, discard).await;
    }
    Ok(outcome??)
}

/// Finds the server's algorithm and the new definition. The inner error only means that they are unknown.
pub(super) async fn probe_on(
    cx: &DdlContext<'_>,
    request: AlterRequest<'_>,
    shard: ShardId,
) -> DdlResult<Result<ProbedAlter, String>> {
    let trial = async {
        let mut manager = cx.connect_for_definitions(shard).await?;
        // SQL from the client runs only with the user's own privileges.
        let mut user = cx.connect_as(shard, DdlAccount::User).await?;
        probe(
            &mut user.conn,
            &mut manager,
            request.table,
            request.text.text,
            request.clauses,
        )
        .await
    };
    match with_copy(cx, request, shard, trial).await {
        Ok(ProbeOutcome::Altered(probed)) => Ok(Ok(probed)),
        Ok(ProbeOutcome::Invalid(err)) => {
            let shard = cx.catalog().shard_name(shard).to_string();
            Err(ShardError::Server { shard, err }.into())
        }
        Err(failure) if failure.server_code().is_some() => {
            Ok(Err(format!("a trial run failed: {failure}")))
        }
        // A change that may block for hours must not start just because a connection was lost.
        Err(failure) => Err(failure),
    }
}

/// Finds the new definition of any statement, or the server's error.
pub(super) async fn try_on(
    cx: &DdlContext<'_>,
    request: AlterRequest<'_>,
    shard: ShardId,
) -> DdlResult<AlteredCopy> {
    let AlterRequest {
        table,
        text,
        clauses,
        ..
    } = request;
    let copy = &copy_of(table);
    let trial = AlterTrial {
        table,
        copy,
        text: text.text,
        start: text.cursor(),
        clauses,
    };
    let work = async {
        let mut manager = cx.connect_for_definitions(shard).await?;
        let mut user = cx.connect_as(shard, DdlAccount::User).await?;
        create_copy(&mut manager, &table.name, copy).await?;
        let altered = match trial.run(&mut user.conn, &mut manager).await {
            Ok(()) => describe_copy(&mut manager, table, copy).await,
            Err(error) => Err(error),
        };
        drop_copy(&mut manager, copy).await?;
        altered
    };
    with_copy(cx, request, shard, work).await
}

/// Refuses a statement that only some shards would accept, because their definitions differ.
pub(super) async fn check_drift(
    cx: &DdlContext<'_>,
    request: AlterRequest<'_>,
    tables: &[ShardTable],
) -> DdlResult {
    let catalog = cx.catalog();
    let mut distinct: Vec<&ShardTable> = Vec::new();
    for table in tables
        .iter()
        .filter(|t| catalog.shard_has(t.shard, Capability::NativeSql))
    {
        if distinct
            .iter()
            .all(|known| checksum(&known.create) != checksum(&table.create))
        {
            distinct.push(table);
        }
    }
    if distinct.len() < 2 {
        return Ok(());
    }
    let mut rejections = Vec::new();
    for table in &distinct {
        rejections.extend(
            rejection_on(cx, request, table)
                .await?
                .map(|why| (table.shard, why)),
        );
    }
    // If none accepts it, the first shard says why.
    let Some((shard, why)) = rejections
        .first()
        .filter(|_| rejections.len() < distinct.len())
    else {
        return Ok(());
    };
    Err(DdlError::DefinitionDiffers {
        table: request.table.name.to_string(),
        shard: catalog.shard_name(*shard).to_string(),
        why: why.clone(),
    }
    .into())
}

async fn rejection_on(
    cx: &DdlContext<'_>,
    request: AlterRequest<'_>,
    table: &ShardTable,
) -> DdlResult<Option<String>> {
    let text = request.text;
    if request.is_drop_index() {
        let index = text
            .tokens
            .get(2)
            .and_then(|token| name_of(text.text, *token))
            .unwrap_or_default();
        let has_it = table
            .create
            .to_lowercase()
            .contains(&format!("key {}", quote_name(&index).to_lowercase()));
        return Ok((!has_it).then(|| format!("it has no index {index}")));
    }
    match try_on(cx, request, table.shard).await {
        Err(failure @ DdlFailure::Shard(_)) if failure.kind() == FailureKind::Rejected => {
            Ok(Some(failure.to_string()))
        }
        tried => tried.map(|_| None),
    }
}

/// Returns the `sql_mode` that the session has on a shard.
pub(super) async fn sql_mode_on(cx: &DdlContext<'_>, shard: ShardId) -> DdlResult<String> {
    match cx
        .requester
        .settings
        .get("sql_mode")
        .filter(|mode| *mode != "DEFAULT")
    {
        Some(mode) => Ok(mode.to_uppercase()),
        None => Ok(cx
            .read_metadata(shard, async |conn| conn.global_variable("sql_mode").await)
            .await?),
    }
}
