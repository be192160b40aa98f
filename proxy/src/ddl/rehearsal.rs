//! A change that rows of one shard may forbid (a narrower type, a unique key, a CHECK, a foreign key) is
//! tried on copies first. The shard that refuses there goes first in earnest: it gives the server's own
//! error, and nothing has been done anywhere.

use super::Change;
use super::progress::{Running, is_of_rows};
use crate::exec::Run;
use crate::session::Stop;
use crate::session::settings::is_on;
use crate::session::waiting::unless_ended;
use catalog::{SameName, ShardId, Table, TableName};
use errors::DdlError;
use router::plan::ddl::rehearsal::for_copy;
use router::traits::is_word;
use shard::{ServerConn, ShardError};
use sql::ddl::{AlterAction, ForeignKeyClause};
use sql::{Op, Token, TokenKind};

/// Larger tables are not copied for it: what shards have done is put back then (`put_back.rs`).
const COPY_BYTES_MAX: u64 = 1 << 30;

/// Words of changes that rows can forbid.
const OF_ROWS: [&str; 9] = [
    "MODIFY",
    "CHANGE",
    "UNIQUE",
    "PRIMARY",
    "CHECK",
    "CONVERT",
    "NOT",
    "GENERATED",
    "AS",
];

fn has_word(run: Run<'_>, word: &str) -> bool {
    let mut tokens = run.lexed.tokens.iter();
    tokens.any(|t| is_word(run.text, *t, word.as_bytes()))
}

pub(super) fn depends_on_rows(table: &Table, actions: &[AlterAction], run: Run<'_>) -> bool {
    let has = |word: &str| has_word(run, word);
    // DEFAULT (1 / a), INDEX ((1 / a))
    let opens = |t: &Token| t.kind == TokenKind::Op(Op::LParen);
    let computes =
        |w: &[Token]| opens(&w[1]) && (opens(&w[0]) || is_word(run.text, w[0], b"DEFAULT"));
    // A unique key that loses a column stays one of the others.
    let keys = &table.definition.unique_keys;
    let is_part = |a: &AlterAction| match a {
        AlterAction::Column(c) => keys.iter().any(|k| k.has(c) || !k.partial.is_empty()),
        _ => false,
    };
    OF_ROWS.into_iter().any(has)
        || run.lexed.tokens.windows(2).any(computes)
        || has("DROP") && actions.iter().any(is_part)
}

impl Change<'_> {
    /// Refuses to make a column AUTO_INCREMENT where each shard would number rows by itself.
    pub(super) async fn check_numbered(&self, table: &Table, column: &str) -> Result<(), Stop> {
        let shards = self.shards_of(table);
        let known = table.definition.column(column);
        // The rows of such a column keep their values; of one that is not there, a server has the error.
        if shards.len() < 2 || known.is_none_or(|c| c.auto_increment) {
            return Ok(());
        }
        for shard in shards {
            let asked = async {
                let mut conn = self.connect_strongest(shard).await?;
                let zero_is_value = self.client.settings.zero_is_value;
                conn.has_unnumbered((&table.name, column), zero_is_value)
                    .await
            };
            if unless_ended(&self.worker, self.io, &self.client.info, asked).await?? {
                let table = table.name.to_string();
                return Err(DdlError::NewIds { table }.into());
            }
        }
        Ok(())
    }

    /// Refuses to change ids that no shard can check for duplicates, where values that do not fit are cut.
    pub(super) async fn check_ids_are_kept(
        &self,
        table: &Table,
        column: &str,
        actions: &[AlterAction],
        run: Run<'_>,
    ) -> Result<(), Stop> {
        let is_id = table.sequence_key().is_some_and(|id| id.is_name(column));
        let Some(&shard) = self.shards_of(table).first().filter(|_| is_id) else {
            return Ok(());
        };
        let mode = match self.client.settings.all.get("sql_mode") {
            Some(mode) => mode.to_string(),
            None => {
                let mut conn = self.connect_strongest(shard).await?;
                conn.global_variable("sql_mode").await?
            }
        };
        if mode.contains("STRICT_") && !has_word(run, "IGNORE") {
            return Ok(());
        }
        let mut redefining = actions.iter().filter_map(|a| match a {
            AlterAction::Redefined { column: c, tokens } if c.is_name(column) => Some(*tokens),
            _ => None,
        });
        if let (Some(tokens), None) = (redefining.next(), redefining.next())
            && let Some((old, new)) = self.redefined((table, column, true), tokens, run).await?
            && schema::key::keeps_integers(&old, &new)
        {
            return Ok(());
        }
        let (table, column) = (table.name.to_string(), column.to_string());
        Err(DdlError::IdsMayBeCut { table, column }.into())
    }

    /// Puts the first shard whose rows forbid the statement in front of the others.
    pub(super) async fn refusing_first(
        &mut self,
        job: &mut Running,
        table: &Table,
        actions: &[AlterAction],
        run: Run<'_>,
    ) -> Result<(), Stop> {
        let shards = job.pending();
        // The session's own locks would be waited for.
        if shards.len() < 2 || self.is_under_locks() {
            return Ok(());
        }
        let keys: Vec<_> = actions
            .iter()
            .filter_map(|a| match a {
                AlterAction::ForeignKey(key) => Some(key),
                _ => None,
            })
            .collect();
        for shard in shards {
            let tried = self.refuses(shard, table, (&keys, actions), run);
            match unless_ended(&self.worker, self.io, &self.client.info, tried).await {
                Ok(Ok(true)) => {
                    job.put_first(shard);
                    return Ok(());
                }
                Ok(Ok(false)) => {}
                // The statement itself will show what is wrong there.
                Ok(Err(error)) => {
                    tracing::debug!(%error, table = %table.name, "not tried on a copy");
                }
                Err(ended) => {
                    self.abandon_job(job).await?;
                    return Err(ended);
                }
            }
        }
        Ok(())
    }

    async fn refuses(
        &self,
        shard: ShardId,
        table: &Table,
        (keys, actions): (&[&ForeignKeyClause], &[AlterAction]),
        run: Run<'_>,
    ) -> Result<bool, ShardError> {
        let checked = self.client.settings.all.get("foreign_key_checks");
        if !keys.is_empty() && checked.is_none_or(is_on) {
            let mut conn = self.connect_strongest(shard).await?;
            for key in keys {
                let database = key.table.database.as_deref();
                let database = database.unwrap_or(&table.name.database);
                let parent = TableName::new(database, key.table.name.clone());
                let orphans =
                    conn.has_orphans((&table.name, &key.columns), (&parent, &key.referred));
                if orphans.await? {
                    return Ok(true);
                }
            }
        }
        if !depends_on_rows(table, actions, run) {
            return Ok(false);
        }
        // The client's own text runs with its user's rights alone.
        let login = match self.login_of_change(shard) {
            Some(login) => login?,
            None => self.worker.pool(shard)?.login.clone(),
        };
        let fresh = self.worker.fresh.clone();
        let mut conn = ServerConn::connect(&login, self.client.class, fresh, 1).await?;
        if !conn.hide_by_copy(table, COPY_BYTES_MAX).await? {
            return Ok(false);
        }
        let (settings, database) = (
            &self.client.settings.plain,
            self.client.database.on_servers(),
        );
        conn.use_session(settings, database).await?;
        let text = for_copy(run.text, &run.lexed.tokens, self.client.settings.mode);
        match conn.run(&String::from_utf8_lossy(&text)).await {
            Err(ShardError::Server { err, .. }) => Ok(is_of_rows(&err)),
            other => other.map(|_| false),
        }
    }
}
