//! Runs the entries of a log, each on the connections of its session.

use super::comparison::{RemarkKind, ReplayFailure, ReplayResponse, compare, is_volatile};
use super::connection::{ReplayConn, ReplayTarget};
use super::policy::{ReplayAction, TokenizedSql};
use super::report::{ReplayCounts, ReplayTally, ReplayedStatement};
use super::schedule::SESSIONS_MAX;
use crate::query_log::{LogEntry, LogEvent};
use lru::LruCache;
use sql::digest::digest_text;
use sql::ident::quote_name;
use stats::Digest;
use std::collections::HashSet;
use std::time::UNIX_EPOCH;

/// The number of connections to each side: below the default of `max_connections`.
const CONNECTIONS_MAX: usize = 100;
/// The size of the SET statements that are remembered for a session.
const SETTINGS_BYTES_MAX: usize = 8 << 10;

/// The connections of one session.
struct ConnectionPair {
    cluster: ReplayConn,
    reference: Option<ReplayConn>,
    database: Option<String>,
    /// The value of `timestamp` on both sides.
    clock_s: u64,
}

impl ConnectionPair {
    fn sides(&mut self) -> impl Iterator<Item = &mut ReplayConn> {
        std::iter::once(&mut self.cluster).chain(&mut self.reference)
    }

    async fn close(mut self) {
        for side in self.sides() {
            side.close().await;
        }
    }

    async fn run(&mut self, sql: &[u8]) -> Result<(), ReplayFailure> {
        for side in self.sides() {
            side.run(sql).await?;
        }
        Ok(())
    }

    async fn read_syntax(&mut self) {
        for side in self.sides() {
            if side.read_syntax().await.is_err() {
                side.close().await;
            }
        }
    }

    /// Tokenizes `text`, provided that both sides do it alike. Otherwise, what is a string or a comment on
    /// one side could be a write on the other.
    fn lex<'a>(&self, text: &'a [u8]) -> Option<TokenizedSql<'a>> {
        let sql = self.cluster.syntax?.lex(text)?;
        match &self.reference {
            Some(side) if side.syntax?.lex(text)?.lexed.tokens != sql.lexed.tokens => None,
            _ => Some(sql),
        }
    }

    /// Selects the database, and gives both sides the same NOW().
    async fn prepare(&mut self, database: Option<&str>) -> Result<(), ReplayFailure> {
        if let Some(name) = database.filter(|_| database != self.database.as_deref()) {
            self.database = None;
            self.run(format!("USE {}", quote_name(name)).as_bytes())
                .await?;
            self.database = Some(name.into());
        }
        let now_s = UNIX_EPOCH.elapsed().unwrap_or_default().as_secs();
        if self.reference.is_some() && self.clock_s != now_s {
            self.run(format!("SET timestamp = {now_s}").as_bytes())
                .await?;
            self.clock_s = now_s;
        }
        Ok(())
    }
}

/// The state of a replay.
pub(super) struct Replayer {
    cluster: ReplayTarget,
    reference: Option<ReplayTarget>,
    connections: LruCache<u64, ConnectionPair>,
    /// The SET statements of each session, for when it needs new connections.
    settings: LruCache<u64, Vec<Vec<u8>>>,
    /// The tables in which a write has left different rows on the two sides.
    diverged: HashSet<String>,
    tally: ReplayTally,
}

impl Replayer {
    pub(super) fn new(cluster: ReplayTarget, reference: Option<ReplayTarget>) -> Self {
        Self {
            tally: ReplayTally::new(reference.is_some()),
            cluster,
            reference,
            connections: LruCache::unbounded(),
            settings: LruCache::unbounded(),
            diverged: HashSet::new(),
        }
    }

    pub(super) fn total(&self) -> &ReplayCounts {
        &self.tally.total
    }

    pub(super) async fn finish(self) -> ReplayTally {
        for (_, pair) in self.connections {
            pair.close().await;
        }
        self.tally
    }

    /// Replays entries. Fails only if a side is unreachable.
    pub(super) async fn apply(&mut self, entries: Vec<LogEntry>) -> Result<(), String> {
        for entry in entries {
            let LogEvent::Statement(logged) = &entry.event else {
                self.settings.pop(&entry.session);
                if let Some(pair) = self.connections.pop(&entry.session) {
                    pair.close().await;
                }
                continue;
            };
            if logged.is_truncated {
                self.tally
                    .add_unreadable(entry.line, "it is incomplete, or longer than 16 MiB");
                continue;
            }
            let mut pair = self.take_connections(entry.session).await?;
            let text = logged.sql.as_slice();
            let ranges = pair
                .lex(text)
                .map(|sql| sql::split::statements(text, &sql.lexed.tokens));
            let parts = ranges.map_or(vec![text], |ranges| {
                ranges.into_iter().map(|range| &text[range]).collect()
            });
            for part in parts {
                let result = ReplayedStatement {
                    line: entry.line,
                    original: logged.duration,
                    ..Default::default()
                };
                self.replay(&mut pair, &entry, part, result).await;
            }
            if pair.sides().any(|side| side.is_lost()) {
                pair.close().await;
            } else {
                self.connections.put(entry.session, pair);
            }
        }
        Ok(())
    }

