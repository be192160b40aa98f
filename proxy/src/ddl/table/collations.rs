//! Keeps collations identical on all shards. Without a COLLATE clause each server picks a default by its
//! settings and version, so shards could compare the rows of one table differently.

use crate::ddl::DdlExecutor;
use crate::ddl::job::progress::ActiveJob;
use crate::session::ExecError;
use catalog::ShardId;
use errors::DdlError;
use futures_util::future::join_all;
use shard::ShardError;
use sql::Lexed;
use sql::cursor::Cursor;

impl DdlExecutor<'_> {
    /// Copies the database's default collation from its default shard to the others, after the job has run on
    /// all shards. On failure the job remains, and repeating the statement resumes it.
    pub(crate) async fn sync_default_collation(
        &mut self,
        job: &mut ActiveJob,
        database: &str,
        default_shard: ShardId,
    ) -> Result<(), ExecError> {
        let mut collation = None;
        let mut order = Vec::from_iter(0..job.shards.len());
        order.sort_by_key(|n| job.shards[*n].0 != default_shard);
        for n in order {
            let work = async {
                let mut conn = self.connect_privileged(job.shards[n].0).await?;
                match collation.clone() {
                    None => collation = conn.database_collation(database).await?,
                    Some(source) => conn.put_database_collation(database, &source).await?,
                }
                Ok::<_, ShardError>(())
            };
            // The shards have applied the DDL, so a client disconnect must not interrupt this.
            if let Err(error) = work.await {
                let progress =
                    job.sent(n, &format!("setting the default collation failed: {error}"));
                self.record_progress(job, n, progress).await?;
                return Err(self.partial_failure(job));
            }
        }
        Ok(())
    }

    /// Refuses a statement that names a character set whose default collation differs between the shards. An
    /// unreachable shard is skipped: it will fail the job, and the check runs again on resume.
    pub(crate) async fn check_charsets(
        &self,
        statement: &str,
        shards: &[ShardId],
    ) -> Result<(), ExecError> {
        let text = statement.as_bytes();
        let mode = self.client.settings.mode;
        let lexed = Lexed::new(text, mode, self.worker.flavor.get()).unwrap_or_default();
        let charsets = charsets_without_collation(Cursor::new(text, &lexed.tokens, mode));
        if charsets.is_empty() || shards.len() < 2 {
            return Ok(());
        }
        let query_shard = async |shard: &ShardId| {
            let mut conn = self.connect_privileged(*shard).await?;
            // The session may have overridden the default collations.
            conn.use_session(&self.client.settings.plain, None).await?;
            let mut collations = Vec::new();
            for charset in &charsets {
                collations.push(conn.collation_of(charset).await?);
            }
            Ok::<_, ShardError>(collations)
        };
        let queries = join_all(shards.iter().map(query_shard));
        let results = self.cancellable(queries).await?;
        for (n, charset) in charsets.iter().enumerate() {
            let mut defaults = results.iter().flatten().filter_map(|of| of.get(n)?.clone());
            if let Some(one) = defaults.next()
                && let Some(other) = defaults.find(|c| *c != one)
            {
                let charset = charset.clone();
                return Err(DdlError::CollationDiffers {
                    charset,
                    one,
                    other,
                }
                .into());
            }
        }
        Ok(())
    }
}

/// Returns the distinct character sets that are not directly followed by COLLATE.
fn charsets_without_collation(mut cursor: Cursor<'_>) -> Vec<String> {
    let mut found = Vec::new();
    while !cursor.at_end() {
        if !(cursor.eat("CHARSET")
            || cursor.eat_all(&["CHARACTER", "SET"])
            || cursor.eat_all(&["CHAR", "SET"]))
        {
            cursor.next();
            continue;
        }
        cursor.eat_op(sql::Op::Eq);
        let name = cursor.name_or_string();
        cursor.eat("DEFAULT");
        found.extend(name.filter(|n| !cursor.is_word("COLLATE") && !found.contains(n)));
    }
    found
}
