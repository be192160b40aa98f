//! SHOW STATUS: the status variables of all shards summed, and the session's own counters.

use super::{filter_clause, send_partial_result};
use crate::exec::dispatch::statement::run_substitute;
use crate::exec::{Run, default_shard};
use crate::session::branch::Branch;
use crate::session::branches::Branches;
use crate::session::client_io::ClientIo;
use crate::session::client_state::ClientState;
use crate::session::counters::{CountedBy, Counters};
use crate::session::diagnostics::Diagnostics;
use crate::session::{ExecError, ExecResult, Session};
use crate::worker::Worker;
use catalog::ShardId;
use futures_util::future::join_all;
use router::plan::utility::listing;
use shard::ShardError;
use shard::commands::status::{Scope, StatusVariables};
use sql::cursor::Cursor;
use sql::literal::quote_string_in;
use wire::resultset::ResultSet;

/// Sends the variable names and values; `at` is the token index of LIKE or WHERE.
pub(crate) async fn run(
    session: &mut Session,
    global: bool,
    at: usize,
    run: Run<'_>,
) -> ExecResult {
    let mode = session.client.settings.mode;
    let mut c = Cursor::new(run.text, &run.lexed.tokens, mode);
    c.index = at;
    let filter = filter_clause::of(c, "Variable_name")?;
    // Push the pattern down, so that the servers return fewer rows.
    let like = c.eat("LIKE").then(|| {
        let from = c.position();
        let to = c.peek().map_or(0, |t| t.end as usize);
        String::from_utf8_lossy(run.text.get(from..to).unwrap_or_default()).into_owned()
    });
    let mut missing = Diagnostics::default();
    let mut all = global_status(session, global, like.as_deref(), run, &mut missing).await?;
    let readings = if global {
        Vec::new()
    } else {
        apply_session_status(session, &mut all, &mut missing).await?
    };
    if like.is_none() && !filter.is_empty() {
        let text = where_text(&session.client, &all, &filter);
        let done = run_substitute(session, text.as_bytes(), run).await;
        leave_out(&mut session.branches, &readings).await?;
        return done;
    }
    let mut set = ResultSet::with_text_columns(&["Variable_name", "Value"]);
    all.0.into_iter().for_each(|(n, v)| set.row([n, v]));
    Ok(send_partial_result(session, set, missing, run))
}

/// FLUSH STATUS: resets the session's counters.
pub(crate) async fn reset_counters(session: &mut Session) -> Result<(), ExecError> {
    session.client.counters = Counters {
        tracks_connections: true,
        bytes_before: session.io.bytes(),
        ..Default::default()
    };
    for branch in session.branches.iter_mut() {
        branch.start_counting().await?;
    }
    Ok(())
}

/// Reads the global status of the default shard, and adds that of the others where it affects the result.
async fn global_status(
    session: &Session,
    global: bool,
    like: Option<&str>,
    run: Run<'_>,
    missing: &mut Diagnostics,
) -> Result<StatusVariables, ExecError> {
    let first = default_shard(&session.client, &session.branches, run.catalog)?;
    let mut all = query_shard(&session.worker, &session.client, first, like).await?;
    if run.catalog.shards.len() > 1 || run.catalog.stream.is_some() {
        // Hide the binlog position: a dump would record one shard's as that of the whole cluster.
        all.0
            .retain(|(name, _)| !name.starts_with("Binlog_snapshot_"));
    }
    if !global && all.0.iter().all(|(n, _)| CountedBy::of(n).is_some()) {
        return Ok(all);
    }
    let others = run.catalog.shards.iter().filter(|(id, _)| **id != first);
    let queries = others.map(async |(id, shard)| {
        let status = query_shard(&session.worker, &session.client, *id, like).await;
        (&shard.name, status)
    });
    for (name, result) in join_all(queries).await {
        match result {
            Ok(part) => all.add(&part),
            Err(error) => {
                let why = error.into_message()?;
                missing.add_warning(format!("the totals do not include shard {name}: {why}"));
            }
        }
    }
    Ok(all)
}

async fn query_shard(
    worker: &Worker,
    client: &ClientState,
    shard: ShardId,
    like: Option<&str>,
) -> Result<StatusVariables, ExecError> {
    let settings = &client.settings.plain;
    let leasing = worker.lease(shard, client.class, settings, None);
    Ok(leasing.await?.conn()?.counted(Scope::Global, like).await?)
}

