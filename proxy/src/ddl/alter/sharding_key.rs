//! Validates MODIFY of a sharding key column. A server derives the new column definition, which must keep
//! every row on its current shard.

use crate::ddl::DdlExecutor;
use crate::exec::Run;
use crate::session::ExecError;
use crate::session::cancellation::cancellable;
use catalog::{KeyColumn, KeyType, ShardId, Table};
use errors::DdlError;
use router::plan::ddl::alter::check_not_used_by_triggers;
use router::statement_flags::is_word;
use shard::commands::ddl_validation::ShownColumn;
use shard::{ServerConn, ShardError};
use sql::TokenRange;
use sql::ddl::AlterAction;
use sql::splice::excerpt;

impl DdlExecutor<'_> {
    /// Refuses ALTER actions that would change how sharding key values are stored or compared.
    pub(crate) async fn check_key_columns(
        &self,
        table: &Table,
        actions: &[AlterAction],
        run: Run<'_>,
    ) -> Result<(), ExecError> {
        let Some(sharding) = table.sharding() else {
            return Ok(());
        };
        let refusal = |key: &KeyColumn| {
            let (table, column) = (table.name.to_string(), key.name.clone());
            ExecError::from(DdlError::AlterShardingKey { table, column })
        };
        let has = |word: &[u8]| run.lexed.tokens.iter().any(|t| is_word(run.text, *t, word));
        for action in actions {
            match action {
                // Adding a primary key converts NULL to 0 in non-strict mode or with IGNORE.
                AlterAction::UniqueKey(_)
                    if has(b"PRIMARY")
                        && (self.client.settings.mode.non_strict || has(b"IGNORE")) =>
                {
                    let may_be_null = |k: &&KeyColumn| {
                        table.definition.column(&k.name).is_some_and(|c| c.nullable)
                    };
                    if let Some(key) = sharding.key.iter().find(may_be_null) {
                        return Err(refusal(key));
                    }
                }
                AlterAction::Redefined { column, tokens } => {
                    let Some(key) = sharding.key_index(column).map(|n| &sharding.key[n]) else {
                        continue;
                    };
                    let is_integer = matches!(key.kind, KeyType::Integer { .. });
                    let query = self.redefined((table, &key.name, is_integer), *tokens, run);
                    let (old, new) = query.await?.ok_or_else(|| refusal(key))?;
                    let kind = schema::key::altered_key_type(key, &old, &new)
                        .ok_or_else(|| refusal(key))?;
                    if kind != key.kind {
                        // Triggers copy key values between columns, which must have the same type.
                        check_not_used_by_triggers(&self.worker.catalog(), &table.name, &[])?;
                        if !table.definition.triggers.is_empty() {
                            return Err(refusal(key));
                        }
                    }
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// Returns a column's definition before and after the ALTER action in `tokens`. The flag in `column`
    /// allows it to be AUTO_INCREMENT. Returns `None` if no server can be queried.
    pub(crate) async fn redefined(
        &self,
        column: (&Table, &str, bool),
        tokens: TokenRange,
        run: Run<'_>,
    ) -> Result<Option<(ShownColumn, ShownColumn)>, ExecError> {
        let shards = column.0.sharding().map_or(&[][..], |s| s.shards());
        // This would wait for the session's own locks.
        let Some(&shard) = shards.first().filter(|_| !self.is_under_locks()) else {
            return Ok(None);
        };
        let query = self.redefined_on(shard, column, tokens, run);
        Ok(Some(
            cancellable(&self.worker, self.io, &self.client.info, query).await??,
        ))
    }

    async fn redefined_on(
        &self,
        shard: ShardId,
        column: (&Table, &str, bool),
        tokens: TokenRange,
        run: Run<'_>,
    ) -> Result<(ShownColumn, ShownColumn), ShardError> {
        // SQL from the client runs only with the user's own privileges.
        let login = match self.statement_login(shard) {
            Some(login) => login?,
            None => self.worker.pool(shard)?.login.clone(),
        };
        let fresh = self.worker.fresh.clone();
        let mut conn = ServerConn::connect(&login, self.client.class, fresh, 1).await?;
        let action = excerpt(run.text, &run.lexed.tokens, tokens);
        let session = (
            &self.client.settings.plain,
            self.client.database.on_servers(),
        );
        conn.redefined_column(column, &String::from_utf8_lossy(&action), session)
            .await
    }
}