    async fn take_connections(&mut self, session: u64) -> Result<ConnectionPair, String> {
        let settings = self.settings.get(&session);
        if let Some(pair) = self.connections.pop(&session) {
            return Ok(pair);
        }
        if self.connections.len() >= CONNECTIONS_MAX
            && let Some((_, idlest)) = self.connections.pop_lru()
        {
            idlest.close().await;
        }
        let cluster = ReplayConn::open(&self.cluster).await?;
        let mut pair = ConnectionPair {
            cluster,
            reference: None,
            database: None,
            clock_s: 0,
        };
        if let Some(reference) = &self.reference {
            pair.reference = Some(ReplayConn::open(reference).await?);
        }
        for text in settings.into_iter().flatten() {
            if pair
                .lex(text)
                .is_some_and(|sql| sql.action(self.cluster.policy) == ReplayAction::Set)
            {
                // An error was reported when the statement first ran.
                let _ = pair.run(text).await;
                pair.read_syntax().await;
            }
        }
        Ok(pair)
    }

    fn remember_setting(&mut self, session: u64, text: &[u8]) {
        let settings = self.settings.get_or_insert_mut(session, Vec::new);
        settings.retain(|earlier| earlier != text);
        settings.push(text.to_vec());
        // Keeps the first ones, with which a driver sets up its connection, and the latest.
        while settings.iter().map(Vec::len).sum::<usize>() > SETTINGS_BYTES_MAX {
            settings.remove(settings.len() / 2);
        }
        if self.settings.len() > SESSIONS_MAX {
            self.settings.pop_lru();
        }
    }

    async fn replay(
        &mut self,
        pair: &mut ConnectionPair,
        entry: &LogEntry,
        text: &[u8],
        mut result: ReplayedStatement,
    ) {
        let Some(sql) = pair.lex(text) else {
            let reason =
                "it is malformed, or ambiguous under a side's sql_mode, charset or version";
            return self.tally.add_unreadable(entry.line, reason);
        };
        let action = sql.action(self.cluster.policy);
        if action == ReplayAction::Ignore {
            return;
        }
        if action == ReplayAction::Skip {
            result.remark = Some(RemarkKind::Skipped.because("it is a compound statement"));
        } else if let Err(error) = pair.prepare(entry.database.as_deref()).await {
            result.remark = Some(error.remark());
        } else {
            match pair.cluster.explain(text).await {
                Ok(plan) => result.plan = plan,
                Err(error) => result.plan.error = Some(error),
            }
            if action == ReplayAction::Plan {
                result.remark = result.plan.error.as_ref().map(ReplayFailure::remark);
            } else {
                self.execute(pair, &sql, action, &mut result).await;
            }
        }
        if action == ReplayAction::Set {
            self.remember_setting(entry.session, text);
        }
        if result.latency.is_some() && sql.starts_with(&["SET", "CALL"]) {
            pair.read_syntax().await;
        }
        let database = entry.database.as_deref().or(self.cluster.options.db_name());
        let digest = Digest::new(
            database.unwrap_or_default(),
            digest_text(text, &sql.lexed.tokens),
        );
        self.tally.add(digest, result);
    }

    async fn execute(
        &mut self,
        pair: &mut ConnectionPair,
        sql: &TokenizedSql<'_>,
        action: ReplayAction,
        result: &mut ReplayedStatement,
    ) {
        let response = pair.cluster.run(sql.text).await;
        result.latency = Some(pair.cluster.latency);
        result.remark = response.as_ref().err().map(ReplayFailure::remark);
        let Some(reference) = &mut pair.reference else {
            return;
        };
        let expected = reference.run(sql.text).await;
        result.original = result.original.or(Some(reference.latency));
        result.remark = compare(sql, &response, &expected);
        let tables = &result.plan.tables;
        let diverged = tables.iter().find(|table| self.diverged.contains(*table));
        if result
            .remark
            .as_ref()
            .is_some_and(|remark| remark.kind == RemarkKind::Different)
        {
            if let Some(table) = diverged {
                let reason = format!(
                    "earlier writes left other rows in {table}, such as other generated ids"
                );
                result.remark = Some(RemarkKind::Inconclusive.because(reason));
            } else if action == ReplayAction::Read && reference.run(sql.text).await != expected {
                result.remark = Some(
                    RemarkKind::Inconclusive.because("the reference server's own result varies"),
                );
            }
        }
        let insert_id =
            |response: &ReplayResponse| response.as_ref().ok().and_then(|ok| ok.insert_id);
        let may_differ = || {
            result.remark.is_some()
                || is_volatile(sql)
                || insert_id(&response) != insert_id(&expected)
        };
        if action == ReplayAction::Write && may_differ() {
            self.diverged.extend(tables.iter().cloned());
        }
    }
}
