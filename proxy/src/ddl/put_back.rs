//! An ALTER TABLE that the rows of one shard forbid after others have done it: these get their old definition
//! again, where that loses nothing, and the client gets the server's error.

use super::Change;
use super::job::OF_VALUES;
use super::on_shard::{Answer, Ends};
use super::progress::{Running, is_of_rows};
use crate::exec::Run;
use crate::session::Stop;
use catalog::{ShardId, ShardProgress, TableName};
use futures_util::future::join_all;
use router::plan::ddl::text::alter_table;
use router::traits::is_word;
use schema::reverse::reverse;
use shard::ShardError;
use sql::ddl::AlterAction;

/// Words of changes that take rows away, of which a definition shows nothing.
const TAKE_ROWS: [&str; 5] = ["IGNORE", "TRUNCATE", "DISCARD", "IMPORT", "EXCHANGE"];

/// True if definitions before and after show all that the statement does: no rows go, and no column takes the
/// name of another.
fn shows_in_definition(actions: &[AlterAction], run: Run<'_>) -> bool {
    let has = |word: &str| {
        run.lexed
            .tokens
            .iter()
            .any(|t| is_word(run.text, *t, word.as_bytes()))
    };
    let columns = actions
        .iter()
        .filter(|a| matches!(a, AlterAction::Column(_)))
        .count();
    let frees_name = columns > 0 && ["DROP", "CHANGE", "RENAME"].into_iter().any(has);
    !(TAKE_ROWS.into_iter().any(has) || frees_name && (columns > 1 || has("ADD")))
}

impl Change<'_> {
    /// The table as each shard has it, which need not be alike; nothing if it could not be put back.
    pub(super) async fn definitions_before(
        &self,
        job: &Running,
        name: &TableName,
        actions: &[AlterAction],
        run: Run<'_>,
    ) -> Vec<(ShardId, String)> {
        let shards = job.pending();
        if shards.len() < 2 || !shows_in_definition(actions, run) {
            return Vec::new();
        }
        let read = async |shard| Some((shard, self.definition_on(shard, name).await?));
        join_all(shards.into_iter().map(read))
            .await
            .into_iter()
            .flatten()
            .collect()
    }

    pub(super) async fn definition_on(&self, shard: ShardId, name: &TableName) -> Option<String> {
        let read = async {
            let mut conn = self.connect_strongest(shard).await?;
            schema::exact::definition(&mut conn, name).await
        };
        let read = tokio::time::timeout(self.patience(), read).await.ok()?;
        read.ok()
    }

    /// After a job that is done on some shards: what the client gets instead of the error that says so, if
    /// anything was put back.
    pub(super) async fn put_back(
        &mut self,
        job: &mut Running,
        name: &TableName,
        before: &[(ShardId, String)],
    ) -> Result<Option<Stop>, Stop> {
        let Some(refusal) = job
            .failures
            .first()
            .filter(|_| self.may_put_back(job))
            .cloned()
        else {
            return Ok(None);
        };
        let mut ways = Vec::new();
        for (i, (shard, progress)) in job.shards.iter().enumerate() {
            if *progress == ShardProgress::Done {
                match self.way_back(*shard, name, before).await {
                    Some(clauses) => ways.push((i, clauses)),
                    None => return Ok(None),
                }
            }
        }
        if ways.is_empty() {
            return Ok(None);
        }
        for (i, clauses) in ways {
            let shard = job.shards[i].0;
            // If this proxy dies now, who repeats the statement must not leave the shard out.
            let undoing = job.sent(i, "it was to be put back");
            self.note_progress(job, i, undoing).await?;
            let sql = alter_table(&name.quoted(), &clauses);
            let done = self.run_strictly(shard, &sql).await;
            if matches!(done, Err(ShardError::Server { .. })) {
                self.note_progress(job, i, ShardProgress::Done).await?;
            }
            let left = self.way_back(shard, name, before).await;
            if done.is_err() || left.is_none_or(|clauses| !clauses.is_empty()) {
                tracing::warn!(table = %name, error = ?done.err(), "a change could not be put back");
                return Ok(Some(self.half_done(job)));
            }
        }
        self.abandon_job(job).await?;
        Ok(Some(refusal.into()))
    }

    /// True if every shard has answered, rows alone were in the way, and no value was cut.
    fn may_put_back(&self, job: &Running) -> bool {
        let by_rows =
            |e: &ShardError| matches!(e, ShardError::Server { err, .. } if is_of_rows(err));
        let has_answered = |(_, p): &(ShardId, ShardProgress)| {
            matches!(p, ShardProgress::Done | ShardProgress::Failed(_))
        };
        let settings = &self.client.settings.all;
        let sees_warnings = ["max_error_count", "sql_notes"]
            .iter()
            .all(|v| settings.get(v) != Some("0"));
        let mut codes = self.notes.conditions.iter().map(|(_, code, _)| &**code);
        let cut_values = codes.any(|code| OF_VALUES.contains(&code));
        job.failures.iter().all(by_rows)
            && job.shards.iter().all(has_answered)
            && sees_warnings
            && !cut_values
    }

    /// Whatever the session's sql_mode: a value that others have stored since must not be cut.
    async fn run_strictly(&mut self, shard: ShardId, sql: &str) -> Answer {
        let mut strict = (*self.client.settings.all).clone();
        strict.set("sql_mode", "'STRICT_ALL_TABLES,NO_AUTO_VALUE_ON_ZERO'");
        let own = std::mem::replace(&mut self.client.settings.all, self.worker.intern(strict));
        let done = self.run_on(shard, sql, Ends::WithKill).await;
        self.client.settings.all = own;
        done
    }

    /// The clauses that make a shard's table what it was, unless the session's character set changes them.
    async fn way_back(
        &self,
        shard: ShardId,
        name: &TableName,
        before: &[(ShardId, String)],
    ) -> Option<String> {
        let (_, before) = before.iter().find(|(s, _)| *s == shard)?;
        let now = self.definition_on(shard, name).await?;
        let clauses = reverse(before, &now, self.worker.flavor.get())?;
        (self.client.settings.is_utf8() || clauses.is_ascii()).then_some(clauses)
    }
}
