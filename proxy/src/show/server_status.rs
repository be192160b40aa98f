//! SHOW STATUS: the counters of all shards' servers added up, and those of the session.

use super::{answer_in_part, condition};
use crate::exec::rows::instead;
use crate::exec::{Run, default_shard};
use crate::session::branch::Branch;
use crate::session::counters::{CountedBy, Counters};
use crate::session::diagnostics::Diagnostics;
use crate::session::{Done, Session, Stop};
use catalog::ShardId;
use futures_util::future::join_all;
use router::listing;
use shard::ShardError;
use shard::verbs::status::{Counted, Scope};
use sql::cursor::Cursor;
use sql::ident::quote_string;
use wire::resultset::ResultSet;

/// ER_UNKNOWN_ERROR, of warnings that no server has.
const OWN_CODE: &str = "1105";

/// Answers with names and values; `condition` is the token index of LIKE or WHERE.
pub(crate) async fn run(s: &mut Session, global: bool, at: usize, run: Run<'_>) -> Done {
    let mode = s.client.settings.mode;
    let mut c = Cursor::new(run.text, &run.lexed.tokens, mode);
    c.index = at;
    let filter = condition::of(c, "Variable_name")?;
    // A server compares names with the pattern, and gives fewer.
    let like = c.eat("LIKE").then(|| {
        let (from, to) = (c.position(), c.peek().map_or(0, |t| t.end as usize));
        String::from_utf8_lossy(run.text.get(from..to).unwrap_or_default()).into_owned()
    });
    let mut missing = Diagnostics::default();
    let mut all = of_servers(s, global, like.as_deref(), run, &mut missing).await?;
    let readings = match global {
        true => Vec::new(),
        false => of_session(s, &mut all, &mut missing).await?,
    };
    if like.is_none() && !filter.is_empty() {
        let done = instead(s, where_text(s, &all, &filter).as_bytes(), run).await;
        leave_out(s, &readings).await?;
        return done;
    }
    let mut set = ResultSet::with_text_columns(&["Variable_name", "Value"]);
    all.0.into_iter().for_each(|(n, v)| set.row([n, v]));
    Ok(answer_in_part(s, set, missing, run))
}

/// FLUSH STATUS: the session's counters begin anew.
pub(crate) async fn begin_anew(s: &mut Session) -> Result<(), Stop> {
    s.client.counters = Counters {
        of_connections: true,
        bytes_before: s.io.bytes(),
        ..Default::default()
    };
    for branch in s.branches.iter_mut() {
        branch.count_from_here().await?;
    }
    Ok(())
}

/// The servers' counters: of one, or of all where that makes a difference.
async fn of_servers(
    s: &Session,
    global: bool,
    like: Option<&str>,
    run: Run<'_>,
    missing: &mut Diagnostics,
) -> Result<Counted, Stop> {
    let home = default_shard(s, run.catalog)?;
    let mut all = ask(s, home, like).await?;
    if run.catalog.shards.len() > 1 {
        // Where the binary log is: a dump with the place of one shard's would be taken for all of them.
        all.0
            .retain(|(name, _)| !name.starts_with("Binlog_snapshot_"));
    }
    if !global && all.0.iter().all(|(n, _)| CountedBy::of(n).is_some()) {
        return Ok(all);
    }
    let others = run.catalog.shards.iter().filter(|(id, _)| **id != home);
    let asked = others.map(async |(id, shard)| (&shard.name, ask(s, *id, like).await));
    for (name, answer) in join_all(asked).await {
        match answer {
            Ok(part) => all.add(&part),
            Err(Stop::Gone) => return Err(Stop::Gone),
            Err(Stop::Error(why)) => missing.warn(OWN_CODE, is_missing(name, &why.to_string())),
            Err(Stop::Server(err)) => missing.warn(OWN_CODE, is_missing(name, &err.message)),
        }
    }
    Ok(all)
}

fn is_missing(shard: &str, why: &str) -> String {
    format!("the counters of {shard} are missing in the sums: {why}")
}

async fn ask(s: &Session, shard: ShardId, like: Option<&str>) -> Result<Counted, Stop> {
    let pool = s.worker.pool(shard)?;
    let settings = &s.client.settings.plain;
    let mut lease = pool.lease(s.client.class, settings, None).await?;
    let conn = lease.conn()?;
    conn.plan_session(settings, None);
    Ok(conn.counted(Scope::Global, like).await?)
}

