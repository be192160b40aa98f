//! Validates an ALTER TABLE that existing rows may violate (a narrower type, a unique key, a CHECK, a foreign
//! key) on temporary copies of the table. The shard that fails validation runs the real statement first, so
//! the client gets the server's own error and no shard is changed.

use crate::ddl::DdlExecutor;
use crate::ddl::job::progress::ActiveJob;
use crate::exec::Run;
use crate::session::ExecError;
use crate::session::settings::is_on;
use catalog::{Capability, SameName, ShardId, Table, TableName};
use errors::DdlError;
use futures_util::future::join_all;
use router::parse::tokens::is_word;
use router::plan::ddl::validation::for_validation_table;
use shard::commands::ddl_validation::{RedefinedColumn, is_data_error};
use shard::{ServerConn, ShardError};
use sql::ddl::{AlterAction, ForeignKeyClause};
use sql::{Op, Token, TokenKind};

/// Larger tables are not copied for validation; a partially applied change is reverted instead.
const COPY_BYTES_MAX: u64 = 1 << 30;

/// Keywords of changes that existing rows can violate.
const DATA_DEPENDENT_KEYWORDS: [&str; 9] = [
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

pub(crate) fn depends_on_rows(table: &Table, actions: &[AlterAction], run: Run<'_>) -> bool {
    let has = |word: &str| has_word(run, word);
    // DEFAULT (1 / a), INDEX ((1 / a))
    let opens = |t: &Token| t.kind == TokenKind::Op(Op::LParen);
    let computes =
        |w: &[Token]| opens(&w[1]) && (opens(&w[0]) || is_word(run.text, w[0], b"DEFAULT"));
    // A unique key that loses a column remains unique over its other columns.
    let keys = &table.definition.unique_keys;
    let is_part = |a: &AlterAction| match a {
        AlterAction::Column(c) => keys.iter().any(|k| k.has(c) || !k.partial.is_empty()),
        _ => false,
    };
    DATA_DEPENDENT_KEYWORDS.into_iter().any(has)
        || run.lexed.tokens.windows(2).any(computes)
        || has("DROP") && actions.iter().any(is_part)
}

impl DdlExecutor<'_> {
    /// Refuses to make a column AUTO_INCREMENT if each shard would number existing rows independently.
    pub(crate) async fn check_add_auto_increment(
        &mut self,
        table: &Table,
        column: &str,
    ) -> Result<(), ExecError> {
        let shards = self.shards_of(table);
        let known = table.definition.column(column);
        // An AUTO_INCREMENT column keeps its values; for an unknown column the server reports the error.
        if shards.len() < 2 || known.is_none_or(|c| c.auto_increment) {
            return Ok(());
        }
        self.client.ddl.adds_sequence = !self.is_under_locks();
        let executor = &*self;
        let queries = join_all(shards.into_iter().map(|shard| async move {
            let mut conn = executor.connect_privileged(shard).await?;
            let zero_is_value = executor.client.settings.zero_is_value;
            conn.has_rows_without_id(&table.name, column, zero_is_value)
                .await
        }));
        for found in self.cancellable(queries).await? {
            if found? {
                let table = table.name.to_string();
                return Err(DdlError::AddAutoIncrement { table }.into());
            }
        }
        Ok(())
    }

    /// Returns the `sql_mode` that the session has on a shard.
    pub(super) async fn sql_mode_on(&self, shard: ShardId) -> Result<String, ShardError> {
        match self.client.settings.all.get("sql_mode") {
            Some(mode) => Ok(mode.to_string()),
            None => {
                self.connect_privileged(shard)
                    .await?
                    .global_variable("sql_mode")
                    .await
            }
        }
    }

    /// Refuses to redefine an id column if values could be truncated, because no shard could detect the
    /// resulting duplicates.
    pub(crate) async fn check_ids_not_truncated(
        &self,
        table: &Table,
        column: &str,
        actions: &[AlterAction],
        run: Run<'_>,
    ) -> Result<(), ExecError> {
        let is_id = table.is_globally_unique_column(column);
        let Some(&shard) = self.shards_of(table).first().filter(|_| is_id) else {
            return Ok(());
        };
        let mode = self.sql_mode_on(shard).await?;
        if mode.contains("STRICT_") && !has_word(run, "IGNORE") {
            return Ok(());
        }
        let mut redefining = actions.iter().filter_map(|a| match a {
            AlterAction::Redefined { column: c, tokens } if c.is_name(column) => Some(*tokens),
            _ => None,
        });
        let target = RedefinedColumn {
            table,
            name: column,
            allows_auto_increment: true,
        };
        if let (Some(tokens), None) = (redefining.next(), redefining.next())
            && let Some((old, new)) = self.redefined(target, tokens, run).await?
            && schema::key::preserves_integer_range(&old, &new)
        {
            return Ok(());
        }
        let table = table.name.to_string();
        let column = column.to_string();
        Err(DdlError::IdsMayBeTruncated { table, column }.into())
    }

    /// Moves the first shard whose rows violate the statement to the front of the job.
    pub(crate) async fn validate_on_shards(
        &mut self,
        job: &mut ActiveJob,
        table: &Table,
        actions: &[AlterAction],
        run: Run<'_>,
    ) -> Result<(), ExecError> {
        // PostgreSQL cannot go first. If it fails, the other shards are reverted.
        let catalog = self.worker.catalog();
        let mut shards = job.pending();
        shards.retain(|shard| catalog.shard_has(*shard, Capability::NativeSql));
        // This would wait for the session's own locks.
        if job.pending().len() < 2 || self.is_under_locks() {
            return Ok(());
        }
        let keys: Vec<_> = actions
            .iter()
            .filter_map(|a| match a {
                AlterAction::ForeignKey(key) => Some(key),
                _ => None,
            })
            .collect();
        let validate = |shard: &ShardId| self.fails_validation(*shard, table, &keys, actions, run);
        // All are awaited, because an abandoned copy would keep its metadata lock on the table.
        let validations = join_all(shards.iter().map(validate));
        let results = self.cancellable(validations).await;
        if results.is_err() {
            self.abandon_job(job).await?;
        }
        for (shard, result) in shards.into_iter().zip(results?) {
            match result {
                Ok(true) => {
                    job.put_first(shard);
                    return Ok(());
                }
                Ok(false) => {}
                // The real statement will report the problem.
                Err(error) => {
                    tracing::debug!(%error, table = %table.name, "cannot validate ALTER TABLE");
                }
            }
        }
        Ok(())
    }

    async fn fails_validation(
        &self,
        shard: ShardId,
        table: &Table,
        keys: &[&ForeignKeyClause],
        actions: &[AlterAction],
        run: Run<'_>,
    ) -> Result<bool, ShardError> {
        let checked = self.client.settings.all.get("foreign_key_checks");
        if !keys.is_empty() && checked.is_none_or(is_on) {
            let mut conn = self.connect_privileged(shard).await?;
            for key in keys {
                let database = key.table.database.as_deref();
                let database = database.unwrap_or(&table.name.database);
                let parent = TableName::new(database, key.table.name.clone());
                let orphans = conn.has_orphans(&table.name, &key.columns, &parent, &key.referred);
                if orphans.await? {
                    return Ok(true);
                }
            }
        }
        if !depends_on_rows(table, actions, run) {
            return Ok(false);
        }
        // SQL from the client runs only with the user's own privileges.
        let login = self.dedicated_login(shard)?;
        let fresh = self.worker.fresh.clone();
        let mut conn = ServerConn::connect(&login, self.client.class, fresh, 1).await?;
        if !conn.shadow_with_copy(table, COPY_BYTES_MAX).await? {
            return Ok(false);
        }
        let settings = &self.client.settings.plain;
        let database = self.client.database.on_servers();
        conn.use_session(settings, database).await?;
        let text = for_validation_table(run.text, &run.lexed.tokens, self.client.settings.mode);
        match conn.run(&String::from_utf8_lossy(&text)).await {
            Err(ShardError::Server { err, .. }) => Ok(is_data_error(&err)),
            other => other.map(|_| false),
        }
    }
}
