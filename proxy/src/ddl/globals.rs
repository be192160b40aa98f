//! SET GLOBAL: on the servers of all shards, which the cluster keeps so.

use super::{Change, answer};
use crate::exec::Run;
use crate::session::{Done, Session, Stop};
use catalog::{Command, ShardId};
use errors::AdminError;
use shard::ShardError;
use sql::set::{Assignment, SetTarget, SetValueKind};
use std::collections::BTreeMap;

/// Names begin like this where the work of shards together depends on them.
const OF_CLUSTER: [&str; 22] = [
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
/// Variables of sessions that change no answer: it does not matter on which connection a session notices.
const HARMLESS: [&str; 13] = [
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

/// Sets them on one shard, whose server judges the values, and then on the others.
pub(crate) async fn run(s: &mut Session, list: &[Assignment], run: Run<'_>) -> Done {
    let mut names = Vec::new();
    for a in list {
        let SetTarget::Session(name) = &a.target else {
            continue;
        };
        let is_plain = name.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'_');
        if !is_plain {
            return Err(AdminError::SetGlobal.into());
        }
        if OF_CLUSTER.iter().any(|begin| name.starts_with(begin)) {
            let variable = name.clone();
            return Err(AdminError::GlobalOfCluster { variable }.into());
        }
        // `x = @@global.x` changes nothing, so there is nothing to refuse or to store.
        let value = run.text.get(a.value.clone()).unwrap_or_default();
        if !value.eq_ignore_ascii_case(format!("@@global.{name}").as_bytes()) {
            names.push(name.clone());
        }
    }
    let mut change = Change::of(s);
    let (first, others) = match run.catalog.shard_ids().split_first() {
        Some((first, others)) => (*first, others.to_vec()),
        None => return Err(router::plan::no_shards().into()),
    };
    let text = String::from_utf8_lossy(run.text).into_owned();
    let values = change.set_on_first(first, &names, &text).await?;
    // An expression is evaluated once: `x = @@global.x + 1` must not add to a value that a shard has
    // already received from the catalog.
    let is_computed = list.iter().any(|a| a.kind == SetValueKind::Expression);
    let computed = is_computed.then(|| values.clone());
    if !values.is_empty() {
        change.propose(Command::SetGlobals { values }).await?;
    }
    for shard in others {
        if let Err(error) = change.set_on(shard, &text, computed.as_ref()).await {
            // Who keeps the accounts there brings the settings too.
            let shard = run.catalog.shard_name(shard);
            let text = format!("{shard} gets it when it answers: {error}");
            change.notes.warn(SET_LATER, text);
        }
    }
    let Change { ok, notes, .. } = change;
    Ok(answer(s, ok, notes, run))
}

/// ER_UNKNOWN_ERROR: no server has a warning for it.
const SET_LATER: &str = "1105";

impl Change<'_> {
    async fn set_on(
        &self,
        shard: ShardId,
        text: &str,
        computed: Option<&BTreeMap<String, String>>,
    ) -> Result<(), ShardError> {
        let mut conn = self.connect_strongest(shard).await?;
        match computed {
            Some(values) => conn.bring_globals(values).await,
            None => conn.run(text).await.map(drop),
        }
    }

    /// What the server has made of the values.
    async fn set_on_first(
        &self,
        shard: ShardId,
        names: &[String],
        text: &str,
    ) -> Result<BTreeMap<String, String>, Stop> {
        let mut conn = self.connect_strongest(shard).await?;
        for name in names {
            let is_harmless = HARMLESS.iter().any(|begin| name.starts_with(begin));
            if !is_harmless && conn.is_of_sessions(name).await? {
                let variable = name.clone();
                return Err(AdminError::GlobalOfSessions { variable }.into());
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
}