/// Puts the session's own values in the places of the servers'; gives what its connections have now.
async fn of_session(
    s: &mut Session,
    all: &mut Counted,
    notes: &mut Diagnostics,
) -> Result<Vec<(ShardId, Counted)>, Stop> {
    let by = |who| all.0.iter().any(|(n, _)| CountedBy::of(n) == Some(who));
    let mut readings = Vec::new();
    if by(CountedBy::Connections) {
        if !s.client.counters.of_connections {
            s.client.counters.of_connections = true;
            let text = "what servers count of a connection (Handler_..., Sort_..., ...) is counted for this \
                        session from here on";
            notes.warn(OWN_CODE, text.to_string());
        }
        for branch in s.branches.iter_mut() {
            readings.push((branch.shard, branch.counted().await?));
        }
    }
    let mut parts = s.branches.iter().zip(&readings);
    let mut sum = parts.next().map(|(b, (_, now))| b.counted_since(now));
    for (branch, (_, now)) in parts {
        let part = branch.counted_since(now);
        sum.iter_mut().for_each(|sum| sum.add(&part));
    }
    for (name, value) in &mut all.0 {
        match CountedBy::of(name) {
            None => {}
            Some(CountedBy::Proxy) => *value = of_proxy(s, name, value),
            Some(CountedBy::Connections) => {
                let counted = sum.as_ref().and_then(|sum| sum.get(name));
                *value = counted.map_or_else(|| nothing_like(value), str::to_string);
            }
        }
    }
    Ok(readings)
}

/// Zero, with as many digits.
fn nothing_like(value: &str) -> String {
    match value.split_once('.') {
        None => "0".to_string(),
        Some((_, digits)) => format!("0.{}", "0".repeat(digits.len())),
    }
}

fn of_proxy(s: &Session, name: &str, value: &str) -> String {
    let counters = &s.client.counters;
    let (received, sent) = s.io.bytes();
    let tls = s.io.stream.tls();
    match name {
        "Questions" => counters.questions.to_string(),
        "Bytes_received" => (received - counters.bytes_before.0).to_string(),
        "Bytes_sent" => (sent - counters.bytes_before.1).to_string(),
        "Compression" if s.io.is_compressed() => "ON".to_string(),
        "Compression" => "OFF".to_string(),
        "Ssl_cipher" => tls.map(|t| t.cipher).unwrap_or_default(),
        "Ssl_version" => tls.map(|t| t.version.to_string()).unwrap_or_default(),
        _ => match name.strip_prefix("Com_") {
            // The statement that asks counts itself.
            Some("show_status") => (counters.of_kind("show_status") + 1).to_string(),
            Some(kind) => counters.of_kind(kind).to_string(),
            None if value.parse::<u64>().is_ok() => "0".to_string(),
            None => String::new(),
        },
    }
}

fn where_text(s: &Session, all: &Counted, filter: &str) -> String {
    let raw = s.client.settings.mode.no_backslash_escapes;
    let row = |(name, value): &(String, String)| {
        let (name, value) = (quote_string(name, raw), quote_string(value, raw));
        listing::row([("Variable_name", name), ("Value", value)])
    };
    listing::filtered(&Vec::from_iter(all.0.iter().map(row)), filter)
}

/// On a server SHOW STATUS counts nothing but itself: neither does what a shard did for it.
async fn leave_out(s: &mut Session, readings: &[(ShardId, Counted)]) -> Result<(), Stop> {
    for branch in s.branches.iter_mut().filter(|b| b.is_counted()) {
        let before = readings.iter().find(|(shard, _)| *shard == branch.shard);
        match before {
            Some((_, before)) => branch.leave_out(before).await?,
            None => branch.count_from_here().await?,
        }
    }
    Ok(())
}

impl Branch {
    /// What its connection has counted so far; it stays with the session for that.
    async fn counted(&mut self) -> Result<Counted, ShardError> {
        if !self.is_counted() {
            self.count_from_here().await?;
        }
        self.clean()?.counted(Scope::Session, None).await
    }
}