/// Replaces global values with the session's own. Returns the current counters of its connections.
async fn apply_session_status(
    session: &mut Session,
    all: &mut StatusVariables,
    notes: &mut Diagnostics,
) -> Result<Vec<(ShardId, StatusVariables)>, ExecError> {
    let by = |who| all.0.iter().any(|(n, _)| CountedBy::of(n) == Some(who));
    let mut readings = Vec::new();
    if by(CountedBy::Connections) {
        if !session.client.counters.tracks_connections {
            session.client.counters.tracks_connections = true;
            let text = "per-connection counters (Handler_..., Sort_..., ...) are tracked for this session \
                from now on";
            notes.add_warning(text.to_string());
        }
        for branch in session.branches.iter_mut() {
            readings.push((branch.shard, branch.counted().await?));
        }
    }
    let mut parts = session.branches.iter().zip(&readings);
    let mut sum = parts.next().map(|(b, (_, now))| b.counted_since(now));
    for (branch, (_, now)) in parts {
        let part = branch.counted_since(now);
        sum.iter_mut().for_each(|sum| sum.add(&part));
    }
    for (name, value) in &mut all.0 {
        match CountedBy::of(name) {
            None => {}
            Some(CountedBy::Proxy) => {
                *value = proxy_value(&session.io, &session.client, name, value)
            }
            Some(CountedBy::Connections) => {
                let counted = sum.as_ref().and_then(|sum| sum.get(name));
                *value = counted.map_or_else(|| zero_like(value), str::to_string);
            }
        }
    }
    Ok(readings)
}

/// Returns zero with as many decimal places as `value`.
fn zero_like(value: &str) -> String {
    match value.split_once('.') {
        None => "0".to_string(),
        Some((_, digits)) => format!("0.{}", "0".repeat(digits.len())),
    }
}

fn proxy_value(io: &ClientIo, client: &ClientState, name: &str, value: &str) -> String {
    let counters = &client.counters;
    let (received, sent) = io.bytes();
    let tls = io.stream.tls();
    match name {
        "Questions" => counters.questions.to_string(),
        "Bytes_received" => (received - counters.bytes_before.0).to_string(),
        "Bytes_sent" => (sent - counters.bytes_before.1).to_string(),
        "Compression" if io.is_compressed() => "ON".to_string(),
        "Compression" => "OFF".to_string(),
        "Ssl_cipher" => tls.map(|t| t.cipher).unwrap_or_default(),
        "Ssl_version" => tls.map(|t| t.version.to_string()).unwrap_or_default(),
        _ => match name.strip_prefix("Com_") {
            // SHOW STATUS counts itself.
            Some("show_status") => (counters.of_kind("show_status") + 1).to_string(),
            Some(kind) => counters.of_kind(kind).to_string(),
            None if value.parse::<u64>().is_ok() => "0".to_string(),
            None => String::new(),
        },
    }
}

fn where_text(client: &ClientState, all: &StatusVariables, filter: &str) -> String {
    let mode = client.settings.mode;
    let row = |(name, value): &(String, String)| {
        let name = quote_string_in(name, mode);
        let value = quote_string_in(value, mode);
        listing::row([("Variable_name", name), ("Value", value)])
    };
    listing::filtered(&Vec::from_iter(all.0.iter().map(row)), filter)
}

/// Excludes the filtering query from the session's counters: on a server, SHOW STATUS counts only itself.
async fn leave_out(
    branches: &mut Branches,
    readings: &[(ShardId, StatusVariables)],
) -> Result<(), ExecError> {
    for branch in branches.iter_mut().filter(|b| b.is_counted()) {
        let before = readings.iter().find(|(shard, _)| *shard == branch.shard);
        match before {
            Some((_, before)) => branch.exclude_from_counters(before).await?,
            None => branch.start_counting().await?,
        }
    }
    Ok(())
}

impl Branch {
    /// Reads the connection's session status, and pins the connection to keep counting.
    async fn counted(&mut self) -> Result<StatusVariables, ShardError> {
        if !self.is_counted() {
            self.start_counting().await?;
        }
        self.idle_conn()?.counted(Scope::Session, None).await
    }
}
