//! Where a statement names no collation, servers choose by their settings and versions. Shards that chose
//! differently would compare the rows of one table differently.

use super::Change;
use super::progress::Running;
use crate::session::Stop;
use crate::session::waiting::unless_ended;
use catalog::ShardId;
use errors::DdlError;
use futures_util::future::join_all;
use shard::ShardError;
use sql::Lexed;
use sql::cursor::Cursor;

impl Change<'_> {
    /// Gives the database of a job, which all shards have done, the default that it has on `home`. Where that
    /// fails the job stays, and the same statement takes it up again.
    pub(super) async fn share_default(
        &mut self,
        job: &mut Running,
        database: &str,
        home: ShardId,
    ) -> Result<(), Stop> {
        let mut collation = None;
        let mut order = Vec::from_iter(0..job.shards.len());
        order.sort_by_key(|n| job.shards[*n].0 != home);
        for n in order {
            let work = async {
                let mut conn = self.connect_strongest(job.shards[n].0).await?;
                match collation.clone() {
                    None => collation = conn.database_collation(database).await?,
                    Some(of_home) => conn.put_database_collation(database, &of_home).await?,
                }
                Ok::<_, ShardError>(())
            };
            // What shards have done is not ended by the client's leaving.
            if let Err(error) = work.await {
                let progress = job.sent(n, &format!("its default collation: {error}"));
                self.note_progress(job, n, progress).await?;
                return Err(self.half_done(job));
            }
        }
        Ok(())
    }

    /// Refuses a statement with a character set that does not mean the same on all these shards. One that
    /// cannot be asked fails the job, which is checked again when it is taken up.
    pub(super) async fn check_charsets(
        &self,
        statement: &str,
        shards: &[ShardId],
    ) -> Result<(), Stop> {
        let (text, mode) = (statement.as_bytes(), self.client.settings.mode);
        let lexed = Lexed::new(text, mode, self.worker.flavor.get()).unwrap_or_default();
        let charsets = named_alone(Cursor::new(text, &lexed.tokens, mode));
        if charsets.is_empty() || shards.len() < 2 {
            return Ok(());
        }
        let ask = async |shard: &ShardId| {
            let mut conn = self.connect_strongest(*shard).await?;
            // The session may have chosen defaults of its own.
            conn.use_session(&self.client.settings.plain, None).await?;
            let mut collations = Vec::new();
            for charset in &charsets {
                collations.push(conn.collation_of(charset).await?);
            }
            Ok::<_, ShardError>(collations)
        };
        let asked = join_all(shards.iter().map(ask));
        let answers = unless_ended(&self.worker, self.io, &self.client.info, asked).await?;
        for (n, charset) in charsets.iter().enumerate() {
            let mut meant = answers.iter().flatten().filter_map(|of| of.get(n)?.clone());
            if let Some(one) = meant.next()
                && let Some(other) = meant.find(|c| *c != one)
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

/// Character sets without COLLATE right behind them, each once.
fn named_alone(mut c: Cursor<'_>) -> Vec<String> {
    let mut found = Vec::new();
    while !c.at_end() {
        if !(c.eat("CHARSET") || c.eat_all(&["CHARACTER", "SET"]) || c.eat_all(&["CHAR", "SET"])) {
            c.next();
            continue;
        }
        c.eat_op(sql::Op::Eq);
        let name = c.name_or_string();
        c.eat("DEFAULT");
        found.extend(name.filter(|n| !c.is_word("COLLATE") && !found.contains(n)));
    }
    found
}
