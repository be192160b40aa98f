//! SET GLOBAL: sets variables on all shards and stores them in the catalog, which keeps the shards in sync.

use crate::exec::Run;
use crate::schema_change::context::{DdlResponse, in_context};
use crate::session::{ExecResult, Session};
use catalog::{Capability, Command, ShardId};
use ddl::{DdlContext, DdlFailure};
use errors::AdminError;
use shard::ShardError;
use sql::set::{Assignment, SetTarget, SetValueKind};
use std::collections::BTreeMap;

/// Name prefixes of the variables that the cluster depends on, and that clients may not set.
const RESERVED_PREFIXES: [&str; 22] = [
    "binlog_",
    "gtid_",
    "init_",
    "innodb_flush_log_at_trx_commit",
    "log_bin_compress",
    "master_",
    "offline_mode",
    "read_only",
    "relay_",
    "replica_",
    "replicate_",
    "require_secure_transport",
    "rpl_",
    "server_id",
    "session_track_",
    "slave_",
    "ssl_",
    "super_read_only",
    "sync_binlog",
    "tls_",
    "transaction_",
    "wsrep_",
];
/// Variables with session scope that do not affect results, so pooled connections may disagree on them.
const RESULT_NEUTRAL_PREFIXES: [&str; 13] = [
    "join_buffer_size",
    "log_queries_not_using_indexes",
    "log_slow_",
    "long_query_time",
    "max_heap_table_size",
    "min_examined_row_limit",
    "optimizer_search_depth",
    "optimizer_switch",
    "preload_buffer_size",
    "read_buffer_size",
    "read_rnd_buffer_size",
    "slow_query_log",
    "sort_buffer_size",
];

/// Sets the variables on the first shard, which validates the values, and then on the others.
pub(crate) async fn run(
    session: &mut Session,
    assignments: &[Assignment],
    run: Run<'_>,
) -> ExecResult {
    let mut names = Vec::new();
    for assignment in assignments {
        // The parser of SET GLOBAL uses this target for global variables too.
        let SetTarget::Session(name) = &assignment.target else {
            continue;
        };
        let is_plain = name.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'_');
        if !is_plain {
            return Err(AdminError::SetGlobal.into());
        }
        if RESERVED_PREFIXES
            .iter()
            .any(|prefix| name.starts_with(prefix))
        {
            let variable = name.clone();
            return Err(AdminError::GlobalClusterSetting { variable }.into());
        }
        // `x = @@global.x` changes nothing, so there is nothing to refuse or to store.
        let value = run.text.get(assignment.value.clone()).unwrap_or_default();
        if !value.eq_ignore_ascii_case(format!("@@global.{name}").as_bytes()) {
            names.push(name.clone());
        }
    }
    let shards = run.catalog.shards_with(Capability::SystemTables);
    let (first, others) = match shards.split_first() {
        Some((first, others)) => (*first, others.to_vec()),
        None => return Err(router::plan::no_shards().into()),
    };
    let text = String::from_utf8_lossy(run.text).into_owned();
    let values = in_context(session, async |cx| {
        set_on_first(cx, first, &names, &text).await
    })
    .await?;
    // An expression is evaluated once: `x = @@global.x + 1` must not add to a value that a shard has
    // already received from the catalog.
    let is_computed = assignments
        .iter()
        .any(|assignment| assignment.kind == SetValueKind::Expression);
    let computed = is_computed.then(|| values.clone());
    if !values.is_empty() {
        in_context(session, async |cx| {
            cx.propose(Command::SetGlobals { values }).await
        })
        .await?;
    }
    let mut response = DdlResponse::default();
    for shard in others {
        let set = in_context(session, async |cx| {
            set_on(cx, shard, &text, computed.as_ref()).await
        });
        if let Err(error) = set.await {
            // The account synchronization task applies the stored values later.
            let shard = run.catalog.shard_name(shard);
            let warning =
                format!("shard {shard} will get the setting when it is reachable again: {error}");
            response.notes.add_warning(warning);
        }
    }
    Ok(response.send(session, run))
}

async fn set_on(
    cx: &DdlContext<'_>,
    shard: ShardId,
    text: &str,
    computed: Option<&BTreeMap<String, String>>,
) -> Result<(), ShardError> {
    let mut conn = cx.connect_privileged(shard).await?;
    match computed {
        Some(values) => conn.sync_globals(values).await,
        None => conn.run(text).await.map(drop),
    }
}

/// Runs the statement on the first shard and returns the resulting values by variable name.
async fn set_on_first(
    cx: &DdlContext<'_>,
    shard: ShardId,
    names: &[String],
    text: &str,
) -> Result<BTreeMap<String, String>, DdlFailure> {
    let mut conn = cx.connect_privileged(shard).await?;
    for name in names {
        let is_result_neutral = RESULT_NEUTRAL_PREFIXES
            .iter()
            .any(|prefix| name.starts_with(prefix));
        if !is_result_neutral && conn.has_session_scope(name).await? {
            let variable = name.clone();
            return Err(DdlFailure::Refused(
                AdminError::GlobalSessionDefault { variable }.into(),
            ));
        }
    }
    conn.run(text).await?;
    let mut values = BTreeMap::new();
    for name in names {
        // NULL cannot be set.
        let value = conn.global(name).await?;
        values.extend(value.map(|v| (name.clone(), v)));
    }
    Ok(values)
}
